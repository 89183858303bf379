//! Faults 8 and 10: the n-th system call on logdrive's files fails, once or permanently. A
//! preloaded library (fail_calls.c) injects the errors.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;
use std::sync::OnceLock;

use crate::delivered::Delivered;
use crate::row::Row;
use crate::support::application::{Application, CLOSE_SECONDS};
use crate::support::oracle::OutcomeCounts;
use crate::support::random::Random;
use crate::support::scale::scaled;
use crate::support::test_env::TestEnv;
use crate::support::{REPOSITORY, ReceiverProcess, reserved_address, timing, wait};

const OPTIONS: &str = "name=application&spool.full=block&ring.full=block&ring.bytes_max=4MiB&codec=none\
    &poll.idle=5ms";
/// Each error number, and whether it persists, as on a full, broken or inaccessible disk.
const FAILURES: [(i32, bool); 10] = [
    (libc::ENOSPC, false),
    (libc::EIO, false),
    (libc::EMFILE, false),
    (libc::ENOMEM, false),
    (libc::EINTR, false),
    (libc::EAGAIN, false),
    (libc::EACCES, false),
    (libc::ENOSPC, true),
    (libc::EIO, true),
    (libc::EACCES, true),
];
/// How files are synced and written.
const KINDS: [(&str, &str); 4] =
    [("none", "mmap"), ("batch", "mmap"), ("batch", "file"), ("50ms", "file")];
/// These first calls include startup. At the full count, each of them is made to fail.
const FIRST_CALLS: u64 = 20;
/// Records per thread, enough for several segments.
const RECORDS: u64 = 400;

/// The interceptor, compiled once.
pub fn interceptor() -> &'static str {
    static LIBRARY: OnceLock<String> = OnceLock::new();
    LIBRARY.get_or_init(|| compile_preload("fail_calls"))
}

/// Compiles the C file `name` in this folder, and returns the path of its library.
pub fn compile_preload(name: &str) -> String {
    let library = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}.so"));
    let source = Path::new(REPOSITORY).join(format!("tests/faults/{name}.c"));
    // Other test processes may have the library loaded, so it is replaced atomically.
    let partial = library.with_extension(std::process::id().to_string());
    let mut compiler = Command::new("cc");
    // If optimized, the compiler would assume that libc's arguments are not null.
    compiler.args(["-shared", "-fPIC", "-O0", "-o"]).arg(&partial).arg(source);
    assert!(compiler.status().unwrap().success(), "cc");
    std::fs::rename(partial, &library).unwrap();
    library.display().to_string()
}

/// The failure to inject.
struct Failure {
    at: u64,
    errno: i32,
    is_permanent: bool,
}

/// The result of a run.
struct Outcome {
    verdict: OutcomeCounts,
    /// All calls, if a trace was asked for.
    calls: Vec<String>,
    /// Whether the run reached the call that was to fail.
    has_failed: bool,
}

/// Whether an earlier process left something for the application to deliver.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Start {
    Fresh,
    Adopter,
}

