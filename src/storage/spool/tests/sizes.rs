//! A spool's size adapts to its traffic and backlog.

use std::time::Duration;

use super::*;

const MIB: u64 = 1 << 20;

fn file_bytes(dir: &Path) -> Vec<u64> {
    segment_files(dir).iter().map(|name| dir.join(name).metadata().unwrap().len()).collect()
}

#[test]
fn segments_start_small_and_grow_until_they_fill_the_quota() {
    let dir = private_dir().unwrap();
    let options = Options { bytes_max: 16 * MIB, ..Options::default() };
    let (mut writer, reader) = create(dir.path(), INSTANCE, &options).unwrap();
    writer.prepare(Moment(0));
    assert_eq!(reader.used_bytes(), 64 << 10);
    let mut committed = 0;
    while commit(&mut writer, &[], &[(1, 20_000)]).is_ok() {
        committed += 20_000;
        writer.prepare(Moment(0));
    }
    let sizes = file_bytes(dir.path());
    assert!(sizes.len() < 12 && sizes[0] == 64 << 10 && sizes.contains(&(4 * MIB)), "{sizes:?}");
    assert_eq!(sizes.iter().sum::<u64>(), 16 * MIB);
    assert!(committed > 15 * MIB, "{committed}");
}

#[test]
fn an_idle_spool_returns_its_spare_segments_and_a_quiet_one_stays_small() {
    let dir = private_dir().unwrap();
    let (mut writer, mut reader) = create(dir.path(), INSTANCE, &Options::default()).unwrap();
    let mut now = Moment(0);
    let mut run = |groups: u32, bytes: usize, seconds: u64| {
        for _ in 0..groups {
            commit(&mut writer, &[], &[(1, bytes)]).unwrap();
        }
        writer.publish();
        for frame in drain(&mut reader) {
            reader.resolve(&frame, Resolution::Delivered);
        }
        reader.release();
        now = now.after(Duration::from_secs(seconds));
        writer.prepare(now);
        reader.used_bytes()
    };
    assert!(run(100, 200_000, 0) > 8 * MIB);
    run(0, 0, 5);
    assert_eq!(run(0, 0, 5), 4 * MIB, "only the active segment");
    let quiet = (0..2_000).map(|_| run(1, 4_000, 1)).skip(1_900).max().unwrap();
    assert!(quiet <= 256 << 10, "{quiet}");
}

/// Commits `groups` of 50 kB at a time, and delivers them. Returns the spool's size each time.
fn sizes_at_a_pace(groups: u32, period: Duration, times: u32) -> Vec<u64> {
    let dir = private_dir().unwrap();
    let (mut writer, mut reader) = create(dir.path(), INSTANCE, &Options::default()).unwrap();

    let sizes = (0..times).map(|time| {
        for _ in 0..groups {
            commit(&mut writer, &[], &[(1, 50_000)]).unwrap();
        }
        writer.publish();
        for frame in drain(&mut reader) {
            reader.resolve(&frame, Resolution::Delivered);
        }
        reader.release();
        writer.prepare(Moment(0).after(period * time));
        reader.used_bytes()
    });
    sizes.collect()
}

#[test]
fn steady_traffic_keeps_small_segments_and_the_same_bytes_in_bursts_get_full_ones() {
    let steady = sizes_at_a_pace(1, Duration::from_millis(100), 150);
    assert_eq!(steady.into_iter().max(), Some(MIB));

    let bursts = sizes_at_a_pace(30, Duration::from_secs(3), 6);
    assert_eq!(bursts.last(), Some(&(8 * MIB)), "{bursts:?}");
}

#[test]
fn an_orphaned_spool_is_trimmed_to_its_contents() {
    for store in [StoreKind::Mapped, StoreKind::File] {
        let dir = private_dir().unwrap();
        let options = Options { store: Some(store), ..Options::default() };
        let (mut writer, reader) = create(dir.path(), INSTANCE, &options).unwrap();
        commit(&mut writer, &[], &[(1, 100)]).unwrap();
        commit(&mut writer, &[], &[(1, 5_000)]).unwrap();
        drop((writer, reader));
        let options = Options { is_trimmed: true, ..options };
        let mut recovered = recover(dir.path(), &options).unwrap();
        commit(&mut recovered.writer, &[], &[(1, 100)]).unwrap();
        assert_eq!(file_bytes(dir.path()), [12 << 10, 8 << 10]);
        assert_eq!(recovered.reader.used_bytes(), 20 << 10);
        drop(recovered);
        let mut reader = recover(dir.path(), &options).unwrap().reader;
        assert_eq!(Vec::from_iter(drain(&mut reader).iter().map(check)), [(0, 1), (1, 1), (2, 1)]);
        assert_eq!(reader.take_damage(), None);
    }
}
