//! The calendar, the names, and retention and compression on real files.

use std::fs;
use std::io::{Read, Write};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use proptest::prelude::*;
use tempfile::TempDir;

use super::archive::Archive;
use super::copy::Copier;
use super::names::Names;
use super::*;
use crate::outputs::local::Companion;
use crate::outputs::local::warnings::FileWarnings;
use crate::sys::fs::file_id::FileId;

const NOW: &str = "2027-01-01T00:00Z";

fn unix_ms(time: &str) -> u64 {
    time.parse::<jiff::Timestamp>().unwrap().as_millisecond().cast_unsigned()
}

/// Builds a rotation from options that are written as in a URL, without `rotate.` or escapes.
fn parse(options: &str) -> Rotation {
    let mut rotation = Rotation::default();
    for (name, value) in options.split('&').map(|pair| pair.split_once('=').unwrap()) {
        match name {
            "interval" => rotation.interval = Some(interval(value)),
            "at" => rotation.start = Some(RotationStart::parse(value).unwrap()),
            "name" => rotation.names_periods = true,
            "pattern" => rotation.pattern = Some(Pattern::parse(value).unwrap()),
            "keep" => rotation.keep = Some(value.parse().unwrap()),
            "compress" => rotation.compresses = true,
            "time_zone" => rotation.zone = Zone::load(value).unwrap(),
            other => panic!("{other}"),
        }
    }
    rotation.interval = rotation.interval.or(rotation.start.map(RotationStart::recurrence));
    rotation.compresses |= rotation.pattern.as_ref().is_some_and(|it| it.compresses);
    rotation
}

fn interval(text: &str) -> RotationInterval {
    let (count, unit) = text.split_at(text.find(char::is_alphabetic).unwrap());
    let count: u8 = count.parse().unwrap();
    let units = [("m", 1), ("h", 60), ("d", 24 * 60), ("w", 7 * 24 * 60)];
    let span = units.iter().find(|it| it.0 == unit).map(|it| Duration::from_secs(it.1 * 60));
    span.map_or(RotationInterval::Months(count), |it| RotationInterval::Every(it * count.into()))
}

fn write(path: &Path, bytes: impl AsRef<[u8]>, time: &str) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, bytes).unwrap();
    let modified = SystemTime::UNIX_EPOCH + Duration::from_millis(unix_ms(time));
    fs::File::options().append(true).open(path).unwrap().set_modified(modified).unwrap();
}

fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

/// Returns `path=text` for each visible file below `dir`, and `path/` for an empty directory.
fn tree(dir: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for entry in dir.read_dir().unwrap().map(Result::unwrap) {
        let (name, path) = (entry.file_name().into_string().unwrap(), entry.path());
        if path.is_dir() {
            let below =
                Some(tree(&path)).filter(|it| !it.is_empty()).unwrap_or(vec![String::new()]);
            found.extend(below.iter().map(|rest| format!("{name}/{rest}")));
        } else if name.ends_with(GZIP) {
            let mut text = String::new();
            let file = fs::File::open(path).unwrap();
            flate2::read::MultiGzDecoder::new(file).read_to_string(&mut text).unwrap();
            found.push(format!("{name}={text}"));
        } else if !name.starts_with('.') {
            found.push(format!("{name}={}", fs::read_to_string(path).unwrap()));
        }
    }
    found.sort();
    found
}

struct Site {
    dir: TempDir,
    log: PathBuf,
}

impl Site {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self { log: dir.path().join("app.log"), dir }
    }

    fn add(&self, name: &str, bytes: impl AsRef<[u8]>, time: &str) {
        write(&self.dir.path().join(name), bytes, time);
    }

    /// Rotates a log that got `text` at `time`, waits for the background work, and returns the
    /// warnings.
    fn rotate(&self, options: &str, text: &str, time: &str) -> Vec<String> {
        write(&self.log, text, time);
        fs::write(Companion::RedoLog.path(&self.log), "").unwrap();
        let warnings = FileWarnings::default();
        let mut archive = Archive::new(parse(options), warnings.clone());
        let id = FileId::at(&self.log).unwrap();
        assert!(
            archive.rotate(&self.log, id, unix_ms(time), unix_ms(NOW)),
            "{:?}",
            warnings.take()
        );
        archive.wait();
        warnings.take()
    }

    /// Rotates one log for each time. Its text is its position.
    fn rotate_all(&self, options: &str, times: &[&str]) -> Vec<String> {
        for (number, time) in times.iter().enumerate() {
            assert_eq!(self.rotate(options, &number.to_string(), time), [""; 0]);
        }
        tree(self.dir.path())
    }
}

