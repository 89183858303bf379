//! The line that follows the warning of an outage.

use std::fs::{self, File};
use std::io::Write;
use std::process::{Command, Stdio};
use std::sync::mpsc;

use logdrive::{Client, Config, WarningKind};

use crate::support::test_env::TestEnv;
use crate::support::{ReceiverProcess, reserved_address, wait};

#[test]
fn standard_error_gets_one_line_when_delivery_has_resumed() {
    let (env, address) = (TestEnv::new(), reserved_address());
    let console = env.file("console");
    let mut run = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    run.args(["run", "--to", &env.url(&[address], ""), "--", "cat"]);
    run.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(File::create(&console).unwrap());
    let mut run = run.spawn().unwrap();
    let shown = || fs::read_to_string(&console).unwrap();
    writeln!(run.stdin.as_ref().unwrap(), "waits").unwrap();
    wait::until("the outage has its warning", || shown().contains("cannot deliver"));
    assert!(!shown().contains("resumed"));

    let _receiver = ReceiverProcess::start_at(address, &env.receiver_dir(0), &[]);
    wait::until("its end is announced", || shown().contains("delivery has resumed after "));

    assert!(run.wait().unwrap().success());
    assert_eq!(shown().matches("resumed").count(), 1, "{}", shown());
    assert!(shown().contains(" s, with no loss\n"), "{}", shown());
}

#[test]
fn a_callback_gets_only_the_warning_of_the_outage() {
    let (env, address) = (TestEnv::new(), reserved_address());
    let mut config = Config::from_url(&env.url(&[address], "")).unwrap();
    let (sender, kinds) = mpsc::channel();
    config.on_warning(move |warning| sender.send(warning.kind).unwrap());
    let client = Client::start(&config).unwrap();
    client.info("waits");
    while kinds.recv_timeout(wait::TIMEOUT).unwrap() != WarningKind::Outage {}

    let _receiver = ReceiverProcess::start_at(address, &env.receiver_dir(0), &[]);
    client.close(wait::TIMEOUT).unwrap();

    assert!(kinds.try_iter().all(|kind| kind != WarningKind::Resumed));
}
