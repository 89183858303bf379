//! Which time a record gets.

use super::*;

const TIME: &str = "2026-12-23T10:00:00Z";
/// In January of the next year.
const NOW: &str = "2027-01-12T10:00:00Z";
const BERLIN: &str = "timezone = 'Europe/Berlin'";

fn time_of(format: &str, line: &str) -> Option<u64> {
    let mut feed = Feed::new(&format!("timestamp = '{format}'\n{BERLIN}"), 999);
    feed.wall = nanos(NOW);
    feed.add(line, Boundary::Final, 0);
    assert_eq!(feed.parser.lines.counts.unparsed, u64::from(feed.out.times[0].is_none()), "{line}");
    feed.out.times[0]
}

#[test]
fn usual_and_custom_formats_are_read_in_the_zone_that_they_state() {
    for (format, text, millis) in [
        ("auto", "2026-12-23T10:00:00.25Z x", 250),
        ("auto", "INFO [2026-12-23 11:00:00,007] x", 7),
        ("auto", "INFO  [main] 2026-12-23 11:00:00,007 x", 7),
        ("auto", "web | I, [2026-12-23T11:00:00.007 #1]  INFO -- : x", 7),
        ("auto", "2026/12/23 11:00:00 - x", 0),
        ("auto", "2026-12-23 04:30:00.001 -05:30 x", 1),
        ("auto", "2026-12-23 05:00:00:001 \u{2212}0500 x", 1),
        ("auto", "2026-12-23 10:00:00 (UTC) x", 0),
        ("auto", "2026-12-23 12:00:00 UTC +02:00 x", 0),
        ("auto", "2026-12-23 11:00:00 GET /x", 0),
        ("auto", "2026-12-23 11:00:00 -12.5 degrees", 0),
        ("auto", "2026-12-23 11:00:00-4711-INFO x", 0),
        ("auto", "2026-12-23 11:00:00 Response Time 7", 0),
        ("auto", "2026-12-23\u{a0}12:00:00\u{a0}+02:00 x", 0),
        ("auto", "x=1\u{a0}2 [Dec\u{a0}23\u{202f}10:00:00\u{202f}UTC] x", 0),
        ("auto", "2026-12-23 07:00:00\u{202f}PM Asia/Tokyo x", 0),
        ("auto", "2026-12-23 12:00:00 AM -10 [7] x", 0),
        ("auto", "2026-12-23 20:00:00 +1000 INFO x", 0),
        ("auto", "2026-12-23 21:00:00 +1100 +11 x", 0),
        ("auto", "2026-12-23T20:00:00+1000 x", 0),
        ("auto", "2026-12-23 21:00:00 +11,\"ann\",", 0),
        ("auto", "Wed Dec 23 21:00:00 +11 2026", 0),
        ("%F %T %Z", "2026-12-23 21:00:00 +11 x", 0),
        ("auto", "::1 - 2001-01-01T00:00:00Z [23/Dec/2026:20:00:00 +1000] \"GET /", 0),
        ("auto", " - [01/Jan/2001:00:00:00 +0000] [23/Dec/2026:10:00:00 +0000] \"GET /", 0),
        ("%d/%b/%Y:%T %z", "::1 - 01/Jan/2001:00:00:00 +0000 [23/Dec/2026:10:00:00 +0000] \"", 0),
        ("auto", "::1 - - [23/Dec/2026:12:00:00 +0200] \"GET /?t=2020-01-01T00:00:00Z", 0),
        ("auto", "localhost - ann [23/Dec/2026:12:00:00 +0200] \"GET /", 0),
        ("auto", "23-Dec-2026 11:00:00.003 INFO x", 3),
        ("auto", "Dec 23 11:00:00 host x", 0),
        ("auto", "Dec 23 11:00:00 4711 x", 0),
        ("auto", "E1223 11:00:00.004000 1 x", 4),
        ("auto", "\x1b[2m2026-12-23T10:00:00Z\x1b[0m x", 0),
        (
            "auto",
            r#"level=info msg="at 2020-01-01T00:00:00Z" to=2020-01-01T00:00:00Z ts=2026-12-23T10:00:00Z"#,
            0,
        ),
        ("auto", r#"{"ts":1798020000.5}"#, 500),
        ("auto", r#"{"ts":1.7980200005e+09}"#, 500),
        ("auto", r#"{"t":7,"time":"1798020000006"}"#, 6),
        ("auto", r#"{"time":"2026-12-23T12:00:00\u002B02:00"}"#, 0),
        ("auto", r#"{"time":"23\/Dec\/2026:12:00:00\u00a0+0200"}"#, 0),
        ("%d.%m.%Y %H:%M:%S.%f", "é at\u{a0}23.12.2026\u{a0}11:00:00.5 x", 500),
        ("%d.%m.%Y %H:%M:%S", "23.12.2026 12:00:00.5+02:00 x", 0),
        ("%d.%m.%Y %H:%M:%S", "23.12.2026 07:00:00\u{202f}PM +0900 x", 0),
        ("%F %T %Z", "2026-12-23 10:00:00 UTC x", 0),
        ("[%a %b %e %T %Z %Y]", "[Wed Dec 23 11:00:00 CET 2026] x", 0),
        ("%FT%TZ", "2026-12-23T10:00:00Z x", 0),
        ("%F %T GMT", "2026-12-23 12:00:00 GMT+02:00 x", 0),
        ("%F %T MEZ", "2026-12-23 11:00:00 MEZ x", 0),
        ("%F %T %z", "2026-12-23 12:00:00 +0200 x", 0),
        ("%s", "1798020000 x", 0),
        ("%s%.f", "pid=42 msg=audit(1798020000.123:7): x", 123),
        ("%F %T,%f", "2026-12-23 11:00:00,5 x", 500),
        ("%F %T,%f %z", "2026-12-23 12:00:00,250000 +0200 x", 250),
        ("%F %T:%f", "2026-12-23 11:00:00:007 x", 7),
        ("%d.%m.%Y %T", "host:web time:23.12.2026 11:00:00 x", 0),
    ] {
        assert_eq!(time_of(format, text), Some(nanos(TIME) + millis * 1_000_000), "{text}");
    }
}

#[test]
fn an_uncertain_time_is_counted_and_not_used() {
    for (format, text) in [
        ("auto", "2026-02-30T10:00:00Z"),
        ("auto", "01/02/2026 10:00:00 2020-01-01T00:00:00Z"),
        ("auto", "pid 1223 10:00:00"),
        ("auto", "2026-03-29 02:30:00 does not exist"),
        ("auto", "2027-01-12 19:00:00 is in the future"),
        ("auto", "2026-12-23 10:00:00 PST 2020-01-01T00:00:00Z"),
        ("auto", "2026-12-23 10:00:00 CEST in winter"),
        ("auto", "2026-12-23 10:00:00 EST+5"),
        ("auto", "2026-12-23 10:00:00,343-11-ERROR-failed"),
        ("auto", "2026-12-23 10:00:00,343-1200 ERROR failed"),
        ("auto", "2026-12-23 10:00:00,343 -10 credits"),
        ("auto", "2026-12-23 10:00:00,343 +1000 XP"),
        ("auto", r#"{"ts":1503435956,"timestamp":"2026-12-23 10:00:00 PST"}"#),
        ("auto", "2026-12-23 10:00:00 Europe/Atlantis"),
        ("auto", "2026-12-23T10:00:00+25:00"),
        ("auto", "imported customer 7, created 2017-07-21T02:40:00Z"),
        ("auto", "INFO [created 2017-07-21T02:40:00Z] x"),
        ("auto", "Expires: Thu, 01 Jan 1971 00:00:00 GMT"),
        ("auto", "expires=2017-07-21T02:40:00Z"),
        ("auto", "10:00:00 INFO 2017-07-21T02:40:00Z"),
        ("auto", r#"{"time":12.5}"#),
        ("%s", "sold 3 items"),
        ("%F %T %Z", "2026-12-23 10:00:00 PST"),
        ("%F %T %Z", "2026-12-23 10:00:00 XYZ"),
        ("%F %T", "2026-12-23 10:00:00 PST 2020-01-01 00:00:00"),
    ] {
        assert_eq!(time_of(format, text), None, "{text}");
    }
}

#[test]
fn a_json_time_that_is_not_used_is_counted_and_stays_an_attribute() {
    let mut feed = Feed::new("parse = 'json'", 999);
    feed.add("{\"time\":\"soon\"}\n{\"t\":1}\n", AT_END, 0);
    assert_eq!(feed.out.details, ["INFO 0 time=soon", "INFO 0 t=Signed(1)"]);
    assert_eq!(feed.parser.lines.counts.unparsed, 1);
}

#[test]
fn a_number_after_the_time_is_an_offset_if_the_zone_has_it() {
    let out = read_at(NOW, "timezone = 'Australia/Brisbane'", "2026-12-23 20:00:00 +1000 started");
    assert_eq!(out.times, [Some(nanos(TIME))]);
}

#[test]
fn the_time_field_of_the_logger_wins_and_the_others_stay() {
    for (line, kept) in [
        (r#"{"ts":"OTHER","event":"structlog","level":"info","timestamp":"OWN"}"#, "ts"),
        (
            r#"{"datetime":"OTHER","level":"info","message":"winston","timestamp":"OWN"}"#,
            "datetime",
        ),
        (r#"{"level":"info","message":"winston","time":"OTHER","timestamp":"OWN"}"#, "time"),
        (r#"{"level":30,"time":"OWN","timestamp":"OTHER","message":"pino"}"#, "timestamp"),
        (r#"{"level":"info","ts":"OWN","msg":"zap","time":"OTHER"}"#, "time"),
        (r#"{"time":"OWN","level":"INFO","msg":"slog","timestamp":"OTHER"}"#, "timestamp"),
        (r#"{"timestamp":"OTHER","msg":"Bunyan","time":"OWN","v":0}"#, "timestamp"),
        (r#"{"timestamp":"OTHER","@timestamp":"OWN"}"#, "timestamp"),
    ] {
        let line = line.replace("OWN", TIME).replace("OTHER", "1503435956");
        let [text, json] =
            ["timestamp = 'auto'", "parse = 'json'"].map(|it| read_at(NOW, it, &line));
        assert_eq!([text.times[0], json.times[0]], [Some(nanos(TIME)); 2], "{line}");
        assert!(json.details[0].contains(&format!(" {kept}=1503435956")), "{:?}", json.details);
    }
}

/// The hours and minutes in UTC of local times on the night when summer time ended.
fn in_repeated_hour(feed: &mut Feed, read_at: &str, clocks: &str) -> String {
    feed.wall = nanos(read_at);
    feed.out.times.clear();
    let lines = clocks.split(',').map(|at| format!("2024-10-27 {}\n", at.replacen(' ', ":00 ", 1)));
    feed.add(lines.collect::<String>(), AT_END, 0);
    let clock = |nanos| UtcNanos(nanos).to_string()[11..16].to_owned();
    feed.out
        .times
        .iter()
        .map(|time| time.map_or("-".to_owned(), clock))
        .collect::<Vec<_>>()
        .join(" ")
}

#[test]
fn adjacent_records_resolve_a_time_in_the_repeated_dst_hour() {
    for (clocks, expected) in [
        ("01:40 ,02:00 ,02:40 ,02:20 ,02:50 ,03:00 ", "23:40 00:00 00:40 01:20 01:50 02:00"),
        ("01:59 ,02:31 ,02:30 ", "23:59 00:31 00:30"),
        ("02:30 ,02:50 ,02:10 ", "00:30 00:50 01:10"),
        ("02:30 ,02:50 ,03:10 ", "01:30 01:50 02:10"),
        ("02:30 CET,02:30 CEST", "01:30 00:30"),
        ("02:30 ,02:50 ", "- -"),
    ] {
        assert_eq!(in_repeated_hour(&mut Feed::new(BERLIN, 99), NOW, clocks), expected);
    }
}

#[test]
fn the_read_time_decides_the_repeated_hour_of_a_live_file() {
    let mut feed = Feed::new(BERLIN, 99);
    assert_eq!(in_repeated_hour(&mut feed, "2024-10-27T00:30:01Z", "02:30 "), "00:30");
    assert_eq!(in_repeated_hour(&mut feed, "2024-10-27T01:30:01Z", "02:30 "), "01:30");
    // A backlog that passes the read time's hour is not live.
    let mut feed = Feed::new(BERLIN, 99);
    assert_eq!(in_repeated_hour(&mut feed, "2024-10-27T01:30:01Z", "01:59 ,02:30 "), "23:59 00:30");
}

#[test]
fn only_a_certain_time_replaces_that_of_the_container_runtime() {
    let json = "parse = 'json'";
    for (options, text, expected) in [
        (json, "imported customer 7, created 2017-07-21T02:40:00Z", TIME),
        (json, "2017-07-21T02:40:00Z created", TIME),
        (json, r#"{"time":"2026-12-22 01:07:00"}"#, TIME),
        ("timestamp = 'auto'", "2026-12-22 01:07:00 x", TIME),
        (json, r#"{"time":"2017-07-21T02:40:00Z"}"#, "2017-07-21T02:40:00Z"),
        (BERLIN, "2026-12-22 01:07:00 x", "2026-12-22T00:07:00Z"),
    ] {
        let out = read_at(NOW, options, &format!("{TIME} stdout F {text}\n"));
        assert_eq!(out.times, [Some(nanos(expected))], "{options}: {text}");
    }
}
