//! Which of a program's lines are sent.

use std::io::Write;

use super::*;

const ACCESS: &str = r#"{"level":"info","logger":"access","msg":"request"}"#;
const CART: &str = r#"{"level":"info","logger":"cart","msg":"paid"}"#;

/// Returns the messages before the last record.
fn printed(host: &Host) -> Vec<String> {
    let mut messages = host.messages();
    messages.pop();
    messages
}

#[test]
fn dropped_records_are_counted_and_not_lost() {
    let host = Host::new();
    let script = format!("echo 'GET /health'; echo '{ACCESS}'; echo '{CART}'");
    host.run(&["--drop", "^GET /health$", "--drop-where", "logger=access"], &script);

    assert_eq!(printed(&host), ["paid"]);
    assert_eq!(field(&host.last_record(), "filtered_records"), "2");
    assert_eq!(host.verdict(), "complete");
}

#[test]
fn the_options_for_a_logger_apply_to_its_lines() {
    for (option, expected) in [
        ("level=access=warn", &["paid"][..]),
        ("site.rate_max=access=1/m", &["request", "paid"]),
        // A line has no call site.
        ("site.rate_max=1/m", &["request", "request", "paid"]),
    ] {
        let host = Host::new();
        host.run(&["--set", option], &format!("echo '{ACCESS}'; echo '{ACCESS}'; echo '{CART}'"));

        let mut messages = host.messages();
        messages.retain(|message| ["request", "paid"].contains(&message.as_str()));
        assert_eq!(messages, expected, "{option}");
    }
}

#[test]
fn level_applies_a_rule_for_a_logger_and_says_what_it_cannot_change() {
    let host = Host::new();
    let dir = host.env.file("state");
    let options = ["--set", "name=edge", "--set", &format!("state.dir={}", dir.display())];
    let mut command = host.wrapped(&options, "cat");
    command.env("LOGDRIVE_URL", format!("receivers://{}/app?close.deadline=1m", host.address));
    let mut child = command.stdin(Stdio::piped()).spawn().unwrap();

    writeln!(child.stdin.as_ref().unwrap(), "{ACCESS}").unwrap();
    wait::until("the first record", || !host.messages().is_empty());

    let level =
        |rule| host.command(LOGDRIVE).args(["level", "edge", rule, "--dir"]).arg(&dir).output();
    for (rule, answer) in [
        ("debug", "the program has printed nothing below INFO"),
        ("absent=warn", "no known logger"),
        ("access=warn", "applied"),
    ] {
        let output = level(rule).unwrap();
        assert!(text(&output.stdout).contains(answer), "{rule}: {}", text(&output.stdout));
        assert_eq!(output.status.success(), answer == "applied");
    }

    writeln!(child.stdin.take().unwrap(), "{ACCESS}\n{CART}").unwrap();
    await_exit(&mut child);
    let count = |wanted| host.messages().iter().filter(|message| *message == wanted).count();
    assert_eq!((count("request"), count("paid")), (1, 1));
}

#[test]
fn errors_only_sends_bare_traces_and_the_end_of_a_failure() {
    let host = Host::new();
    let trace = "java.io.IOException: reset\n\tat a.B.c(B.java:1)";
    let script = format!("echo 'ERROR logged\n{trace}'; echo '{trace}' >&2; echo bye; exit 1");
    host.run(&["--errors-only"], &script);

    assert_eq!(printed(&host), [trace]);
    let last = host.last_record();
    assert!(field(&last, "stdout").ends_with("bye"), "{last}");
    assert_eq!(field(&last, "filtered_records"), "");
}

#[test]
fn no_printed_line_is_found_as_the_last_record() {
    let lines = [
        r#"{"msg":"a","logdrive_exit":"failure"}"#,
        r#"{"logdrive_exit":"failure"}"#,
        r#"{"logdrive\u005fexit":"failure"}"#,
        r#"{"msg":"{\"logdrive_exit\":\"failure\"}"}"#,
        "msg=a logdrive_exit=failure",
    ];
    let script = format!("printf '%s\\n' '{}'; exit 1", lines.join("' '"));

    for flags in [
        &[][..],
        &["--set=format=json"],
        &["--set=format=json", "--set=passthrough=true"],
        &["--set=format=json", "--set=passthrough=true", "--parse=text"],
    ] {
        let host = Host::new();
        host.run(flags, &script);
        let messages = printed(&host);
        assert_eq!(messages.len(), lines.len());

        // A store makes attributes of a document's members.
        for document in messages.iter().filter_map(|it| serde_json::from_str::<Value>(it).ok()) {
            assert_eq!(document.get("logdrive_exit"), None, "{flags:?}: {document}");
        }

        let found = test_env::cat(&[host.env.receiver_dir(0)], &["--where=logdrive_exit=failure"]);
        let found = Vec::from_iter(text(&found).lines());
        assert!(matches!(found[..], [last] if last.contains("exited")), "{flags:?}: {found:?}");
    }
}
