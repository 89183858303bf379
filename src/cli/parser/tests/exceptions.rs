//! The error in a JSON line gets the attributes of an adapter's exception.

use std::cell::RefCell;

use super::*;
use crate::parser::pipe::PipeParser;

/// Returns the attributes of `line` after `stream`, with the option `redact`.
fn attributes(line: &str, redact: Option<&str>) -> String {
    let sensitive = redact.map(Names::new);
    let format = Format { sends_types: false, sensitive, ..pipes::format_of(&[]) };
    let mut parser = PipeParser::new("stdout", format, 1 << 16);

    let found = RefCell::new(Vec::new());
    let emit = &|_, body: Structured<'_>| {
        let pairs = body.fields.pairs().skip(1).map(|(name, value)| [name, value].join(&b'='));
        found.borrow_mut().extend(pairs);
    };
    parser.feed(line.as_bytes(), Now { moment: Moment(0), wall: 0 }, emit);
    parser.finish(Moment(0), emit);

    String::from_utf8(found.take().join(&b'|')).unwrap()
}

const PINO: &str = r#"{"level":50,"err":{"type":"TypeError","message":"no cart",
"stack":"TypeError: no cart\n    at pay (shop.js:7:9)","code":42},"msg":"failed"}"#;

#[test]
fn the_errors_of_the_usual_loggers_become_exceptions() {
    for (line, expected) in [
        (
            PINO,
            "exception.type=TypeError|exception.message=no cart|\
            exception.stacktrace=TypeError: no cart\n    at pay (shop.js:7:9)|err.code=42",
        ),
        // Bunyan
        (
            r#"{"err":{"message":"a","name":"Error","stack":"Error: a"},"msg":"failed"}"#,
            "exception.message=a|exception.type=Error|exception.stacktrace=Error: a",
        ),
        // zap
        (
            r#"{"msg":"failed","error":"no cart","stacktrace":"main.pay\n\tshop.go:7"}"#,
            "exception.message=no cart|exception.stacktrace=main.pay\n\tshop.go:7",
        ),
        // structlog
        (r#"{"msg":"failed","exception":"a\nb"}"#, "exception.stacktrace=a\nb"),
        (r#"{"msg":"failed","err":"a","error":"b"}"#, "exception.message=a|error=b"),
    ] {
        assert_eq!(attributes(&line.replace('\n', ""), None), expected);
    }
}

#[test]
fn other_values_keep_their_names() {
    for (line, expected) in [
        (r#"{"msg":"a","error":null,"err":""}"#, "error=null|err="),
        (r#"{"msg":"a","error":0,"stack":"production"}"#, "error=0|stack=production"),
        (r#"{"msg":"a","error":{"message":"b"}}"#, r#"error={"message":"b"}"#),
        (r#"{"msg":"a","err":{"stack":"b" "c"}}"#, r#"err={"stack":"b" "c"}"#),
        (r#"{"msg":"a","err":{"stack":"b",c}}"#, r#"err={"stack":"b",c}"#),
        ("msg=a error=0", "error=0"),
    ] {
        assert_eq!(attributes(line, None), expected);
    }
}

#[test]
fn a_redacted_field_keeps_the_name_that_its_rule_matches() {
    let line = PINO.replace('\n', "");

    let found = attributes(&line, Some("err"));
    assert!(!found.contains("exception."), "{found}");

    let found = attributes(&line, Some("err.stack"));
    assert!(found.contains("exception.message=no cart|err.stack=TypeError"), "{found}");
}
