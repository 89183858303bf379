//! Interrupted writes, rotation and compression, on real files.

use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, SystemTime};

use tempfile::TempDir;

use super::lines::{Excerpt, Lines};
use super::redo_log::{Intent, RedoLog};
use super::sink::Sink;
use super::warnings::FileWarnings;
use super::*;
use crate::sys::fs::file_id::FileId;

const DEAD: InstanceId = InstanceId([1; 16]);
const OTHER: InstanceId = InstanceId([2; 16]);
const LINES: &str = "one\ntwo\nthree\n";

struct Site {
    dir: TempDir,
    path: PathBuf,
    warnings: FileWarnings,
}

impl Site {
    fn new() -> Self {
        Self::in_dir(tempfile::tempdir().unwrap())
    }

    fn in_dir(dir: TempDir) -> Self {
        Self { path: dir.path().join("app.log"), dir, warnings: FileWarnings::default() }
    }

    fn sink(&self, options: FileOptions) -> Sink {
        Sink::new(LocalTarget::File(self.path.clone()), options, self.warnings.clone())
    }

    /// Creates the rotated file `app.log.STAMP`, last written `days` ago.
    fn add_rotated(&self, stamp: &str, text: &str, days: u64) {
        let path = self.dir.path().join(format!("app.log.{stamp}"));
        fs::write(&path, text).unwrap();
        let modified = self.dir.path().metadata().unwrap().modified().unwrap();
        let file = fs::File::options().append(true).open(path).unwrap();
        file.set_modified(modified - Duration::from_secs(24 * days * 3600)).unwrap();
    }

    /// Writes `text` to the log, as if at `seconds` since 1970.
    fn write_at(&self, text: &str, seconds: u64) {
        self.append(text);
        let file = fs::File::options().append(true).open(&self.path).unwrap();
        file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)).unwrap();
    }

    fn names(&self) -> Vec<String> {
        let entries = self.dir.path().read_dir().unwrap();
        let mut names =
            Vec::from_iter(entries.map(|it| it.unwrap().file_name().display().to_string()));
        names.sort();
        names
    }

    /// Simulates a process that writes `lines` and exits.
    fn write(&self, rotation: Rotation, (instance, mut number): RecordId, text: &str) {
        let mut sink = self.sink(FileOptions { rotation, ..FileOptions::default() });
        let lines = Lines::of(text);
        let mut rest = lines.all();
        while rest.count() > 0 {
            let count = sink.write((instance, number), rest, &false.into()).unwrap();
            number += count as u64;
            rest = rest.skip(count);
        }
        sink.wait_for_archive();
        drop(sink);
        assert_eq!(self.warnings.take(), [""; 0]);
    }

    fn append(&self, text: &str) {
        let file = fs::File::options().append(true).create(true).open(&self.path);
        file.unwrap().write_all(text.as_bytes()).unwrap();
    }

    /// Leaves the files as if a process was killed after writing `bytes` of [`LINES`].
    fn kill_after(&self, bytes: usize) {
        self.append("old\n");
        let mut redo_log = RedoLog::open(&Companion::RedoLog.path(&self.path)).unwrap();
        redo_log.lock().unwrap();
        let (index, mut receipt) = redo_log.receipt((DEAD, 0), None);
        (receipt.records.end, receipt.time_ms) = (3, 1);
        let intent = redo_log.stage(LINES.as_bytes(), index, receipt).unwrap();
        let file = FileId::at(&self.path).unwrap();
        redo_log.save(&Intent { file, offset: 4, ..intent }).unwrap();
        self.append(&LINES[..bytes]);
    }

    /// Another process writes, and then the dead one's spool is recovered with one more record.
    fn recover(&self) {
        self.write(Rotation::default(), (OTHER, 0), "other\n");
        self.write(Rotation::default(), (DEAD, 0), &format!("{LINES}four\n"));
    }

    /// The visible files by name. The contents of a compressed one start with `gz:`.
    fn contents(&self) -> Vec<String> {
        let mut paths =
            Vec::from_iter(self.dir.path().read_dir().unwrap().map(|it| it.unwrap().path()));
        paths.retain(|path| !path.file_name().unwrap().to_str().unwrap().starts_with('.'));
        paths.sort();
        let read = |path: &PathBuf| {
            if path.extension().unwrap() != "gz" {
                return fs::read_to_string(path).unwrap();
            }
            let (file, mut text) = (fs::File::open(path).unwrap(), "gz:".to_owned());
            flate2::read::MultiGzDecoder::new(file).read_to_string(&mut text).unwrap();
            text
        };
        paths.iter().map(read).collect()
    }
}

