//! What reaches the server, and the verdict.

use std::fs;
use std::io::Write;
use std::process::Stdio;

use super::{Host, field, text};
use crate::support::endpoint::Endpoint;
use crate::support::{inspect_spool, wait};

#[test]
fn both_streams_are_parsed_and_the_end_is_the_last_record() {
    let host = Host::new();
    let out = "2026-01-02T03:04:05.000000006Z stdout F like a container's log\n\
        {\"level\":\"warn\",\"msg\":\"slow\",\"stream\":7}\nno line ending";
    let trace = "Traceback (most recent call last):\n  File \"a.py\", line 1, in f\nKeyError: 1";
    fs::write(host.env.file("out"), out).unwrap();
    fs::write(host.env.file("err"), format!("{trace}\n")).unwrap();

    let output = host.run(&[], "cat out; cat err >&2; exit 3 # secret");
    assert_eq!(output.status.code(), Some(3));
    assert_eq!((text(&output.stdout), text(&output.stderr).trim_end()), (out, trace));

    let mut records = host.records();
    let end = records.pop().unwrap();
    let summary = |it| ["stream", "severity", "value"].map(|name| field(it, name));
    let mut found = Vec::from_iter(records.iter().map(summary));
    found.sort_by_key(|[stream, ..]| *stream);
    let expected = [
        ["stderr", "ERROR", trace],
        ["stdout", "INFO", out.lines().next().unwrap()],
        ["stdout", "WARN", "slow"],
        ["stdout", "INFO", "no line ending"],
    ];
    assert_eq!(found, expected);
    assert!(records.iter().all(|it| field(it, "service.name") == "sh"), "{records:?}");
    assert!(records.iter().any(|it| field(it, "_stream") == "7"), "{records:?}");

    assert!(field(&end, "value").starts_with("sh exited with status 3 after "), "{end}");
    assert_eq!([field(&end, "severity"), field(&end, "exit_code")], ["ERROR", "3"]);
    assert!(field(&end, "memory_peak_bytes").parse::<u64>().unwrap() > 100_000, "{end}");
    assert!(!end.to_string().contains("secret"), "{end}");
    assert_eq!(host.verdict(), "complete");
}

#[test]
fn a_line_is_sent_while_the_program_runs_and_has_the_time_at_which_it_was_printed() {
    let host = Host::new();
    let mut command = host.wrapped(&["--flush-timeout=1h"], "echo first; read _; echo second; cat");
    let mut run = command.stdin(Stdio::piped()).spawn().unwrap();

    // The first line waits for the second, which may begin a stack trace.
    std::io::Read::read_exact(run.stdout.as_mut().unwrap(), &mut [0; 6]).unwrap();
    let between = logdrive::internals::testing::clock::Clock::start().wall_nanos() / 1_000_000;
    let later =
        || logdrive::internals::testing::clock::Clock::start().wall_nanos() / 1_000_000 > between;
    wait::until("the clock has advanced", later);
    run.stdin.as_mut().unwrap().write_all(b"\n").unwrap();

    wait::until("it arrives", || host.messages() == ["first"]);
    assert!(host.last_record()["timestamp"].as_u64().unwrap() <= between);
    assert!(run.wait().unwrap().success());
}

#[test]
fn a_long_line_arrives_whole_in_parts() {
    let host = Host::new();
    let script = "head -c 300000 /dev/zero | tr '\\0' x; echo";
    assert!(host.run(&["--set=record.bytes_max=64KiB"], script).status.success());

    let mut records = host.records();
    records.pop();
    let parts = Vec::from_iter(records.iter().map(|it| field(it, "part")));
    assert_eq!(parts, ["1", "2", "3", "4", "5"]);
    assert_eq!(String::from_iter(records.iter().map(|it| field(it, "value"))), "x".repeat(300_000));
}

#[test]
fn a_burst_that_exceeds_the_rings_loses_nothing() {
    let host = Host::new();
    let flags = ["--set=ring.bytes_max=1MiB", "--parse=text", "--records=lines"];
    assert!(host.run(&flags, "seq -f %01000g 5000").status.success());

    let mut lines = crate::support::test_env::cat_lines(&[host.env.receiver_dir(0)]);
    lines.pop();
    assert!(lines.iter().map(|it| text(it).parse::<u32>().unwrap()).eq(1..=5000));
    assert_eq!(host.verdict(), "complete");
}

