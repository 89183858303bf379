//! Recovery from flipped bits and from truncated, zeroed, swapped, copied and foreign files. It
//! must not panic, and must find every frame whose bytes are unchanged.

use super::*;
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// A stored batch's first record, record count, file and byte range.
type Stored = (u64, u32, PathBuf, std::ops::Range<usize>);

fn filled() -> (tempfile::TempDir, Vec<Stored>) {
    let dir = private_dir().unwrap();
    let (mut writer, mut reader) = create(dir.path(), INSTANCE, &options(8)).unwrap();
    for _ in 0..15 {
        commit(&mut writer, &[position(1, 5)], &[(3, 9_000), (2, 9_000)]).unwrap();
    }
    writer.publish();
    let stored = drain(&mut reader)
        .iter()
        .map(|frame| {
            let (segment, start) = (frame.segment().address.segment, frame.offset());
            let end = start + usize::try_from(frame.bytes()).unwrap();
            let path = PathBuf::from(segment::segment_name(segment));
            (frame.first_record(), frame.record_count(), path, start..end)
        })
        .collect();
    assert_eq!(segment_files(dir.path()).len(), 5);
    (dir, stored)
}

/// Recovers the spool and delivers everything. Returns the first record number of each batch, the
/// final totals and the recovery report.
fn salvage(dir: &Path) -> (BTreeSet<u64>, Totals, Report) {
    let mut recovered = recover(dir, &options(8)).unwrap();
    let mut found = BTreeSet::new();
    while let Some(frame) = recovered.reader.next() {
        assert!(found.insert(check(&frame).0), "handed out twice");
        recovered.reader.resolve(&frame, Resolution::Delivered);
        assert_conserved(&recovered.reader);
    }
    assert!(recovered.reader.is_drained());
    // A commit after recovery may fail, but must not panic.
    commit(&mut recovered.writer, &[], &[(1, 60_000)]).ok();
    (found, recovered.reader.totals(), recovered.report)
}

#[derive(Clone, Debug)]
enum Harm {
    Flip(prop::sample::Index, u8),
    Zero(prop::sample::Index, usize),
    Cut(prop::sample::Index),
}

fn harm() -> impl Strategy<Value = Harm> {
    let index = any::<prop::sample::Index>;
    prop_oneof![
        4 => (index(), 0u8..8).prop_map(|(at, bit)| Harm::Flip(at, bit)),
        2 => (index(), 1usize..9_000).prop_map(|(at, bytes)| Harm::Zero(at, bytes)),
        1 => index().prop_map(Harm::Cut),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(150))]
    #[test]
    fn untouched_frames_are_all_found(
        harms in prop::collection::vec((any::<prop::sample::Index>(), harm()), 1..6),
    ) {
        let (dir, stored) = filled();
        let files = segment_files(dir.path());
        let mut touched: Vec<(PathBuf, std::ops::Range<usize>)> = Vec::new();
        for (file, harm) in harms {
            let name = &files[file.index(files.len())];
            let path = dir.path().join(name);
            let mut bytes = fs::read(&path).unwrap();
            if bytes.is_empty() {
                continue;
            }
            let range = match harm {
                Harm::Flip(at, bit) => {
                    let at = at.index(bytes.len());
                    bytes[at] ^= 1 << bit;
                    at..at + 1
                }
                Harm::Zero(at, count) => {
                    let at = at.index(bytes.len());
                    let end = (at + count).min(bytes.len());
                    bytes[at..end].fill(0);
                    at..end
                }
                Harm::Cut(at) => {
                    let at = at.index(bytes.len());
                    bytes.truncate(at);
                    at..usize::MAX
                }
            };
            fs::write(&path, bytes).unwrap();
            touched.push((PathBuf::from(name), range));
        }
        let hit = |path: &PathBuf, bytes: &std::ops::Range<usize>| {
            touched.iter().any(|(p, r)| p == path && r.start < bytes.end && bytes.start < r.end)
        };
        let (found, totals, _) = salvage(dir.path());
        for (first_record, _, path, bytes) in &stored {
            let must_be_found = !hit(path, bytes);
            let is_found = found.contains(first_record);
            prop_assert!(!must_be_found || is_found, "{first_record} {touched:?}");
        }
        let records: u64 =
            stored.iter().filter(|s| found.contains(&s.0)).map(|s| u64::from(s.1)).sum();
        prop_assert_eq!(totals.delivered, records);
    }
}

