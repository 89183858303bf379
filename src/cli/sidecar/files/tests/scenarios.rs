//! Situations that the model does not generate.

use std::ops::Range;
use std::os::unix::fs::{FileExt, symlink};

use logdrive::internals::cli::batch::crc32c;
use logdrive::internals::cli::sys::FileId;

use super::*;

pub(super) fn lines(numbers: Range<u32>) -> String {
    numbers
        .map(|number| format!("line {number:06} {:08x}\n", crc32c(&number.to_le_bytes())))
        .collect()
}

/// A running source that has shipped lines 0 to 99 of `app.log`.
fn following(glob: &str, options: &str) -> Rig {
    let mut rig = Rig::new(glob, options);
    rig.append("app.log", lines(0..100));
    rig.start();
    rig.run(3);
    rig
}

/// Lets every timeout pass, then compares all that was shipped, in order.
#[track_caller]
pub(super) fn assert_ships(rig: &mut Rig, expected: &str) {
    if rig.tailer.is_none() {
        rig.start();
    }
    rig.run(45);
    let shipped = (rig.shipped.len(), rig.shipped.last());
    assert!(rig.shipped.iter().eq(expected.lines()), "{shipped:?}\n{}", rig.warnings);
}

#[track_caller]
pub(super) fn assert_warns(rig: &Rig, text: &str) {
    assert!(rig.warnings.contains(text), "{}", rig.warnings);
}

#[test]
fn files_outside_the_globs_are_not_shipped() {
    let mut rig = following("{app,secret}.log", "exclude = 'secret*'");
    for name in
        ["app.log.pos", "app.logins.csv", "app-2.log", "app.log.7", "secret.log", "secret.log.1"]
    {
        rig.append(name, format!("{name}\n"));
    }
    rig.run(1);
    rig.rename("app.log", "app.log.1");
    rig.rename("app-2.log", "app-2.log.1");
    rig.append("app-2.log", "more\n");
    rig.append("app.log", lines(100..110));
    rig.run(1);
    rig.append("app-3.log", "another process\n");
    rig.append("app.log", lines(110..120));
    assert_ships(&mut rig, &lines(0..120));
}

#[test]
fn utf16_without_a_byte_order_mark_causes_a_warning_unless_it_is_configured() {
    let utf16 = Vec::from_iter("started\n".encode_utf16().flat_map(u16::to_le_bytes));

    let mut rig = following("*.log", "");
    rig.append("wide.log", &utf16);
    rig.run(5);
    assert_warns(&rig, "wide.log: looks like UTF-16 without a byte order mark");

    let mut rig = Rig::new("*.log", "encoding = 'utf-16le'");
    rig.start();
    rig.append("wide.log", &utf16);
    assert_ships(&mut rig, "started");
    assert!(!rig.warnings.contains("UTF-16"), "{}", rig.warnings);
}

#[test]
fn checkpoints_do_not_accumulate_with_rotations() {
    let mut rig = following("*.log", "");
    for number in 100..140 {
        rig.rename("app.log", "app.log.1");
        rig.append("app.log", lines(number..number + 1));
        rig.run(1);
    }
    rig.run(20);
    assert_ships(&mut rig, &lines(0..140));
    let saved = checkpoint::decode(&fs::read(rig.checkpoints()).unwrap()).unwrap();
    assert_eq!((saved.checkpoints.len(), rig.warnings.as_str()), (16 + 3, ""));
}

#[test]
fn rotations_from_before_the_first_start_are_not_shipped_when_compressed_later() {
    let mut rig = Rig::new("*.log", "");
    rig.append("app.log.2.gz", compress(b"older\n", "gz"));
    rig.append("app.log.1", "old\n");
    rig.append("app.log", "new\n");
    rig.start();
    rig.kill();
    rig.append("app.log.1.gz", compress(b"old\n", "gz"));
    rig.remove("app.log.1");
    assert_ships(&mut rig, "new\n");
}

