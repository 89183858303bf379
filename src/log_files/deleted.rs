//! Records how far retention has deleted each instance's records.
//!
//! ```text
//! <dir>/deleted    one line per instance: 32 hexadecimal digits, and the record number after the
//!                  last one deleted from this directory
//! ```
//!
//! An instance's records are spread over several receivers. A lower-numbered record that is in no
//! directory was therefore either deleted or never received; the two cannot be distinguished.

use std::fs::OpenOptions;
use std::io::{Read, Write};
use std::path::Path;
use std::{fs, io};

use crate::log_files::open_private;
use crate::primitives::ids::InstanceId;
use crate::sys::file;

const FILE_NAME: &str = "deleted";
const NEW_FILE_NAME: &str = "deleted.new";
/// The maximum number of instances tracked. The least recently updated one is evicted.
const INSTANCES_MAX: usize = 100_000;
/// The maximum length of a line in the file: an instance ID of 32 hexadecimal digits, a space, a
/// record number of up to 20 digits and a newline.
const LINE_BYTES_MAX: usize = 54;

/// The contents of the file named `deleted` in a receiver's directory. For each instance, it
/// records the record number up to which retention has deleted records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Deleted {
    /// Each instance and the number after its last deleted record, least recently updated first.
    instances: Vec<(InstanceId, u64)>,
}

impl Deleted {
    /// Reads the file in `dir`. A missing file yields an empty list.
    pub(crate) fn read(dir: &Path) -> io::Result<Self> {
        let options = &mut OpenOptions::new();
        let file = match file::open_private(&dir.join(FILE_NAME), options.read(true)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            file => file?,
        };
        let mut text = String::new();
        file.take((INSTANCES_MAX * LINE_BYTES_MAX) as u64).read_to_string(&mut text)?;
        let parse = |line: &str| {
            let (instance, end) = line.split_once(' ')?;
            Some((InstanceId::parse(instance)?, end.parse().ok()?))
        };
        Ok(Self { instances: text.lines().filter_map(parse).collect() })
    }

    /// Records that the records of `instance` below `end` are about to be deleted.
    pub(crate) fn add(&mut self, instance: InstanceId, end: u64) {
        let known = self.instances.iter().position(|(known, _)| *known == instance);
        let before = known.map_or(0, |known| self.instances.remove(known).1);
        self.instances.push((instance, end.max(before)));
        if self.instances.len() > INSTANCES_MAX {
            self.instances.remove(0);
        }
    }

    /// Returns each instance with the number after its last deleted record.
    pub(crate) fn instances(&self) -> &[(InstanceId, u64)] {
        &self.instances
    }

    /// Replaces the file atomically and durably. Call it before deleting a segment, or else a
    /// crash leaves its records unaccounted for.
    pub(crate) fn write(&self, dir: &Path) -> io::Result<()> {
        let line = |(instance, end): &(InstanceId, u64)| format!("{instance} {end}\n");
        let text: String = self.instances.iter().map(line).collect();
        let fresh = dir.join(NEW_FILE_NAME);
        let options = &mut OpenOptions::new();
        let mut file = open_private(&fresh, options.write(true).create(true).truncate(true))?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&fresh, dir.join(FILE_NAME))?;
        fs::File::open(dir)?.sync_all()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn highest_number_of_each_instance_is_persisted() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Deleted::read(dir.path()).unwrap(), Deleted::default());
        let [one, two] = [1, 2].map(|byte| InstanceId([byte; 16]));
        let mut deleted = Deleted::default();
        for (instance, end) in [(one, 7), (two, u64::MAX), (one, 5)] {
            deleted.add(instance, end);
        }
        deleted.write(dir.path()).unwrap();
        let read = Deleted::read(dir.path()).unwrap();
        assert_eq!(read.instances(), [(two, u64::MAX), (one, 7)]);
    }
}
