//! Fault 11: a C host with default signal dispositions, under connection resets and resource
//! limits. SIGPIPE and SIGXFSZ must never kill it, and logdrive's threads must block all signals.

use std::process::Command;

use crate::row::Row;
use crate::support::oracle::OutcomeCounts;
use crate::support::proxy::Proxy;
use crate::support::test_env::TestEnv;
use crate::support::{ReceiverProcess, c_program};
use crate::{delivered, host};

const MODES: [&str; 9] = [
    "resets",
    "fsize",
    "fsize-later",
    "fsize-none",
    "fsize-none-later",
    "nofile",
    "nofile-later",
    "memlock",
    "memlock-later",
];
const RECORDS: u64 = 4_000;
const OPTIONS: &str = "linger=1ms&ring.bytes_max=2MiB&codec=none";

#[test]
fn c_host_survives_connection_resets_and_resource_limits() {
    let row = Row::begin_cases("11", "signals and limits of a C host", 50, 1_000, MODES.len());
    let place = TestEnv::new();
    let program = c_program::compile("tests/faults/c/limits.c", place.disk());
    let (mut counts, mut resets) = (OutcomeCounts::default(), 0);
    for run in 0..row.runs() {
        let env = TestEnv::new();
        let dirs = [env.receiver_dir(0)];
        let receiver = ReceiverProcess::start(&dirs[0], &[]);
        let mode = MODES[run as usize % MODES.len()];
        // The proxy resets connections at any byte.
        let proxy = Proxy::start(receiver.address, row.random(run));
        let url = if mode == "resets" {
            // Most of its connections end before a batch of the default size has passed.
            env.url_of_topic("limits", &[proxy.address], &format!("{OPTIONS}&batch.bytes=16KiB"))
        } else {
            env.url_of_topic("limits", &[receiver.address], OPTIONS)
        };
        let mut command = Command::new("timeout");
        command.args(["--signal=KILL", "100"]).arg(&program);
        command.args([&url, mode, &RECORDS.to_string()]);
        let output = host::run(command, 0);
        let accepted = String::from_utf8(output.stdout).unwrap().trim().parse().unwrap();
        let account = delivered::account(&dirs);
        assert!(account.is_complete(), "{mode}: {account:?}");
        let delivered: u64 = account.instances.iter().map(|instance| instance.records).sum();
        let verdict = OutcomeCounts {
            accepted,
            delivered,
            missing: accepted.saturating_sub(delivered),
            phantoms: delivered.saturating_sub(accepted),
            ..OutcomeCounts::default()
        };
        verdict.assert_clean(mode);
        resets += proxy.cuts();
        counts += verdict;
        row.complete(1);
    }
    row.finish(&format!("{resets} resets, 0 deaths, masks of all our threads whole"), &counts);
}
