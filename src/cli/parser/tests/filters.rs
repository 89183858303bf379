//! The records that are left out.

use super::pipes::{Program, format_of, records};
use super::*;

#[test]
fn a_record_is_dropped_by_what_cat_would_find() {
    let lines = [
        "GET /health 200\n",
        "{\"msg\":\"handled\",\"request\":{\"uri\":\"/health\"},\"status\":200}\n",
        "{\"msg\":\"paid\",\"request\":{\"uri\":\"/healthy\"},\"status\":402}\n",
        "msg=probed path=/ready\n",
    ];
    for (flags, kept) in [
        (&["--drop=^GET /health "][..], "handled paid probed"),
        (&["--drop=/health"], "probed"),
        (&[r#"--drop="status":200"#], "GET paid probed"),
        (&["--drop=status=2..", "--drop=path=/ready$"], "GET paid"),
        (&["--drop-where=request.uri=/health", "--drop-where=path=/ready"], "GET paid"),
        (&["--drop-where=status=402"], "GET handled probed"),
        (&["--drop-where=stream=stdout"], ""),
    ] {
        let found = records(flags, &lines);
        let words = found.iter().map(|it| it.split(['|', ' ']).nth(1).unwrap());
        assert_eq!(Vec::from_iter(words).join(" "), kept, "{flags:?}");
    }
}

#[test]
fn a_condition_that_is_invalid_or_matches_everything_is_refused() {
    for pattern in ["", "/health|", "a*", "("] {
        assert!(Filter::dropping(&[pattern.to_owned()], &[]).is_err(), "{pattern}");
    }
    assert!(Filter::dropping(&[], &["status".to_owned()]).is_err());
}

#[test]
fn only_a_trace_that_no_logger_has_written_is_a_bare_one() {
    let python = "Traceback (most recent call last):\n  File \"a.py\", line 1, in f\nKeyError: 1";
    let java = "shop.Declined: order 1\n\tat shop.Shop.pay(Shop.java:1)";
    let server = format!("Exception occurred during processing of request\n{python}");
    let mut format = format_of(&[]);
    format.filter.kind = filter::Kind::BareTrace;

    let mut program = Program::with(format);
    let logged = format!("ERROR a\n{python}");
    for (index, text) in [&logged, "plain", java, "ERROR b", python, &server].iter().enumerate() {
        program.print(100 * index as u64, format!("{text}\n"));
    }
    let sent = Vec::from_iter(program.end().into_iter().map(|sent| sent.text));
    assert_eq!(sent, [java, python, &server]);
}

#[test]
fn no_error_is_dropped_for_a_line_that_shares_its_record() {
    let trace = "java.io.IOException: reset\n\tat a.B.c(B.java:1)";
    for text in ["ERROR db down\nGET health".to_owned(), format!("INFO GET health\n{trace}")] {
        let found = records(&["--drop=GET health"], &[&text]);
        assert!(matches!(&found[..], [record] if record.ends_with(&text)), "{found:?}");
    }
}
