//! Runs the examples of the README, the guides and `logdrive.h`, and compares their output with
//! the text. The checks of Python and Java run the programs in those languages.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod support;
mod transcript;

use std::fs;
use std::path::Path;
use std::process::Command;

use transcript::{Terminal, assert_shown, blocks};

const README: &str = include_str!("../../../README.md");
const GUIDE: &str = include_str!("../README.md");
const GETTING_STARTED: &str = include_str!("../../../docs/getting-started.md");
const SDK: &str = include_str!("../../../docs/sdk.md");
const LOCAL_OUTPUTS: &str = include_str!("../../../docs/local-outputs.md");
const GUARANTEES: &str = include_str!("../../../docs/guarantees.md");
const MINIMAL_RUST: &str = include_str!("../../../examples/rust/minimal.rs");
const MINIMAL_CPP: &str = include_str!("../../../examples/cpp/minimal.cpp");
const DAEMON: &str = include_str!("../../../examples/c/daemon.c");
const HEADER: &str = include_str!("../../../include/logdrive.h");

/// Returns a terminal in which `./shop` is the C or C++ program `source`.
fn with_c_program(file_name: &str, source: &str) -> Terminal {
    let terminal = Terminal::new();
    let path = terminal.save(file_name, source);
    let program = support::compile(path.to_str().unwrap(), &["-O0"], terminal.dir());
    fs::rename(program, terminal.dir().join("shop")).unwrap();
    terminal
}

/// Returns a terminal in which `./shop` is the Rust program `source`.
fn with_rust_program(source: &str) -> Terminal {
    let terminal = Terminal::new();
    let mut rustc = Command::new(Path::new(env!("CARGO")).with_file_name("rustc"));
    rustc.args(["--edition=2024", "-Dwarnings", "-Cstrip=symbols"]);
    rustc.args(support::core_crate_flags());
    rustc.arg(terminal.save("shop.rs", source)).arg("--out-dir").arg(terminal.dir());
    support::succeed(&mut rustc);
    terminal
}

#[test]
fn the_commands_of_the_readme_print_what_it_shows() {
    Terminal::new().replay(blocks(README, "console")[0]);
}

#[test]
fn the_c_program_of_the_guide_logs_its_lines() {
    let program = blocks(GUIDE, "c").into_iter().find(|block| block.contains("int main")).unwrap();
    let source = program.replace("receivers://127.0.0.1:9092/hello", "stdout://");
    assert_shown(
        &with_c_program("shop.c", &source).enter("./shop"),
        "2026-12-27T05:31:08.373Z INFO hello from C ...\n\
         2026-12-27T05:31:08.373Z WARN with attributes ...",
    );
}

/// `tests/privileged.rs` runs that program.
#[test]
fn the_excerpts_of_the_manual_are_those_of_the_daemon() {
    let is_excerpt = |block: &&str| !block.contains("int main");
    let excerpts = Vec::from_iter(blocks(GUIDE, "c").into_iter().filter(is_excerpt));
    assert!(!excerpts.is_empty());
    for excerpt in excerpts {
        assert!(DAEMON.contains(excerpt), "{excerpt}");
    }
}

/// The page's own program needs Python, whose check shows that it sends the same messages.
#[test]
fn every_command_of_getting_started_prints_what_the_page_shows() {
    let mut terminal = with_rust_program(MINIMAL_RUST);
    let steps = blocks(GETTING_STARTED, "console");
    assert!(steps.len() > 3, "{steps:?}");
    for step in steps {
        terminal.replay(step);
    }
}

#[test]
fn the_recipes_for_files_the_console_and_an_audit_log_print_what_they_show() {
    let mut terminal = with_rust_program(MINIMAL_RUST);
    let (_, audit) = GUARANTEES.split_once("### An audit log").unwrap();
    let steps = [blocks(LOCAL_OUTPUTS, "console"), blocks(audit, "console")].concat();
    assert!(steps.len() > 5, "{steps:?}");
    for step in steps {
        terminal.replay(step);
    }
}

#[test]
fn the_example_program_prints_the_same_in_rust_and_cpp() {
    let step = blocks(SDK, "console")[0];
    with_rust_program(MINIMAL_RUST).replay(step);
    with_c_program("shop.cpp", MINIMAL_CPP).replay(step);
}

#[test]
fn the_example_in_the_header_logs_its_line() {
    let example = HEADER.lines().take_while(|line| !line.contains("-llogdrive"));
    let source = Vec::from_iter(example.filter_map(|line| line.strip_prefix(" *     ")));
    let printed = with_c_program("shop.c", &(source.join("\n") + "\n")).enter("./shop");
    assert_shown(&printed, "2026-12-27T05:31:08.373Z INFO started");
}