#[test]
fn what_an_earlier_run_has_skipped_or_shipped_stays_so() {
    // The wider glob is new, and matches a rotated file too.
    for glob in ["*.log", "*"] {
        let mut rig = Rig::new("*.log", "start = 'end'");
        rig.append("idle.log", "skipped, and never grown\n");
        rig.append("app.log", "skipped\n");
        rig.start();
        rig.append("app.log", lines(0..10));
        rig.run(3);
        rig.rename("app.log", "app.log.1");
        rig.append("app.log", lines(10..20));
        rig.run(45);
        rig.kill();

        rig.append("app.log.2.gz", compress(&fs::read(rig.path("app.log.1")).unwrap(), "gz"));
        rig.remove("app.log.1");
        rig.rename("app.log", "app.log.1");
        rig.append("app.log", lines(20..30));
        rig.section = format!("path = '~/{glob}'");
        assert_ships(&mut rig, &lines(0..30));
    }
}

#[test]
fn missed_rotations_are_read_in_order_from_an_archive_directory() {
    let mut rig = following("app.log", "archives = '~/../far/*'");
    rig.kill();
    rig.remove("app.log");
    for index in [0, 3, 1, 6, 2, 5, 4] {
        let archive = compress(lines(index * 300..index * 300 + 300).as_bytes(), "zst");
        rig.append(&format!("../far/away/app-2026-01-01.{}.log.zst", index + 7), archive);
    }
    rig.append("app.log", lines(2100..2110));
    assert_ships(&mut rig, &lines(0..2110));
    assert_eq!(rig.warnings, "");
}

#[test]
fn a_large_archive_does_not_delay_other_files() {
    let mut rig = following("*.log", "leave_out = ['#']");
    rig.kill();
    let content = lines(0..100) + &("#".repeat(999) + "\n").repeat(8000) + "last\n";
    rig.append("app.log.1.zst", compress(content.as_bytes(), "zst"));
    rig.remove("app.log");
    rig.append("other.log", "other\n");
    rig.pass(1000);
    rig.start();
    (0..2).for_each(|_| rig.round(1));
    assert_eq!(rig.shipped[100..], ["other"]);
    assert_ships(&mut rig, &(lines(0..100) + "other\nlast\n"));
    assert_eq!(rig.control.filtered(), 8000);
}

#[test]
fn a_truncated_archive_is_a_loss_only_without_its_source() {
    for has_source in [true, false] {
        let mut rig = following("*.log", "");
        rig.kill();
        rig.append("app.log", lines(100..5000));
        rig.rename("app.log", "app.log.1");
        let archive = compress(lines(0..5000).as_bytes(), "gz");
        rig.append("app.log.1.gz", &archive[..archive.len() / 2]);
        if !has_source {
            rig.remove("app.log.1");
        }
        rig.append("app.log", "new\n");
        rig.start();
        rig.run(30);
        assert_warns(&rig, "app.log.1.gz: the archive is damaged");
        assert_eq!(rig.control.take_losses().records, u64::from(!has_source));
        assert!(rig.shipped.iter().take(1000).eq(lines(0..1000).lines()));
        assert_eq!(
            (rig.shipped.len() == 5001, rig.shipped.last().unwrap().as_str()),
            (has_source, "new")
        );
    }
}

#[test]
fn unsupported_compression_is_named_and_reading_resumes_once_it_is_unpacked() {
    let mut rig = following("*.log", "");
    rig.kill();
    rig.remove("app.log");
    rig.append("app.log.1.xz", b"\xfd7zXZ\0data");
    assert_ships(&mut rig, &lines(0..100));
    assert_warns(&rig, "xz compression is not supported");
    assert_eq!(rig.control.take_losses().records, 1);
    rig.append("app.log.1", lines(0..200));
    assert_ships(&mut rig, &lines(0..200));
}

#[test]
fn a_file_deleted_in_an_outage_is_reported_once_with_its_unread_bytes() {
    for option in ["", "deleted_bytes_max = '1KiB'"] {
        let mut rig = following("*.log", option);
        rig.is_spool_full = true;
        rig.append("app.log", lines(100..200));
        rig.remove("app.log");
        rig.run(3);
        assert_eq!(rig.control.metrics().deleted_bytes, if option.is_empty() { 4200 } else { 0 });
        for _ in 0..2 {
            rig.kill();
            assert_ships(&mut rig, &lines(0..100));
        }
        assert_eq!(
            rig.warnings.matches("app.log: lost at least 2100 bytes after offset 2100").count(),
            1
        );
    }
}

