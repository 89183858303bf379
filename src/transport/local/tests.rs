//! Interrupted writes, rotation and compression, on real files.

use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, SystemTime};

use tempfile::TempDir;

use super::redo_log::{Intent, RedoLog};
use super::*;
use crate::sys::file_id::FileId;

const DEAD: InstanceId = InstanceId([1; 16]);
const OTHER: InstanceId = InstanceId([2; 16]);
const LINES: &str = "one\ntwo\nthree\n";

struct Site {
    dir: TempDir,
    path: PathBuf,
}

impl Site {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self { path: dir.path().join("app.log"), dir }
    }

    /// Simulates a process that writes `lines` and exits.
    fn write(&self, rotation: Rotation, (instance, mut number): RecordId, mut lines: &str) {
        let mut sink = Sink::new(LocalTarget::File(self.path.clone()), rotation, false);
        while !lines.is_empty() {
            let done = sink.write((instance, number), lines.as_bytes(), &false.into()).unwrap();
            number += count_lines(&lines.as_bytes()[..done]);
            lines = &lines[done..];
        }
        assert_eq!(sink.take_archive_error(), None);
    }

    fn append(&self, text: &str) {
        let file = fs::File::options().append(true).create(true).open(&self.path);
        file.unwrap().write_all(text.as_bytes()).unwrap();
    }

    /// Leaves the files as if a process was killed after writing `bytes` of [`LINES`].
    fn kill_after(&self, bytes: usize) {
        self.append("old\n");
        let mut redo_log = RedoLog::lock(&companion(&self.path, redo_log::SUFFIX)).unwrap();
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
            flate2::read::GzDecoder::new(file).read_to_string(&mut text).unwrap();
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
fn an_interrupted_write_is_completed_in_the_renamed_file() {
    let site = Site::new();
    site.kill_after(6);
    fs::rename(&site.path, site.path.with_extension("log.1")).unwrap();
    site.recover();
    assert_eq!(site.contents(), ["other\nfour\n".to_owned(), format!("old\n{LINES}")]);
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
    let mut sink = Sink::new(LocalTarget::File(site.path.clone()), Rotation::default(), false);
    for number in (0..2200).step_by(2) {
        sink.write((OTHER, number), b"other\n", &false.into()).unwrap();
        sink.finish_batch((OTHER, number + 1));
    }
    fs::remove_file(&site.path).unwrap();
    site.write(Rotation::default(), (DEAD, 1), "two\nthree\nfour\n");
    assert_eq!(site.contents(), ["four\n"]);
}

#[test]
fn a_corrupt_redo_log_is_replaced_and_a_newer_one_is_refused() {
    let site = Site::new();
    let redo_log = companion(&site.path, redo_log::SUFFIX);
    fs::write(&redo_log, [0xff; 70_000]).unwrap();
    site.write(Rotation::default(), (DEAD, 0), LINES);
    fs::write(&redo_log, "LDJ2").unwrap();
    let mut sink = Sink::new(LocalTarget::File(site.path.clone()), Rotation::default(), false);
    let error = sink.write((OTHER, 0), b"x\n", &false.into()).unwrap_err();
    assert!(error.to_string().contains("newer version"), "{error}");
    assert_eq!(site.contents(), [LINES]);
}

#[test]
fn files_rotate_between_lines_and_only_ours_are_pruned_and_compressed() {
    let site = Site::new();
    for name in ["app.log.1", "app.log.2020-01-01T00-00-00Z"] {
        fs::write(site.dir.path().join(name), "foreign").unwrap();
    }
    let rotation = Rotation { bytes: Some(8), keep: Some(3), ..Rotation::default() };
    site.write(rotation, (DEAD, 0), "pruned\none\ntwo\nlonger than a file\nsix\nseven\n");
    let plain = ["seven\n", "foreign", "foreign", "one\ntwo\n", "longer than a file\n", "six\n"];
    assert_eq!(site.contents(), plain);

    fs::write(companion(&site.path, "logdrive-partial"), "left by a crash").unwrap();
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
    let interval = Some(Duration::from_secs(50 * 365 * 86_400));
    let rotation = Rotation { interval, ..Rotation::default() };
    site.write(rotation, (DEAD, 0), "one\n");
    site.write(rotation, (OTHER, 0), "two\n");
    assert_eq!(site.contents(), ["one\ntwo\n", "old\n"]);
    assert_eq!(fs::metadata(&site.path).unwrap().permissions().mode() & 0o777, 0o600);
}
