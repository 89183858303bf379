//! The producer's half of a ring: claim, fill, commit. One thread's, and never blocks.
//!
//! Owns the write cursor and the ring's producer words. The fast path is: does the record fit the
//! chunk? Write it, then one release-store. All else, as a new chunk, is off that path.
//!
//! Invariant: a call either publishes one whole record, or leaves `tail` as it was and says why.

use std::mem;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use crate::common::ids::{RingId, StreamId};
use crate::record::Body;
use crate::record::Record;
use crate::record::Severity;
use crate::record::context::Section;
use crate::record::site::{self, SiteId, Values};
use crate::ring::arena::Arena;
use crate::ring::layout;
use crate::ring::layout::kind;
use crate::ring::layout::state;
use crate::ring::position::Word;
use crate::ring::raw::{Cursor, Words};
use crate::ring::registry::Binding;
use crate::sys::faults;
use crate::sys::faults::Canary;
use crate::sys::fork;

mod claim;
mod recording;
mod switch;
#[cfg(all(test, not(loom)))]
mod tests;

use crate::ring::producer::claim::OpenClaim;
use crate::ring::producer::recording::Recording;
use crate::ring::producer::switch::NEAR_END_BYTES;

/// Why a record was not accepted; each has its counter in the mapping.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(usize)]
pub enum Refusal {
    /// No chunk is free for this severity.
    RingFull = 0,
    /// Larger than `record.bytes_max`, or than the arena.
    TooLarge = 1,
    /// The client is closed.
    Closed = 2,
    /// Logged from inside a log call of the same thread.
    Reentrant = 3,
    /// More threads than the directory has entries.
    TooManyThreads = 4,
    /// A length does not fit its field, or the stream is unknown.
    Invalid = 5,
    /// The spool is nearly full, and the record is not severe enough for the rest.
    SpoolFull = 6,
    /// Whoever drains the rings could not be started.
    Starting = 7,
}

impl Refusal {
    /// Every reason, in the order of its counter.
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

    /// The name under which it is counted.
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

/// Writes records to one ring.
///
/// Dropping it closes the ring: the consumer drains what is left, then frees it.
pub struct Producer {
    arena: Arc<Arena>,
    ring: RingId,
    cursor: Cursor,
    /// The ring's entry in the directory.
    entry: Words,
    /// The part of the arena's descriptor table that is known to be allocated.
    sites: Words,
    /// The process that claimed the ring: a forked child must not touch it.
    generation: u64,
    /// Logical position of the cursor; at most one padding or aborted claim above the tail.
    position: u64,
    chunk: Option<u32>,
    open: Option<OpenClaim>,
    reserve: Reserve,
    /// Whether a thread keeps it between calls: only then may the application fill a claim.
    is_kept: bool,
    pub(super) binding: Option<Binding>,
    /// Set if it writes to a buffer of the flight recorder instead of a ring.
    recording: Option<Recording>,
}

impl Producer {
    /// Claims a ring of `arena` for the calling thread to keep; `None` where too many are taken.
    pub fn claim(arena: Arc<Arena>) -> Option<Self> {
        let ring = arena.claim_ring(true)?;
        Some(Self::over(arena, ring, true))
    }

    /// Claims a ring for calls of threads that keep none; `None` where all are taken.
    pub(super) fn claim_for_calls(arena: Arc<Arena>) -> Option<Self> {
        let ring = arena.claim_ring(false)?;
        Some(Self::over(arena, ring, false))
    }

    fn over(arena: Arc<Arena>, ring: RingId, is_kept: bool) -> Self {
        let entry = arena.memory().words(arena.description().ring_at(ring), layout::RING_BYTES);
        Self::with_entry(arena, ring, entry, is_kept)
    }

    fn with_entry(arena: Arc<Arena>, ring: RingId, entry: Words, is_kept: bool) -> Self {
        let position = entry.as_slice()[layout::RING_TAIL_AT / 8].load_own();
        let generation = fork::generation();
        Self {
            entry,
            sites: arena.site_words(),
            arena,
            ring,
            generation,
            cursor: Cursor::empty(),
            position,
            chunk: None,
            open: None,
            reserve: Reserve::default(),
            is_kept,
            binding: None,
            recording: None,
        }
    }

