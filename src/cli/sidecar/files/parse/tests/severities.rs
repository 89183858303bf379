//! Which severity a record gets.

use super::*;
use crate::parser::severity;

fn severity_of(line: &str) -> &'static str {
    let [text, json] = ["", "parse = 'json'"].map(|it| parse(it, 999, line).severities[0]);
    assert_eq!(text, json, "{line}");
    text.name()
}

#[test]
fn the_level_in_a_header_or_a_level_field_counts() {
    let padding = "x".repeat(200);
    for (expected, line) in [
        ("ERROR", "2026-12-23 10:00:00,123 ERROR [main] x.Y - cannot set level=debug"),
        ("WARN", "W1223 10:00:00.000001 9 pod.go:1] slow"),
        ("ERROR", "shop ERROR x"),
        ("ERROR", "2026-12-23T10:00:00.123+0000 E  NETWORK  [conn1] x"),
        ("FATAL", "2026-12-23T10:00:00.123-0500 F -        [main] x"),
        ("DEBUG", "2026-12-23T10:00:00.123Z D2 SH_REFR  [main] x"),
        ("ERROR", "2026-12-23T10:00:00Z E! [inputs.disk] x"),
        ("WARN", "2026/12/23 10:00:00 W! x"),
        ("ERROR", "E [23/Dec/2026:10:00:00 +0000] [Job 7] x"),
        ("WARN", "[2026/12/23 10:00:00] [ warn] [engine] x"),
        ("ERROR", "2026-12-23T10:00:00Z ERROR2 x"),
        ("ERROR", "2026-12-23T10:00:00Z [trace2] ERROR x"),
        ("FATAL", r#"{"severity_text":"FATAL4"}"#),
        ("ERROR", "fail: Web.Host[3]"),
        ("WARN", "2026-12-23T10:00:00Z 0 [Warning] [Server] x"),
        ("WARN", "[10:00:00] [Server thread/WARN]: x"),
        ("DEBUG", "10:00 \x1b[1m\x1b[0;34mDEBUG\x1b[0m x"),
        ("DEBUG", "[2026-12-23 10:00:00] production.DEBUG: x"),
        ("DEBUG", "[2026-12-23 10:00:00,123: DEBUG/MainProcess] x"),
        ("DEBUG", "D, [2026-12-23T10:00:00.1 #7] DEBUG -- : x"),
        ("DEBUG", "2026-12-23 10:00:00 UTC [pool-1 (a)] com.shop.Cart DEBUG x"),
        ("DEBUG", "web | 2026-12-23T10:00:00Z debug: x"),
        ("ERROR", "2026-12-23 10:00:00,123-shop-ERROR-failed"),
        ("ERROR", "2026-12-23 10:00:00 web shop ERROR: x"),
        ("ERROR", "10:00\terror\tmain.go:1\tx"),
        ("ERROR", "10:00 [TRACE_ID=1] mode=DEBUG ERROR x"),
        ("ERROR", "Dec 23 10:00:00 SEVERE: x"),
        ("ERROR", "Dec 23 10:00:00 web sshd[7]: error: x"),
        ("ERROR", "Dec 23 10:00:00 web shop[7]: 2026-12-23 10:00:00 cart ERROR x"),
        ("FATAL", "- 1117838570 2005.06.03 R02-M1 RAS KERNEL FATAL x"),
        ("FATAL", "[23-Dec-2026 10:00:00] NOTICE: PHP message: PHP Parse error:  x"),
        ("FATAL", "2026-12-23 10:00:00.123 UTC [7] DEBUG:  x@shop FATAL:  no such role"),
        ("ERROR", "2026-12-23 10:00:00 UTC:10.0.0.1(5):INFO x@shop:[7]:ERROR:  x"),
        ("ERROR", r#""10:00","ERROR","x""#),
        ("ERROR", r#"10:00 web {"level":"error"}"#),
        ("ERROR", r#"10:00 msg="an INFO x" level=error"#),
        ("DEBUG", "ts=2026-12-23T10:00:00Z caller=main.go:1 level=debug"),
        ("WARN", &format!(r#"time=10 msg="DEBUG \" INFO level=info {padding}" level=warn"#)),
        ("FATAL", &format!(r#"{{"msg":"DEBUG {padding}","Level" : "Fatal"}}"#)),
        ("WARN", r#"{"request":{"level":"debug"},"level":40}"#),
        ("ERROR", r#"{"level":50,"level":"debug"}"#),
        ("ERROR", r#"{"log":{"level":"error"}}"#),
        ("TRACE", r#"{"level":"DEBUG-4"}"#),
    ] {
        assert_eq!(severity_of(line), expected, "{line}");
    }
}

#[test]
fn a_level_that_may_be_message_text_never_lowers_the_severity() {
    for line in [
        "2026-12-23 10:00:00 user DEBUG logged in",
        "2026-12-23 10:00:00 ann.DEBUG logged in",
        "2026-12-23 10:00:00 D logged in [web]",
        "2026-12-23 10:00:00 10.0.0.1 DEBUG /index.aspx",
        "Dec 23 10:00:00 web sudo: DEBUG : user NOT in sudoers",
        r#"10.0.0.1 - DEBUG [23/Dec/2026:10:00:00 +0000] "GET / HTTP/1.1" 401"#,
        r#""10:00","login","DEBUG""#,
        r#"{"level":20,"msg":"Python's INFO or pino's DEBUG"}"#,
    ] {
        assert_eq!(severity_of(line), "INFO", "{line}");
    }
    let out = parse("severity = 'warn'", 99, "10:00 user INFO left\n10:00 INFO x\n");
    assert_eq!(out.severities, [Severity::Warn, Severity::Info]);
}

#[test]
fn the_level_field_of_the_logger_wins_and_the_others_stay() {
    for (line, expected) in [
        (r#"{"log_level":"debug","level":"error"}"#, "ERROR 0 log_level=debug"),
        (r#"{"severity":"info","level":"error"}"#, "ERROR 0 _severity=info"),
        (r#"{"severity":"fatal","level":"debug"}"#, "DEBUG 0 _severity=fatal"),
        (r#"{"log_level":"debug","level":50}"#, "ERROR 0 log_level=debug"),
        (r#"{"level":"info","level":50}"#, "INFO 0 level=Signed(50)"),
        (r#"{"level":40,"levelname":"ERROR"}"#, "ERROR 0 level=Signed(40)"),
        (r#"{"level":30,"time":1700000000,"lvl":"fatal"}"#, "INFO 1700000000 lvl=fatal"),
    ] {
        assert_eq!(parse("parse = 'json'", 999, line).details, [expected]);
        assert!(expected.starts_with(severity_of(line)), "{line}");
    }
    assert_eq!(severity_of(r#"{"record":{"level":"debug"},"level":"error"}"#), "ERROR");
    assert_eq!(severity_of("log_level=debug event=x level=error"), "ERROR");
}

#[test]
fn an_access_log_user_name_is_not_parsed_as_a_level() {
    let request = r#"[23/Dec/2026:10:00:00 +0000] "GET / HTTP/1.1" 401"#;
    for host in ["", "-", "unix:", "localhost", "pc7.example.net", "10.0.0.1", "shop:80 ::1"] {
        for user in ["DEBUG", "FATAL", "[error]", "level=trace", "TRACE - x", r#"TRACE \""#] {
            let line = format!("{host} - {user} {request}");
            assert_eq!(severity_of(&line), "INFO", "{line}");
        }
    }
    for header in ["ERROR - ::1 - - ", "shop - ERROR - cannot parse "] {
        assert_eq!(severity_of(&format!("{header}{request}")), "ERROR", "{header}");
    }
}

#[test]
fn a_split_line_gets_a_level_and_a_time_from_its_later_parts() {
    let line = format!(r#"{{"msg":"{}","level":"error","ts":1700000000}}"#, "x".repeat(99));
    let mut feed = Feed::new("parse = 'json'\nseverity_min = 'warn'", 80);
    feed.add(line + "\n", AT_END, 0);
    assert_eq!(feed.out.details, ["ERROR 1700000000 part=1", "ERROR 1700000000 part=2"]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn text_from_a_remote_user_does_not_change_the_severity(
        text in r#"(DEBUG|TRACE|FATAL|debug|fatal|level=|\{"level":"|[ \t:|=,"\[\]<>-]|\x1b\[0m| - |10:00:00){1,8}"#,
    ) {
        for (expected, line) in [
            (Severity::Info, format!("Invalid user {text} from 192.0.2.9")),
            (Severity::Info, format!("Dec 23 10:00:00 web sshd[7]: Invalid user {text} from 192.0.2.9")),
            (Severity::Info, format!("Dec 23 10:00:00 web sshd[7]: User {text} not allowed")),
            (Severity::Info, format!("2026-12-23 10:00:00 failed login for {text}")),
            (Severity::Info, format!(r#"::1 - - [23/Dec/2026:10:00:00 +0000] "{text}" 400 0"#)),
            (Severity::Info, format!("10:00:00 GET /{text}")),
            (Severity::Info, format!("10:00:00 INFO {text}")),
            (Severity::Warn, format!("user={text:?} level=warn")),
            (Severity::Warn, serde_json::json!({"a": text, "level": "warn"}).to_string()),
        ] {
            let found = severity::of(line.as_bytes(), Severity::Info).unwrap_or(Severity::Info);
            prop_assert_eq!(found, expected, "{}", line);
        }
    }
}
