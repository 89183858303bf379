//! The entry point of this test binary when it is re-executed as `support::application`.

/// Not a test: `Application::start` runs it. Without its variables it does nothing.
#[test]
fn child_process() {
    crate::support::application::run();
}
