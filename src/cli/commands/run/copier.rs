//! Copies one of the program's pipes to the console and to the queue.
//!
//! Invariant: bytes enter the queue before they are written, and under the lock of [`Source`]. The
//! main thread can therefore take the rest of a pipe, in order, while the console blocks.

use std::fs::{self, File, Permissions};
use std::io::{self, IsTerminal, PipeReader, PipeWriter, Read};
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use libc::{POLLHUP, POLLIN, STDERR_FILENO, STDOUT_FILENO};
use logdrive::internals::cli::sys::{FileId, Mutex, stream, thread};

use super::console::{self, Console};
use super::events::{Event, Events};
use super::queue::Queue;
use super::{is_process_one, node};
use crate::sys::{at_start, pipe};

/// The default capacity of a pipe.
const READ_BYTES: usize = 64 << 10;
/// Node.js waits for a file or a terminal, but at `process.exit` drops what a pipe has not taken.
/// Other programs keep the default, because Linux allows all pipes of a user only 64 MiB.
///
/// Handing over the file itself and following it is no remedy. Other processes may write to that
/// file too, and their lines would be sent as the program's.
const LARGE_PIPE_BYTES: libc::c_int = 512 << 10;
const PYTHON_UNBUFFERED: &str = "PYTHONUNBUFFERED";

/// Gives `command` a pipe for each standard stream that is open, and starts their copiers.
pub(super) fn start_all(
    command: &mut Command,
    queue: &Arc<Queue>,
    events: &mut Events,
) -> io::Result<Vec<Copier>> {
    // Python would hold back its prints for a pipe, and lose them at a signal. A pseudo-terminal is
    // no remedy: pagers would wait for keys from it, and curses would set its modes.
    if io::stdout().is_terminal() && std::env::var_os(PYTHON_UNBUFFERED).is_none() {
        command.env(PYTHON_UNBUFFERED, "1");
    }

    let is_file = [STDOUT_FILENO, STDERR_FILENO].into_iter().any(console::is_file_or_terminal);
    let is_node = is_file && node::is_run_by(command);

    let mut copiers = Vec::new();
    let mut add = |stream, numbers: &[RawFd]| {
        let (copier, writer) = Copier::start(stream, numbers, copiers.len(), queue, events)?;
        if is_node && console::is_file_or_terminal(numbers[0]) {
            pipe::enlarge(&writer, LARGE_PIPE_BYTES);
        }

        copiers.push(copier);
        io::Result::Ok(writer)
    };

    if have_one_place() {
        // Only a single pipe keeps the order.
        let writer = add("combined", &[STDOUT_FILENO, STDERR_FILENO])?;
        command.stdout(writer.try_clone()?).stderr(writer);
        return Ok(copiers);
    }

    if !at_start::was_closed(STDOUT_FILENO) {
        command.stdout(add("stdout", &[STDOUT_FILENO])?);
    }
    if !at_start::was_closed(STDERR_FILENO) {
        command.stderr(add("stderr", &[STDERR_FILENO])?);
    }
    Ok(copiers)
}

/// Returns whether standard output and error go to one place in which their order shows.
fn have_one_place() -> bool {
    let id = |number| stream::borrow(number).metadata().ok().as_ref().map(FileId::of);
    let null = fs::metadata("/dev/null").ok().as_ref().map(FileId::of);
    id(STDOUT_FILENO) == id(STDERR_FILENO) && id(STDOUT_FILENO) != null
}

/// The main thread's handle to a copier.
pub(super) struct Copier {
    stream: &'static str,
    source: Arc<Mutex<Source>>,
    /// Closing this wakes the thread.
    waker: Option<PipeWriter>,
}

