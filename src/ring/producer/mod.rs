//! The writing half of a ring. It is used by one thread at a time and never blocks.
//!
//! If a record fits the current chunk, the fast path writes it and publishes it with one release
//! store. Everything else, such as taking a new chunk, is on a slow path.
//!
//! Invariant: a call either publishes one whole record, or leaves `tail` unchanged and returns the
//! reason.

use std::mem;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use crate::primitives::ids::{RingId, StreamId};
use crate::record::context::Section;
use crate::record::site::{self, SiteId, Values};
use crate::record::{Body, Record, Severity};
use crate::ring::arena::Arena;
use crate::ring::layout;
use crate::ring::layout::{kind, state};
use crate::ring::position::SingleWriterAtomic;
use crate::ring::raw::{Cursor, Words};
use crate::ring::registry::FastPathCache;
use crate::sys::faults::Canary;
use crate::sys::{faults, fork};

mod claim;
mod recording;
mod switch;
#[cfg(all(test, not(loom)))]
mod tests;

use crate::ring::producer::claim::OpenClaim;
use crate::ring::producer::recording::Recording;
use crate::ring::producer::switch::NEAR_END_BYTES;

/// The reason why a record was refused. The arena has a counter for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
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
    /// A length does not fit its field, or the stream is unknown.
    Invalid = 5,
    /// The spool is nearly full, and its remaining space is reserved for more severe records.
    SpoolFull = 6,
    /// The background threads could not be started.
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

/// Writes records to one ring.
///
/// Dropping it closes the ring: the consumer drains what is left, then frees it.
pub struct Producer {
    arena: Arc<Arena>,
    ring: RingId,
    cursor: Cursor,
    /// The ring's entry in the directory.
    entry: Words,
    /// The arena's table of call-site descriptors, as far as it was allocated when this producer
    /// last checked. The fast path looks here to see whether a call site is already stored.
    sites: Words,
    /// The fork generation of the process that claimed the ring. A forked child has another
    /// generation and must not touch the ring.
    generation: u64,
    /// The position in the ring at which the next record is written. It can be ahead of the
    /// position that is published to the consumer, by at most one padding frame or abandoned
    /// reservation.
    position: u64,
    chunk: Option<u32>,
    open: Option<OpenClaim>,
    reserve: Reserve,
    /// Whether the ring belongs to one thread, rather than being shared behind a lock. Only then
    /// may application code write directly into the ring, since it could deadlock while holding
    /// that lock.
    is_private_ring: bool,
    pub(super) fast_path: Option<FastPathCache>,
    /// Set if this producer writes to a buffer of the flight recorder instead of a ring.
    recording: Option<Recording>,
}

impl Producer {
    /// Claims a private ring for the calling thread. Returns `None` if none is available.
    pub fn claim(arena: Arc<Arena>) -> Option<Self> {
        let ring = arena.claim_ring(true)?;
        Some(Self::over(arena, ring, true))
    }

    /// Claims the ring that is shared by threads without a private one. Returns `None` if none is
    /// free.
    pub(super) fn claim_shared(arena: Arc<Arena>) -> Option<Self> {
        let ring = arena.claim_ring(false)?;
        Some(Self::over(arena, ring, false))
    }

    fn over(arena: Arc<Arena>, ring: RingId, is_private_ring: bool) -> Self {
        let entry = arena.memory().words(arena.description().ring_at(ring), layout::RING_BYTES);
        Self::with_entry(arena, ring, entry, is_private_ring)
    }

