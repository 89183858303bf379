//! Checks the delivery guarantees against the brokers' logs and the client's public counters.
//!
//! * Every accepted record is appended once and unchanged, or is counted as dropped.
//! * A key's records are in its partition, in the order in which they were logged.
//! * `delivered` never exceeds the number of appended and replicated records.
//! * No record is sent to another cluster.
//! * Once the cluster would accept records in some form, no minute passes without a delivery.
//!
//! [`Exception`] lists the documented limits of these guarantees.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use super::cluster::{Cluster, Partition, Topic};
use super::log;
use super::log::Entry;
use super::network::Network;
use super::trace::Trace;
use crate::outputs::kafka::murmur2::partition_of;

/// An upper bound on the bytes that a batch of one record needs in addition to the record's value:
/// headers, key and compression framing.
const RECORD_OVERHEAD_MAX: usize = 300;

/// A record that the client accepted. Its value starts with its ID, which counts from 0.
#[derive(Clone, Debug)]
pub(super) struct Record {
    pub topic: usize,
    pub key: Option<Vec<u8>>,
    pub value: Vec<u8>,
}

pub(super) fn record_id(record: &log::Record) -> Option<usize> {
    let digits = record.value.split(|byte| *byte == b' ').next()?;
    std::str::from_utf8(digits).ok()?.parse().ok()
}

/// The client's counters, including those for recovered spools.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Counts {
    pub delivered: usize,
    pub dropped: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    FalseDelivery,
    Duplicate,
    Reordered,
    WrongPartition,
    Altered,
    Lost,
    Miscounted,
    ForeignCluster,
    Isolation,
    #[cfg(feature = "http")]
    Oversized,
    Stalled,
    BusyLoop,
    Panic,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Violation {
    pub kind: Kind,
    pub detail: String,
}

pub(super) fn violation(kind: Kind, detail: String) -> Result<(), Violation> {
    Err(Violation { kind, detail })
}

/// The cases in which a guarantee does not hold. `outputs::kafka::errors` lists those of
/// duplicates and order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Exception {
    /// A duplicate, if the broker had expired the producer that wrote the previous copy.
    DuplicateAfterExpiry,
    /// A duplicate, if the previous copy was deleted with its topic, or reached the new topic under
    /// the producer ID that the recreation then ended.
    DuplicateAfterRecreation,
    /// A duplicate, if a lowered size limit kept the broker from acknowledging the previous copy.
    DuplicateAfterLoweredLimit,
    /// A duplicate, if a full spool may have dropped other records of its batch in flight.
    DuplicateAfterEviction,
    /// A duplicate, if the cluster has denied the client a producer ID.
    DuplicateWithoutIdempotence,
    /// A record overtakes others of its key, if it was in flight to a broker that had forgotten the
    /// producer.
    OvertakenAfterExpiry,
    /// Keys are misplaced or reordered, if their topic was recreated with fewer partitions.
    FewerPartitions,
    /// A drop, if the record has no key and the topic is compacted.
    InvalidRecord,
    /// A drop, if the record alone may have exceeded the topic's size limit.
    OversizedRecord,
    /// A drop, if the record was accepted before the spool was full.
    SpoolFull,
}

#[derive(Default)]
pub(super) struct Checker {
    /// The records that the client has accepted, indexed by their ID.
    pub accepted: Vec<Record>,
    /// The records below this ID were accepted before the spool was last full.
    pub evictable: usize,
    /// Whether the cluster denies idempotence.
    pub lacks_idempotence: bool,
    /// How often each exception applied.
    pub exceptions: BTreeMap<Exception, usize>,
}

impl Checker {
    /// Checks the guarantees that must hold at every moment.
    pub(super) fn check_invariants(
        &self,
        network: &Network,
        counts: Counts,
    ) -> Result<(), Violation> {
        let (received, appended) = (network.foreign.received, &network.cluster.appended);
        if received > 0 {
            return violation(Kind::ForeignCluster, format!("it received {received} records"));
        }
        if counts.delivered > appended.len() {
            let absent = Trace::ranges(self.absent(&network.cluster));
            let detail =
                format!("{counts:?}, but {} are appended; absent: {absent}", appended.len());
            return violation(Kind::FalseDelivery, detail);
        }
        Ok(())
    }

    /// The records that are not appended, although nothing blocks them and they may not be dropped.
    pub(super) fn overdue(&self, cluster: &Cluster, now: u64) -> impl Iterator<Item = usize> {
        let absent = self.absent(cluster).filter(|id| self.drop_exception(cluster, *id).is_none());
        absent.filter(move |id| {
            let record = &self.accepted[*id];
            !is_blocked(record, &cluster.topics[record.topic], now)
        })
    }

    /// Checks the guarantees that must hold once the client has nothing left to send.
    pub(super) fn check_final_state(
        &mut self,
        cluster: &Cluster,
        counts: Counts,
    ) -> Result<(), Violation> {
        for (index, topic) in cluster.topics.iter().enumerate() {
            self.check_copies(cluster, index)?;
            for (incarnation, partitions) in topic.incarnations().enumerate() {
                let has_shrunk = topic.shrunk_at.is_some_and(|first| first <= incarnation);
                self.check_keys(index, topic, partitions, has_shrunk)?;
            }
        }
        for id in self.absent(cluster).collect::<Vec<_>>() {
            let exception = self.drop_exception(cluster, id);
            self.allow_if_documented(exception, Kind::Lost, || {
                format!("record {id} is absent; {counts:?}")
            })?;
        }
        if counts.delivered + counts.dropped != self.accepted.len() {
            let detail = format!("{} were accepted; {counts:?}", self.accepted.len());
            return violation(Kind::Miscounted, detail);
        }
        Ok(())
    }

