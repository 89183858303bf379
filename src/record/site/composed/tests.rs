//! Tests of registration, and of composed descriptors in a damaged table.

use fastrand::Rng;

use super::sample::Sample;
use super::*;
use crate::primitives::ids::StreamId;
use crate::record::site::{PackedBody, Raw, SiteBody};
use crate::record::width::Padding;
use crate::record::{Body, Reader, Record, Severity};

const EMPTY: Composed<'_> =
    Composed { kinds: &[], message: &[], end: None, attributes: &[], template: b"", flags: 0 };

#[test]
fn golden_bytes() {
    let width = Width { min: 3, max: 5, padding: Padding::After };
    let composed = Composed {
        kinds: &[Kind::Text],
        message: &[Part::Text(b"at "), Part::Value(0, width)],
        end: Some(b"\n"),
        attributes: &[Attribute { name: "logger", parts: &[Part::Text(b"db")] }],
        ..EMPTY
    };
    let expected: &[u8] = b"\0\0\x81\x01\0\0\0\0\x07\0\0\0\0\0\0\0\0\0\0\0\0\x08\0\0\x02\0db\
        \x0d\0\x01\x03\0at \x03\0\x03\0\x05\0\x01\
        \x23\0\x06\0logger\x05\0\x01\x02\0db\x0c\0logdrive.end\x04\0\x01\x01\0\n\x27\0\0\0\x01";
    assert_eq!(composed.register().unwrap().encoded().unwrap(), expected);
}

#[test]
fn invalid_and_oversized_descriptors_are_refused() {
    let frames = Part::Recurring(RecurringText::register(&[b'x'; 8 << 10]).unwrap());
    let padded = Part::Value(0, Width { min: 1, ..Width::ANY });
    let refused = [
        Composed { message: &[Part::Value(0, Width::ANY)], ..EMPTY },
        Composed { kinds: &[Kind::Float], message: &[Part::Value(0, Width::ANY)], ..EMPTY },
        Composed { kinds: &[Kind::Bool], message: &[padded], ..EMPTY },
        Composed { kinds: &[Kind::Text; VALUES_MAX + 1], ..EMPTY },
        Composed { end: Some(b"secret"), ..EMPTY },
        Composed { attributes: &[Attribute { name: "logdrive.line", parts: &[] }], ..EMPTY },
        Composed {
            attributes: &[Attribute { name: "a", parts: &[Part::Value(99, Width::ANY)] }],
            ..EMPTY
        },
        Composed { message: &[Part::Text(&[b'x'; DESCRIPTOR_BYTES_MAX])], ..EMPTY },
        Composed { message: &[frames; 17], ..EMPTY },
    ];
    for (at, composed) in refused.iter().enumerate() {
        assert_eq!(composed.register(), None, "{at}");
    }
    assert!(Composed { message: &[frames; 16], ..EMPTY }.register().is_some());
    assert_eq!(RecurringText::register(&vec![0; TEXT_BYTES_MAX + 1]), None);
}

#[test]
fn only_the_number_of_a_text_restores_one() {
    let text = RecurringText::register(b"frames").unwrap();
    assert_eq!(RecurringText::register(b"frames"), Some(text));
    assert_eq!(RecurringText::from_bits(text.to_bits()), Some(text));
    let descriptor = u64::from(EMPTY.register().unwrap().index()) + 1;
    for bits in [0, descriptor, u64::MAX, text.to_bits() + (1 << 16)] {
        assert_eq!(RecurringText::from_bits(bits), None);
    }
}

#[test]
fn a_full_quota_refuses_only_new_entries() {
    let quota = Quota::new(40);
    let entry = |number| {
        let shape = SiteId::without_index(Dialect::Holes, &[], 0);
        let mut bytes = [0; 32];
        head(&[number], &[], 0).encode(shape, TEXT_DIALECT, &[], &mut &mut bytes[..]).unwrap();
        bytes
    };
    let first = quota.intern(&entry(1));
    assert!(first.is_some());
    assert_eq!(quota.intern(&entry(2)), None);
    assert_eq!(quota.intern(&entry(1)), first);
}

fn encoded(body: impl Body) -> Vec<u8> {
    let (severity, stream) = (Severity::Info, StreamId(0));
    Record { severity, stream, ticks: 0, key: None, attributes: &[], body }.encoded()
}

#[test]
fn packed_values_must_match_their_descriptor() {
    let id = Composed { kinds: &[Kind::Text, Kind::Signed], ..EMPTY }.register().unwrap();
    let packed = b"\x02\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0abc";
    let room = &mut [Raw::Word(0); 2];
    let body = PackedBody::new(id, &packed[..18], 5).unwrap();
    assert!(body.unpack(&mut room[..1]).is_none());
    let values = body.unpack(room).unwrap();
    assert!(matches!(values, [Raw::Bytes(b"ab"), Raw::Word(7)]));
    assert_eq!(encoded(body), encoded(SiteBody::new(id, values).unwrap().with_time(Some(5))));
    assert!((0..18).chain([19]).all(|length| PackedBody::new(id, &packed[..length], 5).is_none()));
}

#[test]
fn a_damaged_descriptor_causes_no_panic_and_no_oversized_record() {
    let rng = &mut Rng::with_seed(1);
    let mut readable = 0;
    for number in 0..100 {
        let sample = Sample::new(number, true);
        let values = sample.values(rng, 3);
        let raw = values.raw();
        let body = SiteBody::new(sample.id, &raw[..]).unwrap();
        let (severity, stream) = (Severity::Info, StreamId(0));
        let mut record =
            Record { severity, stream, ticks: 0, key: None, attributes: &[], body }.encoded();
        // The descriptor moves to index 0.
        record[16..18].fill(0);
        for _ in 0..20 {
            let mut table = sample.id.encoded().unwrap().to_vec();
            let at = rng.usize(2..table.len());
            table[at] = rng.u8(..) >> rng.u8(..8);
            let mut reader = Reader::default().with_sites(Some(table.into()), true);
            if let Ok(view) = reader.read(&record) {
                assert!(view.body.len() < 256 << 10);
                readable += 1;
            }
        }
    }
    assert!((200..1600).contains(&readable), "{readable}");
}
