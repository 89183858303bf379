//! Tests of the store: restarts, duplicates, segment rolling, torn tails and I/O errors.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::batch;
use crate::batch::{Builder, Codec, Compressor, Record};
use crate::primitives::ids::{BatchIdentity, InstanceId, Moment};
use crate::receiver::stats::Refusal;
use crate::receiver::store::{AppendError, Appended, InDoubt, Store};
use crate::receiver::validate::Validator;
use crate::receiver::{Options, StoreError, Sync, clean_stop};
use crate::storage::segments::{Found, Segment, SegmentReader, layout};

/// Builds a batch of `record_count` records with a producer ID and sequence.
pub(crate) fn batch_of(
    producer_id: i64,
    sequence: i32,
    record_count: u32,
    codec: Codec,
) -> Vec<u8> {
    let mut builder = Builder::with_capacity(0);
    for n in 0..record_count {
        let value = format!("record {n} of {producer_id}/{sequence}");
        builder.push(&Record {
            timestamp_ms: 1_700_000_000_000,
            key: None,
            value: Some(value.as_bytes()),
            headers: std::iter::empty(),
        });
    }
    let identity = BatchIdentity {
        instance: InstanceId([7; 16]),
        batch: sequence as u64,
        first_record: sequence as u64,
        record_count,
    };
    let mut body = Vec::new();
    let mut compressor = Compressor::new(codec, None).unwrap();
    let mut sealed = builder.seal(&identity, &mut compressor, &mut body).unwrap();
    let (crc, bytes) = (sealed.body_crc, sealed.body_bytes);
    batch::bind(&mut sealed.header, crc, bytes, producer_id, 0, sequence);
    [&sealed.header[..], &body].concat()
}

fn options(dir: &Path) -> Options {
    Options::new("127.0.0.1:0".parse().unwrap(), dir.join("store"))
}

fn append(
    store: &mut Store,
    options: &Options,
    topic: &str,
    bytes: &[u8],
) -> Result<Appended, AppendError> {
    let mut validator = Validator::new(options);
    store.append(topic, &validator.validate(bytes).expect("a good batch"), Moment(0))
}

fn segment_paths(options: &Options, topic: &str) -> Vec<PathBuf> {
    let dir = options.dir.join(format!("{topic}-0"));
    layout::segments(&dir).unwrap().into_iter().map(|segment| segment.path).collect()
}

/// Returns the base offset and record count of each valid batch of `topic`.
fn stored(options: &Options, topic: &str) -> Vec<(i64, i32)> {
    let mut found = Vec::new();
    for path in segment_paths(options, topic) {
        let mut reader = SegmentReader::open(&path).unwrap();
        while let Some(next) = reader.next_found().unwrap() {
            if let Found::Batch(batch) = next {
                found.push((batch.header.base_offset, batch.header.record_count));
            }
        }
    }
    found
}

#[test]
fn offsets_are_consecutive_across_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let options = options(dir.path());
    let mut store = Store::open(&options, Moment(0)).unwrap();
    for n in 0..3 {
        append(&mut store, &options, "t", &batch_of(1, n * 5, 5, Codec::Lz4)).unwrap();
    }
    drop(store);
    let mut store = Store::open(&options, Moment(0)).unwrap();
    let placed = append(&mut store, &options, "t", &batch_of(1, 15, 2, Codec::None)).unwrap();
    assert_eq!(placed.base_offset, 15);
    assert_eq!(stored(&options, "t"), [(0, 5), (5, 5), (10, 5), (15, 2)]);
    assert_eq!(segment_paths(&options, "t").len(), 1);
}

