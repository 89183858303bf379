//! Runs `journalctl` on a thread, queues its entries, and restarts it when it fails.

use std::io::{BufRead, BufReader, Read};
use std::ops::ControlFlow;
use std::os::unix::process::CommandExt;
use std::process::{Child, ChildStderr, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use std::{io, thread};

use logdrive::internals::cli::accounting::DropReason;
use logdrive::internals::cli::sys::{Condvar, Mutex};

use super::export::Entry;
use super::{Journal, checkpoint};
use crate::parser::severity;
use crate::sidecar::admission::{Attribute, InputKind, Message, Records, Source};

const RESTART_DELAY: Duration = Duration::from_secs(5);
/// How long start-up waits for the initial cursor.
const START_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a full queue is checked for room.
const BACKPRESSURE_POLL: Duration = Duration::from_millis(10);
const STDERR_LINE_BYTES_MAX: u64 = 1_024;
/// The priority of entries that have none.
const PRIORITY_INFO: u8 = 6;

/// A running journal source. Dropping it stops `journalctl` and the thread.
pub(crate) struct JournalSource {
    reader: Arc<Reader>,
    thread: Option<JoinHandle<()>>,
}

struct Reader {
    config: Journal,
    source: Arc<Source>,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    child: Option<Child>,
    /// Whether the first attempt to read has succeeded or failed.
    has_started: bool,
    is_stopping: bool,
}

struct Start {
    /// The journal cursor after which shipping starts. It is empty to start at the beginning.
    cursor: String,
    /// Whether that entry has been deleted from the journal, so that later ones may be missing.
    has_gap: bool,
}

impl JournalSource {
    /// Starts reading. Returns once the start position is saved or the source's problem is set.
    pub(crate) fn start(config: Journal, source: Arc<Source>) -> io::Result<Self> {
        let reader = Arc::new(Reader {
            config,
            source,
            state: Mutex::default(),
            changed: Condvar::default(),
        });
        let shared = reader.clone();
        let thread = thread::Builder::new()
            .name("logdrive-journal".to_owned())
            .spawn(move || shared.run())?;

        let is_starting = |state: &mut State| !state.has_started;
        drop(reader.changed.wait_timeout_while(reader.state.lock(), START_TIMEOUT, is_starting));
        Ok(Self { reader, thread: Some(thread) })
    }

    pub(crate) fn config(&self) -> &Journal {
        &self.reader.config
    }

    pub(crate) fn source(&self) -> Arc<Source> {
        self.reader.source.clone()
    }
}

impl Drop for JournalSource {
    fn drop(&mut self) {
        self.reader.state.lock().is_stopping = true;
        self.reader.changed.notify_all();
        self.reader.kill_child();
        if let Some(thread) = self.thread.take() {
            // A panic has already been printed.
            let _ = thread.join();
        }
    }
}

impl Reader {
    fn run(&self) {
        loop {
            let cause = match self.follow() {
                Ok(()) => "journalctl exited".to_owned(),
                Err(error) => error.to_string(),
            };
            if self.state.lock().is_stopping {
                return;
            }

            self.set_problem(Some(format!(
                "{cause}; retrying every {} s",
                RESTART_DELAY.as_secs()
            )));
            if self.sleep(RESTART_DELAY).is_break() {
                return;
            }
        }
    }

    fn set_problem(&self, problem: Option<String>) {
        self.source.set_problem(problem);
        self.state.lock().has_started = true;
        self.changed.notify_all();
    }

    /// Sleeps, and breaks if the source is being stopped.
    fn sleep(&self, time: Duration) -> ControlFlow<()> {
        let state =
            self.changed.wait_timeout_while(self.state.lock(), time, |state| !state.is_stopping);
        if state.is_stopping { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn follow(&self) -> io::Result<()> {
        let Start { cursor: start, mut has_gap } = self.find_start()?;
        self.set_problem(None);

        let mut arguments = self.config.arguments(&start);
        arguments.extend(self.config.unit_filters());
        self.journalctl(&arguments, &["--follow", "--lines=all"], |cursor, entry| {
            while !self.source.queue.has_room() || self.source.is_paused() {
                self.sleep(BACKPRESSURE_POLL)?;
            }
            if cursor != start {
                // The size of a gap is unknown. It counts as one record, when the checkpoint moves
                // past it, so that restarts do not count it again.
                if has_gap {
                    has_gap = false;
                    self.source.queue.count_dropped(DropReason::Unreadable, 1);
                }
                self.push(cursor, entry);
            }
            ControlFlow::Continue(())
        })
    }

    /// Finds the start position, which also proves that `journalctl` works.
    fn find_start(&self) -> io::Result<Start> {
        let checkpoint = &self.source.queue.checkpoint;
        let context = |error| io::Error::other(format!("cannot open the checkpoint: {error}"));
        let saved = checkpoint.lock().open().map_err(context)?;
        if let Some(saved) = saved.as_ref().filter(|saved| !saved.is_empty()) {
            return self.locate(saved);
        }

        let mut start = String::new();
        self.journalctl(&self.config.arguments(""), &["--lines=1"], |newest, _| {
            if saved.is_none() && !self.config.starts_at_beginning() {
                newest.clone_into(&mut start);
            }
            ControlFlow::Break(())
        })?;
        checkpoint.lock().initialize(start.clone()).map_err(context)?;
        Ok(Start { cursor: start, has_gap: false })
    }

    /// Looks up the `saved` cursor in the journal, and returns the position to resume after. Warns
    /// if that entry was deleted, because later entries may then be missing too.
    fn locate(&self, saved: &str) -> io::Result<Start> {
        // An abbreviated cursor seeks only within its own sequence, so others may come first.
        let lines = if checkpoint::is_abbreviated(saved) { "--lines=all" } else { "--lines=1" };
        let mut found = None;
        self.journalctl(&self.config.arguments(saved), &[lines], |cursor, _| {
            if cursor
                .strip_prefix(saved)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with(';'))
            {
                found = Some(cursor.to_owned());
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        })?;

        let has_gap = found.is_none();
        if has_gap {
            self.source.warn("gap", format_args!(
                "the checkpointed entry is no longer in the journal, so later entries may have been \
                 deleted unread; check Storage= and SystemMaxUse= in journald.conf"
            ));
        }
        Ok(Start { cursor: found.unwrap_or_else(|| saved.to_owned()), has_gap })
    }

    fn push(&self, cursor: &str, entry: &Entry) {
        let priority = entry.text("PRIORITY").and_then(|text| text.parse().ok());
        let micros = entry.text("__REALTIME_TIMESTAMP").and_then(|text| text.parse::<u64>().ok());
        let attributes: Vec<Attribute<'_>> = self
            .config
            .kept_fields()
            .filter_map(|(field, name)| Some(Attribute::new(name, entry.get(field)?)))
            .collect();
        let message = Message {
            severity: severity::of_priority(priority.unwrap_or(PRIORITY_INFO)),
            wall_nanos: micros.map_or_else(
                || self.source.clock.wall_nanos(),
                |micros| micros.saturating_mul(1_000),
            ),
            attributes: &attributes,
            fields: &[],
            text: entry.get("MESSAGE").unwrap_or_default(),
        };

        let mut records = Records::default();
        self.source.policy.encode(&message, &mut records);
        if entry.is_truncated && records.filtered == 0 {
            let cause =
                "truncated an entry whose message exceeds 16 MiB or whose field exceeds 64 KiB";
            self.source.drop_records(DropReason::TooLarge, 1, cause);
        }

        self.source.push(records, InputKind::Journal(cursor.to_owned()));
        self.source.queue.checkpoint.lock().advance(cursor.to_owned());
    }

    /// Runs `journalctl` and passes each cursor and entry to `visit`, until either ends.
    fn journalctl(
        &self,
        arguments: &[String],
        more: &[&str],
        mut visit: impl FnMut(&str, &Entry) -> ControlFlow<()>,
    ) -> io::Result<()> {
        let (stdout, stderr) = self.spawn(Command::new("journalctl").args(arguments).args(more))?;
        let mut stdout = BufReader::new(stdout);
        thread::scope(|scope| {
            let last_line =
                thread::Builder::new().spawn_scoped(scope, || self.relay_stderr(stderr));
            let result = loop {
                let entry = match Entry::read(&mut stdout) {
                    Ok(entry) => entry,
                    Err(error) => break Err(error),
                };
                let Some(cursor) = entry.text("__CURSOR") else { continue };
                if visit(cursor, &entry).is_break() {
                    break Ok(());
                }
            };

            let has_exited =
                matches!(&result, Err(error) if error.kind() == io::ErrorKind::UnexpectedEof);
            if !has_exited {
                self.kill_child();
            }
            let child = self.state.lock().child.take();
            let status = child.ok_or(io::ErrorKind::NotFound)?.wait()?;
            let last_line = last_line?.join().unwrap_or_default();
            if !has_exited {
                return result;
            }

            // With --grep, a silent exit code of 1 only means that nothing matched.
            let has_no_match =
                status.code() == Some(1) && last_line.is_empty() && self.config.greps();
            if status.success() || has_no_match {
                return Ok(());
            }
            Err(io::Error::other(format!("journalctl failed ({status}): {last_line}")))
        })
    }

    fn spawn(&self, command: &mut Command) -> io::Result<(ChildStdout, ChildStderr)> {
        let mut state = self.state.lock();
        if state.is_stopping {
            return Err(io::ErrorKind::Interrupted.into());
        }

        // Its own process group keeps Ctrl-C from looking like a failure of journalctl.
        command.process_group(0).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let child = command
            .spawn()
            .map_err(|error| io::Error::other(format!("cannot run journalctl: {error}")))?;
        let child = state.child.insert(child);
        child.stdout.take().zip(child.stderr.take()).ok_or(io::ErrorKind::BrokenPipe.into())
    }

    fn kill_child(&self) {
        if let Some(child) = &mut self.state.lock().child {
            // Fails only if it has already exited.
            let _ = child.kill();
        }
    }

    /// Logs the diagnostics of `journalctl` and returns the last line.
    fn relay_stderr(&self, stderr: ChildStderr) -> String {
        let mut stderr = BufReader::new(stderr);
        let mut last = String::new();
        loop {
            let mut line = Vec::new();
            let Ok(1..) = (&mut stderr).take(STDERR_LINE_BYTES_MAX).read_until(b'\n', &mut line)
            else {
                return last;
            };
            last = String::from_utf8_lossy(line.trim_ascii()).into_owned();
            self.source.warn("stderr", format_args!("journalctl: {last}"));
        }
    }
}
