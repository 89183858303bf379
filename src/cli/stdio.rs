//! Prints a command's results to standard output and its diagnostics to standard error.
//!
//! The reader may close the pipe at any time (`logdrive verify DIR | head -1`). That must not
//! change the exit code, so these functions replace `println!`, which would panic.

use std::fs::File;
use std::io;
use std::io::Write;
use std::os::fd::{AsFd, BorrowedFd};

use logdrive::internals::cli::sys::FileId;

/// Writes `text` to standard output. A closed pipe is not an error.
pub(crate) fn print(text: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
        _printed_or_left => Ok(()),
    }
}

/// Writes one line to standard error.
pub(crate) fn remark(text: std::fmt::Arguments<'_>) {
    // There is nowhere to report a failure to write to standard error.
    let _unread = writeln!(io::stderr().lock(), "{text}");
}

/// Returns whether standard output and standard error are the same terminal, pipe or file.
pub(crate) fn is_one_stream() -> bool {
    let id = |stream: BorrowedFd<'_>| {
        let metadata = File::from(stream.try_clone_to_owned().ok()?).metadata().ok()?;
        Some(FileId::of(&metadata))
    };
    id(io::stdout().as_fd()) == id(io::stderr().as_fd())
}
