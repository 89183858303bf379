//! Decides when the batcher leaves the compression of keyed records to the sender.
//!
//! The sender compresses keyed records for their partitions. To compress them for the spool as
//! well, and to decompress them again, is wasted work if they are delivered a moment later. So they
//! are stored uncompressed while the sender keeps up. If it falls behind and the spool fills up,
//! it compresses those frames after all, before any record is evicted.

use std::ops::Range;
use std::time::Duration;

use crate::batch::Codec;
use crate::config::{RingFull, SpoolFull};
use crate::sender::context::SenderContext;
use crate::sender::quota;
use crate::spool::{Frame, QueueClass};

/// The sender keeps up while no record has been in a spool for this long.
const LAG_MAX: Duration = Duration::from_secs(1);
/// Uncompressed records may fill the spool only if half of it holds this much for each partition.
/// Smaller batches cost the broker more than the second compression costs the client.
const PARTITION_BYTES_MIN: u64 = 128 << 10;

/// Tells the batcher whether to store keyed records uncompressed, and compresses those that
/// crowd the spool of a sender that is behind.
pub(super) fn maintain(cx: &mut SenderContext) {
    if cx.payloads.keyed_codec == Codec::None {
        return;
    }
    let lag = cx.backlog.lag(cx.pool.wall_ms(), |_| true);
    let keeps_up = cx.pool.connections().any(|it| it.is_open) && lag < Some(LAG_MAX);
    // On a disk, the additional writes would cost more than the compression.
    let defers = keeps_up && cx.settings.spool.dir.is_none() && has_room(cx);
    cx.topic_metadata.set_defers_compression(defers);
    if !keeps_up && cx.backlog.own().reader.is_crowded() && compress_any(cx) {
        cx.wake_by(cx.now);
    }
}

/// Whether the spool can take more uncompressed records.
///
/// They normally get a quarter of the quota, which leaves the rest to absorb a burst. If log calls
/// wait for room, a larger backlog prevents no loss, and compressing it would only slow the sender.
fn has_room(cx: &mut SenderContext) -> bool {
    let (mut stored_bytes, mut partitions) = (0, 0);
    for (key, queue) in cx.backlog.queues() {
        stored_bytes += queue.bytes;
        if key.class == QueueClass::Keyed {
            partitions += u64::from(cx.topic_metadata.partition_count(&key.topic));
        }
    }
    let half_bytes = cx.backlog.own().reader.crowded_above_bytes();
    // A call must outwait the time after which a stalled sender compresses the backlog.
    let calls_wait = cx.settings.ring.full == RingFull::Block
        && cx.settings.spool.full == SpoolFull::Block
        && cx.settings.ring.full_deadline > LAG_MAX;
    stored_bytes < half_bytes / 2 || calls_wait && partitions * PARTITION_BYTES_MIN <= half_bytes
}

/// Compresses the keyed records of one segment. Returns false if no segment has uncompressed ones.
pub(super) fn compress_any(cx: &mut SenderContext) -> bool {
    let codec = cx.payloads.keyed_codec;
    if codec == Codec::None {
        return false;
    }
    let compress = |frame: &Frame, unresolved: &[Range<u64>]| {
        let codec = frame.has_uncompressed_keys().then_some(codec);
        quota::thin_with(codec, frame, unresolved)
    };
    for id in quota::spools_in_quota(&mut cx.backlog) {
        if cx.backlog.reader(id).is_some_and(|reader| reader.compress_keys(compress)) {
            return true;
        }
    }
    false
}
