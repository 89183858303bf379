//! The kinds of thread and of file that the SDK creates. Each costs every application something, so
//! a new one must be added here.

use std::collections::BTreeSet;
use std::path::Path;

use super::text::{has_word, is_test_module};
use super::{COMMAND, Source, collect};

const THREAD_PREFIX: &str = "\"logdrive-";

/// The names of the threads after `logdrive-`: (name, job).
const THREADS: &[(&str, &str)] = &[
    ("adopt", "adopts the orphans of a relay, which has no batcher"),
    (
        "batch",
        "moves records from the rings to the spool, adopts orphans, and feeds a local output",
    ),
    ("close", "closes a client in the background"),
    ("discover", "looks up a destination's servers"),
    ("enc", "encodes and compresses request bodies"),
    ("event", "calls the application's event callback"),
    ("exit", "runs the exit for a thread that may be in a signal handler, or that has ended"),
    ("flush", "completes asynchronous flushes"),
    ("gzip", "compresses rotated log files"),
    ("idle", "does the periodic work of local outputs without records"),
    ("login", "makes the Kerberos calls for one connection"),
    ("print", "copies records to the console"),
    ("resolve", "resolves host names"),
    ("secrets", "reloads credentials"),
    ("send", "delivers the spools to servers"),
    ("warn", "issues warnings"),
    ("watch", "polls the control file while a client has no batcher"),
    ("work", "encodes slices and builds batches in parallel"),
    ("write", "writes to a file or a standard stream while that is busy"),
    ("zk", "talks to ZooKeeper"),
];

/// The calls that start a thread.
const STARTS: &[&str] = &[
    "thread::start(",
    "supervise::start(",
    "thread::spawn(",
    "thread::Builder",
    "thread::scope(",
    "new_multi_thread(",
];

/// The files that start a thread under a name that their caller gives.
const NAMED_BY_CALLER: &[&str] = &[
    "src/primitives/own_thread.rs",
    "src/pipeline/shared/supervise.rs",
    "src/pipeline/batcher/mod.rs",
];

/// The calls that create a file or a link.
const CREATIONS: &[&str] = &[
    "fs::write(",
    " File::create",
    "fs::File::create",
    ".create(true)",
    ".create_new(true)",
    "O_CREAT",
    "SYS_memfd_create",
    "hard_link(",
    " symlink(",
    "::symlink(",
    "disk.create(",
    "disk.allocate(",
    "Mapping::create",
    "LockFile::open(",
    " Segment::create(",
];

/// What each of those calls creates: (file under `src/`, one kind for each call).
const FILES: &[(&str, &[&str])] = &[
    ("outputs/local/file.rs", &["the trial file of `logdrive doctor`"]),
    ("outputs/local/open_lock.rs", &["the lock of `rotate.on_open`"]),
    ("outputs/local/open_log.rs", &["a log file"]),
    ("outputs/local/redo_log.rs", &["a log file's redo log"]),
    ("outputs/local/rotation/copy.rs", &["the lock of compression", "a rotated file's copy"]),
    ("outputs/local/rotation/names.rs", &["the link that reserves the names of rotated files"]),
    ("pipeline/batcher/source/rings.rs", &["the arena's link in another destination's slot"]),
    ("pipeline/sender/dead_letters.rs", &["a segment of dead letters"]),
    ("pipeline/shared/prepare.rs", &["the arena"]),
    ("storage/segments/compress.rs", &["a compressed segment"]),
    ("storage/segments/deleted.rs", &["the list of a receiver's deleted records"]),
    ("storage/segments/ends/writer.rs", &["the ends or watermarks that a receiver has stored"]),
    (
        "storage/segments/segment.rs",
        &["a segment", "its marker of future timestamps", "its marker of a failed sync"],
    ),
    ("storage/segments/uptime.rs", &["the times at which a receiver was up"]),
    ("storage/slots/backlog_markers.rs", &["a backlog marker"]),
    ("storage/slots/files.rs", &["the positions of an unreadable arena", "a slot's destination"]),
    ("storage/slots/inventory/index.rs", &["the index of the orphans that have piled up"]),
    ("storage/slots/loss_files.rs", &["the loss journal"]),
    ("storage/slots/notes.rs", &["the replacement of the file `slot`"]),
    ("storage/slots/pointers.rs", &["a pointer to a spool root"]),
    ("storage/slots/scan_throttle.rs", &["the marker of a scan", "the marker of a warning"]),
    ("storage/slots/slot.rs", &["the file `spool`", "the file `slot`", "the marker of a client"]),
    ("storage/slots/sources.rs", &["a dead sidecar's read positions"]),
    ("storage/slots/stats_file.rs", &["the statistics file"]),
    ("storage/spool/disk.rs", &["any file of a spool, for its caller"]),
    ("storage/spool/ledger.rs", &["the ledger"]),
    ("storage/spool/quarantine.rs", &["quarantined bytes"]),
    ("storage/spool/compactor.rs", &["a compacted segment"]),
    ("storage/spool/relocate.rs", &["the copy of a segment that is not safely on disk"]),
    ("storage/spool/store.rs", &["a spool's segment"]),
    ("sys/fs/allocate.rs", &["a preallocated or sparse file, for its caller"]),
    ("sys/fs/file_lock.rs", &["a lock file, for its caller"]),
    ("sys/fs/lock.rs", &["a slot's lock"]),
    ("sys/fs/owner.rs", &["the trial file that shows a volume's forced owner"]),
    ("sys/os/linux.rs", &["the memory file of the level filters"]),
];

