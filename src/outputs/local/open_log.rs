//! The descriptor of a log file, which is kept between writes.
//!
//! A process may lose the ability to open the file again, by dropping its privileges or by using up
//! its descriptors. It then continues with the file that it has.

use std::fs::{File, Metadata, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::time::Duration;

use crate::outputs::local::opened::FileRef;
use crate::outputs::local::{copy_access, create_directory_of, directory, failed, opened};
use crate::primitives::clock;
use crate::primitives::ids::Moment;
use crate::sys::fs::descriptor::Descriptor;
use crate::sys::fs::file::{FileSystem, give_to_owner_of};
use crate::sys::fs::file_id::FileId;
use crate::sys::os;

/// If the file system has less free space than this, blocks are reserved before each write, so that
/// a full disk does not leave a partial line.
const SCARCE_BYTES: u64 = 64 << 20;
/// How long a measurement of the free space is used. A disk cannot lose [`SCARCE_BYTES`] sooner.
const SPACE_INTERVAL: Duration = Duration::from_millis(20);
/// The mode of a first log file without `file.mode`, before the umask is applied.
const DEFAULT_MODE: u32 = 0o666;

/// An open log file, and its state when it was last examined.
pub(crate) struct OpenLog {
    file: Descriptor<File>,
    pub(super) metadata: Metadata,
    pub(super) id: FileId,
    pub(super) size: u64,
    /// The size after the latest append, which has ended a line.
    line_end: u64,
    /// Until when the disk is known to have enough free space.
    has_room_until: Moment,
    /// Whether the file system is on a network, once it has been examined.
    is_remote: Option<bool>,
    /// Set if forked children get the file as a shared one, instead of its descriptor.
    file_ref: Option<FileRef>,
}

/// Keeps a log file within reach of a process that has no thread to close it once it is deleted.
pub(crate) struct ReservedLog {
    _file_ref: Option<FileRef>,
    /// The descriptor, if the file could not be shared.
    _log: Option<OpenLog>,
}

impl OpenLog {
    /// Opens an existing file.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        Self::over(OpenOptions::new().read(true).append(true).open(path), path)
    }

    /// Opens an existing file. A process that has lost its way to it, by dropping its privileges or
    /// changing its root directory, uses the file that it has kept or inherited.
    pub(super) fn open_or_inherit(path: &Path) -> Option<Self> {
        let error = match Self::open(path) {
            Ok(log) => return Some(log.known_as(path)),
            Err(error) => error,
        };
        if error.kind() != ErrorKind::PermissionDenied && !opened::is_outside_root(path) {
            return None;
        }

        let (file, file_ref) = opened::inherit(path)?;
        Some(Self::with(file).ok()?.with_file_ref(file_ref))
    }

    /// Takes the file that a more privileged relative has opened as `path` in place of `known`.
    pub(super) fn inherit_replacement(path: &Path, known: Option<&Self>) -> Option<Self> {
        let (file, file_ref) = opened::replacement(path, known.map(|log| log.id))?;
        let log = Self::with(file).ok()?.with_file_ref(Some(file_ref));
        (!log.is_deleted()).then_some(log)
    }

    /// Makes this the file that forked children get if they cannot open `path`.
    pub(super) fn known_as(self, path: &Path) -> Self {
        let file = self.file.as_last_checked().ok();
        let file_ref = file.and_then(|file| opened::note(path, file, self.id));
        self.with_file_ref(file_ref)
    }

    fn with_file_ref(mut self, file_ref: Option<FileRef>) -> Self {
        if file_ref.is_some() {
            self.file.close_on_fork();
        }
        self.file_ref = file_ref;
        self
    }

    /// Closes the descriptor, provided that [`OpenLog::open_or_inherit`] can get the file back.
    pub(crate) fn into_reserved(mut self) -> ReservedLog {
        if let Some(file_ref) = &self.file_ref
            && let Ok(file) = self.file.as_last_checked()
            && file_ref.share(file, self.id)
        {
            return ReservedLog { _file_ref: self.file_ref.take(), _log: None };
        }
        ReservedLog { _file_ref: None, _log: Some(self) }
    }

    /// Opens the file at `path`, or creates it with `mode`. Without that, a new file gets the mode
    /// of its `predecessor`. It never has wider permissions, not even for a moment.
    ///
    /// A first file that root creates goes to the directory's owner, whom a server may become.
    pub(super) fn create(
        path: &Path,
        mode: Option<u32>,
        predecessor: Option<&Metadata>,
    ) -> io::Result<Self> {
        match Self::open(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            opened => return opened,
        }

        create_directory_of(path)?;
        let inherited = predecessor.map(|metadata| metadata.mode() & 0o777);
        let mut options = OpenOptions::new();
        options.read(true).append(true).create_new(true);
        options.mode(mode.or(inherited).unwrap_or(DEFAULT_MODE));
        let mut log = match Self::over(options.open(path), path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => return Self::open(path),
            created => created?,
        };

        match predecessor {
            Some(predecessor) => copy_access(log.file()?, path, predecessor, mode.unwrap_or(0o777)),
            None => give_to_owner_of(log.file()?, directory(path)),
        }
        if let Some(mode) = mode {
            // The umask has narrowed the mode. Not every file system has permissions.
            let _unsupported = log.file()?.set_permissions(Permissions::from_mode(mode));
        }

        log.refresh()?;
        Ok(log)
    }

    fn over(opened: io::Result<File>, path: &Path) -> io::Result<Self> {
        Self::with(opened.map_err(|error| failed("open", path, &error))?)
    }

    fn with(file: File) -> io::Result<Self> {
        let file = Descriptor::new(file);
        let metadata = file.metadata()?;
        Ok(Self {
            file,
            id: FileId::of(&metadata),
            size: metadata.len(),
            line_end: 0,
            has_room_until: Moment(0),
            is_remote: None,
            file_ref: None,
            metadata,
        })
    }

    /// Reads the size and metadata again. Fails if the application has closed the descriptor.
    pub(super) fn refresh(&mut self) -> io::Result<()> {
        self.metadata = self.file.metadata()?;
        self.size = self.metadata.len();
        Ok(())
    }

    /// Takes `metadata` as the file's current state, if it is this file's. Returns whether it is.
    pub(super) fn update(&mut self, metadata: &Metadata) -> bool {
        let is_same = FileId::of(metadata) == self.id;
        if is_same {
            self.metadata.clone_from(metadata);
            self.size = metadata.len();
        }
        is_same
    }

    /// Returns whether the file is on a network, where any call may take long.
    pub(super) fn is_remote(&mut self) -> bool {
        if self.is_remote.is_none() {
            // The write reports a full disk.
            let _examined = self.reserve(1);
        }
        self.is_remote == Some(true)
    }

    /// Returns whether nobody has appended to the file since this process did.
    pub(super) fn ends_with_own_line(&self) -> bool {
        self.size > 0 && self.size == self.line_end
    }

    /// Returns the file for immediate use.
    pub(super) fn file(&self) -> io::Result<&File> {
        self.file.get()
    }

    pub(super) fn is_deleted(&self) -> bool {
        self.metadata.nlink() == 0
    }

    pub(super) fn modified_ms(&self) -> u64 {
        u64::try_from(self.metadata.mtime()).unwrap_or(0).saturating_mul(1000)
    }

    /// Returns the length of the common prefix of `expected` and the file's contents at `offset`.
    pub(super) fn common_prefix(&self, offset: u64, expected: &[u8]) -> io::Result<usize> {
        let length = self.size.saturating_sub(offset).min(expected.len() as u64);
        let mut found = vec![0; length as usize];
        self.file()?.read_exact_at(&mut found, offset)?;
        Ok(found.iter().zip(expected).take_while(|(found, expected)| found == expected).count())
    }

    /// Reserves disk space for `bytes` more bytes if free space is scarce. Fails only if the disk
    /// is known to have no room for them.
    pub(super) fn reserve(&mut self, bytes: usize) -> io::Result<()> {
        let now = Moment(clock::monotonic_nanos());
        if now < self.has_room_until {
            return Ok(());
        }

        let file = self.file.as_last_checked()?;
        if let Ok(file_system) = FileSystem::of_file(file) {
            self.is_remote = Some(file_system.is_remote());
            if file_system.free_bytes >= SCARCE_BYTES {
                self.has_room_until = now.after(SPACE_INTERVAL);
                return Ok(());
            }
        }

        let reserved = os::reserve(file, self.size as libc::off_t, bytes as libc::off_t);
        reserved.or_else(|error| match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Err(error),
            _ => Ok(()),
        })
    }

    /// Adds a newline if the file ends in a partial line.
    pub(super) fn end_line(&mut self) -> io::Result<()> {
        if self.size > 0
            && self.size != self.line_end
            && self.common_prefix(self.size - 1, b"\n")? == 0
        {
            self.append(b"\n")?;
        }
        Ok(())
    }

    /// Appends `bytes`, which must complete a record. The file must just have been opened or
    /// refreshed.
    pub(super) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.size += bytes.len() as u64;
        self.file.as_last_checked()?.write_all(bytes)?;
        self.line_end = self.size;
        Ok(())
    }
}

impl Drop for OpenLog {
    fn drop(&mut self) {
        if let Some(file_ref) = self.file_ref.as_ref()
            && self.is_deleted()
        {
            file_ref.withdraw(self.id);
        }
    }
}
