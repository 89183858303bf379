//! Parses a program's output as `logdrive run` does, in virtual time.

use std::cell::RefCell;

use clap::{Args, FromArgMatches};

use super::*;
use crate::parser::options::PipeFlags;
use crate::parser::pipe::PipeParser;

/// A program that prints to one pipe.
pub(super) struct Program {
    parser: PipeParser,
    sent: RefCell<Vec<Sent>>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Sent {
    pub(super) severity: Severity,
    pub(super) text: String,
    /// The attributes after `stream`.
    fields: Vec<String>,
}

impl Sent {
    pub(super) fn new(severity: Severity, body: Structured<'_>) -> Self {
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        let fields = body.fields.skip(1).map(|(name, value)| format!("{}={value:?}", text(name)));
        Self { severity, text: text(body.text), fields: fields.collect() }
    }
}

fn keep(sent: &RefCell<Vec<Sent>>) -> impl Fn(Severity, Structured<'_>) {
    |severity, body| sent.borrow_mut().push(Sent::new(severity, body))
}

fn at(millis: u64) -> Moment {
    Moment(0).after(Duration::from_millis(millis))
}

pub(super) fn format_of(flags: &[&str]) -> Format {
    let command = PipeFlags::augment_args(clap::Command::new("run").no_binary_name(true));
    let flags = PipeFlags::from_arg_matches(&command.get_matches_from(flags)).unwrap();
    flags.format().unwrap()
}

impl Program {
    pub(super) fn new(flags: &[&str]) -> Self {
        Self::with(format_of(flags))
    }