#[test]
fn duplicate_is_not_stored_again_even_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let options = options(dir.path());
    let batch = batch_of(1, 5, 5, Codec::None);
    let mut store = Store::open(&options, Moment(0)).unwrap();
    append(&mut store, &options, "t", &batch_of(1, 0, 5, Codec::None)).unwrap();
    let first = append(&mut store, &options, "t", &batch).unwrap();
    assert!(!first.is_duplicate);
    assert_eq!(
        append(&mut store, &options, "t", &batch).unwrap(),
        Appended { is_duplicate: true, ..first }
    );
    drop(store);
    let mut store = Store::open(&options, Moment(0)).unwrap();
    assert!(append(&mut store, &options, "t", &batch).unwrap().is_duplicate);
    assert!(!append(&mut store, &options, "u", &batch).unwrap().is_duplicate, "another topic");
    assert_eq!(stored(&options, "t"), [(0, 5), (5, 5)]);
    let nameless = batch_of(-1, -1, 1, Codec::None);
    append(&mut store, &options, "n", &nameless).unwrap();
    append(&mut store, &options, "n", &nameless).unwrap();
    assert_eq!(stored(&options, "n").len(), 2, "without a producer id nothing is a repeat");
}

#[test]
fn segments_roll_by_size_and_by_age() {
    let dir = tempfile::tempdir().unwrap();
    let batch = batch_of(-1, -1, 10, Codec::None);
    let options = Options {
        segment_bytes: batch.len() as u64 * 2,
        segment_age: Duration::from_secs(60),
        ..options(dir.path())
    };
    let mut store = Store::open(&options, Moment(0)).unwrap();
    for _ in 0..5 {
        append(&mut store, &options, "size", &batch).unwrap();
    }
    let names: Vec<_> = segment_paths(&options, "size");
    assert_eq!(names.len(), 3);
    assert!(names[2].ends_with("00000000000000000040.log"));
    drop(store);
    let options = Options { segment_bytes: 1 << 20, ..options };
    let mut store = Store::open(&options, Moment(0)).unwrap();
    let mut validator = Validator::new(&options);
    for second in [0, 59, 60, 61] {
        let now = Moment(second * 1_000_000_000);
        store.append("age", &validator.validate(&batch).unwrap(), now).unwrap();
    }
    assert_eq!(segment_paths(&options, "age").len(), 2);
    assert_eq!(stored(&options, "age"), [(0, 10), (10, 10), (20, 10), (30, 10)]);
    // A segment that retention has started ages from its first batch.
    store.start_new_segment(&options.dir.join("age-0")).unwrap();
    for second in [500, 501] {
        let now = Moment(second * 1_000_000_000);
        store.append("age", &validator.validate(&batch).unwrap(), now).unwrap();
    }
    assert_eq!(segment_paths(&options, "age").len(), 3);
}

#[test]
fn tail_torn_at_any_byte_is_moved_to_the_torn_file() {
    let dir = tempfile::tempdir().unwrap();
    let options = options(dir.path());
    let last = batch_of(1, 5, 3, Codec::None);
    let mut store = Store::open(&options, Moment(0)).unwrap();
    append(&mut store, &options, "t", &batch_of(1, 0, 5, Codec::None)).unwrap();
    append(&mut store, &options, "t", &last).unwrap();
    drop(store);
    let path = segment_paths(&options, "t").pop().unwrap();
    let whole = fs::read(&path).unwrap();
    let good = whole.len() - last.len();
    let torn_path = path.with_extension("log.torn");
    assert_eq!(torn_path, layout::torn_path(&path), "readers look for it there");
    for torn in 1..last.len() {
        fs::write(&path, &whole[..good + torn]).unwrap();
        let mut store = Store::open(&options, Moment(0)).unwrap();
        assert_eq!(fs::read(&path).unwrap(), whole[..good]);
        assert_eq!(fs::read(&torn_path).unwrap(), whole[good..good + torn]);
        let placed = append(&mut store, &options, "t", &last).unwrap();
        assert_eq!((placed.base_offset, placed.is_duplicate), (5, false), "it was never stored");
        assert_eq!(fs::read(&path).unwrap(), whole);
        fs::remove_file(&torn_path).unwrap();
    }
}

fn stop_cleanly(mut store: Store) {
    assert!(store.sync().is_empty());
    store.close().unwrap();
}