#[test]
fn patterns_name_the_files_of_an_interval_in_order() {
    let times = ["2026-11-30T10:00Z", "2026-12-31T08:00Z", "2026-12-31T09:30Z"];
    for (options, expected) in [
        ("interval=1d&pattern=old/app-%Y-%m-%d.log", "old/app-2026-12-31.1.log"),
        ("interval=1d&pattern=old/app é-%Y%m%d.log", "old/app é-20261231.1.log"),
        ("interval=1d&pattern=%Y/%m/app-%d.%i.log", "2026/12/app-31.1.log"),
        ("interval=1d&pattern=%F/app.log", "2026-12-31/app.1.log"),
        ("interval=1d&pattern=app.log.%F", "app.log.2026-12-31.1"),
        ("interval=1d&pattern=100%%20 %d%b%y%03i", "100%20 31Dec26001"),
        ("interval=1d&pattern=app.%i.log", "app.2.log"),
        ("interval=1h&pattern=%Y%j_%T.txt", "2026365_09:00:00.txt"),
        ("interval=1w&pattern=%G-W%V.log", "2026-W53.1.log"),
        ("interval=1w&pattern=%F", "2026-12-28.1"),
        ("pattern=%F_%H%M", "2026-12-31_0930"),
        ("interval=1mo&pattern=%Y-%m.log", "2026-12.1.log"),
        ("interval=3mo&name=period", "app.log.2026-10.2"),
        ("interval=1d&at=9:00&name=period", "app.log.2026-12-31"),
    ] {
        assert_eq!(Site::new().rotate_all(options, &times).len(), 3, "{options}");
        let newest = Site::new().rotate_all(&format!("{options}&keep=1"), &times);
        assert_eq!(newest, [format!("{expected}=2")], "{options}");
    }
}