#[test]
fn slow_a_single_flip_anywhere_in_the_first_page_loses_nothing() {
    let (pristine, stored) = filled();
    for file in segment_files(pristine.path()) {
        for at in (0..160).chain([4095]) {
            let dir = copy_dir(pristine.path());
            let path = dir.path().join(&file);
            let mut bytes = fs::read(&path).unwrap();
            bytes[at] ^= 0x40;
            fs::write(&path, bytes).unwrap();
            let (found, totals, report) = salvage(dir.path());
            assert_eq!(found.len(), stored.len(), "{file} at {at}: {report:?}");
            assert_eq!(totals.damaged, 0);
        }
    }
}

#[test]
fn a_damaged_range_is_reported_and_quarantined() {
    let (dir, stored) = filled();
    let (first_record, records, file, range) = stored[7].clone();
    let path = dir.path().join(file);
    let mut bytes = fs::read(&path).unwrap();
    bytes[range.start + 300] ^= 1;
    fs::write(&path, &bytes).unwrap();
    let mut recovered = recover(dir.path(), &options(8)).unwrap();
    assert_eq!(drain(&mut recovered.reader).len(), 29);
    let damages: Vec<Damage> = std::iter::from_fn(|| recovered.reader.take_damage()).collect();
    let as_u64 = range.start as u64..range.end as u64;
    assert_eq!(damages.len(), 2);
    assert_eq!((&damages[0].bytes, &damages[0].records), (&as_u64, &(0..0)));
    assert_eq!(damages[1].records, first_record..first_record + u64::from(records));
    assert_eq!(recovered.reader.totals().damaged, u64::from(records));
    let kept = format!("{:020}-{}.bytes", damages[0].segment, range.start);
    let kept = fs::read(dir.path().join(quarantine::QUARANTINE_DIR).join(kept)).unwrap();
    assert_eq!(kept, bytes[range]);
}

#[test]
fn a_missing_segment_is_a_range_of_damaged_records() {
    let (dir, _) = filled();
    fs::remove_file(dir.path().join(segment::segment_name(2))).unwrap();
    let (found, totals, report) = salvage(dir.path());
    assert_eq!(found.len(), 24);
    assert_eq!((totals.damaged, totals.delivered), (15, 60));
    assert!(!report.tail_unknown);
}

#[test]
fn a_segment_removed_before_indexing_is_counted_and_reported() {
    let (dir, _) = filled();
    let mut recovered = recover(dir.path(), &options(8)).unwrap();
    assert!(recovered.reader.next().is_some());
    fs::remove_file(dir.path().join(segment::segment_name(3))).unwrap();
    assert_eq!(drain(&mut recovered.reader).len(), 23);
    assert_eq!(recovered.reader.totals().damaged, 15);
    assert!(matches!(recovered.reader.take_error(), Some(SpoolError::Io { action: "open", .. })));
    let damage = recovered.reader.take_damage().unwrap();
    assert_eq!((damage.bytes, damage.records), (0..0, 30..45));
    assert_conserved(&recovered.reader);
    recovered.reader.release_all().unwrap();
    let mut adopter = recover(dir.path(), &options(8)).unwrap().reader;
    let lost = Loss { instance: INSTANCE, records: 30..45, cause: Cause::Damaged };
    assert_eq!(adopter.take_adopted_losses().next(), Some(lost));
}

#[test]
fn a_file_that_is_cut_or_removed_after_it_was_indexed_costs_only_its_missing_frames() {
    for (is_removed, is_loaded) in [(false, false), (false, true), (true, false), (true, true)] {
        let (dir, stored) = filled();
        let mut reader = recover(dir.path(), &options(8)).unwrap().reader;
        while reader.index() {}
        let path = dir.path().join(&stored[7].2);
        let file = fs::File::options().write(true).open(&path).unwrap();
        file.set_len(stored[7].3.end as u64).unwrap();
        if is_removed {
            fs::remove_file(path).unwrap();
        }
        if is_loaded {
            let missing = if is_removed { 15 } else { 10 };
            assert_eq!(unresolved(&mut reader, &queue("app-logs")).len(), 75 - missing);
            assert_eq!(reader.totals().damaged, missing as u64);
        }
        // Eviction does not load frames.
        reader.resolve_records(&queue("app-logs"), 0..75, Resolution::Dropped(DropReason::Quota));
        assert!(reader.is_drained());
        assert_conserved(&reader);
    }
}

#[test]
fn a_partly_created_ledger_is_not_reported_as_damage() {
    for blank in [0, 4096] {
        let (dir, _) = filled();
        fs::write(dir.path().join(ledger::LEDGER_FILE), vec![0; blank]).unwrap();
        let (found, _, report) = salvage(dir.path());
        assert_eq!((found.len(), report.set_aside.len()), (30, 0));
    }
}

