//! Runs `logdrive` with no AWS variables but a test's own, so that it cannot contact AWS.

use std::fs::{self, File};
use std::process::Command;

use crate::support::test_env::TestEnv;

/// Returns whether the command has succeeded, and all its output. Its input is one line.
pub fn run(env: &TestEnv, arguments: &[&str], variables: &[(&str, &str)]) -> (bool, String) {
    fs::write(env.file("input"), "record\n").unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.args(arguments).stdin(File::open(env.file("input")).unwrap());
    command.env_clear().env("LOGDRIVE_RING_DIR", env.ring_dir());
    for name in ["AWS_ENDPOINT_URL", "AWS_EC2_METADATA_SERVICE_ENDPOINT"] {
        command.env(name, format!("http://{}", crate::support::reserved_address()));
    }

    let output = command.envs(variables.iter().copied()).output().unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// Like [`run`], for a command that must succeed.
#[track_caller]
pub fn succeed(env: &TestEnv, arguments: &[&str], variables: &[(&str, &str)]) -> String {
    let (is_success, output) = run(env, arguments, variables);
    assert!(is_success, "{arguments:?}: {output}");
    output
}

/// Fails unless one line is delivered to `url`.
#[track_caller]
pub fn ship(env: &TestEnv, url: &str, variables: &[(&str, &str)]) -> String {
    succeed(env, &["ship", "--deadline=1m", "--to", url], variables)
}

/// Fails unless `doctor` fails for this `cause`, and returns its output.
#[track_caller]
pub fn diagnose(env: &TestEnv, url: &str, variables: &[(&str, &str)], cause: &str) -> String {
    let (is_success, output) = run(env, &["doctor", "--within=1m", url], variables);
    assert!(!is_success && output.contains(cause), "{output}");
    output
}
