//! Compares the decoder with the types generated from OpenTelemetry's schema.

use opentelemetry_proto::tonic::collector::logs::v1::ExportLogsServiceRequest;
use proptest::prelude::*;
use prost::Message as _;
use serde_json::json;

use super::*;

const REQUEST: &str = r#"{"resourceLogs":[{
    "resource":{"attributes":[{"key":"r","value":{"boolValue":true}}]},
    "scopeLogs":[{
        "scope":{"name":"lib","version":"2","attributes":[{"key":"s","value":{"intValue":"-5"}}]},
        "logRecords":[
            {"timeUnixNano":"7","severityNumber":16,"traceId":"0aff","spanId":"01",
             "attributes":[{"key":"b","value":{"bytesValue":"AQI="}}],
             "body":{"kvlistValue":{"values":[{"key":"k","value":{"arrayValue":{"values":[
                {"doubleValue":1.5},{"stringValue":"\""}]}}}]}}},
            {"observedTimeUnixNano":"8","severityText":"Error","eventName":"login"}]},
        {"logRecords":[{"body":{"stringValue":"plain"}}]}]}]}"#;

/// One line per record, as a destination without types gets it.
fn lines(request: &[u8]) -> Result<Vec<String>, Malformed> {
    let mut lines = Vec::new();
    let context = RequestContext { now: 9, model: Model::Strings };
    Decoder::new(request, context)
        .decode_section(|message| {
            let mut line = format!(
                "{} {} {}",
                message.wall_nanos,
                message.severity,
                String::from_utf8_lossy(message.text)
            );
            for (name, value) in message.fields.iter().flat_map(|fields| fields.pairs()) {
                line += &format!(" {}={}", name.escape_ascii(), value.escape_ascii());
            }
            lines.push(line);
            Ok(())
        })
        .map(|_skipped| lines)
}

fn reference_protobuf() -> Vec<u8> {
    serde_json::from_str::<ExportLogsServiceRequest>(REQUEST).unwrap().encode_to_vec()
}

