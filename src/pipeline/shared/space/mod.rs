//! Decides how a spool that nears its quota makes room. [`decide`] is the whole policy, and is
//! pure.
//!
//! The batcher and the sender each keep their half of the [`Inventory`] current. The batcher then
//! applies the decision's admission, and the sender its compaction and eviction.
//!
//! A client that is opening has no inventory yet. `recovery::reclaim` then decides whether to evict
//! at all, and asks this module only how much.
//!
//! A *queue* is the backlog of one topic, with Kafka's keyed records and each Elasticsearch day
//! counted separately. A spool's *share* is the quota less the other spools, but at least two
//! segments. The *reserve* is a part of that share ([`RESERVE_DIVISOR`]). The *headroom* is
//! [`HEADROOM_SEGMENTS`] or a part of the quota ([`HEADROOM_DIVISOR`]), whichever is more, and at
//! most half of the quota. A topic is *stuck* if it is blocked or has a backlog.
//!
//! With any policy, the segments that are at least half resolved are compacted once half of the
//! quota is used. The copy can briefly exceed the quota by a segment.
//!
//! # `drop_newest` and `block`
//!
//! | What is free | Refused records | Of which topics |
//! |---|---|---|
//! | Only twice the reserve and the headroom | Below WARN | Those kept out |
//! | Only the reserve and the headroom | All, and a sidecar's sources pause | Those kept out |
//! | Only the reserve | Below WARN | All |
//! | Orphans leave less than the quota / [`RESERVE_DIVISOR`] | Below WARN | The stuck ones |
//! | Orphans leave nothing | All | The stuck ones |
//!
//! The first two rows count the records in the rings as stored. Provided that another topic flows,
//! the blocked topics are *kept out*, and so is the largest if it is large ([`LARGE_DIVISOR`]). A
//! small backlog does not limit its topic ([`SMALL_DIVISOR`], [`SMALL_TOPICS_MAX`]).
//!
//! # `drop_oldest`
//!
//! | Situation | What is evicted |
//! |---|---|
//! | A commit finds the spool full | About a segment of the largest queues, from orphans first |
//! | The same, with a working file | Nothing: the rings fill ([`Policy::Wait`]) |
//! | The spools exceed the quota by two segments | Adopted queues that cannot be delivered |
//! | A client opens, and recovered orphans exceed the quota | Their oldest segments |
//!
//! The largest queues are those at least half as large as the largest. They keep their batches in
//! flight, and their errors up to a limit ([`ERRORS_DIVISOR`]). From adopted queues, a process
//! evicts at most as much as it has written. It waits briefly for the orphans that existed at
//! startup before it evicts records of its own.
//!
//! DEBUG and TRACE of the stuck topics are refused once only the reserve and the headroom are free,
//! if the spool holds an error or an orphan. A client with `ring.full=block` or several
//! destinations is exempt.
//!
//! Eviction by queue needs a working disk with room for a compacted copy. Without that, or if
//! nothing else frees space, the whole oldest segment is dropped, and its batches in flight count
//! as `in_doubt`.

use std::collections::BTreeMap;

use crate::record::Severity;
use crate::ring::{Admission, StreamSet};
use crate::storage::spool::{ERROR_SEVERITY, FIRST_SEGMENT_BYTES, QueueKey};

const _: () = assert!(ERROR_SEVERITY == Severity::Error as u8);

/// The *reserve* is the quota divided by this: the space that only WARN and above may use.
const RESERVE_DIVISOR: u64 = 10;
/// The *headroom* is the space that a blocked topic may not fill, so that the others keep working.
/// Those need three segments: the one being written, one that awaits compaction, and the next one.
const HEADROOM_SEGMENTS: u64 = 3;
/// In a large spool the headroom is the quota divided by this. The extra space absorbs the records
/// that are already in the rings when a topic is limited.
const HEADROOM_DIVISOR: u64 = 10;
/// A topic whose backlog is below the headroom divided by this is never limited in favor of others.
const SMALL_DIVISOR: u64 = 8;
/// All blocked topics with such a backlog together get at most this many times as much.
const SMALL_TOPICS_MAX: u64 = 2;
/// The largest topic counts as blocked once it holds the quota divided by this. Waiting for an
/// error is not enough, because its server may hang, or the spool may fill before the first
/// response.
const LARGE_DIVISOR: u64 = 4;
/// Eviction spares the batches with errors while they are at most their queue divided by this.
const ERRORS_DIVISOR: u64 = 4;