    pub(super) fn with(format: Format) -> Self {
        let parser = PipeParser::new("stdout", format, 1 << 16);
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
pub(super) fn records(flags: &[&str], writes: &[&str]) -> Vec<String> {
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
    assert_eq!(records(&[], &["a\r", "b\r", "c\r"]), ["INFO|a", "INFO|b", "INFO|c"]);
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

/// Checks that each of `events`, which are printed at once, is a record.
#[track_caller]
pub(super) fn assert_burst(events: &[&str]) {
    // A logfmt line then keeps its text.
    let found = records(&["--parse=json"], &[&(events.join("\n") + "\n")]);
    let texts = Vec::from_iter(found.iter().map(|it| it.split_once('|').unwrap().1));
    assert_eq!(texts, events);
}

#[test]
fn lines_without_a_header_join_an_error_only_if_they_come_with_it() {
    assert_eq!(records(&[], &["ERROR a\nb\n\nc\n", "d\n"]), ["ERROR|ERROR a\nb\n\nc", "INFO|d"]);
    assert_eq!(records(&[], &["ERROR a\n", "\nb\n"]), ["ERROR|ERROR a", "INFO|b"]);
    assert_eq!(records(&[], &["ERROR a\nb", "c\n"]), ["ERROR|ERROR a\nbc"]);
    assert_eq!(records(&[], &["ERROR a\n", "b", "c\n"]), ["ERROR|ERROR a", "INFO|bc"]);

    for (millis, count) in [(9, 1), (10, 2)] {
        let mut program = Program::new(&["--encoding=utf-16le"]);
        for (millis, line) in [(0, "ERROR ä\n"), (millis, "b\n")] {
            program.print(millis, Vec::from_iter(line.encode_utf16().flat_map(u16::to_le_bytes)));
        }
        assert_eq!(program.end().len(), count, "after {millis} ms");
    }
}

#[test]
fn lines_or_a_pattern_decide_without_the_times() {
    for flag in ["--records=lines", r"--records=^\d"] {
        assert_eq!(records(&[flag], &["ERROR a\nb\n"]), ["ERROR|ERROR a", "INFO|b"]);
    }
    assert_eq!(records(&["--records=^[A-Z]"], &["INFO a\n", "b\n"]), ["INFO|INFO a\nb"]);
}

#[test]
fn an_ordinary_record_takes_lines_only_if_it_announces_them() {
    assert_burst(&["INFO a", "b", "c:", "d", "INFO e:\nf", "10:00:00 INF\ng", "10:00:00 h:\ni"]);
    assert_burst(&["a", "{\n  \"b\": 1\n}", "[\n  1\n]"]);
    assert_burst(&["INFO no error", "a", "Array\n(\n    b\n)", "level=error msg=a", "b"]);
}

#[test]
fn another_event_in_the_burst_stays_apart() {
    for other in [
        "10:00:00 b",
        "INFO b",
        "    INFO b",
        "{\"a\":1}",
        "{ \"a\": 1 }",
        "msg=b user=1",
        "1799069309: b",
        "GET /cart 200",
        "panic: b",
        "<6>b",
        "a.py:1: FutureWarning: b",
    ] {
        assert_burst(&["ERROR a", other]);
    }
    assert_burst(&["ERROR a\njava.io.IOException\n\tat a.B.c(B.java:1)", "b: c"]);
    assert_burst(&["ERROR a\n  b", "c", "ERROR d\n  e\nState: f\n  g\nh"]);
    assert_burst(&["081109 203615 148 ERROR a\n081109 rows of the message", "081109 203616 222 b"]);
    assert_burst(&["[web] [ERROR] a\n[1, 2]", "[web] b"]);
}

#[test]
fn node_js_may_die_of_any_value() {
    assert_burst(&["/app/a.js:1\nthrow new Declined()\n^\n\nDeclined {}\n\nNode.js v20.20.2", "a"]);
}

#[test]
fn much_output_after_an_error_does_not_join_it() {
    for (lines, count) in [(32, 1), (33, 34)] {
        let text = String::from("ERROR a\n") + &"row\n".repeat(lines);
        assert_eq!(records(&[], &[&text]).len(), count);
        assert_eq!(records(&[], &[&text]).concat().matches("row").count(), lines);
    }
}

#[test]
fn a_later_stack_trace_neither_takes_nor_changes_the_level_of_another_line() {
    let python = "Traceback (most recent call last):\n  File \"a.py\", line 1, in f\nKeyError: 1";
    let java = "java.io.IOException: reset\n\tat a.B.c(B.java:1)";
    let go = "goroutine 1 [running]:\nmain.main()\n\ta.go:1 +0x1";
    for (line, level, trace) in
        [("WARN a", "WARN", python), ("INFO a", "INFO", java), ("a", "INFO", go)]
    {
        let found = records(&[], &[&format!("{line}\n"), &format!("{trace}\n")]);
        assert_eq!(found, [format!("{level}|{line}"), format!("ERROR|{trace}")]);
    }

    assert_eq!(records(&[], &["ERROR a\n", java]), [format!("ERROR|ERROR a\n{java}")]);
    assert_burst(&["WARN a:\nprinted", python]);

    let frame = "\tat shop.Shop.pay(Shop.java:1)";
    assert_eq!(records(&[], &["logged in\n", frame])[0], "INFO|logged in");
    assert_eq!(
        records(&[], &["shop.Declined\n", frame]),
        [format!("ERROR|shop.Declined\n{frame}")]
    );
    assert_burst(&[&format!("WARN a\n{python}\nmore of its message"), "INFO b", python]);
}

#[test]
fn the_details_of_postgresql_and_the_second_line_of_java_logging_join_their_header() {
    let report = |label| format!("2027-01-04 13:28:17.425 UTC [7] {label}:  a");
    let error = ["ERROR", "DETAIL", "STATEMENT"].map(report).join("\n");
    assert_burst(&[&error, &report("LOG"), "INFO b", &report("HINT")]);

    let java = "Jan 04, 2027 3:26:16 PM shop.Export run\nSEVERE: aborted";
    assert_eq!(records(&[], &[java]), [format!("ERROR|{java}")]);
    assert_burst(&[java, "INFO: a", "Jan 04, 2027 3:26:16 PM the export has begun", "ERROR: a"]);
}

#[test]
fn a_report_without_a_level_gets_one() {
    for (level, text) in [
        ("ERROR", "Cannot read the cart\n    at JSON.parse (<anonymous>)\n    at /a.js:1:2"),
        ("ERROR", "shop.Declined: order 1\n\tat shop.Shop.pay(Unknown Source)"),
        ("ERROR", "a.rb:1:in `f': no (Declined)\n\tfrom a.rb:2:in `g'"),
        ("ERROR", "** (File.Error) no file\n    lib/file.ex:358: File.read!/1"),
        ("WARN", "/app/a.py:10: FutureWarning: old\n  f()"),
        ("WARN", "(node:7) Warning: old\n    at f (/a.js:1:2)"),
        ("WARN", "/app/a.rb:9: warning: old"),
        ("INFO", "INFO retrying\n\tat shop.Shop.pay(Shop.java:1)"),
        ("INFO", "Listening\n  at http://shop.example:80\n  at least one (or two)\n  at 10:00"),
        ("INFO", "::1 - - \"GET /\" 200 \"FutureWarning: x\""),
        ("INFO", "handles KeyError"),
        ("INFO", "error rate is 0"),
        ("ERROR", "npm error Missing script"),
        ("WARN", "warn --- no configuration"),
        ("ERROR", "a.rb:1:in `<main>': no database (RuntimeError)"),
        ("ERROR", "Connecting... Traceback (most recent call last):\n  File \"a\"\nKeyError: 1"),
        ("ERROR", "Server Error: /\nTraceback (most recent call last):\n  File \"a\"\nKeyError: 1"),
        ("ERROR", "<3>no server is available"),
    ] {
        assert_eq!(records(&[], &[text]), [format!("{level}|{text}")]);
    }
}
