//! A blocked queue keeps only its own bytes in the spool.

use super::*;
use crate::storage::spool::format::DATA_START;

use crate::storage::spool::format::{COMMITTED, u64_at};

/// Four sealed segments, each with two blocked records, three delivered and two dropped ones.
fn sparse() -> (tempfile::TempDir, Writer, Reader) {
    let dir = private_dir().unwrap();
    let (mut writer, mut reader) = create(dir.path(), INSTANCE, &options(8)).unwrap();
    reader.configure(Queueing::ByTopic, true);
    for first in (0..28).step_by(7) {
        commit_to(&mut writer, ("blocked", -1), &[], &[(2, 5_000)]).unwrap();
        commit(&mut writer, &[], &[(3, 26_000), (2, 26_000)]).unwrap();
        writer.publish();
        reader.index();
        reader.resolve_records(&queue("app-logs"), 0..first + 5, Resolution::Delivered);
        reader.resolve_records(&queue("app-logs"), 0..28, Resolution::Dropped(DropReason::Quota));
    }
    writer.close();
    reader.index();
    (dir, writer, reader)
}

fn compacted() -> tempfile::TempDir {
    let (dir, _writer, mut reader) = sparse();
    assert!(reader.compactor().compact(true, None, thin));
    assert_eq!(segment_files(dir.path()), [segment::segment_name(1)]);
    dir
}

const BLOCKED: [u64; 8] = [0, 1, 7, 8, 14, 15, 21, 22];

#[test]
fn a_blocked_topic_survives_any_amount_of_other_traffic() {
    for (store, partition) in [(StoreKind::Mapped, -1), (StoreKind::File, MIXED_KEYS)] {
        let dir = private_dir().unwrap();
        let options = Options { store: Some(store), ..options(4) };
        let (mut writer, mut reader) = create(dir.path(), INSTANCE, &options).unwrap();
        let mut blocked = Vec::new();
        for _ in 0..100 {
            // With mixed keys, one record of each frame is blocked.
            let first = writer.next_record();
            blocked.push(first);
            let batches = [(1, 100), (299, 30_000), (300, 30_000)];
            let batches = if partition == -1 { &batches[..2] } else { &batches[2..] };
            commit_to(&mut writer, ("t", partition), &[], batches).unwrap();
            writer.publish();
            reader.index();
            reader.resolve_records(&queue("t"), first + 1..first + 300, Resolution::Delivered);
            while reader.is_crowded() && reader.compactor().compact(true, None, thin) {}
        }
        let crashed = copy_dir(dir.path());
        for reader in [&mut reader, &mut recover(crashed.path(), &options).unwrap().reader] {
            assert_eq!(unresolved(reader, &queue("t")), blocked);
            assert_eq!((reader.totals().delivered, reader.totals().damaged), (29_900, 0));
        }
    }
}

#[test]
fn compaction_changes_no_count_and_reports_nothing_again() {
    let (dir, _writer, mut reader) = sparse();
    let (totals, held) = (reader.totals(), reader.next().unwrap());
    let entry = reader.find(&queue("blocked"), 21).unwrap().unwrap();
    reader.take_batch_changes();
    assert!(!reader.compactor().compact(false, None, thin), "records were resolved a moment ago");
    assert!(reader.compactor().compact(false, None, thin));
    assert!(!reader.compactor().compact(true, Some(1), thin), "nothing is left to gain");
    assert_eq!(reader.totals(), totals);
    assert_eq!((reader.take_batch_changes(), reader.take_adopted_losses().count()), (vec![], 0));
    assert_eq!(held.body(), body(0, 5_000));
    assert_eq!(reader.load(&queue("blocked"), &entry).unwrap().unwrap().records(), 21..23);
    let crashed = copy_dir(dir.path());
    let mut adopter = recover(crashed.path(), &options(8)).unwrap();
    assert_eq!((adopter.next_record, adopter.next_group, adopter.report.segments), (28, 8, 1));
    assert_eq!(unresolved(&mut adopter.reader, &queue("blocked")), BLOCKED);
    assert_eq!(adopter.reader.totals(), totals);
    let lost = adopter.reader.take_adopted_losses().map(|loss| loss.records);
    assert_eq!(Vec::from_iter(lost), [5..7, 12..14, 19..21, 26..28]);
    assert_eq!(commit(&mut adopter.writer, &[], &[(1, 10)]).unwrap().segment, 5);
}

