//! The encoding of descriptors and their records, and its expansion.

use proptest::prelude::*;

use super::*;
use crate::primitives::ids::StreamId;
use crate::record::argument::Argument;
use crate::record::text::{POINT, Text};
use crate::record::value::{FieldsBuf, Value};
use crate::record::{Reader, Record, Severity};

const ORDER: Descriptor<'_> = Descriptor {
    dialect: Dialect::Rust,
    format: b"order {id}",
    arguments: 1,
    names: &["id", "user"],
    location: Location { file: b"a.rs", line: 7, function: b"" },
    flags: TYPED_LOCATION,
};
const ORDER_VALUES: [Argument<'_>; 2] = [Argument::Signed(-2), Argument::Text(b"ada")];

fn encode(descriptor: &Descriptor<'_>, values: &[Argument<'_>]) -> (SiteId, Vec<u8>) {
    let (kinds, raw): (Vec<_>, Vec<_>) = values.iter().map(|it| it.to_raw().unwrap()).unzip();
    let id = descriptor.register(&kinds).unwrap();
    let body = SiteBody::new(id, raw.as_slice()).unwrap();
    let (severity, stream) = (Severity::Info, StreamId(3));
    let record = Record { severity, stream, ticks: 5, key: None, attributes: &[], body }.encoded();
    let in_one_pass = |out: &mut [u8]| encode_record(out, severity, stream, 5, id, &raw[..]);
    let mut out = vec![0xaa; record.len()];
    assert_eq!(in_one_pass(&mut out[1..]), None);
    assert_eq!((in_one_pass(&mut out), &out), (Some(record.len()), &record));
    (id, record)
}

#[test]
fn golden_bytes() {
    let (id, record) = encode(&ORDER, &ORDER_VALUES);
    let descriptor = b"\0\0\x82\x02\0\0\0\0\0\x01\x01\x07\0\0\0\
        \x0a\0order {id}\x04\0a.rs\0\0\x03\x02\0id\x08\x04\0user";
    assert_eq!(id.encoded().unwrap(), descriptor);
    assert_eq!(record[16..18], id.index().to_le_bytes());
    assert_eq!(record[18..], *b"\xff\x02\xfe\xff\xff\xff\xff\xff\xff\xff\x03\0\0\0\0\0\0\0ada");
}