#[test]
fn a_deleted_file_that_was_read_to_its_end_is_no_loss_after_a_kill() {
    for end in [100, 150] {
        let mut rig = following("*.log", "");
        rig.is_spool_full = true;
        rig.append("app.log", lines(100..end));
        rig.remove("app.log");
        while rig.control.metrics().deleted_bytes == 0 {
            rig.round(100);
        }
        rig.is_spool_full = false;
        rig.round(1);
        rig.round(1);
        rig.kill();
        assert_ships(&mut rig, &lines(0..end));
        assert_eq!(rig.control.take_losses().records, 0, "{}", rig.warnings);
    }
}

#[test]
#[cfg(target_os = "linux")]
fn the_last_record_of_a_removed_container_does_not_wait_for_more_lines() {
    let mut rig = Rig::new("*/*/*.log", "records = 'traces'\nflush_timeout = '1m'");
    rig.append("shop_web_1/app/0.log", "2026-01-01T00:00:00.0Z stdout F last\n");
    rig.start();
    rig.run(1);
    rig.remove("shop_web_1/app/0.log");
    rig.run(1);
    rig.kill();
    assert_ships(&mut rig, "last");
}

#[test]
fn a_deleted_file_that_is_still_written_is_a_loss_after_a_kill() {
    let mut rig = following("*.log", "");
    let mut writer = File::options().append(true).open(rig.path("app.log")).unwrap();
    rig.remove("app.log");
    rig.run(12);
    writer.write_all(lines(100..110).as_bytes()).unwrap();
    rig.run(3);
    rig.kill();
    assert_ships(&mut rig, &lines(0..110));
    assert_eq!(rig.control.take_losses().records, 1);
}

#[test]
fn a_copy_that_lacks_lines_read_before_the_truncation_is_not_shipped_again() {
    let mut rig = following("*.log", "");
    rig.append("app.log.1", lines(0..90));
    rig.overwrite("app.log", lines(100..110));
    assert_ships(&mut rig, &lines(0..110));
    rig.append("app.log.2.gz", compress(lines(0..90).as_bytes(), "gz"));
    rig.remove("app.log.1");
    assert_ships(&mut rig, &lines(0..110));
}

#[test]
fn a_longer_replacement_resumes_and_an_overwritten_file_restarts() {
    let mut rig = following("*.log", "");
    rig.append(".app.log.part", lines(0..200));
    rig.rename(".app.log.part", "app.log");
    assert_ships(&mut rig, &lines(0..200));
    rig.overwrite("app.log", lines(200..400));
    assert_ships(&mut rig, &lines(0..400));
}

#[test]
fn equal_output_of_another_run_or_process_is_shipped() {
    let mut rig = following("*.log", "");
    let mut expected = lines(0..100);
    for (pause, end) in [(0, 100), (3, 110)] {
        rig.remove("app.log");
        rig.run(pause);
        rig.append("app.log", lines(0..end));
        expected += &lines(0..end);
        assert_ships(&mut rig, &expected);
    }
    rig.append("app-2.log", lines(0..50));
    assert_ships(&mut rig, &(expected + &lines(0..50)));
}

#[test]
fn a_preallocated_file_is_read_as_it_fills() {
    let mut rig = Rig::new("*.log", "");
    let file = File::create(rig.path("app.log")).unwrap();
    file.set_len(8 << 20).unwrap();
    rig.start();
    for end in [1, 100, 2000] {
        file.write_all_at(lines(0..end).as_bytes(), 0).unwrap();
        // As with writes through a memory map.
        file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        assert_ships(&mut rig, &lines(0..end));
    }
}

#[test]
fn a_file_is_followed_once_through_links_and_overlapping_globs() {
    let mut rig = Rig::new("{**,app*}", "");
    rig.append("app.log", "once\n");
    symlink("app.log", rig.path("current")).unwrap();
    symlink("..", rig.path("sub/loop")).unwrap();
    fs::hard_link(rig.path("app.log"), rig.path("sub/hard")).unwrap();
    rig.append("sub/equal", "once\n");
    assert_ships(&mut rig, "once\nonce\n");
}

#[test]
fn a_wider_glob_starts_at_the_end_only_of_files_that_it_adds() {
    let mut rig = following("app.log", "start = 'end'");
    rig.kill();
    rig.rename("app.log", "app.log.1");
    rig.append("app.log", "new\n");
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    rig.append("other.log", utf16("\u{feff}old\nha"));
    rig.section = rig.section.replace("app.log", "*.log");
    assert_ships(&mut rig, "new\n");
    rig.append("other.log", utf16("lf\n"));
    assert_ships(&mut rig, "new\nhalf\n");
}