/// Returns the batch of five records with the given position in its producer's sequence.
fn nth_batch(n: i32) -> Vec<u8> {
    batch_of(1, n * 5, 5, Codec::None)
}

/// Stores two batches in the topic `t` and stops cleanly. Returns the path of the last segment.
fn store_two_batches_and_stop(options: &Options) -> PathBuf {
    let mut store = Store::open(options, Moment(0)).unwrap();
    for n in 0..2 {
        append(&mut store, options, "t", &nth_batch(n)).unwrap();
    }
    stop_cleanly(store);
    segment_paths(options, "t").pop().unwrap()
}

/// Starts, appends the batches `0..count` to the topic `t`, and ends as if killed. Returns the
/// offset of each, and whether it was a duplicate.
fn resend(options: &Options, count: i32) -> Vec<(u64, bool)> {
    let mut store = Store::open(options, Moment(0)).unwrap();
    let mut placed = Vec::new();
    for n in 0..count {
        let appended = append(&mut store, options, "t", &nth_batch(n)).unwrap();
        placed.push((appended.base_offset, appended.is_duplicate));
    }
    placed
}

fn append_to_file(path: &Path, bytes: &[u8]) {
    use std::io::Write;
    fs::File::options().append(true).open(path).unwrap().write_all(bytes).unwrap();
}

#[test]
fn offsets_and_duplicates_survive_clean_stops() {
    let dir = tempfile::tempdir().unwrap();
    let options = options(dir.path());
    store_two_batches_and_stop(&options);
    // A topic that sorts first changes the index of the other at the next start.
    let mut store = Store::open(&options, Moment(0)).unwrap();
    append(&mut store, &options, "a", &nth_batch(2)).unwrap();
    stop_cleanly(store);
    assert_eq!(resend(&options, 3), [(0, true), (5, true), (10, false)]);
    assert_eq!(stored(&options, "t"), [(0, 5), (5, 5), (10, 5)]);
    assert_eq!(segment_paths(&options, "t").len(), 1);
}

/// Earlier versions leave the same files, since they too append without touching `clean-stop`.
#[test]
fn a_crash_after_a_clean_stop_loses_no_batch_and_its_torn_tail_is_cut() {
    let dir = tempfile::tempdir().unwrap();
    let options = options(dir.path());
    let path = store_two_batches_and_stop(&options);
    resend(&options, 3);
    append_to_file(&path, b"torn");
    assert_eq!(resend(&options, 4), [(0, true), (5, true), (10, true), (15, false)]);
    assert_eq!(fs::read(layout::torn_path(&path)).unwrap(), b"torn");
    assert_eq!(stored(&options, "t"), [(0, 5), (5, 5), (10, 5), (15, 5)]);
}

#[test]
fn a_segment_that_changed_after_a_clean_stop_is_scanned() {
    fn damage_last_byte(path: &Path) {
        use std::os::unix::fs::MetadataExt;
        let changed = |file: &fs::Metadata| (file.ctime(), file.ctime_nsec());
        let before = fs::metadata(path).unwrap();
        let mut bytes = fs::read(path).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        // File times advance in ticks.
        while changed(&fs::metadata(path).unwrap()) == changed(&before) {
            fs::write(path, &bytes).unwrap();
        }
        fs::File::open(path).unwrap().set_modified(before.modified().unwrap()).unwrap();
    }
    fn shorten(path: &Path) {
        let file = fs::File::options().write(true).open(path).unwrap();
        file.set_len(nth_batch(0).len() as u64).unwrap();
    }
    fn roll(path: &Path) {
        Segment::create(path.parent().unwrap(), 10).unwrap();
    }
    fn doubt(path: &Path) {
        fs::write(layout::doubt_path(path), "").unwrap();
    }
    type Change = (&'static str, fn(&Path), [(u64, bool); 2]);
    let changes: [Change; 5] = [
        ("damaged in place", damage_last_byte, [(0, true), (5, false)]),
        ("shortened", shorten, [(0, true), (5, false)]),
        ("removed", |path| fs::remove_file(path).unwrap(), [(0, false), (5, false)]),
        ("followed by another", roll, [(10, false), (15, false)]),
        ("in doubt", doubt, [(10, false), (15, false)]),
    ];
    for (what, change, expected) in changes {
        let dir = tempfile::tempdir().unwrap();
        let options = options(dir.path());
        change(&store_two_batches_and_stop(&options));
        assert_eq!(resend(&options, 2), expected, "{what}");
    }
}

#[test]
fn a_clean_stop_remembers_no_batch_of_an_earlier_segment() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options { segment_bytes: 1, ..options(dir.path()) };
    store_two_batches_and_stop(&options);
    fs::remove_file(segment_paths(&options, "t").remove(0)).unwrap();
    assert_eq!(resend(&options, 2), [(10, false), (5, true)]);
}

