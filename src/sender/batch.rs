//! A batch that is pending at a router: which records it has, and how they are encoded.

use crate::batch::{Codec, Times};
use crate::sender::backoff::Backoff;
use crate::sender::selection::Selection;

/// How a batch is re-encoded after the destination has refused its stored codec or timestamps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Encoding {
    /// The codec to use. `None` selects the codec with which the records are stored in the spool.
    pub(super) codec: Option<Codec>,
    pub(super) times: Times,
}

impl Encoding {
    /// Packs the encoding into the `rewrite` and `time_ms` fields of a `SavedBatch`, so that a
    /// retry after a crash is encoded in the same way.
    ///
    /// Bits 0 to 3 of `rewrite` hold the codec's number plus 1, or 0 for the stored codec. Bits 4
    /// and 5 hold the [`Times`] variant.
    pub(super) fn to_stored(self) -> (u16, i64) {
        let (kind, time_ms) = match self.times {
            Times::Kept => (0, 0),
            Times::AtMost(time_ms) => (1, time_ms),
            Times::All(time_ms) => (2, time_ms),
        };
        (self.codec.map_or(0, |codec| 1 + u16::from(codec.number())) | kind << 4, time_ms)
    }

    pub(super) fn from_stored(rewrite: u16, time_ms: i64) -> Self {
        let times = match rewrite >> 4 & 3 {
            1 => Times::AtMost(time_ms),
            2 => Times::All(time_ms),
            _ => Times::Kept,
        };
        Self { codec: (rewrite as u8 & 0xf).checked_sub(1).and_then(Codec::from_number), times }
    }
}

/// The size, codec and timestamps of a batch's latest attempt.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sent {
    pub(super) bytes: usize,
    pub(super) codec: Option<Codec>,
    /// The timestamp of the first record, in milliseconds since 1970.
    pub(super) first_ms: i64,
    /// The highest timestamp of any record, in milliseconds since 1970.
    pub(super) max_ms: i64,
}

/// Records that are sent together. The backlog does not offer them again until the router gives
/// them back, and forgets them once their final outcome is stored.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) selection: Selection,
    pub(super) encoding: Encoding,
    pub(super) attempts: u32,
    /// The number of attempts whose connection closed without a response.
    pub(super) losses: u32,
    pub(super) sent: Sent,
    pub(super) retry: RetryState,
}

/// The retry policy's state for a batch with sequence numbers.
#[derive(Clone, Debug, Default)]
pub(super) struct RetryState {
    pub(super) backoff: Backoff,
    /// Whether the server has reported a checksum error.
    pub(super) was_corrupt: bool,
    /// How often this batch has failed with an unclassified error although the server had accepted
    /// other batches since the previous one. Enough of these mark the batch as invalid.
    pub(super) suspicions: u32,
    /// The server's total of accepted batches when this batch last failed with an unclassified
    /// error. A higher total at the next failure shows that the server works for other batches.
    pub(super) accepted: Option<u64>,
}

impl Batch {
    pub(super) fn new(selection: Selection) -> Self {
        Self {
            selection,
            encoding: Encoding::default(),
            attempts: 0,
            losses: 0,
            sent: Sent::default(),
            retry: RetryState::default(),
        }
    }

    /// Keeps the first `count` records, and returns the others as a batch with the same history.
    pub(super) fn split_off(&mut self, count: u32) -> Self {
        Self { selection: self.selection.split_off(count), retry: self.retry.clone(), ..*self }
    }
}
