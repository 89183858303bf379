//! Serves the clients that read: Kafka consumers, `cat` and `verify`.
//!
//! ```text
//! event loop --Job--> thread --> consumers --> fetch, time_index
//!     ^                 |    '-> evidence
//!     '----response-----'
//! ```
//!
//! The event loop only notes how far each partition may be read. A thread reads the files, so that
//! no acknowledgement waits for a reader's disk access or decompression.

mod consumers;
mod damage;
mod evidence;
mod fetch;
mod job;
mod thread;
mod time_index;

#[cfg(test)]
mod tests;

use std::time::Duration;

use crate::outputs::kafka::broker::{self, Read, ReplyTo};
use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::fetch::{PartitionFound, PartitionWanted};
use crate::outputs::kafka::wire::{self, EncodeError};
use crate::receiver::store::Store;

pub(super) use job::{Job, ReadError};
pub(super) use thread::ReadThread;

/// The maximum time that a fetch waits for new records.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(1);

/// Returns how long `read` waits for new records. That is zero unless it fetches the ends of
/// partitions.
pub(super) fn wait_of(read: &Read<'_>, store: &Store) -> Duration {
    let Read::Fetch(request) = read else { return Duration::ZERO };
    for topic in &request.topics {
        let end = store.files_of(topic.name).map_or(0, |(_, end)| end).cast_signed();
        if topic.partitions.iter().any(|wanted| wanted.index != 0 || wanted.offset != end) {
            return Duration::ZERO;
        }
    }

    let wait_ms = u64::try_from(request.wait_ms_max).unwrap_or(0);
    Duration::from_millis(wait_ms).min(WAIT_MAX)
}

/// Appends the response for a client that may not read to `out`.
pub(super) fn encode_refusal(
    reply_to: ReplyTo,
    read: &Read<'_>,
    out: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    let error = ErrorCode::TopicAuthorizationFailed;
    match read {
        Read::Fetch(request) => {
            let refuse = |_: &str, it: &PartitionWanted| PartitionFound::failed(it.index, error);
            broker::encode_fetch_response(reply_to, request, refuse, out)
        }
        Read::ListOffsets(request) => {
            broker::encode_offsets_response(reply_to, request, |_, _, _| Err(error), out)
        }
        Read::Evidence(_) => {
            broker::encode_evidence_response(reply_to, &wire::evidence::Response::empty(error), out)
        }
    }
}
