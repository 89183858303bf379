//! Runs `examples/integrations/kafka/run.sh`.

use std::process::Command;

use crate::support::REPOSITORY;
use crate::support::peers::peer_dir;

#[test]
fn kafka_example_runs() {
    // Otherwise the script would install them.
    peer_dir("python");
    peer_dir("kafka-4");
    let script = &format!("{REPOSITORY}/examples/integrations/kafka/run.sh");
    let mut command = Command::new(script);
    let output = command.arg("20000").env("LOGDRIVE", env!("CARGO_BIN_EXE_logdrive")).output();
    let output = output.unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{output:?}");
    assert!(text.ends_with("missing 0, duplicated 0\n"), "{text}");
}
