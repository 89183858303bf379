//! Interrupts each leaf writer after every instruction, and gives it strings beside unmapped pages.
//! `guards/guards.c` does so, and says which records the log must have.
//!
//! The test steps through an optimized call of each leaf writer on x86-64: the variadic and the
//! typed C macros, C++ with and without `kv`, and Rust. After every instruction in turn, a signal
//! handler logs, another thread renews the pipeline, or a forked child is killed. The test also
//! logs strings of every length and alignment beside unmapped pages, and searches the ring for the
//! bytes around them. The addresses of the steps must show that the leaf has finished the call. The
//! gate has shorter strings, no kills, and renewals only for the typed C macros.
//!
//! `make aarch64`, in the full run, builds the C library for AArch64 and runs the C and C++ writers
//! under qemu-user. It checks their records, and that the header has written them. The emulator
//! does not test the ordering of memory accesses.
// Only on x86-64 can a program step through its own instructions.
#![cfg(target_arch = "x86_64")]
#![allow(clippy::unwrap_used, reason = "helpers of tests are tests")]

mod support;

use std::collections::{BTreeSet, HashMap};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A way to log, compiled with the optimizer and linked with `guards.c`.
struct Writer {
    program: PathBuf,
    /// The layout with which its records read as `guards/writer.h` says.
    layout: &'static str,
    /// A part of the name of its leaf writer.
    leaf: &'static str,
    /// Parts of the names of the functions that follow if the leaf writer declines.
    fallbacks: &'static [&'static str],
}

/// The records that `guards.c` has announced, compared with the log.
struct Outcome {
    /// The number of instructions of the usual call.
    steps: usize,
    /// How many records the log was allowed to have beyond the required ones.
    optional: usize,
    /// How many of those it has.
    optional_found: usize,
    refused: usize,
}

fn compile_driver(dir: &Path) -> PathBuf {
    let object = dir.join("guards.o");
    let mut compiler = support::compiler("gcc");
    compiler.args(["-std=c23", "-D_GNU_SOURCE", "-O1", "-c", "-o"]).arg(&object);
    support::succeed(compiler.arg(support::package().join("tests/guards/guards.c")));
    object
}

/// Returns the line of a record that is announced as "LOGGER NUMBER TEXT".
fn line_of(announced: &str) -> String {
    let (logger, rest) = announced.split_once(' ').unwrap();
    let name = if logger == "0" { "" } else { logger };
    let (number, text) = rest.split_once(' ').unwrap();
    let number: i32 = number.parse().unwrap();
    format!("{name}:-{number} {number}.5 {} {text} {text}", number * 7)
}

impl Writer {
    /// Runs `guards.c`, recovers what it has left, and checks that no required record is missing
    /// and none is unexpected.
    fn run(&self, arguments: &[&str]) -> Outcome {
        let case = format!("{} {arguments:?}", self.program.display());
        // Hundreds of pipelines start and end, which would otherwise wait for the disk.
        let dir = tempfile::tempdir_in("/dev/shm").unwrap();
        let at = dir.path().display();
        let layout = self.layout;
        let url = format!(
            "file://{at}/log?name=guards&layout={{logger}}:{layout}&ring.dir={at}/rings\
             &ring.bytes_max=4MiB&spool.dir={at}/spool{}",
            support::LONG_CLOSE
        );
        let output =
            support::run_within(600, Command::new(&self.program).arg(&url).args(arguments));
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(
            output.status.signal(),
            Some(libc::SIGKILL),
            "{case}: {}\n{errors}",
            output.status
        );
        let mut drain = Command::new(support::tool());
        support::succeed(drain.arg("drain").arg(dir.path().join("spool")).args(["--to", &url]));

        let printed = String::from_utf8(output.stdout).unwrap();
        let after = |word| Vec::from_iter(printed.lines().filter_map(|it| it.strip_prefix(word)));
        let steps = after("step ");
        self.assert_leaf_writes(&steps);

        let log = std::fs::read_to_string(dir.path().join("log")).unwrap();
        let mut found = HashMap::<&str, usize>::new();
        // A report of any other loss, such as that of a damaged record, is unexpected.
        for line in log.lines() {
            *found.entry(line).or_default() += 1;
        }
        let mut take = |announced: &str| {
            let count = found.get_mut(line_of(announced).as_str()).filter(|count| **count > 0);
            count.map(|count| *count -= 1).is_some()
        };
        for announced in after("must ") {
            assert!(take(announced), "{case}: missing: {announced}");
        }
        let optional = after("may ");
        let optional_found = optional.iter().filter(|announced| take(announced)).count();
        let unexpected = found.iter().find(|(_, count)| **count > 0);
        assert_eq!(unexpected, None, "{case}");
        let refused = after("refused ")[0].parse().unwrap();
        Outcome { steps: steps.len(), optional: optional.len(), optional_found, refused }
    }