/// What happens when the spool is full.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Policy {
    /// `spool.full=drop_oldest`.
    #[default]
    Evict,
    /// `spool.full=drop_newest` and `block`.
    Refuse,
    /// The rings fill. This is `drop_oldest` for a file that works, because the file makes room
    /// about as fast as eviction, and without a loss.
    Wait,
}

/// The batcher's half of the inventory. Sizes count whole segment files unless noted.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    pub policy: Policy,
    /// The limit for all spools of this name and destination.
    pub quota_bytes: u64,
    pub segment_bytes: u64,
    /// What this spool may use: the quota less the other spools, but at least two segments.
    pub allowed_bytes: u64,
    /// How much more can be committed to this spool.
    pub room_bytes: u64,
    pub own_bytes: u64,
    /// The part of `own_bytes` that is written.
    pub filled_bytes: u64,
    /// The size of all other spools.
    pub other_bytes: u64,
    /// The part of `other_bytes` that belongs to processes that have ended.
    pub orphan_bytes: u64,
    /// The uncompressed size of the accepted records that are still in the rings.
    pub waiting_bytes: u64,
    /// Whether a commit has failed and awaits its retry.
    pub is_stalled: bool,
    /// Whether this spool holds an ERROR or FATAL record of the application.
    pub has_errors: bool,
    /// Whether a refusal neither makes the call wait nor takes the record from other destinations.
    pub is_refusal_harmless: bool,
}

/// The pending batches of one queue, in this spool and the adopted ones.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct QueueLoad {
    pub bytes: u64,
    /// The part of `bytes` that is in adopted spools.
    pub adopted_bytes: u64,
    /// The part of `bytes` that is in batches with an ERROR or FATAL record.
    pub error_bytes: u64,
    /// Whether the queue's topic, or a part of it, cannot be delivered.
    pub is_blocked: bool,
}