#[test]
fn a_write_that_is_interrupted_at_any_byte_is_completed_once() {
    for bytes in 0..=LINES.len() {
        let site = Site::new();
        site.kill_after(bytes);
        site.recover();
        assert_eq!(site.contents(), [format!("old\n{LINES}other\nfour\n")], "{bytes}");
    }
}

#[test]
fn rotation_on_open_first_completes_an_interrupted_write() {
    let site = Site::new();
    site.kill_after(6);
    let _lock = OpenLock::take(&site.path, FileOptions::default()).unwrap();
    assert_eq!(site.contents(), [String::new(), format!("old\n{LINES}")]);
    site.recover();
    assert_eq!(site.contents()[0], "other\nfour\n");
}

#[test]
fn an_interrupted_write_is_completed_in_the_renamed_file() {
    let site = Site::new();
    site.kill_after(6);
    fs::rename(&site.path, site.path.with_extension("log.1")).unwrap();
    site.recover();
    assert_eq!(site.contents(), ["other\nfour\n".to_owned(), format!("old\n{LINES}")]);
}

#[test]
fn an_interrupted_write_is_completed_in_a_file_that_was_moved_to_another_directory() {
    for place in ["logs/old/2026/12/a", "old/a", "far/away/2026/a"] {
        let mut site = Site::new();
        site.path = site.dir.path().join("logs/app.log");
        let moved = site.dir.path().join(place);
        for path in [&site.path, &moved] {
            create_directory_of(path).unwrap();
        }
        site.kill_after(6);
        fs::rename(&site.path, &moved).unwrap();
        let pattern = Some(Pattern::parse("../far/away/%Y/a").unwrap());
        site.write(
            Rotation { pattern, ..Rotation::default() },
            (DEAD, 0),
            &format!("{LINES}four\n"),
        );
        assert_eq!(fs::read_to_string(moved).unwrap(), format!("old\n{LINES}"), "{place}");
        assert_eq!(fs::read_to_string(&site.path).unwrap(), "four\n");
    }
}

/// logrotate creates the next file exclusively, a moment after it has moved the log.
#[test]
fn the_program_that_has_moved_the_log_gets_time_to_create_the_next_one() {
    // Some file systems keep times only to the second.
    let site = Site::in_dir(tempfile::tempdir_in("/dev/shm").unwrap());
    let changed = || site.dir.path().metadata().unwrap().modified().unwrap();
    let mut sink = site.sink(FileOptions::default());
    sink.write((DEAD, 0), Lines::of("before\n").all(), &false.into()).unwrap();
    fs::rename(&site.path, site.path.with_extension("log.1")).unwrap();
    let moved = changed();
    sink.write((DEAD, 1), Lines::of("after\n").all(), &false.into()).unwrap();
    assert!(changed() >= moved + Duration::from_millis(200));
    assert_eq!(site.contents(), ["after\n", "before\n"]);
}

#[test]
fn an_interrupted_write_loses_no_line_when_another_program_changes_the_file() {
    let appended = Site::new();
    appended.kill_after(6);
    appended.append("!");
    appended.recover();
    assert_eq!(appended.contents(), ["old\none\ntw!\ntwo\nthree\nother\nfour\n"]);

    let truncated = Site::new();
    truncated.kill_after(6);
    fs::write(&truncated.path, "").unwrap();
    truncated.recover();
    assert_eq!(truncated.contents(), [format!("{LINES}other\nfour\n")]);
}

#[test]
fn a_receipt_survives_the_loss_of_its_file_and_many_writes_by_another_process() {
    let site = Site::new();
    site.write(Rotation::default(), (DEAD, 0), LINES);
    let mut sink = site.sink(FileOptions::default());
    for number in (0..2200).step_by(2) {
        sink.write((OTHER, number), Lines::of("other\n").all(), &false.into()).unwrap();
        sink.finish_batch((OTHER, number + 1));
    }
    fs::remove_file(&site.path).unwrap();
    site.write(Rotation::default(), (DEAD, 1), "two\nthree\nfour\n");
    assert_eq!(site.contents(), ["four\n"]);
}

