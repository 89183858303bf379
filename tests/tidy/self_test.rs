//! Each rule rejects a small bad example and accepts a good one.

use super::*;

fn found(path: &str, text: &str, expected: &str) {
    let problems = Source::new(path, text).problems();
    assert!(problems.iter().any(|p| p.contains(expected)), "{expected:?} in {problems:?}");
}

fn clean(path: &str, text: &str) {
    assert_eq!(Source::new(path, text).problems(), Vec::<String>::new());
}

#[test]
fn dependencies() {
    found("src/outputs/a.rs", "//! a\nuse crate::ring::Ring;", "outputs may not use ring");
    found(
        "src/storage/spool/mod.rs",
        "//! a\nuse super::super::record::Record;",
        "spool may not use record",
    );
    found("src/ring/a.rs", "//! a\nlet b = crate::pipeline::run();", "ring may not use pipeline");
    found("src/ring/a.rs", "//! a\nuse crate::{sys::{a, b},\n client};", "ring may not use client");
    found("src/ring/a.rs", "//! a\nuse super::super::client;", "ring may not use client");
    clean("src/ring/a.rs", "//! a\nuse crate::{sys::{a, client}, record};\nuse super::config;");
    found("src/ring/a.rs", "//! a\n($crate::stats::add)", "ring may not use stats");
    found("src/outputs/a.rs", "//! a\nuse crate::outputs::local::A;", "not use outputs/local");
    found("src/outputs/a.rs", "//! a\nuse super::transport::A;", "not use outputs/transport");
    found("src/outputs/transport/a.rs", "//! a\nuse crate::outputs::http;", "not use outputs");
    found("src/receiver/a.rs", "//! a\nuse crate::storage::{slots, spool};", "use storage/spool");
    clean("src/outputs/transport/a.rs", "//! a\nuse crate::outputs::transport::tls;");
    found("src/cli/inspect/a.rs", "//! a\nuse crate::sidecar::A;", "inspect may not use sidecar");
    clean("src/cli/sidecar/a.rs", "//! a\nuse crate::{inspect, sys};");
    found("src/novel/a.rs", "//! a", "not in LAYERS");
    clean("src/storage/spool/a.rs", "//! crate::ring\nuse crate::sys::Map;\nuse super::frame::F;");
    clean("src/storage/spool/a.rs", "//! a\nlet a = \"crate::ring\"; // crate::ring");
}

#[test]
fn dependencies_within_a_folder() {
    let exit = "src/client/lifecycle/exit.rs";
    found(exit, "//! a\nuse crate::client::logger::Logger;", "lifecycle may not use logger");
    found(exit, "//! a\nuse super::super::capture::Capture;", "lifecycle may not use capture");
    found(exit, "//! a\nuse crate::client::{flush, Client};", "lifecycle may not use Client");
    found(exit, "//! a\nuse crate::Client;", "lifecycle may not use Client");
    clean(exit, "//! a\nuse crate::client::{flush, lifecycle::owner};\nuse super::process;");
    clean(exit, "//! a\n#[cfg(test)]\nmod tests {\n    use crate::Client;\n}");
    let sender = "src/pipeline/sender/a.rs";
    found(sender, "//! a\nuse crate::pipeline::batcher::Batcher;", "sender may not use batcher");
    clean(sender, "//! a\nuse crate::pipeline::shared::mailbox;");
    let trail = "src/client/logger/trail.rs";
    found(trail, "//! a\nuse crate::client::logger::writer::A;", "trail may not use writer");
    found(trail, "//! a\nuse super::Logger;", "trail may not use Logger");
    clean(trail, "//! a\nuse crate::client::lifecycle::exit;\nuse super::route::Route;");
}

#[test]
fn reasons_for_not_inlining() {
    let attributes = "#[cold]\n#[inline(never)]\nfn b() {}";
    found("src/ring/a.rs", &format!("//! a\n\n{attributes}"), "without its reason");
    clean("src/ring/a.rs", &format!("//! a\n\n// Its frame is large.\n{attributes}"));
}

#[test]
fn unsafe_code() {
    found("src/ring/writer/mod.rs", "//! a\nunsafe { b() }", "unsafe is only allowed");
    found("tests/a.rs", "unsafe fn b() {}", "unsafe is only allowed");
    clean("src/ring/raw.rs", "//! a\nunsafe { b() }");
    clean("src/ring/a.rs", "//! a\n#[cfg(loom)]\nmod loom_tests {\n    unsafe { b() }\n}");
    clean("src/ring/mod.rs", "//! unsafe\n#![deny(unsafe_code)]\nlet a = \"unsafe\";");
}

