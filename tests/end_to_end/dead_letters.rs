//! `logdrive spool --dead-letters DIR --to URL`: each record arrives once, however a replay ends.

use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use serde_json::json;

use crate::ship::ShipProcess;
use crate::support::endpoint::Endpoint;
use crate::support::scripted::{INVALID_RECORD, REQUEST_TIMED_OUT, ScriptedReceiver};
use crate::support::test_env::TestEnv;
use crate::support::{LOSS_REPORT, ReceiverProcess, inspect_spool, reserved_address, wait};

/// Leaves the letters `one`, `two` and `three` of an ended application, beside loss reports.
fn create_dead_letters(env: &TestEnv, arguments: &[&str]) {
    let receiver = ScriptedReceiver::start(&[], INVALID_RECORD);
    let mut shipping = ShipProcess::start(&env.url(&[receiver.address], ""), arguments, &[]);
    shipping.send(b"one\ntwo\nthree\n");
    let (code, summary) = shipping.finish();
    assert_eq!(code, Some(1), "{summary}");
}

fn tool(root: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.arg("spool").arg(root).arg("--dead-letters").args(arguments);
    command
}

fn replay(env: &TestEnv, root: &Path, receiver: impl ToString) -> Output {
    tool(root, &["--json", "--to", &env.url(&[receiver], "")]).output().unwrap()
}

fn list(root: &Path) -> String {
    String::from_utf8(tool(root, &[]).output().unwrap().stdout).unwrap()
}

/// The lines that were stored, without loss reports. Shortest first, as lanes may reorder them.
fn stored(receiver: &ScriptedReceiver) -> Vec<String> {
    let values = receiver.stored().into_iter().map(|value| String::from_utf8(value).unwrap());
    let mut lines: Vec<_> = values.filter(|value| !value.starts_with(LOSS_REPORT)).collect();
    lines.sort_by_key(|line| (line.len(), line.clone()));
    lines
}

#[test]
fn replay_does_not_repeat_acknowledged_records_after_a_rejection() {
    let env = TestEnv::new();
    let root = env.ring_dir();
    create_dead_letters(&env, &[]);
    let receiver = ScriptedReceiver::start(&[], 0);
    receiver.refuse(b"two");
    let output = replay(&env, &root, receiver.address);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert_eq!(stored(&receiver), ["one", "three"]);
    let listed = list(&root);
    assert!(listed.contains("dead-letters/") && !listed.contains("ship/"), "{listed}");
    for expected in [&["two"][..], &[]] {
        let receiver = ScriptedReceiver::start(&[], 0);
        let output = replay(&env, &root, receiver.address);
        assert_eq!(output.status.code(), Some(0), "{output:?}");
        assert_eq!(stored(&receiver), expected);
        assert!(list(&root).contains("no dead letters"));
    }
}