#[test]
fn a_segment_that_is_unsynced_or_was_changed_while_running_gets_no_summary() {
    let dir = tempfile::tempdir().unwrap();
    let options = options(dir.path());
    let mut store = Store::open(&options, Moment(0)).unwrap();
    for topic in ["synced", "changed"] {
        append(&mut store, &options, topic, &nth_batch(0)).unwrap();
    }
    assert!(store.sync().is_empty());
    append(&mut store, &options, "unsynced", &nth_batch(0)).unwrap();
    append_to_file(&segment_paths(&options, "changed").remove(0), b"torn");
    store.close().unwrap();
    assert_eq!(Vec::from_iter(clean_stop::read(&options.dir).into_keys()), ["synced-0"]);
}

#[test]
fn a_clean_stop_file_that_is_cut_or_damaged_at_any_byte_is_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let options = options(dir.path());
    store_two_batches_and_stop(&options);
    let path = options.dir.join(layout::CLEAN_STOP_FILE);
    let whole = fs::read(&path).unwrap();
    for at in 0..whole.len() {
        let mut damaged = whole.clone();
        damaged[at] ^= 0x80;
        for bytes in [&whole[..at], &damaged] {
            fs::write(&path, bytes).unwrap();
            assert!(clean_stop::read(&options.dir).is_empty(), "at {at}");
        }
    }
    assert_eq!(resend(&options, 3), [(0, true), (5, true), (10, false)]);
}

#[test]
fn batches_after_a_damaged_one_are_recovered() {
    type Damage = (&'static str, fn(&mut [u8]));
    let damages: [Damage; 6] = [
        ("a flipped bit", |batch| batch[batch.len() / 2] ^= 1),
        ("an impossible length", |batch| batch[8] ^= 0x80),
        ("a shorter length", |batch| batch[11] -= 1),
        ("a longer length", |batch| batch[11] += 1),
        ("a header of zeros", |batch| batch[..61].fill(0)),
        ("zeros", |batch| batch.fill(0)),
    ];
    for (what, damage) in damages {
        let dir = tempfile::tempdir().unwrap();
        let options = options(dir.path());
        let mut store = Store::open(&options, Moment(0)).unwrap();
        for n in [10, 15, 20] {
            append(&mut store, &options, "t", &batch_of(1, n, 5, Codec::None)).unwrap();
        }
        drop(store);
        let path = segment_paths(&options, "t").pop().unwrap();
        let mut bytes = fs::read(&path).unwrap();
        let third = bytes.len() / 3;
        damage(&mut bytes[third..2 * third]);
        fs::write(&path, &bytes).unwrap();
        let mut store = Store::open(&options, Moment(0)).unwrap();
        assert_eq!(fs::read(&path).unwrap(), bytes, "nothing is cut off: {what}");
        let last = append(&mut store, &options, "t", &batch_of(1, 20, 5, Codec::None)).unwrap();
        assert!(last.is_duplicate, "{what}");
        append(&mut store, &options, "t", &batch_of(1, 25, 5, Codec::None)).unwrap();
        assert_eq!(stored(&options, "t"), [(0, 5), (10, 5), (15, 5)], "{what}");
    }
}

#[test]
fn locked_or_world_writable_directory_is_rejected() {
    use std::os::unix::fs::PermissionsExt;
    let dir = tempfile::tempdir().unwrap();
    let options = options(dir.path());
    let store = Store::open(&options, Moment(0)).unwrap();
    assert!(matches!(Store::open(&options, Moment(0)), Err(StoreError::InUse(_))));
    drop(store);
    drop(Store::open(&options, Moment(0)).unwrap());
    fs::set_permissions(&options.dir, fs::Permissions::from_mode(0o777)).unwrap();
    assert!(matches!(Store::open(&options, Moment(0)), Err(StoreError::WorldWritable(_))));
}

#[test]
fn symbolic_links_are_not_followed_and_files_are_private() {
    use std::os::unix::fs::PermissionsExt;
    let dir = tempfile::tempdir().unwrap();
    let options = options(dir.path());
    let mut store = Store::open(&options, Moment(0)).unwrap();
    append(&mut store, &options, "t", &batch_of(1, 0, 1, Codec::None)).unwrap();
    let path = segment_paths(&options, "t").pop().unwrap();
    assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o777, 0o600);
    let outside = dir.path().join("outside");
    fs::create_dir(options.dir.join("u-0")).unwrap();
    std::os::unix::fs::symlink(&outside, options.dir.join("u-0").join(layout::segment_name(0)))
        .unwrap();
    let refused = append(&mut store, &options, "u", &batch_of(1, 0, 1, Codec::None));
    assert!(matches!(refused, Err(AppendError::Storage(_))));
    assert!(!outside.exists());
}

