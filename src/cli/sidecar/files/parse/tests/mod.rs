//! Parses files as they grow, in virtual time.

use logdrive::internals::cli::record::{Record, Structured, Value};
use logdrive::internals::cli::time::{UtcNanos, parse_rfc3339};
use proptest::prelude::*;

use logdrive::Severity;
use logdrive::internals::cli::accounting::Moment;
use std::time::Duration;

use super::*;
use crate::parser::emitter::Counts;
use crate::sidecar::files::tests::rules_of;

mod programs;
mod severities;
mod times;

const AT_END: Boundary = Boundary::EndOfFile { flush: false };
const TRACES: &str = "records = 'traces'";

#[derive(Default)]
struct Collected {
    texts: Vec<String>,
    /// Severity, seconds and the attributes after `file`.
    details: Vec<String>,
    severities: Vec<Severity>,
    times: Vec<Option<u64>>,
}

impl Sink for Collected {
    fn push(&mut self, record: Record<'_, Structured<'_>>, time: Option<u64>) {
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        let fixed = record.attributes[1..].iter();
        let fixed = fixed.map(|(name, value)| (name.as_bytes(), Value::String(value)));
        let attributes = fixed.chain(record.body.fields).map(|(name, value)| match value {
            Value::String(value) => format!(" {}={}", text(name), text(value)),
            value => format!(" {}={value:?}", text(name)),
        });
        let seconds = time.unwrap_or(0) / 1_000_000_000;
        self.details.push(format!(
            "{} {seconds}{}",
            record.severity,
            attributes.collect::<String>()
        ));
        self.severities.push(record.severity);
        self.times.push(time);
        self.texts.push(text(record.body.text));
    }

    fn is_full(&self) -> bool {
        false
    }
}

/// A growing file.
struct Feed {
    parser: FileParser,
    format: Format,
    progress: Progress,
    bytes: Vec<u8>,
    offset: usize,
    path: &'static str,
    /// The read time.
    wall: u64,
    out: Collected,
}

impl Feed {
    fn new(options: &str, bytes_max: usize) -> Self {
        // Most tests expect each line at once.
        let records = if options.contains("records") { "" } else { "records = 'lines'" };
        let format = rules_of(&format!("path = '/a'\n{records}\n{options}")).remove(0).format;
        let (progress, bytes, offset, out) = Default::default();
        Self {
            parser: FileParser::new(bytes_max),
            format,
            progress,
            bytes,
            offset,
            path: "/a",
            wall: 0,
            out,
        }
    }

    fn add(&mut self, bytes: impl AsRef<[u8]>, boundary: Boundary, second: u64) -> &[String] {
        self.bytes.extend(bytes.as_ref());
        let (path, bytes) = (Path::new(self.path), &self.bytes[self.offset..]);
        let input = Block {
            path,
            links: &Default::default,
            pod: None,
            prefix: &self.bytes,
            offset: self.offset as u64,
            bytes,
            boundary,
            holes_until: u64::MAX,
        };
        let now = Now { moment: Moment(0).after(Duration::from_secs(second)), wall: self.wall };
        self.offset +=
            self.parser.parse(input, &self.format, &mut self.progress, &mut self.out, now);
        &self.out.texts
    }
}

/// Parses a file that is written a few bytes at a time, and checks that this makes no difference.
fn parse(options: &str, bytes_max: usize, bytes: impl AsRef<[u8]>) -> Collected {
    let [mut whole, mut slow] = [(); 2].map(|()| Feed::new(options, bytes_max));
    for chunk in bytes.as_ref().chunks(3) {
        slow.add(chunk, AT_END, 0);
    }
    assert_eq!(whole.add(&bytes, Boundary::Final, 0), slow.add("", Boundary::Final, 0));
    assert_eq!((&whole.out.details, whole.offset), (&slow.out.details, bytes.as_ref().len()));
    whole.out
}

fn nanos(time: &str) -> u64 {
    parse_rfc3339(time.as_bytes()).unwrap()
}