#[test]
fn a_replay_by_name_leaves_the_dead_letters_of_other_names() {
    let env = TestEnv::new();
    let root = env.ring_dir();
    create_dead_letters(&env, &["--set", "name=shop"]);
    create_dead_letters(&env, &["--set", "name=shop-audit"]);
    let listed = tool(&root, &["--name", "shop"]).output().unwrap();
    let listed = String::from_utf8(listed.stdout).unwrap();
    assert!(listed.contains("shop/") && !listed.contains("shop-audit/"), "{listed}");

    let receiver = ScriptedReceiver::start(&[], 0);
    let url = env.url(&[receiver.address], "");
    let output = tool(&root, &["--name", "shop", "--to", &url]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(said.contains("leaves out the dead letters of shop-audit\n"), "{said}");
    assert_eq!(stored(&receiver), ["one", "two", "three"]);
    let listed = list(&root);
    assert!(!listed.contains("shop/") && listed.contains("shop-audit/"), "{listed}");

    let unmatched = tool(&root, &["--name", "shop", "--to", &url]).output().unwrap();
    assert_eq!(unmatched.status.code(), Some(2), "{unmatched:?}");
    let said = String::from_utf8(unmatched.stderr).unwrap();
    assert!(said.contains("there are some of shop-audit\n"), "{said}");
}

#[test]
fn the_name_in_the_url_selects_the_dead_letters() {
    let env = TestEnv::new();
    let root = env.ring_dir();
    create_dead_letters(&env, &["--set", "name=shop"]);
    create_dead_letters(&env, &["--set", "name=blog"]);

    let receiver = ScriptedReceiver::start(&[], 0);
    let output = tool(&root, &["--to", &env.url(&[receiver.address], "name=shop")]).output();
    assert!(output.as_ref().unwrap().status.success(), "{output:?}");
    assert_eq!(stored(&receiver), ["one", "two", "three"]);
    let listed = list(&root);
    assert!(!listed.contains("shop/") && listed.contains("blog/"), "{listed}");
}

#[test]
fn a_directory_below_the_root_is_not_said_to_have_no_dead_letters() {
    let env = TestEnv::new();
    let root = env.ring_dir();
    create_dead_letters(&env, &[]);
    let instance = root.join("ship/dead-letters").read_dir().unwrap().next().unwrap();
    for dir in instance.unwrap().path().ancestors().take(3) {
        let output = tool(dir, &[]).output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{output:?}");
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(said.contains(&format!("; use {}\n", root.display())), "{said}");
    }
}

#[test]
fn a_failed_replay_can_be_repeated_with_another_destination_and_topic() {
    let env = TestEnv::new();
    let root = env.spool_dir();
    create_dead_letters(&env, &["--spool", root.to_str().unwrap(), "--set", "timestamps=ns"]);
    let instance = root.join("ship/dead-letters").read_dir().unwrap().next().unwrap();
    let before = records(&instance.unwrap().path(), None);
    let busy = ScriptedReceiver::start(&[], REQUEST_TIMED_OUT);
    let arguments = ["--deadline", "100ms", "--to", &env.url(&[busy.address], "")];
    assert_eq!(tool(&root, &arguments).output().unwrap().status.code(), Some(1));
    assert!(!inspect_spool(&root).contains("dead-letters/"), "the replay left its spool");
    let address = reserved_address();
    let _receiver = ReceiverProcess::start_at(address, &env.receiver_dir(0), &[]);
    let output = tool(&root, &["--topic", "other", "--to", &env.url(&[address], "")]).output();
    assert!(output.as_ref().unwrap().status.success(), "{output:?}");
    assert_eq!(before.len(), 3);
    assert_eq!(records(&env.receiver_dir(0), Some("other")), before);
}

/// The records of a directory with their time and ID, but without their place and error.
fn records(dir: &Path, topic: Option<&str>) -> Vec<serde_json::Value> {
    let lines = crate::support::cat(&["--format", "json", dir.to_str().unwrap()]);
    let mut records: Vec<serde_json::Value> =
        lines.iter().map(|line| serde_json::from_str(line).unwrap()).collect();
    records.retain(|one| one["loss"].is_null() && topic.is_none_or(|topic| one["topic"] == topic));
    for record in &mut records {
        let error = record["attributes"].as_object_mut().unwrap().remove("logdrive.rejected");
        assert_eq!(error.is_some(), topic.is_none());
        ["topic", "partition", "offset"].iter().for_each(|name| _ = record[name].take());
    }
    records
}

#[test]
fn a_replay_frees_the_quota_of_a_running_owner() {
    let env = TestEnv::new();
    let [strict, lenient] = [(); 2].map(|()| ScriptedReceiver::start(&[], 0));
    let url = env.url(&[strict.address], "dead_letters.bytes_max=3000");
    let client = logdrive::Client::open(&url).unwrap();
    let texts = ["a", "b", "c"].map(|letter| letter.repeat(2_000));
    for text in &texts {
        strict.refuse(text.as_bytes());
        client.info(text);
        client.flush(wait::TIMEOUT).unwrap();
        let output = replay(&env, &env.ring_dir(), lenient.address);
        assert!(output.status.success(), "{output:?}");
    }
    assert_eq!(stored(&lenient), texts);
    assert!(list(&env.ring_dir()).contains("no dead letters"));
}

#[test]
fn an_interrupted_replay_keeps_only_the_unacknowledged_records() {
    let env = TestEnv::new();
    create_dead_letters(&env, &["--set", "batch.records_max=1"]);
    let receiver = ScriptedReceiver::start(&[], 0);
    receiver.defer(Some(b"three"));
    let url = env.url(&[receiver.address], "");
    let mut child = KillOnDrop(tool(&env.ring_dir(), &["--to", &url]).spawn().unwrap());
    wait::until("one record is left", || {
        stored(&receiver).len() == 2 && inspect_spool(&env.ring_dir()).contains("waiting  1 rec")
    });
    assert_eq!(replay(&env, &env.ring_dir(), receiver.address).status.code(), Some(2));
    crate::support::process::signal(child.0.id(), "TERM");
    assert_eq!(child.0.wait().unwrap().code(), Some(1));
    let receiver = ScriptedReceiver::start(&[], 0);
    assert!(replay(&env, &env.ring_dir(), receiver.address).status.success());
    assert_eq!(stored(&receiver), ["three"]);
}

/// A bulk API that fails the documents containing `word`.
fn failing_index(word: &'static str, status: u16, error: &'static str) -> Endpoint {
    Endpoint::start(move |request| {
        let documents = request.lines().filter(|line| line.contains("@timestamp"));
        let items = documents.map(|document| match document.contains(word) {
            true => json!({"create": {"status": status, "error": {"type": error, "reason": "x"}}}),
            false => json!({"create": {"status": 201}}),
        });
        (200, json!({"errors": true, "items": Vec::from_iter(items)}).to_string())
    })
}

#[test]
fn the_acknowledged_records_of_an_unfinished_batch_are_removed() {
    let env = TestEnv::new();
    let url = |index: &Endpoint| {
        env.url_with_scheme("elasticsearch", &[index.address], "codec=none&linger=10s")
    };
    let strict = failing_index("bad ", 400, "mapper_parsing_exception");
    let mut shipping = ShipProcess::start(&url(&strict), &[], &[]);
    shipping.send(b"good\nbad 1\nbad busy 2\nbad 3\nbad busy 4\n");
    assert_eq!(shipping.finish().0, Some(1));
    let busy = failing_index("busy ", 429, "es_rejected_execution_exception");
    let mut child = KillOnDrop(tool(&env.ring_dir(), &["--to", &url(&busy)]).spawn().unwrap());
    wait::until("it retries", || busy.requests().concat().matches("busy 4").count() > 1);
    crate::support::process::signal(child.0.id(), "TERM");
    assert_eq!(child.0.wait().unwrap().code(), Some(1));
    let receiver = ScriptedReceiver::start(&[], 0);
    assert!(replay(&env, &env.ring_dir(), receiver.address).status.success());
    assert_eq!(stored(&receiver), ["bad busy 2", "bad busy 4"]);
}

/// No file can be created, so unacknowledged records are lost from the replay's spool when it
/// stops.
#[test]
fn dead_letters_are_kept_if_the_replay_spool_is_in_memory() {
    let env = TestEnv::new();
    let root = env.spool_dir();
    create_dead_letters(&env, &["--spool", root.to_str().unwrap()]);
    let receiver = ScriptedReceiver::start(&[], REQUEST_TIMED_OUT);
    let tool = tool(&root, &["--to", &env.url(&[receiver.address], "")]);
    let mut limited = Command::new("bash");
    limited.args(["-c", "ulimit -f 0; exec \"$0\" \"$@\""]).arg(tool.get_program());
    let mut child =
        KillOnDrop(limited.args(tool.get_args()).stderr(Stdio::null()).spawn().unwrap());
    // The other records may be in later batches, which wait for this response.
    wait::until("it sends the first", || !receiver.seen().is_empty());
    crate::support::process::signal(child.0.id(), "TERM");
    wait::until("it ends", || child.0.try_wait().unwrap().is_some());
    assert_eq!(child.0.wait().unwrap().code(), Some(1));
    // Its last request may still be in flight, and must not be accepted.
    wait::until("the receiver has read it", || receiver.has_no_connections());
    receiver.accept_again();
    // The second replay finds no dead letters.
    for _ in 0..2 {
        let output = replay(&env, &root, receiver.address);
        assert_eq!(stored(&receiver), ["one", "two", "three"], "{output:?}");
        assert!(list(&root).contains("no dead letters"));
    }
}

/// A child process that is killed when dropped.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        // Both calls fail if the process has already exited.
        let _killed = self.0.kill();
        let _reaped = self.0.wait();
    }
}

