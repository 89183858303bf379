//! The service's name if no option sets one.

use std::fs;

use serde_json::Value;

use super::{Host, LOGDRIVE, field, text};
use crate::support::test_env;

#[test]
fn the_script_is_the_service() {
    let host = Host::new();
    fs::write(host.env.file("shop.sh"), "echo one").unwrap();
    let output = host.command(LOGDRIVE).args(["run", "--", "sh", "shop.sh"]).output().unwrap();
    assert!(output.status.success(), "{output:?}");

    assert_eq!(field(&host.records()[0], "service.name"), "shop.sh");
    let found = test_env::cat(&[host.env.receiver_dir(0)], &["--name=shop.sh"]);
    assert!(text(&found).starts_with("one\n"), "{found:?}");
}

#[test]
fn verify_finds_the_undelivered_run_of_a_script_by_its_service() {
    let mut host = Host::in_outage();
    fs::write(host.env.file("shop.sh"), "echo one").unwrap();
    let mut run = host.command(LOGDRIVE);
    run.args(["run", "--set=close.deadline=100ms", "--", "sh", "shop.sh"]);
    assert!(run.output().unwrap().status.success());
    assert!(host.env.ring_dir().join("sh").is_dir(), "the interpreter names the directory");
    host.start_receiver();

    let mut verify = host.command(LOGDRIVE);
    verify.env("LOGDRIVE_RING_DIR", host.env.ring_dir());
    verify.args(["verify", "--json", "--name=shop.sh"]).arg(host.env.receiver_dir(0));
    let found: Value = serde_json::from_slice(&verify.output().unwrap().stdout).unwrap();
    assert_eq!(found["instances"].as_array().map(Vec::len), Some(1), "{found}");

    // `verify` advises these commands.
    let tool = |arguments: &[&str]| {
        let mut command = host.command(LOGDRIVE);
        command.env("LOGDRIVE_RING_DIR", host.env.ring_dir());
        command.args(arguments).arg("--name=shop.sh").output().unwrap()
    };
    assert!(text(&tool(&["spool", "--records"]).stdout).contains("one"));
    let redirected = tool(&["drain", "--to", &host.env.url(&[host.address], "")]);
    assert!(text(&redirected.stderr).contains("pass --name sh"), "{redirected:?}");
    assert!(tool(&["drain"]).status.success());
    assert_eq!(host.messages()[0], "one");
}