#[test]
fn a_spool_whose_directory_is_moved_releases_what_is_delivered() {
    let (dir, other) = (private_dir().unwrap(), private_dir().unwrap());
    let (mut writer, mut reader) = create(dir.path(), INSTANCE, &options(3)).unwrap();
    while commit(&mut writer, &[], &[(3, 60_000)]).is_ok() {}
    fs::rename(dir.path(), other.path().join("moved")).unwrap();
    writer.publish();
    for frame in drain(&mut reader) {
        reader.resolve(&frame, Resolution::Delivered);
    }
    let room = commit(&mut writer, &[], &[(3, 60_000)]);
    assert!(room.is_ok(), "none again, not even in memory: {room:?}, {:?}", reader.take_error());
    assert_conserved(&reader);
}

#[test]
fn a_damaged_tail_is_reported_as_unknown() {
    let (dir, stored) = filled();
    let (_, _, file, range) = stored.last().unwrap().clone();
    let path = dir.path().join(file);
    let mut bytes = fs::read(&path).unwrap();
    bytes[range.start + 300] ^= 1;
    fs::write(&path, bytes).unwrap();
    let (found, totals, report) = salvage(dir.path());
    assert_eq!(found.len(), 29);
    assert!(report.tail_unknown);
    assert_eq!(totals.damaged, 2, "its group's header tells how many");
}

#[test]
fn swapped_names_are_corrected_and_duplicate_and_foreign_files_are_quarantined() {
    let (dir, stored) = filled();
    let path = |number| dir.path().join(segment::segment_name(number));
    fs::copy(path(3), path(9)).unwrap();
    fs::copy(path(5), path(0)).unwrap();
    fs::rename(path(1), dir.path().join("x.seg")).unwrap();
    fs::rename(path(4), path(1)).unwrap();
    fs::rename(dir.path().join("x.seg"), path(4)).unwrap();
    fs::write(path(11), vec![0x77; 100_000]).unwrap();
    fs::write(path(12), b"").unwrap();
    fs::write(dir.path().join("notes.seg"), b"hello").unwrap();
    fs::create_dir(path(13)).unwrap();
    let other = private_dir().unwrap();
    let (mut writer, _reader) = create(other.path(), InstanceId([1; 16]), &options(2)).unwrap();
    commit(&mut writer, &[], &[(1, 10)]).unwrap();
    fs::copy(other.path().join(segment::segment_name(1)), path(14)).unwrap();
    fs::write(dir.path().join("unrelated.txt"), b"not ours to judge").unwrap();

    let (found, totals, report) = salvage(dir.path());
    assert_eq!(found.len(), stored.len());
    assert_eq!(totals.damaged, 0);
    let reasons: BTreeSet<String> =
        report.set_aside.iter().map(|aside| aside.reason.to_string()).collect();
    assert_eq!(report.set_aside.len(), 7, "{reasons:?}");
    assert!(report.set_aside.iter().all(|aside| aside.path.exists()));
    assert!(reasons.contains(&SetAsideReason::Duplicate(3).to_string()), "{reasons:?}");
    let copy = dir.path().join(quarantine::QUARANTINE_DIR).join(segment::segment_name(0));
    assert!(copy.exists(), "of two equals the one with the right name is kept");
    let foreign = SetAsideReason::OtherInstance(InstanceId([1; 16])).to_string();
    assert!(reasons.contains(&foreign), "{reasons:?}");
    assert!(dir.path().join("unrelated.txt").exists());
}

/// Overwrites the first `bytes` of segment `to` in `dir` with those of segment `from` in
/// `pristine`.
fn overwrite_start(pristine: &Path, from: u64, dir: &Path, to: u64, bytes: usize) {
    let start = fs::read(pristine.join(segment::segment_name(from))).unwrap();
    let path = dir.join(segment::segment_name(to));
    let mut target = fs::read(&path).unwrap();
    target[..bytes].copy_from_slice(&start[..bytes]);
    fs::write(path, target).unwrap();
}