/// A closed output pipe does not cause duplicates.
#[test]
fn closed_output_pipe_causes_no_duplicates() {
    let env = TestEnv::new();
    create_dead_letters(&env, &[]);
    let receiver = ScriptedReceiver::start(&[], 0);
    let url = env.url(&[receiver.address], "");
    for arguments in [&[][..], &["--json"], &["--json", "--to", &url], &["--to", &url], &[]] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let error = writer.try_clone().unwrap();
        let status =
            tool(&env.ring_dir(), arguments).stdout(writer).stderr(error).status().unwrap();
        assert_eq!(status.code(), Some(0), "{arguments:?}");
    }
    assert_eq!(stored(&receiver), ["one", "two", "three"]);
}

#[test]
fn a_dead_letter_is_replayed_in_the_format_in_which_it_was_sent() {
    let env = TestEnv::new();
    let url = |server: &Endpoint, format: &str| {
        env.url_with_scheme("http", &[server.address], &format!("codec=none{format}"))
    };
    let document = |server: &Endpoint| {
        let requests = server.requests().concat();
        requests.lines().find(|line| line.contains("hello")).unwrap().to_owned()
    };
    let strict = || {
        Endpoint::start(|request| {
            (if request.contains("hello") { 413 } else { 204 }, String::new())
        })
    };
    let [first, second] = [strict(), strict()];
    let mut shipping = ShipProcess::start(&url(&first, "&format=otel&aliases=false"), &[], &[]);
    shipping.send(b"hello\n");
    assert_eq!(shipping.finish().0, Some(1));
    let lenient = Endpoint::start(|_| (204, String::new()));
    for (server, code) in [(&second, 1), (&lenient, 0)] {
        let output = tool(&env.ring_dir(), &["--to", &url(server, "")]).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert_eq!(document(server), document(&first));
    }
}