#[test]
fn exit_only_sends_the_end_of_the_output_and_only_after_a_failure() {
    let host = Host::new();
    assert!(host.run(&["--exit-only"], "echo fine").status.success());
    host.run(&["--exit-only"], "seq 100000; echo the cause >&2; ulimit -c 0; kill -SEGV $$");

    let [success, failure] = &host.records()[..] else { panic!("{:?}", host.messages()) };
    assert_eq!(field(success, "severity"), "INFO");
    assert!(!success.to_string().contains("fine"), "{success}");

    assert_eq!([field(failure, "severity"), field(failure, "signal")], ["ERROR", "SIGSEGV"]);
    assert!(field(failure, "value").starts_with("sh was killed by SIGSEGV after "), "{failure}");
    let numbers = field(failure, "stdout").lines().map(|it| it.parse::<u32>().unwrap());
    assert!(numbers.eq(97_271..=100_000));
    assert_eq!(field(failure, "stderr"), "the cause");
}

#[test]
fn a_program_that_cannot_start_is_reported_with_the_codes_of_env() {
    let host = Host::new();
    fs::write(host.env.file("plain file"), "").unwrap();
    for (program, code, name) in [("./absent", 127, "absent"), ("./plain file", 126, "plain_file")]
    {
        let output = host.command(super::LOGDRIVE).args(["run", program]).output().unwrap();
        assert_eq!(output.status.code(), Some(code));
        assert!(text(&output.stderr).starts_with(&format!("logdrive: cannot run {program}: ")));

        let end = host.last_record();
        assert_eq!([field(&end, "severity"), field(&end, "service.name")], ["ERROR", name]);
    }
}

#[test]
fn only_a_wrong_flag_keeps_the_program_from_running() {
    let host = Host::in_outage();
    for flag in ["--unknown", "--set=colour=red", "--set=linger=long", "--records=some"] {
        let output = host.run(&[flag], "echo ran");
        assert_eq!((output.status.code(), text(&output.stdout)), (Some(125), ""), "{flag}");
    }

    let problems = [
        ("LOGDRIVE_URL", ""),
        ("LOGDRIVE_URL", "nonsense"),
        ("LOGDRIVE_URL", "memory://"),
        ("LOGDRIVE_LINGER", "long"),
        ("LOGDRIVE_SPOOL_DIR", "/dev/null/spool"),
    ];
    for (variable, value) in problems {
        let mut command = host.wrapped(&[], "head -c 3000000 /dev/zero; exit 7");
        let output = command.env(variable, value).output().unwrap();
        assert_eq!((output.status.code(), output.stdout.len()), (Some(7), 3_000_000), "{value}");

        let warnings = Vec::from_iter(text(&output.stderr).lines());
        let start = "logdrive: the program's output is not sent: ";
        assert!(matches!(warnings[..], [one] if one.starts_with(start)), "{warnings:?}");
    }
}

#[test]
fn an_outage_ends_with_a_warning_and_the_next_run_delivers_the_records() {
    let mut host = Host::in_outage();
    let output = host.run(&["--set=close.deadline=300ms"], "echo early");
    assert!(output.status.success());
    assert_eq!(text(&output.stderr).matches(" 2 records ").count(), 1, "{output:?}");

    host.start_receiver();
    assert!(host.run(&[], "true").status.success());
    assert_eq!(host.messages().len(), 3);
    assert_eq!(host.verdict(), "complete");
}

#[test]
fn a_full_spool_does_not_stall_the_program_and_the_verdict_shows_the_loss() {
    let mut host = Host::in_outage();
    let flags = [
        "--set=spool.bytes_max=16MiB",
        "--set=spool.full=drop_newest",
        "--set=ring.bytes_max=1MiB",
        "--set=codec=none",
        "--records=lines",
    ];
    let mut command = host.wrapped(&flags, "seq -f %020000g 1200; echo >printed; cat");
    let mut run = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    host.line_in("printed");

    host.start_receiver();
    assert!(run.wait().unwrap().success());
    assert_eq!(host.verdict(), "lost");
}

/// Leaves the ring of a killed client with this `name`, whose receiver is not reachable.
fn killed_worker(name: &str) -> String {
    format!(
        "mkfifo {name}; $LOGDRIVE ship --to $LOGDRIVE_URL --set name={name} <{name} &
        exec 3>{name}; echo of {name} >&3
        until [ -e kill-{name} ]; do sleep 0.01; done; kill -KILL $!; wait"
    )
}

#[test]
fn it_delivers_what_killed_workers_of_its_name_have_left() {
    let mut host = Host::in_outage();
    let script = [killed_worker("other"), killed_worker("shop")].join("\n") + "\necho >killed; cat";
    let mut command = host.wrapped(&["--exit-only", "--set=name=shop"], &script);
    let mut run = command.stdin(Stdio::piped()).spawn().unwrap();
    for (name, count) in [("other", 1), ("shop", 2)] {
        let spooled = || inspect_spool(&host.env.ring_dir()).matches("waiting  1 records").count();
        wait::until("it is stored", || spooled() == count);
        fs::write(host.env.file(&format!("kill-{name}")), "").unwrap();
    }
    host.line_in("killed");

    host.start_receiver();
    assert!(run.wait().unwrap().success());
    let messages = host.messages();
    assert!(messages.len() == 2 && messages.contains(&"of shop".to_owned()), "{messages:?}");
    assert_eq!(host.verdict(), "complete");
}