    /// Whether this process claimed the ring, and not the parent that it was forked from.
    #[inline(always)]
    pub(super) fn is_ours(&self) -> bool {
        fork::is_current(self.generation)
    }

    /// Whether its client is closed.
    #[inline(always)]
    pub(super) fn is_closed(&self) -> bool {
        self.arena.is_closed()
    }

    /// Behind the last record.
    pub(super) fn position(&self) -> u64 {
        self.position
    }

    /// Whether all below `position` is committed.
    pub(super) fn is_released(&self, position: u64) -> bool {
        self.word(layout::RING_RELEASED_AT).load_acquire() >= position
    }

    /// The ring's index.
    pub fn ring(&self) -> RingId {
        self.ring
    }

    /// Writes and publishes one record. There is no lock or heap allocation, and no system call
    /// unless the arena must grow or its consumer be woken.
    ///
    /// That is two memory copies for a plain text.
    #[inline]
    pub fn push<B: Body>(&mut self, record: &Record<'_, B>) -> Result<(), Refusal> {
        match self.push_at_once(record) {
            true => Ok(()),
            false => self.push_slowly(record, record.encoded_bytes()),
        }
    }

    /// Like [`Producer::push`], for a record with a registered descriptor. Returns false, having
    /// done nothing, if the caller must format it.
    pub(crate) fn push_site<B: Body>(
        &mut self,
        record: &Record<'_, B>,
        id: SiteId,
    ) -> Result<bool, Refusal> {
        if !self.arena.may_defer(record.encoded_bytes())
            || !(self.has_site(id) || self.add_site(id))
        {
            return Ok(false);
        }
        self.push(record).map(|()| true)
    }

    fn add_site(&mut self, id: SiteId) -> bool {
        let is_added = self.arena.add_site(id);
        // This or another thread may have extended the table.
        self.sites = self.arena.site_words();
        is_added
    }

    #[inline(always)]
    fn has_site(&self, id: SiteId) -> bool {
        let head = self.sites.as_slice().get(id.offset() / 8);
        head.is_some_and(|head| head.load_acquire() == id.to_bits())
    }

    /// The fast path of [`Producer::push_site`]. Returns `None` if it published nothing.
    #[inline(always)]
    pub(super) fn push_site_at_once(
        &mut self,
        head: (Severity, StreamId, u64),
        context: Section<'_>,
        id: SiteId,
        values: impl Values,
    ) -> Option<()> {
        if !self.has_site(id) {
            return None;
        }
        while self.push_site_in_chunk(head, context, id, values).is_none() {
            std::hint::cold_path();
            // The size of the record is unknown, so only a nearly full chunk is given up.
            let is_full = self.cursor.remaining() < NEAR_END_BYTES;
            if !(is_full && self.arena.statement_bytes_max() > 0 && self.switch_chunk()) {
                return None;
            }
        }
        Some(())
    }

    #[inline(always)]
    fn push_site_in_chunk(
        &mut self,
        head: (Severity, StreamId, u64),
        context: Section<'_>,
        id: SiteId,
        values: impl Values,
    ) -> Option<()> {
        let (frame_head, payload) = self.cursor.spare().split_first_chunk_mut()?;
        let bytes = site::encode_record(payload, head, context, id, values)?;
        if bytes > self.arena.statement_bytes_max() {
            return None;
        }
        *frame_head = layout::frame_head(kind::WHOLE, bytes).to_le_bytes();
        let frame_bytes = layout::FRAME_HEAD_BYTES + layout::aligned(bytes);
        self.cursor.skip(frame_bytes);
        self.publish(frame_bytes);
        self.prefetch();
        Some(())
    }

