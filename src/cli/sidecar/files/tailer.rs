//! The source's event loop: when to scan directories, poll files, read and save. The caller
//! supplies the time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io, mem};

use logdrive::internals::cli::accounting::{Moment, SourcePosition};
use logdrive::internals::cli::source::{StreamSet, Unread};
use logdrive::internals::cli::sys::FileId;

use crate::parser::emitter::Sink;
use crate::sidecar::files::checkpoint::{Stamp, State};
use crate::sidecar::files::contents::{DiskContents, Inspector};
use crate::sidecar::files::control::{Control, Finish, Unresolved};
use crate::sidecar::files::coverage::Coverage;
use crate::sidecar::files::fingerprint::Mark;
use crate::sidecar::files::goals::Goals;
use crate::sidecar::files::listing::{ListedFile, Listing};
use crate::sidecar::files::notice::{FileLoss, Notice, unreadable};
use crate::sidecar::files::pods::{FilePods, Lookup, Patience};
use crate::sidecar::files::queue::ReadQueue;
use crate::sidecar::files::reader::{ReadResult, Reader};
use crate::sidecar::files::reconcile::{TIME_SLACK, reconcile};
use crate::sidecar::files::rules::Rule;
use crate::sidecar::files::slow_files::SlowFiles;
use crate::sidecar::files::store::Store;
use crate::sidecar::files::table::{Generation, Table};
use crate::sidecar::files::truncation::Truncations;
use crate::sidecar::files::unseen::Fingerprinted;
use crate::sidecar::files::watch::{Events, Watcher};
use crate::sidecar::files::{Now, SECOND, listing, names, retire, rules, start, unseen};
use crate::sidecar::kubernetes::{Activity, PodMetadata};
use crate::sidecar::pause::Pause;

/// How often files without a watch are polled, if they were written within `BUSY_TIME`.
const BUSY_INTERVAL: Duration = Duration::from_millis(20);
const BUSY_TIME: Duration = Duration::from_secs(2);
/// Added to the linger of lines from files. They are read at each write, so the linger alone would
/// make twice as many batches as polling does, each with its sync and its request.
const EXTRA_LINGER: Duration = Duration::from_millis(30);
/// How often files without write events are polled, and metrics are updated.
const TICK_INTERVAL: Duration = Duration::from_secs(1);
/// How often directories are scanned when no event requests it.
const SCAN_INTERVAL: Duration = Duration::from_secs(10);
/// A longer time between two polls means that this process was stalled.
const STALL_TIME: Duration = Duration::from_secs(2);
/// The minimum pause between two directory scans, per listed file and directory. Scaling the pause
/// with the size of the listing bounds the share of CPU time that scans take.
const SCAN_PAUSE_PER_ENTRY: Duration = Duration::from_micros(50);
/// Periodic directory scans are at least this many times the minimum pause apart (see
/// `SCAN_PAUSE_PER_ENTRY`). With 10,000 files, that is 30 s.
const IDLE_PAUSES: u32 = 60;
/// The maximum number of reads in one `drain` call that produce no record, for example because all
/// lines are filtered out. They never fill the sink, so they need a limit of their own.
const EMPTY_READS_MAX: usize = 8;
/// The number of files with the most unread bytes that `top` shows.
const LARGEST_MAX: usize = 10;

pub(crate) struct Tailer {
    control: Arc<Control>,
    table: Table,
    store: Store,
    reader: Reader,
    /// Nanoseconds since the epoch.
    booted_at: u64,
    rules: Vec<Arc<Rule>>,
    inspector: Inspector,
    watch: Watcher,
    slow_files: SlowFiles,
    truncations: Truncations,
    /// Whether a write to a watched file has been queued since the last `drain`.
    is_urgent: bool,
    queue: ReadQueue,
    scans: Scans,
    pods: FilePods,
    /// The checkpoint numbers of the files that were written recently. They are polled every
    /// `BUSY_INTERVAL`.
    busy: BTreeSet<u32>,
    /// The checkpoint numbers of the files that have added records to the batcher's current slice.
    /// Their read positions are committed with it.
    advanced: BTreeSet<u32>,
    /// What must be committed before the shutdown is complete. `None` until the scan at shutdown.
    goals: Option<Goals>,
    coverage: Coverage,
    /// The generations that had a fingerprint when all directories were last listed.
    fingerprinted: Fingerprinted,
    store_problem: Option<String>,
    /// The generations whose last read failed, with the reason.
    read_failures: BTreeMap<u32, String>,
    polled_at: Moment,
    /// When the next tick is due.
    tick_at: Moment,
}