#[test]
fn one_compaction_reads_a_bounded_number_of_segments() {
    let dir = private_dir().unwrap();
    let (mut writer, mut reader) = create(dir.path(), INSTANCE, &options(20)).unwrap();
    commit_to(&mut writer, ("blocked", -1), &[], &[(1, 10)]).unwrap();
    (0..12).for_each(|_| _ = commit(&mut writer, &[], &[(1, 50_000)]).unwrap());
    writer.close();
    reader.index();
    reader.resolve_records(&queue("app-logs"), 0..13, Resolution::Delivered);
    for files in [5, 1] {
        assert!(reader.compact_sparse());
        assert_eq!(segment_files(dir.path()).len(), files);
    }
}

#[test]
fn a_frame_that_became_corrupt_is_not_copied_under_a_new_checksum() {
    let (dir, _writer, mut reader) = sparse();
    let at = reader.find(&queue("blocked"), 7).unwrap().unwrap().extent().start;
    edit(&dir.path().join(segment::segment_name(2)), |bytes| bytes[at + 200] ^= 1);
    assert!(reader.compactor().compact(true, None, thin));
    assert_eq!(unresolved(&mut reader, &queue("blocked")), [0, 1, 14, 15, 21, 22]);
    assert_eq!(reader.totals().damaged, 2);
}

#[test]
fn a_copy_that_cannot_be_written_changes_nothing() {
    let (dir, _writer, mut reader) = sparse();
    fs::create_dir(dir.path().join(relocate::COPY_FILE)).unwrap();
    assert!(!reader.compactor().compact(true, None, thin));
    assert!(reader.take_error().is_some());
    assert_eq!(segment_files(dir.path()).len(), 4);
    assert_eq!(unresolved(&mut reader, &queue("blocked")), BLOCKED);
}

#[test]
fn a_flipped_bit_in_a_compacted_segment_costs_one_frame_or_the_summary() {
    let pristine = compacted();
    let bytes = fs::read(pristine.path().join(segment::segment_name(1))).unwrap();
    let summary = u64_at(&bytes, 56) as usize;
    for at in (0..COMMITTED + 8).chain((DATA_START..bytes.len()).step_by(97)) {
        let dir = copy_dir(pristine.path());
        edit(&dir.path().join(segment::segment_name(1)), |bytes| bytes[at] ^= 4);
        let Recovered { mut reader, report, .. } = recover(dir.path(), &options(8)).unwrap();
        let (found, totals) = (unresolved(&mut reader, &queue("blocked")), reader.totals());
        assert_conserved(&reader);
        if at >= summary {
            // The outcomes are lost, which must not look like success.
            assert_eq!((&found[..], totals.delivered, totals.damaged), (&BLOCKED[..], 0, 15));
            assert!(report.tail_unknown, "at {at}");
        } else {
            assert_eq!((totals.delivered, found.len() as u64 + totals.damaged), (12, 8), "at {at}");
            assert!(totals.damaged <= if at < DATA_START { 0 } else { 2 }, "at {at}");
        }
    }
}

/// The checksums were computed from the layouts in `spool::format` with Python.
#[test]
fn golden_summary() {
    let (dir, _writer, mut reader) = sparse();
    reader.resolve_records(&queue("blocked"), 7..28, Resolution::Delivered);
    assert!(reader.compactor().compact(true, None, thin));
    let bytes = fs::read(dir.path().join(segment::segment_name(1))).unwrap();
    let start = DATA_START + 5376;
    assert_eq!([40, 48, 56].map(|at| u64_at(&bytes, at) as usize), [bytes.len(), 4, start]);
    let summary = &bytes[start..];
    assert_eq!((summary.len(), &summary[4..12]), (4 + 1768 + 16, &b"LDLEDGR1"[..]));
    let words: Vec<u64> = summary[36..].chunks(8).map(|word| u64_at(word, 0)).collect();
    assert_eq!(words[..12], [0, 1, 8, 28, 12, 18, 0, 0, 0, 0, 0, 8]);
    assert_eq!(words[25..38], [5, 7, 2, 12, 14, 2, 19, 21, 2, 26, 28, 2, 0]);
    assert_eq!(words[217..], [0, 2]);
    assert_eq!(format::u32_at(summary, 0), 0xe511_9bd8);
}