#[test]
fn a_file_that_a_power_failure_shortened_is_not_read_again() {
    let mut rig = following("*.log", "");
    rig.kill();
    rig.overwrite("app.log", lines(0..60));
    rig.booted_at = rig.now.wall;
    rig.start();
    rig.append("app.log", lines(100..110));
    assert_ships(&mut rig, &lines(0..110));
}

#[test]
fn finishing_flushes_open_records_and_waits_for_their_commit() {
    for (unterminated, expected) in [(false, &["a\n b"][..]), (true, &["a\n b", "c"])] {
        let mut rig = following("*.log", "records = 'traces'");
        rig.append("late.log", "a\n b\nc");
        rig.control.finish(unterminated);
        for is_spool_full in [true, false] {
            rig.is_spool_full = is_spool_full;
            (0..4).for_each(|_| rig.round(100));
            assert_eq!(rig.control.is_finished(), !is_spool_full);
        }
        assert_eq!(rig.shipped[100..], *expected);
    }
}

#[test]
fn a_path_that_cannot_work_is_a_problem_but_a_missing_file_is_not() {
    let mut rig = following("sub", "");
    assert_eq!(rig.control.problem(), None);
    rig.append("sub/app.log", "x\n");
    rig.run(1);
    assert!(rig.control.problem().unwrap().contains("sub: is a directory"));
}

#[test]
fn an_unreadable_path_beside_a_readable_one_is_a_problem_while_it_lasts() {
    let mut rig = following("*.log", "");
    symlink("loop.log", rig.path("loop.log")).unwrap();
    rig.run(11);
    assert!(rig.control.problem().unwrap().contains("loop.log: cannot read"));
    rig.remove("loop.log");
    rig.run(11);
    assert_eq!(rig.control.problem(), None);
}

#[test]
fn deleted_checkpoints_are_written_again() {
    let mut rig = following("*.log", "");
    fs::remove_dir_all(rig.checkpoints().parent().unwrap()).unwrap();
    rig.run(11);
    rig.kill();
    assert_ships(&mut rig, &lines(0..100));
}

/// A version 1 entry for a file (kind 1) of which `read` was shipped, or for a glob (kind 2).
fn v1_entry(rig: &Rig, kind: u8, number: u32, name: &str, read: &str) -> Vec<u8> {
    let (path, read) = (rig.path(name), read.as_bytes());
    let id = fs::metadata(&path).map(|metadata| FileId::of(&metadata)).unwrap_or_default();
    let (path, window) = (path.to_str().unwrap(), read.len().min(64));
    let mark =
        u64::from(crc32c(&read[..window])) << 32 | u64::from(crc32c(&read[read.len() - window..]));
    let numbers = [read.len() as u64, mark, rig.now.wall / SECOND].map(u64::to_le_bytes).concat();
    let length = (path.len() as u16).to_le_bytes();
    let body =
        [&number.to_le_bytes()[..], &id.0, &numbers, &length, &[kind], &[0; 13], path.as_bytes()]
            .concat();
    [&crc32c(&body).to_le_bytes()[..], &body, &vec![0; 508 - body.len()]].concat()
}

#[test]
fn version_1_checkpoints_migrate_even_if_the_file_was_compressed_meanwhile() {
    for is_rotated in [false, true] {
        let mut rig = Rig::new("*.log", "start = 'end'");
        rig.append("app.log.9.gz", compress(b"shipped long ago\n", "gz"));
        rig.pass(60_000);
        rig.append("app.log", lines(0..200));
        let mut bytes = [&b"LDFILES1"[..], &[7; 16], &2_u32.to_le_bytes()].concat();
        bytes.extend(crc32c(&bytes).to_le_bytes());
        bytes.resize(512, 0);
        bytes.extend(v1_entry(&rig, 1, 0, "app.log", &lines(0..100)));
        bytes.extend(v1_entry(&rig, 2, 0, "*.log", ""));
        if is_rotated {
            rig.append("app.log.1.gz", compress(lines(0..200).as_bytes(), "gz"));
            rig.remove("app.log");
        } else {
            // Overlapping globs left a second entry.
            bytes.extend(v1_entry(&rig, 1, 1, "app.log", &lines(0..100)));
        }
        rig.append("app.log", lines(200..300));
        logdrive::internals::cli::sys::file::create_private_directory(
            rig.checkpoints().parent().unwrap(),
        )
        .unwrap();
        fs::write(rig.checkpoints(), bytes).unwrap();
        rig.start();
        rig.kill();
        assert!(fs::read(rig.checkpoints()).unwrap().starts_with(b"LDFILES2"));
        assert_ships(&mut rig, &lines(100..300));
        assert_eq!(rig.warnings, "");
    }
}

