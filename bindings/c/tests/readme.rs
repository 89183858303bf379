//! Compiles and runs the C sample of the top-level README.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod support;

use std::fs;
use std::process::Command;

const SAMPLE_URL: &str = "stdout://?name=shop";

#[test]
fn the_readme_sample_prints_its_record_without_a_server() {
    let readme = fs::read_to_string(support::root().join("README.md")).unwrap();
    let sample = readme.split("```").find_map(|block| block.strip_prefix("c\n")).unwrap();
    assert!(sample.contains(SAMPLE_URL), "{sample}");

    let dir = tempfile::tempdir().unwrap();
    let source = dir.path().join("readme.c");
    fs::write(&source, sample).unwrap();
    let program = support::compile(source.to_str().unwrap(), &[], dir.path());
    let output = Command::new(program).env("LOGDRIVE_RING_DIR", dir.path().join("rings")).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{output:?}");
    let printed = String::from_utf8(output.stdout).unwrap();
    assert!(printed.contains("Z INFO order 4711 took 2.5 ms code.file.path="), "{printed}");
    assert_eq!(printed.lines().count(), 1, "{printed}");
}
