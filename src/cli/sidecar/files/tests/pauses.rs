//! For which times the source vouches.

use std::os::unix::fs::symlink;

use super::*;
use crate::sidecar::kubernetes::{PodKey, PodMetadata};

const WEB: &str = "shop_web_1/app/0.log";
const OWN: &str = "logs_sidecar_2/logdrive/0.log";
const LINE: &str = "2026-01-01T00:00:00.0Z stdout F text\n";

/// A source that has read the logs of a service and of its own pod.
fn node() -> Rig {
    let mut rig = Rig::new("*/*/*.log", "");
    for log in [WEB, OWN] {
        rig.append(log, LINE);
        for dir in rig.path(log).ancestors().skip(1).take(3) {
            rig.touch(&File::open(dir).unwrap());
        }
    }
    rig.start();
    rig.run(12);
    rig
}

fn stop(rig: &mut Rig) {
    rig.control.finish(false);
    rig.run(1);
    let mut tailer = rig.tailer.take().unwrap();
    tailer.stop();
    rig.pauses.extend(tailer.take_pauses());
}

/// Starts the source after `seconds`, and returns a time at which it was away.
fn restart(rig: &mut Rig, seconds: u64) -> u64 {
    let away = rig.now.wall + SECOND;
    rig.pass(seconds * 1_000);
    rig.is_spool_full = false;
    rig.start();
    rig.run(12);
    away
}

fn remove_pod(rig: &Rig, log: &str) {
    fs::remove_dir_all(rig.path(log).ancestors().nth(2).unwrap()).unwrap();
}

pub(super) fn is_doubted(rig: &Rig, time: u64) -> bool {
    let is_withdrawn = |id| rig.pauses.iter().any(|pause| pause.id == id && pause.is_withdrawn);
    rig.pauses.iter().any(|it| (it.from..=it.until).contains(&time) && !is_withdrawn(it.id))
}

#[test]
fn a_rolling_upgrade_has_no_pause() {
    let mut rig = node();
    rig.append(WEB, "2026-01-01T00:00:00.0Z stdout F unfinished");
    rig.run(30);
    stop(&mut rig);
    rig.append("logs_sidecar_3/logdrive/0.log", LINE);
    remove_pod(&rig, OWN);
    restart(&mut rig, 45);
    assert_eq!(rig.pauses, []);
    assert_eq!(rig.warnings, "");
}

#[test]
fn a_long_absence_is_a_pause_unless_no_directory_has_changed() {
    for has_job in [false, true] {
        for leave in [stop, Rig::kill] {
            let mut rig = node();
            let before = rig.now.wall - 11 * SECOND;
            leave(&mut rig);
            rig.append(WEB, LINE);
            if has_job {
                rig.append("shop_job_4/app/0.log", LINE);
                remove_pod(&rig, "shop_job_4/app/0.log");
            }
            let away = restart(&mut rig, 65);
            assert_eq!(is_doubted(&rig, away), has_job);
            assert!(!is_doubted(&rig, before) && !is_doubted(&rig, rig.now.wall - 5 * SECOND));
        }
    }
}

#[test]
fn a_short_absence_is_a_pause_if_something_unknown_was_removed() {
    let mut rig = node();
    stop(&mut rig);
    // A removal leaves the directory newer than its entries, whose change times are not virtual.
    let removed =
        fs::metadata(rig.checkpoints()).unwrap().modified().unwrap() + Duration::from_secs(1);
    File::open(rig.path("")).unwrap().set_modified(removed).unwrap();
    let away = restart(&mut rig, 5);
    assert!(is_doubted(&rig, away));
}

#[test]
fn other_files_raise_no_doubt_about_a_literal_path_that_has_the_same_file() {
    for (glob, text, is_rotated, is_doubtful) in [
        ("app.log", LINE, false, false),
        ("app.log", "", false, true),
        ("{app.log,other/*.log}", LINE, false, false),
        ("app.log", LINE, true, true),
        ("{app.log,absent.log}", LINE, false, true),
        ("{app.log,*.out}", LINE, false, true),
    ] {
        let mut rig = Rig::new(glob, "");
        rig.append("app.log", text);
        rig.append("other/web.log", LINE);
        rig.touch(&File::open(rig.path("other")).unwrap());
        rig.start();
        rig.run(12);
        stop(&mut rig);

        if is_rotated {
            rig.rename("app.log", "app.log.1");
        }
        rig.append("app.log", "later\n");
        rig.append("notes.txt", "unrelated\n");
        let away = restart(&mut rig, 65);
        assert_eq!(is_doubted(&rig, away), is_doubtful, "{glob} {text:?} {is_rotated}");
    }
}