#[test]
fn a_partition_may_be_on_another_disk() {
    let dir = tempfile::tempdir().unwrap();
    let options = options(dir.path());
    let batch = batch_of(1, 0, 5, Codec::None);
    append(&mut Store::open(&options, Moment(0)).unwrap(), &options, "t", &batch).unwrap();
    let (partition, elsewhere) = (options.dir.join("t-0"), dir.path().join("elsewhere"));
    fs::rename(&partition, &elsewhere).unwrap();
    std::os::unix::fs::symlink(&elsewhere, &partition).unwrap();
    let mut store = Store::open(&options, Moment(0)).unwrap();
    assert!(append(&mut store, &options, "t", &batch).unwrap().is_duplicate);
    append(&mut store, &options, "t", &batch_of(1, 5, 5, Codec::None)).unwrap();
    assert_eq!(stored(&options, "t"), [(0, 5), (5, 5)]);
    assert_eq!(layout::partitions(&options.dir).unwrap().len(), 1, "readers find it, too");
}

#[test]
fn failed_directory_sync_reports_the_unsynced_offsets() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options { sync: Sync::Batch, ..options(dir.path()) };
    let mut store = Store::open(&options, Moment(0)).unwrap();
    let batch = batch_of(1, 0, 5, Codec::None);
    append(&mut store, &options, "t", &batch).unwrap();
    let (partition, aside) = (options.dir.join("t-0"), dir.path().join("aside"));
    fs::rename(&partition, &aside).unwrap();
    assert_eq!(store.sync(), [InDoubt { partition: 0, offsets: 0..5 }]);
    fs::rename(&aside, &partition).unwrap();
    assert!(!append(&mut store, &options, "t", &batch).unwrap().is_duplicate);
    assert!(store.sync().is_empty());
}

#[test]
fn retry_after_a_failed_sync_and_restart_is_stored_in_a_new_segment() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options { sync: Sync::Batch, ..options(dir.path()) };
    let batch = batch_of(1, 0, 5, Codec::None);
    append(&mut Store::open(&options, Moment(0)).unwrap(), &options, "t", &batch).unwrap();
    let path = segment_paths(&options, "t").pop().unwrap();
    Segment::existing(path, 0, 1).mark_in_doubt();
    let mut store = Store::open(&options, Moment(0)).unwrap();
    let placed = append(&mut store, &options, "t", &batch).unwrap();
    assert_eq!((placed.base_offset, placed.is_duplicate), (5, false));
    assert_eq!(segment_paths(&options, "t").len(), 2);
}