    /// Checks that the instructions at these offsets are those of a call that the leaf finishes.
    fn assert_leaf_writes(&self, steps: &[&str]) {
        let mut addr2line = Command::new("addr2line");
        addr2line.args(["--functions", "--demangle", "--exe"]).arg(&self.program).args(steps);
        let places = support::succeed(&mut addr2line);
        let functions = BTreeSet::from_iter(places.lines().step_by(2));
        let has_run = |name: &str| functions.iter().any(|function| function.contains(name));
        assert!(has_run(self.leaf), "{functions:#?}");
        assert!(!self.fallbacks.iter().any(|name| has_run(name)), "{functions:#?}");
    }

    fn survives_a_handler_that_logs(&self) {
        let outcome = self.run(&["signal"]);
        assert_eq!(outcome.optional_found, outcome.optional);
        assert_eq!(outcome.refused, 0);
        assert!(outcome.optional_found > 0);
    }

    /// A record that was published just before its ring closed may be logged again.
    fn survives_a_renewed_pipeline(&self) {
        let outcome = self.run(&["renew"]);
        assert_eq!(outcome.optional, outcome.steps);
        assert_eq!(outcome.refused, 0);
    }

    fn leaves_a_whole_record_or_none_at_kill_9(&self) {
        let outcome = self.run(&["kill"]);
        assert_eq!(outcome.optional, outcome.steps);
        // Some kills precede the publication, and some follow it.
        assert!((1..outcome.steps).contains(&outcome.optional_found));
    }

    fn reads_and_writes_nothing_beyond_a_string(&self) {
        let length_max = if support::is_gate() { "70" } else { "280" };
        assert_eq!(self.run(&["texts", length_max]).refused, 0);
    }

    /// Each step of a renewal or a kill starts a pipeline, so the gate has few of them.
    fn check(&self, renews_in_gate: bool) {
        self.reads_and_writes_nothing_beyond_a_string();
        self.survives_a_handler_that_logs();
        if renews_in_gate || !support::is_gate() {
            self.survives_a_renewed_pipeline();
        }
        if !support::is_gate() {
            self.leaves_a_whole_record_or_none_at_kill_9();
        }
    }
}

fn check_header(source: &str, options: &[&str], leaf: &'static str, renews_in_gate: bool) {
    let compilers =
        if source.ends_with(".c") { ["gcc", "clang-22"] } else { ["g++", "clang++-22"] };
    for (compiler, ()) in support::by_compiler(compilers.map(|name| (name, ()))) {
        println!("{compiler}");
        let dir = tempfile::tempdir().unwrap();
        let driver = compile_driver(dir.path());
        // With debug information, addr2line would name the inlined functions.
        let options =
            [options, &["-O2", "-g0", "-fPIE", "-pie", driver.to_str().unwrap()]].concat();
        let program = support::compile_with(compiler, source, &options, dir.path());
        let fallbacks = &["logdrive_finish_", "logdrive_vlogf_site_", "submit_"];
        let layout = "{message}{field:text}";
        Writer { program, layout, leaf, fallbacks }.check(renews_in_gate);
    }
}

#[test]
fn the_leaf_of_the_variadic_c_macros_is_safe_at_every_step() {
    check_header("guards/writer.c", &[], "logdrive_logf_site_", false);
}

#[test]
fn the_leaf_of_the_typed_c_macros_is_safe_at_every_step() {
    check_header("guards/writer.c", &["-DTYPED"], "logdrive_leaf_for_", true);
}

#[test]
fn the_leaf_of_cpp_formats_is_safe_at_every_step() {
    check_header("guards/writer.cpp", &[], "logdrive_write_leaf_", false);
}

#[test]
fn the_leaf_of_cpp_attributes_is_safe_at_every_step() {
    check_header("guards/writer.cpp", &["-DKV"], "logdrive_write_mixed_", false);
}

/// The leaf is generic, so it is optimized with the program although the crate is not.
#[test]
fn the_leaf_of_the_rust_macros_is_safe_at_every_step() {
    let dir = tempfile::tempdir().unwrap();
    let program = dir.path().join("writer-rs");
    let mut rustc = Command::new("rustc");
    rustc.args(["--edition=2024", "-Dwarnings", "-Copt-level=3", "-Cstrip=debuginfo"]);
    rustc.args(support::core_crate_flags());
    rustc.arg(format!("-Clink-arg={}", compile_driver(dir.path()).display()));
    rustc.arg(support::package().join("tests/guards/writer.rs"));
    support::succeed(rustc.arg("-o").arg(&program));
    // Only the reports of refusals have a message.
    let layout = "{message}{field:negative} {field:real} {field:long} {field:first} {field:second}";
    let fallbacks = &["log_declined", "log_uncached"];
    Writer { program, layout, leaf: "log_leaf", fallbacks }.check(false);
}
