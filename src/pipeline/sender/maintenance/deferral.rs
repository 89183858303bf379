//! Decides when the batcher leaves the compression of keyed records to the sender.
//!
//! The sender compresses keyed records for their partitions. To compress them for the spool as
//! well, and to decompress them again, is wasted work if they are delivered a moment later. So they
//! are stored uncompressed while the sender keeps up. If it falls behind and the spool fills up,
//! it compresses those frames after all, before any record is evicted.
//!
//! Keyed records are compressed for the spool too in these cases:
//!
//! * No broker is connected, or a record has waited for [`LAG_MAX`]. If log calls wait for room,
//!   that time is at most 3/4 of `ring.full_deadline`, and the spool must also have released no
//!   segment for as long.
//! * The backlog exceeds a quarter of the quota, unless log calls wait for room.
//! * `spool.sync` is set, since a disk would have more to write, or the codec is `auto`.

use std::ops::Range;
use std::time::Duration;

use crate::batch::Codec;
use crate::config::{RingFull, Settings, SpoolFull};
use crate::pipeline::sender::context::SenderContext;
use crate::pipeline::sender::maintenance::quota;
use crate::primitives::ids::Moment;
use crate::storage::spool::Frame;
use crate::sys::fs::file::Sync;

/// The sender keeps up while no record has been in a spool for this long.
const LAG_MAX: Duration = Duration::from_secs(1);
/// Log calls count as waiting for room only if `ring.full_deadline` is at least this. A shorter one
/// would end before a stalled sender has compressed its backlog.
const DEADLINE_MIN: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(crate) struct Deferral {
    /// The number of the own spool's oldest full segment with pending records, and since when.
    oldest_segment: u64,
    released_at: Moment,
}

impl Deferral {
    /// Tells the batcher whether to store keyed records uncompressed, and compresses those that
    /// crowd the spool of a sender that is behind.
    pub(crate) fn maintain(&mut self, cx: &mut SenderContext) {
        if cx.payloads.keyed_codec == Codec::None {
            return;
        }

        let keeps_up = self.keeps_up(cx);
        // Without a sync, most segments are deleted before the kernel writes them to a disk.
        let defers = keeps_up && cx.settings.spool.sync == Sync::None && has_room(cx);
        cx.topic_metadata.set_defers_compression(defers);

        if !keeps_up && cx.backlog.own().reader.is_crowded() && compress_any(cx) {
            cx.wake_by(cx.now);
        }
    }

    fn keeps_up(&mut self, cx: &mut SenderContext) -> bool {
        if !cx.pool.connections().any(|it| it.is_open) {
            return false;
        }
        let Some(lag) = cx.backlog.lag(cx.pool.wall_ms(), |_| true) else { return true };
        if !calls_wait(&cx.settings) {
            return lag < LAG_MAX;
        }

        let segments = cx.backlog.own().reader.sealed_segments();
        let oldest_segment = segments.first().map_or(0, |(number, _)| *number);
        let stalls_at = self.stalls_at(&cx.settings, cx.now, lag, oldest_segment);
        // This sets a timer, since neither a stalled broker nor a full spool wakes the sender.
        !cx.is_due(stalls_at)
    }

    /// Returns when the sender counts as stalled, if log calls wait for room.
    ///
    /// A lag does no harm to those calls while the spool keeps releasing segments. Once that stops,
    /// compression must make room before their deadline.
    fn stalls_at(
        &mut self,
        settings: &Settings,
        now: Moment,
        lag: Duration,
        oldest_segment: u64,
    ) -> Moment {
        if oldest_segment != self.oldest_segment {
            self.oldest_segment = oldest_segment;
            self.released_at = now;
        }
        let patience = LAG_MAX.min(settings.ring.full_deadline / 4 * 3);
        now.after(patience.saturating_sub(lag)).max(self.released_at.after(patience))
    }
}

fn calls_wait(settings: &Settings) -> bool {
    settings.ring.full == Some(RingFull::Block)
        && settings.spool.full == SpoolFull::Block
        && settings.ring.full_deadline >= DEADLINE_MIN
}

/// Whether the spool can take more uncompressed records.
///
/// They normally get a quarter of the quota, which leaves the rest to absorb a burst. If log calls
/// wait for room, a larger backlog prevents no loss, and compressing it would only slow the sender.
fn has_room(cx: &mut SenderContext) -> bool {
    if calls_wait(&cx.settings) {
        return true;
    }
    let stored_bytes: u64 = cx.backlog.queues().map(|(_, queue)| queue.bytes).sum();
    stored_bytes < cx.backlog.own().reader.crowded_above_bytes() / 2
}

/// Compresses the keyed records of one segment. Returns false if no segment has uncompressed ones.
pub(crate) fn compress_any(cx: &mut SenderContext) -> bool {
    let codec = cx.payloads.keyed_codec;
    if codec == Codec::None {
        return false;
    }

    let compress = |frame: &Frame, unresolved: &[Range<u64>]| {
        let codec = frame.has_uncompressed_keys().then_some(codec);
        quota::thin_with(codec, frame, unresolved)
    };
    for id in quota::spools_in_quota(&mut cx.backlog) {
        if cx.backlog.reader(id).is_some_and(|reader| reader.compactor().compress_keys(compress)) {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    fn settings(options: &str) -> Settings {
        Config::from_url(&format!("kafka://broker/logs?{options}")).unwrap().settings().unwrap()
    }

    #[test]
    fn calls_wait_with_the_default_deadline() {
        assert!(calls_wait(&settings("spool.full=block")));
        assert!(!calls_wait(&settings("spool.full=block&ring.full=refuse")));
        assert!(!calls_wait(&settings("spool.full=block&ring.full_deadline=10ms")));
        assert!(!calls_wait(&settings("ring.full=block")));
    }

    #[test]
    fn a_sender_stalls_only_if_it_frees_no_room_but_before_a_call_gives_up() {
        let settings = settings("spool.full=block");
        let at = |ms| Moment(0).after(Duration::from_millis(ms));
        let mut deferral = Deferral::default();
        let mut stalls_at = |now_ms, lag_ms, oldest_segment| {
            deferral.stalls_at(&settings, at(now_ms), Duration::from_millis(lag_ms), oldest_segment)
        };
        assert_eq!(stalls_at(5_000, 100, 0), at(5_650));
        assert_eq!(stalls_at(9_000, 3_000, 1), at(9_750));
        assert_eq!(stalls_at(9_700, 3_700, 1), at(9_750));
    }
}