#[test]
fn open_files_and_topics_are_bounded() {
    let dir = tempfile::tempdir().unwrap();
    let options =
        Options { open_files_max: 3, topics_max: 10, sync: Sync::Batch, ..options(dir.path()) };
    let mut store = Store::open(&options, Moment(0)).unwrap();
    for round in 0..3 {
        for topic in 0..10 {
            let batch = batch_of(1, round, 1, Codec::None);
            append(&mut store, &options, &format!("t{topic}"), &batch).unwrap();
            assert!(store.open_files() <= 3);
        }
    }
    assert!(store.sync().is_empty());
    let eleventh = append(&mut store, &options, "one-more", &batch_of(1, 0, 1, Codec::None));
    assert!(matches!(eleventh, Err(AppendError::TooManyTopics(10))));
    for topic in 0..10 {
        assert_eq!(stored(&options, &format!("t{topic}")), [(0, 1), (1, 1), (2, 1)]);
    }
}

#[test]
fn only_a_topic_without_any_data_is_forgotten_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options { topics_max: 4, ..options(dir.path()) };
    let mut store = Store::open(&options, Moment(0)).unwrap();
    let batch = batch_of(1, 0, 1, Codec::None);
    let partition = |topic: &str| options.dir.join(format!("{topic}-0"));
    for topic in ["closed", "empty", "linked", "renamed"] {
        append(&mut store, &options, topic, &batch).unwrap();
        store.start_new_segment(&partition(topic)).unwrap();
    }
    drop(store);
    let [empty, linked, renamed] =
        ["empty", "linked", "renamed"].map(|topic| segment_paths(&options, topic).remove(0));
    fs::remove_file(empty).unwrap();
    fs::remove_file(linked).unwrap();
    fs::rename(&renamed, renamed.with_extension("log.1")).unwrap();
    fs::rename(partition("linked"), dir.path().join("disk")).unwrap();
    std::os::unix::fs::symlink(dir.path().join("disk"), partition("linked")).unwrap();

    let mut store = Store::open(&options, Moment(0)).unwrap();
    let placed = append(&mut store, &options, "new", &batch).unwrap();
    assert_eq!((placed.is_duplicate, store.take_forgotten().as_deref()), (false, Some("empty")));
    let refused = append(&mut store, &options, "newer", &batch);
    assert!(matches!(refused, Err(AppendError::TooManyTopics(4))));
    let left = layout::partitions(&options.dir).unwrap().into_iter().map(|it| it.topic);
    assert_eq!(left.collect::<Vec<_>>(), ["closed", "linked", "new", "renamed"]);
    assert_eq!((stored(&options, "new"), store.open_files()), (vec![(0, 1)], 1));
}

#[test]
fn unwritable_segment_is_replaced_without_affecting_other_topics() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options { open_files_max: 1, sync: Sync::Batch, ..options(dir.path()) };
    let mut store = Store::open(&options, Moment(0)).unwrap();
    append(&mut store, &options, "t", &batch_of(1, 0, 5, Codec::None)).unwrap();
    assert!(store.sync().is_empty());
    append(&mut store, &options, "u", &batch_of(1, 0, 5, Codec::None)).unwrap();
    // The file of "t" is closed now; a directory in its place cannot be opened for writing.
    let path = segment_paths(&options, "t").pop().unwrap();
    fs::rename(&path, dir.path().join("aside")).unwrap();
    fs::create_dir(&path).unwrap();
    let batch = batch_of(1, 5, 5, Codec::None);
    let refused = append(&mut store, &options, "t", &batch);
    assert!(matches!(refused, Err(AppendError::Storage(_))));
    let placed = append(&mut store, &options, "t", &batch).unwrap();
    assert_eq!((placed.base_offset, placed.is_duplicate), (5, false));
    assert_eq!(stored(&options, "t"), [(5, 5)]);
    append(&mut store, &options, "u", &batch_of(1, 5, 5, Codec::None)).unwrap();
    assert!(store.sync().is_empty());
}