#[test]
fn a_corrupt_redo_log_is_replaced_and_a_newer_one_is_left_alone() {
    let site = Site::new();
    let redo_log = Companion::RedoLog.path(&site.path);
    fs::write(&redo_log, [0xff; 70_000]).unwrap();
    site.write(Rotation::default(), (DEAD, 0), LINES);
    fs::write(&redo_log, "LDJ2").unwrap();
    let mut sink = site.sink(FileOptions::default());
    sink.write((OTHER, 0), Lines::of("x\n").all(), &false.into()).unwrap();
    assert!(site.warnings.take()[0].contains("newer version"));
    assert_eq!(site.contents(), [format!("{LINES}x\n")]);
    assert_eq!(fs::read_to_string(redo_log).unwrap(), "LDJ2");
}

#[test]
fn files_rotate_between_lines_and_only_ours_are_pruned_and_compressed() {
    let site = Site::new();
    for name in ["app.log.1", "app.log.2020-01-01T00-00-00Z"] {
        fs::write(site.dir.path().join(name), "foreign").unwrap();
    }
    let rotation = Rotation { bytes: Some(8), keep: Some(3), ..Rotation::default() };
    site.write(rotation.clone(), (DEAD, 0), "pruned\none\ntwo\nlonger than a file\nsix\nseven\n");
    let plain = ["seven\n", "foreign", "foreign", "one\ntwo\n", "longer than a file\n", "six\n"];
    assert_eq!(site.contents(), plain);

    fs::write(Companion::Partial.path(&site.path), "left by a crash").unwrap();
    site.write(Rotation { compresses: true, ..rotation }, (OTHER, 0), "8\n");
    assert_eq!(site.contents()[3..], ["gz:one\ntwo\n", "gz:longer than a file\n", "six\n"]);
}

#[test]
fn a_file_of_an_earlier_interval_is_rotated_at_the_next_write() {
    let site = Site::new();
    site.append("old\n");
    let file = fs::File::options().append(true).open(&site.path).unwrap();
    file.set_permissions(fs::Permissions::from_mode(0o600)).unwrap();
    file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    // The second interval lasts from 2020 to 2070.
    let interval = Some(RotationInterval::Every(Duration::from_secs(50 * 365 * 86_400)));
    let rotation = Rotation { interval, ..Rotation::default() };
    site.write(rotation.clone(), (DEAD, 0), "one\n");
    site.write(rotation, (OTHER, 0), "two\n");
    assert_eq!(site.contents(), ["one\ntwo\n", "old\n"]);
    assert_eq!(fs::metadata(&site.path).unwrap().permissions().mode() & 0o777, 0o600);
}

#[test]
fn hidden_files_match_no_pattern_for_logs_unless_an_earlier_release_has_named_them() {
    let site = Site::new();
    site.write(Rotation::default(), (DEAD, 0), LINES);
    assert_eq!(site.names(), [".redo-app%2Elog", "app.log"]);
    let former = site.dir.path().join(".app.log.logdrive");
    fs::rename(Companion::RedoLog.path(&site.path), former).unwrap();
    site.write(Rotation::default(), (DEAD, 0), LINES);
    assert_eq!(site.names(), [".app.log.logdrive", "app.log"]);
    assert_eq!(site.contents(), [LINES]);
}

#[test]
fn a_new_file_has_the_configured_mode_or_that_of_its_predecessor() {
    for (mode, expected) in [(None, 0o600), (Some(0o662), 0o662)] {
        let site = Site::new();
        let mut sink = site.sink(FileOptions { mode, ..FileOptions::default() });
        sink.write((DEAD, 0), Lines::of("before\n").all(), &false.into()).unwrap();
        fs::set_permissions(&site.path, fs::Permissions::from_mode(0o600)).unwrap();
        fs::rename(&site.path, site.path.with_extension("log.1")).unwrap();
        sink.write((DEAD, 1), Lines::of("after\n").all(), &false.into()).unwrap();
        assert_eq!(fs::metadata(&site.path).unwrap().permissions().mode() & 0o777, expected);
    }
}