/// The scan schedule and the results of the last scan.
#[derive(Default)]
struct Scans {
    /// The time of the last scan. `None` if the rules have changed since.
    last: Option<Moment>,
    pause: Duration,
    requested_at: Option<Moment>,
    /// The time of the last scan that identified every file, in Unix nanoseconds. `None` if there
    /// was none since the rules changed.
    settled_at: Option<u64>,
    copies: Vec<(Arc<Path>, Stamp)>,
    /// Why a glob yields no file.
    problem: Option<String>,
    /// The paths whose content is not shipped because they cannot be read, with the reason.
    unreadable: BTreeMap<PathBuf, String>,
    /// The files that match a glob but could never be read, so that they have no checkpoint, with
    /// their paths and sizes in bytes.
    never_read: BTreeMap<FileId, (Arc<Path>, u64)>,
}

impl Scans {
    fn request(&mut self, now: Now) {
        self.requested_at.get_or_insert(now.moment);
    }

    fn is_due(&self, now: Moment) -> bool {
        let Some(last) = self.last else { return true };

        // A rotation changes several names: let it finish.
        let is_requested = self.requested_at.is_some_and(|at| now.since(at) >= BUSY_INTERVAL);
        let interval =
            if is_requested { self.pause } else { SCAN_INTERVAL.max(IDLE_PAUSES * self.pause) };
        now.since(last) >= interval
    }
}

impl Tailer {
    pub(crate) fn new(
        control: Arc<Control>,
        table: Table,
        store: Store,
        reader: Reader,
        booted_at: u64,
    ) -> Self {
        Self {
            control,
            fingerprinted: Fingerprinted::of(&table),
            coverage: Coverage::resume(table.read_time),
            pods: FilePods::new(&table),
            table,
            store,
            reader,
            booted_at,
            rules: Vec::new(),
            inspector: Inspector::default(),
            watch: Watcher::new(),
            slow_files: SlowFiles::default(),
            truncations: Truncations::default(),
            is_urgent: false,
            queue: ReadQueue::default(),
            scans: Scans::default(),
            busy: BTreeSet::new(),
            advanced: BTreeSet::new(),
            goals: None,
            store_problem: None,
            read_failures: BTreeMap::new(),
            polled_at: Moment(0),
            tick_at: Moment(0),
        }
    }

    /// Handles commands, scans and polls, but reads no records. It runs even while the spool is
    /// full.
    pub(crate) fn maintain(&mut self, now: Now) {
        self.coverage.set_time(now.wall);

        let new_rules = self.control.take_rules();
        let has_new_rules = new_rules.is_some();
        if let Some(rules) = new_rules {
            self.set_rules(rules);
        }
        if let Some(finish) = self.control.take_finish() {
            self.reader.finish = Some(finish);
            self.scans.last = None;
            self.goals = None;
        }

        // The longer this waits, the more writes follow the truncation and cannot be explained.
        self.judge_truncations(now);
        let changes = self.take_events(now);
        self.inspector.step(&self.reader.handles);
        // A rotation during a stall must be found before a timeout ends the record that it has cut.
        if now.moment.since(self.polled_at) >= STALL_TIME && self.scans.requested_at.is_some() {
            self.scans.requested_at = Some(self.polled_at);
        }
        let is_scan_due = self.scans.is_due(now.moment);
        if has_new_rules {
            self.first_scan(now);
        } else if is_scan_due {
            self.scan(now);
        }

        self.poll_written(&changes, now);
        if now.moment.since(self.polled_at) >= BUSY_INTERVAL {
            self.polled_at = now.moment;
            for number in mem::take(&mut self.busy) {
                self.poll(number, now);
            }
            for number in self.reader.take_due(now.moment) {
                self.queue.push(number);
            }
            self.queue.retry();
        }
        self.judge_truncations(now);

        if is_scan_due || now.moment >= self.tick_at {
            self.tick(now);
        }
        if let Some(goals) = &mut self.goals {
            let is_finished = goals.check(&self.table);
            self.control.update(|status| status.is_finished = is_finished);
        }
    }

    /// Returns whether `drain` should follow without a sleep, before a truncation can intervene.
    pub(crate) fn take_urgency(&mut self) -> bool {
        mem::take(&mut self.is_urgent)
    }

