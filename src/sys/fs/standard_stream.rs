//! The identity of a standard stream, and a handle that writes to that stream and no other.

use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, IsTerminal};
use std::mem::ManuallyDrop;
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use crate::sys::fs::descriptor::{Descriptor, duplicate_high};
use crate::sys::fs::file_id::FileId;
use crate::sys::fs::stream::{access_mode, appends, borrow, standard, was_opened_in_place};
use crate::sys::process::fork;

/// The major number of devices such as `/dev/ptmx`, each opening of which may be another terminal.
const TERMINAL_ALIAS_MAJOR: u64 = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// A pipe or a socket.
    Pipe,
    Terminal,
    /// A regular file, a device such as `/dev/null`, or a closed stream.
    Other,
}

/// Identifies the file, pipe or terminal that standard output or standard error referred to when a
/// client was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StandardStream {
    number: RawFd,
    /// The identity of the file, pipe or terminal, or `None` if the descriptor was not open for
    /// writing.
    id: Option<FileId>,
    kind: Kind,
    /// Restricts adoption. If set, orphaned records that were meant for this exact file, pipe or
    /// terminal are written to no other, and it receives none that were meant for another.
    is_private: bool,
    /// The `fork::generation` of the process that opened the client, which tells that process from
    /// its forked children.
    opener: u64,
}

impl StandardStream {
    /// Identifies the stream that descriptor `number` currently refers to.
    pub(crate) fn identify(number: RawFd, is_private: bool) -> Self {
        let is_read_only = access_mode(number) == libc::O_RDONLY;
        let file = borrow(number);
        let metadata = if is_read_only { None } else { file.metadata().ok() };

        let kind = match metadata.as_ref().map(Metadata::file_type) {
            Some(kind) if kind.is_fifo() || kind.is_socket() => Kind::Pipe,
            Some(_) if file.is_terminal() => Kind::Terminal,
            _ => Kind::Other,
        };
        let id = metadata.as_ref().map(FileId::of);
        Self { number, id, kind, is_private, opener: fork::generation() }
    }

    /// Identifies the stream anew, in a forked child.
    ///
    /// If the child has redirected the descriptor, it probably carries other data, such as a
    /// subprocess's results. The stream is then marked private, so that it receives no orphaned
    /// records that were meant for another stream.
    pub(crate) fn identify_again(self) -> Self {
        let now = Self::identify(self.number, self.is_private);
        Self { is_private: self.is_private || now.id != self.id, opener: self.opener, ..now }
    }

    pub(crate) fn is_terminal(&self) -> bool {
        self.kind == Kind::Terminal
    }

    /// Returns the text that identifies this stream in a slot's files: `pipe`, `terminal` or
    /// `private`, then a hyphen and the file's ID in hexadecimal.
    pub(crate) fn label(&self) -> String {
        let class = match self.kind {
            Kind::Pipe if !self.is_private => "pipe",
            Kind::Terminal if !self.is_private => "terminal",
            _ => "private",
        };
        format!("{class}-{:x}", u128::from_le_bytes(self.id.unwrap_or_default().0))
    }

    /// Whether orphaned records that were meant for the stream labelled `left` may be written to
    /// the stream labelled `own`. Both are results of `label`.
    ///
    /// That is allowed for the same file. Unless they are private, it is also allowed between two
    /// pipes or two terminals, because a restarted container or shell gets a new one.
    pub(crate) fn may_adopt(own: &str, left: &str) -> bool {
        let Some((own_class, own_id)) = own.split_once('-') else { return false };
        let Some((left_class, left_id)) = left.split_once('-') else { return false };

        let may_be_successor = own_class == left_class && own_class != "private";
        own_id == left_id || may_be_successor
    }
}

/// Returns whether a person is likely to be watching, because a standard stream is a terminal.
pub(crate) fn is_interactive() -> bool {
    let numbers = [libc::STDIN_FILENO, libc::STDOUT_FILENO, libc::STDERR_FILENO];
    numbers.into_iter().any(|number| borrow(standard(number)).is_terminal())
}

/// A handle to the file, pipe or terminal that a standard stream referred to when the client was
/// opened. It never writes elsewhere, even if the application redirects the descriptor, but it may
/// have a [successor](PinnedStream::successor).
pub(crate) struct PinnedStream {
    stream: StandardStream,
    original: ManuallyDrop<File>,
    /// Our duplicate of the descriptor, if we have one.
    duplicate: Option<Descriptor<File>>,
    /// Whether the stream is a regular file.
    is_file: bool,
    /// The path that such a file had when the handle was created, if `/proc` shows it.
    path: Option<PathBuf>,
}

