//! Logs that a power failure has cut. On ext4, the size of such a file covers some of its unsynced
//! lines, which read as NULs. A program that starts before the sidecar appends to those.

use std::os::unix::fs::FileExt;

use super::pauses::is_doubted;
use super::scenarios::{assert_ships, assert_warns, lines};
use super::*;

const LINE_BYTES: u64 = 21;

/// A source that had shipped `count` lines when the power failed.
fn shipped(count: u32, options: &str) -> Rig {
    let mut rig = Rig::new("*.log", options);
    rig.append("app.log", lines(0..count));
    rig.start();
    rig.run(12);
    rig.kill();
    rig
}

/// Leaves `synced` bytes of the log, and NULs up to `size`. Then boots the machine.
fn cut(rig: &mut Rig, synced: u64, size: u64) {
    zero(rig, synced, size);

    rig.pass(20_000);
    rig.booted_at = rig.now.wall;
    rig.pass(5_000);
}

/// Does that without a boot, as when the volume moves to another machine.
fn zero(rig: &mut Rig, synced: u64, size: u64) {
    let file = File::options().write(true).open(rig.path("app.log")).unwrap();
    file.set_len(synced).unwrap();
    file.set_len(size).unwrap();
    rig.touch(&file);
}

#[test]
fn a_file_is_resumed_behind_its_nuls() {
    // The cut is within the fingerprint of the file's start, or behind it.
    for count in [100, 1000] {
        let read = u64::from(count) * LINE_BYTES;
        let whole = read - 10 * LINE_BYTES;
        // The size is that of the last write, lags behind it, or covers writes that were not read.
        for (synced, size) in
            [(whole, read), (whole, read - 100), (whole - 5, read), (whole, read + 50)]
        {
            for early in [0, 2, 20] {
                let mut rig = shipped(count, "");
                let failed_at = rig.now.wall;
                cut(&mut rig, synced, size);
                if early > 0 {
                    rig.append("app.log", lines(count..count + early));
                }
                rig.start();
                rig.run(1);
                rig.append("app.log", lines(count + early..count + 30));

                assert_ships(&mut rig, &lines(0..count + 30));
                assert_eq!(rig.control.metrics().lost_files, 0, "{}", rig.warnings);
                assert!(is_doubted(&rig, failed_at), "{count} {synced} {size} {early}");
            }
        }
    }
}

#[test]
fn the_nuls_of_an_earlier_failure_cause_no_repeats() {
    let mut rig = shipped(100, "");
    for count in [100, 150, 200] {
        let size = fs::metadata(rig.path("app.log")).unwrap().len();
        cut(&mut rig, size - 10 * LINE_BYTES, size - 100);
        rig.append("app.log", lines(count..count + 50));

        assert_ships(&mut rig, &lines(0..count + 50));
        rig.kill();
    }
}

#[test]
fn nuls_among_the_unread_lines_are_a_doubt_and_join_no_record() {
    for options in ["", "records = 'traces'", "records = '^line'"] {
        let mut rig = shipped(100, options);
        let failed_at = rig.now.wall;
        rig.append("app.log", lines(100..120));
        cut(&mut rig, 110 * LINE_BYTES, 120 * LINE_BYTES);
        rig.append("app.log", lines(120..130));

        assert_ships(&mut rig, &(lines(0..110) + &lines(120..130)));
        assert!(is_doubted(&rig, failed_at), "{options}");
    }
}

/// A sidecar in a pod starts before its program, so nothing follows the NULs yet.
#[test]
fn nuls_in_place_of_the_only_unread_line_are_a_doubt() {
    let mut rig = shipped(100, "");
    let failed_at = rig.now.wall;
    rig.append("app.log", lines(100..101));
    cut(&mut rig, 100 * LINE_BYTES, 101 * LINE_BYTES);
    rig.start();
    rig.run(1);
    rig.append("app.log", lines(101..110));

    assert_ships(&mut rig, &(lines(0..100) + &lines(101..110)));
    assert!(is_doubted(&rig, failed_at), "{}", rig.warnings);
}

#[test]
fn a_reboot_that_has_cut_nothing_is_no_doubt() {
    let mut rig = shipped(100, "");
    cut(&mut rig, 100 * LINE_BYTES, 100 * LINE_BYTES);
    rig.append("app.log", lines(100..110));

    assert_ships(&mut rig, &lines(0..110));
    assert!(!rig.warnings.contains("app.log"), "{}", rig.warnings);
}

/// Without NULs, as on XFS, nothing shows where the lines of this boot begin.
#[test]
fn the_new_lines_of_a_file_that_was_only_shortened_are_not_skipped() {
    for early in [2, 20] {
        let mut rig = shipped(100, "");
        cut(&mut rig, 90 * LINE_BYTES, 90 * LINE_BYTES);
        rig.append("app.log", lines(100..100 + early));

        assert_ships(&mut rig, &(lines(0..100) + &lines(0..90) + &lines(100..100 + early)));
    }
}

#[test]
fn a_truncation_after_the_boot_is_noticed() {
    // A program that starts with the same lines, and one that writes without O_APPEND.
    for start in [lines(0..5), "\0".repeat(2100)] {
        let mut rig = shipped(100, "");
        cut(&mut rig, 90 * LINE_BYTES, 100 * LINE_BYTES);
        let content = start + &lines(100..102);
        rig.overwrite("app.log", &content);

        assert_ships(&mut rig, &(lines(0..100) + content.trim_start_matches('\0')));
        assert_warns(&rig, "the file was deleted or truncated");
    }
}