    /// Returns how much longer than the linger the batcher's current slice may wait.
    pub(crate) fn extra_linger(&self) -> Duration {
        if self.advanced.is_empty() { Duration::ZERO } else { EXTRA_LINGER }
    }

    /// Counts the files that still wait for their pod, and reports the deleted ones as lost, since
    /// no later run can open them.
    pub(crate) fn give_up_unresolved(&mut self, now: Now) -> Unresolved {
        let unread = self.table.iter().filter(|known| {
            known.is_followed() && known.unread_bytes() > 0 && !known.saved.is_excluded
        });

        let mut unresolved = Unresolved::default();
        for known in Vec::from_iter(unread.cloned()) {
            let number = known.saved.number;
            let lookup = self.pods.look_up(number, &self.control.pods, Patience::Short, now.moment);
            if !matches!(lookup, Lookup::Pending) {
                continue;
            }
            if !known.is_deleted {
                unresolved.kept += 1;
                continue;
            }

            let loss = FileLoss::new(known.unread_bytes(), &known.saved.head);
            let notice = Notice::PodUnresolved { offset: known.cursor.offset, loss };
            self.control.notify(&known.saved.path, &notice);
            self.table.update(number, |known| {
                known.saved.state = State::Lost;
                known.saved.since = now.wall;
            });
            unresolved.lost += 1;
        }

        // Otherwise the next run would count the loss again.
        if unresolved.lost > 0 {
            self.save(true);
        }
        unresolved
    }

    /// States a pause if this run leaves lines unread, or leaves pods that can still log.
    pub(crate) fn stop(&mut self) {
        if self.control.take_missed() {
            self.coverage.on_missed();
        }
        self.coverage.stop(&self.table, self.problem().is_some());
        if self.control.pods.activity() != Activity::None {
            self.coverage.await_next_run();
        }
    }

    /// Returns the pauses that were stated or withdrawn since the last call.
    pub(crate) fn take_pauses(&mut self) -> Vec<Pause> {
        self.coverage.take_untold()
    }

    /// Stops reading the files of `streams`, and resumes the others.
    pub(crate) fn pause(&mut self, streams: StreamSet) {
        self.queue.paused = streams;
    }

    /// Reads until `sink` is full. Returns whether there is more to do right away.
    pub(crate) fn drain(&mut self, sink: &mut dyn Sink, now: Now) -> bool {
        self.is_urgent = false;

        // Records whose checkpoint cannot be saved would be shipped again after a restart.
        if self.store_problem.is_some() {
            return false;
        }

        let counts = self.reader.parser.lines.counts;
        let mut empty_reads = 0;
        while !sink.is_full()
            && empty_reads < EMPTY_READS_MAX
            && let Some((known, previous)) =
                self.queue.pop(&self.table, |number| self.reader.may_continue(number), now.moment)
        {
            let emitted = self.reader.parser.lines.counts.emitted;
            let turn = self.read(&known, previous.as_ref(), sink, now);
            if self.reader.parser.lines.counts.emitted > emitted {
                self.advanced.extend(previous.iter().chain([&known]).map(|read| read.saved.number));
            } else if matches!(turn, ReadResult::More) {
                empty_reads += 1;
            }
            self.end_turn(&known, turn, now);
        }

        if counts != self.reader.parser.lines.counts {
            self.control.update(|status| status.metrics.records = self.reader.parser.lines.counts);
        }
        !self.queue.is_empty() || self.inspector.is_busy()
    }

    /// Returns the read positions of the files that have produced records since the last call. The
    /// batcher commits them to the spool together with those records.
    pub(crate) fn seal(&mut self) -> Vec<SourcePosition> {
        // A generation's entry must be durable before its first record is.
        let advanced = mem::take(&mut self.advanced);
        if !advanced.is_empty() && self.store.has_unsynced_entries() {
            self.save(true);
        }

        let advanced = advanced.into_iter().filter_map(|number| self.table.get(number));
        advanced.flat_map(|known| known.cursor.to_positions(known.saved.number)).collect()
    }

    /// Advances the checkpoints to `positions`, which the batcher has just committed to the spool,
    /// and saves them.
    pub(crate) fn release(&mut self, positions: &[SourcePosition]) {
        let marks: Vec<_> = Mark::from_positions(positions).collect();
        if !marks.is_empty() {
            for (number, mark) in marks {
                self.table.commit(number, mark);
            }
            self.save(true);
        }
    }