/// Calls `check` with each source file of the SDK, apart from the receiver's. Parsing is slow, so
/// files that have none of `words` are skipped.
fn for_each_source(words: &[&str], mut check: impl FnMut(&Source<'_>)) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut sources = Vec::new();
    collect(root, &root.join("src"), &mut sources);
    for (path, text) in sources.iter().filter(|(_, text)| words.iter().any(|it| text.contains(it)))
    {
        let source = Source::new(path, text);
        let is_of_client = !path.starts_with(COMMAND) && !path.starts_with("src/receiver/");
        if source.ships() && is_of_client && !path.ends_with("_tests.rs") {
            check(&source);
        }
    }
}

/// Counts the lines outside tests that have one of `calls`.
fn count_calls(source: &Source<'_>, calls: &[&str]) -> usize {
    let has_call = |line: &&String| calls.iter().any(|call| line.contains(call));
    let lines = source.code.iter().take_while(|line| !is_test_module(line));
    lines.filter(has_call).filter(|line| !has_word(line, "use")).count()
}

/// Returns `NAME` of each string `"logdrive-NAME"` or `"logdrive-NAME-{index}"` outside tests.
fn thread_names(source: &Source<'_>) -> Vec<String> {
    let mut names = Vec::new();
    for line in &source.lines[..source.code_lines] {
        for rest in line.split(THREAD_PREFIX).skip(1) {
            let after = rest.trim_start_matches(|c: char| c.is_ascii_lowercase());
            if after.starts_with('"') || after.starts_with("-{") {
                names.push(rest[..rest.len() - after.len()].to_owned());
            }
        }
    }
    names
}

#[test]
fn every_kind_of_thread_is_listed() {
    let mut found = BTreeSet::new();
    for_each_source(&[STARTS, &[THREAD_PREFIX]].concat(), |source| {
        let names = thread_names(source);
        let is_named = count_calls(source, STARTS) <= names.len();
        let path = source.path;
        assert!(is_named || NAMED_BY_CALLER.contains(&path), "{path} starts an unnamed thread");
        found.extend(names);
    });
    assert_eq!(found, THREADS.iter().map(|(name, _)| (*name).to_owned()).collect());
}

#[test]
fn every_kind_of_file_is_listed() {
    let mut found = BTreeSet::new();
    for_each_source(CREATIONS, |source| {
        let count = count_calls(source, CREATIONS);
        if count > 0 {
            found.insert((source.path.to_owned(), count));
        }
    });
    let listed = FILES.iter().map(|(path, kinds)| (format!("src/{path}"), kinds.len())).collect();
    let different = Vec::from_iter(found.symmetric_difference(&listed));
    assert!(different.is_empty(), "FILES and the calls that create files differ: {different:?}");
}
