//! Compares the cost of a log call through the spdlog sink with spdlog's asynchronous file logger.
#![allow(clippy::unwrap_used, reason = "a bench may fail")]

#[path = "../tests/support/mod.rs"]
mod support;

use std::process::Command;

fn main() {
    let receiver = support::Receiver::start();
    let flags = support::package_flags("spdlog");
    let flags: Vec<_> = flags.iter().map(String::as_str).chain(["-O2", "-DNDEBUG"]).collect();
    let program = support::compile("../benches/spdlog.cpp", &flags, receiver.path());
    let file = receiver.path().join("spdlog.log");
    print!("{}", support::succeed(Command::new(program).arg(receiver.url()).arg(file)));
}
