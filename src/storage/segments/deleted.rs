//! Records how far retention has gone in a directory.
//!
//! ```text
//! <dir>/deleted
//!   before TIME          what was stored before TIME, in Unix milliseconds, may have been deleted
//!   INSTANCE ITEM ...    FIRST-END for the records from FIRST to below END, or END if FIRST is 0
//! ```
//!
//! The numbers depend on no clock, and tell deleted records from missing ones in other topics. They
//! include those that a deleted loss report named.
//!
//! An instance's records are spread over topics and receivers, so its ranges in one directory need
//! never join. To bound the file, the oldest are replaced by one from 0. Earlier versions also
//! wrote `COUNT<END`, which is read as `END`.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::{BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::primitives::ids::InstanceId;
use crate::storage::segments::open_private;
use crate::sys::fs::file;
use std::ops::Range;

const FILE_NAME: &str = "deleted";
const NEW_FILE_NAME: &str = "deleted.new";
const TIME_PREFIX: &str = "before ";
/// The maximum number of instances tracked. The least recently updated one is evicted.
const INSTANCES_MAX: usize = 100_000;
/// The maximum number of ranges in the file. Each instance gets an equal share.
const RANGES_MAX: usize = 2 * INSTANCES_MAX;
/// The maximum size of the file, as earlier versions wrote it.
const FILE_BYTES_MAX: usize = 168 * INSTANCES_MAX;

/// Record numbers by instance, in any order. The ranges may overlap.
pub type RecordRanges = BTreeMap<InstanceId, Vec<Range<u64>>>;

/// The contents of the file named `deleted` in a receiver's directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Deleted {
    /// The time that retention has reached, in Unix milliseconds.
    pub before_ms: Option<i64>,
    /// Least recently updated first.
    instances: Vec<(InstanceId, Vec<Range<u64>>)>,
}

impl Deleted {
    /// Returns the path of the file in `dir`.
    pub fn path(dir: &Path) -> PathBuf {
        dir.join(FILE_NAME)
    }

    /// Reads the file in `dir`. A missing file yields an empty list.
    pub fn read(dir: &Path) -> io::Result<Self> {
        let options = &mut OpenOptions::new();
        let file = match file::open_private(&Self::path(dir), options.read(true)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            file => file?,
        };

        let mut text = String::new();
        file.take(FILE_BYTES_MAX as u64).read_to_string(&mut text)?;
        Ok(Self::parse(&text))
    }

    /// Parses the text of the file, and ignores what is invalid.
    pub fn parse(text: &str) -> Self {
        let parse = |line: &str| {
            let (instance, items) = line.split_once(' ')?;
            Some((InstanceId::parse(instance)?, items.split(' ').filter_map(parse_item).collect()))
        };
        Self {
            before_ms: text.lines().find_map(|line| line.strip_prefix(TIME_PREFIX)?.parse().ok()),
            instances: text.lines().filter_map(parse).collect(),
        }
    }

    /// Notes that `records` are about to be deleted.
    pub fn add(&mut self, mut records: RecordRanges) {
        for (instance, known) in &mut self.instances {
            if let Some(ranges) = records.get_mut(instance) {
                ranges.append(known);
            }
        }
        self.instances.retain(|(instance, _)| !records.contains_key(instance));
        self.instances.extend(records);
        self.instances.drain(..self.instances.len().saturating_sub(INSTANCES_MAX));

        let share = RANGES_MAX / self.instances.len().max(1);
        for (_, ranges) in &mut self.instances {
            join(ranges);
            if ranges.len() > share {
                ranges.drain(..ranges.len() - share);
                ranges[0].start = 0;
            }
        }
    }

    /// Returns the numbers of the deleted records.
    pub fn into_records(self) -> RecordRanges {
        self.instances.into_iter().collect()
    }

    /// Replaces the file atomically and durably. Call it before deleting a segment, or else a
    /// crash leaves its records unaccounted for.
    pub fn write(&self, dir: &Path) -> io::Result<()> {
        let fresh = dir.join(NEW_FILE_NAME);
        let options = &mut OpenOptions::new();
        let file = open_private(&fresh, options.write(true).create(true).truncate(true))?;

        let mut out = BufWriter::new(&file);
        if let Some(before_ms) = self.before_ms {
            writeln!(out, "{TIME_PREFIX}{before_ms}")?;
        }
        for (instance, ranges) in &self.instances {
            write!(out, "{instance}")?;
            for Range { start, end } in ranges {
                match start {
                    0 => write!(out, " {end}")?,
                    _ => write!(out, " {start}-{end}")?,
                }
            }
            writeln!(out)?;
        }

        out.flush()?;
        file.sync_all()?;
        fs::rename(&fresh, Self::path(dir))?;
        fs::File::open(dir)?.sync_all()
    }
}

fn parse_item(item: &str) -> Option<Range<u64>> {
    let range = item.rsplit('<').next()?;
    let (first, end) = range.split_once('-').unwrap_or(("0", range));
    Some(first.parse().ok()?..end.parse().ok()?)
}

/// Sorts `ranges`, and joins those that touch.
fn join(ranges: &mut Vec<Range<u64>>) {
    ranges.sort_unstable_by_key(|range| range.start);
    for range in std::mem::take(ranges) {
        match ranges.last_mut() {
            Some(last) if range.start <= last.end => last.end = last.end.max(range.end),
            Some(_) | None => ranges.push(range),
        }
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
        deleted.add([(one, vec![20..30, 5..8, 22..25])].into());
        deleted.before_ms = Some(1_000);
        deleted.write(dir.path()).unwrap();
        assert_eq!(
            fs::read_to_string(path).unwrap(),
            format!("before 1000\n{two} 23 30-33\n{one} 8 20-30\n")
        );
        assert_eq!(Deleted::read(dir.path()).unwrap(), deleted);
    }

    #[test]
    fn the_oldest_ranges_beyond_the_limit_become_one() {
        let instance = InstanceId([1; 16]);
        let ranges = (1..RANGES_MAX as u64 + 3).map(|at| 10 * at..10 * at + 3);
        let mut deleted = Deleted::default();
        deleted.add([(instance, ranges.collect())].into());
        assert_eq!(deleted.into_records()[&instance][..2], [0..33, 40..43]);
    }
}
