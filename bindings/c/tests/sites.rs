//! Call-site descriptors and typed values from C: lifetimes, fallbacks and crash recovery.
#![allow(clippy::unwrap_used, reason = "helpers of tests are tests")]

mod support;

use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use support::Receiver;

/// Runs a program, recovers its rings if it killed itself, and returns the documents that arrived.
fn documents(program: &Path, arguments: &[&str]) -> Vec<Value> {
    let receiver = Receiver::start();
    let url = format!("{}&format=otel&name=sites", receiver.url());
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
fn statements_whose_arguments_fit_in_registers_take_the_typed_path() {
    let dir = tempfile::tempdir().unwrap();
    for (compiler, options) in [("gcc", ["-std=c99", "-O0"]), ("clang", ["-std=c11", "-O2"])] {
        let program = support::compile_with(compiler, "c/statements.c", &options, dir.path());
        support::succeed(&mut Command::new(program));
    }
}
