//! What `verify` says of the times in which a sidecar was away.

use std::fs;

use crate::Host;
use crate::support::{test_env, wait};

/// Returns whether `verify --strict` passes, and its last line.
pub fn verdict(host: &Host) -> (bool, String) {
    let (code, output) = test_env::run("verify", &[host.env.receiver_dir(0)], &["--strict"]);
    let output = String::from_utf8(output).unwrap();
    (code == Some(0), output.lines().last().unwrap().to_owned())
}

fn start(host: &mut Host) {
    let glob = host.log("pods/*/*/*.log");
    host.start(&["--start=beginning", "--tail", glob.to_str().unwrap()]);
}

#[test]
fn a_restart_is_complete_but_a_pod_that_goes_meanwhile_is_unknown() {
    let mut host = Host::new();
    for text in ["first run", "second run"] {
        host.write_pod_log("shop_job_1", text);
        start(&mut host);
        host.record(text);
        host.stop();
    }
    let (passes, line) = verdict(&host);
    assert!(passes, "{line}");

    fs::remove_dir_all(host.log("pods/shop_job_1")).unwrap();
    start(&mut host);
    wait::until("a run without records tells its pause", || !verdict(&host).0);
    host.stop();
    let (passes, line) = verdict(&host);
    assert!(!passes && line.contains("UNKNOWN") && !line.contains("LOST"), "{line}");
}
