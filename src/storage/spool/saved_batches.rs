//! Decides which of the Kafka batches that an earlier process may have sent must be resent.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::primitives::sort;
use crate::storage::spool::index::QueueKey;
use crate::storage::spool::indexer::{Indexer, has_legacy_send_states};
use crate::storage::spool::log::{SegmentLog, Unavailable};
use crate::storage::spool::pending::PendingBatches;
use crate::storage::spool::send_log::{EntryId, SavedBatch};

/// The batches that were read from the send log, until the sender takes them.
#[derive(Debug)]
pub(super) struct SavedBatches {
    batches: Vec<(EntryId, SavedBatch)>,
}

/// A batch that may have to be resent.
struct Candidate {
    batch: SavedBatch,
    /// `None` if the batch was converted from send states, and is not in the send log.
    id: Option<EntryId>,
    /// `None` if none of the batch's records is pending.
    queue: Option<QueueKey>,
}

impl SavedBatches {
    pub(super) fn new(batches: Vec<(EntryId, SavedBatch)>) -> Self {
        Self { batches }
    }

    /// See [`Reader::take_saved_batches`](super::Reader::take_saved_batches).
    pub(super) fn take(
        &mut self,
        log: &mut SegmentLog,
        indexer: &mut Indexer,
        pending: &mut PendingBatches,
    ) -> Option<Vec<(QueueKey, EntryId, SavedBatch)>> {
        let is_known = indexer.has_indexed_recovered()
            || (!has_legacy_send_states(log, pending) && self.end_by(indexer.position().record));
        if !is_known {
            return None;
        }

        // A crash during a split can leave both a batch and its parts. Larger batches are sorted
        // first, so that the whole batch is used and its parts are discarded.
        sort::by_key(&mut self.batches, |(_, batch)| {
            (batch.outcome.is_none(), !batch.record_count())
        });

        let mut candidates = Vec::new();
        for (id, batch) in &self.batches {
            let queue = queue_of(log, pending, &batch.records).ok()?;
            candidates.push(Candidate { batch: batch.clone(), id: Some(*id), queue });
        }
        for batch in SavedBatch::from_send_states(&indexer.legacy_send_states) {
            let queue = queue_of(log, pending, &batch.records).ok()?;
            candidates.push(Candidate { batch, id: None, queue });
        }

        // Nothing can fail from here on.
        self.batches = Vec::new();
        indexer.legacy_send_states = Vec::new();
        Some(select(log, candidates))
    }

    /// Whether all records of all batches are below the number `record`.
    fn end_by(&self, record: u64) -> bool {
        let mut ranges = self.batches.iter().flat_map(|(_, batch)| &batch.records);
        ranges.all(|records| records.end <= record)
    }
}

/// Returns the candidates that have pending records, and either have an outcome or overlap none
/// that was selected before them. The others are erased from the send log.
fn select(
    log: &mut SegmentLog,
    candidates: Vec<Candidate>,
) -> Vec<(QueueKey, EntryId, SavedBatch)> {
    let mut send_log = log.send_log_writer();
    let mut selected = Vec::new();
    // Maps the start of each selected record range to its end.
    let mut taken = BTreeMap::new();

    for Candidate { batch, id, queue } in candidates {
        let is_taken = |records: &Range<u64>| {
            let nearest = taken.range(..records.end).next_back();
            nearest.is_some_and(|(_, end)| *end > records.start)
        };
        let is_superseded = batch.outcome.is_none() && batch.records.iter().any(is_taken);

        if !is_superseded && let Some(queue) = queue {
            taken.extend(batch.records.iter().map(|it| (it.start, it.end)));
            let id = match id {
                Some(id) => id,
                // A converted batch is saved now, because its send states become incomplete as soon
                // as one of its frames is resolved.
                None => send_log.save(None, &batch),
            };
            selected.push((queue, id, batch));
        } else if let Some(id) = id {
            send_log.erase(id);
        }
    }

    send_log.write();
    selected
}

/// Finds the queue that holds the records whose numbers are in `ranges`. Returns `None` if none of
/// those records is still pending.
fn queue_of(
    log: &mut SegmentLog,
    pending: &mut PendingBatches,
    ranges: &[Range<u64>],
) -> Result<Option<QueueKey>, Unavailable> {
    for key in pending.keys() {
        for records in ranges {
            let overlaps = |it: &Range<u64>| it.start < records.end && records.start < it.end;
            if let Some(entry) = pending.find(log, &key, records.start)?
                && overlaps(&entry.records())
                && pending.unresolved(log, &entry).iter().any(overlaps)
            {
                return Ok(Some(key));
            }
        }
    }
    Ok(None)
}
