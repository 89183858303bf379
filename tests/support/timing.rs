//! Limits on time, rate and share, which hold only on an idle machine.
//!
//! A test with such a limit has a name that starts with `timed_`. It always checks its outcomes.
//! `.ci/timing` runs these tests one at a time with `TEST_TIMING=1`, which enforces the limits.

/// Returns whether limits are enforced. Must be called on the thread of a `timed_` test, because
/// the limits of any other test would never be checked.
#[track_caller]
pub fn is_enforced() -> bool {
    let thread = std::thread::current();
    let path = thread.name().unwrap_or_default();
    let function = path.rsplit_once("::").map_or(path, |(_, function)| function);
    assert!(function.starts_with("timed_"), "{path:?} has a limit: start its name with timed_");
    std::env::var_os("TEST_TIMING").is_some_and(|value| value == "1")
}

/// Fails with `measured` in the message if limits are enforced and this one is not met.
#[track_caller]
pub fn assert_limit(is_met: bool, measured: &str) {
    if is_enforced() {
        assert!(is_met, "a limit is not met: {measured}");
    }
}