    /// As [`Producer::push`]. False, and nothing is done, where the record does not fit the chunk,
    /// or is to be checked.
    #[inline(always)]
    pub(super) fn push_at_once<B: Body>(&mut self, record: &Record<'_, B>) -> bool {
        let bytes = record.encoded_bytes();
        let frame_bytes = layout::FRAME_HEAD_BYTES + layout::aligned(bytes);
        // While the spool is nearly full no record is short enough: one load decides both.
        let bytes_max = match B::IS_STATEMENT {
            true => self.arena.statement_bytes_max(),
            false => self.arena.unchecked_bytes_max(),
        };
        let fits = bytes <= bytes_max
            && (frame_bytes <= self.cursor.remaining() || self.begin_chunk(frame_bytes));
        if fits {
            self.push_whole(record, bytes, frame_bytes);
            self.prefetch();
        }
        fits
    }

    /// Goes on in a new chunk, if that has room for a frame of `frame_bytes` bytes, and anybody may
    /// have it. False, and nothing is done, where there is more to decide.
    #[inline(always)]
    fn begin_chunk(&mut self, frame_bytes: usize) -> bool {
        std::hint::cold_path();
        frame_bytes <= layout::CHUNK_PAYLOAD_BYTES
            && (self.switch_chunk() || self.advance_outside_reserve())
    }

    #[cold]
    fn advance_outside_reserve(&mut self) -> bool {
        self.open.is_none()
            && self.reserve.from.is_none()
            && self.pad_and_advance(Severity::Info).is_ok()
    }

    /// Counts a refusal of this thread; returns it for the caller to pass on.
    #[cold]
    pub fn count_refused(&mut self, reason: Refusal) -> Refusal {
        let word = self.word(layout::RING_REFUSED_AT + reason as usize * 8);
        word.store_release(word.load_own() + 1);
        reason
    }

    /// The answer for a record that was published while its client's first arena was closed.
    #[cold]
    pub(super) fn end_late(&mut self) -> Result<(), Refusal> {
        // In an arena that was replaced it shares the fate of those before it; logged once more it
        // might come twice.
        let is_refused = self.arena.is_closed() && !self.arena.is_replaced();
        if !is_refused {
            return Ok(());
        }
        self.arena.count_refused_without_ring(Refusal::Closed);
        Err(Refusal::Closed)
    }

    #[inline(always)]
    fn push_whole<B: Body>(&mut self, record: &Record<'_, B>, bytes: usize, frame_bytes: usize) {
        let is_too_early = faults::is_broken(Canary::ReleaseStore);
        if is_too_early {
            self.publish(frame_bytes);
        }
        let mut frame = self.cursor.split(frame_bytes);
        frame.put(&layout::frame_head(kind::WHOLE, bytes).to_le_bytes());
        record.encode(|piece| frame.put(piece));
        if !is_too_early {
            self.publish(frame_bytes);
        }
    }

    #[inline(always)]
    fn publish(&mut self, bytes: usize) {
        self.position += bytes as u64;
        self.word(layout::RING_TAIL_AT).store_release(self.position);
    }

    #[cold]
    fn push_slowly<B: Body>(
        &mut self,
        record: &Record<'_, B>,
        bytes: usize,
    ) -> Result<(), Refusal> {
        if self.open.is_some() {
            return Err(Refusal::Reentrant);
        }
        if !self.admits(record.stream, record.severity) {
            return Err(Refusal::SpoolFull);
        }
        if bytes > self.record_bytes_max() {
            return Err(Refusal::TooLarge);
        }
        if !record.fits_its_fields() {
            return Err(Refusal::Invalid);
        }
        let frame_bytes = layout::FRAME_HEAD_BYTES + layout::aligned(bytes);
        let outcome = if frame_bytes <= layout::CHUNK_PAYLOAD_BYTES {
            self.make_room(record.severity, frame_bytes)
                .map(|()| self.push_whole(record, bytes, frame_bytes))
        } else {
            self.push_fragments(record, bytes)
        };
        self.close_reserve();
        outcome
    }

    /// Brings the cursor to where a frame of `frame_bytes` bytes fits, at most a chunk's. As after
    /// [`Producer::open_reserve`], [`Producer::close_reserve`] must follow.
    #[cold]
    fn make_room(&mut self, severity: Severity, frame_bytes: usize) -> Result<(), Refusal> {
        self.open_reserve(severity)?;
        if frame_bytes > self.cursor.remaining() {
            self.pad_and_advance(severity)?;
        }
        Ok(())
    }