/// The sender's half of the inventory.
#[derive(Clone, Debug, Default)]
pub(crate) struct Loads {
    pub queues: BTreeMap<QueueKey, QueueLoad>,
    /// Whether the orphans that were found at startup are included.
    pub is_complete: bool,
    /// Whether any connection is open.
    pub is_online: bool,
    /// Whether the spools together use more than half of the quota.
    pub is_crowded: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Inventory {
    pub usage: Usage,
    /// The topic of each stream.
    pub streams: Vec<String>,
    /// The streams that the previous decision kept out of the headroom.
    pub kept_out: StreamSet,
    pub loads: Loads,
}

/// Why a decision is made. Records are evicted only for a reason, and once for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Occasion {
    Routine,
    /// A commit has found the spool full.
    Full,
    /// The other spools have just been measured.
    Measured,
    /// A client opens, and finds orphans that earlier processes could not deliver either.
    Opening,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Compaction {
    None,
    /// Segments that are still being delivered can wait.
    Background,
    /// Any delay could cause a log call to be refused.
    Urgent,
}

/// A queue that loses its oldest records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Victim {
    pub queue: QueueKey,
    /// Whether batches with an ERROR or FATAL record are skipped.
    pub spares_errors: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Eviction {
    None,
    /// Frees about `bytes` by any means, from adopted spools first.
    MakeRoom {
        victims: Vec<Victim>,
        bytes: u64,
    },
    /// Frees about `bytes` from adopted spools.
    ShrinkAdopted {
        victims: Vec<Victim>,
        bytes: u64,
    },
    /// Frees about `bytes` from the oldest orphans, whose queues are not known.
    ShrinkOrphans {
        bytes: u64,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Decision {
    pub admission: Admission,
    /// The streams that may not use the headroom. The next inventory must have them.
    pub kept_out: StreamSet,
    pub compaction: Compaction,
    pub eviction: Eviction,
}

/// Decides which log calls are refused, whether to compact, and which records to evict.
pub(crate) fn decide(inventory: &Inventory, occasion: Occasion) -> Decision {
    let Inventory { usage, loads, .. } = inventory;

    // A topic that is kept out has a reserve of its own for WARN and above, before the headroom.
    let is_tight = usage.policy == Policy::Refuse && usage.nears_headroom(usage.reserve_bytes());
    let kept_out = if is_tight { kept_out(inventory) } else { StreamSet::NONE };

    let admission = match usage.policy {
        Policy::Refuse => refusing_admission(inventory, kept_out),
        Policy::Evict if sheds_debug(inventory) => {
            Admission::from(stuck(inventory), Severity::Info)
        }
        Policy::Evict | Policy::Wait => Admission::OPEN,
    };

    // While every topic is being delivered, segments are released soon without compaction.
    let has_blocked = loads.is_online && loads.queues.values().any(|load| load.is_blocked);
    let compaction = if is_tight && (kept_out != StreamSet::NONE || has_blocked) {
        Compaction::Urgent
    } else if loads.is_crowded {
        Compaction::Background
    } else {
        Compaction::None
    };

    let eviction = match usage.policy {
        Policy::Evict => eviction(inventory, occasion),
        Policy::Refuse | Policy::Wait => Eviction::None,
    };

    Decision { admission, kept_out, compaction, eviction }
}

impl Usage {
    fn reserve_bytes(&self) -> u64 {
        self.allowed_bytes / RESERVE_DIVISOR
    }

    fn headroom_bytes(&self) -> u64 {
        let bytes =
            (HEADROOM_SEGMENTS * self.segment_bytes).max(self.quota_bytes / HEADROOM_DIVISOR);
        bytes.min(self.quota_bytes / 2)
    }

    fn is_nearly_full(&self) -> bool {
        self.room_bytes < self.reserve_bytes() + self.headroom_bytes()
    }

    /// Returns whether the accepted records and `bytes` more would reach into the headroom.
    fn nears_headroom(&self, bytes: u64) -> bool {
        let room_bytes = self.room_bytes.saturating_sub(self.waiting_bytes + bytes);
        self.is_stalled || room_bytes < self.reserve_bytes() + self.headroom_bytes()
    }

    fn small_bytes(&self) -> u64 {
        self.headroom_bytes() / SMALL_DIVISOR
    }
}

impl Loads {
    fn of_topic(&self, topic: &str) -> QueueLoad {
        let mut sum = QueueLoad::default();
        for (_, load) in self.queues.iter().filter(|(key, _)| *key.topic == *topic) {
            sum.bytes += load.bytes;
            sum.is_blocked |= load.is_blocked;
        }
        sum
    }

    fn flows(&self, load: &QueueLoad) -> bool {
        self.is_online && !load.is_blocked
    }
}

/// Returns the streams that must leave the rest of a nearly full spool to other topics: the blocked
/// ones and the largest, unless their backlog is small.
///
/// If no other topic can be delivered, as in an outage, a new limit would help nobody, so none is
/// added. Existing ones stay, or their streams would fill the space that is kept for the others.
fn kept_out(inventory: &Inventory) -> StreamSet {
    let Inventory { usage, streams, loads, .. } = inventory;
    let by_stream = Vec::from_iter(streams.iter().map(|topic| loads.of_topic(topic)));
    let largest = loads.queues.keys().map(|key| loads.of_topic(&key.topic).bytes).max();
    let large_bytes = largest.unwrap_or(0).max(usage.quota_bytes / LARGE_DIVISOR);

    let flowing = by_stream.iter().filter(|load| loads.flows(load)).count();
    let small = by_stream.iter().filter(|it| it.is_blocked && it.bytes < usage.small_bytes());
    let small_topics = SMALL_TOPICS_MAX.max(small.count() as u64);

    StreamSet::matching(streams.len(), |stream| {
        let load = &by_stream[usize::from(stream.0)];
        if load.bytes < usage.small_bytes() * SMALL_TOPICS_MAX / small_topics {
            false
        } else if flowing > usize::from(loads.flows(load)) {
            load.is_blocked || load.bytes >= large_bytes
        } else {
            inventory.kept_out.contains(stream)
        }
    })
}

/// Returns the streams whose new records would stay in the spool: those that are blocked or have a
/// backlog, or all while that is unknown.
fn stuck(inventory: &Inventory) -> StreamSet {
    let Inventory { usage, streams, loads, .. } = inventory;
    if !loads.is_complete || !loads.is_online {
        return StreamSet::ALL;
    }
    StreamSet::matching(streams.len(), |stream| {
        let load = loads.of_topic(&streams[usize::from(stream.0)]);
        load.is_blocked || load.bytes >= usage.small_bytes()
    })
}

/// Returns which calls are refused under the policy that never drops an accepted record.
fn refusing_admission(inventory: &Inventory, kept_out: StreamSet) -> Admission {
    let usage = &inventory.usage;
    let is_scarce = usage.is_stalled || usage.room_bytes < usage.reserve_bytes();
    let limited = if is_scarce { StreamSet::ALL } else { kept_out };
    let closed = if usage.nears_headroom(0) { kept_out } else { StreamSet::NONE };
    let admission = Admission::from(limited, Severity::Warn).closing(closed);

    // A spool can always commit two segments, however full the quota is. Each run of a crash loop
    // would add those, so only the topics that need them to keep flowing may use them.
    let shared_room = usage.quota_bytes.saturating_sub(usage.orphan_bytes + usage.filled_bytes);
    if usage.orphan_bytes == 0 || shared_room >= usage.quota_bytes / RESERVE_DIVISOR {
        admission
    } else if shared_room == 0 {
        admission.closing(stuck(inventory))
    } else {
        admission.and(Admission::from(stuck(inventory), Severity::Warn))
    }
}

/// Returns whether to refuse DEBUG and TRACE, because storing them would soon evict better records:
/// those around an error, or those of a dead process, which may explain its crash.
fn sheds_debug(inventory: &Inventory) -> bool {
    let Inventory { usage, loads, .. } = inventory;
    if !usage.is_refusal_harmless || !usage.is_nearly_full() {
        return false;
    }

    let sum = |part: fn(&QueueLoad) -> u64| loads.queues.values().map(part).sum::<u64>();
    // A spool with a small share of the quota always looks nearly full.
    let has_backlog = sum(|load| load.bytes) >= usage.allowed_bytes / 2;
    let has_better_records = usage.has_errors || sum(|load| load.adopted_bytes) > 0;
    has_backlog && has_better_records
}

fn eviction(inventory: &Inventory, occasion: Occasion) -> Eviction {
    let Inventory { usage, loads, .. } = inventory;
    match occasion {
        Occasion::Routine => Eviction::None,
        Occasion::Full => {
            // Short runs leave small segments, and one of those would not make room.
            Eviction::MakeRoom { victims: victims(loads, |_| true), bytes: usage.segment_bytes / 4 }
        }
        Occasion::Measured => {
            // A process frees no more than it has written, because the others may be the workers of
            // a server, whose backlog is delivered after their restart.
            let limit = usage.quota_bytes.saturating_add(2 * usage.segment_bytes);
            let excess = (usage.own_bytes + usage.other_bytes).saturating_sub(limit);
            let bytes = excess.min(usage.own_bytes.saturating_sub(2 * FIRST_SEGMENT_BYTES));

            let victims = victims(loads, |load| load.adopted_bytes > 0 && !loads.flows(load));
            if bytes == 0 || victims.is_empty() {
                return Eviction::None;
            }
            Eviction::ShrinkAdopted { victims, bytes }
        }
        Occasion::Opening => match usage.orphan_bytes.saturating_sub(usage.quota_bytes) {
            0 => Eviction::None,
            bytes => Eviction::ShrinkOrphans { bytes },
        },
    }
}

/// Returns the largest of the queues that qualify, and those that are at least half as large.
fn victims(loads: &Loads, qualifies: impl Fn(&QueueLoad) -> bool) -> Vec<Victim> {
    let candidates = loads.queues.iter().filter(|(_, load)| qualifies(load));
    let largest = candidates.clone().map(|(_, load)| load.bytes).max().unwrap_or(0);
    let large = candidates.filter(|(_, load)| 2 * load.bytes >= largest);
    let victim = |(key, load): (&QueueKey, &QueueLoad)| Victim {
        queue: key.clone(),
        spares_errors: load.error_bytes <= load.bytes / ERRORS_DIVISOR,
    };
    large.map(victim).collect()
}

#[cfg(test)]
mod tests;
