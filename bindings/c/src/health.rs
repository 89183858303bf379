//! The statistics and problems of each destination.

use std::ffi::{c_char, c_void};

use logdrive_bindings::guard;
use logdrive_core::Code;
use logdrive_core::internals::bindings::sys::sanitizers;

use crate::arguments::terminate;
use crate::handles::{self, ClientHandle};
use crate::stats::Stats;

/// A fault that affects delivery or durability. Both strings are NUL-terminated UTF-8.
#[repr(C)]
pub struct Problem {
    /// The category, such as "offline" or "full". docs/monitoring.md lists them.
    pub kind: *const c_char,
    /// The cause, and the fix if one is known. It may contain a server's text.
    pub message: *const c_char,
}

/// The state of one destination. Valid only during the callback.
#[repr(C)]
pub struct Destination {
    /// The library's sizeof(logdrive_destination).
    pub struct_size: u64,
    /// "main" for the destination in the client's URL, and otherwise NAME of `destination.NAME`.
    pub name: *const c_char,
    /// Its main metrics. Refused calls are counted only for "main".
    pub stats: *const Stats,
    /// All its metrics, as a NUL-terminated JSON object.
    pub stats_json: *const c_char,
    /// What is wrong, the most serious first.
    pub problems: *const Problem,
    /// The number of problems, which is 0 if the destination is healthy.
    pub problems_count: u64,
}

/// Receives the state of a destination. Must not throw or longjmp.
pub type DestinationCallback =
    Option<unsafe extern "C" fn(destination: *const Destination, user_data: *mut c_void)>;

/// Passes the state of each destination to `callback` on the calling thread, "main" first. Takes a
/// lock and allocates.
///
/// # Safety
/// `callback` can be called with `user_data`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_get_health(
    client: *mut ClientHandle,
    callback: DestinationCallback,
    user_data: *mut c_void,
) -> i32 {
    guard::blocking(|| {
        let callback = callback.ok_or(Code::InvalidArgument)?;
        for mut health in handles::client(client)?.health() {
            let mut kinds = Vec::from_iter(health.problems.iter().map(|it| it.kind.to_owned()));
            let mut problems = Vec::new();
            for (kind, problem) in kinds.iter_mut().zip(&mut health.problems) {
                let message = terminate(&mut problem.message);
                problems.push(Problem { kind: terminate(kind), message });
            }

            let stats = Stats::new(&health.stats);
            let mut stats_json = health.stats.to_json();
            let destination = Destination {
                struct_size: size_of::<Destination>() as u64,
                name: terminate(&mut health.name),
                stats: &raw const stats,
                stats_json: terminate(&mut stats_json),
                problems: problems.as_ptr(),
                problems_count: problems.len() as u64,
            };

            // SAFETY: promised by the caller; everything that `destination` points to outlives it.
            sanitizers::call_host(|| unsafe { callback(&raw const destination, user_data) });
        }
        Ok(())
    })
}
