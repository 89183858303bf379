//! Warnings, diagnostics, recovered panics and boxes.

use super::pipes::{assert_burst, records};

/// Checks that `events`, which are printed at once, become records with these levels.
#[track_caller]
fn assert_events(events: &[(&str, &str)]) {
    let text = String::from_iter(events.iter().map(|(_, text)| format!("{text}\n")));
    let expected = Vec::from_iter(events.iter().map(|(level, text)| format!("{level}|{text}")));
    assert_eq!(records(&[], &[&text]), expected);
}

#[test]
fn a_plain_line_joins_a_warning_only_if_that_ends_with_a_colon() {
    assert_burst(&["WARN a", "b", "WARN c:\nd", "a.py:1: UserWarning: e\n  f()", "g"]);
    assert_burst(&["a.py:1: UserWarning: e", "f", "a.py:2: UserWarning: g:\nh"]);
}

#[test]
fn only_omitted_frames_are_an_ellipsis_of_a_trace() {
    assert_burst(&["a\n... 12 more", "...ignoring", "b\n...additional frames elided..."]);
}

#[test]
fn a_banner_after_a_pause_is_not_more_of_the_last_record() {
    assert_eq!(records(&[], &["INFO a\n", "\n  ## b\n"]), ["INFO|INFO a", "INFO|  ## b"]);
    assert_eq!(records(&[], &["INFO a\n\n  ## b\n"]), ["INFO|INFO a\n\n  ## b"]);
}

#[test]
fn a_line_of_spaces_does_not_cost_a_logfmt_line_its_fields() {
    assert_eq!(records(&[], &["level=warn msg=a\n  \t\r\n\nb \n \n"]), ["WARN|a", "INFO|b "]);
}

#[test]
fn a_diagnostic_has_its_level_its_context_and_its_notes() {
    assert_events(&[
        ("ERROR", "/srv/a.c: In function 'f':\n/srv/a.c:3:3: error: a\n    3 | b\n      | ^"),
        ("WARN", "/srv/a.c:2:7: warning: a\n/srv/a.h:1:1: note: declared here"),
        ("ERROR", "In file included from a.c:1:\n/srv/a.h:1:9: fatal error: b.h: No such file"),
        ("ERROR", "/usr/bin/ld: a.o: in function `f':\na.c:(.text+0x5): undefined reference"),
        ("ERROR", "make[2]: *** [Makefile:9: all] Error 2"),
        ("ERROR", "a.ts(3,7): error TS2322: a"),
        ("ERROR", "a.py:2: error: a\na.py:2: note: b"),
        ("INFO", "a.py:3: note: c"),
        ("WARN", "warning: a\n --> a.rs:3:9\n  |\n3 |     b\n  |\nhelp: c\n  |\n3 |     d"),
        ("ERROR", "error[E0382]: a"),
        ("FATAL", "fatal: a"),
        ("INFO", "3 errors"),
        ("INFO", "Building:"),
        ("ERROR", "a.c:1: error: a"),
        ("ERROR", "[ERROR]: a\nOrigin: a.yml:9\n\n7     - name: b\n8       debug: c"),
    ]);
}

#[test]
fn a_tool_may_announce_an_error_without_a_colon() {
    for (level, text) in [
        ("WARN", "CMake Warning at CMakeLists.txt:3 (find_package):"),
        ("ERROR", "Error connecting to the database"),
        ("ERROR", "Error from server (NotFound): no such pod"),
        ("INFO", "Error rate is 0"),
        ("INFO", "Error reporting is on"),
        ("INFO", "Errors in total: 0"),
        ("INFO", "::1 - - \"GET /a.c:1: error: x\" 200"),
    ] {
        assert_events(&[(level, text)]);
    }
}

#[test]
fn a_recovered_panic_is_one_error() {
    let frames = "/app/main.go:18 (0x6eb4a8)\n\tpay: cart.Total()\n".repeat(40);
    let gin = format!(
        "2027/01/08 19:58:21 [Recovery] panic recovered:\nGET /cart HTTP/1.1\nHost: a\n\nb\n{}",
        frames.trim_end()
    );
    assert_events(&[
        ("ERROR", &gin),
        ("INFO", "listening"),
        ("ERROR", " panic: a\n \n -> main.pay\n ->   /app/main.go:22"),
    ]);
}

#[test]
fn a_boxed_traceback_is_one_record_with_its_exception() {
    let trace = "╭── Traceback (most recent call last) ──╮\n│ a.py:1 in f │\n╰──╯\nKeyError: 1";
    let chain = format!("{trace}\n\nDuring handling of the above exception:\n\n{trace}");
    assert_events(&[
        ("ERROR", trace),
        ("ERROR", &chain),
        ("WARN", &format!("[warning  ] postponed\n{trace}")),
        ("ERROR", "+-- Traceback (most recent call last) --+\n| a.py:1 |\n+--+\nKeyError: 1"),
        ("ERROR", "╭─ Error ─╮\n│ Invalid value │\n╰──╯"),
        ("INFO", "╭─ Options ─╮\n│ --error │\n╰──╯"),
    ]);
}

#[test]
fn a_log_line_neither_imitates_a_report_nor_disappears_into_one() {
    assert_events(&[
        ("INFO", "INFO login failed for panic recovered:"),
        ("ERROR", "ERROR disk full"),
        ("INFO", "INFO next"),
        ("INFO", "┌ start"),
        ("ERROR", "│ ERROR failed"),
        ("WARN", "2027-01-08 19:59:34.211528 W | auth: unsigned token"),
        ("INFO", "INFO report:\n\nError starting the context"),
    ]);
}