#[test]
fn the_open_file_is_used_if_its_successor_cannot_be_opened_unless_it_is_deleted() {
    let site = Site::new();
    let mut sink = site.sink(FileOptions::default());
    sink.write((DEAD, 0), Lines::of("before\n").all(), &false.into()).unwrap();
    let renamed = site.path.with_extension("log.1");
    fs::rename(&site.path, &renamed).unwrap();
    fs::create_dir(&site.path).unwrap();
    sink.write((DEAD, 1), Lines::of("after\n").all(), &false.into()).unwrap();
    assert_eq!(fs::read_to_string(&renamed).unwrap(), "before\nafter\n");
    assert!(site.warnings.take()[0].ends_with("writing to the file that had this name before"));
    fs::remove_file(renamed).unwrap();
    sink.write((DEAD, 2), Lines::of("unread\n").all(), &false.into()).unwrap_err();
}

/// The longest name leaves no room for the additions of a redo log or a rotation.
#[test]
fn a_file_is_written_although_it_can_have_no_redo_log_or_cannot_be_rotated() {
    for (name_bytes, expected) in [(255, "a crash can repeat"), (240, "trying again later")] {
        let mut site = Site::new();
        site.path.set_file_name("x".repeat(name_bytes));
        let rotation = Rotation { bytes: Some(4), ..Rotation::default() };
        let mut sink = site.sink(FileOptions { rotation, ..FileOptions::default() });
        assert_eq!(sink.write((DEAD, 0), Lines::of("one\n").all(), &false.into()).unwrap(), 1);
        assert_eq!(
            sink.write((DEAD, 1), Lines::of("two\nthree\n").all(), &false.into()).unwrap(),
            2
        );
        assert_eq!(fs::read_to_string(&site.path).unwrap(), LINES);
        let warnings = site.warnings.take();
        assert!(warnings.len() == 1 && warnings[0].contains(expected), "{warnings:?}");
    }
}

#[test]
fn a_file_is_written_although_a_directory_has_the_name_of_its_redo_log() {
    let site = Site::new();
    fs::create_dir(Companion::RedoLog.path(&site.path)).unwrap();
    let mut sink = site.sink(FileOptions::default());
    sink.write((DEAD, 0), Lines::of(LINES).all(), &false.into()).unwrap();
    assert_eq!(fs::read_to_string(&site.path).unwrap(), LINES);
}

#[test]
fn a_late_line_reaches_the_file_of_its_interval_unless_that_is_rotated() {
    let site = Site::new();
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let earlier_ms = (now.cast_signed() - 3) * 1000;
    site.write_at("old\n", now - 3);
    let rotation = Rotation {
        interval: Some(RotationInterval::Every(Duration::from_secs(1))),
        ..Rotation::default()
    };
    let mut sink = site.sink(FileOptions { rotation, ..FileOptions::default() });
    let mut lines = Lines::default();
    for (offset_ms, line) in [(400, "late\n"), (1_000, "new\n"), (900, "later\n")] {
        lines.bytes.extend_from_slice(line.as_bytes());
        lines.end_record(earlier_ms + offset_ms);
    }
    assert_eq!(sink.write((DEAD, 0), lines.all(), &false.into()).unwrap(), 1);
    assert_eq!(sink.write((DEAD, 1), lines.all().skip(1), &false.into()).unwrap(), 2);
    assert_eq!(site.contents(), ["new\nlater\n", "old\nlate\n"]);
}

#[test]
fn backups_that_another_program_has_numbered_are_deleted_by_age() {
    let site = Site::new();
    for number in 1..=3 {
        site.add_rotated(&number.to_string(), &format!("{number} days"), number);
    }
    let pattern = Pattern::parse("app.log.%i").ok();
    site.write(Rotation { pattern, keep: Some(2), ..Rotation::default() }, (DEAD, 0), "new\n");
    assert_eq!(site.contents(), ["new\n", "1 days", "2 days"]);
}

