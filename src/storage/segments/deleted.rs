//! Records how far retention has gone in a directory.
//!
//! ```text
//! <dir>/deleted
//!   before TIME     what was stored before TIME, in Unix milliseconds, may have been deleted
//!   INSTANCE END    the number after the instance's last deleted record
//! ```
//!
//! The records below `END` have expired, whichever receiver stored them. So no directory is needed
//! to explain them once it is empty. The number depends on no clock, and tells an instance whose
//! first records have expired from one whose first records are missing.
//!
//! The deleted records include those that a deleted loss report named. Earlier versions also wrote
//! items `FIRST-END` and `COUNT<END`, of which the highest `END` applies.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::{BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::primitives::ids::InstanceId;
use crate::storage::segments::open_private;
use crate::sys::fs::file;

const FILE_NAME: &str = "deleted";
const NEW_FILE_NAME: &str = "deleted.new";
const TIME_PREFIX: &str = "before ";
/// The maximum number of instances tracked. The least recently updated one is evicted.
const INSTANCES_MAX: usize = 100_000;
/// The maximum size of the file, as earlier versions wrote it.
const FILE_BYTES_MAX: usize = 168 * INSTANCES_MAX;

/// For each instance, the number after the last of some records.
pub(crate) type RecordEnds = BTreeMap<InstanceId, u64>;

/// The contents of the file named `deleted` in a receiver's directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Deleted {
    /// The time that retention has reached, in Unix milliseconds.
    pub before_ms: Option<i64>,
    /// Least recently updated first.
    instances: Vec<(InstanceId, u64)>,
}

impl Deleted {
    /// Returns the path of the file in `dir`.
    pub(crate) fn path(dir: &Path) -> PathBuf {
        dir.join(FILE_NAME)
    }

    /// Reads the file in `dir`. A missing file yields an empty list.
    pub(crate) fn read(dir: &Path) -> io::Result<Self> {
        let options = &mut OpenOptions::new();
        let file = match file::open_private(&Self::path(dir), options.read(true)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            file => file?,
        };
        let mut text = String::new();
        file.take(FILE_BYTES_MAX as u64).read_to_string(&mut text)?;
        let parse = |line: &str| {
            let (instance, items) = line.split_once(' ')?;
            let ends = items.split(' ').filter_map(|it| it.rsplit(['-', '<']).next()?.parse().ok());
            Some((InstanceId::parse(instance)?, ends.max()?))
        };
        Ok(Self {
            before_ms: text.lines().find_map(|line| line.strip_prefix(TIME_PREFIX)?.parse().ok()),
            instances: text.lines().filter_map(parse).collect(),
        })
    }

    /// Notes that records up to `ends` are about to be deleted.
    pub(crate) fn add(&mut self, mut ends: RecordEnds) {
        for (instance, known) in &self.instances {
            if let Some(end) = ends.get_mut(instance) {
                *end = (*end).max(*known);
            }
        }
        self.instances.retain(|(instance, _)| !ends.contains_key(instance));
        self.instances.extend(ends);
        self.instances.drain(..self.instances.len().saturating_sub(INSTANCES_MAX));
    }

    /// Returns each instance with the number after its last deleted record.
    pub(crate) fn instances(&self) -> &[(InstanceId, u64)] {
        &self.instances
    }

    /// Replaces the file atomically and durably. Call it before deleting a segment, or else a
    /// crash leaves its records unaccounted for.
    pub(crate) fn write(&self, dir: &Path) -> io::Result<()> {
        let fresh = dir.join(NEW_FILE_NAME);
        let options = &mut OpenOptions::new();
        let file = open_private(&fresh, options.write(true).create(true).truncate(true))?;
        let mut out = BufWriter::new(&file);
        if let Some(before_ms) = self.before_ms {
            writeln!(out, "{TIME_PREFIX}{before_ms}")?;
        }
        for (instance, end) in &self.instances {
            writeln!(out, "{instance} {end}")?;
        }
        out.flush()?;
        file.sync_all()?;
        fs::rename(&fresh, Self::path(dir))?;
        fs::File::open(dir)?.sync_all()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_an_earlier_release_is_continued() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Deleted::read(dir.path()).unwrap(), Deleted::default());
        let [one, two] = [1, 2].map(|byte| InstanceId([byte; 16]));
        let path = dir.path().join(FILE_NAME);
        fs::write(&path, format!("{one} 7\n{two} 46<23 3 30-33\n")).unwrap();
        let mut deleted = Deleted::read(dir.path()).unwrap();
        deleted.add([(one, 5)].into());
        deleted.before_ms = Some(1_000);
        deleted.write(dir.path()).unwrap();
        assert_eq!(fs::read_to_string(path).unwrap(), format!("before 1000\n{two} 33\n{one} 7\n"));
        assert_eq!(Deleted::read(dir.path()).unwrap(), deleted);
    }
}