#[test]
fn nuls_behind_the_read_position_are_one_doubt_with_or_without_a_boot() {
    for damage in [cut, zero] {
        // The longer hole takes several reads.
        for nuls in [400, 1 << 20] {
            for next in ["nothing", "lines", "rotation"] {
                let mut rig = shipped(100, "");
                let failed_at = rig.now.wall;
                damage(&mut rig, 100 * LINE_BYTES, 100 * LINE_BYTES + nuls);
                if next == "rotation" {
                    rig.rename("app.log", "app.log.1");
                }
                let end = if next == "nothing" { 100 } else { 110 };
                rig.append("app.log", lines(100..end));

                assert_ships(&mut rig, &lines(0..end));
                assert!(is_doubted(&rig, failed_at), "{nuls} {next}");
                assert_eq!(rig.warnings.matches("cut at offset 2100").count(), 1, "{nuls} {next}");
            }
        }
    }
}

#[test]
fn a_preallocated_file_is_no_doubt() {
    let mut rig = Rig::new("*.log", "");
    rig.append("app.log", lines(0..100));
    zero(&mut rig, 100 * LINE_BYTES, 8192);
    assert_ships(&mut rig, &lines(0..100));

    rig.kill();
    let file = File::options().write(true).open(rig.path("app.log")).unwrap();
    file.write_all_at(lines(100..110).as_bytes(), 100 * LINE_BYTES).unwrap();
    rig.touch(&file);
    assert_ships(&mut rig, &lines(0..110));

    // The writer was killed, and its next run begins behind the unused space.
    rig.kill();
    rig.append("app.log", lines(110..120));
    assert_ships(&mut rig, &lines(0..120));
    assert!(!rig.warnings.contains("app.log"), "{}", rig.warnings);
}

#[test]
fn a_sparse_start_and_a_hole_from_before_the_first_run_are_no_doubt() {
    let mut rig = Rig::new("*.log", "");
    rig.append("old.log", lines(0..10) + &"\0".repeat(100) + &lines(10..20));
    rig.pass(1_000);
    rig.booted_at = rig.now.wall;
    rig.pass(1_000);
    assert_ships(&mut rig, &lines(0..20));

    rig.append("app.log", "\0".repeat(1 << 20) + &lines(20..30));
    assert_ships(&mut rig, &lines(0..30));
    assert!(!rig.warnings.contains(".log"), "{}", rig.warnings);
}

#[test]
fn nuls_over_lines_that_were_read_cause_no_repeats_without_a_boot() {
    for count in [100, 1000] {
        let mut rig = shipped(count, "");
        let read = u64::from(count) * LINE_BYTES;
        zero(&mut rig, read - 100, read);
        rig.append("app.log", lines(count..count + 10));

        assert_ships(&mut rig, &lines(0..count + 10));
        assert_eq!(rig.control.metrics().lost_files, 0, "{}", rig.warnings);
    }
}

#[test]
fn nuls_that_begin_within_a_line_end_it() {
    // A few at a block boundary, more elsewhere, and more than one read takes.
    for (synced, nuls) in [(4096, 10), (4000, 100), (4000, 1 << 20)] {
        let mut rig = shipped(100, "");
        let failed_at = rig.now.wall;
        rig.append("app.log", lines(100..200));
        zero(&mut rig, synced, synced + nuls);
        rig.append("app.log", lines(200..210));

        let intact = &lines(0..200)[..synced as usize];
        assert_ships(&mut rig, &format!("{intact}\n{}", lines(200..210)));
        assert!(is_doubted(&rig, failed_at), "{synced} {nuls}");
    }
}

#[test]
fn nuls_that_pad_a_field_or_a_line_are_shipped_without_a_doubt() {
    let field = format!("name=a{} id=3\n", "\0".repeat(100));
    let line = format!("a line of some length{}\n", "\0".repeat(1000));
    for text in [field, line] {
        let mut rig = Rig::new("*.log", "encoding = 'utf-8'");
        rig.start();
        for count in [200, 400] {
            rig.append("app.log", text.repeat(200));
            assert_ships(&mut rig, &text.repeat(count));
            rig.kill();
        }
        assert!(!rig.warnings.contains("app.log"), "{}", rig.warnings);
    }
}

#[test]
fn nuls_that_are_logged_while_the_source_runs_are_text() {
    let buffer = |text: &str, bytes: usize| format!("{text}{}", "\0".repeat(bytes));
    for logged in [
        format!("got {}\n", buffer("PING\n", 1000)),
        format!("got {} from a client\n", buffer("PING", 250)),
    ] {
        // The first file is known from an earlier run, and the second is new.
        let mut rig = shipped(100, "");
        rig.start();
        rig.run(1);
        rig.append("app.log", &logged);
        assert_ships(&mut rig, &(lines(0..100) + &logged));

        rig.append("new.log", lines(100..200) + &logged);
        assert_ships(&mut rig, &(lines(0..100) + &logged + &lines(100..200) + &logged));
        assert!(!rig.warnings.contains(".log"), "{}", rig.warnings);
    }
}