fn read_at(now: &str, options: &str, text: &str) -> Collected {
    let mut feed = Feed::new(options, 9999);
    feed.wall = nanos(now);
    feed.add(text, Boundary::Final, 0);
    feed.out
}

fn cri(entries: &[&str]) -> String {
    entries.iter().map(|entry| format!("1970-01-01T00:00:09Z {entry}\n")).collect()
}

#[test]
fn lines_end_with_lf_crlf_cr_or_the_file() {
    for text in
        ["a\r\n\nbc\nlast", "\u{feff}a\n\nbc\nlast\n", "a\r\rbc\rlast\r", "\0\0\0a\n\nbc\nlast"]
    {
        assert_eq!(parse("", 99, text).texts, ["a", "", "bc", "last"], "{text:?}");
    }
}

#[test]
fn parts_of_a_long_line_keep_characters_whole_and_share_the_severity() {
    let out = parse("severity_min = 'warn'", 8, "ERROR 7ä9\nINFO 678 ERROR\nWARN 678\r\n");
    assert_eq!(out.texts, ["ERROR 7", "ä9", "WARN 678"]);
    assert_eq!(out.details, ["ERROR 0 part=1", "ERROR 0 part=2", "WARN 0"]);
}

#[test]
fn encodings_are_decoded_and_offsets_stay_in_file_bytes() {
    let text = "a上\u{10a}😀日本語\r\nb\n";
    let utf16 =
        |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
    for (option, bytes) in [
        ("encoding = 'gb18030'", encoding_rs::GB18030.encode(text).0.into_owned()),
        ("encoding = 'utf-16be'", utf16(text, u16::to_be_bytes)),
        ("encoding = 'latin1'", utf16(&format!("\u{feff}{text}"), u16::to_le_bytes)),
    ] {
        assert_eq!(parse(option, 10, bytes).texts, ["a上\u{10a}😀", "日本語", "b"], "{option}");
    }
    assert_eq!(parse("encoding = 'latin-1'", 99, b"gr\xfc\xdfe\n").texts, ["grüße"]);
}

#[test]
fn a_hole_between_lines_is_skipped_and_nuls_within_a_line_are_kept() {
    let text = "first\n\0\0\0\0\0\0\0name=a\0\0\0\0\0 id=3\n\0last\n";
    let expected = ["first", "name=a\0\0\0\0\0 id=3", "\0last"];
    assert_eq!(parse("", 99, text).texts, expected);

    let bytes = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    assert_eq!(Feed::new("encoding = 'utf-16le'", 99).add(bytes, Boundary::Final, 0), expected);
}

#[test]
fn each_stack_trace_is_one_error_record() {
    for trace in include_str!("traces.txt").trim_end().split("\n====\n") {
        let text = format!("INFO before\n{trace}\n{trace}\n\nplain text after\n");
        let out = parse(TRACES, 9999, &text);
        assert_eq!(out.texts, ["INFO before", trace, trace, "plain text after"]);
        assert_eq!(out.details[1].split(' ').next(), Some("ERROR"), "{trace}");
        let wrapped: String =
            text.lines().map(|line| cri(&[&format!("stderr F {line}")])).collect();
        // In the same burst, that line could be more of the exception's message.
        let wrapped = wrapped.replace("09Z stderr F plain text", "10Z stderr F plain text");
        assert_eq!(Feed::new(TRACES, 9999).add(wrapped, Boundary::Final, 0), out.texts);
    }
}

#[test]
fn ordinary_lines_are_not_joined() {
    let text = "ERROR a\nplain\nError: b\nError: c\nplain\nexample.com\n#1 item\n[x] y\n{\"a\":1}\ncom.a.B: c\ncom.a.B: d";
    assert_eq!(parse(TRACES, 999, text).texts, text.lines().collect::<Vec<_>>());
}

/// Checks that a text and a container's log are divided into `records`, with `traces`.
#[track_caller]
fn assert_records(records: &[&str]) {
    let text = records.join("\n") + "\n";
    assert_eq!(parse(TRACES, 999, &text).texts, records);

    let wrapped: String = text.lines().map(|line| cri(&[&format!("stderr F {line}")])).collect();
    assert_eq!(Feed::new(TRACES, 999).add(wrapped, Boundary::Final, 0), records);
}

