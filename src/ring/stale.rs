//! Finds where a ring that has been through a power failure stops being credible.
//!
//! The kernel writes an arena's pages to a disk in any order, so a ring's tail can be newer than
//! the pages below it. Such a *stale* page has zeros, or frames from an earlier use of its chunk.
//! Records have no checksum, so only these signs give it away:
//!
//! * The chunk's header has another ring or ordinal.
//! * A frame's kind or length is impossible.
//! * A record is older than the first one of its chunk.
//!
//! Invariant: a ring without these signs keeps all its records, because the arena of a volume that
//! has moved to another node is whole.

use crate::primitives::clock::Calibration;
use crate::record;
use crate::ring::chain::{Chain, PAYLOAD};
use crate::ring::layout::{self, FRAME_HEAD_BYTES, kind};
use crate::ring::position::SingleWriterAtomic;
use crate::ring::slice::{Damaged, TICKS_AT};

/// How much older than its predecessor a valid record may be. Threads that share a ring read the
/// clock before they wait for their turn.
const DISORDER_NANOS_MAX: u64 = 20_000_000;
/// The smallest page, to which the chunks are aligned.
const PAGE_BYTES: usize = 4096;

/// Lowers the tail of a dead process's ring to the end of its last credible record. The records
/// below the position `from` are already committed.
pub(super) fn truncate(chain: Chain<'_>, from: u64, calibration: &Calibration) {
    let tail = chain.arena.ring_word(chain.ring, layout::RING_TAIL_AT);
    let end = tail.load_acquire();
    if from >= end {
        return;
    }

    // Only a chunk's first page has a header that vouches for it.
    let start = from - from % PAYLOAD;
    let mut walk = Walk { chain, calibration, position: start, credible: start, record_end: start };
    if walk.run(end).is_err() {
        tail.store_release(walk.credible.max(from));
    }
}

struct Walk<'a> {
    chain: Chain<'a>,
    calibration: &'a Calibration,
    /// The position of the next frame.
    position: u64,
    /// The end of the last record that shows no sign of a stale page.
    credible: u64,
    /// The end of the last complete record. If that reaches into another page, only the frame
    /// after it can show that the page is current.
    record_end: u64,
}

impl Walk<'_> {
    fn run(&mut self, end: u64) -> Result<(), Damaged> {
        let mut known = None;
        while self.position < end {
            let chunk = self.chain.find(known, self.position)?;
            let bytes = (end - self.position).min(PAYLOAD) as usize;
            self.check_chunk(chunk.payload_at(self.chain.arena), bytes)?;
            known = Some(chunk);
        }
        Ok(())
    }

    /// Checks the frames in the `bytes` from the arena's offset `at`.
    fn check_chunk(&mut self, mut at: usize, bytes: usize) -> Result<(), Damaged> {
        let word = |at| self.chain.arena.memory().word(at).load_acquire();
        let end = at + bytes;
        let mut first_nanos = None;
        let mut latest_nanos = 0;

        while at < end {
            let (found, payload_bytes) = layout::frame_parts(word(at));
            let found = if kind::context_offset(found).is_some() { kind::WHOLE } else { found };
            let next = at + FRAME_HEAD_BYTES + layout::aligned(payload_bytes);
            if next > end || !(kind::WHOLE..=kind::CONTEXT).contains(&found) {
                return Err(Damaged);
            }

            if matches!(found, kind::WHOLE | kind::FIRST) && payload_bytes >= record::HEAD_BYTES {
                let nanos = self.calibration.wall_nanos_of(word(at + TICKS_AT).to_le());
                let is_older = nanos < *first_nanos.get_or_insert(nanos);
                if is_older && latest_nanos - nanos > DISORDER_NANOS_MAX {
                    return Err(Damaged);
                }
                latest_nanos = nanos.max(latest_nanos);
                self.credible = self.record_end;
            }

            self.position += (next - at) as u64;
            if matches!(found, kind::WHOLE | kind::LAST) {
                self.record_end = self.position;
            }
            if found == kind::WHOLE && at / PAGE_BYTES == (next - 1) / PAGE_BYTES {
                self.credible = self.position;
            }
            at = next;
        }
        Ok(())
    }
}
