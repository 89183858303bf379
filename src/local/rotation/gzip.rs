//! Compresses a rotated file, in steps that another process can continue.
//!
//! The result is a series of gzip members, which every decoder reads as one stream. After each
//! member, the lock file records how far the source and the partial result have come.

use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, Seek, SeekFrom, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::GzEncoder;

use crate::local::rotation::Rotated;
use crate::local::{Companion, LOCK_MODE_MAX, copy_access, directory};
use crate::primitives::checksum::crc32c;
use crate::sys::descriptor::Descriptor;
use crate::sys::file::{remove_if_exists, sync_directory};
use crate::sys::file_id::FileId;
use crate::sys::file_lock::LockFile;

/// The fastest level, because compression must keep up with the writer.
const LEVEL: Compression = Compression::fast();
const COPY_BYTES: usize = 64 << 10;
/// The input of one member, and so the most work that a kill can waste.
const MEMBER_BYTES: u64 = 16 << 20;
/// The size of an encoded [`Progress`]: two file IDs, two offsets and a checksum.
const PROGRESS_BYTES: usize = 52;

/// The right to compress the rotated files of one log, which excludes all other writers.
pub(in crate::local) struct Compressor {
    lock: LockFile,
    partial: PathBuf,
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

impl Compressor {
    /// Waits for the lock of the log at `path`. The lock file gets the owner of `model`.
    pub(in crate::local) fn lock(path: &Path, model: Option<Metadata>) -> io::Result<Self> {
        let mut lock = LockFile::open(&Companion::GzipLock.path(path))?;
        lock.lock()?;
        if let Some(model) = model {
            copy_access(lock.file()?, lock.path(), &model, LOCK_MODE_MAX);
        }
        Ok(Self { lock, partial: Companion::Partial.path(path) })
    }

    /// Replaces `file` with its compressed form, which keeps its owner, mode and modification time.
    /// Fails with `Interrupted` if it is cancelled, and with `NotFound` if the file is gone.
    pub(in crate::local) fn compress(
        &self,
        file: &Rotated,
        is_cancelled: &dyn Fn() -> bool,
    ) -> io::Result<()> {
        let source = OpenOptions::new().read(true).custom_flags(libc::O_NOFOLLOW).open(&file.plain);
        let source = Descriptor::new(source?);
        let metadata = source.get()?.metadata()?;
        let (target, mut progress) = match self.resume(&metadata) {
            Some(resumed) => resumed,
            None => self.start(&metadata)?,
        };
        let appended = self.append_members(&source, &target, &mut progress, is_cancelled);
        if appended.as_ref().is_err_and(|error| error.kind() != io::ErrorKind::Interrupted) {
            // The disk may be full.
            self.remove_partial()?;
        }
        appended?;
        target.get()?.set_modified(metadata.modified()?)?;
        target.get()?.sync_all()?;
        // Fails if the file was deleted meanwhile.
        fs::symlink_metadata(&file.plain)?;
        fs::rename(&self.partial, file.compressed())?;
        sync_directory(directory(&file.plain))?;
        fs::remove_file(&file.plain)
    }

    pub(in crate::local) fn remove_partial(&self) -> io::Result<()> {
        remove_if_exists(&self.partial)
    }

    /// Opens the partial result that an earlier process has left for `source`, if there is one.
    fn resume(&self, source: &Metadata) -> Option<(Descriptor<File>, Progress)> {
        let mut bytes = [0; PROGRESS_BYTES];
        self.lock.file().ok()?.read_exact_at(&mut bytes, 0).ok()?;
        let progress = Progress::decode(&bytes).filter(|it| it.source == FileId::of(source))?;
        let target =
            OpenOptions::new().write(true).custom_flags(libc::O_NOFOLLOW).open(&self.partial);
        let mut target = target.ok()?;
        let found = target.metadata().ok()?;
        if FileId::of(&found) != progress.target || found.len() < progress.target_bytes {
            return None;
        }
        target.set_len(progress.target_bytes).ok()?;
        target.seek(SeekFrom::End(0)).ok()?;
        Some((Descriptor::new(target), progress))
    }

    fn start(&self, source: &Metadata) -> io::Result<(Descriptor<File>, Progress)> {
        self.remove_partial()?;
        // A file ID can be reused, so old progress must not outlive its files.
        self.lock.file()?.set_len(0)?;
        let target =
            OpenOptions::new().write(true).create_new(true).mode(0o600).open(&self.partial);
        let target = Descriptor::new(target?);
        copy_access(target.get()?, &self.partial, source, 0o777);
        let progress = Progress {
            source: FileId::of(source),
            target: FileId::of(&target.get()?.metadata()?),
            source_bytes: 0,
            target_bytes: 0,
        };
        Ok((target, progress))
    }

    /// Compresses the rest of `source`, and saves `progress` after each member but the last.
    fn append_members(
        &self,
        source: &Descriptor<File>,
        target: &Descriptor<File>,
        progress: &mut Progress,
        is_cancelled: &dyn Fn() -> bool,
    ) -> io::Result<()> {
        let mut buffer = vec![0; COPY_BYTES];
        loop {
            let mut encoder = GzEncoder::new(Vec::new(), LEVEL);
            let member_end = progress.source_bytes + MEMBER_BYTES;
            let mut is_complete = false;
            while !is_complete && progress.source_bytes < member_end && !is_cancelled() {
                let length = source.get()?.read_at(&mut buffer, progress.source_bytes)?;
                is_complete = length == 0;
                progress.source_bytes += length as u64;
                encoder.write_all(&buffer[..length])?;
                target.get()?.write_all(encoder.get_ref())?;
                encoder.get_mut().clear();
            }
            target.get()?.write_all(&encoder.finish()?)?;
            if is_complete {
                return Ok(());
            }
            // After a power loss, the progress must not cover data that never reached the disk.
            target.get()?.sync_data()?;
            progress.target_bytes = target.get()?.metadata()?.len();
            self.lock.file()?.write_all_at(&progress.encode(), 0)?;
            if is_cancelled() {
                return Err(io::ErrorKind::Interrupted.into());
            }
        }
    }
}
