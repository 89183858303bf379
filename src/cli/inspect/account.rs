//! Checks that a set of receiver directories holds every record that was logged.
//!
//! An instance numbers its records consecutively from 0, so a gap that no loss report explains is a
//! loss. Records missing after the last received one are detected if the instance's end is known.

use std::ops::Range;
use std::path::PathBuf;

use logdrive::InstanceId;
use logdrive::internals::cli::accounting::Cause;
use logdrive::internals::cli::segments::source::SourceError;
use logdrive::internals::cli::time::Clock;

pub(crate) use crate::inspect::damage::Damage;
use crate::inspect::verification::Period;
use crate::inspect::verification::directories::Directories;
use crate::inspect::verification::verifier::{Request, Verifier};

/// The verification result for one instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstanceAccount {
    /// The instance ID.
    pub instance: InstanceId,
    /// The number of batches from this instance, including duplicates. Batches that a relay has
    /// merged are counted separately.
    pub batches: u64,
    /// The number of distinct records found. It excludes the records that logdrive generates to
    /// report refused log calls.
    pub records: u64,
    /// The number of duplicate records.
    pub duplicates: u64,
    /// The number of records that were reported as lost and not received.
    pub lost: u64,
    /// The lost records by reported cause.
    pub causes: Vec<(Cause, u64)>,
    /// The number of absent records that retention has deleted, or that are as old as those.
    pub deleted: u64,
    /// The number of absent records that neither a loss report nor retention explains.
    pub missing: u64,
    /// The record number ranges of the missing records, including those at a known end.
    pub gaps: Vec<Range<u64>>,
    /// The total number of records that the instance logged, if the caller supplied it.
    pub expected: Option<u64>,
    /// The number of records found in excess of `expected`.
    pub beyond: u64,
}

/// The verification result for a set of directories.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Account {
    /// Segment files read.
    pub files: u64,
    /// The number of valid batches, including duplicates.
    pub batches: u64,
    /// The number of records, including duplicates but excluding reports of refused log calls.
    pub records: u64,
    /// The total size of the valid batches, in bytes.
    pub bytes: u64,
    /// The damaged byte ranges. A batch is also listed here if one of its records has the same
    /// instance and number as another record, but different contents.
    pub damaged: Vec<Damage>,
    /// Incomplete batches at the end of active segments, caused by a crash or a write in progress.
    /// They were never acknowledged.
    pub torn: Vec<Damage>,
    /// The `.torn` files, in which a restarting receiver saved the invalid bytes that it cut from
    /// the end of a segment. Their contents were never acknowledged, unless the disk damaged the
    /// last batch of a segment.
    pub set_aside: Vec<Damage>,
    /// The result for each instance.
    pub instances: Vec<InstanceAccount>,
    /// The number of batches from other producers than logdrive, including duplicates.
    pub foreign_batches: u64,
    /// The number of records from producers other than logdrive, excluding duplicates.
    pub foreign_records: u64,
    /// The number of duplicate batches from producers other than logdrive. A duplicate has the same
    /// partition, producer ID, epoch, sequence numbers and CRC as an earlier batch.
    pub foreign_duplicates: u64,
}

impl Account {
    /// Verifies all segments in `dirs`.
    ///
    /// # Errors
    /// When a directory or file cannot be read.
    pub fn of(dirs: &[PathBuf]) -> Result<Self, SourceError> {
        let mut verifier = Verifier::new(Box::new(Directories::new(dirs)), Request::default());
        let clock = Clock::start();
        verifier.read(Period::ALL_TIME, clock.wall_ms(), &mut |_read, _all| {})?;
        verifier.refresh(clock.wall_ms())?;
        Ok(verifier.conclude()?.account)
    }

    /// Whether there are records, nothing is damaged, nothing is missing without a report of its
    /// loss, and no instance has more records than were expected.
    pub fn is_complete(&self) -> bool {
        let is_beyond = self.instances.iter().any(|instance| instance.beyond > 0);
        self.batches > 0 && self.damaged.is_empty() && self.missing() == 0 && !is_beyond
    }

    /// Returns the number of records reported as lost, over all instances.
    pub fn lost(&self) -> u64 {
        self.instances.iter().map(|instance| instance.lost).fold(0, u64::saturating_add)
    }

    /// Returns the number of records missing without explanation, over all instances.
    pub fn missing(&self) -> u64 {
        self.instances.iter().map(|instance| instance.missing).fold(0, u64::saturating_add)
    }
}
