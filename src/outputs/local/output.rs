//! The one writer of a local output's lines, which any thread may run.
//!
//! A log call writes its own record, the sender writes a small frame, and the
//! [writer thread](super::Writer) does all that may take long. Only the last waits for another.

use std::io;
use std::ops::Range;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard, OnceLock};
use std::time::Duration;

use crate::outputs::local::line::{Display, LineStyle, Renderer, allows_colour};
use crate::outputs::local::lines::Excerpt;
use crate::outputs::local::printer::{Printer, StoredBatch};
use crate::outputs::local::sink::Sink;
use crate::outputs::local::target::is_special;
use crate::outputs::local::warnings::FileWarnings;
use crate::outputs::local::{
    Deadline, Diversion, FileOptions, LocalTarget, OpenLog, RecordId, failed,
};
use crate::primitives::clock;
use crate::primitives::ids::Moment;
use crate::sys::fs::standard_stream::{PinnedStream, StandardStream};
use crate::sys::signal::signals;
use crate::sys::sync::mutex::Mutex;

/// How long a reopening waits for a write in progress.
const REOPEN_TIMEOUT: Duration = Duration::from_secs(2);

/// Where and how an output writes.
pub(crate) struct OutputOptions {
    pub(crate) place: LocalTarget,
    /// For a standard stream, what it was when the client was opened.
    pub(crate) stream: Option<StandardStream>,
    pub(crate) file: FileOptions,
    pub(crate) style: LineStyle,
}

/// An amount of written lines.
#[derive(Clone, Copy, Default)]
pub(crate) struct Written {
    pub(crate) records: u64,
    pub(crate) bytes: u64,
}

pub(crate) struct Output {
    pub(super) options: OutputOptions,
    pub(super) display: Display,
    pub(super) warnings: FileWarnings,
    /// Locked for a whole write. It is `None` before the first use and after the close.
    parts: Mutex<Option<Box<Parts>>>,
    is_closed: AtomicBool,
    /// The handle of a standard stream, until the close. That of a file moves to the sink, which
    /// replaces it after a rotation.
    pinned: Mutex<Option<Arc<PinnedStream>>>,
    diversion: Arc<Diversion>,
    /// The log file that the application's thread has opened, until a write takes it.
    log_file: Mutex<Option<OpenLog>>,
    /// When the sender's current write began, or 0 if it is in none.
    began_at: AtomicU64,
    on_finished: OnceLock<AssertUnwindSafe<Box<dyn Fn() + Send + Sync>>>,
}

/// What a thread needs in order to write.
pub(super) struct Parts {
    pub(super) sink: Sink,
    pub(super) renderer: Renderer,
    pub(super) printer: Printer,
}

impl Output {
    /// Opens nothing, but takes a handle to a standard stream.
    pub(crate) fn new(options: OutputOptions) -> Self {
        let pinned = options.stream.map(|stream| Arc::new(PinnedStream::new(stream)));
        let is_terminal = pinned.as_ref().is_some_and(|it| it.is_terminal());
        Self {
            options,
            display: Display { is_terminal, has_colour: is_terminal && allows_colour() },
            warnings: FileWarnings::default(),
            parts: Mutex::default(),
            is_closed: AtomicBool::new(false),
            pinned: Mutex::new(pinned),
            diversion: Arc::default(),
            log_file: Mutex::default(),
            began_at: AtomicU64::new(0),
            on_finished: OnceLock::new(),
        }
    }

    pub(crate) fn place(&self) -> &LocalTarget {
        &self.options.place
    }

    pub(crate) fn diversion(&self) -> &Diversion {
        &self.diversion
    }

    /// Writes the one record of `batch`, which is in no spool, unless that needs a wait beyond
    /// `deadline`. The caller has blocked signals.
    pub(crate) fn write_directly(&self, batch: StoredBatch<'_>, deadline: Deadline) -> Written {
        let mut written = Written::default();
        let Some(mut parts) = deadline.retry(|| self.parts.try_lock()) else { return written };
        let Some(Parts { sink, renderer, printer }) = self.ready(&mut parts) else {
            return written;
        };

        if !printer.is_slow() && printer.render(renderer, batch, 0..1, true) {
            let write = &mut |_, excerpt: Excerpt<'_>| sink.write_directly(excerpt, deadline);
            // The writer thread meets any error again, and the sender reports it.
            if let Err(error) =
                printer.print(write, &mut |records, bytes| written.add(records, bytes))
            {
                signals::discard_raised_with(&error);
            }
        }
        written
    }

    /// Writes this process's records at the positions `wanted` in `batch`, as far as that needs no
    /// wait. `first` is the ID of the first one.
    pub(crate) fn write_at_once(
        &self,
        first: RecordId,
        batch: StoredBatch<'_>,
        wanted: Range<usize>,
    ) -> Written {
        let mut written = Written::default();
        let Some(mut parts) = self.parts.try_lock() else { return written };
        let Some(Parts { sink, renderer, printer }) = self.ready(&mut parts) else {
            return written;
        };
        if printer.is_slow() || !printer.render(renderer, batch, wanted, true) {
            return written;
        }

        // Relaxed, both: the time only feeds the statistics and bounds a wait.
        self.began_at.store(clock::monotonic_nanos().max(1), Ordering::Relaxed);
        let (instance, number) = first;
        let write = &mut |done, excerpt: Excerpt<'_>| {
            sink.write_at_once((instance, number + done), excerpt)
        };
        let _met_again_by_the_writer_thread =
            printer.print(write, &mut |records, bytes| written.add(records, bytes));