impl Copier {
    /// Starts one for the standard streams `numbers`. Also returns the program's end of the pipe.
    fn start(
        stream: &'static str,
        numbers: &[RawFd],
        index: usize,
        queue: &Arc<Queue>,
        events: &mut Events,
    ) -> io::Result<(Self, File)> {
        let (reader, writer) = io::pipe()?;
        let writer = File::from(OwnedFd::from(writer));
        // A program that changes its user must still be able to open `/dev/stdout`.
        let _unsupported = writer.set_permissions(Permissions::from_mode(0o622));

        // In a container, cron jobs write to `/proc/1/fd/1`.
        if is_process_one() {
            numbers.iter().try_for_each(|number| stream::displace(*number, &writer))?;
        }

        let console = Console::new(stream::standard(numbers[0]), &writer, events.notifier())?;

        let reader = Arc::new(reader);
        let source =
            Source { pipe: Some(reader.clone()), index, queue: queue.clone(), rest: vec![] };
        let source = Arc::new(Mutex::new(source));
        let (wake_up, waker) = io::pipe()?;

        let shared = source.clone();
        let ended = events.on_drop(Event::CopierEnded);
        events.copiers_running += 1;
        thread::start("logdrive-copy", move || {
            let _ended = ended;
            copy(reader, &shared, &wake_up, console);
        })?;
        Ok((Self { stream, source, waker: Some(waker) }, writer))
    }

    /// Returns the value of the attribute `stream`.
    pub(super) fn stream(&self) -> &'static str {
        self.stream
    }

    /// Queues what the pipe holds, and nothing after that. The thread ends once the console has
    /// that too. Returns whether a process may write more.
    pub(super) fn stop(&mut self) -> bool {
        let has_writers = self.source.lock().finish();
        self.waker = None;
        has_writers
    }
}

/// The reading end of a pipe.
struct Source {
    /// `None` once it is finished.
    pipe: Option<Arc<PipeReader>>,
    index: usize,
    queue: Arc<Queue>,
    /// The last bytes, which the console does not have yet.
    rest: Vec<u8>,
}

impl Source {
    /// Reads and queues bytes of a pipe that is ready. Returns their number, or 0 at the end.
    fn read(&self, buffer: &mut Vec<u8>) -> usize {
        let Some(mut pipe) = self.pipe.as_deref() else { return 0 };
        let mut count = pipe.read(&mut buffer[..READ_BYTES]).unwrap_or(0);

        // Only the end of a larger pipe's content is sure to be the end of a write.
        if count == READ_BYTES {
            buffer.truncate(count);
            buffer.extend(pipe::read_available(pipe));
            count = buffer.len();
        }

        if count > 0 {
            self.queue.push(self.index, &buffer[..count]);
        }
        count
    }

    /// Reads and queues the rest. Returns whether a process may write more.
    fn finish(&mut self) -> bool {
        let Some(pipe) = self.pipe.take() else { return false };
        let has_writers = pipe::has_writers(&pipe);

        self.rest = pipe::read_available(&pipe);
        if !self.rest.is_empty() {
            self.queue.push(self.index, &self.rest);
        }
        has_writers
    }
}

/// The body of a copier's thread. Its end closes the pipe, so that a program whose console has lost
/// its reader gets SIGPIPE.
fn copy(pipe: Arc<PipeReader>, source: &Mutex<Source>, wake_up: &PipeReader, mut console: Console) {
    let mut buffer = vec![0; READ_BYTES];
    let wanted = [(pipe.as_raw_fd(), POLLIN), (wake_up.as_raw_fd(), POLLIN), (console.watched, 0)];

    while console.has_reader {
        let [of_pipe, of_waker, of_console] = pipe::poll(wanted, None);
        if of_console != 0 {
            console.has_reader = false;
        } else if of_waker != 0 {
            break;
        } else if of_pipe != 0 {
            let count = source.lock().read(&mut buffer);
            if count == 0 {
                break;
            }
            console.write(&buffer[..count]);
        }
    }

    let rest = {
        let mut source = source.lock();
        source.finish();
        std::mem::take(&mut source.rest)
    };
    console.write(&rest);

    let [of_pipe] = pipe::poll([(pipe.as_raw_fd(), POLLIN)], Some(Duration::ZERO));
    let is_exhausted = of_pipe == POLLHUP;
    if console.has_reader && !is_exhausted {
        // Without `cat`, the descendant gets SIGPIPE.
        let _best_effort = hand_over(&pipe, console.number);
    }
}

/// Has `cat` copy the output of a descendant that outlives this process, and would otherwise die of
/// SIGPIPE. It inherits the blocked signals, and so ends only with the pipe or the console.
fn hand_over(pipe: &PipeReader, console: RawFd) -> io::Result<()> {
    let mut cat = Command::new("cat");
    cat.stdin(pipe.try_clone()?).stdout(stream::borrow(console).try_clone()?).stderr(Stdio::null());
    cat.spawn().map(drop)
}