#[test]
fn a_valid_header_from_another_segment_loses_no_records() {
    for bytes in [512, format::DATA_START] {
        // One header is copied over another, or the two are swapped.
        for (is_swapped, first, second) in
            [(false, 2, 4), (false, 4, 2), (false, 5, 1), (true, 2, 4), (true, 5, 1)]
        {
            let (dir, stored) = filled();
            let pristine = copy_dir(dir.path());
            overwrite_start(pristine.path(), first, dir.path(), second, bytes);
            if is_swapped {
                overwrite_start(pristine.path(), second, dir.path(), first, bytes);
            }
            let (found, totals, report) = salvage(dir.path());
            assert_eq!(found.len(), stored.len(), "{first} {second} {is_swapped}: {report:?}");
            assert_eq!((totals.damaged, report.set_aside.len()), (0, 0));
        }
    }
}

#[test]
fn a_committed_length_from_another_segment_truncates_no_group() {
    let dir = private_dir().unwrap();
    let (mut writer, reader) = create(dir.path(), INSTANCE, &options(8)).unwrap();
    for bytes in [25_000, 25_000, 17_000, 17_000, 17_000] {
        commit(&mut writer, &[], &[(1, bytes)]).unwrap();
    }
    drop((writer, reader));
    assert_eq!(segment_files(dir.path()).len(), 2);
    for (from, to) in [(1, 2), (2, 1)] {
        let copy = copy_dir(dir.path());
        overwrite_start(dir.path(), from, copy.path(), to, 512);
        let (found, totals, report) = salvage(copy.path());
        assert_eq!((found.len(), totals.damaged), (5, 0), "{from} over {to}: {report:?}");
    }
}

#[test]
fn a_lost_ledger_is_reported_and_causes_no_duplicates() {
    let dir = private_dir().unwrap();
    let (mut writer, mut reader) = create(dir.path(), INSTANCE, &options(8)).unwrap();
    for _ in 0..15 {
        commit(&mut writer, &[], &[(1, 20_000)]).unwrap();
    }
    writer.publish();
    for _ in 0..8 {
        let frame = reader.next().unwrap();
        reader.resolve(&frame, Resolution::Delivered);
    }
    assert!(reader.next().is_some(), "and releases two segments");
    drop((writer, reader));
    fs::write(dir.path().join(ledger::LEDGER_FILE), b"garbage").unwrap();
    // One released segment is gone, the other one waits to be recycled.
    fs::remove_file(dir.path().join(segment::segment_name(1))).unwrap();
    // A crash right after recovery must not make records with unknown outcomes count as damaged.
    let first = recover(dir.path(), &options(8)).unwrap();
    assert!(first.report.ledger_lost && !first.report.tail_unknown);
    assert_eq!(first.report.set_aside.len(), 1);
    drop(first);
    let mut second = recover(dir.path(), &options(8)).unwrap();
    assert_eq!(drain(&mut second.reader).iter().map(check).next(), Some((8, 1)));
    let totals = second.reader.totals();
    assert_eq!(totals.damaged, 0);
    assert_eq!((totals.delivered, totals.unconfirmed), (5, 3));
    assert_eq!(totals.stored_records, 7);
}

#[test]
fn a_directory_without_an_instance_id_is_not_a_spool() {
    let dir = private_dir().unwrap();
    let error = recover(dir.path(), &options(4)).unwrap_err();
    assert!(matches!(error, SpoolError::NotASpool { .. }), "{error}");
    let named = dir.path().join(INSTANCE.to_string());
    let recovered = recover(&named, &options(4)).unwrap();
    assert_eq!((recovered.instance, recovered.next_record), (INSTANCE, 0));
    assert!(recovered.report.tail_unknown, "nothing tells what was numbered");
}

/// After a temporary disk error, the affected page reads as zeros until the file is mapped again.
#[test]
fn a_page_that_could_not_be_read_once_is_read_again() {
    crate::sys::signal::signal_handlers::install_guard();
    let (dir, stored) = filled();
    let mut recovered = recover(dir.path(), &options(8)).unwrap();
    let first = recovered.reader.next().unwrap();
    let path = dir.path().join(&stored[0].2);
    let whole = fs::read(&path).unwrap();
    fs::OpenOptions::new().write(true).open(&path).unwrap().set_len(0).unwrap();
    // Touch the page that holds the next frames while the file is truncated.
    let mut page = [0; 1];
    first.segment().view.read_into(stored[1].3.start, &mut page).unwrap();
    assert!(first.segment().is_dead() && page == [0]);
    fs::write(&path, whole).unwrap();
    let rest = drain(&mut recovered.reader);
    let found: Vec<u64> = rest.iter().map(|frame| check(frame).0).collect();
    let expected: Vec<u64> = stored[1..].iter().map(|frame| frame.0).collect();
    assert_eq!(found, expected);
    assert_eq!(recovered.reader.totals().damaged, 0);
}
