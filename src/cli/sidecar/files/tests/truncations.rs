//! Which truncations are a pause, and which files are read at each write.

use logdrive::internals::cli::time::Clock;

use super::pauses::is_doubted;
use super::*;

/// A running source that has shipped `text` from `app.log`.
fn following(text: &str) -> Rig {
    let mut rig = Rig::new("*.log", "");
    rig.append("app.log", text);
    rig.start();
    rig.run(3);
    rig
}

fn copy(rig: &mut Rig) {
    rig.overwrite("app.log.1", fs::read(rig.path("app.log")).unwrap());
}

fn truncate(rig: &mut Rig) {
    rig.overwrite("app.log", "");
}

/// Returns whether the source doubts the present, and checks that it warns only then.
#[track_caller]
fn is_reported(rig: &mut Rig) -> bool {
    let time = rig.now.wall;
    rig.run(12);
    let is_reported = is_doubted(rig, time);
    let warning = "app.log: truncated without a complete copy; lines written just before that";
    let warnings = rig.warnings.matches(warning).count();
    assert_eq!(warnings, usize::from(is_reported), "{}", rig.warnings);
    is_reported
}

/// Writes more lines than the source takes events for.
fn burst(rig: &mut Rig) {
    for _ in 0..600 {
        rig.append("app.log", "x".repeat(200) + "\n");
    }
    rig.round(1);
}

#[test]
fn a_truncation_is_a_pause_only_if_a_write_was_unseen() {
    for (first, has_copy) in [("first\n", true), ("first\n", false), ("", false)] {
        for unseen in ["", "unseen\n"] {
            for next in ["", "next\n", "a next line that is longer\n"] {
                let mut rig = following(first);
                if has_copy {
                    copy(&mut rig);
                }
                rig.append("app.log", unseen);
                truncate(&mut rig);
                if first.is_empty() {
                    rig.round(1);
                }
                rig.append("app.log", next);

                let case = format!("{first:?} {has_copy} {unseen:?} {next:?}");
                assert_eq!(is_reported(&mut rig), !unseen.is_empty(), "{case}");
                assert!(rig.shipped.iter().eq([first, next].concat().lines()), "{case}");
            }
        }
    }
}

#[test]
fn a_line_between_the_copy_and_the_truncation_is_read_at_its_event() {
    let mut rig = following(&"an earlier line\n".repeat(10));
    copy(&mut rig);
    rig.append("app.log", "late\n");
    rig.round(0);
    assert!(rig.tailer.as_mut().unwrap().take_urgency());
    rig.round(0);
    truncate(&mut rig);

    assert!(!is_reported(&mut rig));
    assert_eq!(rig.shipped[10..], ["late"]);
}

#[test]
fn a_truncation_between_an_event_and_its_read_is_a_pause() {
    for first in ["first\n", ""] {
        let mut rig = following(first);
        rig.append("app.log", "unseen\n");
        rig.round(0);
        truncate(&mut rig);
        assert!(is_reported(&mut rig), "{first:?}");
    }
}

#[test]
fn writes_after_a_harmless_truncation_raise_no_doubt() {
    let mut rig = following("first\n");
    truncate(&mut rig);
    (0..2).for_each(|_| rig.round(0));
    (0..5).for_each(|_| rig.append("app.log", "banner\n"));
    assert!(!is_reported(&mut rig));
}

#[test]
fn several_writes_around_a_truncation_are_harmless_only_if_each_is_a_new_line() {
    let cases = [
        ("", ["a\n", "b\n", "c\n"], false),
        ("unseen\n", ["a\n", "b\n", "c\n"], true),
        ("unseen\n", ["a\nb\nc\n", "d\ne\nf\n", ""], true),
    ];
    for (unseen, writes, is_expected) in cases {
        let mut rig = following("first\n");
        rig.append("app.log", unseen);
        truncate(&mut rig);
        writes.iter().for_each(|text| rig.append("app.log", text));

        assert_eq!(is_reported(&mut rig), is_expected, "{unseen:?} {writes:?}");
        assert!(rig.shipped[1..].iter().eq(writes.concat().lines()));

        truncate(&mut rig);
        rig.warnings.clear();
        rig.pauses.clear();
        assert!(!is_reported(&mut rig), "the count has started again");
    }
}

#[test]
fn a_truncation_that_a_scan_finds_is_judged_too() {
    for unseen in ["", "unseen\n"] {
        let mut rig = following("first\n");
        copy(&mut rig);
        rig.round(1);
        rig.append("app.log", unseen);
        truncate(&mut rig);
        rig.round(30);
        assert_eq!(is_reported(&mut rig), !unseen.is_empty());
    }
}

