//! What a verifier learns from a directory: new ends, retention and damage.

use std::fs;
use std::time::Duration;

use super::damage::KnownDamage;
use super::evidence::Evidence;
use super::fetch::PositionIndex;
use crate::batch::{Codec, Header};
use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::evidence::{Cursor, DamageKind, Request, Response};
use crate::outputs::kafka::wire::{Reader, Writer};
use crate::primitives::end::{End, EndKind};
use crate::primitives::ids::{InstanceId, Moment};
use crate::receiver::Options;
use crate::receiver::partition::{Partition, RollPolicy};
use crate::receiver::store::Store;
use crate::receiver::tests::batch_of;
use crate::storage::segments::{Deleted, layout};

/// Returns the response as a client decodes it.
fn ask(evidence: &Evidence, cursor: Cursor, damage: &mut KnownDamage) -> Response {
    let mut frame = Vec::new();
    let mut writer = Writer::frame(&mut frame);
    evidence.respond(&Request { since_ms: 0, cursor }, damage).encode(&mut writer);
    writer.finish(0).unwrap();

    let response = Response::decode(&mut Reader::new(&frame[4..])).unwrap();
    assert_eq!(response.error, ErrorCode::None);
    response
}

#[test]
fn each_end_is_served_once_across_pages_and_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options::new("127.0.0.1:0".parse().unwrap(), dir.path());
    let mut cursor = Cursor::default();
    let mut pages = 0;
    for counts in [0..5_000, 5_000..5_003, 0..0] {
        let mut store = Store::open(&options, Moment(0)).unwrap();
        for records in counts.clone() {
            let kind = if records % 2 == 0 { EndKind::Open } else { EndKind::Exact };
            let end = End::new(InstanceId([1; 16]), kind, &"n".repeat(200));
            store.append_ends(&[End { records, time_ms: Some(1), ..end }], Moment(0)).unwrap();
        }
        store.note_uptime();

        let mut served = Vec::new();
        let mut has_more = true;
        while has_more {
            let response = ask(&Evidence::new(dir.path()), cursor, &mut KnownDamage::default());
            assert_eq!(response.uptime.is_empty(), response.has_more);
            served.extend(response.ends.iter().map(|end| end.records));
            cursor = response.cursor;
            has_more = response.has_more;
            pages += 1;
        }
        served.sort_unstable();
        assert!(served.into_iter().eq(counts));
    }
    assert_eq!(pages, 4);
}

#[test]
fn the_list_of_deleted_records_is_served_when_it_has_changed() {
    let dir = tempfile::tempdir().unwrap();
    let evidence = Evidence::new(dir.path());
    let damage = &mut KnownDamage::default();
    let mut cursor = Cursor::default();
    for text in ["before 9\n", "before 10\n"] {
        assert_eq!(ask(&evidence, cursor, damage).deleted, None);

        fs::write(Deleted::path(dir.path()), text).unwrap();
        let response = ask(&evidence, cursor, damage);
        assert_eq!(response.deleted.as_deref(), Some(text));
        cursor = response.cursor;
    }
}

#[test]
fn a_reader_gets_past_damage_anywhere_and_learns_of_it() {
    let batch = batch_of(1, 0, 3, Codec::None);
    let size = batch.len() as u64;
    let policy = RollPolicy { segment_bytes: 2 * size, segment_age: Duration::MAX, durable: false };
    for damaged in 0..4 {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("app-0");
        let mut partition = Partition::new(dir.clone(), 0);
        for _ in 0..4 {
            partition.append(&batch, 3, &policy, Moment(0)).unwrap();
        }
        let name = layout::segment_name(damaged / 2 * 6);
        let start = damaged % 2 * size;
        let mut bytes = fs::read(dir.join(&name)).unwrap();
        bytes[start as usize + 70] ^= 1;
        fs::write(dir.join(&name), bytes).unwrap();
        fs::write(layout::torn_path(&dir.join(&name)), "tail").unwrap();

        // The second reader uses the positions that the first has left.
        let mut index = PositionIndex::default();
        for _reader in 0..2 {
            let mut offset = 0;
            let mut records = 0;
            while offset < 12 {
                let fetched = index.read(&dir, offset, 12, 1).unwrap();
                let header = Header::decode_unchecked(&fetched.records).unwrap();
                offset = header.base_offset as u64 + header.last_offset_delta as u64 + 1;
                records += header.record_count;
            }
            assert_eq!(records, 9);
        }

        let response = ask(&Evidence::new(root.path()), Cursor::default(), &mut index.damage);
        let found = response.damage.into_iter().map(|it| (it.kind, it.file, it.bytes));
        let kind = if damaged == 3 { DamageKind::Torn } else { DamageKind::Invalid };
        let skipped = (kind, format!("app-0/{name}"), start..start + size);
        let set_aside = (DamageKind::SetAside, format!("app-0/{name}.torn"), 0..4);
        assert_eq!(Vec::from_iter(found), [skipped, set_aside]);
    }
}