    /// Writes a record that spans chunks: all chunks first, then the parts, then one publication.
    /// [`Producer::close_reserve`] must follow.
    fn push_fragments<B: Body>(
        &mut self,
        record: &Record<'_, B>,
        bytes: usize,
    ) -> Result<(), Refusal> {
        const PART_BYTES: usize = layout::CHUNK_PAYLOAD_BYTES - layout::FRAME_HEAD_BYTES;
        let needed = bytes.div_ceil(PART_BYTES) as u32 + 1;
        let free = self.arena.pool().free();
        if needed.saturating_add(self.arena.floor(record.severity, self.backlog())) > free {
            self.wake_if_half_used();
            let chunks = self.arena.description().chunk_count;
            let ever = chunks.saturating_sub(self.arena.floor(record.severity, 0));
            return Err(if needed > ever { Refusal::TooLarge } else { Refusal::RingFull });
        }
        // A first part needs room for its head and something behind it.
        self.make_room(record.severity, 2 * layout::FRAME_HEAD_BYTES)?;
        self.link_ahead(record.severity, bytes)?;
        let mut rest = bytes;
        let mut part_rest = self.begin_part(kind::FIRST, rest);
        record.encode(|mut piece| {
            while !piece.is_empty() {
                if part_rest == 0 {
                    self.enter_linked_chunk();
                    let last = rest <= PART_BYTES;
                    part_rest = self.begin_part(if last { kind::LAST } else { kind::MIDDLE }, rest);
                }
                let (now, later) = piece.split_at(piece.len().min(part_rest));
                self.cursor.put(now);
                part_rest -= now.len();
                rest -= now.len();
                piece = later;
            }
        });
        let padding = self.cursor.remaining() % layout::FRAME_ALIGN;
        self.cursor.skip(padding);
        let at = (layout::CHUNK_PAYLOAD_BYTES - self.cursor.remaining()) as u64;
        self.position = self.ordinal_of_chunk() * layout::CHUNK_PAYLOAD_BYTES as u64 + at;
        self.publish(0);
        Ok(())
    }

    /// Writes the head of a part that takes what is left of the chunk, or of the record.
    fn begin_part(&mut self, kind: u32, rest: usize) -> usize {
        let room = self.cursor.remaining() - layout::FRAME_HEAD_BYTES;
        let part = rest.min(room);
        self.cursor.put(&layout::frame_head(kind, part).to_le_bytes());
        part
    }

    /// Links as many chunks behind the current one as a record of `bytes` will need.
    fn link_ahead(&mut self, severity: Severity, bytes: usize) -> Result<(), Refusal> {
        let part_bytes = layout::CHUNK_PAYLOAD_BYTES - layout::FRAME_HEAD_BYTES;
        let first = self.cursor.remaining() - layout::FRAME_HEAD_BYTES;
        let mut last = self.chunk;
        for _ in 0..bytes.saturating_sub(first).div_ceil(part_bytes) {
            let next = self.next_chunk_of(last, severity).inspect_err(|_| self.unlink_ahead())?;
            last = Some(next);
        }
        Ok(())
    }

    /// Gives back what was linked behind the current chunk: others took the rest, and a quiet
    /// thread keeps but one.
    fn unlink_ahead(&self) {
        let Some(chunk) = self.chunk else { return };
        let link = self.arena.chunk_word(chunk, layout::CHUNK_NEXT_AT);
        let mut next = link.load_own();
        // First, or the link would lead to another ring's.
        link.store_release(0);
        while let Some(chunk) = next.checked_sub(1) {
            next = self.arena.chunk_word(chunk as u32, layout::CHUNK_NEXT_AT).load_own();
            self.arena.pool().give(chunk as u32);
        }
    }