#[test]
fn writes_through_another_directory_are_not_counted() {
    let mut rig = following("first\n");
    fs::hard_link(rig.path("app.log"), rig.path("../elsewhere/app.log")).unwrap();
    rig.append("app.log", "second\n");
    rig.run(1);

    let mut file = File::options().append(true).open(rig.path("../elsewhere/app.log")).unwrap();
    file.write_all(b"unseen\n").unwrap();
    file.set_len(0).unwrap();
    assert!(is_reported(&mut rig));
}

#[test]
fn a_fast_file_has_no_events_until_it_slows_down() {
    for (seconds, is_counted) in [(0, false), (6, true)] {
        let mut rig = following("first\n");
        burst(&mut rig);
        (0..4).for_each(|_| rig.round(25));
        for _ in 0..seconds * 10 {
            rig.append("app.log", "slow\n");
            rig.round(100);
        }

        rig.append("app.log", "last\n");
        rig.round(25);
        assert_eq!(rig.tailer.as_mut().unwrap().take_urgency(), is_counted);
        rig.round(25);
        truncate(&mut rig);
        assert_eq!(is_reported(&mut rig), !is_counted);
    }
}

#[test]
fn of_many_files_those_written_last_are_counted() {
    for is_last in [false, true] {
        let mut rig = Rig::new("*.log", "");
        rig.files_max = 400;
        rig.append("app.log", "first\n");
        (0..256).for_each(|number| rig.append(&format!("service{number}x.log"), ""));
        if is_last {
            rig.append("app.log", "second\n");
        }
        rig.start();
        rig.run(3);

        truncate(&mut rig);
        assert_eq!(is_reported(&mut rig), !is_last);
    }
}

#[test]
fn a_truncation_while_the_source_is_stopped_is_a_pause_unless_a_copy_shows_an_idle_file() {
    // A line before the copy, whether there is a copy, and the milliseconds to the truncation.
    let cases = [("", true, 10), ("second\n", true, 10), ("", true, 1_000), ("", false, 10)];
    for (index, (line, has_copy, gap)) in cases.into_iter().enumerate() {
        let mut rig = Rig::new("*.log", "");
        // The time at which a file was created cannot be virtual.
        rig.now.wall = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_nanos() as u64 + 60 * SECOND;
        rig.append("app.log", "first\n");
        rig.start();
        rig.run(3);
        rig.kill();

        if !line.is_empty() {
            rig.append("app.log", line);
        }
        if has_copy {
            copy(&mut rig);
        }
        rig.pass(gap);
        truncate(&mut rig);
        rig.start();
        assert_eq!(is_reported(&mut rig), index > 0, "{line:?} {has_copy} {gap}");
    }
}

#[test]
fn a_fast_file_may_be_copied_and_truncated_once_it_is_idle() {
    for (millis, is_idle) in [(200, false), (1_000, true)] {
        let mut rig = following("first\n");
        burst(&mut rig);
        (0..millis / 25).for_each(|_| rig.round(25));

        copy(&mut rig);
        truncate(&mut rig);
        assert_eq!(is_reported(&mut rig), !is_idle);
    }
}

#[test]
fn a_newer_file_with_the_same_inode_is_no_truncation() {
    // The virtual time is long before the file's creation.
    let mut rig = following("first\n");
    rig.kill();
    rig.append("app.log", "second\n");
    copy(&mut rig);
    truncate(&mut rig);
    rig.start();

    let has_creation_time = fs::metadata(rig.path("app.log")).unwrap().created().is_ok();
    assert_eq!(is_reported(&mut rig), !has_creation_time);
}

#[test]
fn a_write_wakes_the_thread_of_the_source() {
    const TIMEOUT: Duration = Duration::from_secs(30);
    let mut rig = following("first\n");
    std::thread::park_timeout(Duration::ZERO);

    let clock = Clock::start();
    let start = clock.moment();
    rig.append("app.log", "second\n");
    std::thread::park_timeout(TIMEOUT);
    assert!(clock.moment().since(start) < TIMEOUT);
}

#[test]
fn only_lines_from_files_lengthen_the_linger() {
    let mut rig = following("first\n");
    rig.append("app.log", "second\n");
    rig.round(0);

    let tailer = rig.tailer.as_mut().unwrap();
    assert_eq!(tailer.extra_linger(), Duration::ZERO);
    tailer.drain(&mut Batch(Vec::new(), Vec::new()), rig.now);
    assert_eq!(tailer.extra_linger(), Duration::from_millis(30));
    tailer.seal();
    assert_eq!(tailer.extra_linger(), Duration::ZERO);
}
