//! Canaries: the suite must detect each deliberate bug in `sys::faults`.

use std::process::Command;

use logdrive::internals::testing::sys::faults::Canary;

use crate::host;
use crate::row::Row;
use crate::support::oracle::OutcomeCounts;

/// Printed when the oracle finds a difference.
const ORACLE: &str = "OutcomeCounts { accepted";

/// The test that must fail with this canary, and the messages of which it must print one.
fn detected_by(canary: Canary) -> (&'static str, &'static [&'static str]) {
    match canary {
        // A record published too early is corrupt, in its payload or in its header.
        Canary::ReleaseStore => (
            "kill::timed_kill_9_of_the_application",
            &[ORACLE, "arena.damaged", "nothing is ever dropped"],
        ),
        // A child shares its parent's rings, and waits for threads that it does not have until it
        // or the host is killed.
        Canary::ForkCheck => (
            "fork::timed_fork_while_logging_loses_nothing",
            &["unix_wait_status(9)", "status 0x", ORACLE],
        ),
        Canary::Checksum => (
            "damage::intact_batches_are_recovered_from_damaged_spools",
            &[ORACLE, "totals do not add up"],
        ),
        Canary::Counter => {
            ("damage::intact_batches_are_recovered_from_damaged_spools", &["totals do not add up"])
        }
        Canary::SaveSequenceBeforeSend => (
            "crash_points::sequence_is_stored_before_its_batch_is_sent",
            &["the sequence was not stored"],
        ),
        Canary::DirectorySync => (
            "syscalls::a_segments_name_is_durable_before_its_first_group",
            &["directory not synced"],
        ),
    }
}

#[test]
fn the_suite_fails_for_each_canary() {
    let row = Row::begin_unscaled("-", "canaries detected", Canary::ALL.len() as u64);
    for canary in Canary::ALL {
        let (test, messages) = detected_by(*canary);
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args([test, "--exact"]).env(host::SECONDS_MAX, "10");
        // A fixed seed makes the test fail with the same symptom every time.
        command.env("FAULTS_SEED", "1").env("RUST_BACKTRACE", "0");
        // A row stops at its first failure, and with fewer runs it could miss the bug.
        command.env_remove("FAULTS_REPORT").env_remove("TEST_FACTOR");
        let output = command.env("LOGDRIVE_CANARY", canary.name()).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(text.contains("test result: FAILED. 0 passed; 1 failed"), "{canary:?}: {text}");
        let is_expected = messages.iter().any(|message| text.contains(message));
        assert!(is_expected, "{test} failed, but not because of {canary:?}: {text}");
        row.complete(1);
    }
    row.finish("each for the expected reason", &OutcomeCounts::default());
}
