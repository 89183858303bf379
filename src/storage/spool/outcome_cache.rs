//! The per-record outcomes of the stored batches of which only some records are resolved.
//!
//! Outcomes that a batch's table also holds are evicted when there are too many, and read again on
//! demand. Those of a batch without a table exist only here, and stay until it is resolved.

use std::collections::{BTreeMap, btree_map};

use crate::storage::spool::disk::retry_read;
use crate::storage::spool::index::Entry;
use crate::storage::spool::log::SegmentLog;
use crate::storage::spool::outcomes::Outcomes;
use crate::storage::spool::segment::Segment;

/// The maximum number of per-record outcomes, of one byte each, to cache from segments. They are
/// all evicted when there are more.
const CACHED_OUTCOMES_MAX: u64 = 1 << 20;

#[derive(Debug)]
struct Cached {
    outcomes: Outcomes,
    /// Whether the segment has a table with the same outcomes.
    has_table: bool,
}

/// The outcome of each record of the partly resolved batches.
#[derive(Debug, Default)]
pub(super) struct OutcomeCache {
    /// The key is the batch's first record number.
    batches: BTreeMap<u64, Cached>,
    /// The number of records in the cached batches that have a table.
    evictable_records: u64,
}

impl OutcomeCache {
    pub(super) fn contains(&self, first_record: u64) -> bool {
        self.batches.contains_key(&first_record)
    }

    /// Returns the outcomes of a batch, which are read from its segment if necessary. If that
    /// cannot be opened, all records count as pending.
    pub(super) fn load(&mut self, log: &mut SegmentLog, entry: &Entry) -> &mut Outcomes {
        if self.evictable_records > CACHED_OUTCOMES_MAX && !self.contains(entry.first_record) {
            self.evict_tables();
        }

        let vacant = match self.batches.entry(entry.first_record) {
            btree_map::Entry::Occupied(cached) => return &mut cached.into_mut().outcomes,
            btree_map::Entry::Vacant(vacant) => vacant,
        };

        let outcomes = if entry.is_partial
            && let Ok(segment) = log.open_segment_of(entry)
        {
            read_outcomes(&segment, entry)
        } else {
            Outcomes::new(entry.records())
        };

        if entry.has_table {
            self.evictable_records += u64::from(entry.record_count);
        }
        &mut vacant.insert(Cached { outcomes, has_table: entry.has_table }).outcomes
    }

    /// Keeps the outcomes of a batch that has no table from which they could be read again.
    pub(super) fn keep(&mut self, entry: &Entry, outcomes: Outcomes) {
        self.batches.insert(entry.first_record, Cached { outcomes, has_table: false });
    }

    pub(super) fn remove(&mut self, entry: &Entry) -> Option<Outcomes> {
        let cached = self.batches.remove(&entry.first_record)?;
        if cached.has_table {
            self.evictable_records -= u64::from(entry.record_count);
        }
        Some(cached.outcomes)
    }

    /// Evicts all outcomes that can be read again.
    pub(super) fn evict_tables(&mut self) {
        self.batches.retain(|_, cached| !cached.has_table);
        self.evictable_records = 0;
    }
}

/// Reads from `segment` the outcomes that were saved for individual records of a batch. An outcome
/// that was saved for the batch as a whole is not included.
pub(super) fn read_outcomes(segment: &Segment, entry: &Entry) -> Outcomes {
    if !entry.has_table {
        let send_state = segment.frame_state(entry.extent().start).send_state();
        return Outcomes::from_part(entry.records(), send_state.unwrap_or_default().part);
    }

    let mut table = vec![0; entry.extent().end - entry.table_offset()];
    // What cannot be read stays zero, which means unresolved.
    let _ = retry_read(|| segment.view.read_into(entry.table_offset(), &mut table));
    Outcomes::from_table(entry.records(), &table)
}
