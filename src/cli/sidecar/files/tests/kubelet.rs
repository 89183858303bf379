//! Container logs as the kubelet rotates and deletes them.
//!
//! It renames the live file, and then has the runtime reopen it. containerd writes a long line as
//! several entries, each to the file that it has open at that moment.

use super::*;

const LOG: &str = "shop_web_1/app/0.log";

fn entry(tag: &str, text: &str) -> String {
    format!("2026-01-01T00:00:00.0Z stdout {tag} {text}\n")
}

/// A running source that has shipped the line "first".
fn following(options: &str) -> Rig {
    let mut rig = Rig::new("*/*/*.log", options);
    rig.append(LOG, entry("F", "first"));
    rig.start();
    rig.run(3);
    rig
}

/// Returns the name of the rotated file.
fn rotate(rig: &mut Rig, second: u32) -> String {
    let rotated = format!("{LOG}.20260101-0000{second:02}");
    rig.rename(LOG, &rotated);
    rig.append(LOG, "");
    rotated
}

#[test]
#[cfg(target_os = "linux")]
fn a_line_that_a_rotation_has_cut_is_joined_after_a_stall() {
    // The stall begins before or after the source has seen the rotation, and outlasts the quiet
    // time of a rotated file or also the longest flush timeout.
    for (seen_seconds, stall_millis) in [(0, 6_000), (0, 11_000), (1, 6_000), (1, 11_000)] {
        let mut rig = following("");
        rig.append(LOG, entry("P", "one "));
        rig.run(1);
        rotate(&mut rig, 0);
        rig.run(seen_seconds);
        rig.append(LOG, entry("F", "line"));

        rig.round(stall_millis);
        rig.run(15);
        assert_eq!(rig.shipped, ["first", "one line"], "{seen_seconds} {stall_millis}");
    }
}

#[test]
fn lines_that_rotations_have_cut_are_joined_after_an_outage() {
    for options in ["", "records = 'traces'"] {
        let mut rig = following(options);
        rig.is_spool_full = true;
        let mut expected = vec!["first".to_owned()];
        for number in 0..7 {
            rig.append(LOG, entry("P", &format!("line {number} ")));
            let rotated = rotate(&mut rig, number);
            rig.append(LOG, entry("F", &format!("ends {number}")));
            expected.push(format!("line {number} ends {number}"));
            rig.run(2);

            // The kubelet compresses all but the newest.
            if number < 6 {
                let archive = compress(&fs::read(rig.path(&rotated)).unwrap(), "gz");
                rig.append(&format!("{rotated}.gz"), archive);
                rig.remove(&rotated);
            }
        }
        // Only the archives are left after a restart.
        rig.run(2);
        rig.kill();
        rig.start();
        rig.run(20);

        rig.is_spool_full = false;
        rig.run(15);
        assert_eq!(rig.shipped, expected, "{options}");
    }
}

#[test]
fn a_rotated_file_ends_its_line_if_nothing_follows() {
    let mut rig = following("");
    rig.append(LOG, entry("P", "cut"));
    rotate(&mut rig, 0);
    rig.run(7);
    assert_eq!(rig.shipped, ["first", "cut"]);
}

#[test]
fn a_line_that_spans_three_files_blocks_no_other() {
    let mut rig = following("");
    rig.is_spool_full = true;
    for (number, text) in [(0, "a"), (1, "b")] {
        rig.append(LOG, entry("P", text));
        rotate(&mut rig, number);
        rig.run(1);
    }
    rig.append(LOG, entry("F", "c") + &entry("F", "last"));
    rig.run(10);

    rig.is_spool_full = false;
    rig.run(2);
    assert_eq!(rig.shipped.concat(), "firstabclast");
}

/// Writes a file of 1,000 lines and 50,000 bytes, and rotates it.
fn fill_and_rotate(rig: &mut Rig, number: u32) -> String {
    let lines = (0..1000).map(|line| entry("F", &format!("line {number:04}.{line:07}")));
    rig.append(LOG, String::from_iter(lines));
    let rotated = rotate(rig, number);
    rig.run(2);
    rotated
}

#[test]
#[cfg(target_os = "linux")]
fn an_outage_holds_no_more_deleted_logs_than_the_limit() {
    let mut rig = following("deleted_bytes_max = '120KiB'");
    rig.is_spool_full = true;
    for number in 0..6 {
        let rotated = fill_and_rotate(&mut rig, number);
        rig.remove(&rotated);
        rig.run(2);
        assert!(rig.control.metrics().deleted_bytes <= 120 << 10);
    }

    rig.is_spool_full = false;
    rig.run(15);
    assert_eq!((rig.shipped.len(), rig.shipped[1].as_str()), (2001, "line 0004.0000000"));
    assert_eq!(rig.control.metrics().lost_bytes, 200_000);
    assert_eq!(rig.warnings.matches("--deleted-bytes-max").count(), 4, "{}", rig.warnings);
    assert!(!rig.warnings.contains("--archives"), "{}", rig.warnings);
}

#[test]
#[cfg(target_os = "linux")]
fn a_deleted_log_that_was_read_takes_no_room_from_an_unread_one() {
    let other = "shop_web_2/app/0.log";
    let mut rig = following("deleted_bytes_max = '60KiB'");
    rig.append(other, entry("F", &"x".repeat(1000)).repeat(50));
    rig.run(12);
    rig.is_spool_full = true;
    let rotated = fill_and_rotate(&mut rig, 0);
    rig.remove(&rotated);
    rig.remove(other);
    rig.run(5);

    rig.is_spool_full = false;
    rig.run(5);
    assert_eq!(rig.shipped.len(), 1051, "{}", rig.warnings);
}

#[test]
fn the_logs_that_a_restart_gives_up_count_with_their_bytes_and_lines() {
    let mut rig = following("");
    rig.is_spool_full = true;
    for number in 0..3 {
        let rotated = fill_and_rotate(&mut rig, number);
        rig.run(10);
        rig.remove(&rotated);
    }
    rig.kill();
    rig.start();
    rig.run(10);

    let loss = rig.control.take_losses();
    assert_eq!(loss.bytes, 150_000);
    assert!((2970..=3030).contains(&loss.records), "{loss:?}");
}

#[test]
#[cfg(target_os = "linux")]
fn a_partly_read_log_that_was_given_up_is_counted_once_through_a_kill() {
    let mut rig = following("deleted_bytes_max = '1KiB'");
    rig.is_spool_full = true;
    let rotated = fill_and_rotate(&mut rig, 0);
    // One batch is read, and never committed.
    rig.is_spool_full = false;
    rig.round(100);
    rig.is_spool_full = true;
    rig.remove(&rotated);
    rig.run(5);
    let given_up = rig.control.take_losses().bytes;
    assert_eq!(given_up, 40_000);

    rig.kill();
    rig.start();
    rig.run(5);
    assert_eq!(given_up + rig.control.take_losses().bytes, 50_000);
}
