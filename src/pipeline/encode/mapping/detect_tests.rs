//! No plan lets a secret pass that `redact.detect` finds, whatever the format and the output.

use fastrand::Rng;

use super::composed_tests::{Output, URLS};
use super::plan_tests::{holding, push_planned};
use super::*;
use crate::config::Config;
use crate::primitives::names::LINE_NAME;
use crate::record::Structured;
use crate::record::redact::detect::samples::{Sample, card};
use crate::record::site::{Descriptor, Dialect, Kind, Location, Raw, SiteBody};

fn call(format: &[u8], values: [Raw<'_>; 3], context: &[u8]) -> Vec<u8> {
    let (dialect, location, names) = (Dialect::Holes, Location::NONE, &["", "", "detail"]);
    let site = Descriptor { dialect, format, arguments: 2, names, location, flags: 0 };
    let kinds =
        values.map(|it| if matches!(it, Raw::Word(_)) { Kind::Unsigned } else { Kind::Text });
    holding(context, None, SiteBody::new(site.register(&kinds).unwrap(), &values[..]).unwrap())
}

/// Returns a record and its shared context, and the secret that one of them has.
fn record_with_secret(rng: &mut Rng) -> (Vec<u8>, FieldsBuf, String) {
    let Sample { line, mut secret, .. } = Sample::random(rng);
    let (line, harmless) = (line.as_bytes(), Raw::Bytes(b"a"));
    let field = |name: &str, text: &[u8]| {
        let mut fields = FieldsBuf::default();
        fields.push(name, Value::String(text));
        fields
    };
    let formatted = |fields: &FieldsBuf, text| {
        holding(b"", None, Structured { fields: fields.fields(), time: None, text })
    };

    let mut shared = if rng.bool() { field("user", b"ada") } else { FieldsBuf::default() };
    let record = match rng.u8(..10) {
        0 => {
            // Neither argument need look like a secret.
            let (start, end) = line.split_at(rng.usize(..line.len()));
            call(b"{}{}", [Raw::Bytes(start), Raw::Bytes(end), harmless], b"")
        }
        1 => call(b"{}{}", [harmless, harmless, Raw::Bytes(line)], b""),
        2 => call(b"{}{}", [harmless; 3], field("request", line).fields().as_bytes()),
        3 => call(b"{} pwd='{}'", [harmless, Raw::Bytes(secret.as_bytes()), harmless], b""),
        4 => {
            secret = card("4", 16, rng);
            let number = Raw::Word(secret.parse().unwrap());
            call(b"{} {}", [harmless, number, number], b"")
        }
        5 => formatted(&FieldsBuf::default(), line),
        6 => formatted(&field("detail", line), b"a"),
        7 => formatted(&field("apiKey", secret.as_bytes()), b"a"),
        8 => formatted(&field(LINE_NAME, &[b"INFO ", line].concat()), line),
        _ => {
            shared = field("request", line);
            let message = formatted(&FieldsBuf::default(), b"a");
            if rng.bool() { call(b"{}{}", [harmless; 3], b"") } else { message }
        }
    };
    (record, shared, secret)
}

/// Returns how many of 500 secrets are in the batch of the destination `url`.
fn leaks(url: &str) -> usize {
    let mut output = Output::new(&Config::from_url(url).unwrap().settings().unwrap());
    let rng = &mut Rng::with_seed(1);
    let mut secrets = Vec::new();
    for _ in 0..500 {
        let (record, shared, secret) = record_with_secret(rng);
        let context = Shared { number: 1, fields: shared.fields().as_bytes() };
        let Output { mapping, reader, builder } = &mut output;
        mapping.begin_slice();
        // Only a repeated record gets a plan or cached headers.
        for _ in 0..3 {
            push_planned(mapping, builder, reader, (&record, context));
        }
        secrets.push(secret);
    }

    let batch = output.sealed();
    secrets.iter().filter(|secret| batch.contains(*secret)).count()
}

#[test]
fn no_output_gets_a_detected_secret() {
    for url in URLS {
        assert_eq!(leaks(&format!("{url}redact.detect=secrets,cards,emails")), 0, "{url}");
        assert!(leaks(&format!("{url}redact.detect=none")) > 400, "{url}");
    }
}