#[test]
fn an_indented_line_with_a_level_or_a_time_starts_a_record() {
    assert_records(&[
        "    INFO a,",
        "   ERROR b\n  more",
        " WARNING:shop:c",
        "CRITICAL d",
        "\tINFO",
    ]);
    assert_records(&["plain", " info: a", "error: b", " warn c", "  [ERROR] d", "    INFO: e"]);
    assert_records(&["a", " 9:05:01 b", "  2026-12-23 10:00:00 c", "  [10:00:00] d"]);
    assert_records(&["   0.001s  INFO a", "   0.002s ERROR b", "   120 WARN c"]);

    let out = parse(TRACES, 999, "    INFO a\n   ERROR b\n   DEBUG c\n");
    assert_eq!(out.severities, [Severity::Info, Severity::Error, Severity::Debug]);
}

#[test]
fn keys_source_code_and_frame_numbers_are_neither_levels_nor_times() {
    assert_records(&[
        "counts {\n  error: 1,\n  INFO: 2,\n  warn: 3\n}",
        "ERROR a\njava.lang.AssertionError:\n  2027-01-04T10:00:00 (Instant)\n\tat a.B.c(B.java:1)",
        "fail: Shop[0]\n      2027-01-04 10:00:00 job has failed\n      ERROR in it",
        "dates [\n  2027-01-04T10:00:00.000Z,\n  04:12:33:ab:cd on eth0\n]",
        "settings:\n  port: 80\n  debug: true",
        "info: Shop[0]\n      Error: none\n      ERROR = 1\n  INFORMAL",
        "Traceback (most recent call last):\n  File \"a.py\", line 1\n    DEBUG or f()\nKeyError: 1",
        "thread 'main' panicked at a.rs:1:1:\nstack backtrace:\n  10: a::main\n  11:12 b",
    ]);
}

#[test]
fn a_json_line_takes_no_continuation_and_waits_for_none() {
    let object = r#"{"level":"error","msg":"a"}"#;
    assert_records(&[object, "    at f (a.js:1:1)", object, "}", object, "{\n  \"a\": 1\n}"]);

    let mut feed = Feed::new(TRACES, 999);
    assert_eq!(feed.add(format!("{object}\n"), AT_END, 0), [object]);
    assert_eq!(feed.add(format!("\n{object}\n\n"), Boundary::Final, 0), [object, object]);

    let pieces = cri(&["stdout P {\"a\":", "stdout F 1}", "stdout F  b"]);
    assert_eq!(parse(TRACES, 999, pieces).texts, ["{\"a\":1}", " b"]);
}

#[test]
fn escape_sequences_are_removed_only_on_request_and_then_before_lines_are_joined() {
    let trace = "Traceback (most recent call last):\n  File \"a.py\", line 1, in f\nKeyError: 1";
    let coloured = String::from_iter(trace.lines().map(|line| format!("\x1b[31m{line}\x1b[0m\n")));
    let text = format!("{coloured}\rcopy 10%\rcopy 100%\n");
    assert_eq!(parse("", 999, &text).texts, Vec::from_iter(text.split_terminator('\n')));

    let wrapped = text.split_terminator('\n').map(|line| cri(&[&format!("stdout F {line}")]));
    for text in [String::from_iter(wrapped), text.clone()] {
        let out = parse("records = 'traces'\nstrip_escapes = true", 999, text);
        assert_eq!(out.texts, [trace, "copy 100%"]);
        assert_eq!(out.severities, [Severity::Error, Severity::Info]);
    }
}

#[test]
fn a_pattern_matches_a_line_with_or_without_its_escape_sequences() {
    for pattern in [r"^\d\d:", r"^\x1b\[2m\d"] {
        let options = format!("records = '{pattern}'\nstrip_escapes = true");
        let out = parse(&options, 99, "\x1b[2m12:00\x1b[0m a\nb\n\rc\n\x1b[2m12:01\x1b[0m d\n");
        assert_eq!(out.texts, ["12:00 a\nb\nc", "12:01 d"], "{pattern}");
    }
}