/// Runs the application with the injected failure.
fn run(injected: &Failure, (sync, store): (&str, &str), start: Start, trace: bool) -> Outcome {
    let env = TestEnv::new();
    let dirs = [env.receiver_dir(0)];
    let address = reserved_address();
    let dir = env.spool_dir();
    let options =
        format!("{OPTIONS}&spool.dir={}&spool.sync={sync}&spool.store={store}", dir.display());
    let url = env.url_of_topic("calls", &[address], &options);
    let (mut prefix, mut accepted) = (dir.display().to_string(), Vec::new());
    if start == Start::Adopter {
        // There is no receiver yet, so this process leaves segments and rings.
        let counters = env.memory_file("dead");
        let mut dead = Application::start(1, &url, &counters, None);
        dead.wait_for(4 * RECORDS);
        accepted.push(dead.kill());
        prefix.extend(env.slots(&env.ring_dir()).iter().map(|slot| format!(":{}", slot.display())));
    }
    let _receiver = ReceiverProcess::start_at(address, &dirs[0], &[]);
    let (traced, note) = (env.file("trace"), env.file("note"));
    let (traced, note) = (traced.display().to_string(), note.display().to_string());
    let (at, errno) = (injected.at.to_string(), injected.errno.to_string());
    let mut environment = vec![
        ("LD_PRELOAD", interceptor()),
        ("FAIL_PREFIX", &prefix),
        ("FAIL_AT", &at),
        ("FAIL_ERRNO", &errno),
        ("FAIL_NOTE", &note),
    ];
    if injected.is_permanent {
        environment.push(("FAIL_FOREVER", "1"));
        // The next process delivers the records that this one cannot read back.
        environment.push((CLOSE_SECONDS, "5"));
    }
    if trace {
        environment.push(("FAIL_TRACE", &traced));
    }
    let counters = env.memory_file("counters");
    let application = Application::start_with(0, &url, &counters, Some(RECORDS), &environment);
    eprintln!(
        "call {at}, {errno}, permanent {}, sync {sync}, store {store}",
        injected.is_permanent
    );
    accepted.push(application.finish());
    env.drain(&url);
    let found = Delivered::read(&dirs, "calls");
    let reported_lost = found.reported_lost();
    let mut verdict = found.check(&accepted, reported_lost);
    // An adopter reports unreadable records as lost, but the next process may still deliver them.
    // With the file store, a process cannot read its own backlog either. That holds back its
    // `ResolvedWatermark`, so the next process reports the records that were delivered from memory.
    if injected.is_permanent && (start == Start::Adopter || store == "file") {
        verdict.reported_lost = verdict.reported_lost.min(verdict.missing);
    }
    let failed = std::fs::read_to_string(&note).unwrap_or_default();
    let how = if injected.is_permanent { "permanently" } else { "once" };
    let what =
        format!("{failed:?}, call {at}, fails {how} with {errno}, sync {sync}, store {store}");
    assert!(
        reported_lost == 0 || injected.is_permanent,
        "{reported_lost} records were dropped: {what}"
    );
    verdict.assert_clean(&what);
    let calls = std::fs::read_to_string(&traced).unwrap_or_default();
    let calls = calls.lines().map(str::to_owned).collect();
    Outcome { verdict, calls, has_failed: !failed.is_empty() }
}

const NO_FAILURE: Failure = Failure { at: 0, errno: 0, is_permanent: false };

#[test]
fn timed_failure_of_any_system_call_is_survived() {
    fail_calls(Row::begin("8+10", "the n-th system call fails", 120, 2_000), Start::Fresh);
}

#[test]
fn timed_failure_of_any_system_call_during_recovery_is_survived() {
    fail_calls(
        Row::begin("8+10", "the n-th system call fails during recovery", 120, 2_000),
        Start::Adopter,
    );
}

fn fail_calls(row: Row, start: Start) {
    // Inject one error per call in CI, and all of them in `make soak`.
    let failures_each = scaled(1, FAILURES.len() as u64).min(FAILURES.len() as u64);
    let sites_planned = row.runs().div_ceil(failures_each);
    let call_counts = KINDS.map(|kind| run(&NO_FAILURE, kind, start, true).calls.len() as u64);
    let (mut counts, mut sites, mut failures) = (OutcomeCounts::default(), 0, BTreeSet::new());
    for number in 0..sites_planned {
        let mut random = row.random(number);
        let kind = number as usize % KINDS.len();
        let part = number / KINDS.len() as u64;
        let parts = sites_planned.div_ceil(KINDS.len() as u64);
        let at = failing_call(part, parts, call_counts[kind], &mut random);
        let first = random.below(FAILURES.len() as u64);
        let mut failed = 0;
        for failure in (first..first + failures_each).map(|at| at as usize % FAILURES.len()) {
            let (errno, is_permanent) = FAILURES[failure];
            // EACCES on its directories prevents a client from opening, whereas EROFS may be
            // temporary.
            let is_denied = errno == libc::EACCES && at <= FIRST_CALLS;
            let errno = if is_denied { libc::EROFS } else { errno };
            let outcome = run(&Failure { at, errno, is_permanent }, KINDS[kind], start, false);
            counts += outcome.verdict;
            row.complete(1);
            if outcome.has_failed {
                failed += 1;
                failures.insert(failure);
            }
        }
        sites += u64::from(failed == failures_each);
    }
    let (calls, kinds): (u64, _) = (call_counts.iter().sum(), failures.len());
    let summary =
        format!("{sites} sites of {calls} calls, {failures_each} of {kinds} failures at each");
    row.finish(&summary, &counts);
    assert!(sites > 0, "no call has failed");
    // Depending on scheduling, a run makes fewer calls than the traced one and misses its failure.
    timing::assert_limit(sites >= sites_planned * 5 / 6, &summary);
}

