//! The memory limit of this process's control group.
//!
//! It is read when a client opens, to size the arena. An unreadable limit counts as none.

use std::time::{Duration, Instant};

use crate::sys::file::read_short_text;
use crate::sys::mutex::Mutex;
use crate::sys::per_process::PerProcess;

/// How long a reading is used. Opening a client needs the limit several times.
const VALIDITY: Duration = Duration::from_secs(1);

/// Returns the lowest cgroup v1 or v2 memory limit in bytes, if there is one.
pub(crate) fn limit_bytes() -> Option<u64> {
    static LATEST: PerProcess<Mutex<Option<(Instant, Option<u64>)>>> = PerProcess::new();
    let mut latest = LATEST.get_or_init(Mutex::default).lock();
    latest.take_if(|(read_at, _)| read_at.elapsed() >= VALIDITY);
    latest.get_or_insert_with(|| (Instant::now(), read_limit_bytes())).1
}

fn read_limit_bytes() -> Option<u64> {
    read_short_text("/proc/self/cgroup")?.lines().filter_map(limit_of_line).min()
}

/// Returns the limit for one line of `/proc/self/cgroup`: `hierarchy:controllers:path`.
fn limit_of_line(line: &str) -> Option<u64> {
    let mut fields = line.splitn(3, ':');
    let (_hierarchy, controllers, path) = (fields.next()?, fields.next()?, fields.next()?);
    let (root, file) = if controllers.is_empty() {
        ("/sys/fs/cgroup", "memory.max")
    } else if controllers.split(',').any(|controller| controller == "memory") {
        ("/sys/fs/cgroup/memory", "memory.limit_in_bytes")
    } else {
        return None;
    };
    // The limits of all ancestors apply too. In a container the path may not be visible, and the
    // root of the mount is then our own group.
    let mut tightest: Option<u64> = None;
    let mut group = path.trim_end_matches('/');
    loop {
        let text = read_short_text(format!("{root}{group}/{file}")).unwrap_or_default();
        if let Ok(limit) = text.trim().parse::<u64>() {
            tightest = Some(tightest.map_or(limit, |tighter| tighter.min(limit)));
        }
        match group.rsplit_once('/') {
            Some((parent, _)) => group = parent,
            None => return tightest,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_other_controllers_have_no_limit() {
        assert_eq!(limit_of_line("4:cpuset:/x"), None);
        assert_eq!(limit_of_line("rubbish"), None);
    }
}