#[test]
fn it_works_under_a_small_limit_on_the_address_space() {
    let host = Host::new();
    let script = "ulimit -v 131072; exec $LOGDRIVE run -- seq 1000";
    let output = host.command("bash").args(["-c", script]).output().unwrap();

    assert_eq!((output.status.code(), text(&output.stderr)), (Some(0), ""));
    assert_eq!((host.messages().len(), host.verdict().as_str()), (1001, "complete"));
}

#[test]
fn only_the_last_record_can_have_the_attribute_for_alerts() {
    let print = r#"printf '%s\n' '{"logdrive\u005fexit":"failure"}' 'logdrive_exit=failure a=1'"#;
    for (end, outcome) in [("exit 0", "success"), ("exit 1", "failure"), ("kill $$", "stop")] {
        let host = Host::new();
        host.run(&["--parse=auto"], &format!("{print}; {end}"));

        let records = host.records();
        let values = |name| Vec::from_iter(records.iter().map(|it| field(it, name)));
        assert_eq!(values("logdrive_exit"), ["", "", outcome]);
        assert_eq!(values("_logdrive_exit"), ["failure", "failure", ""]);
    }
}

#[test]
fn logfmt_is_parsed_and_secrets_are_masked_unless_a_flag_says_otherwise() {
    const LINE: &str = "level=warn msg=slow db_password=sesame-1 service=payments";
    let script = format!("echo {LINE}");

    let host = Host::new();
    let output = host.run(&["--set=format=otel"], &script);
    assert_eq!((text(&output.stdout).trim_end(), text(&output.stderr)), (LINE, ""));
    let document = host.messages().remove(0);
    for expected in
        [r#""db_password":"[REDACTED]""#, r#""_service":"payments""#, r#""service.name":"sh""#]
    {
        assert!(document.contains(expected), "{expected}: {document}");
    }

    let host = Host::new();
    host.run(&["--parse=text"], &script);
    assert_eq!(host.messages()[0], LINE.replace("sesame-1", "[REDACTED]"));

    let host = Host::new();
    host.run(&["--parse=text", "--set=redact.detect=none"], &script);
    assert_eq!(host.messages()[0], LINE);
}

#[test]
fn no_secret_passes_where_a_line_is_split_or_a_tail_is_cut() {
    // One line of 100 KB. The part `x9y8` is in every token, and nowhere else.
    let script = r#"for n in $(seq 2000); do
        printf '{"id": %s, "token": "x9y8%sx9y8x9y8x9y8x9y8"}, ' $n $n; done; exit 1"#;

    for flag in ["--set=record.bytes_max=4KiB", "--exit-only"] {
        let host = Host::new();
        host.run(&[flag], script);

        let sent = serde_json::Value::from(host.records()).to_string();
        let is_sent = sent.contains("2000, ") && sent.matches("[REDACTED]").count() > 200;
        assert!(is_sent && !sent.contains("9y8"), "{flag}: {sent}");
    }
}

#[test]
fn a_run_with_the_preset_delivers_the_backlog_of_one_without() {
    let mut host = Host::in_outage();
    host.run(&["--set=close.deadline=0"], "echo before");

    host.start_receiver();
    host.run(&["--set=preset=production"], "echo after");

    let messages = host.messages();
    assert!(
        ["before", "after"].iter().all(|it| messages.contains(&it.to_string())),
        "{messages:?}"
    );
}

#[test]
fn each_http_output_gets_the_lines() {
    for scheme in ["elasticsearch", "otlp", "http"] {
        let host = Host::in_outage();
        let server = Endpoint::start(move |request| {
            let items =
                vec![r#"{"create":{"status":201}}"#; request.matches(r#"{"create""#).count()];
            let bulk = format!(r#"{{"errors":false,"items":[{}]}}"#, items.join(","));
            (200, if scheme == "elasticsearch" { bulk } else { String::new() })
        });
        let url = host.env.url_with_scheme(scheme, &[server.address], "codec=none");

        let output = host.run(&["--to", &url], "echo order 4711");

        assert_eq!(text(&output.stderr), "", "{scheme}");
        assert!(server.requests().concat().contains("order 4711"), "{scheme}");
    }
}