    fn with_entry(arena: Arc<Arena>, ring: RingId, entry: Words, is_private_ring: bool) -> Self {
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
            is_private_ring,
            fast_path: None,
            recording: None,
        }
    }

    /// Returns whether this process claimed the ring, rather than inheriting it through fork.
    #[inline(always)]
    pub(super) fn is_ours(&self) -> bool {
        fork::is_current(self.generation)
    }

    /// Returns whether the producer's arena is closed, because its client was closed or the arena
    /// was replaced.
    #[inline(always)]
    pub(super) fn is_closed(&self) -> bool {
        self.arena.is_closed()
    }

    /// Returns the position after the last record.
    pub(super) fn position(&self) -> u64 {
        self.position
    }

    /// Returns whether all of the ring's records below `position` are committed to the spool.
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
    /// A plain message takes two memory copies.
    #[inline]
    pub fn push<B: Body>(&mut self, record: &Record<'_, B>) -> Result<(), Refusal> {
        match self.push_at_once(record) {
            true => Ok(()),
            false => self.push_slowly(record, record.encoded_bytes()),
        }
    }

    /// Like [`Producer::push`], for a record that refers to the call-site descriptor `id`. Returns
    /// `Ok(false)` without logging if formatting cannot be deferred; the caller must then format
    /// the record itself.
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

    /// The fast path of [`Producer::push_site`]. `head` holds the record's severity, stream and
    /// timestamp in clock ticks. Returns `None` without logging if the record needs the slow path.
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

    /// The fast path of [`Producer::push`]. Returns false without writing if the record needs the
    /// slow path.
    #[inline(always)]
    pub(super) fn push_at_once<B: Body>(&mut self, record: &Record<'_, B>) -> bool {
        let bytes = record.encoded_bytes();
        let frame_bytes = layout::FRAME_HEAD_BYTES + layout::aligned(bytes);
        // The limit is 0 while the spool is nearly full, so one load checks both size and
        // admission.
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

    /// Moves to a new chunk to make room for a ring frame of `frame_bytes`. Returns `false` without
    /// any change if the frame is larger than a chunk, or if no chunk is available outside the
    /// reserve for WARN and above.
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

    /// Increments this ring's refusal counter for `reason`, and returns `reason` for the caller to
    /// pass on.
    #[cold]
    pub fn count_refused(&mut self, reason: Refusal) -> Refusal {
        let word = self.word(layout::RING_REFUSED_AT + reason as usize * 8);
        word.store_release(word.load_own() + 1);
        reason
    }

    /// Decides the result of a log call that published its record and then found an arena closed.
    /// Returns `Closed` if the client was closed, and `Ok` if the arena was only replaced by
    /// another.
    #[cold]
    pub(super) fn result_after_close(&mut self) -> Result<(), Refusal> {
        // If the arena was replaced, the record is treated like the earlier ones in it. Refusing it
        // could make the caller log a duplicate.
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

    /// Ensures that a ring frame of `frame_bytes`, at most one chunk, fits at the cursor. The
    /// caller must call [`Producer::close_reserve`] afterwards.
    #[cold]
    fn make_room(&mut self, severity: Severity, frame_bytes: usize) -> Result<(), Refusal> {
        self.open_reserve(severity)?;
        if frame_bytes > self.cursor.remaining() {
            self.pad_and_advance(severity)?;
        }
        Ok(())
    }

    /// Writes a record that spans chunks. It takes all chunks first, then writes the parts, and
    /// publishes them together. The caller must call [`Producer::close_reserve`] afterwards.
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
        // The first part needs room for its head and some payload.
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

    /// Writes the frame head for the next part of a record that spans chunks. Returns the part's
    /// size: the rest of the chunk or of the record, whichever is less.
    fn begin_part(&mut self, kind: u32, rest: usize) -> usize {
        let room = self.cursor.remaining() - layout::FRAME_HEAD_BYTES;
        let part = rest.min(room);
        self.cursor.put(&layout::frame_head(kind, part).to_le_bytes());
        part
    }

    /// Links as many chunks after the current one as a record of `bytes` will need.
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

    /// Frees the chunks linked after the current one, when too few were available for a record. An
    /// idle thread must not hold more than one chunk.
    fn unlink_ahead(&self) {
        let Some(chunk) = self.chunk else { return };
        let link = self.arena.chunk_word(chunk, layout::CHUNK_NEXT_AT);
        let mut next = link.load_own();
        // The link is cleared first, or it could lead to a chunk that another ring has taken.
        link.store_release(0);
        while let Some(chunk) = next.checked_sub(1) {
            next = self.arena.chunk_word(chunk as u32, layout::CHUNK_NEXT_AT).load_own();
            self.arena.pool().give(chunk as u32);
        }
    }

    /// Returns the chunk after `chunk`, taking and linking a new one if necessary.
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
            // An existing link may lead to a reserve chunk that was taken for a refused urgent
            // record.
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
        // The link is stored last, so that a reader that follows it sees a complete chunk header.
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

    /// Moves to the next chunk, which `link_ahead` has already linked. If the arena's file was
    /// truncated, the link reads as zero. The data is then lost anyway, so the current chunk is
    /// reused.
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

    /// Makes the current chunk writable again if [`Producer::close_reserve`] has blocked it because
    /// it is reserved for WARN and above. Fails with `RingFull` if a record of `severity` may not
    /// use it.
    ///
    /// The caller must call [`Producer::close_reserve`] afterwards, even if the record is refused.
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

    /// Replaces the cursor with an empty one if the current chunk is reserved for WARN and above.
    /// The next record then takes the slow path, which checks its severity.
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

    /// Returns how many chunks this ring has filled with records that are not yet committed to the
    /// spool. Returns 0 without checking while so many chunks are free that the number does not
    /// matter.
    fn backlog(&self) -> u32 {
        // Reading the consumer's word costs a cache miss, so it is avoided unless chunks are
        // scarce.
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
            // This is a forked child's copy, and the parent still uses the ring.
            return;
        }
        if let Some(recording) = self.recording {
            return recording.end(&self.arena);
        }
        // Release: the consumer that sees CLOSED sees the last tail too.
        self.word(layout::RING_STATE_AT).store_release(state::CLOSED);
    }
}

/// Tracks which of a ring's chunks came from the reserve, the share of the arena (`ring.reserve`)
/// that is set aside for WARN and above.
///
/// Invariant: a record below WARN cannot use these chunks until as many chunks are free as
/// `Arena::floor` requires for such a record. The reserve is then full again, and they become
/// ordinary chunks.
#[derive(Default)]
struct Reserve {
    /// The sequence number, within the ring, of the first chunk that was taken from the reserve, or
    /// `None` if there is none.
    ///
    /// All later chunks of the ring are from the reserve too, because taking an ordinary chunk
    /// resets this field.
    from: Option<u64>,
    /// Holds the producer's write cursor while its current chunk is reserved for WARN and above.
    /// The producer has an empty cursor meanwhile, so every record takes the slow path, which
    /// checks its severity.
    cursor: Option<Cursor>,
}

impl Reserve {
    /// Takes a free chunk, which gets the sequence number `ordinal` in the ring, and returns its
    /// index. The chunks reserved for WARN and above are used only for such records, and only as a
    /// last resort. `backlog` is the ring's number of uncommitted chunks.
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

    /// Returns whether a record of `severity` may be written to the ring's chunk with the sequence
    /// number `ordinal`. A record below WARN may use a chunk from the reserve only once enough
    /// chunks are free again. `backlog` is the ring's number of uncommitted chunks.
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