    /// Reads the next block of `known`, unless it should wait for its pod's metadata.
    fn read(
        &mut self,
        known: &Generation,
        previous: Option<&Generation>,
        sink: &mut dyn Sink,
        now: Now,
    ) -> ReadResult {
        let is_last_chance = known.is_deleted || self.reader.finish.is_some();
        let patience = if is_last_chance { Patience::Short } else { Patience::Usual };
        let lookup =
            self.pods.look_up(known.saved.number, &self.control.pods, patience, now.moment);
        let is_unknown = matches!(lookup, Lookup::Missing);
        let pod = match lookup {
            Lookup::NoPod => None,
            Lookup::Found(pod) => Some(pod),
            Lookup::Pending => return ReadResult::Deferred,
            Lookup::Missing if known.saved.is_excluded => Some(Arc::new(PodMetadata::excluded())),
            Lookup::Missing => self.control.pods.fallback(),
        };

        let is_excluded = pod.as_ref().is_some_and(|pod| pod.is_excluded);
        if is_excluded != known.saved.is_excluded {
            self.table.update(known.saved.number, |known| known.saved.is_excluded = is_excluded);
        }
        if pod.as_ref().is_some_and(|pod| pod.is_truncated) {
            self.control.notify(&known.saved.path, &Notice::TooMuchMetadata);
        }

        let before = self.reader.parser.lines.counts.emitted;
        let turn = self.reader.read(&mut self.table, known, previous, pod, sink, now);
        if let Some(notice) = self.reader.take_notice()
            && !is_excluded
        {
            self.control.notify(&known.saved.path, &notice);
        }

        let emitted = self.reader.parser.lines.counts.emitted - before;
        if is_unknown && emitted > 0 {
            if !self.pods.was_deleted(known.saved.number, &self.control.pods) {
                self.control.notify(&known.saved.path, &Notice::UnknownPod);
            }
            self.control.update(|status| status.metrics.unknown_pod_records += emitted);
        }
        turn
    }

    fn end_turn(&mut self, known: &Generation, turn: ReadResult, now: Now) {
        let number = known.saved.number;
        let path = known.location.as_ref().unwrap_or(&known.saved.path);
        self.read_failures.remove(&number);

        let is_read = self.table.get(number).is_some_and(|known| known.unread_bytes() == 0);
        if known.is_deleted && known.unread_bytes() > 0 && is_read {
            // Until a tick has marked it as drained, a restart would report it as lost.
            self.tick_at = now.moment;
        }

        if matches!(turn, ReadResult::More | ReadResult::End) {
            self.on_end_seen(number);
        }

        match turn {
            ReadResult::More => self.queue.push(number),
            ReadResult::End => {
                let Some(known) = self.table.get(number) else { return };
                self.coverage.on_end_of_file(known);
                // What is left is an unterminated line, which the next run completes.
                if self.reader.finish == Some(Finish::CompleteLines)
                    && let Some(goals) = &mut self.goals
                {
                    goals.stop_at_cursor(known);
                }
            }
            ReadResult::Deferred => self.queue.defer(number, now.moment),
            ReadResult::Damaged(notice) => self.control.notify(path, &notice),
            ReadResult::Changed => {
                if known.is_live() && !known.is_truncated {
                    self.truncations.add(known, path, &self.reader.handles, now.moment);
                }
                self.table.update(number, |known| known.is_truncated = true);
                self.scans.request(now);
            }
            ReadResult::Failed(error) if error.kind() == io::ErrorKind::NotFound => {
                self.scans.request(now)
            }
            ReadResult::Failed(error) => {
                // The descriptor may be stale, as on NFS. The next scan tries again.
                self.reader.handles.close(known.saved.id);
                self.control.warn(path, &unreadable(&error));
                self.read_failures.insert(number, unreadable(&error));
            }
        }
    }

    /// Replaces the rules. Generations that no rule matches any more keep their checkpoints.
    fn set_rules(&mut self, rules: Vec<Rule>) {
        self.rules = rules.into_iter().map(Arc::new).collect();
        let numbers: Vec<u32> = self.table.iter().map(|known| known.saved.number).collect();
        for number in numbers {
            self.table.update(number, |known| {
                known.rule = rules::find(&self.rules, &known.saved.path).cloned()
            });
        }

        self.scans.last = None;
        self.scans.settled_at = None;
    }