#[test]
fn only_typed_outputs_get_named_arguments_and_a_typed_location() {
    let (_, record) = encode(&ORDER, &ORDER_VALUES);
    let typed = r#"{"code.file.path":"a.rs","code.line.number":"7","id":-2,"user":"ada"}"#;
    for (sends_types, fields) in [(true, typed), (false, r#"{"user":"ada"}"#)] {
        let mut reader = Reader::new(None).with_sites(None, sends_types);
        let view = reader.read(&record).unwrap();
        assert_eq!((view.body, view.format), (&b"order -2"[..], Some(ORDER.format)));
        assert_eq!(format!("{:?}", view.fields()), fields);
    }
}

#[test]
fn recovery_uses_only_the_stored_table_and_survives_its_corruption() {
    let (id, mut record) = encode(&ORDER, &ORDER_VALUES);
    let read = |table: &[u8], record: &[u8]| {
        let mut reader = Reader::new(None).with_sites(Some(table.into()), true);
        reader.read(record).map(|view| view.body.to_vec()).ok()
    };
    assert_eq!(read(&[], &record), None);
    record[16..18].fill(0);
    let table = id.encoded().unwrap();
    assert_eq!(read(table, &record).unwrap(), b"order -2");
    (0..record.len()).for_each(|end| assert_eq!(read(table, &record[..end]), None));
    for at in 0..table.len() {
        assert_eq!(read(&table[..at], &record), None);
        for byte in (0..12).chain([63, 255]) {
            let text = read(&[&table[..at], &[byte], &table[at + 1..]].concat(), &record);
            assert!(text.is_none_or(|text| text.len() < 100));
        }
    }
}

#[test]
fn invalid_and_oversized_descriptors_are_not_registered() {
    for descriptor in [
        Descriptor { arguments: 3, ..ORDER },
        Descriptor { names: &["id", "logdrive.x"], ..ORDER },
        Descriptor { names: &["x"; VALUES_MAX + 1], ..ORDER },
        Descriptor { format: &[b'x'; DESCRIPTOR_BYTES_MAX], ..ORDER },
    ] {
        assert_eq!(descriptor.register(&vec![Kind::Null; descriptor.names.len()]), None);
    }
}

#[test]
fn the_largest_expansion_is_within_its_bound() {
    let format = "{:.99}".repeat(VALUES_MAX) + &"x".repeat(1500);
    let names = Vec::from_iter((0..VALUES_MAX).map(|at| at.to_string()));
    let names = &Vec::from_iter(names.iter().map(String::as_str));
    let largest = Descriptor { format: format.as_bytes(), arguments: VALUES_MAX, names, ..ORDER };
    let (_, record) = encode(&largest, &[Argument::Float(f64::MIN); VALUES_MAX]);
    let mut reader = Reader::new(None).with_sites(None, true);
    let view = reader.read(&record).unwrap();
    let bytes = view.body.len() + view.encoded_attributes().len() + format.len();
    assert!(bytes <= expanded_bytes_max(record.len()));
}

proptest! {
    #[test]
    fn every_kind_keeps_its_value(word: u64, real in -1e300..1e300, bytes: Vec<u8>) {
        let mut members = FieldsBuf::default();
        members.push("", Value::Bytes(&bytes));
        let (values, expected): (Vec<_>, Vec<_>) = [
            (Argument::Text(&bytes), Value::String(&bytes)),
            (Argument::Null, Value::Null),
            (Argument::Bool(word % 2 == 1), Value::Bool(word % 2 == 1)),
            (Argument::Array(members.fields()), Value::Array(members.fields())),
            (Argument::Signed(word.cast_signed()), Value::Signed(word.cast_signed())),
            (Argument::Unsigned(word), Value::Unsigned(word)),
            (Argument::Bytes(&bytes), Value::Bytes(&bytes)),
            (Argument::Float(real), Value::Double(real)),
            (Argument::Float32(0.1), Value::Double(0.1)),
            (Argument::Char(b'x'), Value::String(b"x")),
            (Argument::Map(members.fields()), Value::Map(members.fields())),
        ].into_iter().unzip();
        let (dialect, location) = (Dialect::Message, Location::NONE);
        let names = &["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k"];
        let (_, record) = encode(&Descriptor { dialect, names, location, ..ORDER }, &values);
        let mut reader = Reader::new(None).with_sites(None, true);
        let view = reader.read(&record).unwrap();
        prop_assert_eq!(view.body, &bytes);
        prop_assert_eq!(Vec::from_iter(view.fields().map(|(_, value)| value)), expected);
    }

    #[test]
    fn fixed_precision_matches_the_standard_library(digits: i64, cut in 0..64, scale in 0..90) {
        // Division by a small power of two produces ties.
        for scale in [scale, scale % 8] {
            let number = (digits >> cut) as f64 / 2_f64.powi(scale);
            for precision in 0..=10 {
                let (format, mut text) = (format!("{{:.{precision}}}"), Text::default());
                let descriptor = Descriptor { format: format.as_bytes(), ..ORDER };
                let made = descriptor.write_message(&[Argument::Float(number)], POINT, &mut text);
                prop_assert_eq!(made.unwrap(), format!("{number:.precision$}").into_bytes());
            }
        }
    }
}

#[test]
fn the_cache_notices_every_change_at_one_address() {
    let mut format = *b"cached %d";
    let (here, there) = (Location::NONE, Location { file: b"a.c", ..Location::NONE });
    for (last, dialect, kinds, location) in [
        (b'd', Dialect::Printf, &[Kind::Signed][..], here),
        (b'x', Dialect::Printf, &[Kind::Signed], here),
        (b'x', Dialect::Holes, &[Kind::Signed], here),
        (b'x', Dialect::Holes, &[Kind::Unsigned], here),
        (b'x', Dialect::Holes, &[Kind::Unsigned, Kind::Text], here),
        (b'x', Dialect::Holes, &[Kind::Unsigned], here),
        (b'x', Dialect::Holes, &[Kind::Unsigned], there),
    ] {
        format[8] = last;
        let (arguments, names) = (kinds.len(), &["", ""][..kinds.len()]);
        let site = Descriptor { dialect, format: &format, arguments, names, location, flags: 0 };
        let id = site.register_dynamic(kinds).unwrap();
        assert_eq!(Some(id), site.register(kinds));
        assert!(site.is_registered_as(id, kinds));
    }
}