#[test]
fn orderings() {
    let bare = "//! a\n\n\n\n\nx.load(Ordering::Acquire);";
    found("src/ring/raw.rs", bare, "without its reason");
    clean("src/ring/raw.rs", "//! a\n\n\n\n\n// Pairs.\nx.load(Ordering::Acquire);");
    clean("src/batch/a.rs", "//! a\nOrdering::Less");
    let test = "//! a\n#[cfg(test)]\nmod tests {\n    x.load(Ordering::SeqCst);\n}";
    clean("src/batch/a.rs", test);
    clean("src/batch/tests.rs", bare);
}

#[test]
fn leftovers() {
    for word in LEFTOVERS {
        found("src/ring/a.rs", &format!("//! a\n// {word}"), "is left over");
    }
}

#[test]
fn lengths() {
    found("src/ring/a.rs", &format!("//! a\n{}", "x".repeat(101)), "101 characters");
    clean("src/ring/a.rs", &format!("//! a\nlet a = \"{}\";", "x".repeat(101)));
    found("src/ring/a.rs", &format!("//! a\n// \"{}\"", "x".repeat(117)), "122 characters");
    clean("src/ring/a.rs", &format!("//! a\n\"\n{}\"", "x".repeat(101)));
    let lines = |count| format!("//! a{}", "\nx;".repeat(count));
    found("src/ring/a.rs", &lines(1501), "1501 lines, 1500 allowed");
    clean("src/ring/a.rs", &lines(1500));
    clean("src/ring/a.rs", &format!("{}\n\n// b", lines(1500)));
    clean("src/ring/a.rs", &format!("{}\n#[cfg(test)]\nmod tests {{\n}}", lines(1500)));
    clean("src/ring/tests.rs", &lines(1600));
    clean("src/ring/tests/a.rs", &lines(1600));
}

#[test]
fn functions() {
    let function = |lines: usize| {
        let body = "x;\n\n// c\n".repeat(lines);
        format!("//! a\n    pub(crate) const fn b<T>(\n    ) {{\n{body}    }}")
    };
    found("src/ring/a.rs", &function(68), "fn b has 71 lines, 70 allowed");
    clean("src/ring/a.rs", &function(67));
    clean("src/ring/a.rs", "//! a\ntrait A {\n    fn b();\n}\nfn c() {}");
}

#[test]
fn methods_outside_their_file() {
    found("src/ring/a.rs", "//! a\nimpl Arena {\n}", "methods of Arena belong");
    found(
        "src/ring/a.rs",
        "//! a\nstruct Pools;\nimpl<T: Into<u8>> Pool<T> {\n}",
        "of Pool belong",
    );
    clean("src/ring/a.rs", "//! a\npub struct Pool<T>(T);\nimpl<T: Fn() -> u8> Pool<T> {\n}");
    clean("src/ring/a.rs", "//! a\nimpl Drop for Arena {\n}");
}

#[test]
fn protocols_by_name() {
    found("src/pipeline/sender/a.rs", "//! a\nuse crate::outputs::kafka::client;", "names kafka");
    clean("src/pipeline/sender/a.rs", "//! Kafka\nlet a = \"kafka\";");
}

#[test]
fn heads_and_versions() {
    found("src/ring/a.rs", "use std::fs;", "does not start with //!");
    let problem = version_problem("version = \"0.2.0\"", "# Changes\n\n## 0.1.0 (x)\n");
    assert!(problem.is_some_and(|text| text.contains("0.2.0")));
    assert_eq!(version_problem("version = \"0.1.0\"", "## 0.1.0 (unreleased)"), None);
}

#[test]
fn hidden_methods() {
    let method = "//! a\nstruct A;\nimpl A {\n    #[doc(hidden)]\n    pub fn b() {}\n}";
    found("src/client/a.rs", method, "a hidden method");
    found("src/client/a.rs", "//! a\nstruct A;\n#[doc(hidden)]\nimpl A {\n}", "a hidden method");
    clean("src/client/to_value.rs", method);
    clean("src/client/a.rs", "//! a\n#[doc(hidden)]\npub struct A;");
}
