//! Writes lines to a standard stream, a FIFO or a device.
//!
//! A standard stream is written through a descriptor of the client's own, so the application's
//! later redirections move its lines only to a [successor](PinnedStream::successor). On a pipe, a
//! line that fits in one atomic write is never torn or mixed with other output.
//!
//! # Edge cases
//!
//! * The reader closes a socket or a named pipe: the records stay in the spool.
//! * A line exceeds 64 KiB, or goes to a socket or to a pipe that others write to: a kill or a
//!   close timeout can tear it, and the next run repeats it directly after the fragment.
//! * The stream is a regular file: closing the client, or switching to another file, releases the
//!   process's POSIX locks on it.
//! * The stream is already closed when the client opens: records wait in the spool, and commands
//!   exit with 2. Rust's runtime replaces a closed stream with `/dev/null`, so this does not happen
//!   there.
//! * The process forks: the child uses the stream that it has at its first record. If that is a
//!   pipe, logdrive does not keep it open in the child. While the child has redirected or closed
//!   the pipe, its records wait in the spool.
//! * The application redirects or closes the stream after the client has opened: the client keeps
//!   its own descriptor of the original, so a pipe stays open until the client closes.
//!
//! A dead process's records are printed only by a process whose stream is of the same kind: any
//! pipe or socket, any terminal, or the same file. Those of `logdrive ship`, or of a forked child
//! that has redirected its stream, need the very same stream. Such processes also print no other
//! stream's records.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::outputs::local::lines::Excerpt;
use crate::sys::fs::descriptor::Descriptor;
use crate::sys::fs::file::FileSystem;
use crate::sys::fs::standard_stream::PinnedStream;
use crate::sys::fs::stream;

/// How often to check for cancellation while waiting for a stream to become writable, in
/// milliseconds.
const POLL_MS: libc::c_int = 50;
/// An empty pipe and a writable socket take this much without a wait.
const AT_ONCE_BYTES_MAX: usize = 32 << 10;

#[derive(Default)]
pub(super) struct Stream {
    /// The FIFO or device, which stays open between writes. Otherwise a FIFO's reader would see the
    /// end of the file.
    kept: Option<Descriptor<File>>,
    /// Whether a failed or cancelled write has left a partial line, so that the next write must
    /// begin with a newline.
    is_torn: bool,
    /// The partial line, if a single system call has left it. Its record is then written again,
    /// and continues the line.
    fragment: Vec<u8>,
    /// Whether a standard stream is a file on a network, once that is known.
    is_remote: Option<bool>,
}

/// A closure that returns the file to write to, or an error if the application has closed or
/// redirected its descriptor. It is called again before each write.
type Access<'a> = &'a dyn Fn() -> io::Result<&'a File>;

impl Stream {
    /// Writes one or more records from the start of `excerpt` to `stream`, which is standard
    /// output or standard error. Returns their number, or 0 if cancelled.
    pub(super) fn write_pinned(
        &mut self,
        stream: &PinnedStream,
        excerpt: Excerpt<'_>,
        is_cancelled: &AtomicBool,
    ) -> io::Result<usize> {
        self.write(&|| stream.get(), excerpt, is_cancelled)
    }

    /// Writes one or more records from the start of `excerpt` to the FIFO or device at `path`.
    /// Returns their number, or 0 if cancelled.
    pub(super) fn write_special(
        &mut self,
        path: &Path,
        excerpt: Excerpt<'_>,
        is_cancelled: &AtomicBool,
    ) -> io::Result<usize> {
        let flags = libc::O_NONBLOCK | libc::O_NOCTTY;
        let open = || OpenOptions::new().append(true).custom_flags(flags).open(path);
        let stream = self.kept.take().map_or_else(|| open().map(Descriptor::new), Ok)?;
        let count = self.write(&|| stream.get(), excerpt, is_cancelled)?;
        self.kept = Some(stream);
        Ok(count)
    }