#[test]
fn both_encodings_keep_every_field() {
    let context = "r=true scope=lib otel.scope.version=2 s=-5";
    let expected = [
        format!(r#"7 WARN {{"k":[1.5,"\""]}} {context} b=0102 trace_id=0aff span_id=01"#),
        format!("8 ERROR login {context} event.name=login"),
        "9 INFO plain r=true".to_owned(),
    ];
    assert_eq!(lines(&reference_protobuf()).unwrap(), expected);
    assert_eq!(lines(&from_json(REQUEST.as_bytes()).unwrap()).unwrap(), expected);
}

#[test]
fn json_follows_the_proto3_mapping() {
    for (record, expected) in [
        (json!({"body": {"arrayValue": {}}, "attributes": null}), Some("9 INFO []")),
        (json!({"body": {"kvlistValue": {"values": null}}}), Some("9 INFO {}")),
        (json!({"body": {"doubleValue": "NaN"}, "future": [1]}), Some("9 INFO NaN")),
        (json!({"body": {"doubleValue": "-Infinity"}}), Some("9 INFO -Infinity")),
        (json!({"body": {"int_value": 1e3}, "time_unix_nano": 4}), Some("4 INFO 1000")),
        (json!({"body": {"bytesValue": "-_8"}, "traceId": ""}), Some("9 INFO fbff")),
        (json!({"body": {}, "severityNumber": "SEVERITY_NUMBER_WARN2"}), Some("9 WARN ")),
        (json!({"body": "text"}), None),
        (json!({"body": {"intValue": 1.5}}), None),
        (json!({"traceId": "abc"}), None),
    ] {
        let request = json!({"resourceLogs": [{"scopeLogs": [{"logRecords": [record]}]}]});
        let line =
            from_json(request.to_string().as_bytes()).map(|one| lines(&one).unwrap().concat());
        assert_eq!(line.ok().as_deref(), expected, "{record}");
    }
}

/// The attributes of the first record, as one JSON object per group.
fn typed(request: &[u8], model: Model) -> Result<String, Malformed> {
    let mut first = None;
    Decoder::new(request, RequestContext { now: 9, model })
        .decode_section(|message| {
            first.get_or_insert(format!("{:?}", message.fields));
            Ok(())
        })
        .map(|_skipped| first.unwrap())
}

#[test]
fn documents_get_types_and_a_resource() {
    assert_eq!(
        typed(&reference_protobuf(), Model::Typed).unwrap(),
        concat!(
            r#"[{"logdrive.resource":{"r":true}}, {"logger":"lib","otel.scope.version":"2","s":-5}, "#,
            r#"{"b":"AQI=","trace_id":"0aff","span_id":"01"}]"#
        )
    );
}

#[test]
fn a_relayed_record_keeps_a_named_severity_and_gets_a_missing_time() {
    let record = json!({"severityNumber": "SEVERITY_NUMBER_WARN3"});
    let request = json!({"resourceLogs": [{"scopeLogs": [{"logRecords": [record]}]}]});
    let fields = typed(&from_json(request.to_string().as_bytes()).unwrap(), Model::Otlp).unwrap();
    assert!(fields.contains(r#"{"observed_time_unix_nano":9,"severity_number":15}"#), "{fields}");
}

#[test]
fn deep_nesting_becomes_text_and_deeper_nesting_is_rejected() {
    let nested = |depth| {
        let path = [1, 5].repeat(depth).into_iter().chain([5, 2, 2, 1]);
        path.fold(Vec::new(), |inner, number| {
            let mut outer = Vec::new();
            wire::put_bytes(&mut outer, number, &inner);
            outer
        })
    };
    assert!(typed(&nested(33), Model::Otlp).unwrap().contains(r#"["[[null]]"]"#));
    assert_eq!(typed(&nested(1_000), Model::Otlp), Err(Malformed));
    assert_eq!(lines(&nested(1_000)), Err(Malformed));
}

#[test]
fn json_may_nest_as_deeply_as_protobuf() {
    let nested = |depth| {
        let (open, close) = (r#"{"kvlistValue":{"values":[{"key":"k","value":"#, "}]}}");
        let body = format!(r#"{}{{"intValue":7}}{}"#, open.repeat(depth), close.repeat(depth));
        let logs = format!(
            r#"{{"resourceLogs":[{{"scopeLogs":[{{"logRecords":[{{"body":{body}}}]}}]}}]}}"#
        );
        from_json(logs.as_bytes())
    };
    assert!(lines(&nested(50).unwrap()).unwrap()[0].contains(r#"{"k":7}"#));
    assert!(nested(100_000).unwrap_err().to_string().contains("nested too deeply"));
}

/// Wraps `inner` in the fields of `path`, of which the first is the outermost.
fn within(path: &[u32], inner: &[u8]) -> Vec<u8> {
    path.iter().rev().fold(inner.to_vec(), |mut message, number| {
        wire::enclose(&mut message, 0, *number);
        message
    })
}

/// For each section: the first letter of each record, and the number of skipped records.
fn sections(request: &[u8]) -> Vec<(String, u64)> {
    let mut decoder = Decoder::new(request, RequestContext { now: 9, model: Model::Otlp });
    let mut sections = Vec::new();
    while !decoder.is_done() {
        let mut letters = String::new();
        let skipped = decoder.decode_section(|message| {
            letters.push(message.text[0].into());
            Ok::<(), Malformed>(())
        });
        sections.push((letters, skipped.unwrap()));
    }
    sections
}

/// The field of a `ScopeLogs` for a record whose body repeats `letter`.
fn record(letter: u8, bytes: usize) -> Vec<u8> {
    within(&[2, 5, 1], &vec![letter; bytes])
}

#[test]
fn each_section_continues_where_the_previous_one_has_ended() {
    let half = |letter| record(letter, SECTION_BYTES / 2);
    let first = within(&[1, 2], &[half(b'a'), half(b'b'), half(b'c')].concat());
    let second = within(&[1, 2], &[half(b'd'), half(b'e')].concat());

    let expected = ["ab", "cd", "e"].map(|letters| (letters.to_owned(), 0));
    assert_eq!(sections(&[first, second].concat()), expected);
}

#[test]
fn an_oversized_record_resource_or_scope_costs_only_its_own_records() {
    let lost = record(b'x', 1);
    let huge = within(&[1, 1], &vec![0; RECORD_BYTES_MAX]);
    for oversized in [
        within(&[1, 2], &record(b'x', RECORD_BYTES_MAX)),
        within(&[1, 2], &[huge.as_slice(), &lost].concat()),
        within(&[1], &[huge.clone(), within(&[2], &lost)].concat()),
    ] {
        let request = [oversized, within(&[1, 2], &record(b'k', 1))].concat();
        let (letters, skipped): (String, Vec<_>) = sections(&request).into_iter().unzip();
        assert_eq!((letters.as_str(), skipped.iter().sum::<u64>()), ("k", 1));
    }
}

#[test]
fn a_json_string_that_was_cut_never_becomes_a_record() {
    // Hexadecimal shrinks most.
    let long = "a".repeat(3 * RECORD_BYTES_MAX);
    let records = format!(r#"[{{"traceId":"{long}"}}]"#);
    let request = format!(r#"{{"resourceLogs":[{{"scopeLogs":[{{"logRecords":{records}}}]}}]}}"#);
    assert_eq!(sections(&from_json(request.as_bytes()).unwrap()), [(String::new(), 1)]);
}

#[test]
fn invalid_utf_8_cannot_triple_a_large_json_request() {
    let invalid = vec![0xff; RECORD_BYTES_MAX + 1_000];
    let request = [br#"{"resourceLogs":[{"schemaUrl":""#, &invalid[..], br#""}]}"#].concat();
    assert!(from_json(&request).unwrap_err().to_string().contains("not UTF-8"));
}

#[test]
fn the_error_for_a_bare_string_does_not_grow_with_it() {
    let request = format!(r#" "{}""#, "x".repeat(1_000));
    assert!(from_json(request.as_bytes()).unwrap_err().to_string().len() < 100);
}

proptest! {
    #[test]
    fn a_damaged_request_never_yields_other_records_than_the_reference(
        at in any::<prop::sample::Index>(),
        byte in any::<u8>(),
    ) {
        let mut bytes = reference_protobuf();
        *at.get_mut(&mut bytes) = byte;
        let reference = ExportLogsServiceRequest::decode(&bytes[..]);
        if let (Ok(ours), Ok(reference)) = (lines(&bytes), reference) {
            let scopes = reference.resource_logs.iter().flat_map(|one| &one.scope_logs);
            prop_assert_eq!(ours.len(), scopes.map(|one| one.log_records.len()).sum::<usize>());
        }
    }
}