    /// The chunk behind `chunk`: the one linked already, or a new one, linked now.
    fn next_chunk_of(&mut self, chunk: Option<u32>, severity: Severity) -> Result<u32, Refusal> {
        let (link, ordinal) = match chunk {
            Some(chunk) => (
                self.arena.chunk_word(chunk, layout::CHUNK_NEXT_AT),
                self.arena.chunk_word(chunk, layout::CHUNK_ORDINAL_AT).load_own() + 1,
            ),
            None => (
                self.arena.ring_word(self.ring, layout::RING_FIRST_CHUNK_AT),
                self.position / layout::CHUNK_PAYLOAD_BYTES as u64,
            ),
        };
        let backlog = self.backlog();
        let found = match (link.load_own() as u32).checked_sub(1) {
            // Perhaps out of the reserve, for an urgent record that found too few chunks.
            Some(linked) if self.reserve.admits(&self.arena, backlog, ordinal, severity) => {
                return Ok(linked);
            }
            Some(_reserved) => None,
            None => self.reserve.take_chunk(&self.arena, backlog, ordinal, severity),
        };
        let Some(next) = found else {
            self.arena.wake_consumer();
            return Err(Refusal::RingFull);
        };
        self.link_chunk(link, next, ordinal);
        self.wake_if_half_used();
        Ok(next)
    }

    #[inline(always)]
    fn link_chunk(&self, link: &AtomicU64, next: u32, ordinal: u64) {
        self.arena.chunk_word(next, layout::CHUNK_RING_AT).store_release(u64::from(self.ring.0));
        self.arena.chunk_word(next, layout::CHUNK_ORDINAL_AT).store_release(ordinal);
        self.arena.chunk_word(next, layout::CHUNK_NEXT_AT).store_release(0);
        // Last, so that whoever follows the link finds the chunk's header whole.
        link.store_release(u64::from(next) + 1);
    }

    /// Fills the rest of the chunk with padding and goes to the next one.
    #[cold]
    fn pad_and_advance(&mut self, severity: Severity) -> Result<(), Refusal> {
        if self.enter_next_block() {
            return Ok(());
        }
        let next = self.next_chunk_of(self.chunk, severity)?;
        self.pad_and_enter(next);
        Ok(())
    }

    #[inline(always)]
    fn pad_and_enter(&mut self, next: u32) {
        self.pad();
        self.enter(next);
    }

    #[inline(always)]
    fn pad(&mut self) {
        let rest = self.cursor.remaining();
        if rest >= layout::FRAME_HEAD_BYTES {
            let head = layout::frame_head(kind::PAD, rest - layout::FRAME_HEAD_BYTES);
            self.cursor.put(&head.to_le_bytes());
        }
        self.position += rest as u64;
    }

    /// Goes on in the chunk that was linked behind the current one. Where the link is gone, because
    /// somebody truncated the arena's file, all of it is lost, and our own chunk is as good as any
    /// to write to.
    fn enter_linked_chunk(&mut self) {
        let chunk = self.chunk.expect("a record that spans chunks begins in one");
        let link = self.arena.chunk_word(chunk, layout::CHUNK_NEXT_AT).load_own() as u32;
        self.enter(link.checked_sub(1).unwrap_or(chunk));
    }

    /// Moves the cursor to the start of a chunk of this ring.
    #[inline(always)]
    fn enter(&mut self, next: u32) {
        let at = self.arena.description().chunk_at(next) + layout::CHUNK_HEADER_BYTES;
        self.cursor = self.arena.memory().cursor(at, layout::CHUNK_PAYLOAD_BYTES);
        self.chunk = Some(next);
    }

    fn ordinal_of_chunk(&self) -> u64 {
        self.chunk
            .map_or(0, |chunk| self.arena.chunk_word(chunk, layout::CHUNK_ORDINAL_AT).load_own())
    }