    /// Like [`Stream::write_pinned`], but returns 0 unless `stream` is a pipe or socket that takes
    /// the records without a wait.
    pub(super) fn write_at_once(
        &mut self,
        stream: &PinnedStream,
        excerpt: Excerpt<'_>,
    ) -> io::Result<usize> {
        let excerpt = excerpt.within(libc::PIPE_BUF);
        let bytes = excerpt.bytes().len();
        if !stream.is_pipe() || bytes > AT_ONCE_BYTES_MAX {
            return Ok(0);
        }
        let file = stream.get()?;
        if stream::wait_writable(file, bytes, 0) { self.write_once(file, excerpt) } else { Ok(0) }
    }

    /// Like [`Stream::write_at_once`], for one record. It also writes to a terminal that has room,
    /// and to a file on a local disk.
    pub(super) fn write_directly(
        &mut self,
        stream: &PinnedStream,
        excerpt: Excerpt<'_>,
    ) -> io::Result<usize> {
        if stream.is_pipe() {
            return self.write_at_once(stream, excerpt);
        }
        if stream.is_terminal() {
            return self.write_once(&stream.open_terminal()?, excerpt);
        }
        let file = stream.get()?;
        let is_remote = || FileSystem::of_file(file).is_ok_and(|it| it.is_remote());
        if *self.is_remote.get_or_insert_with(is_remote) {
            return Ok(0);
        }
        self.write_once(file, excerpt)
    }

    /// Makes one system call. A record that it has not written whole is written again later.
    fn write_once(&mut self, mut file: &File, excerpt: Excerpt<'_>) -> io::Result<usize> {
        if self.is_torn {
            return Ok(0);
        }
        let written = file.write(excerpt.bytes())?;
        if written == excerpt.bytes().len() {
            return Ok(excerpt.count());
        }
        self.is_torn = true;
        self.fragment = excerpt.bytes()[..written].to_vec();
        Ok(0)
    }

    /// Writes as many records as fit into `PIPE_BUF` bytes, which a pipe takes atomically, or else
    /// one longer record. Returns their number, or 0 if the call was cancelled.
    fn write(
        &mut self,
        stream: Access<'_>,
        excerpt: Excerpt<'_>,
        is_cancelled: &AtomicBool,
    ) -> io::Result<usize> {
        let excerpt = excerpt.within(libc::PIPE_BUF);
        let fragment = std::mem::take(&mut self.fragment);
        let rest = excerpt.bytes().strip_prefix(fragment.as_slice()).unwrap_or(excerpt.bytes());
        let continues_line = rest.len() < excerpt.bytes().len();
        if self.is_torn && !continues_line && !self.write_all(stream, b"\n", is_cancelled)? {
            return Ok(0);
        }
        let is_written = self.write_all(stream, rest, is_cancelled)?;
        Ok(if is_written { excerpt.count() } else { 0 })
    }

    /// Writes all of `rest`, and returns false if the call was cancelled. It waits in `poll` rather
    /// than in `write`, so that nothing is written after the client has closed.
    fn write_all(
        &mut self,
        stream: Access<'_>,
        mut rest: &[u8],
        is_cancelled: &AtomicBool,
    ) -> io::Result<bool> {
        while !rest.is_empty() {
            let is_writable = stream::wait_writable(stream()?, rest.len(), POLL_MS);
            // Relaxed: the flag guards no data.
            if is_cancelled.load(Ordering::Relaxed) {
                return Ok(false);
            }
            // The descriptor is checked again, because the application may have redirected it
            // during the wait.
            let mut stream = stream()?;
            match is_writable.then(|| stream.write(rest)) {
                None => {}
                Some(Ok(0)) => return Err(ErrorKind::WriteZero.into()),
                Some(Ok(written)) => {
                    rest = &rest[written..];
                    self.is_torn = !rest.is_empty();
                }
                Some(Err(error)) => match error.kind() {
                    ErrorKind::WouldBlock | ErrorKind::Interrupted => {}
                    _ => return Err(error),
                },
            }
        }
        Ok(true)
    }
}