#[test]
fn a_missed_rotation_is_read_before_a_newer_one_that_is_being_located() {
    let mut rig = following("app.log", "");
    rig.kill();
    rig.rename("app.log", "app.log.3");
    rig.append("app.log.2.gz", compress(lines(100..1000).as_bytes(), "gz"));
    rig.append("app.log.1", lines(1000..2000));
    rig.append("app.log", lines(2000..2100));
    // This run saves the two plain files, and ends before it has inspected the archive.
    rig.start();
    rig.kill();
    rig.pass(200);
    rig.append("app.log.1.gz", compress(lines(1000..2000).as_bytes(), "gz"));
    rig.remove("app.log.1");
    assert_ships(&mut rig, &lines(0..2100));
}

#[test]
fn the_repeated_hour_is_decided_across_idle_times_and_rotations() {
    let mut rig = Rig::new("a.log", "timezone = 'Europe/Berlin'");
    rig.append("a.log", "2023-10-29 01:50:00 a\n");
    rig.start();
    rig.run(3);
    rig.append("a.log", "2023-10-29 02:50:00 b\n");
    rig.run(3);
    rig.rename("a.log", "a.log.1");
    rig.append("a.log", "2023-10-29 02:10:00 c\n");
    rig.run(15);
    let minutes =
        rig.times.iter().map(|time| (time.unwrap() - rig.times[0].unwrap()) / 60 / SECOND);
    assert_eq!(minutes.collect::<Vec<_>>(), [0, 60, 80]);
}

#[test]
fn read_times_increase_strictly_unless_the_clock_is_set_back() {
    let mut times = ReadTimes::default();
    let read = [9 * SECOND, 9 * SECOND, 9 * SECOND - 5, 10 * SECOND, SECOND].map(|wall| {
        times.advance(wall);
        times.next()
    });
    assert_eq!(read, [9 * SECOND + 1, 9 * SECOND + 2, 9 * SECOND + 3, 10 * SECOND + 1, SECOND + 1]);
}

#[test]
fn an_exclusion_applies_to_every_path_behind_a_symlink() {
    for exclude in ["~/pods/vault_*", "~/docker", "secret.log"] {
        let mut rig = Rig::new("links/*.log", &format!("exclude = '{exclude}'"));
        rig.append("docker/secret.log", "secret\n");
        symlink(rig.path("docker/secret.log"), rig.path("pods/vault_1/0.log")).unwrap();
        symlink("../pods/vault_1/0.log", rig.path("links/vault.log")).unwrap();
        rig.append("links/shop.log", "public\n");

        assert_ships(&mut rig, "public\n");
        assert_warns(&rig, "links/vault.log: skipped: it links to an excluded file");
    }
}

#[test]
fn a_link_to_the_current_one_of_excluded_dated_files_is_followed() {
    let mut rig = Rig::new("*.log", "exclude = 'app-2*.log'");
    rig.append("app-2026.log", "old\n");
    rig.append("app-2027.log", "current\n");
    symlink("app-2027.log", rig.path("current.log")).unwrap();

    assert_ships(&mut rig, "current\n");
    assert_warns(&rig, "exclude the link too");
}

#[test]
fn a_new_exclusion_stops_a_file_in_a_linked_directory() {
    let mut rig = Rig::new("link/*.log", "");
    rig.append("real/app.log", "before\n");
    symlink("real", rig.path("link")).unwrap();
    assert_ships(&mut rig, "before\n");

    rig.kill();
    rig.section += "exclude = '~/real/*.log'";
    rig.append("real/app.log", "after\n");
    assert_ships(&mut rig, "before\n");
    assert_warns(&rig, "link/app.log: skipped: it links to an excluded file");
}

#[test]
fn a_glob_whose_matches_are_all_skipped_says_why() {
    for (name, expected) in
        [("app.log.1.gz", "only compressed files"), ("gc.log", "only excluded files")]
    {
        let mut rig = Rig::new("*", "exclude = 'gc.log'");
        rig.append(name, compress(b"old\n", "gz"));

        assert_ships(&mut rig, "");
        assert_warns(&rig, expected);
    }
}