#[test]
fn a_bad_pattern_is_explained() {
    for (pattern, expected) in [
        ("old/app.log", "a date or an index"),
        ("app-%d{yyyy-MM-dd}.log", "without braces"),
        ("app_{time}.log", "without braces"),
        ("app-%m-%d.log", "add the year"),
        ("app-%Y-%M-%d.log", "the month is %m"),
        ("app-%Y-W%V.log", "(%G)"),
        ("%Y/%G-W%V.log", "overlap"),
        ("app-%F-%a.log", "in place of `%a`"),
        ("app-%F%", "in place of `%`"),
        ("%i/app.log", "not in a directory"),
        ("%i.%i", "only one"),
        ("%F/", "a file's path"),
        ("%F/../a", "a file's path"),
        ("app-%F.zip", "only gzip"),
    ] {
        let error = Pattern::parse(pattern).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn only_our_files_are_deleted_compressed_or_replaced() {
    let site = Site::new();
    let foreign = ["2020-01/app-02.log.bak", "2020-01/app-32.log", "2020-01/app-3.log"];
    for name in foreign.into_iter().chain(["2020-01/app-04.log"]) {
        site.add(name, "foreign", "2020-01-01T00:00Z");
    }
    fs::write(Companion::RedoLog.path(&site.dir.path().join("2020-01/app-04.log")), "").unwrap();
    fs::create_dir(site.dir.path().join("2026-12")).unwrap();
    symlink("../2020-01/app-3.log", site.dir.path().join("2026-12/app-02.log")).unwrap();
    let mut expected = tree(site.dir.path());
    let times = ["2026-11-30T10:00Z", "2026-12-01T10:00Z", "2026-12-02T10:00Z"];
    let found = site.rotate_all("at=0:00&keep=2&pattern=%Y-%m/app-%d.log.gz", &times);
    expected.extend(["2026-12/app-01.log.gz=1", "2026-12/app-02.1.log=2"].map(str::to_owned));
    expected.sort();
    assert_eq!(found, expected);
}

#[test]
fn globs_cover_the_rotated_files_and_no_other_logs() {
    let rotation = parse("interval=1d&pattern=./%b%y%%d*.log");
    let expected = [".????-??*", ""].map(|it| format!("/logs/a{it}")).into_iter().chain(
        [".log", ".log.gz", ".[0-9]*.log", ".[0-9]*.log.gz"]
            .map(|it| format!("/logs/???[0-9][0-9]%d?{it}")),
    );
    assert_eq!(names::log_globs("/logs/a".as_ref(), &rotation), Vec::from_iter(expected));
}

#[test]
fn two_logs_never_share_the_names_of_a_pattern() {
    let mut site = Site::new();
    let options = "interval=1d&keep=1&pattern=old/%F.log";
    site.rotate_all(options, &["2026-12-01T10:00Z"]);
    let first = site.log.clone();
    let first_redo_log = Companion::RedoLog.path(&site.log);
    site.log.set_file_name("other.log");
    let warnings = site.rotate(options, "other", "2026-12-02T10:00Z");
    assert!(warnings[0].contains("has the same rotate.pattern as"), "{warnings:?}");
    let expected = ["old/2026-12-01.log=0", "other.log.2026-12-02T10-00-00.000Z=other"];
    assert_eq!(tree(site.dir.path()), expected);
    // The first log's writer has closed it.
    fs::remove_file(first_redo_log).unwrap();
    fs::write(&first, "").unwrap();
    assert_eq!(site.rotate(options, "other", "2026-12-03T10:00Z"), warnings);
    fs::remove_file(first).unwrap();
    let expected = ["old/2026-12-04.log=0", "other.log.2026-12-03T10-00-00.000Z=other"];
    assert_eq!(site.rotate_all(options, &["2026-12-04T10:00Z"]), expected);
}

#[test]
fn periods_of_earlier_intervals_are_subject_to_retention() {
    let site = Site::new();
    for (hour, interval) in ["1mo", "1h", "10m", "1d"].into_iter().enumerate() {
        let options = format!("keep=1&name=period&interval={interval}");
        site.rotate(&options, &hour.to_string(), &format!("2026-12-18T0{hour}:00Z"));
        let found = tree(site.dir.path());
        assert!(found.len() == 1 && found[0].ends_with(&format!("={hour}")), "{found:?}");
    }
}

#[test]
fn compression_never_replaces_a_different_archive() {
    let site = Site::new();
    for (day, archived) in [(1, "same"), (2, "other"), (3, "sam")] {
        site.add(&format!("app.log.2026-12-0{day}"), "same", NOW);
        site.add(&format!("app.log.2026-12-0{day}.gz"), gzip(archived), NOW);
    }
    let options = "interval=1d&name=period&compress=true";
    let warnings = site.rotate(options, "new", "2026-12-04T00:00Z");
    assert!(warnings[0].contains("02.gz exists with other lines"), "{warnings:?}");
    let expected = ["1.gz=same", "2.gz=other", "2=same", "3.gz=sam", "3=same", "4=new"];
    assert_eq!(tree(site.dir.path()), expected.map(|it| format!("app.log.2026-12-0{it}")));
}

fn on_another_file_system(site: &Site) -> TempDir {
    let device = |path: &Path| path.metadata().unwrap().dev();
    let mut roots = ["/dev/shm", env!("CARGO_MANIFEST_DIR")].into_iter();
    tempfile::tempdir_in(roots.find(|it| device(it.as_ref()) != device(site.dir.path())).unwrap())
        .unwrap()
}

#[test]
fn files_are_moved_to_another_file_system() {
    let site = Site::new();
    let other = on_another_file_system(&site);
    let pattern = format!("{}/%Y-%m/%d.%i.log.gz", other.path().display());
    let times = ["2026-11-30T10:00Z", "2026-12-01T10:00Z", "2026-12-01T11:00Z"];
    let options = format!("interval=1d&keep=2&pattern={pattern}");
    assert_eq!(site.rotate_all(&options, &times), [""; 0]);
    assert_eq!(tree(other.path()), ["2026-12/01.0.log.gz=1", "2026-12/01.1.log=2"]);
}

#[test]
fn an_interrupted_copy_is_continued_and_keeps_the_modification_time() {
    let text = String::from_iter((0..50_000).map(|number| format!("line {number}\n")));
    let rotation = parse("interval=1d&pattern=%F");
    for (name, result) in
        [("2020-01-01", "2020-01-01.gz"), ("app.log.2020-01-01T00-00-00.moving", "2020-01-01")]
    {
        let site = Site::new();
        site.add(name, &text, NOW);
        let names = Names::new(&site.log, &rotation);
        let waiting = names.waiting().unwrap();
        // Each attempt is cancelled after two reads, so it completes only if it continues the last
        // one.
        let attempts = (0..20).position(|_| {
            let checks = std::cell::Cell::new(0);
            let is_cancelled = || checks.replace(checks.get() + 1) >= 2;
            let copier = Copier::lock(&site.log, None, &names, &is_cancelled).unwrap();
            match waiting.first() {
                Some(file) => copier.relocate(file).is_ok(),
                None => copier.compress(&names.list(unix_ms(NOW)).unwrap()[0]).is_ok(),
            }
        });
        assert!(attempts > Some(1), "{attempts:?}");
        assert!(tree(site.dir.path()) == [format!("{result}={text}")]);
        let modified = site.dir.path().join(result).metadata().unwrap().mtime();
        assert_eq!(modified.cast_unsigned() * 1000, unix_ms(NOW));
    }
}

#[test]
fn a_move_that_was_interrupted_before_its_last_step_is_not_repeated() {
    let site = Site::new();
    site.add("app.log.2020-01-01T00-00-00.moving", "lines", NOW);
    let rotation = parse("interval=1d&pattern=%F");
    let names = Names::new(&site.log, &rotation);
    let file = names.waiting().unwrap().remove(0);
    let checks = std::cell::Cell::new(0);
    let is_cancelled = || checks.replace(checks.get() + 1) == 1 || checks.get() == 3;
    let copier = Copier::lock(&site.log, None, &names, &is_cancelled).unwrap();
    copier.relocate(&file).unwrap_err();
    fs::rename(names.partial_for(&file), site.dir.path().join("2020-01-01")).unwrap();
    copier.relocate(&file).unwrap();
    assert_eq!(tree(site.dir.path()), ["2020-01-01=lines"]);
}

mod zones {
    use super::*;

    #[test]
    fn files_of_the_repeated_hour_are_deleted_in_the_order_of_writing() {
        let options = "time_zone=Europe/Berlin&interval=10m&keep=1";
        let times = ["2026-10-25T00:55Z", "2026-10-25T01:05Z"];
        for (names, expected) in [
            ("name=period", "app.log.2026-10-25T02-00=1"),
            ("pattern=%F_%H%M", "2026-10-25_0200=1"),
        ] {
            let found = Site::new().rotate_all(&format!("{options}&{names}"), &times);
            assert_eq!(found, [expected]);
        }
    }

    #[test]
    fn an_interval_ends_once_at_its_local_time_or_when_the_clock_skips_that() {
        for (options, time, end) in [
            ("at=02:30", "2026-03-28T12:00Z", "2026-03-29T01:00Z"),
            ("at=02:30", "2026-03-29T01:00Z", "2026-03-30T00:30Z"),
            ("at=02:30", "2026-10-24T12:00Z", "2026-10-25T00:30Z"),
            ("at=02:30", "2026-10-25T01:10Z", "2026-10-26T01:30Z"),
            ("at=Sun 6:00", "2026-10-20T00:00Z", "2026-10-25T05:00Z"),
            ("at=0:15&interval=6h", "2026-01-01T00:00Z", "2026-01-01T05:15Z"),
            ("interval=1mo", "2028-02-29T22:59Z", "2028-02-29T23:00Z"),
            ("interval=1mo&at=3:00", "2026-03-01T02:00Z", "2026-04-01T01:00Z"),
            ("interval=12mo", "2026-06-01T00:00Z", "2026-12-31T23:00Z"),
        ] {
            let rotation = parse(&format!("time_zone=Europe/Berlin&{options}"));
            assert_eq!(
                rotation.end_of_period(unix_ms(time)),
                Some(unix_ms(end)),
                "{options} {time}"
            );
        }
    }

    proptest! {
        #[test]
        fn periods_ascend_and_end_exactly_where_the_next_begins(
            zone in prop::sample::select(&["Europe/Berlin", "America/Havana", "Australia/Lord_Howe"]),
            interval in prop::sample::select(&["1h", "90m", "1d", "1w", "1mo"]),
            (hour, minute) in (0..4, 0..60),
            changes in 1..5,
            before_ms in 1..7_200_000_u64,
        ) {
            let options = format!("interval={interval}&at={hour}:{minute}");
            let rotation = parse(&format!("time_zone={zone}&{options}"));
            let next_change = |ms, _| rotation.zone.next_change_ms(ms).unwrap();
            let mut time_ms = (0..changes).fold(unix_ms(NOW), next_change) - before_ms;
            for _ in 0..4 {
                let end_ms = rotation.end_of_period(time_ms).unwrap();
                for inside_ms in [time_ms.midpoint(end_ms - 1), end_ms - 1] {
                    prop_assert_eq!(rotation.period_of(inside_ms), rotation.period_of(time_ms));
                }
                prop_assert!(rotation.period_of(end_ms) > rotation.period_of(time_ms));
                time_ms = end_ms;
            }
        }
    }
}

proptest! {
    #[test]
    fn every_name_of_an_accepted_pattern_is_recognized(
        text in "(%Y|%y|%m|%b|%d|%j|%F|%F|%G%V|%H|%M|%T|%i|%02i|%%|[-./ 1aé|]){1,6}",
        local_ms in 0..3_000_000_000_000_i64,
        index in 0..2000_u32,
    ) {
        if let Ok(pattern) = Pattern::parse(&text) {
            let name = pattern.name(local_ms, index);
            prop_assert_eq!(pattern.read(&name).map(|it| it.1), Some(index), "{}", name);
        }
    }
}

/// The options of each way to name rotated files, and a name that it gives for a day in 2020.
const NAMINGS: [(&str, &str); 7] = [
    ("", "app.log.2020-01-DDT10-00-00.000Z"),
    ("&name=period", "app.log.2020-01-DD"),
    ("&name=period", "app.log.2020-01-DDT10.1"),
    ("&pattern=app.log.%i", "app.log.DD"),
    ("&pattern=app.log-%Y%m%d", "app.log-202001DD"),
    ("&pattern=app.%F.log", "app.2020-01-DD.log"),
    ("&pattern=old/app.log.%F", "old/app.log.2020-01-DD"),
];
/// Names that none of [`NAMINGS`] gives to `app.log`.
const FOREIGN: [&str; 6] = [
    "app.log.2020-01-DD_10",
    "app.log.2020-01-DDT10-00-00Z",
    "app.log.2020-01-DD.bak",
    "app.log.audit.2020-01-DD",
    "app.log.1.2020-01-DDT10-00-00.000Z",
    "app.log2.2020-01-DDT10-00-00.000Z",
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]
    #[test]
    fn retention_and_compression_touch_exactly_the_names_of_the_options(
        (naming, _) in prop::sample::select(&NAMINGS),
        interval in prop::sample::select(&["10m", "1h", "1d", "1w", "1mo"]),
        compresses: bool,
        deletes in prop::bool::weighted(0.8),
        day in 10..28_u32,
    ) {
        let site = Site::new();
        let mut expected = Vec::new();
        let foreign = FOREIGN.map(|name| ("foreign", name));
        for (owner, name) in NAMINGS.into_iter().chain(foreign) {
            let plain = name.replace("DD", &day.to_string());
            let compressed = name.replace("DD", &(day + 1).to_string()) + GZIP;
            site.add(&plain, "old", "2020-02-01T00:00Z");
            site.add(&compressed, gzip("old"), "2020-02-01T00:00Z");
            match owner == naming {
                true if deletes => {}
                true if compresses => expected.push(plain + GZIP),
                _ => expected.push(plain),
            }
            if !(owner == naming && compresses && deletes) {
                expected.push(compressed);
            }
        }
        let mut rotation = format!("interval={interval}{naming}");
        rotation += if compresses { "&compress=true" } else { "" };
        rotation += if deletes { "&keep=1" } else { "" };
        prop_assert_eq!(site.rotate(&rotation, "new", "2026-12-18T10:00Z"), [""; 0]);
        let found = tree(site.dir.path());
        let mut found = Vec::from_iter(found.iter().filter_map(|it| it.strip_suffix("=old")));
        found.sort_unstable();
        expected.sort_unstable();
        prop_assert_eq!(found, expected);
    }
}