    /// Scans with new rules, and reports where their files are read from.
    fn first_scan(&mut self, now: Now) {
        let last_known = self.table.iter().map(|known| known.saved.number).max();
        self.scan(now);
        let describe = |rule| start::describe(rule, &self.table, last_known);
        let starts = self.rules.iter().filter_map(describe).collect();
        self.control.update(|status| status.starts = starts);
    }

    fn scan(&mut self, now: Now) {
        let listing = self.list();
        let mut disk = DiskContents::new(&self.reader.handles, &mut self.inspector, now.wall);
        let outcome = reconcile(&mut self.table, &listing, &mut disk, now, self.booted_at);
        let mut failures = disk.failures;
        for (path, notice) in &outcome.notices {
            self.control.notify(path, notice);
        }
        for (known, location) in &outcome.overwritten {
            self.truncations.add(known, location, &self.reader.handles, now.moment);
        }

        failures.extend(self.open_and_queue());
        self.pods.update(&self.table, &self.control.pods, now.moment);
        self.pods.save_opt_outs(&mut self.table, &self.control.pods);
        self.cover(&listing, !outcome.is_pending, now);
        self.report(&listing, |id| failures.get(&id));
        self.track_never_read(&listing, &failures, &outcome.unread_rotations);

        self.scans.pause =
            SCAN_PAUSE_PER_ENTRY * (listing.files.len() + listing.directories.len()) as u32;
        // A file may have appeared in a directory before its watch began.
        let has_new_watch = self.watch.follow(&listing.directories);
        self.scans.requested_at = (outcome.is_pending || has_new_watch).then_some(now.moment);
        self.scans.last = Some(now.moment);
        self.scans.copies = outcome.copies;
        self.watch_slow_files(now);

        // A listing that changed while it was read cannot confirm the order of generations or
        // account for rotations.
        self.queue.held.retain(|number| {
            self.table.get(*number).is_some_and(|known| {
                known.cursor.offset == 0 && listing.is_torn_at(&known.saved.path)
            })
        });
        self.queue.held.extend(outcome.held);

        let may_lack_rotations =
            |file: &ListedFile| !file.origins.is_empty() && listing.is_torn_at(&file.path);
        let is_conclusive = !outcome.is_pending && !listing.files.iter().any(may_lack_rotations);
        // Only the next scan is sure to see what was being renamed during this one.
        let accounted = if is_conclusive { self.scans.settled_at.replace(now.wall) } else { None };
        // An unreadable rotation must still count as new once it can be read, also in a later run.
        let accounted = if outcome.unread_rotations.is_empty() { accounted } else { None };
        for rule in &self.rules {
            let is_new = !self.table.knows_glob(&rule.pattern);
            if let Some(time) = accounted.or(is_new.then_some(now.wall)) {
                self.table.set_scanned(&rule.pattern, time.saturating_sub(TIME_SLACK));
            }
        }
        self.store.check_exists();

        if outcome.is_pending {
            return;
        }
        self.inspector.sweep();
        if !self.rules.is_empty() {
            retire::fingerprints(&mut self.table, now);
        }

        if self.reader.finish.is_some() && self.goals.is_none() {
            let readable = self.table.iter().filter(|known| {
                known.location.is_some() && !failures.contains_key(&known.saved.id)
            });
            self.goals = Some(Goals::of(readable));
        }
    }

    /// Passes a scan to `coverage`, and reports if files may have come and gone before it.
    fn cover(&mut self, listing: &Listing, is_conclusive: bool, now: Now) {
        // What is written after the scan at shutdown belongs to the next run.
        if self.rules.is_empty() || self.goals.is_some() {
            return;
        }
        if let Some(since) = self.coverage.on_listed(listing.unreadable.is_empty())
            && let Some(dir) = unseen::find(
                listing,
                &self.rules,
                &self.table,
                since..now.wall,
                &self.fingerprinted,
            )
        {
            let seconds = now.wall.saturating_sub(since).div_ceil(SECOND);
            self.control.notify(&dir, &Notice::Unobserved { seconds });
        }
        if listing.unreadable.is_empty() {
            self.fingerprinted = Fingerprinted::of(&self.table);
        }
        self.coverage.on_scanned(&self.table, is_conclusive, now);
    }

    /// Lists the directories, and the open files that are in none of them.
    fn list(&self) -> Listing {
        let mut listing = Listing::scan(&self.rules, &self.table, self.scans.settled_at.is_none());
        for known in self.table.iter() {
            if !listing.by_id.contains_key(&known.saved.id)
                && let Some(Ok(metadata)) =
                    self.reader.handles.get(known.saved.id).map(fs::File::metadata)
            {
                let path = known.location.as_ref().unwrap_or(&known.saved.path).clone();
                listing.add(ListedFile {
                    is_deleted: metadata.nlink() == 0,
                    ..ListedFile::new(path, &metadata)
                });
            }
        }
        listing
    }

