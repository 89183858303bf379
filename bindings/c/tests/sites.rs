//! Call-site descriptors and typed values from C: lifetimes, fallbacks, context and recovery.
#![allow(clippy::unwrap_used, reason = "helpers of tests are tests")]

mod support;

use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use support::Receiver;

/// Runs a program, recovers its rings if it killed itself, and returns the documents that arrived.
fn documents(program: &Path, arguments: &[&str]) -> Vec<Value> {
    documents_with("format=otel", program, arguments)
}

fn documents_with(options: &str, program: &Path, arguments: &[&str]) -> Vec<Value> {
    let receiver = Receiver::start();
    let url = format!("{}&{options}&name=sites", receiver.url());
    let output =
        support::run(Command::new(program).arg(format!("{url}&linger=10s")).args(arguments));
    if output.status.signal() == Some(libc::SIGKILL) {
        let mut drain = Command::new(support::tool());
        support::succeed(
            drain.arg("drain").arg(receiver.path().join("spool")).args(["--to", &url]),
        );
    } else {
        assert!(output.status.success(), "{output:?}");
    }
    let lines = receiver.lines(&["--format", "text"]);
    lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn a_call_site_survives_other_clients_fork_dlclose_kill_9_and_full_tables() {
    let [dir, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let program = support::compile("c/sites.c", &["-O2"], dir.path());
    let plugin = support::compile("c/sites.c", &["-DPLUGIN", "-shared", "-fPIC"], other.path());
    for scenario in ["lifecycle", "plugin", "full-arena", "full-process"] {
        let mut found = documents(&program, &[scenario, plugin.to_str().unwrap()]);
        found.sort_by_key(|it| it["number"].as_u64());
        assert_eq!(found.len(), 8, "{scenario}");
        for (number, document) in found.iter().enumerate() {
            assert_eq!(document["body"], format!("order {number} of ada"), "{scenario}");
            let values = ["number", "share", "code.function.name"].map(|it| &document[it]);
            assert_eq!(json!(values), json!([number, 1.0, "log_order"]), "{scenario}");
        }
    }
}

#[test]
fn context_survives_fork_and_kill_9_and_reaches_the_trace_and_thread_fields() {
    let dir = tempfile::tempdir().unwrap();
    let program = support::compile("c/context.c", &["-O2"], dir.path());
    let (trace, span) = (format!("ab{}01", "0".repeat(28)), format!("cd{}02", "0".repeat(12)));
    for (options, token, [text, logger, trace_id, span_id, thread_id]) in [
        (
            "format=otel&redact=token",
            "[REDACTED]",
            ["body", "otel.scope.name", "trace_id", "span_id", "thread.id"],
        ),
        (
            "format=ecs&record.thread=true",
            "hunter2",
            ["message", "log.logger", "trace.id", "span.id", "process.thread.id"],
        ),
    ] {
        let found = documents_with(options, &program, &[]);
        assert_eq!(found.len(), 50);
        for document in &found {
            let expected = match document[text].as_str().unwrap() {
                "plain" => json!([null, null, null, null, null, null]),
                "scoped" => json!([null, 0, null, "r1", trace, span]),
                _bound_or_forked => json!(["db", 3, token, "r1", trace, span]),
            };
            let names = [logger, "shard", "token", "request", trace_id, span_id];
            assert_eq!(json!(names.map(|name| &document[name])), expected, "{document}");
            assert_eq!(document[thread_id].is_u64(), options.contains("thread"), "{document}");
        }
        let thread_of = |step| &found.iter().find(|it| it[text] == step).unwrap()[thread_id];
        assert_eq!(thread_of("plain"), thread_of("bound"));
        assert_eq!(thread_of("forked") != thread_of("bound"), options.contains("thread"));
    }
}

#[test]
fn cpp_has_child_loggers_scopes_directives_and_throttled_statements() {
    let dir = tempfile::tempdir().unwrap();
    let program = support::compile("cpp/context.cpp", &["-O1"], dir.path());
    let pass = |n| {
        let (scope, db) = (format!("request={n} user=ada"), "logger=db shards=[1,2]");
        format!("warn {scope}\ndebug {n} {db} {scope}\nwarn {db} {scope}\n")
    };
    let rest = "span span_id=0100000000000000\nonce 0\nthird 0 2\nhourly 0\nthird 3 2\nby path\n";
    assert_eq!(support::succeed(&mut Command::new(program)), pass(0) + &pass(1) + rest);
}

#[test]
fn levels_apply_with_more_clients_than_the_inline_table_holds() {
    let dir = tempfile::tempdir().unwrap();
    let program = support::compile("c/sites.c", &[], dir.path());
    support::succeed(Command::new(program).args(["memory://", "many-clients"]));
}

#[test]
fn names_and_types_may_change_between_calls_and_invalid_calls_are_counted() {
    let dir = tempfile::tempdir().unwrap();
    for level in ["-O0", "-O2"] {
        let program = support::compile("c/sites.c", &[level, "-DLOGDRIVE_LOCATION=0"], dir.path());
        let found = documents(&program, &["dynamic"]);
        let expected = json!([
            ["100%d", {"a": 0}],
            ["100%d", {"b": 1}],
            ["100%d", {"ax": 2}],
            ["100%d", {"a": "s"}],
            ["100%d", {"a": 4}],
            ["1e+20 ab", {"self": {"self": "[circular]"}, "f": 0.1}],
        ]);
        let names = ["a", "b", "ax", "self", "f"];
        let logged = found.iter().filter(|it| it["severity_text"] == "INFO").map(|it| {
            let attributes = names.iter().filter_map(|name| Some((*name, it.get(name)?.clone())));
            json!([it["body"], Value::from_iter(attributes)])
        });
        assert_eq!(Value::from_iter(logged), expected);
    }
}

#[test]
#[cfg(target_arch = "x86_64")]
fn the_c_header_writes_registered_statements_itself() {
    let dir = tempfile::tempdir().unwrap();
    for (compiler, options) in
        support::by_compiler([("gcc", ["-std=c99", "-O0"]), ("clang-22", ["-std=c11", "-O2"])])
    {
        let options = [options[0], options[1], "-Wl,--wrap=logdrive_log_and_bind"];
        let program = support::compile_with(compiler, "c/statements.c", &options, dir.path());
        support::succeed(&mut Command::new(program));
    }
}

#[test]
fn a_parent_and_its_child_each_summarize_the_calls_that_the_shortcut_suppresses() {
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().display();
    let program = support::compile("c/suppress.c", &[], dir.path());
    let url = format!("file://{at}/log?ring.dir={at}/rings&layout={{message}}&site.rate_max=1/h");
    let counts = support::succeed(Command::new(program).arg(url));
    let expected: u64 = counts.lines().map(|count| count.parse::<u64>().unwrap()).sum();
    let log = std::fs::read_to_string(dir.path().join("log")).unwrap();
    let count_in = |line: &str| {
        let rest = line.strip_prefix("logdrive: site.rate_max suppressed ")?;
        rest.split(' ').next()?.parse::<u64>().ok()
    };
    assert_eq!(log.lines().filter_map(count_in).sum::<u64>(), expected, "{log}");
    assert_eq!(log.lines().filter(|line| *line == "busy").count(), 2, "{log}");
}

/// Runs `cpp/site_names.cpp`, checks that no report has its run-time text, and returns its sites.
fn site_names(program: &Path) -> String {
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().display();
    let options = format!("name=names&ring.dir={at}/rings&template=text&site.rate_max=1/h");
    let url = format!("file://{at}/log?{options}{}", support::LONG_CLOSE);
    let mut child = Command::new(program).arg(url).stdin(Stdio::piped()).spawn().unwrap();
    let mut command = Command::new(support::tool());
    command.args(["sites", "names", "--json", "--dir", &format!("{at}/rings")]);
    let mut report = Value::Null;
    support::wait_until("all calls are counted", || {
        report = serde_json::from_slice(&support::run(&mut command).stdout).unwrap_or_default();
        let sites = report["sites"].as_array().into_iter().flatten();
        let named = sites.filter(|site| site["file"] != "" || site["format"] != "");
        let counts = named.flat_map(|site| [&site["records"], &site["suppressed"]]);
        counts.filter_map(Value::as_u64).sum::<u64>() == 18
    });
    assert!(child.wait().unwrap().success());
    let log = std::fs::read_to_string(dir.path().join("log")).unwrap();
    let summaries = String::from_iter(log.lines().filter(|line| line.contains("suppressed")));
    let sites = report["sites"].to_string();
    for text in [&sites, &summaries] {
        assert!(text.contains("site_names.cpp") && !text.contains("made-up"), "{text}");
    }
    sites
}

#[test]
fn only_a_literal_format_names_a_site() {
    let dir = tempfile::tempdir().unwrap();
    let sites = site_names(&support::compile("cpp/site_names.cpp", &["-O0"], dir.path()));
    assert_eq!(sites.matches("literal of a").count(), 3, "{sites}");
}

#[test]
fn only_a_literal_format_names_a_site_in_a_shared_object() {
    let dir = tempfile::tempdir().unwrap();
    let module = support::compile("cpp/site_names.cpp", &["-O0", "-shared", "-fPIC"], dir.path());
    let program = dir.path().join("program");
    support::succeed(Command::new("g++").arg(module).arg("-o").arg(&program));
    let sites = site_names(&program);
    let glibc = support::succeed(Command::new("getconf").arg("GNU_LIBC_VERSION"));
    let literals = if glibc.trim() >= "glibc 2.35" { 3 } else { 0 };
    assert_eq!(sites.matches("literal of a").count(), literals, "{sites}");
}