        // Relaxed: as above.
        self.began_at.store(0, Ordering::Relaxed);
        written
    }

    /// Returns how long the sender has been in its current write, or zero if it is in none.
    pub(crate) fn blocked_for(&self) -> Duration {
        // Relaxed: see `write_at_once`.
        match self.began_at.load(Ordering::Relaxed) {
            0 => Duration::ZERO,
            at => Moment(clock::monotonic_nanos()).since(Moment(at)),
        }
    }

    /// Closes a log file that was deleted. Returns false if there is more to do, which may take
    /// long.
    pub(super) fn maintain_at_once(&self) -> bool {
        let Some(mut parts) = self.parts.try_lock() else { return true };
        let Some(Parts { sink, .. }) = self.ready(&mut parts) else { return true };
        if sink.needs_maintenance() {
            return false;
        }
        sink.close_if_deleted();
        true
    }

    /// Opens the file that the path leads to now, and creates it if it is missing.
    pub(crate) fn reopen(&self) -> io::Result<()> {
        let LocalTarget::File(path) = self.place() else { return Ok(()) };
        if is_special(path) {
            return Ok(());
        }

        let Some(mut parts) = Deadline::after(REOPEN_TIMEOUT).retry(|| self.parts.try_lock())
        else {
            return Err(failed("reopen", path, &io::ErrorKind::TimedOut.into()));
        };
        self.ready(&mut parts).map_or(Ok(()), |parts| parts.sink.reopen_file(path))
    }

    /// Does to the redo log what [`Output::close`] does, but returns false instead of waiting for
    /// anything. The output stays usable.
    pub(crate) fn leave_redo_log(&self, end: RecordId) -> bool {
        let Some(mut parts) = self.parts.try_lock() else { return false };
        self.ready(&mut parts).is_none_or(|parts| parts.sink.close_at_once(end))
    }

    /// Closes the files, erases this client's receipts from a log file's redo log, and deletes that
    /// if nobody needs it. The spool must have the outcomes of all records before `end`.
    pub(super) fn close(&self, end: RecordId) {
        let mut parts = self.parts.lock();
        self.ready(&mut parts);
        let taken = parts.take();
        self.abandon();
        drop(parts);

        if let Some(mut parts) = taken {
            parts.sink.maintain();
            parts.sink.close(end);
        }
    }

    /// Ends all writes and closes the files that no write is using, although a logger may keep the
    /// output alive.
    pub(crate) fn abandon(&self) {
        // Relaxed: the lock of `parts` orders it for the writes that matter.
        self.is_closed.store(true, Ordering::Relaxed);
        drop(self.pinned.lock().take());
        drop(self.log_file.lock().take());
        drop(self.parts.try_lock().and_then(|mut parts| parts.take()));
    }

    pub(crate) fn put_log_file(&self, log: OpenLog) {
        *self.log_file.lock() = Some(log);
    }

    /// Returns whether the output is a pipe without a name, which can never get a new reader.
    pub(crate) fn is_anonymous_pipe(&self) -> bool {
        self.pinned.lock().as_ref().is_some_and(|stream| stream.is_anonymous_pipe())
    }

    /// Takes the warnings of faults that do not stop the output.
    pub(crate) fn take_warnings(&self) -> Vec<String> {
        self.warnings.take()
    }

    /// Sets what the writer thread calls after each job. Only the first call has an effect.
    pub(crate) fn set_on_finished(&self, callback: Box<dyn Fn() + Send + Sync>) {
        let _already_set = self.on_finished.set(AssertUnwindSafe(callback));
    }

    pub(super) fn on_finished(&self) {
        if let Some(callback) = self.on_finished.get() {
            (callback.0)();
        }
    }

    pub(super) fn lock_parts(&self) -> MutexGuard<'_, Option<Box<Parts>>> {
        self.parts.lock()
    }

    /// Creates `parts` if necessary, and gives them the file that the application has opened.
    /// Returns `None` after the close.
    pub(super) fn ready<'a>(&self, parts: &'a mut Option<Box<Parts>>) -> Option<&'a mut Parts> {
        // Relaxed: see `abandon`.
        if self.is_closed.load(Ordering::Relaxed) {
            return None;
        }
        let parts = parts.get_or_insert_with(|| self.new_parts());
        if let Some(log) = self.log_file.lock().take() {
            parts.sink.keep(log);
        }
        Some(parts)
    }

    // Out of line, because `ready` runs for every write and needs this only once.
    #[cold]
    #[inline(never)]
    fn new_parts(&self) -> Box<Parts> {
        let OutputOptions { place, file, style, .. } = &self.options;
        let sink = Sink::new(place.clone(), file.clone(), self.warnings.clone());
        let mut own = self.pinned.lock();
        let pinned = own.take_if(|it| !it.is_pipe()).or_else(|| own.clone());
        drop(own);

        Box::new(Parts {
            sink: sink.through(pinned, self.diversion.clone()),
            renderer: Renderer::new(style.clone(), self.display),
            printer: Printer::default(),
        })
    }
}

impl Written {
    pub(crate) fn add(&mut self, records: u64, bytes: u64) {
        self.records += records;
        self.bytes += bytes;
    }
}