#[test]
fn start_patterns_are_globs_or_regular_expressions() {
    for pattern in ["[0-9][0-9]:*", r"^\d\d:", "[0-9]{2}:"] {
        let out = parse(&format!("records = '{pattern}'"), 99, "12:00 a\nb 12:00\n\nc\n12:01 d\n");
        assert_eq!(out.texts, ["12:00 a\nb 12:00\n\nc", "12:01 d"], "{pattern}");
    }
}

#[test]
fn the_flush_timeout_restarts_with_each_line_and_never_tears_one() {
    let mut feed = Feed::new(TRACES, 99);
    feed.add("a\n", AT_END, 0);
    feed.add(" b\nhal", AT_END, 1);
    assert!(feed.add("", AT_END, 2).is_empty());
    assert_eq!(feed.add("", AT_END, 3), ["a\n b"]);
    assert_eq!(feed.add("", AT_END, 99), ["a\n b"]);
    assert_eq!(feed.add("f\nc\n", AT_END, 99), ["a\n b", "half"]);
}

#[test]
fn a_quiet_stream_holds_back_the_other_only_until_its_timeout() {
    let mut feed = Feed::new(TRACES, 99);
    feed.add(cri(&["stderr F e", "stdout F 0"]), AT_END, 0);
    feed.add(cri(&["stdout F 1"]), AT_END, 1);
    assert_eq!(feed.add(cri(&["stdout F 2"]), AT_END, 2), ["e", "0", "1"]);
}

#[test]
fn interleaved_streams_are_joined_separately() {
    let entries = ["stderr F x", "stdout P b1", "stderr F \tat y", "stdout F b2", "stderr F z"];
    assert_eq!(parse(TRACES, 99, cri(&entries)).texts, ["x\n\tat y", "b1b2", "z"]);
    let mut feed = Feed::new("", 99);
    feed.add(cri(&["stdout P a", "stdout P b"]), Boundary::BufferFull, 0);
    assert_eq!(feed.add(cri(&["stdout F c"]), AT_END, 0), ["ab", "c"]);
    assert_eq!(feed.out.details[1], "INFO 9 stream=stdout part=2");
}

#[test]
fn a_container_log_survives_damage_and_a_last_partial_entry() {
    let mut feed = Feed::new("", 99);
    feed.add(cri(&["stdout F a"]), AT_END, 0);
    feed.add(format!("x\ny\n\0\0{}", cri(&["stdout P b"])), AT_END, 0);
    assert_eq!(feed.add("", AT_END, 9), ["a", "x", "y"]);
    assert_eq!(feed.add("", AT_END, 10), ["a", "x", "y", "b"]);
}

#[test]
fn a_container_log_may_start_with_other_lines_and_a_text_log_may_quote_an_entry() {
    let entry = cri(&["stdout F a"]);
    for (path, before, after, is_unwrapped) in [
        ("/a", 2, "", true),
        ("/a", 2, "text\n", false),
        ("/a", 50, "", false),
        ("/pods/shop_cart_1/app/0.log", 2, "text\n", true),
        ("/pods/shop_cart_1/app/0.log", 50, "", true),
    ] {
        let mut feed = Feed::new("", 99);
        feed.path = path;
        let texts = feed.add("text\n".repeat(before) + &entry + after, AT_END, 0);
        assert_eq!(texts[before] == "a", is_unwrapped, "{path}, {before}");
    }
}

#[test]
fn docker_entries_are_unwrapped_and_similar_json_is_not() {
    let entry = r#"{"log":"a \"b\"\r\n","stream":"stderr","attrs":{"tag":"web"},"time":"1970-01-01T00:00:09Z"}"#;
    let out = parse("", 999, format!("{entry}\n"));
    assert_eq!((&*out.texts[0], &*out.details[0]), ("a \"b\"", "INFO 9 stream=stderr tag=web"));
    for own in [r#"{"log":"sent"}"#, &entry.replace("attrs", "order")] {
        assert_eq!(parse("", 999, format!("{own}\n{own}\n")).texts, [own, own]);
    }
}