    fn absent(&self, cluster: &Cluster) -> impl Iterator<Item = usize> {
        (0..self.accepted.len()).filter(|id| !cluster.appended.contains(id))
    }

    fn drop_exception(&self, cluster: &Cluster, id: usize) -> Option<Exception> {
        let record = &self.accepted[id];
        let topic = &cluster.topics[record.topic];
        let may_be_oversized = record.value.len() + RECORD_OVERHEAD_MAX > topic.smallest_limit;
        if record.key.is_none() && topic.limits.is_compacted {
            Some(Exception::InvalidRecord)
        } else if may_be_oversized {
            Some(Exception::OversizedRecord)
        } else {
            (id < self.evictable).then_some(Exception::SpoolFull)
        }
    }

    fn allow_if_documented(
        &mut self,
        exception: Option<Exception>,
        kind: Kind,
        detail: impl FnOnce() -> String,
    ) -> Result<(), Violation> {
        let Some(exception) = exception else { return violation(kind, detail()) };
        *self.exceptions.entry(exception).or_default() += 1;
        Ok(())
    }

    /// Checks that each log entry of a topic is an unchanged, accepted record and is not a
    /// duplicate.
    fn check_copies(&mut self, cluster: &Cluster, topic_index: usize) -> Result<(), Violation> {
        let mut copies = Vec::new();
        for (incarnation, partitions) in cluster.topics[topic_index].incarnations().enumerate() {
            for (index, partition) in partitions.iter().enumerate() {
                copies.extend(partition.log.entries.iter().map(|it| (incarnation, index, it)));
            }
        }
        copies.sort_by_key(|(_, _, entry)| entry.appended_at_ms);
        let mut previous = BTreeMap::new();
        for (incarnation, index, entry) in copies {
            let place = |index, entry: &Entry| format!("t{topic_index}/{index}@{}", entry.offset);
            let is_intact = |id: &usize| {
                self.accepted.get(*id).is_some_and(|it| {
                    (it.topic, &it.key, &it.value)
                        == (topic_index, &entry.record.key, &entry.record.value)
                })
            };
            let Some(id) = record_id(&entry.record).filter(is_intact) else {
                return violation(Kind::Altered, place(index, entry));
            };
            let Some(first) = previous.insert(id, (incarnation, index, entry)) else { continue };
            let is_other_producer = first.2.producer_id != entry.producer_id;
            let exception = if self.lacks_idempotence {
                Some(Exception::DuplicateWithoutIdempotence)
            } else if first.0 < incarnation || incarnation > 0 && is_other_producer {
                Some(Exception::DuplicateAfterRecreation)
            } else if first.2.forgotten_at_ms.is_some_and(|at| at <= entry.appended_at_ms) {
                Some(Exception::DuplicateAfterExpiry)
            } else if cluster.oversized_retries.contains(&id) {
                Some(Exception::DuplicateAfterLoweredLimit)
            } else {
                (id < self.evictable).then_some(Exception::DuplicateAfterEviction)
            };
            self.allow_if_documented(exception, Kind::Duplicate, || {
                let (first, second) = (place(first.1, first.2), place(index, entry));
                format!("record {id} is at {first} and {second}")
            })?;
        }
        Ok(())
    }

    /// Checks that the records of each key are in the key's partition and in order. Only the first
    /// copy of a duplicated record counts for the order.
    fn check_keys(
        &mut self,
        topic_index: usize,
        topic: &Topic,
        partitions: &[Partition],
        has_shrunk: bool,
    ) -> Result<(), Violation> {
        let shrunk = has_shrunk.then_some(Exception::FewerPartitions);
        for (index, partition) in partitions.iter().enumerate() {
            let mut by_key = BTreeMap::<&[u8], BTreeMap<usize, &Entry>>::new();
            for entry in &partition.log.entries {
                let (Some(key), Some(id)) = (&entry.record.key, record_id(&entry.record)) else {
                    continue;
                };
                let place = || format!("record {id} at t{topic_index}/{index}@{}", entry.offset);
                if !key_partitions(key, topic).any(|it| it == index) {
                    self.allow_if_documented(shrunk, Kind::WrongPartition, place)?;
                }
                let earlier = by_key.entry(key).or_default();
                if earlier.contains_key(&id) {
                    continue;
                }
                for (later, overtaker) in earlier.range(id..) {
                    let expired = overtaker.is_unchecked.then_some(Exception::OvertakenAfterExpiry);
                    let detail = || format!("{} follows record {later}", place());
                    self.allow_if_documented(expired.or(shrunk), Kind::Reordered, detail)?;
                }
                earlier.insert(id, entry);
            }
        }
        Ok(())
    }
}

/// The partitions of a key under each count that a client may have seen.
fn key_partitions(key: &[u8], topic: &Topic) -> impl Iterator<Item = usize> {
    let counts = topic.counts.iter().filter_map(|count| NonZeroU32::new(*count as u32));
    counts.map(|count| partition_of(key, count) as usize)
}

/// Whether a fault currently prevents the record's delivery. A record without a key may have been
/// assigned to any partition, so it counts as blocked if any partition has no leader.
fn is_blocked(record: &Record, topic: &Topic, now: u64) -> bool {
    let is_leaderless =
        |index: usize| topic.partitions[index % topic.partitions.len()].leader.is_none();
    now < topic.denied_until.max(topic.missing_until).max(topic.under_replicated_until)
        || match &record.key {
            Some(key) => key_partitions(key, topic).any(is_leaderless),
            None => (0..topic.partitions.len()).any(is_leaderless),
        }
}
