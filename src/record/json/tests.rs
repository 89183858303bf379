//! Examples of documents, and properties against `serde_json` and a model of dynamic mapping.

use proptest::prelude::*;
use serde_json::{Value as Json, json};

use super::*;
use crate::record::Entry;
use crate::record::value::FieldsBuf;
use crate::record::value::tests::{encoded_fields, fields};

const ECS: Style = Style {
    schema: Schema::Ecs,
    aliases: true,
    passthrough: false,
    json_types: false,
    keeps_host: false,
    needs_timestamp: false,
};
const OTEL: Style = Style { schema: Schema::Otel, ..ECS };
const TIME: &str = "2026-12-22T17:30:35.003456789Z";

fn entry<'a>(text: &'a [u8], fields: Fields<'a>, resource: Fields<'a>) -> Entry<'a> {
    Entry { nanos: 1_797_960_635_003_456_789, severity: Some(b"WARN"), text, fields, resource }
}

fn encode(encoder: &mut Encoder, text: &[u8], attributes: Fields<'_>) -> String {
    let (mut out, resource) = (Vec::new(), fields(r#"{"host.name":"web1"}"#));
    encoder.write(&mut out, &entry(text, attributes, resource.fields()));
    String::from_utf8(out).unwrap().replace(TIME, "T")
}

fn document(style: Style, text: &str, attributes: &str) -> String {
    encode(&mut Encoder::new(style), text.as_bytes(), fields(attributes).fields())
}

#[test]
fn fields_have_the_names_of_their_schema() {
    let given = r#"{"logger":"cart","host":"db","traceId":"0a","exception.type":"E",
        "exception.stacktrace":"at x","logdrive.batch":"x","n":2.0}"#;
    assert_eq!(
        document(Style { needs_timestamp: true, ..OTEL }, "m", given),
        r#"{"timestamp":"T","severity_text":"WARN","severity_number":13,"body":"m","@timestamp":"T","otel.scope.name":"cart","host.name":"db","trace_id":"0a","n":2.0,"exception":{"type":"E","stacktrace":"at x"}}"#
    );
    assert_eq!(
        document(ECS, "m", given),
        r#"{"@timestamp":"T","log.level":"WARN","event.severity":13,"message":"m","ecs.version":"8.11","log.logger":"cart","host.name":"db","trace.id":"0a","n":2.0,"error":{"type":"E","stack_trace":"at x"}}"#
    );
}

#[test]
fn the_plain_format_has_string_values_and_unique_names() {
    let given = fields(r#"{"u":1,"u_2":true,"u":[2],"_message":"","message":"","k\t":"\u007f"}"#);
    let encoder = &mut Encoder::new(Style { schema: Schema::Plain, ..ECS });
    assert_eq!(
        encode(encoder, b"a\"b\\c\n\x01\xff", given.fields()),
        r#"{"time_ns":1797960635003456789,"severity":"WARN","message":"a\"b\\c\n\u0001�","u":"1","u_2":"true","u_3":"[2]","_message":"","_message_2":"","k\t":"\u007f","host.name":"web1"}"#
    );
}

#[test]
fn names_that_an_index_rejects_are_changed() {
    for (given, expected) in [
        (r#""host":{"ip":"::1"},"service":{"name":"1"}"#, r#""host.ip":"::1","service.name":"1""#),
        (r#""_id":1,"message.id":2,"":3,"a..b":4"#, r#""__id":1,"message_id":2,"_":3,"a._.b":4"#),
        (
            r#""target":"/","logger":"a","host":null"#,
            r#""target":"/","log.logger":"a","_host":null"#,
        ),
        (r#""error":{"type":"A"},"exception.type":"B""#, r#""error.type":"A","error.type_2":"B""#),
        (r#""user.id":1,"user":"a""#, r#""user_id":1,"user":"a""#),
        (r#""q":{"1":1,"1":2,"":3}"#, r#""q":{"1":1,"1_2":2,"_":3}"#),
        (r#""log":{"level":1},"error":"x""#, r#""_log.level":1,"_error":"x""#),
        (r#""process.pid":"x","thread.id":"7""#, r#""_process.pid":"x","process.thread.id":7"#),
    ] {
        let document = document(ECS, "", &format!("{{{given}}}"));
        assert!(
            document.ends_with(&format!(r#"11",{expected},"host.name":"web1"}}"#)),
            "{document}"
        );
    }
    let literal = document(Style { aliases: false, ..ECS }, "", r#"{"host":"db","target":"/"}"#);
    assert!(literal.ends_with(r#""_host":"db","target":"/","host.name":"web1"}"#), "{literal}");
}

#[test]
fn a_json_message_passes_through_with_the_attributes_that_it_lacks() {
    let style = Style { passthrough: true, ..ECS };
    assert_eq!(
        document(style, "{\"n\":\n1.50,\"host\":\"h\"}\n", r#"{"n":2,"file":"a"}"#),
        r#"{"n": 1.50,"host":"h","@timestamp":"T","file":"a","host_name":"web1"}"#
    );
    let own =
        r#"{"@timestamp":1,"log.level":"x","error":{"type":"A"},"u.id":1,"host":{"name":"h"}"#;
    let given = r#"{"logger":"a","exception.type":"B","exception.message":"m","u":2}"#;
    assert_eq!(
        document(style, &format!("{own}}}"), given),
        format!(r#"{own},"log.logger":"a","error.message":"m","_u":2}}"#)
    );
    for text in ["plain", "{}", "[1]", r#"{"n":1"#, r#"{"n":1}{"n":2}"#] {
        assert_eq!(document(style, text, r#"{"n":2}"#), document(ECS, text, r#"{"n":2}"#));
    }
}

#[test]
fn a_binary_span_id_is_hexadecimal() {
    let mut given = FieldsBuf::default();
    given.push("spanId", Value::Bytes(&0xab_u64.to_be_bytes()));
    let document = encode(&mut Encoder::new(ECS), b"", given.fields());
    assert!(document.contains(r#""span.id":"00000000000000ab""#), "{document}");
}

#[test]
fn a_flat_document_keeps_its_built_in_fields_and_at_first_the_added_ones() {
    let given = fields(r#"{"file":"a","logdrive.added":"","n":[1],"logger":"cart"}"#);
    let resource = fields(r#"{"pod":"b"}"#);
    for (flat, expected) in [
        (Flat::Own, r#""file":"a","log.logger":"cart","pod":"b","attributes_json":"{'n':[1]}""#),
        (Flat::All, r#""log.logger":"cart","attributes_json":"{'file':'a','n':[1],'pod':'b'}""#),
    ] {
        let mut out = Vec::new();
        let entry = entry(b"", given.fields(), resource.fields());
        Encoder::new(ECS).write_flat(&mut out, &entry, flat);

        let document = String::from_utf8(out).unwrap().replace(r#"\""#, "'");
        assert!(document.ends_with(&format!(r#""8.11",{expected}}}"#)), "{document}");
    }
}

#[test]
fn records_of_one_shape_keep_their_own_resource() {
    let style = Style { schema: Schema::Ecs, ..Style::default() };
    let (mut reused, long) = (Encoder::new(style), "x".repeat(2_000));
    for name in ["zone", "exception.type"] {
        for value in ["a", "a", "b", &long, &long, "b"] {
            let resource = fields(&format!(r#"{{"{name}":"{value}"}}"#));
            let entry = entry(b"text", Fields::default(), resource.fields());
            for flat in [None, Some(Flat::Own), Some(Flat::All)] {
                let write = |encoder: &mut Encoder, out: &mut Vec<u8>| match flat {
                    Some(flat) => encoder.write_flat(out, &entry, flat),
                    None => encoder.write(out, &entry),
                };
                let (mut found, mut expected) = (Vec::new(), Vec::new());
                write(&mut reused, &mut found);
                write(&mut Encoder::new(style), &mut expected);
                assert_eq!(str::from_utf8(&found), str::from_utf8(&expected));
            }
        }
    }
}

#[test]
fn more_shapes_than_the_cache_holds_are_encoded_correctly() {
    let mut encoder = Encoder::new(ECS);
    for index in (0..150).chain(0..150) {
        let member = format!(r#""k{index:05000}":{index}"#);
        let given = fields(&format!("{{{member}}}"));
        assert!(encode(&mut encoder, b"", given.fields()).contains(&member));
    }
}

/// The JSON that a value stands for, with the text of its doubles parsed by `serde_json`.
fn model(value: Value<'_>) -> Json {
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    match value {
        Value::String(bytes) => json!(text(bytes)),
        Value::Null => Json::Null,
        Value::Bool(flag) => json!(flag),
        Value::Signed(number) => json!(number),
        Value::Unsigned(number) => json!(number),
        Value::Double(number) if number.is_finite() => format!("{number:?}").parse().unwrap(),
        Value::Double(number) => json!(number.to_string().replace("inf", "Infinity")),
        Value::Bytes(bytes) => json!(STANDARD.encode(bytes)),
        Value::Array(members) => members.map(|(_, value)| model(value)).collect(),
        Value::Map(members) => members.map(|(name, value)| (text(name), model(value))).collect(),
    }
}

/// Checks what an index with the built-in fields requires of the value at `path`.
fn check_indexable(schema: Schema, path: &str, value: Value<'_>) {
    assert!(path.split('.').all(|segment| !segment.trim().is_empty()) && path != "_id", "{path}");
    assert!(!schema.scalars().any(|own| path.starts_with(&format!("{own}."))), "{path}");
    let is_built_in = schema.scalars().any(|own| own == path);
    match value {
        Value::Array(members) => members.for_each(|(_, it)| check_indexable(schema, path, it)),
        Value::Map(members) => {
            assert!(!is_built_in, "{path}");
            check_object(schema, &format!("{path}."), members);
        }
        Value::Null => {}
        _ if path == "process.pid" => assert!(matches!(value, Value::Signed(_))),
        _ if path == "host.name" => assert!(matches!(value, Value::String(_))),
        _ => assert!(!schema.is_object(path.as_bytes()), "{path}"),
    }
}

fn check_object(schema: Schema, prefix: &str, members: Fields<'_>) {
    for (name, value) in members {
        assert_eq!(members.filter(|(other, _)| *other == name).count(), 1, "{members:?}");
        check_indexable(schema, &format!("{prefix}{}", str::from_utf8(name).unwrap()), value);
    }
}

const SEGMENTS: &str = r"((host|process|log|error|exception|message|_id|a| |)\.){0,2}(host|name|pid|process|log|level|origin|error|exception|type|message|body|_id|a|)";
const TOKENS: &str = r#"(\{|\}|\[|\]|,|:| |\n|"|"a"|"a":|\\|\\u12|\\n|-|0|1|10|\.|e|E\+|true|fals|false|null|é|"é"){1,8}"#;

proptest! {
    #[test]
    fn values_decode_to_themselves(bytes in encoded_fields("[a-c\"\\\\é]{0,3}")) {
        let (mut out, value) = (Vec::new(), Value::Map(Fields::parse(&bytes).unwrap()));
        write_value(&mut out, value, Keys::Unchanged);
        prop_assert_eq!(serde_json::from_slice::<Json>(&out).unwrap(), model(value));
    }

    #[test]
    fn any_byte_at_any_offset_is_escaped(before in 0..70_usize, after in 0..40_usize) {
        for byte in 0..=u8::MAX {
            let text = [vec![b'a'; before], vec![byte], vec![b'~'; after]].concat();
            let mut out = Vec::new();
            write_string(&mut out, &text);
            let decoded: String = serde_json::from_slice(&out).unwrap();
            prop_assert_eq!(decoded, String::from_utf8_lossy(&text));
        }
    }

    #[test]
    fn no_attribute_conflicts_with_a_built_in_field(
        records in prop::collection::vec(encoded_fields(SEGMENTS), 2),
        style in prop_oneof![Just(ECS), Just(OTEL)],
    ) {
        let mut encoder = Encoder::new(style);
        for bytes in records.iter().chain(&records) {
            let given = Fields::parse(bytes).unwrap();
            let document = encode(&mut encoder, b"m", given);
            prop_assert_eq!(&document, &encode(&mut Encoder::new(style), b"m", given));
            serde_json::from_str::<serde::de::IgnoredAny>(&document).unwrap();
            check_object(style.schema, "", fields(&document).fields());
        }
    }

    #[test]
    fn the_parser_accepts_what_serde_accepts(
        texts in prop::collection::vec(prop::string::string_regex(TOKENS).unwrap(), 20),
    ) {
        for text in texts {
            let is_json = serde_json::from_str::<serde::de::IgnoredAny>(&text).is_ok();
            let mut out = FieldsBuf::default();
            prop_assert_eq!(out.push_json("", text.as_bytes()), is_json, "{}", text);
            prop_assert_eq!(out.fields().count(), usize::from(is_json));
        }
    }
}