impl PinnedStream {
    /// Creates a handle for `stream`, with its own duplicate of the descriptor if possible.
    ///
    /// A forked child does not duplicate a pipe. If it became a daemon, the duplicate would keep
    /// the pipe's reader from ever seeing the end of the file.
    pub(crate) fn new(stream: StandardStream) -> Self {
        let original = borrow(stream.number);
        let may_hold = stream.kind != Kind::Pipe || stream.opener == fork::generation();
        let duplicate = (may_hold && stream.id.is_some()).then(|| duplicate(&original)).flatten();
        let is_file = original.metadata().is_ok_and(|it| it.is_file());
        let path = if is_file { path_of(stream.number) } else { None };
        Self { stream, original, duplicate, is_file, path }
    }

    /// Returns a handle to the log file that has replaced this regular file as the standard stream,
    /// as after a rotation.
    pub(crate) fn successor(&self) -> Option<Self> {
        if !self.is_file {
            return None;
        }
        let current = self.original.metadata().ok().filter(Metadata::is_file)?;
        let id = FileId::of(&current);
        if Some(id) == self.stream.id || !self.is_replaced_by_log(id) {
            return None;
        }

        let stream = StandardStream::identify(self.stream.number, self.stream.is_private);
        (stream.id == Some(id)).then(|| Self::new(stream))
    }

    /// Tells a log file from a data file that has only got the number of a closed stream, or that
    /// captures other output. `id` is the file that the descriptor now refers to.
    fn is_replaced_by_log(&self, id: FileId) -> bool {
        if self.path.as_deref().and_then(FileId::at) == Some(id) {
            return true;
        }

        let number = self.stream.number;
        if !appends(number) || was_opened_in_place(number) {
            return false;
        }

        // A database's journal is appended to as well, so the name decides where it is known.
        match path_of(number) {
            Some(path) => is_name_of_log(&path),
            None => self.get().and_then(File::metadata).is_ok_and(|old| old.nlink() == 0),
        }
    }

    /// Returns the stream for immediate use, or an error if no descriptor refers to it any more.
    pub(crate) fn get(&self) -> io::Result<&File> {
        let duplicate = self.duplicate.as_ref();
        let held = duplicate.filter(|it| it.id() == self.stream.id).and_then(|it| it.get().ok());
        let is_ours = |file: &&File| {
            file.metadata().is_ok_and(|metadata| Some(FileId::of(&metadata)) == self.stream.id)
        };
        held.or_else(|| Some(&*self.original).filter(is_ours))
            .ok_or_else(|| io::Error::other("the application has closed or redirected the stream"))
    }

    /// Returns whether the stream is a pipe or a socket.
    pub(crate) fn is_pipe(&self) -> bool {
        self.stream.kind == Kind::Pipe
    }

    pub(crate) fn is_terminal(&self) -> bool {
        self.stream.is_terminal()
    }

    /// Opens the terminal once more, so that a write cannot block. The flags of the stream itself
    /// belong to the application.
    pub(crate) fn open_terminal(&self) -> io::Result<File> {
        let file = self.get()?;
        if file.metadata()?.rdev() >> 8 == TERMINAL_ALIAS_MAJOR {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let path = format!("/proc/self/fd/{}", file.as_raw_fd());
        OpenOptions::new().write(true).custom_flags(libc::O_NONBLOCK | libc::O_NOCTTY).open(path)
    }

    /// Returns whether the stream is a pipe without a name, which can never get a new reader.
    pub(crate) fn is_anonymous_pipe(&self) -> bool {
        let Ok(own) = self.get().and_then(File::metadata) else { return false };
        // All such pipes are on one device, which a named pipe never is.
        let sample = io::pipe().and_then(|(end, _)| File::from(OwnedFd::from(end)).metadata());
        own.file_type().is_fifo() && sample.is_ok_and(|sample| sample.dev() == own.dev())
    }
}

fn path_of(number: RawFd) -> Option<PathBuf> {
    std::fs::read_link(format!("/proc/self/fd/{number}")).ok()
}

/// Accepts names such as `app.log`, `app.log.1`, `error_log` and `app.out`.
fn is_name_of_log(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let has_word_log = name.split(|it: char| !it.is_alphabetic()).any(|word| word == "log");
    has_word_log || name.ends_with(".out") || name.ends_with(".err")
}

/// Returns a duplicate that forked children close, or else `None`.
fn duplicate(original: &File) -> Option<Descriptor<File>> {
    let mut duplicate = Descriptor::new(File::from(duplicate_high(original.as_fd())?));
    let is_registered = duplicate.close_on_fork();
    is_registered.then_some(duplicate)
}
