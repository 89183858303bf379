//! Runs the examples of the README, the C guide, the getting-started page and `logdrive.h`, and
//! compares their output with the text. The checks of Python and Java run the programs of those.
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
    let library = support::library();
    let built = library.parent().unwrap().display();
    let mut rustc = Command::new(Path::new(env!("CARGO")).with_file_name("rustc"));
    rustc.args(["--edition=2024", "-Dwarnings", "-Cstrip=symbols"]);
    rustc.arg(format!("--extern=logdrive={built}/liblogdrive.rlib"));
    rustc.arg(format!("-Ldependency={built}/deps"));
    rustc.arg(terminal.save("shop.rs", source)).arg("--out-dir").arg(terminal.dir());
    support::succeed(&mut rustc);
    terminal
}

#[test]
fn the_cpp_program_of_the_readme_prints_what_it_shows() {
    let printed = with_c_program("shop.cpp", blocks(README, "cpp")[0]).enter("./shop");
    assert_shown(&printed, blocks(README, "text")[0]);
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
fn the_guides_log_function_is_that_of_the_example() {
    let (_, section) = GUIDE.split_once("## A program with its own log function").unwrap();
    let (section, _) = section.split_once("\n## ").unwrap();
    let excerpts = blocks(section, "c");
    assert!(excerpts.len() > 3, "{excerpts:?}");
    for excerpt in excerpts {
        assert!(DAEMON.contains(excerpt), "{excerpt}");
    }
}

#[test]
fn every_command_of_getting_started_prints_what_the_page_shows() {
    let mut terminal = with_rust_program(blocks(GETTING_STARTED, "rust,no_run")[0]);
    let steps = blocks(GETTING_STARTED, "console");
    assert!(steps.len() > 5, "{steps:?}");
    for step in steps {
        terminal.replay(step);
    }
}

#[test]
fn the_cpp_program_of_getting_started_prints_the_same() {
    let mut terminal = with_c_program("shop.cpp", blocks(GETTING_STARTED, "cpp")[0]);
    terminal.replay(blocks(GETTING_STARTED, "console")[0]);
}

#[test]
fn the_example_in_the_header_logs_its_line() {
    let example = HEADER.lines().take_while(|line| !line.contains("-llogdrive"));
    let source = Vec::from_iter(example.filter_map(|line| line.strip_prefix(" *     ")));
    let printed = with_c_program("shop.c", &(source.join("\n") + "\n")).enter("./shop");
    assert_shown(&printed, "2026-12-27T05:31:08.373Z INFO started");
}
