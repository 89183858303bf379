//! The main job through the C ABI. `make test` builds the C library and runs this; `cargo test`
//! cannot build that library.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod support;

use std::process::Command;

use support::test_env::{TestEnv, assert_same_lines, cat_lines};
use support::{ReceiverProcess, c_program};

/// With these options, a slow machine makes calls wait and loses no record.
const BLOCKING: &str = "ring.full=block&ring.full_deadline=1m&spool.full=block";
const THREADS: u64 = 4;
const RECORDS: u64 = 1000;

#[test]
fn a_c_program_logs_through_the_shared_library() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let mut program = Command::new(c_program::compile("bindings/c/tests/c/conserve.c", env.disk()));
    program.arg(env.url(&[receiver.address], BLOCKING));
    program.arg(env.memory_file("counters")).arg(RECORDS.to_string());
    let output = program.output().unwrap();
    assert!(output.status.success(), "{output:?}");

    let found = cat_lines(&[env.receiver_dir(0)]);
    assert_eq!(found.len() as u64, THREADS * RECORDS);
    for thread in 0..THREADS {
        let prefix = format!("{thread} ");
        let own = found.iter().filter(|line| line.starts_with(prefix.as_bytes())).cloned();
        let expected = (0..RECORDS).map(|number| format!("{prefix}{number}").into_bytes());
        assert_same_lines(&Vec::from_iter(own), &Vec::from_iter(expected));
    }
}