#[test]
fn a_file_that_cannot_be_deleted_does_not_keep_older_ones() {
    let site = Site::new();
    site.add_rotated("2020-01-01T00-00-00.000Z", "oldest", 3);
    fs::create_dir(site.path.with_extension("log.2020-01-02T00-00-00.000Z")).unwrap();
    site.add_rotated("2020-01-03T00-00-00.000Z", "newest", 1);
    let rotation = Rotation { keep: Some(1), ..Rotation::default() };
    let mut sink = site.sink(FileOptions { rotation, ..FileOptions::default() });
    sink.write((DEAD, 0), Lines::of("new\n").all(), &false.into()).unwrap();
    assert!(site.warnings.take()[0].starts_with("cannot delete old files"));
    let kept = ["app.log.2020-01-02T00-00-00.000Z", "app.log.2020-01-03T00-00-00.000Z"];
    assert_eq!(site.names()[2..], kept);
}

#[test]
fn a_daily_file_is_named_after_its_own_day_whatever_a_wrong_clock_has_left() {
    let site = Site::new();
    site.add_rotated("2099-01-01T00-00-00.000Z", "future", 0);
    site.write_at("old\n", 3 * 86_400 - 1);
    let interval = Some(RotationInterval::Every(Duration::from_secs(24 * 3600)));
    site.write(Rotation { interval, keep: Some(1), ..Rotation::default() }, (DEAD, 0), "new\n");
    assert_eq!(site.names()[1..], ["app.log", "app.log.1970-01-03T23-59-59.000Z"]);
}

#[test]
fn periods_follow_the_time_zone_and_are_numbered_if_they_repeat() {
    // 2020-03-09T05:00Z is Sunday 22:00 in Los Angeles.
    const WRITTEN: u64 = 1_583_730_000;
    let zone = crate::primitives::zone::Zone::load("America/Los_Angeles").unwrap();
    for (hours, period) in [(1, "2020-03-08T22"), (24, "2020-03-08"), (168, "2020-03-02")] {
        let site = Site::new();
        let interval = Some(RotationInterval::Every(Duration::from_secs(hours * 3600)));
        let rotation =
            Rotation { interval, names_periods: true, zone: zone.clone(), ..Rotation::default() };
        for instance in [DEAD, OTHER] {
            let _first_run = fs::remove_file(Companion::RedoLog.path(&site.path));
            site.write_at("old\n", WRITTEN);
            site.write(rotation.clone(), (instance, 0), "new\n");
        }
        assert_eq!(site.names()[2..], [format!("app.log.{period}"), format!("app.log.{period}.1")]);
    }
}

#[test]
fn rotated_files_are_deleted_by_age_and_by_total_size() {
    let by_age = Rotation { age: Some(Duration::from_secs(60 * 3600)), ..Rotation::default() };
    let by_size = Rotation { total_bytes: Some(11), ..Rotation::default() };
    for rotation in [by_age, by_size] {
        let site = Site::new();
        for (day, days) in [(1, 3), (2, 2), (3, 1)] {
            site.add_rotated(&format!("2020-01-0{day}T00-00-00.000Z"), &format!("day {day}"), days);
        }
        site.write(rotation, (DEAD, 0), "new\n");
        assert_eq!(site.contents(), ["new\n", "day 2", "day 3"]);
    }
}

/// Returns one record for each of `values`, as a framework's formatter has made them.
fn verbatim(values: &[&str]) -> Lines {
    let mut lines = Lines::default();
    lines.has_verbatim = true;
    for value in values {
        lines.bytes.extend_from_slice(value.as_bytes());
        lines.end_record(0);
    }
    lines
}

#[test]
fn verbatim_records_stay_whole_and_single_whatever_their_bytes() {
    let site = Site::new();
    let lines = verbatim(&["a\nb\n", "", "\tc", "d\ne"]);
    let rotation = Rotation { bytes: Some(5), ..Rotation::default() };
    let write = |skipped: usize, count: usize| {
        let mut sink = site.sink(FileOptions { rotation: rotation.clone(), ..Default::default() });
        let excerpt = lines.all().skip(skipped).take(count);
        sink.write((DEAD, skipped as u64), excerpt, &false.into()).unwrap()
    };
    assert_eq!(write(0, 4), 2);
    assert_eq!(write(2, 1), 1);
    assert_eq!(write(0, 4), 3, "the receipt covers these");
    assert_eq!(write(3, 1), 1);
    assert_eq!(site.contents(), ["\tcd\ne", "a\nb\n"]);
}

