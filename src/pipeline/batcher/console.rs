//! Copies records to standard error for development (`console=stderr`).
//!
//! The batcher formats the lines, and the `logdrive-print` thread writes them, since that can block
//! indefinitely. Once [`WAITING_BYTES_MAX`] are buffered, further records are skipped and a line
//! reports their number.
//!
//! Invariant: neither a log call nor delivery ever waits for the console.

use std::fmt::Write as _;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use crate::pipeline::encode::mapping;
use crate::pipeline::shared::supervise;
use crate::primitives::clock::{Calibration, UtcMillis};
use crate::record::redact::Names;
use crate::record::value::FieldsBuf;
use crate::record::{Reader, line};
use crate::ring::Slice;
use crate::ring::slice::Encoded;
use crate::stats::Counters;
use crate::sys::fs::stderr;
use crate::sys::sync::mutex::{Condvar, Mutex};

/// The limit on formatted output that waits to be written to standard error.
const WAITING_BYTES_MAX: usize = 1 << 20;
/// How long closing waits for buffered output to be written.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
const NANOS_PER_MILLI: u64 = 1_000_000;

/// The batcher's handle to the console thread.
pub(crate) struct Console {
    shared: Arc<ConsoleBuffer>,
    counters: Arc<Counters>,
    has_thread: bool,
    reader: Box<Reader>,
}

#[derive(Default)]
struct ConsoleBuffer {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    lines: String,
    /// The number of records skipped because the buffer was full.
    skipped: u64,
    ends: bool,
    has_ended: bool,
}

impl Console {
    /// Creates the console output. Its thread starts when the first record is printed.
    ///
    /// `redacted` is what to hide.
    /// `sends_types` says whether a destination keeps attribute types. Both make the console read
    /// records the way the encoder does.
    pub(crate) fn new(counters: Arc<Counters>, redacted: Option<Names>, sends_types: bool) -> Self {
        let reader = Box::new(Reader::new(redacted).with_sites(None, sends_types));
        Self { shared: Arc::default(), counters, has_thread: false, reader }
    }

    /// Queues the records of `slice` for printing, in timestamp order.
    pub(crate) fn print(&mut self, slice: &Slice, calibration: &Calibration) {
        self.add(slice, calibration);
        if !self.has_thread {
            // If the thread cannot be started, the next slice tries again.
            self.has_thread = self.start(stderr::write).is_ok();
        }
        self.shared.changed.notify_all();
    }

    fn add(&mut self, slice: &Slice, calibration: &Calibration) {
        let mut state = self.shared.state.lock();
        let mut strings = FieldsBuf::default();
        for Encoded { record, context } in slice.iter() {
            // An unreadable record is skipped here. The encoder sends a placeholder for it.
            let Ok(record) = self.reader.read_in(record, context.fields) else { continue };
            if state.lines.len() >= WAITING_BYTES_MAX {
                state.skipped += 1;
                continue;
            }

            let millis = mapping::wall_nanos(record.time(), calibration) / NANOS_PER_MILLI;
            let severity = Some(record.severity.name().as_bytes());
            let attributes = record
                .fields()
                .to_strings(&mut strings)
                .pairs()
                .map(|(name, value)| (name, Some(value)));
            let time = UtcMillis(millis.cast_signed());
            line::append(&mut state.lines, time, severity, record.body, attributes);
            state.lines.push('\n');
        }
    }

    fn start(
        &self,
        mut write: impl FnMut(&[u8]) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let parts = Arc::new(Mutex::new(Some(self.shared.clone())));
        let body = move |shared: &mut Arc<ConsoleBuffer>| shared.run(&mut write);
        // The thread is never joined, because it may be blocked in a write.
        supervise::start("logdrive-print", self.counters.clone(), parts, body).map(drop)
    }
}

impl Drop for Console {
    fn drop(&mut self) {
        self.shared.state.lock().ends = true;
        self.shared.changed.notify_all();
        if self.has_thread {
            let state = self.shared.state.lock();
            drop(self.shared.changed.wait_timeout_while(state, CLOSE_TIMEOUT, |it| !it.has_ended));
        }
    }
}

impl ConsoleBuffer {
    fn run(&self, write: &mut impl FnMut(&[u8]) -> io::Result<()>) {
        let mut lines = String::new();
        loop {
            let is_idle = |state: &mut State| state.lines.is_empty() && !state.ends;
            let mut state = self.changed.wait_while(self.state.lock(), is_idle);
            if state.lines.is_empty() {
                state.has_ended = true;
                return self.changed.notify_all();
            }

            lines.clear();
            std::mem::swap(&mut lines, &mut state.lines);
            let skipped = std::mem::take(&mut state.skipped);
            drop(state);

            if skipped > 0 {
                // Writing into a string does not fail.
                let _infallible = writeln!(
                    lines,
                    "logdrive: {skipped} records were logged and not shown: the console is too \
                     slow"
                );
            }

            // A failed write loses only console output.
            let _unread = write(lines.as_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::ids::StreamId;
    use crate::record::{Record, Severity};
    use std::sync::mpsc;

    const LONG: Duration = Duration::from_secs(60);

    fn slice(bodies: &[(u64, &[u8])]) -> Slice {
        let mut slice = Slice::default();
        for (ticks, body) in bodies {
            slice.push(&Record {
                severity: Severity::Info,
                stream: StreamId(0),
                ticks: *ticks,
                key: None,
                attributes: &[("n", b"1")],
                body,
            });
        }
        slice
    }

    /// Ticks are nanoseconds since 1970.
    const CALIBRATION: Calibration =
        Calibration { ticks: 0, wall_nanos: 0, nanos_per_tick: 1 << 32 };

    #[test]
    fn all_records_are_written_as_lines_before_drop_returns() {
        let (sender, written) = mpsc::channel();
        let mut console = Console::new(Arc::default(), None, false);
        console.add(&slice(&[(1_000_000, b"first\n"), (2_000_000, b"second")]), &CALIBRATION);
        let write = move |lines: &[u8]| sender.send(lines.to_vec()).map_err(io::Error::other);
        console.start(write).unwrap();
        console.has_thread = true;
        drop(console);
        let written: Vec<u8> = written.try_iter().flatten().collect();
        assert_eq!(
            String::from_utf8(written).unwrap(),
            "1970-01-01T00:00:00.001Z INFO first n=1\n1970-01-01T00:00:00.002Z INFO second n=1\n"
        );
    }

    #[test]
    fn a_blocked_console_skips_records_and_reports_their_number() {
        let (sender, written) = mpsc::channel();
        let (wake, asleep) = mpsc::channel::<()>();
        let mut console = Console::new(Arc::default(), None, false);
        let write = move |lines: &[u8]| {
            sender.send(lines.to_vec()).map_err(io::Error::other)?;
            asleep.recv().map_err(io::Error::other)
        };
        console.add(&slice(&[(0, b"begins")]), &CALIBRATION);
        console.start(write).unwrap();
        written.recv_timeout(LONG).unwrap();
        let large = vec![b'x'; WAITING_BYTES_MAX];
        console.add(&slice(&[(0, &large), (1, b"no room"), (2, b"no room")]), &CALIBRATION);
        wake.send(()).unwrap();
        let lines = String::from_utf8(written.recv_timeout(LONG).unwrap()).unwrap();
        let last = lines.lines().last().unwrap();
        assert!(last.starts_with("logdrive: 2 records were logged and not shown"), "{last}");
    }
}
