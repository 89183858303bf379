//! The reasons why a log call refuses a record.

use crate::ring::layout;

/// The reason why a record was refused. The arena has a counter for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(usize)]
pub enum Refusal {
    /// No chunk is free for this severity.
    RingFull = 0,
    /// The record is larger than `record.bytes_max`, or than the arena.
    TooLarge = 1,
    /// The client is closed.
    Closed = 2,
    /// The record was logged from inside another log call on the same thread.
    Reentrant = 3,
    /// The thread could get neither a private ring nor the shared ring.
    TooManyThreads = 4,
    /// An argument is invalid. For example, an attribute name is longer than 65,535 bytes, or the
    /// stream is unknown.
    Invalid = 5,
    /// The spool is nearly full, and its remaining space is reserved for more severe records.
    SpoolFull = 6,
    /// The background threads could not be started.
    Starting = 7,
}

impl Refusal {
    /// All reasons, ordered by their numeric values. The arena stores its refusal counters in the
    /// same order.
    pub const ALL: [Refusal; layout::REFUSAL_REASONS_MAX] = [
        Refusal::RingFull,
        Refusal::TooLarge,
        Refusal::Closed,
        Refusal::Reentrant,
        Refusal::TooManyThreads,
        Refusal::Invalid,
        Refusal::SpoolFull,
        Refusal::Starting,
    ];

    /// Returns the name of this reason in the statistics.
    pub const fn name(self) -> &'static str {
        match self {
            Refusal::RingFull => "ring_full",
            Refusal::TooLarge => "record_too_large",
            Refusal::Closed => "closed",
            Refusal::Reentrant => "reentrant",
            Refusal::TooManyThreads => "too_many_threads",
            Refusal::Invalid => "invalid",
            Refusal::SpoolFull => "spool_full",
            Refusal::Starting => "starting",
        }
    }
}