#[test]
fn a_long_docker_entry_is_not_mistaken_for_text_while_it_is_written() {
    let entry = r#"{"log":"0123456789\n","stream":"stdout","time":"1970-01-01T00:00:09Z"}"#;
    assert_eq!(parse("", 16, format!("{entry}\n")).texts, ["0123456789"]);
}

#[test]
fn json_lines_become_typed_fields_and_other_lines_stay_text() {
    let object = r#"{"ts":1700000000,"level":40,"msg":"a\nb","n":1.50,"s":"7","o":{"k":[1]},"file":"x","logdrive.loss":"y"}"#;
    let mut feed = Feed::new("parse = 'json'", 999);
    let texts = feed.add(format!("{object}\n{{\"a\":1,\n{{\"level\":\"odd\"}}\n"), AT_END, 0);
    assert_eq!(texts, ["a\nb", "{\"a\":1,", "{\"level\":\"odd\"}"]);
    let first = r#"WARN 1700000000 n=Double(1.5) s=7 o=Map({"k":[1]}) _file=x _logdrive.loss=y"#;
    assert_eq!(feed.out.details, [first, "INFO 0", "INFO 0 level=odd"]);
    assert_eq!(feed.parser.lines.counts, Counts { emitted: 3, filtered: 0, unparsed: 1 });
}

#[test]
fn auto_reads_json_and_logfmt_and_expects_other_text() {
    let pairs = r#"time=2023-11-14T22:13:20Z level=WARN msg="stock \"low\"\n" a.b=x=y n= file=2"#;
    let text = format!("{pairs}\n{{\"msg\":\"b\",\"n\":1}}\nlvl=eror took=5ms \nplain\n");
    let mut feed = Feed::new("parse = 'auto'", 999);

    assert_eq!(feed.add(text, AT_END, 0), ["stock \"low\"\n", "b", "lvl=eror took=5ms ", "plain"]);
    let first = "WARN 1700000000 a.b=x=y n= _file=2";
    assert_eq!(feed.out.details, [first, "INFO 0 n=Signed(1)", "ERROR 0 took=5ms", "INFO 0"]);
    assert_eq!(feed.parser.lines.counts.unparsed, 0);
    assert_eq!(parse("parse = 'json'", 999, pairs).texts, [pairs]);
}

#[test]
fn a_line_that_is_not_only_pairs_stays_text_without_attributes() {
    for line in [
        "HOME=/root",
        "msg=a b=1 and more",
        "set msg=a b=1",
        "msg=\"a b=1",
        "msg=\"a\"b c=1",
        "--msg=a --b=1",
        "msg=a b=1\n c=2",
    ] {
        let out = parse("parse = 'auto'\nrecords = 'traces'", 999, line);
        assert_eq!((out.texts, out.details), (vec![line.to_owned()], vec!["INFO 0".to_owned()]));
    }
}

#[test]
fn json_values_stay_as_written_for_a_destination_without_types() {
    let mut feed = Feed::new("parse = 'json'", 999);
    feed.format.sends_types = false;
    feed.add("{\"n\":1.50,\"o\":[1, 1e3]}\n", AT_END, 0);
    assert_eq!(feed.out.details, ["INFO 0 n=1.50 o=[1, 1e3]"]);
}

#[test]
fn a_parser_does_not_apply_the_field_names_of_another_file() {
    let (mut feed, line) = (Feed::new("parse = 'json'", 999), "{\"msg\":\"a\",\"m\":\"b\"}\n");
    feed.add(line, AT_END, 0);
    feed.format.message_field = Some("m".to_owned());
    feed.add(line, AT_END, 0);
    assert_eq!(feed.out.details, ["INFO 0 m=b", "INFO 0 msg=a"]);
}

