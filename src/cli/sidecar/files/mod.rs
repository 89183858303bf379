//! The file source: follows log files through rotations and restarts.
//!
//! A file is its own queue. It is read in the batcher's thread when the spool has room, and each
//! spool group stores the offsets that its records reach. Committed bytes are never read again, and
//! uncommitted bytes are still in the file.
//!
//! Progress is tracked per generation: the content of a log file between two rotations. A
//! generation keeps its checkpoint, and that checkpoint's number, when it is renamed, copied or
//! compressed.
//!
//! | step | modules |
//! |---|---|
//! | configure and observe | `config`, `rules`, `preview`, `control`, `notice`, `start` |
//! | schedule | `tailer`, `queue`, `watch`, `waker`, `slow_files` |
//! | find files | `listing`, `globs`, `names`, `symlinks` |
//! | identify them | `reconcile` (the decisions), `contents` (their I/O), `fingerprint` |
//! | resume them after a boot | `power_failure` |
//! | read them | `reader`, `handles`, `archive`, `parse`, `holes`, `pod`, `pods` |
//! | remember them | `table`, `checkpoint`, `store`, `retire`, `deleted_limit` |
//! | vouch for them | `coverage`, `goals`, `unseen`, `truncation` |
//!
//! Each destination follows a file once, however many globs or links reach it, and never follows
//! its own output. The lines of a lost file count as `unreadable` records, whose number is
//! estimated from the lines in its first 16 KiB. A file that is deleted during a stop counts as at
//! least one, because it may have grown. A container's log that had been read completely only
//! causes a pause.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use logdrive::InstanceId;
use logdrive::internals::cli::accounting::{Moment, SourcePosition};
use logdrive::internals::cli::record::{Record, Structured};
use logdrive::internals::cli::slots::{Slot, SourcesDir};
use logdrive::internals::cli::source::{
    Admission, EndReporter, Limits, RecordSource, Slice, Unread,
};
use logdrive::internals::cli::time::{Clock, uptime};

use crate::parser::emitter::Sink;
use crate::parser::read_time::{Now, ReadTimes};
use crate::parser::time::SECOND;

mod archive;
pub(crate) mod checkpoint;
pub(crate) mod config;
mod contents;
mod control;
mod coverage;
mod deleted_limit;
mod fingerprint;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz;
mod globs;
mod goals;
mod handles;
mod holes;
mod listing;
mod names;
mod notice;
mod parse;
mod pod;
mod pods;
mod power_failure;
pub(crate) mod preview;
mod queue;
mod reader;
mod reconcile;
mod retire;
mod rules;
mod slow_files;
mod start;
mod store;
mod symlinks;
mod table;
mod tailer;
mod truncation;
mod unseen;
#[cfg(target_os = "linux")]
mod waker;
#[cfg_attr(not(target_os = "linux"), path = "watch_by_polling.rs")]
mod watch;

pub(crate) use control::{Control, Metrics};
use fingerprint::Mark;
use handles::{Budget, Handles};
use parse::FileParser;
use reader::Reader;
use store::Store;
use table::Table;
use tailer::Tailer;

/// The pause between attempts to open the checkpoints.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// The record source through which the batcher reads the followed log files.
pub(crate) struct Files {
    control: Arc<Control>,
    record_bytes_max: usize,
    is_durable: bool,
    slot: Option<(SourcesDir, InstanceId)>,
    clock: Clock,
    /// Finds and reads the files. `None` until this process has locked and loaded the checkpoint
    /// file.
    tailer: Option<Tailer>,
    retry_at: Moment,
    read_times: ReadTimes,
    reporter: Option<EndReporter>,
}

impl Files {
    /// Creates the source and its handle. It follows nothing until rules are set. With
    /// `is_durable`, checkpoints are synced to disk.
    pub(crate) fn new(record_bytes_max: usize, is_durable: bool) -> (Self, Arc<Control>) {
        let control = Arc::new(Control::default());
        control.update(|status| {
            status.problem = Some("the first scan of the files has not finished".to_owned())
        });

        let files = Self {
            control: control.clone(),
            record_bytes_max,
            is_durable,
            slot: None,
            clock: Clock::start(),
            tailer: None,
            retry_at: Moment(0),
            read_times: ReadTimes::default(),
            reporter: None,
        };
        (files, control)
    }