    /// Opens the followed files, closes those that are no longer followed, and queues those with
    /// unread bytes for reading. Returns the files that cannot be opened, with the reason.
    fn open_and_queue(&mut self) -> Vec<(FileId, String)> {
        self.reader.sweep(&self.table);
        let followed = || self.table.iter().filter(|known| known.is_followed());
        let handles = &mut self.reader.handles;
        let needed: HashSet<FileId> = followed().map(|known| known.saved.id).collect();
        handles.retain(|id| needed.contains(id));

        let mut failures = Vec::new();
        for known in followed() {
            let Some(location) = &known.location else { continue };
            if known.unread_bytes() > 0 {
                self.queue.push(known.saved.number);
            }
            if (known.unread_bytes() > 0 || !handles.is_scarce())
                && let Err(error) = handles.keep(known.saved.id, location)
                && error.kind() != io::ErrorKind::NotFound
            {
                failures.push((known.saved.id, unreadable(&error)));
            }
        }
        failures
    }

    /// Logs warnings about the paths that a scan could not read, and remembers for `problem` those
    /// that keep logs from being shipped. `failure` returns a file's read error, if it had one.
    fn report<'a>(&mut self, listing: &Listing, failure: impl Fn(FileId) -> Option<&'a String>) {
        for (path, text) in &listing.warnings {
            self.control.warn(path, text);
        }
        self.scans.unreadable.clone_from(&listing.unreadable);
        let behind = self.table.iter().filter(|known| may_be_behind(known, listing));
        let behind: HashSet<FileId> = behind.map(|known| known.saved.id).collect();

        // The rules that have a readable file, and the unreadable files that rules match.
        let mut working = BTreeSet::new();
        let mut failing = Vec::new();
        for file in &listing.files {
            let rule = file.target.as_ref().map(|target| Arc::as_ptr(&target.rule));
            let Some(text) = failure(file.id) else {
                working.extend(rule);
                continue;
            };
            let is_behind = behind.contains(&file.id);
            if rule.is_none() && file.origins.is_empty() && !is_behind {
                continue;
            }

            self.control.warn(&file.path, text);
            // A rotation creates an empty file before it sets the permissions.
            if (rule.is_some() && file.stamp.size > 0) || is_behind {
                self.scans.unreadable.insert(file.path.to_path_buf(), text.clone());
            }
            if let Some(rule) = rule {
                failing.push((rule, &file.path, text));
            }
        }

        let failed = failing.into_iter().find(|(rule, ..)| !working.contains(rule));
        let problem = failed.map(|(_, path, text)| format!("{}: {text}", path.display()));
        self.scans.problem = listing.problem.clone().or(problem);
    }

    /// Tracks the matching files and `rotations` that were never readable, and so have no
    /// checkpoint. Such a file is still reported as unreadable after it is rotated, and counts as
    /// lost if it disappears.
    fn track_never_read(
        &mut self,
        listing: &Listing,
        failures: &BTreeMap<FileId, String>,
        rotations: &BTreeSet<FileId>,
    ) {
        let Scans { never_read, unreadable, .. } = &mut self.scans;
        for file in &listing.files {
            let is_unreadable_match =
                file.target.is_some() && file.stamp.size > 0 && failures.contains_key(&file.id);
            if is_unreadable_match
                || rotations.contains(&file.id)
                || never_read.contains_key(&file.id)
            {
                never_read.insert(file.id, (file.path.clone(), file.stamp.size));
            }
        }
        if never_read.is_empty() {
            return;
        }

        for known in self.table.iter() {
            never_read.remove(&known.saved.id);
        }
        never_read.retain(|id, (path, bytes)| {
            if !listing.by_id.contains_key(id) && !listing.is_torn_at(path) {
                // If it is still there, the configuration no longer matches it.
                let is_gone = match fs::metadata(&**path) {
                    Ok(metadata) => FileId::of(&metadata) != *id,
                    Err(error) => error.kind() == io::ErrorKind::NotFound,
                };
                if is_gone {
                    self.control.notify(path, &Notice::NeverRead { bytes: *bytes });
                }
                return false;
            }
            let cause = failures.get(id).map_or("has not been read", String::as_str);
            unreadable.insert(path.to_path_buf(), cause.to_owned());
            true
        });
    }

    /// Why some or all of the files are not being shipped.
    fn problem(&self) -> Option<String> {
        let failed = self.read_failures.iter().filter_map(|(number, text)| {
            Some((self.table.get(*number)?.location.as_deref()?, text))
        });
        let unreadable = self.scans.unreadable.iter().map(|(path, text)| (path.as_path(), text));
        let paths: BTreeMap<&Path, &String> = unreadable.chain(failed).collect();
        let unreadable = paths.first_key_value().map(|(path, text)| match paths.len() {
            1 => format!("{}: {text}", path.display()),
            count => format!("{}: {text} (1 of {count} unreadable paths)", path.display()),
        });
        self.store_problem.clone().or(unreadable).or_else(|| self.scans.problem.clone())
    }

    fn watch_slow_files(&mut self, now: Now) {
        // A count starts once the file's end has been seen.
        for number in self.watch.follow_files(&self.slow_files.choose(&self.table)) {
            self.poll(number, now);
        }
    }

    fn take_events(&mut self, now: Now) -> Events {
        let changes = self.watch.take_events();
        if changes.names || changes.overflowed {
            self.scans.request(now);
        }

        if !changes.writes.is_empty()
            && let Some(fast) = self.slow_files.count(&changes.writes, &self.table, now.moment)
        {
            self.watch.silence(fast.saved.id);
            self.busy.insert(fast.saved.number);
        }
        changes
    }

    fn poll_written(&mut self, changes: &Events, now: Now) {
        for number in changes.writes.keys() {
            self.poll(*number, now);
            self.is_urgent |= !self.queue.is_empty();
        }

        if !changes.written.is_empty() {
            for number in due_in(self.table.iter(), |dir| changes.written.contains(dir)) {
                self.poll(number, now);
            }
        }
    }

    fn judge_truncations(&mut self, now: Now) {
        if self.truncations.is_empty() {
            return;
        }

        let changes = self.take_events(now);
        for path in self.truncations.judge(&mut self.watch, &self.table, now.moment) {
            self.control.notify(&path, &Notice::Truncated);
        }
        self.poll_written(&changes, now);
    }

    /// Notes that the saved end of generation `number` includes all writes whose events were taken.
    /// If a truncation destroys those, the scan finds them missing.
    fn on_end_seen(&mut self, number: u32) {
        let Some(known) = self.table.get(number) else { return };
        let id = known.saved.id;

        // A file that is still empty may have been written and truncated.
        let may_hide_writes =
            known.saved.head.length == 0 && self.watch.modifications(id).is_some();
        if !may_hide_writes && !self.truncations.contains(id) {
            self.watch.reset_modifications(id);
        }
    }

    fn poll(&mut self, number: u32, now: Now) {
        let Some(known) = self.table.get(number) else { return };
        let Some(location) = &known.location else { return };
        let open = self.reader.handles.get(known.saved.id);
        let metadata = open.map_or_else(|| fs::metadata(location), fs::File::metadata);
        let Some(metadata) =
            metadata.ok().filter(|metadata| FileId::of(metadata) == known.saved.id)
        else {
            self.scans.request(now);
            return;
        };

        let has_changed = Stamp::of(&metadata) != known.saved.stamp;
        // An empty file may have been filled, copied and truncated: the scan has to go first.
        let awaits_scan = known.saved.head.length == 0 && self.scans.requested_at.is_some();
        if has_changed && !awaits_scan {
            self.queue.push(number);
        }

        let age = Duration::from_nanos(now.wall.abs_diff(known.saved.stamp.modified));
        let may_grow_unseen = age < BUSY_TIME && !self.watch.is_watching(known.saved.id);
        if known.is_followed() && (has_changed || may_grow_unseen) {
            self.busy.insert(number);
        }

        // An empty file has no fingerprint, so no read or scan would notice its truncation.
        let is_still_empty = known.saved.head.length == 0 && metadata.len() == 0;
        if is_still_empty && self.watch.modifications(known.saved.id) > Some(0) {
            self.truncations.add(known, location, &self.reader.handles, now.moment);
        } else if !has_changed {
            self.on_end_seen(number);
        }
    }

    fn tick(&mut self, now: Now) {
        self.tick_at = now.moment.after(TICK_INTERVAL);

        if self.slow_files.review(&self.table, now.moment) {
            self.watch_slow_files(now);
        }

        // Only a rotated file can be outside the watched directories.
        let reports_all_writes = self.watch.reports_all_writes();
        let unsure = self.table.iter().filter(|known| !reports_all_writes || known.is_rotated);
        let unwatched = due_in(unsure, |dir| self.watch.needs_polling(dir));
        let busy = self.busy.iter().filter_map(|number| self.table.get(*number));
        let busy = busy.filter(|known| !self.watch.is_watching(known.saved.id));
        let busy = busy.filter_map(|known| known.location.as_deref());
        self.watch.enable_writes_except(&busy.map(names::directory).collect());
        for number in unwatched {
            self.poll(number, now);
        }

        let deleted = retire::rotated_files(&mut self.table, &mut self.reader.handles, now);
        retire::idle_files(&self.table, &mut self.reader.handles);
        let has_changed = |(path, stamp): &(Arc<Path>, Stamp)| listing::has_changed(path, *stamp);
        if deleted.has_abandoned || self.scans.copies.iter().any(has_changed) {
            self.scans.request(now);
        }

        if self.control.take_missed() {
            self.coverage.on_missed();
        }
        self.coverage.update(&self.table, self.problem().is_some(), now);
        self.save(false);

        let unread = self.count_unread();
        self.queue_preallocated();

        self.read_failures.retain(|number, _| {
            self.table
                .get(*number)
                .is_some_and(|known| known.is_followed() && known.unread_bytes() > 0)
        });
        let problem = self.problem();
        self.control.update(|status| {
            status.unread = unread;
            status.metrics.deleted_bytes = deleted.bytes;
            status.problem = problem;
        });
    }

    /// Queues the files that end with preallocated space. Writes to it through a memory map change
    /// neither size nor time.
    fn queue_preallocated(&mut self) {
        for known in self.table.iter().filter(|known| known.is_followed()) {
            if known.saved.ends_with_nuls() {
                self.queue.push(known.saved.number);
            }
        }
    }

    fn count_unread(&self) -> Unread {
        let mut unread = Unread::default();
        let mut behind = Vec::new();
        for known in self.table.iter().filter(|known| known.is_followed()) {
            unread.files += 1;
            unread.bytes += known.unread_bytes();
            if known.unread_bytes() > 0 {
                behind.push(known);
            }
        }

        behind.sort_by_key(|known| Reverse(known.unread_bytes()));
        let largest = behind.iter().take(LARGEST_MAX);
        unread.largest =
            largest.map(|known| (known.saved.path.to_path_buf(), known.unread_bytes())).collect();
        unread
    }

    fn save(&mut self, sync: bool) {
        self.table.read_time = self.coverage.saved();
        self.store_problem = match self.store.save(&mut self.table, sync) {
            Ok(()) => None,
            Err(error) => {
                let text = format!("cannot save file checkpoints: {error}; reading is paused");
                self.control.warn(self.store.dir(), &text);
                Some(text)
            }
        };
    }
}