/// Selects the call that fails, a different one for each part. Up to two thirds of the parts divide
/// the first calls among them, and the others divide the later calls.
fn failing_call(part: u64, parts: u64, calls: u64, random: &mut Random) -> u64 {
    let first_parts = FIRST_CALLS.min((2 * parts).div_ceil(3));
    let start = |part| {
        if part <= first_parts {
            return FIRST_CALLS * part / first_parts;
        }
        FIRST_CALLS + (calls - FIRST_CALLS) * (part - first_parts) / (parts - first_parts)
    };
    let (start, end) = (start(part), start(part + 1));
    start + 1 + random.below(end - start)
}

/// With `spool.sync=batch` a segment's name, and those of the directories above it, are durable
/// before the first group in it is.
#[test]
fn a_segments_name_is_durable_before_its_first_group() {
    let row = Row::begin("6", "directory entries are synced", 1, 10);
    let (mut counts, mut names) = (OutcomeCounts::default(), 0);
    for _ in 0..row.runs() {
        for store in ["mmap", "file"] {
            let Outcome { verdict, calls, .. } =
                run(&NO_FAILURE, ("batch", store), Start::Fresh, true);
            counts += verdict;
            let made = calls.iter().filter_map(|call| call.strip_prefix("mkdir "));
            let root = made.min_by_key(|path| path.len()).unwrap();
            for (at, call) in calls.iter().enumerate() {
                let Some((what, path)) = call.split_once(' ') else { continue };
                // Segment and slot names must be durable. Recovery does not need the `slot` file.
                let is_name = what == "rename" && !path.ends_with("/slot");
                // Calls on the parent of the root are not traced.
                let is_directory = what == "mkdir" && path != root;
                if is_name || is_directory {
                    assert_is_synced(path, &calls[at..]);
                    names += 1;
                }
            }
        }
        row.complete(1);
    }
    row.finish(&format!("{names} names"), &counts);
}

/// Fails unless the directory of `path` is synced before a group is.
fn assert_is_synced(path: &str, calls: &[String]) {
    let dir = path.rsplit_once('/').unwrap().0;
    let synced = calls.iter().position(|call| *call == format!("fsync {dir}"));
    // A sync of the ledger does not commit a group.
    let is_of_group = |call: &String| {
        let is_sync = ["msync ", "fdatasync "].iter().any(|sync| call.starts_with(sync));
        is_sync && !call.ends_with("/ledger")
    };
    let group = calls.iter().position(is_of_group);
    assert!(
        synced.is_some() && synced < group.or(Some(usize::MAX)),
        "directory not synced: {path}: {calls:?}"
    );
}

/// With a `spool.sync` interval, the last commit is synced both at close and after adoption.
#[test]
fn last_commit_is_synced_at_close_and_after_adoption() {
    let env = TestEnv::new();
    let address = reserved_address();
    let dir = env.spool_dir();
    let options = format!(
        "{OPTIONS}&linger=10s&spool.dir={}&spool.sync=1h&spool.store=file&close.deadline=1s",
        dir.display()
    );
    let url = env.url_of_topic("tail", &[address], &options);
    let mut killed = Application::start(0, &url, &env.memory_file("counters-0"), None);
    killed.wait_for(10);
    killed.kill();
    let arena = env.slots(&env.ring_dir()).remove(0).join("arena");
    let (prefix, traced) = (dir.display().to_string(), env.file("trace").display().to_string());
    let environment = [
        ("LD_PRELOAD", interceptor()),
        ("FAIL_PREFIX", &prefix),
        ("FAIL_TRACE", &traced),
        (CLOSE_SECONDS, "1"),
    ];
    let counters = env.memory_file("counters-1");
    let mut adopter = Application::start_with(1, &url, &counters, None, &environment);
    adopter.wait_for(10);
    wait::until("the dead one's slot is adopted", || !arena.exists());
    adopter.stop();
    let trace = std::fs::read_to_string(&traced).unwrap();
    let of_segments = |name: &str| {
        let calls = trace.lines().enumerate().filter_map(|(at, call)| {
            let path = call.strip_prefix(name)?.strip_prefix(' ')?;
            path.ends_with(".seg").then(|| (path.to_owned(), at))
        });
        calls.collect::<BTreeMap<String, usize>>()
    };
    let (written, synced) = (of_segments("pwrite"), of_segments("fdatasync"));
    let slots: BTreeSet<_> = written.keys().map(|path| Path::new(path).parent()).collect();
    assert_eq!(slots.len(), 2, "{written:?}");
    for (path, at) in &written {
        assert!(synced.get(path).is_some_and(|synced| synced > at), "{path} was written to last");
    }
}