#[test]
fn append_to_a_renamed_or_deleted_segment_fails() {
    let dir = tempfile::tempdir().unwrap();
    let options = options(dir.path());
    let mut store = Store::open(&options, Moment(0)).unwrap();
    append(&mut store, &options, "t", &batch_of(1, 0, 5, Codec::None)).unwrap();
    let deletions: [fn(&Path); 4] = [
        |path| fs::remove_file(path).unwrap(),
        // As logrotate does, without and with its `create`.
        |path| fs::rename(path, path.with_extension("log.1")).unwrap(),
        |path| {
            fs::rename(path, path.with_extension("log.1")).unwrap();
            fs::write(path, "").unwrap();
        },
        |path| fs::remove_dir_all(path.parent().unwrap()).unwrap(),
    ];
    for (n, delete) in (1..).zip(deletions) {
        delete(&segment_paths(&options, "t").pop().unwrap());
        let batch = batch_of(1, n * 5, 5, Codec::None);
        let refused = append(&mut store, &options, "t", &batch);
        assert!(matches!(refused, Err(AppendError::Storage(_))));
        let placed = append(&mut store, &options, "t", &batch).unwrap();
        assert_eq!(
            (placed.base_offset, placed.is_duplicate),
            (u64::from(n.unsigned_abs()) * 5, false)
        );
        assert_eq!(stored(&options, "t"), [(i64::from(n) * 5, 5)]);
    }
}

#[test]
fn bad_batches_are_refused_with_their_reason() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options { batch_bytes_max: 10_000, ..options(dir.path()) };
    let mut validator = Validator::new(&options);
    let good = batch_of(1, 0, 5, Codec::None);
    let mut refused = |change: &dyn Fn(&mut Vec<u8>)| {
        let mut bytes = good.clone();
        change(&mut bytes);
        validator.validate(&bytes).unwrap_err()
    };
    assert_eq!(refused(&|b| b[16] = 1), Refusal::OldFormat);
    assert_eq!(refused(&|b| b[100] ^= 1), Refusal::Corrupt);
    assert_eq!(refused(&|b| b.truncate(80)), Refusal::Corrupt);
    assert_eq!(refused(&|b| b.clear()), Refusal::Corrupt);
    assert_eq!(refused(&|b| b[7] = 9), Refusal::InvalidRecord, "base offset");
    assert_eq!(refused(&|b| b[60] = 9), Refusal::InvalidRecord, "record count");
    assert_eq!(refused(&|b| b.resize(10_001, 0)), Refusal::TooLarge);
    assert_eq!(
        refused(&|b| fix_crc(b, |b| {
            b[60] = 4;
            b[26] = 3;
        })),
        Refusal::InvalidRecord
    );
    assert_eq!(refused(&|b| fix_crc(b, |b| b[22] = 7)), Refusal::InvalidRecord, "codec 7");
}

#[test]
fn a_decompression_bomb_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options { batch_bytes_decompressed_max: 1 << 20, ..options(dir.path()) };
    for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        let mut builder = Builder::with_capacity(0);
        let value = vec![b'x'; 2 << 20];
        builder.push(&Record {
            timestamp_ms: 0,
            key: None,
            value: Some(&value),
            headers: std::iter::empty(),
        });
        let identity = BatchIdentity {
            instance: InstanceId([7; 16]),
            batch: 0,
            first_record: 0,
            record_count: 1,
        };
        let mut body = Vec::new();
        let mut compressor = Compressor::new(codec, None).unwrap();
        let mut sealed = builder.seal(&identity, &mut compressor, &mut body).unwrap();
        let (crc, bytes) = (sealed.body_crc, sealed.body_bytes);
        batch::bind(&mut sealed.header, crc, bytes, 1, 0, 0);
        let bomb = [&sealed.header[..], &body].concat();
        assert_eq!(Validator::new(&options).validate(&bomb).unwrap_err(), Refusal::InvalidRecord);
    }
}