    /// Gets the cursor back for a record of `severity` where it was put away; or says why not, and
    /// changes nothing. [`Producer::close_reserve`] must follow, whatever becomes of the record.
    fn open_reserve(&mut self, severity: Severity) -> Result<(), Refusal> {
        if self.reserve.cursor.is_none() {
            return Ok(());
        }
        let (backlog, ordinal) = (self.backlog(), self.ordinal_of_chunk());
        if !self.reserve.admits(&self.arena, backlog, ordinal, severity) {
            self.arena.wake_consumer();
            return Err(Refusal::RingFull);
        }
        if let Some(cursor) = self.reserve.cursor.take() {
            self.cursor = cursor;
        }
        Ok(())
    }

    /// Puts the cursor away where the open chunk came out of the reserve.
    #[inline]
    pub(super) fn close_reserve(&mut self) {
        if self.reserve.from.is_some() {
            self.put_cursor_away();
        }
    }

    #[cold]
    fn put_cursor_away(&mut self) {
        if self.reserve.cursor.is_none() && self.reserve.has(self.ordinal_of_chunk()) {
            self.reserve.cursor = Some(mem::replace(&mut self.cursor, Cursor::empty()));
        }
    }

    /// The whole chunks of this ring that wait for the consumer, or 0 while that does not matter.
    fn backlog(&self) -> u32 {
        // Reading the consumer's word is a cache miss, which only a crowded arena is worth.
        if self.arena.is_roomy() {
            return 0;
        }
        let released = self.word(layout::RING_RELEASED_AT).load_acquire();
        let chunks = self.position.saturating_sub(released) / layout::CHUNK_PAYLOAD_BYTES as u64;
        chunks.min(layout::CHUNKS_MAX.into()) as u32
    }

    fn wake_if_half_used(&self) {
        if self.arena.is_half_used() {
            self.arena.wake_consumer();
        }
    }

    #[inline(always)]
    fn word(&self, at: usize) -> &AtomicU64 {
        &self.entry.as_slice()[at / 8]
    }
}

impl Drop for Producer {
    fn drop(&mut self) {
        if self.generation != fork::generation() {
            // A forked child's copy: the ring is its parent's, who goes on with it.
            return;
        }
        if let Some(recording) = self.recording {
            return recording.end(&self.arena);
        }
        // Release: the consumer that sees CLOSED sees the last tail too.
        self.word(layout::RING_STATE_AT).store_release(state::CLOSED);
    }
}

/// What a ring has of the reserve (`ring.reserve`): chunks for WARN and above, to their last byte.
///
/// Invariant: a record below WARN gets nothing of them while fewer chunks are free than its floor
/// (`Arena::floor`). Once that many are free, the reserve is whole without what the ring holds, and
/// any record may use that.
#[derive(Default)]
struct Reserve {
    /// Ordinal of the first chunk that came out of it. So did all behind that one: a ring gets
    /// others only while the reserve is whole, and then has nothing of it any more.
    from: Option<u64>,
    /// The real cursor while the open chunk is one of them. Meanwhile the producer's own has no
    /// room, as with an open claim: the fast path needs no check, since all records go the slow
    /// way, which looks at the severity.
    cursor: Option<Cursor>,
}

impl Reserve {
    /// Takes a free chunk, to be the ring's one with `ordinal`: out of the reserve only where there
    /// is no other, and only for WARN and above.
    fn take_chunk(
        &mut self,
        arena: &Arena,
        backlog: u32,
        ordinal: u64,
        severity: Severity,
    ) -> Option<u32> {
        if let Some(chunk) = arena.take_chunk(arena.floor(Severity::Info, backlog)) {
            self.from = None;
            return Some(chunk);
        }
        if severity < Severity::Warn {
            return None;
        }
        let chunk = arena.take_chunk(arena.floor(severity, backlog))?;
        self.from.get_or_insert(ordinal);
        Some(chunk)
    }

    /// Whether a record of `severity` may lie in the ring's chunk with `ordinal`.
    fn admits(&mut self, arena: &Arena, backlog: u32, ordinal: u64, severity: Severity) -> bool {
        if arena.pool().free() >= arena.floor(Severity::Info, backlog) {
            self.from = None;
        }
        severity >= Severity::Warn || !self.has(ordinal)
    }

    fn has(&self, ordinal: u64) -> bool {
        self.from.is_some_and(|from| ordinal >= from)
    }
}
