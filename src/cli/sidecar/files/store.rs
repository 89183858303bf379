//! The checkpoint file on disk. One process at a time holds its lock.
//!
//! An offset is written after its spool group is committed and before the group may be sent. After
//! a crash in between, the dead process's slot still has the offset (`slots::SourcesDir`).

use std::collections::HashMap;
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use logdrive::InstanceId;
use logdrive::internals::cli::sys::{SlotLock, file};

use crate::sidecar::files::checkpoint;
use crate::sidecar::files::checkpoint::{Checkpoint, Decoded, ReadTime};
use crate::sidecar::files::table::Table;

const FILE_NAME: &str = "files";
const NEW_FILE_NAME: &str = "files.new";
/// The maximum number of bytes read from the checkpoint file. It is more than the maximum number of
/// checkpoints take, even with the longest possible paths.
const FILE_BYTES_MAX: u64 = 512 << 20;

pub(crate) struct Store {
    dir: PathBuf,
    _lock: SlotLock,
    instance: InstanceId,
    /// Whether writes must survive a power failure.
    is_durable: bool,
    /// `None` if the file must be rewritten: at the start, after an error, or if it was deleted.
    file: Option<Entries>,
}

/// The open checkpoint file, with the position of each entry so that it can be updated in place.
struct Entries {
    file: File,
    length: u64,
    next_number: u32,
    read_time: ReadTime,
    /// The offset and length of each entry, by checkpoint number.
    used: HashMap<u32, (u64, usize)>,
    /// The offsets of free entries, by length.
    free: HashMap<usize, Vec<u64>>,
    is_synced: bool,
    /// Whether an entry was added since the last sync.
    has_new: bool,
}

impl Store {
    /// Locks and reads the checkpoints. Returns `None` while another process holds the lock.
    pub(crate) fn open(
        dir: &Path,
        instance: InstanceId,
        is_durable: bool,
    ) -> io::Result<Option<(Self, Decoded)>> {
        file::create_private_directory(dir)?;
        let Some(lock) = SlotLock::acquire(dir)? else { return Ok(None) };

        let mut bytes = Vec::new();
        match file::open_private(&dir.join(FILE_NAME), File::options().read(true)) {
            Ok(file) => {
                file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }

        let store = Self { dir: dir.to_owned(), _lock: lock, instance, is_durable, file: None };
        Ok(Some((store, checkpoint::decode(&bytes)?)))
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Writes the checkpoints that changed in `table` to the checkpoint file. If `sync` is true and
    /// the spool must survive a power failure, it also syncs the file to disk.
    pub(crate) fn save(&mut self, table: &mut Table, sync: bool) -> io::Result<()> {
        let changed = table.take_changed();
        let Some(mut entries) = self.file.take() else { return self.rewrite(table) };
        entries.write_header(self.instance, table)?;

        let mut globs = Vec::new();
        for number in changed {
            match table.checkpoint(number) {
                Some(glob) if glob.state == checkpoint::State::Glob => globs.push(glob),
                Some(checkpoint) => entries.write(&checkpoint)?,
                None => entries.remove(number)?,
            }
        }

        // Write globs last: once a glob has an entry, every matching file without one counts as
        // new.
        let has_new_glob = globs.iter().any(|glob| !entries.used.contains_key(&glob.number));
        entries.sync(self.is_durable && has_new_glob)?;
        for glob in &globs {
            entries.write(glob)?;
        }
        entries.sync(self.is_durable && (sync || has_new_glob))?;

        self.file = Some(entries);
        Ok(())
    }

    /// Returns whether a checkpoint was added but not yet synced to disk, so that a power failure
    /// could lose it entirely. It is always false if durability is not required.
    pub(crate) fn has_unsynced_entries(&self) -> bool {
        self.is_durable && self.file.as_ref().is_none_or(|entries| entries.has_new)
    }

    /// Makes the next save recreate the file if it was deleted.
    pub(crate) fn check_exists(&mut self) {
        if !self.dir.join(FILE_NAME).exists() {
            self.file = None;
        }
    }

    /// Replaces the file atomically, which also migrates and compacts it.
    fn rewrite(&mut self, table: &Table) -> io::Result<()> {
        if !self.dir.exists() {
            file::create_private_directory(&self.dir)?;
            self._lock = SlotLock::acquire(&self.dir)?.ok_or(io::ErrorKind::ResourceBusy)?;
        }

        let path = self.dir.join(NEW_FILE_NAME);
        let mut entries = Entries {
            file: file::open_private(
                &path,
                File::options().write(true).create(true).truncate(true),
            )?,
            length: checkpoint::HEADER_BYTES as u64,
            next_number: 0,
            read_time: ReadTime::default(),
            used: HashMap::new(),
            free: HashMap::new(),
            is_synced: false,
            has_new: false,
        };

        entries.write_header(self.instance, table)?;
        for checkpoint in table.checkpoints() {
            entries.write(&checkpoint)?;
        }
        entries.sync(self.is_durable)?;

        fs::rename(&path, self.dir.join(FILE_NAME))?;
        if self.is_durable {
            file::sync_directory(&self.dir)?;
        }
        self.file = Some(entries);
        Ok(())
    }
}

impl Entries {
    fn write_header(&mut self, instance: InstanceId, table: &Table) -> io::Result<()> {
        if self.next_number == table.next_number() && self.read_time == table.read_time {
            return Ok(());
        }
        self.next_number = table.next_number();
        self.read_time = table.read_time;

        let mut header = checkpoint::encode_header(instance, self.next_number);
        self.read_time.encode_into(&mut header);
        self.write_at(&header, 0)
    }

    fn write(&mut self, checkpoint: &Checkpoint) -> io::Result<()> {
        let bytes = checkpoint.encode();
        let known = self.used.get(&checkpoint.number).filter(|(_, length)| *length == bytes.len());
        if let Some((offset, _)) = known {
            return self.write_at(&bytes, *offset);
        }

        let offset = self.free.get_mut(&bytes.len()).and_then(Vec::pop).unwrap_or(self.length);
        self.length = self.length.max(offset + bytes.len() as u64);
        self.write_at(&bytes, offset)?;
        self.has_new = true;
        self.remove(checkpoint.number)?;
        self.used.insert(checkpoint.number, (offset, bytes.len()));
        Ok(())
    }

    fn remove(&mut self, number: u32) -> io::Result<()> {
        let Some((offset, length)) = self.used.remove(&number) else { return Ok(()) };
        self.free.entry(length).or_default().push(offset);
        self.write_at(&vec![0; length], offset)
    }

    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.is_synced = false;
        self.file.write_all_at(bytes, offset)
    }

    fn sync(&mut self, is_needed: bool) -> io::Result<()> {
        if is_needed && !self.is_synced {
            self.file.sync_data()?;
            self.is_synced = true;
            self.has_new = false;
        }
        Ok(())
    }
}
