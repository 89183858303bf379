//! Runs a Go program that sends with franz-go, the fastest Kafka producer that we know of.

use std::path::Path;
use std::path::PathBuf;
use std::process::Command;

use crate::support::corpus;
use crate::support::shipping::Load;
use crate::support::shipping::Used;

/// Builds the Go program into the directory of this executable.
pub fn build() {
    let built = Command::new("go")
        .args(["build", "-o"])
        .arg(program())
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("go"))
        .status()
        .expect("Go is installed");
    assert!(built.success(), "franz-go cannot be built");
}

/// Sends `load` as fast as possible. Panics if a record is not acknowledged.
pub fn run(load: &Load, bootstrap: &str, linger: &str) -> Used {
    let file = std::env::temp_dir().join(format!("logdrive-bench-{}", std::process::id()));
    std::fs::write(&file, corpus(load.bytes)).expect("there is room for the corpus");
    let mut command = Command::new(program());
    command.arg(bootstrap).arg(&file);
    command.args([load.bytes.to_string(), load.records.to_string()]);
    command.args([&load.codec, linger, &load.threads.to_string()]);
    let used = Used::from_child(&mut command);
    std::fs::remove_file(&file).expect("it was written above");
    used
}

fn program() -> PathBuf {
    std::env::current_exe().expect("this program has a path").with_file_name("franz-go")
}