/// Modifies a batch and recomputes its CRC, so that only the modification is invalid.
fn fix_crc(bytes: &mut [u8], change: impl Fn(&mut [u8])) {
    change(bytes);
    let crc = crate::primitives::checksum::crc32c(&bytes[21..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
}

/// Returns a Produce request for `batch`, including its size prefix.
pub(crate) fn produce_request(acks: i16, topic: &str, batch: &[u8]) -> Vec<u8> {
    let head = crate::outputs::kafka::wire::produce::RequestHead {
        correlation_id: 1,
        client_id: "c",
        acks,
        timeout_ms: 1,
        batches: &[crate::outputs::kafka::wire::produce::BatchHead {
            topic,
            partition: 0,
            batch_bytes: u32::try_from(batch.len()).unwrap(),
        }],
    };
    let mut request = Vec::new();
    head.encode(8, &mut request).unwrap();
    request.extend_from_slice(batch);
    request
}

/// Sends a batch over a new connection. Returns the error code, or `None` if the connection was
/// closed.
fn produce(address: std::net::SocketAddr, topic: &str, batch: &[u8]) -> Option<i16> {
    use std::io::{Read, Write};
    let mut stream = std::net::TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    stream.write_all(&produce_request(-1, topic, batch)).unwrap();
    let mut size = [0; 4];
    stream.read_exact(&mut size).ok()?;
    let mut answer = vec![0; u32::from_be_bytes(size) as usize];
    stream.read_exact(&mut answer).unwrap();
    let mut reader = crate::outputs::kafka::wire::Reader::new(&answer);
    crate::outputs::kafka::wire::header::decode_correlation_id(&mut reader).unwrap();
    let response = crate::outputs::kafka::wire::produce::Response::decode(8, &mut reader).unwrap();
    Some(response.topics[0].partitions[0].error.number())
}

/// A rejection makes the producer bisect the batch. After a closed connection it would retry
/// forever.
#[test]
fn panic_during_validation_rejects_the_batch_permanently() {
    let dir = tempfile::tempdir().unwrap();
    let receiver = crate::receiver::Receiver::start(options(dir.path())).unwrap();
    let batch = batch_of(1, 0, 3, Codec::None);
    let defect = crate::receiver::service::PANICS_IN_VALIDATION;
    for _ in 0..2 {
        assert_eq!(produce(receiver.local_addr(), defect, &batch), Some(87), "INVALID_RECORD");
    }
    assert_eq!(produce(receiver.local_addr(), "t", &batch), Some(0));
    let stats = receiver.shutdown(Duration::from_secs(60)).unwrap();
    assert_eq!(
        (stats.panics, stats.batches, stats.refused),
        (2, 1, vec![(Refusal::InvalidRecord, 2)])
    );
}

#[test]
fn panic_closes_connections_and_the_receiver_recovers_from_its_files() {
    let dir = tempfile::tempdir().unwrap();
    let options = options(dir.path());
    let receiver = crate::receiver::Receiver::start(options.clone()).unwrap();
    let batch = batch_of(1, 0, 3, Codec::None);
    assert_eq!(produce(receiver.local_addr(), "t", &batch), Some(0));
    let defect = crate::receiver::service::PANICS_IN_STORE;
    assert_eq!(produce(receiver.local_addr(), defect, &batch), None, "the connection ends");
    assert_eq!(produce(receiver.local_addr(), "t", &batch), Some(0), "a repeat");
    assert_eq!(produce(receiver.local_addr(), "t", &batch_of(1, 3, 3, Codec::None)), Some(0));
    let in_use = Store::open(&options, Moment(0)).map(|_| ());
    assert!(matches!(in_use, Err(StoreError::InUse(_))), "the directory stays ours");
    let stats = receiver.shutdown(Duration::from_secs(60)).unwrap();
    assert_eq!((stats.panics, stats.batches, stats.duplicates), (1, 2, 1));
    assert_eq!(stored(&options, "t"), [(0, 3), (3, 3)]);
}