#[test]
fn non_finite_numbers_do_not_make_a_json_line_text() {
    let out = parse("parse = 'json'", 99, r#"{"a":NaN,"b":-Infinity}"#);
    assert_eq!(out.details, ["INFO 0 a=Double(NaN) b=Double(-inf)"]);
}

#[test]
fn field_names_and_severity_detection_are_configurable() {
    let options = "parse = 'json'\nmessage_field = 'm'\nlevel_field = 'l'\ntimestamp_field = 't'";
    let out = parse(options, 999, r#"{"level":"debug","m":"x","l":"error","t":1700000000}"#);
    assert_eq!((&*out.texts[0], &*out.details[0]), ("x", "ERROR 1700000000 level=debug"));
    let out = parse("detect_severity = false\ntimezone = 'utc'", 99, "1970-01-01 00:00:05 ERROR x");
    assert_eq!(out.details, ["INFO 5"]);
}

const OPTIONS: [&str; 6] = [
    "",
    TRACES,
    "parse = 'json'",
    "encoding = 'gbk'",
    "encoding = 'utf-16le'",
    "records = 'traces'\nstrip_escapes = true\nparse = 'auto'",
];

proptest! {
    #[test]
    fn any_bytes_are_consumed_completely(
        options in prop::sample::select(&OPTIONS[..]),
        bytes in prop::string::bytes_regex(r#"(?s-u:.|\n|\r|\x00|\x1b\[|a="?| |\{"log":"|"\}|\\u|1970-01-01T00:00:09Z std(out|err) [FP] ){0,60}"#).unwrap(),
        cut in 0..200_usize,
    ) {
        let mut feed = Feed::new(options, 16);
        let (first, second) = bytes.split_at(cut.min(bytes.len()));
        feed.add(first, AT_END, 0);
        feed.add(second, Boundary::Final, 0);
        prop_assert_eq!(feed.offset, bytes.len());
    }
}

const DATED: &str = r"records = '^\d{4}-'";

#[test]
fn only_a_record_that_began_with_a_match_takes_further_lines() {
    let text = "a\nb\n2026-1\nc\nd\n2026-2\n";
    let wrapped: String = text.lines().map(|line| cri(&[&format!("stdout F {line}")])).collect();
    for options in [DATED, "records = '20??-*'"] {
        for text in [text, &wrapped] {
            assert_eq!(parse(options, 99, text).texts, ["a", "b", "2026-1\nc\nd", "2026-2"]);
        }
    }
}

#[test]
fn lines_without_a_match_do_not_wait_even_after_a_timeout() {
    let wrapped = [cri(&["stdout F 2026-1"]), cri(&["stdout F a", "stdout F b"])];
    for [first, later] in [["2026-1\n".to_owned(), "a\nb\n".to_owned()], wrapped] {
        let mut feed = Feed::new(DATED, 99);
        assert!(feed.add(first, AT_END, 0).is_empty());
        assert_eq!(feed.add("", AT_END, 2), ["2026-1"]);
        assert_eq!(feed.add(later, AT_END, 3), ["2026-1", "a", "b"]);
    }
}

#[test]
fn the_rest_of_a_long_record_takes_lines_only_if_its_start_was_a_match() {
    assert_eq!(parse(DATED, 8, "2026-1 abc\nd\ne\n").texts, ["2026-1 a", "bc\nd\ne"]);
    assert_eq!(parse(DATED, 8, "it is in2026-\nd\n").texts, ["it is in", "2026-", "d"]);

    for (first, second, expected) in [
        ("stdout P 2026-1", "stdout F a", &["2026-1", "a\nb"][..]),
        ("stdout F 2026-1", "stdout F a", &["2026-1", "a\nb"]),
        ("stdout P in ", "stdout F 2026-1", &["in ", "2026-1", "b"]),
    ] {
        let mut feed = Feed::new(DATED, 99);
        feed.add(cri(&[first]), Boundary::BufferFull, 0);
        assert_eq!(feed.add(cri(&[second, "stdout F b"]), Boundary::Final, 0), expected);
    }
}

#[test]
fn an_uncaught_exception_needs_no_match_to_be_one_error_record() {
    let trace = "Traceback (most recent call last):\n  File \"a.py\", line 1, in f\nKeyError: 1";
    let out = parse(DATED, 999, format!("a\n{trace}\nb\nc\n"));
    assert_eq!(out.texts, ["a", trace, "b", "c"]);
    assert_eq!(out.details[1], "ERROR 0");
}
