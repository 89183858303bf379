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
    /// The bytes after the batch.
    pub tail: &'static [u8],
}

impl Drop for Transmit {
    /// Wipes `head`, in case the connection ended before the buffer was returned to the session.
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
    /// One entry for each batch that the job has processed, in order: its record count, or `None`
    /// if it is unreadable. The list is shorter than the job's input if the last batches did not
    /// fit in the request.
    pub records: Vec<Option<u32>>,
}

/// A batch within a `Transmit`. It holds only the header and the length of the body. The sender
/// looks up the body by `token` when it writes the batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransmitBatch {
    /// Identifies this attempt to send the batch among all attempts in flight.
    pub token: u64,
    pub header: [u8; HEADER_BYTES],
    pub body_bytes: u32,
}
