//! Identifiers and positions that all pipeline stages share.

use std::fmt;
use std::time::Duration;

/// The random 128-bit ID of one client in one process. It also names the client's slot.
///
/// A restarted or forked process gets a new ID, so `(instance, record number)` never repeats.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct InstanceId(pub [u8; 16]);

impl InstanceId {
    /// Parses the 32 lower-case hexadecimal digits that [`fmt::Display`] prints.
    pub fn parse(text: &str) -> Option<Self> {
        if text.len() != 32 || !text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f')) {
            return None;
        }
        u128::from_str_radix(text, 16).ok().map(|value| Self(value.to_be_bytes()))
    }
}

impl fmt::Display for InstanceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

impl fmt::Debug for InstanceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The permanent identity of a batch, which survives retries, renumbering, relays and Kafka (I11).
///
/// It is sent as a header of the batch's first record. An instance numbers the records of all its
/// streams consecutively from 0, in commit order, so readers can detect gaps and duplicates from
/// the ranges alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BatchIdentity {
    /// The instance that wrote the batch.
    pub instance: InstanceId,
    /// The batch's number within its instance. Numbers increase, but may have gaps.
    pub batch: u64,
    /// Number of the first record in the batch.
    pub first_record: u64,
    /// How many records the batch holds.
    pub record_count: u32,
}

/// Index of a ring in its arena's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RingId(pub u32);

/// The capacity of an arena's stream directory.
pub const STREAMS_MAX: usize = 64;

/// Index of a stream (a topic with its defaults) in its arena's directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct StreamId(pub u16);

impl StreamId {
    /// Set in a ring record's stream if only a more verbose destination has enabled the call.
    pub(crate) const BELOW_LEVEL: u16 = 1 << 15;
    /// Set in the stream of a call that goes to the flight recorder.
    pub(crate) const RECORDED: u16 = 1 << 14;

    #[inline(always)]
    pub(crate) fn is_recorded(self) -> bool {
        self.0 & Self::RECORDED != 0
    }

    /// Given the key under which a thread finds its ring, returns the key for this stream's calls.
    #[inline(always)]
    pub(crate) fn key(self, of_ring: u64) -> u64 {
        if self.is_recorded() { !of_ring } else { of_ring }
    }
}

/// Destinations of one client, including the main one.
pub(crate) const DESTINATIONS_MAX: usize = 8;

/// Length of the header of a Kafka record batch (magic 2). It is defined here because the spool
/// stores batches without depending on their format.
pub const BATCH_HEADER_BYTES: usize = 61;

/// Identifies a source of records. The values are stored on disk and must never be reassigned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SourceId(pub u32);

impl SourceId {
    /// The rings that log calls write to.
    pub const RINGS: Self = Self(0);
    /// Tailed files. A position is a byte offset.
    pub const FILES: Self = Self(1);
    /// A fingerprint of the bytes before a file's position, which shows whether the file was
    /// replaced.
    pub const FILE_MARKS: Self = Self(2);
    /// Network input. A position counts the messages of this run.
    pub const INBOX: Self = Self(3);
    /// The systemd journal. A position is an entry number.
    pub const JOURNAL: Self = Self(4);
    /// The buffers of the flight recorder.
    pub(crate) const RECORDER: Self = Self(5);
    /// The record that reports a crash. Its only place is 1.
    pub(crate) const CRASH: Self = Self(6);
}

/// A part of a source that has its own read position, such as one ring or one file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PartId {
    /// The source.
    pub source: SourceId,
    /// The part's index, which the source assigns.
    pub index: u32,
}

/// How far a ring was consumed. Kept for compatibility; the spool stores [`SourcePosition`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RingPosition {
    /// The ring.
    pub ring: RingId,
    /// Logical byte position; never wraps.
    pub position: u64,
}

/// A read position: all of the part's data before `place` is in the spool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourcePosition {
    /// The part.
    pub part: PartId,
    /// The position in the source's own unit, such as bytes. It never decreases.
    pub place: u64,
}

impl SourcePosition {
    /// Returns the position of a ring.
    pub fn of_ring(ring: RingId, place: u64) -> Self {
        Self { part: PartId { source: SourceId::RINGS, index: ring.0 }, place }
    }

    /// Returns the part indices and positions that belong to `source`. Applying another source's
    /// positions would skip unread records.
    pub fn of_source(
        positions: &[Self],
        source: SourceId,
    ) -> impl Iterator<Item = (u32, u64)> + '_ {
        let own = positions.iter().filter(move |position| position.part.source == source);
        own.map(|position| (position.part.index, position.place))
    }
}

/// Identifies a connection slot of the sender. A lane keeps its ID when it reconnects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct LaneId(pub u32);

/// Identifies a destination's host name and port, or a Kafka broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct EndpointId(pub u32);

/// A reading of the monotonic clock: nanoseconds since an arbitrary start.
///
/// Sans-IO code takes it as an argument, so that tests can run in virtual time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Moment(pub u64);

impl Moment {
    /// Returns the time from `earlier` to `self`, or zero if `earlier` is later.
    pub fn since(self, earlier: Moment) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// `self` plus `delay`, saturating.
    pub fn after(self, delay: Duration) -> Moment {
        Moment(self.0.saturating_add(u64::try_from(delay.as_nanos()).unwrap_or(u64::MAX)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instance_id_round_trips_through_its_text() {
        let id = InstanceId([0xab; 16]);
        assert_eq!(InstanceId::parse(&id.to_string()), Some(id));
        assert_eq!(InstanceId::parse("AB"), None);
        assert_eq!(InstanceId::parse(&"AB".repeat(16)), None, "upper case is not what we print");
    }

    #[test]
    fn moments_saturate() {
        assert_eq!(Moment(5).since(Moment(9)), Duration::ZERO);
        assert_eq!(Moment(u64::MAX).after(Duration::from_secs(1)), Moment(u64::MAX));
    }
}