#[test]
fn nor_about_a_file_that_has_stayed_empty() {
    let mut rig = Rig::new("error.log", "");
    // The file's change time is real, so the stop must be later than any run of this test.
    rig.now.wall = 4_000_000_000 * SECOND;
    rig.append("error.log", "");
    rig.start();
    rig.run(12);
    stop(&mut rig);

    rig.append("notes.txt", "unrelated\n");
    let away = restart(&mut rig, 65);
    assert!(!is_doubted(&rig, away));
}

#[test]
fn a_frozen_source_is_absent() {
    let mut rig = node();
    rig.append("shop_job_4/app/0.log", LINE);
    remove_pod(&rig, "shop_job_4/app/0.log");
    rig.round(65_000);
    rig.run(12);
    assert!(is_doubted(&rig, rig.now.wall - 30 * SECOND));
}

#[test]
fn a_read_pod_that_goes_in_a_restart_is_a_doubt_and_no_loss() {
    let mut rig = node();
    stop(&mut rig);
    remove_pod(&rig, WEB);
    let away = restart(&mut rig, 5);
    assert!(is_doubted(&rig, away));
    assert_eq!(rig.control.take_losses().records, 0);
}

#[test]
fn lines_that_a_stop_leaves_unread_are_doubted_until_the_next_run_has_them() {
    for is_removed in [false, true] {
        let mut rig = node();
        rig.is_spool_full = true;
        rig.append(WEB, LINE);
        let written = rig.now.wall;
        stop(&mut rig);
        assert!(is_doubted(&rig, written));
        if is_removed {
            remove_pod(&rig, WEB);
        }
        restart(&mut rig, 5);
        assert_eq!(is_doubted(&rig, written), is_removed);
        assert_eq!(rig.control.take_losses().records, u64::from(is_removed));
    }
}

#[test]
fn a_source_that_stays_behind_vouches_for_what_it_has_reached() {
    let mut rig = node();
    let mut written = Vec::new();
    // A round reads 200 lines.
    for _ in 0..90 {
        rig.append(WEB, LINE.repeat(400));
        written.push(rig.now.wall);
        rig.round(1_000);
    }
    assert!(!is_doubted(&rig, written[5]));
    assert!(written[45..].iter().all(|time| is_doubted(&rig, *time)));
    rig.run(30);
    assert!(written.iter().all(|time| !is_doubted(&rig, *time)));
}

#[test]
fn an_unreadable_path_is_a_pause_while_it_lasts() {
    let mut rig = node();
    symlink("1.log", rig.path("shop_web_1/app/1.log")).unwrap();
    let start = rig.now.wall;
    rig.run(40);
    assert!(is_doubted(&rig, start) && is_doubted(&rig, rig.now.wall));
    rig.remove("shop_web_1/app/1.log");
    rig.append("shop_web_1/app/1.log", LINE);
    rig.run(12);
    assert!(!is_doubted(&rig, start));
}

/// A source that was killed after it had learned that the service has opted out.
fn opted_out() -> Rig {
    let mut rig = node();
    rig.node = Some("node-1");
    rig.control.pods.set_node(rig.node);
    rig.control.pods.insert(PodKey::new("shop", "web", "1"), PodMetadata::excluded(), false);
    rig.is_spool_full = true;
    rig.append(WEB, LINE);
    rig.run(12);
    rig.kill();
    rig
}

#[test]
fn a_pod_that_has_opted_out_is_neither_a_loss_nor_a_doubt() {
    let mut rig = opted_out();
    remove_pod(&rig, WEB);
    restart(&mut rig, 5);
    assert_eq!(rig.pauses, []);
    assert_eq!(rig.control.take_losses().records, 0);
}

#[test]
fn an_opt_out_holds_after_a_restart_until_the_api_server_revokes_it() {
    let mut rig = opted_out();
    rig.append("shop_web_1/app/1.log", LINE.replace("text", "restarted"));
    restart(&mut rig, 5);
    pod_metadata::list(&rig);
    rig.run(2);
    assert_eq!((rig.shipped.len(), rig.control.filtered()), (2, 2));
    rig.control.pods.insert(PodKey::new("shop", "web", "1"), PodMetadata::default(), false);
    rig.append(WEB, LINE);
    rig.run(2);
    assert_eq!(rig.shipped.len(), 3);
}