#[test]
fn a_write_at_once_leaves_all_that_may_take_long() {
    type Write = fn(&mut Sink, u64, Excerpt<'_>) -> io::Result<usize>;
    let numbered: Write = |sink, number, excerpt| sink.write_at_once((OTHER, number), excerpt);
    let direct: Write = |sink, _, excerpt| sink.write_directly(excerpt, Deadline::NOW);
    type Obstacle = fn(&Site) -> Option<RedoLog>;
    let lock: Obstacle = |site| {
        let mut redo_log = RedoLog::open(&Companion::RedoLog.path(&site.path)).unwrap();
        redo_log.lock().unwrap();
        Some(redo_log)
    };
    let rename: Obstacle = |site| {
        fs::rename(&site.path, site.path.with_extension("log.1")).unwrap();
        None
    };
    let fill: Obstacle = |site| {
        site.append(&"full\n".repeat(20));
        None
    };
    let interrupt: Obstacle = |site| {
        site.kill_after(6);
        None
    };
    for (case, obstacle) in [lock, rename, fill, interrupt].iter().enumerate() {
        for write in [numbered, direct] {
            let site = Site::new();
            let rotation = Rotation { bytes: Some(100), ..Rotation::default() };
            let mut sink = site.sink(FileOptions { rotation, ..FileOptions::default() });
            let line = Lines::of("line\n");
            sink.write((OTHER, 0), line.all(), &false.into()).unwrap();
            assert_eq!(write(&mut sink, 1, line.all()).unwrap(), 1);
            let held = obstacle(&site);
            let before = site.contents();
            assert_eq!(write(&mut sink, 2, line.all()).unwrap(), 0, "case {case}");
            assert_eq!(site.contents(), before);
            drop(held);
            assert_eq!(sink.write((OTHER, 2), line.all(), &false.into()).unwrap(), 1);
            assert_eq!(site.contents().concat().matches("line\n").count(), 3);
        }
    }
}

fn write_directly(sink: &mut Sink, text: &str) -> usize {
    sink.write_directly(Lines::of(text).all(), Deadline::NOW).unwrap()
}

fn latest_intent(site: &Site) -> Intent {
    let mut redo_log = RedoLog::open(&Companion::RedoLog.path(&site.path)).unwrap();
    redo_log.lock().unwrap();
    redo_log.intent().unwrap()
}

#[test]
fn only_a_direct_line_that_a_kill_could_tear_is_copied_to_the_redo_log() {
    let site = Site::new();
    let mut sink = site.sink(FileOptions::default());
    let line = format!("{}\n", "x".repeat(999));
    for (number, copied_at) in [0, 0, 0, 0, 4000, 4000].into_iter().enumerate() {
        assert_eq!(write_directly(&mut sink, &line), 1);
        assert_eq!(latest_intent(&site).offset, copied_at, "line {number}");
    }
    assert_eq!(site.contents(), [line.repeat(6)]);
    sink.close((OTHER, 0));
    assert_eq!(site.names(), ["app.log"], "direct lines leave no receipt");
}

#[test]
fn a_direct_line_that_a_kill_has_torn_is_completed_by_the_next_writer() {
    let site = Site::new();
    assert_eq!(write_directly(&mut site.sink(FileOptions::default()), "a whole line\n"), 1);
    let intent = Intent { is_pending: true, ..latest_intent(&site) };
    RedoLog::open(&Companion::RedoLog.path(&site.path)).unwrap().save(&intent).unwrap();
    fs::File::options().write(true).open(&site.path).unwrap().set_len(4).unwrap();
    writer_of(&site, OTHER, "next\n").close((OTHER, 1));
    assert_eq!(site.contents(), ["a whole line\nnext\n"]);
    assert_eq!(site.names(), ["app.log"]);
}

#[test]
fn direct_lines_do_not_hide_the_receipts_of_other_writers() {
    let site = Site::new();
    let mut sink = writer_of(&site, OTHER, "first\n");
    site.write(Rotation::default(), (DEAD, 0), LINES);
    let long = format!("{}\n", "x".repeat(5000));
    assert_eq!(write_directly(&mut sink, &long), 1);
    assert_eq!(sink.write((DEAD, 0), Lines::of(LINES).all(), &false.into()).unwrap(), 3);
    assert_eq!(site.contents(), [format!("first\n{LINES}{long}")]);
}

#[test]
fn a_direct_line_follows_the_rotation_of_another_writer() {
    let site = Site::new();
    let mut sink = site.sink(FileOptions::default());
    assert_eq!(write_directly(&mut sink, "old\n"), 1);
    site.write(Rotation { bytes: Some(5), ..Rotation::default() }, (OTHER, 0), "other\n");
    assert_eq!(write_directly(&mut sink, "new\n"), 1);
    assert_eq!(site.contents(), ["other\nnew\n", "old\n"]);
}

/// Returns a sink that has written `text` as the first records of `instance`.
fn writer_of(site: &Site, instance: InstanceId, text: &str) -> Sink {
    let mut sink = site.sink(FileOptions::default());
    sink.write((instance, 0), Lines::of(text).all(), &false.into()).unwrap();
    sink
}

#[test]
fn the_last_writer_to_close_deletes_the_redo_log() {
    let site = Site::new();
    let first = writer_of(&site, DEAD, "secret\n");
    let second = writer_of(&site, OTHER, "secret\n");
    first.close((DEAD, 1));
    let left = fs::read(Companion::RedoLog.path(&site.path)).unwrap();
    assert!(!String::from_utf8_lossy(&left).contains("secret"));
    second.close((OTHER, 1));
    assert_eq!(site.names(), ["app.log"]);
}

#[test]
fn a_close_keeps_the_receipt_of_records_without_an_outcome() {
    let site = Site::new();
    writer_of(&site, DEAD, LINES).close((DEAD, 2));
    site.write(Rotation::default(), (DEAD, 2), "three\nfour\n");
    assert_eq!(site.contents(), [format!("{LINES}four\n")]);
}

#[test]
fn the_redo_log_stays_until_a_dead_run_is_recovered() {
    for is_pending in [false, true] {
        let site = Site::new();
        let other = writer_of(&site, OTHER, "\n");
        fs::write(&site.path, "").unwrap();
        match is_pending {
            true => site.kill_after(6),
            false => {
                site.append("old\n");
                site.write(Rotation::default(), (DEAD, 0), LINES);
            }
        }
        other.close((OTHER, 1));
        let mut adopter = writer_of(&site, DEAD, LINES);
        assert_eq!(site.contents(), [format!("old\n{LINES}")]);
        adopter.release((DEAD, u64::MAX));
        adopter.close((OTHER, 0));
        assert_eq!(site.names(), ["app.log"]);
    }
}

#[test]
fn a_writer_whose_redo_log_was_deleted_before_it_got_the_lock_shares_the_next_one() {
    let site = Site::new();
    let path = Companion::RedoLog.path(&site.path);
    let last = writer_of(&site, OTHER, "other\n");
    let mut late = RedoLog::open(&path).unwrap();
    last.close((OTHER, 1));
    site.write(Rotation::default(), (DEAD, 0), LINES);
    late.lock().unwrap();
    assert_eq!(late.receipt((DEAD, 0), None).1.records, 0..3);
}

#[test]
fn a_file_whose_last_line_was_late_is_rotated_by_the_next_run() {
    let site = Site::new();
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    site.write_at("old\n", now - 3);
    let interval = Some(RotationInterval::Every(Duration::from_secs(1)));
    let rotation = Rotation { interval, ..Rotation::default() };
    let mut sink = site.sink(FileOptions { rotation, ..FileOptions::default() });
    let mut lines = Lines::default();
    lines.bytes.extend_from_slice(b"late\n");
    lines.end_record((now.cast_signed() - 3) * 1000);
    sink.write((DEAD, 0), lines.all(), &false.into()).unwrap();
    sink.close((DEAD, 1));
    let modified = site.path.metadata().unwrap().modified().unwrap();
    assert_eq!(modified.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs(), now - 3);
    assert_eq!(site.names(), ["app.log"]);
}
