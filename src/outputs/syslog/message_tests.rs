//! Tests of the message encoder.

#![cfg(test)]

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::message::Format;
use crate::batch::{Builder, Compressor, Record};
use crate::outputs::transmit::TransmitBatch;
use crate::primitives::ids::{BatchIdentity, InstanceId};
use crate::primitives::names::SYSLOG_HEADER;

const START: &str = "<14>1 2026-12-22T17:30:35.123Z web1 shop - - ";

fn octets() -> Format {
    Format { is_bsd: false, ends_lines: false, facility: 1, host: "web1".into(), bytes_max: 1024 }
}

/// Encodes one record, and returns its syslog messages without their framing.
fn messages(format: &Format, text: &str, headers: &[(&str, &[u8])]) -> Vec<String> {
    let (mut builder, mut body) = (Builder::default(), Vec::new());
    let headers = headers.iter().map(|(name, value)| (name.as_bytes(), Some(*value)));
    let value = Some(text.as_bytes());
    builder.push(&Record { timestamp_ms: 1_797_960_635_123, key: None, value, headers });
    let identity =
        BatchIdentity { instance: InstanceId([7; 16]), batch: 0, first_record: 0, record_count: 1 };
    let header = builder.seal(&identity, &mut Compressor::none(), &mut body).unwrap().header;
    let batch = TransmitBatch { token: 1, header, body_bytes: body.len() as u32 };
    let framed = String::from_utf8(format.encode("shop", &batch, &body).unwrap()).unwrap();
    if format.ends_lines {
        return framed.strip_suffix('\n').unwrap().split('\n').map(str::to_owned).collect();
    }
    let (mut rest, mut messages) = (framed.as_str(), Vec::new());
    while let Some((length, frame)) = rest.split_once(' ') {
        let message;
        (message, rest) = frame.split_at(length.parse().unwrap());
        messages.push(message.to_owned());
    }
    messages
}

#[test]
fn attributes_become_valid_structured_data_and_never_header_fields() {
    let long = "n".repeat(30);
    let (first, second) = (format!("{long}.a1"), format!("{long}.a2"));
    let headers: &[(&str, &[u8])] = &[
        ("host", b"/a\"b]\\"),
        ("two words", b"caf\xe9"),
        ("", b""),
        (&first, b"1"),
        (&second, b"2"),
        ("logdrive.x", b"reserved"),
    ];
    let data = format!(r#"host="/a\"b\]\\" two_words="caf�" _="" {long}.a="1" {long}_2="2""#);
    assert_eq!(
        messages(&octets(), "a\nb", headers),
        [format!("{START}[logdrive@32473 {data}] a\nb")]
    );
    assert_eq!(
        messages(&octets(), "a", &[("severity", b"WARN"), ("time_ns", b"1797960635123456789")]),
        ["<12>1 2026-12-22T17:30:35.123456Z web1 shop - - - a"]
    );
}

#[test]
fn newline_framing_escapes_line_endings() {
    let format = Format { is_bsd: true, ends_lines: true, facility: 16, ..octets() };
    assert_eq!(
        messages(&format, "one\ntwo\r\0", &[("severity", b"FATAL"), ("a", b"x\ny")]),
        ["<130>Dec 22 17:30:35 web1 shop: one#012two#015#000 a=\"x#012y\""]
    );
}

#[test]
fn a_relayed_header_is_sanitized_and_converted_to_rfc3164() {
    let headers: &[(&str, &[u8])] =
        &[(SYSLOG_HEADER, b"85 2026-01-02T03:04:05+02:00 db\n7 - 4711 m"), ("msgid", b"m")];
    assert_eq!(
        messages(&Format { is_bsd: true, ..octets() }, "su: a", headers),
        ["<85>Jan  2 03:04:05 db_7 shop[4711]: su: a msgid=\"m\""]
    );
}

#[test]
fn the_first_part_has_the_text_and_the_short_attributes() {
    let parts = messages(&octets(), "failed", &[("stack", &[b'x'; 3_000]), ("order", b"7")]);
    assert!(parts[0].ends_with("] failed") && parts[0].contains(" order=\"7\""), "{parts:?}");
}

#[test]
fn the_longest_header_leaves_room_for_content() {
    let (field, id) = ("f".repeat(300), "i".repeat(64));
    let header = format!("191 {} {field} {field} {field} {field} {id}", "1".repeat(35));
    let (name, value) = (format!("{id}.{field}"), "😀".repeat(500));
    let parts = messages(
        &octets(),
        &value,
        &[(SYSLOG_HEADER, header.as_bytes()), (&name, value.as_bytes())],
    );
    assert!(parts.iter().all(|part| part.starts_with("<191>") && part.len() <= 1024));
    assert_eq!(parts.concat().matches('😀').count(), 1_000);
}

proptest! {
    #[test]
    fn parts_fit_the_limit_and_add_up_to_the_record(
        text in ("[a \n\té😀\\]]{1,4}", 0..1_500_usize),
        values in prop::collection::vec(("[a\né😀\\]]{1,3}", 0..400_usize), 0..6),
    ) {
        let text = text.0.repeat(text.1);
        let values: BTreeMap<_, _> =
            (0..).zip(values).map(|(at, (unit, n))| (format!("k{at}"), unit.repeat(n))).collect();
        let headers: Vec<_> = values.iter().map(|(name, it)| (&**name, it.as_bytes())).collect();
        for format in [Format { is_bsd: true, ends_lines: true, ..octets() }, octets()] {
            for part in messages(&format, &text, &headers) {
                prop_assert!(part.replace(['\n', '\t'], "#012").len() <= format.bytes_max);
            }
        }
        let parts = messages(&octets(), &text, &headers);
        let (mut joined, mut found) = (String::new(), BTreeMap::<String, String>::new());
        for (number, part) in (1..).zip(&parts) {
            let content = part.strip_prefix(START).unwrap();
            let marker = format!(" part=\"{number}\" parts=\"{}\"]", parts.len());
            prop_assert_eq!(content.contains(&marker), parts.len() > 1);
            let (data, text) = content.split_once("\"] ").or(content.split_once("- ")).unwrap();
            joined.push_str(text);
            let data = data.split("[logdrive@32473 ").skip(1).flat_map(|it| it.split("\" "));
            for (name, value) in data.map(|pair| pair.split_once("=\"").unwrap()) {
                found.entry(name.to_owned()).or_default().push_str(&value.replace("\\]", "]"));
            }
        }
        prop_assert_eq!((joined, found), (text, values));
    }
}
