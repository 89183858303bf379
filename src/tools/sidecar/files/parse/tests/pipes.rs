//! Parses a program's output as `logdrive run` does, in virtual time.

use std::cell::RefCell;

use clap::{Args, FromArgMatches};

use super::*;
use crate::tools::sidecar::files::config::PipeFlags;
use crate::tools::sidecar::files::pipe::PipeParser;

/// A program that prints to one pipe.
pub(super) struct Program {
    parser: PipeParser,
    sent: RefCell<Vec<Sent>>,
}

#[derive(Clone, Debug)]
pub(super) struct Sent {
    pub(super) severity: Severity,
    pub(super) text: String,
}

fn keep(sent: &RefCell<Vec<Sent>>) -> impl Fn(Severity, Structured<'_>) {
    |severity, body| {
        let text = String::from_utf8_lossy(body.text).into_owned();
        sent.borrow_mut().push(Sent { severity, text });
    }
}

fn at(millis: u64) -> Moment {
    Moment(0).after(Duration::from_millis(millis))
}

impl Program {
    pub(super) fn new(flags: &[&str]) -> Self {
        let command = PipeFlags::augment_args(clap::Command::new("run").no_binary_name(true));
        let flags = PipeFlags::from_arg_matches(&command.get_matches_from(flags)).unwrap();
        let parser = PipeParser::new("stdout", flags.format().unwrap(), 1 << 16);
        Self { parser, sent: RefCell::default() }
    }

    pub(super) fn print(&mut self, millis: u64, text: impl AsRef<[u8]>) {
        self.wait_until(millis);
        let read = Now { moment: at(millis), wall: millis * 1_000_000 };
        self.parser.feed(text.as_ref(), read, &keep(&self.sent));
    }

    /// Returns the texts of the records so far.
    fn wait_until(&mut self, millis: u64) -> Vec<String> {
        while let Some(deadline) = self.parser.deadline().filter(|it| *it <= at(millis)) {
            self.parser.expire(deadline, &keep(&self.sent));
        }
        self.sent.borrow().iter().map(|sent| sent.text.clone()).collect()
    }

    pub(super) fn end(self) -> Vec<Sent> {
        self.parser.finish(Moment(u64::MAX), &keep(&self.sent));
        self.sent.into_inner()
    }
}

/// Returns the records of `writes`, which are 100 ms apart, each as its level and its text.
fn records(flags: &[&str], writes: &[&str]) -> Vec<String> {
    let mut program = Program::new(flags);
    for (index, text) in writes.iter().enumerate() {
        program.print(100 * index as u64, text);
    }
    program.end().iter().map(|sent| format!("{}|{}", sent.severity, sent.text)).collect()
}

#[test]
fn only_parse_text_keeps_colours_and_all_states_of_a_line() {
    let writes = ["\x1b[31mERROR\x1b[0m a\n", "\r 10%", "\r100%\n", "\x1b[0m"];
    assert_eq!(records(&[], &writes), ["ERROR|ERROR a", "INFO|100%"]);
    assert_eq!(
        records(&["--parse=text"], &writes),
        ["ERROR|\x1b[31mERROR\x1b[0m a", "INFO|\r 10%\r100%", "INFO|\x1b[0m"]
    );
}

#[test]
fn a_progress_bar_joins_no_record_and_hides_no_level() {
    let writes = ["ERROR a\n\r 10%", "\r 20%\n", "\r 30%", "\r    \rWARNING b\n"];
    assert_eq!(records(&[], &writes), ["ERROR|ERROR a", "INFO| 20%", "WARN|WARNING b"]);
}

#[test]
fn lines_that_end_with_a_carriage_return_are_no_progress_bar() {
    assert_eq!(records(&[], &["a\rb\r", "c\r"]), ["INFO|a", "INFO|b", "INFO|c"]);
    assert_eq!(records(&[], &["1%\r", "2%\r", "3%\r"]), ["INFO|3%"]);
}

#[test]
fn a_redrawn_line_that_never_ends_is_sent_after_five_timeouts_but_no_other() {
    let mut program = Program::new(&[]);
    program.print(0, "start\n");
    for step in 0..80 {
        program.print(2000 + 100 * step, format!("\rstep {step}"));
    }
    assert_eq!(program.wait_until(10_000), ["start", "step 49"]);
    assert_eq!(program.wait_until(12_000), ["start", "step 49", "step 79"]);

    program.print(13_000, "\n\x1b[1mhalf a li");
    assert_eq!(program.wait_until(99_000).len(), 3);
}
