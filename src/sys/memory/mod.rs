//! Mappings, allocators, and the memory limit of this process's control group.
//!
//! The principal type is [`Mapping`](mapping::Mapping). This folder may use only the rest of `sys`.
//!
//! The limit is read when a client opens, to size the arena. An unreadable one counts as none.

pub(crate) mod allocator;
pub(crate) mod append;
pub(crate) mod constants;
pub(crate) mod guard;
pub(crate) mod intern;
pub(crate) mod link;
pub(crate) mod mapping;
pub(crate) mod prefetch;
pub(crate) mod reserve;
pub(crate) mod sanitizers;
pub(crate) mod shared_page;
pub(crate) mod valgrind;

use std::path::Path;
use std::time::Duration;

use crate::sys::process::cgroup;
use crate::sys::process::cgroup::Group;
use crate::sys::process::per_process::PerProcess;
use crate::sys::sync::mutex::Mutex;
use crate::sys::time::uptime;

/// How long a reading is used. Opening a client needs the limit several times.
const VALIDITY: Duration = Duration::from_secs(1);

struct Reading {
    at: Duration,
    limit_bytes: Option<u64>,
}

/// Returns the page size: 4 KiB, or up to 64 KiB on ARM.
pub(crate) fn page_bytes() -> usize {
    // SAFETY: sysconf touches no memory of ours.
    let bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
    usize::try_from(bytes).expect("every Linux has a page size")
}

/// Returns the lowest cgroup v1 or v2 memory limit in bytes, if there is one.
pub(crate) fn limit_bytes() -> Option<u64> {
    static LATEST: PerProcess<Mutex<Option<Reading>>> = PerProcess::new();
    let now = uptime::now();
    let mut latest = LATEST.get_or_init(Mutex::default).lock();
    latest.take_if(|reading| now.saturating_sub(reading.at) >= VALIDITY);
    latest.get_or_insert_with(|| Reading { at: now, limit_bytes: read_limit_bytes() }).limit_bytes
}

fn read_limit_bytes() -> Option<u64> {
    cgroup::groups(Path::new(cgroup::SYSTEM_ROOT), "memory").iter().filter_map(limit_of).min()
}

fn limit_of(group: &Group) -> Option<u64> {
    group.number(if group.is_unified() { "memory.max" } else { "memory.limit_in_bytes" })
}
