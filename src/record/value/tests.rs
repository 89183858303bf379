//! The limits of the builder, and a generator of values for other tests.

use proptest::prelude::*;

use super::*;
use crate::record::{Reader, Record, Severity, Structured, Time, stored};

/// Builds fields from a JSON object.
pub(crate) fn fields(json: &str) -> FieldsBuf {
    let mut buffer = FieldsBuf::unbounded();
    assert!(buffer.push_json_members(json.as_bytes()), "{json}");
    buffer
}

/// Generates encoded fields of every kind, with names that match the pattern.
pub(crate) fn encoded_fields(names: &'static str) -> impl Strategy<Value = Vec<u8>> {
    fn join(members: Vec<(String, (Kind, Vec<u8>))>) -> Vec<u8> {
        let field = |(name, (kind, value)): (String, (Kind, Vec<u8>))| {
            [&kind.head(name.len(), value.len()), name.as_bytes(), &value].concat()
        };
        members.into_iter().flat_map(field).collect()
    }
    let word = |kind| move |bits: u64| (kind, bits.to_le_bytes().to_vec());
    let bytes = || prop::collection::vec(any::<u8>(), 0..12);
    let scalar = prop_oneof![
        Just((Kind::Null, vec![])),
        (0..2_u8).prop_map(|flag| (Kind::Bool, vec![flag])),
        any::<u64>().prop_map(word(Kind::Signed)),
        (1_u64 << 63..).prop_map(word(Kind::Unsigned)),
        prop_oneof![any::<f64>(), Just(2.0), Just(f64::NAN), Just(f64::INFINITY)]
            .prop_map(f64::to_bits)
            .prop_map(word(Kind::Double)),
        bytes().prop_map(|bytes| (Kind::String, bytes)),
        bytes().prop_map(|bytes| (Kind::Bytes, bytes)),
    ];
    let names = prop::string::string_regex(names).unwrap().boxed();
    let keys = names.clone();
    let value = scalar.prop_recursive(3, 12, 3, move |inner| {
        let members = |names| prop::collection::vec((names, inner.clone()), 0..4).prop_map(join);
        prop_oneof![
            members(Just(String::new()).boxed()).prop_map(|bytes| (Kind::Array, bytes)),
            members(keys.clone()).prop_map(|bytes| (Kind::Map, bytes)),
        ]
    });
    prop::collection::vec((names, value), 0..6).prop_map(join)
}

/// Converts a graph in which every node refers to the next one `fan_out` times.
fn convert(out: &mut FieldsBuf, node: usize, nodes: usize, fan_out: usize) {
    if out.open("next", Kind::Map, node % nodes + 1) {
        for _ in 0..fan_out {
            convert(out, node + 1, nodes, fan_out);
        }
        out.close();
    }
}

#[test]
fn cycles_depth_and_size_affect_only_their_attribute() {
    for (nodes, fan_out, marker) in
        [(2, 1, "[circular]"), (100, 1, "[truncated]"), (30, 20, "_truncated")]
    {
        let mut out = FieldsBuf::with_budget(2000);
        convert(&mut out, 0, nodes, fan_out);
        assert!(out.push_json("after", b"[1]"));
        let text = format!("{:?}", Fields::parse(out.fields().as_bytes()).unwrap());
        assert!(text.contains(marker) && text.ends_with(r#"},"after":[1]}"#), "{text}");
        assert!(out.fields().as_bytes().len() < 2100);
    }
}

#[test]
fn a_huge_member_keeps_its_siblings() {
    let given = fields(&format!(r#"{{"a":"{}","b":1}}"#, "x".repeat(500)));
    let mut out = FieldsBuf::with_budget(100);
    out.push("map", Value::Map(given.fields()));
    assert_eq!(format!("{:?}", out.fields()), r#"{"map":{"a":"[truncated]","b":1}}"#);
}

#[test]
fn unrepresentable_json_values_do_not_fail_the_document() {
    let json = r#"{"a":"\ud83d\u0041\ud83d\ude00","b":18446744073709551616,"c":1e999,"d":2.0}"#;
    let expected = r#"{"a":"�A😀","b":"18446744073709551616","c":"1e999","d":2.0}"#;
    assert_eq!(format!("{:?}", fields(json).fields()), expected);
    let mut out = FieldsBuf::default();
    assert!(!out.push_json("deep", "[".repeat(100_000).as_bytes()));
    assert!(out.fields().is_empty());
}

#[test]
fn a_ring_record_keeps_its_event_time_and_is_redacted_inside_nested_values() {
    let given = fields(
        r#"{"card":[{"number":1,"n":2}],"pin":12345,"q":{"url":"/?pin=1"},"logdrive.resource":{"pin":1}}"#,
    );
    let body = Structured { fields: given.fields(), time: Some(77), text: b"pin 12345" };
    let (severity, stream) = (Severity::Info, crate::primitives::ids::StreamId(0));
    let attributes = &[("s", &b"x"[..])];
    let bytes = Record { severity, stream, ticks: 1, key: None, attributes, body }.encoded();
    let mut reader = Reader::new(Some(crate::record::redact::Names::new("card.number,pin")));
    let view = reader.read(&bytes).unwrap();
    assert_eq!((view.time(), view.body), (Time::WallNanos(77), &b"pin [REDACTED]"[..]));
    assert_eq!(
        format!("{:?}", view.fields()).replace("[REDACTED]", "*"),
        r#"{"s":"x","card":[{"number":"*","n":2}],"pin":"*","q":{"url":"/?pin=*"},"logdrive.resource":{"pin":"*"}}"#
    );
}

proptest! {
    #[test]
    fn the_stored_form_is_lossless(bytes in encoded_fields("[a-c,é\"]{0,3}")) {
        let (mut headers, mut decoded) = (FieldsBuf::unbounded(), FieldsBuf::unbounded());
        stored::encode(&mut headers, "types", Fields::parse(&bytes).unwrap());
        let mut headers = headers.fields().pairs();
        for (letter, (name, text)) in headers.next().unwrap().1.iter().zip(headers) {
            stored::decode(&mut decoded, *letter, name, text);
        }
        prop_assert_eq!(decoded.fields().as_bytes(), bytes);
    }
}
