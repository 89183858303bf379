//! The bytes that a session asks the sender to write.

use std::fmt;

use zeroize::Zeroize;

use crate::batch::HEADER_BYTES;

/// Bytes to write in this order: `head`, the header and body of `batch`, and `tail`. Its `Debug`
/// output omits `head`, which may hold a secret.
#[derive(PartialEq, Eq)]
pub struct Transmit {
    /// The bytes before the batch, or a whole request if there is no batch. A request with several
    /// batches is written as one `Transmit` per batch.
    pub head: Vec<u8>,
    /// The batch, if the request carries one.
    pub batch: Option<TransmitBatch>,
    /// The protocol bytes to write after the batch's records, such as the end of a Kafka Produce
    /// request. Often empty.
    pub tail: &'static [u8],
}

impl Drop for Transmit {
    /// Zeroes the `head` buffer, because it may hold credentials. The session normally does that
    /// after the bytes are written, but the connection may end first.
    fn drop(&mut self) {
        self.head.zeroize();
    }
}

impl fmt::Debug for Transmit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("Transmit");
        shown.field("head_bytes", &self.head.len()).field("batch", &self.batch);
        shown.finish_non_exhaustive()
    }
}

/// A deferred task that encodes the batches of one request. It may run on any thread.
pub(crate) type Job = Box<dyn FnOnce() -> Encoded + Send>;

/// The result of a [`Job`].
pub struct Encoded {
    /// The rest of the HTTP request: the headers that describe the body, and the body. They are
    /// written after the request line and other headers, which the session has already returned.
    pub bytes: Vec<u8>,
    /// One entry for each batch of the body, in order, which is `None` if it is unreadable. Batches
    /// that were left out because the request was full have no entry.
    pub batches: Vec<Option<Included>>,
}

/// The part of a batch that is in a request's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Included {
    pub records: u32,
    /// Their encoded size before compression.
    pub bytes: usize,
}

/// A reference to a batch that is to be written to a connection. It holds only the batch's header
/// and the length of its body. The sender uses the `token` field to look up the body when it writes
/// the batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransmitBatch {
    /// Identifies this attempt to send the batch among all attempts in flight.
    pub token: u64,
    pub header: [u8; HEADER_BYTES],
    pub body_bytes: u32,
}
