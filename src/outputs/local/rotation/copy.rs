//! Compresses a rotated file or moves it to another file system, in steps that another process can
//! continue. The source is removed only once its copy is synced, and no file is ever replaced.
//!
//! A compressed file is a series of gzip members, which every decoder reads as one stream.
//!
//! Compression locks `.gzip-NAME` and writes gzip members to `.partial-NAME`. After each member, it
//! stores its progress in the lock file: the IDs of the source and the result (16 bytes each),
//! their offsets (8 bytes each), and a checksum (4 bytes). A move to another file system takes the
//! same steps. The lock file is deleted once no work is left.

use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;

use crate::outputs::local::rotation::names::{Names, Rotated};
use crate::outputs::local::{Companion, LOCK_MODE_MAX, copy_access, create_directory_of};
use crate::primitives::checksum::crc32c;
use crate::sys::fs::descriptor::Descriptor;
use crate::sys::fs::file::{open_private, remove_if_exists, rename_to_unused, sync_parents};
use crate::sys::fs::file_id::FileId;
use crate::sys::fs::file_lock::LockFile;

/// The fastest level, because compression must keep up with the writer.
const LEVEL: Compression = Compression::fast();
const COPY_BYTES: usize = 64 << 10;
/// The input of one step, and so the most work that a kill can waste.
const STEP_BYTES: u64 = 16 << 20;
/// The size of an encoded [`Progress`]: two file IDs, two offsets and a checksum.
const PROGRESS_BYTES: usize = 52;

/// The right to copy the rotated files of one log, which excludes all other writers.
pub(super) struct Copier<'a> {
    lock: LockFile,
    names: &'a Names<'a>,
    is_cancelled: &'a dyn Fn() -> bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Encoding {
    Plain,
    Gzip,
}

/// How much of a source file is in the partial result.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Progress {
    source: FileId,
    target: FileId,
    source_bytes: u64,
    target_bytes: u64,
}

impl Progress {
    fn encode(&self) -> Vec<u8> {
        let offsets = [self.source_bytes, self.target_bytes].map(u64::to_le_bytes);
        let mut bytes = [&self.source.0, &self.target.0, offsets.as_flattened()].concat();
        bytes.extend(crc32c(&bytes).to_le_bytes());
        bytes
    }

    fn decode(bytes: &[u8; PROGRESS_BYTES]) -> Option<Self> {
        let progress = Self {
            source: FileId(*bytes.first_chunk()?),
            target: FileId(*bytes[16..].first_chunk()?),
            source_bytes: u64::from_le_bytes(*bytes[32..].first_chunk()?),
            target_bytes: u64::from_le_bytes(*bytes[40..].first_chunk()?),
        };
        (progress.encode() == bytes).then_some(progress)
    }
}

impl<'a> Copier<'a> {
    /// Waits for the lock of the log at `path`. The lock file gets the owner of `model`.
    pub(super) fn lock(
        path: &Path,
        model: Option<Metadata>,
        names: &'a Names<'a>,
        is_cancelled: &'a dyn Fn() -> bool,
    ) -> io::Result<Self> {
        let mut lock = LockFile::open(&Companion::GzipLock.path(path))?;
        lock.lock()?;
        if let Some(model) = model {
            copy_access(lock.file()?, lock.path(), &model, LOCK_MODE_MAX);
        }
        Ok(Self { lock, names, is_cancelled })
    }

    /// Deletes the lock file. No copy may be incomplete, since it holds the progress.
    pub(super) fn finish(self) -> io::Result<()> {
        self.lock.remove()
    }

    /// Replaces `file` with its compressed form, which keeps its owner, mode and modification time.
    /// Fails with `Interrupted` if it is cancelled, and with `NotFound` if the file is gone.
    pub(super) fn compress(&self, file: &Rotated) -> io::Result<()> {
        let source = open_to_read(&file.plain)?;
        let target = file.compressed();
        if FileId::at(&target).is_none() {
            return self.replace(file, &source, &target, Encoding::Gzip);
        }

        // A crash may have come between the last two steps.
        if !self.has_same_lines(&source, &open_to_read(&target)?)? {
            let message = format!("{} exists with other lines; rename it", target.display());
            return Err(io::Error::new(ErrorKind::AlreadyExists, message));
        }
        fs::remove_file(&file.plain)
    }

    /// Moves a waiting `file` to the name that `rotate.pattern` gives it. Fails like `compress`.
    pub(super) fn relocate(&self, file: &Rotated) -> io::Result<()> {
        let source = open_to_read(&file.plain)?;
        let (target, previous) = self.names.next_by_pattern(file.time_ms)?;

        // A crash may have come between the last two steps.
        let copied = self.progress_of(&source.get()?.metadata()?).map(|it| it.target);
        if copied.is_some() && copied == previous.and_then(|path| FileId::at(&path)) {
            return fs::remove_file(&file.plain);
        }

        create_directory_of(&target)?;
        self.replace(file, &source, &target, Encoding::Plain)
    }