impl Drop for Tailer {
    /// Saves the known file sizes, so that the next run can say how much a deleted file held.
    fn drop(&mut self) {
        self.save(true);
    }
}

/// Returns whether `known` may have unread bytes. The saved end of an unreadable file is outdated.
fn may_be_behind(known: &Generation, listing: &Listing) -> bool {
    let listed = listing.by_id.get(&known.saved.id).map(|index| listing.files[*index].stamp);
    let has_changed = listed.is_some_and(|stamp| stamp.size > 0 && stamp != known.saved.stamp);
    known.is_followed() && (known.unread_bytes() > 0 || has_changed)
}

/// Returns the checkpoint numbers of those `generations` that are followed and are in a directory
/// for which `is_due` returns true.
fn due_in<'a>(
    generations: impl Iterator<Item = &'a Generation>,
    is_due: impl Fn(&Path) -> bool,
) -> Vec<u32> {
    // Consecutive generations usually share a directory, so cache the last result.
    let mut last: Option<(&Path, bool)> = None;
    let mut due = Vec::new();
    for known in generations.filter(|known| known.is_followed()) {
        let Some(location) = &known.location else { continue };
        let dir = names::directory(location);
        let is_dir_due = match last {
            Some((last_dir, was_due)) if last_dir.as_os_str() == dir.as_os_str() => was_due,
            _ => is_due(dir),
        };
        last = Some((dir, is_dir_due));
        if is_dir_due {
            due.push(known.saved.number);
        }
    }
    due
}
