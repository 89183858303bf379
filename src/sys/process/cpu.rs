//! Measures how many more cores this process could use: those that are idle and in its affinity,
//! as far as the CPU quotas of its control groups have room.

use std::fs;
use std::path::Path;
use std::time::Duration;

use crate::sys::process::cgroup;
use crate::sys::process::cgroup::Group;

/// The kernel's counters at one moment.
#[derive(Debug)]
pub(crate) struct CpuSample {
    /// The number of cores in the process's affinity. The ticks are summed over them.
    cores: u32,
    idle_ticks: u64,
    total_ticks: u64,
    quotas: Vec<Quota>,
}

#[derive(Debug)]
struct Quota {
    cores: f64,
    /// The CPU time of all processes under the quota, if it can be read.
    used: Option<Duration>,
}

impl CpuSample {
    /// Reads the files below `root`. Without them, no core counts as free.
    pub(crate) fn read(root: &Path) -> Self {
        let read = |file| fs::read_to_string(root.join(file)).unwrap_or_default();
        // Our threads get the affinity of the main thread.
        let status = read("proc/self/status");
        let allowed = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
        let allowed = allowed.unwrap_or_default().trim();

        let mut sample = Self { cores: 0, idle_ticks: 0, total_ticks: 0, quotas: quotas(root) };
        for line in read("proc/stat").lines() {
            let Some((name, ticks)) = line.split_once(' ') else { continue };
            let core = name.strip_prefix("cpu").and_then(|number| number.parse().ok());
            if core.is_some_and(|core| is_listed(core, allowed)) {
                sample.add_core(ticks);
            }
        }
        sample
    }

    /// Adds the line of a core in `/proc/stat`. The fields after these count a guest's time again.
    fn add_core(&mut self, ticks: &str) {
        let mut fields = ticks.split(' ').map(|field| field.parse::<u64>().unwrap_or(0));
        let [user, nice, system, idle, io_wait, interrupts, soft_interrupts, stolen] =
            std::array::from_fn(|_| fields.next().unwrap_or(0));

        self.cores += 1;
        self.idle_ticks += idle + io_wait;
        self.total_ticks += user + nice + system + idle + io_wait;
        self.total_ticks += interrupts + soft_interrupts + stolen;
    }

    /// Returns the average number of free cores since `earlier`, which was read `elapsed` before.
    pub(crate) fn free_cores_since(&self, earlier: &Self, elapsed: Duration) -> f64 {
        if self.cores != earlier.cores || self.quotas.len() != earlier.quotas.len() {
            return 0.0;
        }

        let idle = self.idle_ticks.saturating_sub(earlier.idle_ticks);
        let total = self.total_ticks.saturating_sub(earlier.total_ticks).max(idle).max(1);
        let mut free = f64::from(self.cores) * idle as f64 / total as f64;

        for (quota, before) in self.quotas.iter().zip(&earlier.quotas) {
            let Some((used, used_before)) = quota.used.zip(before.used) else { return 0.0 };
            let used_cores = used.saturating_sub(used_before).div_duration_f64(elapsed);
            free = free.min(quota.cores - used_cores);
        }
        free.max(0.0)
    }
}

/// Whether `core` is in a list such as `0-3,8`.
fn is_listed(core: u32, list: &str) -> bool {
    list.split(',').any(|range| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        first.parse().is_ok_and(|first| core >= first)
            && last.parse().is_ok_and(|last| core <= last)
    })
}

fn quotas(root: &Path) -> Vec<Quota> {
    cgroup::groups(root, "cpu").iter().filter_map(quota_of).collect()
}

fn quota_of(group: &Group) -> Option<Quota> {
    if group.is_unified() {
        let limit = group.read("cpu.max");
        let (quota, period) = limit.trim().split_once(' ')?;
        let cores = quota.parse::<f64>().ok()? / period.parse::<f64>().ok()?;
        let stat = group.read("cpu.stat");
        let used = stat.lines().find_map(|line| line.strip_prefix("usage_usec ")?.parse().ok());
        return Some(Quota { cores, used: used.map(Duration::from_micros) });
    }

    let quota = group.number("cpu.cfs_quota_us")?;
    let period = group.number("cpu.cfs_period_us")?;
    // `cpuacct` is normally mounted together with `cpu`.
    let used =
        group.number("cpuacct.usage").or_else(|| group.beside("cpuacct").number("cpuacct.usage"));
    Some(Quota { cores: quota as f64 / period as f64, used: used.map(Duration::from_nanos) })
}

#[cfg(test)]
#[cfg(not(miri))]
mod tests {
    use super::*;

    /// Returns the free cores over one second on a machine of four, of which the first is busy.
    /// `files` returns further files, given the second.
    fn free_cores(affinity: &str, files: impl Fn(u64) -> Vec<(&'static str, String)>) -> f64 {
        let root = tempfile::tempdir().unwrap();
        let [earlier, later] = [1, 2].map(|second| {
            let ticks = 100 * second;
            let mut stat = format!("cpu  {ticks} 0 0 {0} 0\ncpu0 {ticks} 0 0 0 0\n", 3 * ticks);
            stat.extend((1..4).map(|core| format!("cpu{core} 0 0 0 {ticks} 0 0 0 0 0 0\n")));
            let status = format!("Name:\tapp\nCpus_allowed_list:\t{affinity}\n");
            let machine = [("proc/stat", stat), ("proc/self/status", status)];
            for (path, text) in machine.into_iter().chain(files(second)) {
                let path = root.path().join(path);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text).unwrap();
            }
            CpuSample::read(root.path())
        });
        later.free_cores_since(&earlier, Duration::from_secs(1))
    }

    #[test]
    fn only_idle_cores_of_the_affinity_are_free() {
        let free = ["0-3", "0,2", "0", ""].map(|affinity| free_cores(affinity, |_| Vec::new()));
        assert_eq!(free, [3.0, 1.0, 0.0, 0.0]);
    }

    #[test]
    fn the_quota_of_an_ancestor_limits_the_free_cores() {
        let files = |second| {
            vec![
                ("proc/self/cgroup", "0::/pod/app\n".to_owned()),
                ("sys/fs/cgroup/pod/app/cpu.max", "max 100000\n".to_owned()),
                ("sys/fs/cgroup/pod/cpu.max", "150000 100000\n".to_owned()),
                ("sys/fs/cgroup/pod/cpu.stat", format!("usage_usec {}\n", second * 1_000_000)),
            ]
        };
        assert_eq!(free_cores("0-3", files), 0.5);
    }

    #[test]
    fn a_quota_of_cgroup_v1_applies_in_a_container() {
        let free = |usage_file| {
            free_cores("0-3", |second| {
                vec![
                    ("proc/self/cgroup", "3:cpuset:/\n2:cpu,cpuacct:/docker/1\n".to_owned()),
                    ("sys/fs/cgroup/cpu/cpu.cfs_quota_us", "200000\n".to_owned()),
                    ("sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000\n".to_owned()),
                    (usage_file, format!("{}\n", second * 1_000_000_000)),
                ]
            })
        };
        assert_eq!(free("sys/fs/cgroup/cpu/cpuacct.usage"), 1.0);
        assert_eq!(free("sys/fs/cgroup/cpuacct/cpuacct.usage"), 1.0);
        assert_eq!(free("unrelated"), 0.0, "the quota may be used up");
    }
}