    /// Locks and loads the checkpoints, applies the read positions recovered from the previous
    /// run's spool, and creates the tailer. Returns `None` if that recovery is not finished, so
    /// that the caller must retry.
    fn open(&self, dir: &SourcesDir, instance: InstanceId) -> io::Result<Option<Tailer>> {
        let locked = || {
            io::Error::other("another sidecar with this name holds them; waiting for it to exit")
        };
        let (mut store, decoded) =
            Store::open(&dir.path(), instance, self.is_durable)?.ok_or_else(locked)?;
        if decoded.is_damaged {
            self.control
                .warn(&dir.path(), "some file checkpoints are damaged; their files are read again");
        }

        let previous =
            decoded.header.map(|(previous, _)| previous).filter(|previous| *previous != instance);
        let mut table = Table::new(decoded);
        if let Some(previous) = previous {
            // Check this first, because recovery saves the slot's positions before it removes the
            // slot.
            let has_slot = dir.has_slot(previous);
            match dir.saved_positions(previous)? {
                Some(kept) => {
                    for (number, mark) in Mark::from_positions(&kept) {
                        table.commit(number, mark);
                    }
                }
                None if has_slot => return Ok(None),
                None => {}
            }
        }

        store.save(&mut table, true)?;
        dir.forget_kept();

        let reader =
            Reader::new(FileParser::new(self.record_bytes_max), Handles::new(Budget::of_process()));
        Ok(Some(Tailer::new(self.control.clone(), table, store, reader, uptime::boot_time())))
    }

    fn running(&mut self) -> Option<&mut Tailer> {
        let tailer = self.tailer.as_mut()?;
        if self.control.is_stopped() { None } else { Some(tailer) }
    }

    fn tell_pauses(&mut self) {
        if let Some(tailer) = &mut self.tailer
            && let Some(reporter) = &self.reporter
        {
            for pause in tailer.take_pauses() {
                pause.tell(reporter);
            }
        }
    }
}

impl Drop for Files {
    /// A close drops the sources after their last commit, and before it tells the client's end.
    fn drop(&mut self) {
        if let Some(tailer) = &mut self.tailer {
            tailer.stop();
        }
        self.tell_pauses();
    }
}

impl RecordSource for Files {
    fn set_end_reporter(&mut self, reporter: EndReporter) {
        self.reporter = Some(reporter);
    }

    fn begin(&mut self, slot: &Slot, clock: Clock) {
        self.slot = Some((SourcesDir::of(slot), slot.instance()));
        self.clock = clock;
    }

    fn drain(&mut self, slice: &mut Slice, limits: Limits) -> bool {
        let now = Now::of(self.clock);
        let ticks = self.clock.ticks();
        self.read_times.advance(now.wall);

        let Some(tailer) = &mut self.tailer else { return false };
        if self.control.is_stopped() {
            return false;
        }
        let mut sink = SliceSink { slice, limits, ticks, read_times: &mut self.read_times };
        tailer.drain(&mut sink, now)
    }

    fn seal(&mut self, slice: &mut Slice) {
        let Some(tailer) = &mut self.tailer else { return };
        for position in tailer.seal() {
            slice.note(position);
        }
    }

    fn release(&mut self, positions: &[SourcePosition], _next_record: u64) {
        if let Some(tailer) = &mut self.tailer {
            tailer.release(positions);
        }
    }

    fn maintain(&mut self, moment: Moment) {
        if let Some((dir, instance)) = &self.slot
            && self.tailer.is_none()
            && moment >= self.retry_at
        {
            self.retry_at = moment.after(RETRY_INTERVAL);
            self.tailer = self.open(dir, *instance).unwrap_or_else(|error| {
                let text = format!("cannot open the file checkpoints: {error}");
                self.control.warn(&dir.path(), &text);
                self.control.update(|status| status.problem = Some(text));
                None
            });
        }

        let now = Now::of(self.clock);
        if let Some(tailer) = self.running() {
            tailer.maintain(now);
        } else if self.control.is_stopped() && self.control.unresolved().is_none() {
            let unresolved = self.tailer.as_mut().map(|tailer| tailer.give_up_unresolved(now));
            self.control.update(|status| status.unresolved = Some(unresolved.unwrap_or_default()));
        }
        self.tell_pauses();
    }

    fn set_admission(&mut self, admission: Admission) {
        if let Some(tailer) = &mut self.tailer {
            tailer.pause(admission.closed);
        }
    }

    fn unread(&self) -> Option<Unread> {
        Some(self.control.unread())
    }

    fn extra_linger(&self) -> Duration {
        self.tailer.as_ref().map_or(Duration::ZERO, Tailer::extra_linger)
    }

    fn may_sleep(&mut self) -> bool {
        !self.tailer.as_mut().is_some_and(Tailer::take_urgency)
    }
}

struct SliceSink<'a> {
    slice: &'a mut Slice,
    limits: Limits,
    ticks: u64,
    read_times: &'a mut ReadTimes,
}

impl Sink for SliceSink<'_> {
    fn push(&mut self, record: Record<'_, Structured<'_>>, time: Option<u64>) {
        let time = time.unwrap_or_else(|| self.read_times.next());
        self.slice.push_read(&Record { ticks: self.ticks, ..record }, Some(time));
    }

    fn is_full(&self) -> bool {
        self.slice.bytes() >= self.limits.bytes || self.slice.records() >= self.limits.records
    }
}

#[cfg(test)]
mod tests;