    fn replace(
        &self,
        file: &Rotated,
        source: &Descriptor<File>,
        path: &Path,
        encoding: Encoding,
    ) -> io::Result<()> {
        let partial = self.names.partial_for(file);
        let metadata = source.get()?.metadata()?;
        let (target, mut progress) = match self.resume(&partial, &metadata) {
            Some(resumed) => resumed,
            None => self.start(&partial, &metadata)?,
        };

        let appended = self.append_rest(source, &target, &mut progress, encoding);
        if appended.as_ref().is_err_and(|error| error.kind() != ErrorKind::Interrupted) {
            // The disk may be full.
            remove_if_exists(&partial)?;
        }
        appended?;

        target.get()?.set_modified(metadata.modified()?)?;
        target.get()?.sync_all()?;
        // This fails if the file was deleted meanwhile.
        if fs::symlink_metadata(&file.plain)?.len() != progress.source_bytes {
            return Err(io::Error::other(format!("{} is still written", file.plain.display())));
        }

        rename_to_unused(&partial, path)?;
        sync_parents(path)?;
        fs::remove_file(&file.plain)?;
        // A file ID can be reused, so progress must not outlive its source.
        self.lock.file()?.set_len(0)
    }

    /// Returns whether `compressed` is a valid archive of exactly the bytes in `plain`.
    fn has_same_lines(
        &self,
        plain: &Descriptor<File>,
        compressed: &Descriptor<File>,
    ) -> io::Result<bool> {
        let mut decoder = MultiGzDecoder::new(compressed.get()?);
        let mut found = vec![0; COPY_BYTES];
        let mut expected = vec![0; COPY_BYTES];
        let mut offset = 0;
        while !(self.is_cancelled)() {
            // The decoder reads without this check of the descriptor.
            compressed.get()?;
            let Ok(length) = decoder.read(&mut found) else { return Ok(false) };
            if length == 0 {
                return Ok(offset == plain.get()?.metadata()?.len());
            }

            let read = plain.get()?.read_exact_at(&mut expected[..length], offset);
            if read.is_err() || found[..length] != expected[..length] {
                return Ok(false);
            }
            offset += length as u64;
        }
        Err(ErrorKind::Interrupted.into())
    }

    fn progress_of(&self, source: &Metadata) -> Option<Progress> {
        let mut bytes = [0; PROGRESS_BYTES];
        self.lock.file().ok()?.read_exact_at(&mut bytes, 0).ok()?;
        Progress::decode(&bytes).filter(|it| it.source == FileId::of(source))
    }

    /// Opens the partial result that an earlier process has left for `source`, if there is one.
    fn resume(&self, partial: &Path, source: &Metadata) -> Option<(Descriptor<File>, Progress)> {
        let progress = self.progress_of(source)?;
        let target = OpenOptions::new().write(true).custom_flags(libc::O_NOFOLLOW).open(partial);
        let mut target = target.ok()?;
        let found = target.metadata().ok()?;
        if FileId::of(&found) != progress.target || found.len() < progress.target_bytes {
            return None;
        }

        target.set_len(progress.target_bytes).ok()?;
        target.seek(SeekFrom::End(0)).ok()?;
        Some((keep_open(target), progress))
    }

    fn start(&self, partial: &Path, source: &Metadata) -> io::Result<(Descriptor<File>, Progress)> {
        // A file ID can be reused, so old progress must not outlive its files.
        self.lock.file()?.set_len(0)?;
        remove_if_exists(partial)?;

        let target = OpenOptions::new().write(true).create_new(true).mode(0o600).open(partial);
        let target = keep_open(target?);
        copy_access(target.get()?, partial, source, 0o777);

        let progress = Progress {
            source: FileId::of(source),
            target: FileId::of(&target.get()?.metadata()?),
            source_bytes: 0,
            target_bytes: 0,
        };
        Ok((target, progress))
    }

    /// Copies the rest of `source`, and saves `progress` after each step.
    fn append_rest(
        &self,
        source: &Descriptor<File>,
        target: &Descriptor<File>,
        progress: &mut Progress,
        encoding: Encoding,
    ) -> io::Result<()> {
        loop {
            let is_complete = self.append_step(source, target, progress, encoding)?;
            // After a power loss, the progress must not cover data that never reached the disk.
            target.get()?.sync_data()?;
            progress.target_bytes = target.get()?.metadata()?.len();
            self.lock.file()?.write_all_at(&progress.encode(), 0)?;
            if is_complete {
                return Ok(());
            }
            if (self.is_cancelled)() {
                return Err(ErrorKind::Interrupted.into());
            }
        }
    }

    /// Copies up to [`STEP_BYTES`]. Returns whether it has reached the end of `source`.
    fn append_step(
        &self,
        source: &Descriptor<File>,
        target: &Descriptor<File>,
        progress: &mut Progress,
        encoding: Encoding,
    ) -> io::Result<bool> {
        let mut buffer = vec![0; COPY_BYTES];
        let mut encoder = (encoding == Encoding::Gzip).then(|| GzEncoder::new(Vec::new(), LEVEL));
        let step_end = progress.source_bytes + STEP_BYTES;
        let mut is_complete = false;
        while !is_complete && progress.source_bytes < step_end && !(self.is_cancelled)() {
            let length = source.get()?.read_at(&mut buffer, progress.source_bytes)?;
            is_complete = length == 0;
            progress.source_bytes += length as u64;
            match &mut encoder {
                Some(encoder) => {
                    encoder.write_all(&buffer[..length])?;
                    target.get()?.write_all(encoder.get_ref())?;
                    encoder.get_mut().clear();
                }
                None => target.get()?.write_all(&buffer[..length])?,
            }
        }

        if let Some(encoder) = encoder {
            target.get()?.write_all(&encoder.finish()?)?;
        }
        Ok(is_complete)
    }
}

fn open_to_read(path: &Path) -> io::Result<Descriptor<File>> {
    open_private(path, OpenOptions::new().read(true)).map(keep_open)
}

/// A forked child must not hold the file, which will be deleted.
fn keep_open(file: File) -> Descriptor<File> {
    let mut file = Descriptor::new(file);
    file.close_on_fork();
    file
}
