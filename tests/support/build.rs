//! Builds artifacts that a test cannot declare as dependencies: the C library, examples and other
//! packages.

use std::path::{Path, PathBuf};
use std::process::Command;

/// With `crash_points`, the features of `.ci/common.sh`. Others would recompile the workspace.
const FEATURES: &str = "cli,log,slog,tracing,zookeeper";

/// Returns the target directory of the running test's profile.
pub fn profile_dir() -> PathBuf {
    let test = std::env::current_exe().unwrap();
    test.ancestors().nth(2).unwrap().to_owned()
}

/// Runs `cargo build` with `arguments` in the profile of `profile_dir`.
pub fn build(profile_dir: &Path, arguments: &[&str]) {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(env!("CARGO_MANIFEST_DIR"));
    cargo.args(["build", "--workspace", "--features", FEATURES]).args(arguments);
    let name = profile_dir.file_name().unwrap().to_str().unwrap();
    let is_benchmark = matches!(name, "release" | "dist");
    if !is_benchmark {
        // An example enables the features of the dev-dependencies, as `cargo test` does.
        cargo.args(["--features", "crash_points", "--example", "httpd"]);
    }
    // The `dev` profile is the only one whose directory has a different name.
    cargo.args(["--profile", if name == "debug" { "dev" } else { name }]);
    // Remove the variables that cargo sets for a test. Dependencies whose build scripts read them
    // would be recompiled now and again by the next build.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text == "OUT_DIR"
            || text.starts_with("CARGO_PKG_")
            || text.starts_with("CARGO_MANIFEST_")
        {
            cargo.env_remove(&name);
        }
    }
    let output = cargo.output().unwrap();
    assert!(output.status.success(), "{cargo:?}: {}", String::from_utf8_lossy(&output.stderr));
}
