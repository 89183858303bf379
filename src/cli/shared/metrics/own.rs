//! The CPU and memory usage of this process.

use std::fs;

use crate::shared::metrics::exposition::{Page, Sample};

/// The unit of time in `/proc/PID/stat` on all supported architectures (proc(5), `USER_HZ`).
const TICKS_PER_SECOND: f64 = 100.0;

/// Adds CPU time and memory usage. Unavailable values are omitted.
pub(crate) fn add(page: &mut Page) {
    let sample = |value| Sample { labels: Vec::new(), value };
    let cpu = cpu_seconds().map(sample);
    page.add("cpu_seconds_total", cpu);
    let memory = resident_bytes().map(sample);
    page.add("memory_bytes", memory);
}

fn cpu_seconds() -> Option<f64> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    // The second field is a name in parentheses, which may hold spaces; user and system time are
    // the 14th and 15th.
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
    let user: f64 = fields.next()?.parse().ok()?;
    let system: f64 = fields.next()?.parse().ok()?;
    Some((user + system) / TICKS_PER_SECOND)
}

fn resident_bytes() -> Option<f64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kibibytes: f64 = line.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(kibibytes * 1024.0)
}

#[cfg(test)]
mod tests {
    #[test]
    fn cpu_time_and_resident_memory_are_available() {
        assert!(super::cpu_seconds().is_some_and(|seconds| seconds < 3_600.0));
        assert!(super::resident_bytes().is_some_and(|bytes| bytes > 1e5));
    }
}
