//! The entry point of this test binary when it is re-executed as `support::application`.

/// Not a test: `Application::start` runs it. Without its variables it does nothing.
#[test]
fn child_process() {
    // Without optimizations, the search for secrets would take most of a test's time limit. The
    // tests of faults are optimized, and keep it.
    crate::support::application::run_with(&[("redact.detect", "none")]);
}
