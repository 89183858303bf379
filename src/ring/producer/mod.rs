//! The writing half of a ring. It is used by one thread at a time and never blocks.
//!
//! If a record fits the current chunk, the fast path writes it and publishes it with one release
//! store. Everything else, such as taking a new chunk, is on a slow path.
//!
//! A *claim* lets the caller write a record directly into the ring, within one call or between two.
//!
//! Invariants:
//!
//! * A call either publishes one whole record, or leaves `tail` unchanged and returns the reason.
//! * A ring has at most one open claim, and nothing else is written to it meanwhile. A claim that
//!   is dropped or leaked publishes nothing.

use std::mem;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use crate::primitives::clock::Clock;
use crate::primitives::ids::{RingId, StreamId};
use crate::record::context::Section;
use crate::record::site::{self, SiteId, Values};
use crate::record::{Body, Record, Severity};
use crate::ring::arena::Arena;
use crate::ring::layout;
use crate::ring::layout::{kind, state};
use crate::ring::position::SingleWriterAtomic;
use crate::ring::raw::{Cursor, Mark, Words};
use crate::ring::refusal::Refusal;
use crate::sys::faults::Canary;
use crate::sys::prefetch::LINE_BYTES;
use crate::sys::{faults, fork, prefetch};

mod claim;
mod recording;
mod reserve;
#[cfg(all(test, not(loom)))]
mod tests;

use crate::ring::producer::claim::Claim;
use crate::ring::producer::recording::Recording;
use crate::ring::producer::reserve::Reserve;

/// A chunk counts as nearly full once fewer than this many bytes are left in it. Log calls then
/// prefetch the code and data for moving to the next chunk.
const NEAR_END_BYTES: usize = 1024;
/// How far ahead of the cursor a log call prefetches, unless the chunk is nearly full. This hides
/// the TLB miss of the next page.
const AHEAD_BYTES: usize = 512;
/// How many cache lines of machine code are prefetched before a thread moves to a new chunk. This
/// is about the size of [`Producer::switch_chunk`], which runs too rarely to stay in the cache.
const CODE_LINES: usize = 12;
/// The cache lines of a new chunk that are prefetched: its header and the first records.
const CHUNK_LINES: usize = 4;

/// Writes records to one ring.
///
/// Dropping it closes the ring: the consumer drains what is left, then frees it.
pub struct Producer {
    arena: Arc<Arena>,
    ring: RingId,
    cursor: Cursor,
    /// This ring's entry in the arena's table of rings, which holds its positions, counters and
    /// state.
    entry: Words,
    /// A view of the arena's table of call-site descriptors, in which the fast path checks whether
    /// a call site is already stored. The table can grow beyond this view, so the view is refreshed
    /// when a call site is not found.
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
    /// Whether the ring belongs to one thread, rather than being shared behind a lock. Application
    /// code may write directly only into a ring that is not shared. Running such code under the
    /// shared ring's lock could deadlock.
    is_private_ring: bool,
    pub(super) fast_path: Option<FastPathCache>,
    /// Set if this producer writes to a buffer of the flight recorder instead of a ring.
    recording: Option<Recording>,
}

/// What the fast path of a log call needs to know about the client. It is cached in the thread's
/// producer, so that one thread-local lookup finds it.
pub(super) struct FastPathCache {
    pub(super) client: u64,
    /// One bit for each stream that may use the fast path. A stream's bit is set only after the
    /// thread has logged to it on the slow path, which checks that the stream ID is valid.
    pub(super) streams: u64,
    /// The streams for which a log call may skip the thread's context attributes, one bit each. It
    /// equals `streams`, but is 0 while the thread has an open scope, whose attributes each record
    /// must get. One bit test thus checks both the stream and the absence of a scope.
    pub(super) direct_streams: u64,
    pub(super) clock: Clock,
}
const _: () = assert!(crate::primitives::ids::STREAMS_MAX <= u64::BITS as usize);

/// Ring space reserved for one record between [`Producer::begin`] and [`Producer::finish`].
///
/// The producer's write cursor is moved here, and replaced with one that has no room. Any other
/// record therefore fails the fast path's ordinary check for room, and the slow path refuses it.
struct OpenClaim {
    /// The start of the reserved space, where `finish` writes the ring frame's header.
    start: Mark,
    /// The write cursor, positioned where the application writes the record's message.
    cursor: Cursor,
    head_bytes: usize,
    body_bytes_max: usize,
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

    /// Claims a buffer of the flight recorder for the calling thread, if one is free.
    pub(super) fn claim_buffer(arena: Arc<Arena>) -> Option<Self> {
        let recording = Recording::claim(&arena)?;
        let entry = recording.entry(&arena);
        let mut producer = Self::with_entry(arena, RingId(0), entry, true);
        producer.recording = Some(recording);
        Some(producer)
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
            sites: arena.sites().words(),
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

    /// Returns the ring's write position: the byte offset after the last record, counted through
    /// all of the ring's chunks without wrapping around.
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

    /// Writes and publishes an unformatted record that refers to the call-site descriptor `id`, and
    /// returns `Ok(true)`. The descriptor is first copied to the arena if necessary.
    ///
    /// Returns `Ok(false)` without logging if the descriptor does not fit, or if the record could
    /// be too large once formatted. The caller must then format it and use [`Producer::push`].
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
        let is_added = self.arena.sites().add(id);
        // This or another thread may have extended the table.
        self.sites = self.arena.sites().words();
        is_added
    }

    #[inline(always)]
    fn has_site(&self, id: SiteId) -> bool {
        let head = self.sites.as_slice().get(id.offset() / 8);
        head.is_some_and(|head| head.load_acquire() == id.to_bits())
    }

    /// Writes and publishes a statement on the fast path, as the call-site ID `id` and its
    /// unformatted `values`. `head` holds its severity, stream and timestamp in clock ticks.
    ///
    /// Returns `None` without logging if the slow path, [`Producer::push_site`], is needed, for
    /// example because the arena does not have the call site's descriptor yet.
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

    /// Moves to a new chunk in the common case that most of the arena is free. Otherwise returns
    /// `false` without any change, and the caller must use the slower `pad_and_advance`.
    ///
    /// A thread switches once in a few hundred calls. By then the code and data for it have left
    /// the caches and the TLB, and each miss costs more than a whole call. So the switch is one
    /// short function, and the last calls in a chunk prefetch what it needs.
    ///
    /// Invariant: this takes a chunk only while so many are free that any ring may have one, for a
    /// record of any severity, and the consumer need not be woken. No chunk is taken before it is
    /// needed.
    #[inline(never)]
    fn switch_chunk(&mut self) -> bool {
        let is_plain = self.open.is_none() && self.reserve.from.is_none();
        let Some(chunk) = self.chunk.filter(|_| is_plain) else {
            return is_plain && self.enter_next_block();
        };
        let link = self.arena.chunk_word(chunk, layout::CHUNK_NEXT_AT);
        if link.load_own() != 0 {
            return false;
        }
        let Some(next) = self.arena.take_plentiful_chunk() else { return false };
        let ordinal = self.arena.chunk_word(chunk, layout::CHUNK_ORDINAL_AT).load_own() + 1;
        self.link_chunk(link, next, ordinal);
        self.pad_and_enter(next);
        true
    }

    /// Prefetches the memory that the next log calls will write and, near the end of a chunk, the
    /// code and data of `switch_chunk`.
    #[inline(always)]
    fn prefetch(&self) {
        let (next, remaining) = (self.cursor.as_ptr(), self.cursor.remaining());
        if remaining >= NEAR_END_BYTES {
            return prefetch::for_write(next.wrapping_add(AHEAD_BYTES));
        }
        // Two steps, because the second reads what the first has fetched.
        if remaining < NEAR_END_BYTES / 2
            && let Some(chunk) = self.arena.next_free_chunk()
        {
            (0..CHUNK_LINES)
                .for_each(|at| prefetch::for_write(chunk.wrapping_add(at * LINE_BYTES)));
        }
        let code = Self::switch_chunk as *const u8;
        (0..CODE_LINES).for_each(|at| prefetch::for_read(code.wrapping_add(at * LINE_BYTES)));
        // This address is the header of the current chunk.
        prefetch::for_write(next.wrapping_add(remaining).wrapping_sub(layout::CHUNK_BYTES));
        prefetch::for_write(self.arena.pool());
        prefetch::for_read(&self.arena.description().ring_count);
        prefetch::for_read(&self.open);
        prefetch::for_read(&self.reserve.from);
    }

    #[cold]
    fn advance_outside_reserve(&mut self) -> bool {
        self.open.is_none()
            && self.reserve.from.is_none()
            && self.pad_and_advance(Severity::Info).is_ok()
    }

    /// Claims room for a record of at most `bytes_max` encoded bytes, to be filled in place.
    ///
    /// Fails with `TooLarge` if the record may not fit one chunk or the thread has no private ring.
    /// The caller then formats into a separate buffer.
    pub fn claim_in_place(
        &mut self,
        stream: StreamId,
        severity: Severity,
        bytes_max: usize,
    ) -> Result<Claim<'_>, Refusal> {
        self.make_room_for_claim(stream, severity, bytes_max)?;
        Ok(Claim::new(self, bytes_max))
    }

    fn make_room_for_claim(
        &mut self,
        stream: StreamId,
        severity: Severity,
        bytes_max: usize,
    ) -> Result<(), Refusal> {
        if self.open.is_some() {
            return Err(Refusal::Reentrant);
        }
        if !self.admits(stream, severity) {
            return Err(Refusal::SpoolFull);
        }
        let frame_bytes = layout::FRAME_HEAD_BYTES + layout::aligned(bytes_max);
        let is_too_large =
            bytes_max > self.arena.record_bytes_max() || frame_bytes > layout::CHUNK_PAYLOAD_BYTES;
        // Application code fills a claim, and could deadlock while holding the shared ring's lock.
        if is_too_large || !self.is_private_ring {
            return Err(Refusal::TooLarge);
        }
        if frame_bytes > self.cursor.remaining() {
            self.make_room(severity, frame_bytes).inspect_err(|_| self.close_reserve())?;
        }
        Ok(())
    }

    /// Reserves ring space for `record` plus a message of up to `body_bytes_max` bytes, and returns
    /// the address at which the caller writes the message. Until [`Producer::finish`] is called,
    /// the thread's other records are refused as reentrant.
    pub fn begin(
        &mut self,
        record: &Record<'_, impl Body>,
        body_bytes_max: usize,
    ) -> Result<*mut u8, Refusal> {
        if !record.fits_its_fields() {
            return Err(Refusal::Invalid);
        }
        let head_bytes = record.encoded_bytes();
        let bytes_max = head_bytes.saturating_add(body_bytes_max).min(u32::MAX as usize);
        self.make_room_for_claim(record.stream, record.severity, bytes_max)?;
        let mut cursor = mem::replace(&mut self.cursor, Cursor::empty());
        let start = cursor.mark();
        cursor.skip(layout::FRAME_HEAD_BYTES);
        record.encode(|piece| cursor.put(piece));
        let body = cursor.as_ptr();
        self.open = Some(OpenClaim { start, cursor, head_bytes, body_bytes_max });
        Ok(body)
    }

    /// Completes the record that [`Producer::begin`] has reserved space for. Publishes it with a
    /// message of `body_bytes` bytes, or discards it if that is `None`.
    ///
    /// Fails with `Invalid` if `body` is not the pointer that `begin` returned, or if `body_bytes`
    /// exceeds the reserved space.
    pub fn finish(&mut self, body: *const u8, body_bytes: Option<usize>) -> Result<(), Refusal> {
        let is_valid = |open: &OpenClaim| {
            open.cursor.as_ptr().addr() == body.addr()
                && body_bytes.is_none_or(|bytes| bytes <= open.body_bytes_max)
        };
        let Some(open) = self.open.take_if(|open| is_valid(open)) else {
            return Err(Refusal::Invalid);
        };
        self.cursor = open.cursor;
        self.cursor.rewind(open.start);
        if let Some(body_bytes) = body_bytes {
            let bytes = open.head_bytes + body_bytes;
            self.publish_in_place(bytes);
        }
        self.close_reserve();
        Ok(())
    }

    /// Returns whether the application holds a pointer from `begin` and has not yet called
    /// `finish`.
    pub fn has_open_claim(&self) -> bool {
        self.open.is_some()
    }

    /// Writes the head of a ring frame whose payload of `bytes` is already in place, and publishes
    /// the frame.
    fn publish_in_place(&mut self, bytes: usize) {
        self.cursor.put(&layout::frame_head(kind::WHOLE, bytes).to_le_bytes());
        self.cursor.skip(layout::aligned(bytes));
        self.publish(layout::FRAME_HEAD_BYTES + layout::aligned(bytes));
    }

    /// Arranges for the records in this producer's flight recorder buffer to be delivered when the
    /// producer is dropped. `cause` is the severity of the record that triggers this.
    ///
    /// Returns `false` and does nothing if the buffer is empty, a record is still being written, or
    /// such deliveries have reached their rate limit. FATAL is exempt from the limit, because it
    /// may be the process's last record.
    pub(super) fn dump_on_drop(&mut self, cause: Severity) -> bool {
        let Some(recording) = &mut self.recording else { return false };
        self.open.is_none() && recording.dump_at_end(&self.arena, cause)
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

    /// Returns `false` if a nearly full spool currently makes `stream` refuse records of
    /// `severity`. Always returns `true` if this producer writes to a flight recorder buffer, since
    /// that uses no spool space.
    fn admits(&self, stream: StreamId, severity: Severity) -> bool {
        self.recording.is_some() || self.arena.admits(stream, severity)
    }

    /// Returns the size limit in bytes for an encoded record. In a flight recorder buffer, records
    /// cannot be split, so the limit is at most what one chunk can hold.
    fn record_bytes_max(&self) -> usize {
        let block_bytes = layout::CHUNK_PAYLOAD_BYTES - layout::FRAME_HEAD_BYTES;
        self.arena.record_bytes_max().min(self.recording.map_or(usize::MAX, |_| block_bytes))
    }

    /// Makes room for a ring frame of `frame_bytes`, which must fit one chunk, by moving to a new
    /// chunk if necessary. `severity` decides whether chunks reserved for WARN and above may be
    /// used.
    ///
    /// The caller must call [`Producer::close_reserve`] afterwards, so that less severe records
    /// cannot use such a chunk.
    #[cold]
    fn make_room(&mut self, severity: Severity, frame_bytes: usize) -> Result<(), Refusal> {
        self.open_reserve(severity)?;
        if frame_bytes > self.cursor.remaining() {
            self.pad_and_advance(severity)?;
        }
        Ok(())
    }

    /// Writes a record that spans chunks, whose encoded size is `bytes`. It takes all chunks first,
    /// then writes the parts, and publishes them together.
    ///
    /// The last chunk may be one reserved for WARN and above. The caller must call
    /// [`Producer::close_reserve`] afterwards, to keep less severe records out of it.
    fn push_fragments<B: Body>(
        &mut self,
        record: &Record<'_, B>,
        bytes: usize,
    ) -> Result<(), Refusal> {
        const PART_BYTES: usize = layout::CHUNK_PAYLOAD_BYTES - layout::FRAME_HEAD_BYTES;
        let needed = bytes.div_ceil(PART_BYTES) as u32 + 1;
        let free = self.arena.pool().free();
        if needed.saturating_add(self.arena.floor(record.severity, self.uncommitted_chunks()))
            > free
        {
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

    /// Writes the ring frame header for the next part of a record that spans chunks. `kind` is
    /// `FIRST`, `MIDDLE` or `LAST`, and `rest` is the number of the record's bytes still to be
    /// written. Returns how many of those fit in this part.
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

    /// Frees the unused chunks that are linked after the chunk being written. This undoes a failed
    /// attempt to get all chunks for a large record, because an idle thread must not hold more than
    /// one chunk.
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

    /// Returns the index of the chunk that follows `chunk` in this ring, or of the ring's first
    /// chunk if `chunk` is `None`. Takes and links a free chunk if necessary. Fails with `RingFull`
    /// if none is available for a record of `severity`.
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
        let uncommitted_chunks = self.uncommitted_chunks();
        let found = match (link.load_own() as u32).checked_sub(1) {
            // An existing link may lead to a reserve chunk that was taken for a refused urgent
            // record.
            Some(linked)
                if self.reserve.admits(&self.arena, uncommitted_chunks, ordinal, severity) =>
            {
                return Ok(linked);
            }
            Some(_reserved) => None,
            None => self.reserve.take_chunk(&self.arena, uncommitted_chunks, ordinal, severity),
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

    /// Moves to the next chunk-sized block of this producer's circular flight recorder buffer. That
    /// discards the block's records, which are the buffer's oldest. Returns `false` if this
    /// producer writes to a ring instead.
    #[inline(never)]
    fn enter_next_block(&mut self) -> bool {
        let Some(recording) = self.recording else { return false };
        self.pad();
        self.cursor = recording.enter_block(&self.arena, self.position);
        true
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

    /// Starts writing at the beginning of the chunk with the index `next`, which must already
    /// belong to this ring.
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

    /// Lets a record of `severity` be written to the current chunk, if that chunk is blocked
    /// because it is reserved for WARN and above. Fails with `RingFull` if the record may not use
    /// the chunk.
    ///
    /// The caller must block the chunk again with [`Producer::close_reserve`] afterwards, even if
    /// the record is refused.
    fn open_reserve(&mut self, severity: Severity) -> Result<(), Refusal> {
        if self.reserve.cursor.is_none() {
            return Ok(());
        }
        let (uncommitted_chunks, ordinal) = (self.uncommitted_chunks(), self.ordinal_of_chunk());
        if !self.reserve.admits(&self.arena, uncommitted_chunks, ordinal, severity) {
            self.arena.wake_consumer();
            return Err(Refusal::RingFull);
        }
        if let Some(cursor) = self.reserve.cursor.take() {
            self.cursor = cursor;
        }
        Ok(())
    }

    /// Blocks the fast path from writing to the current chunk, if that chunk is reserved for WARN
    /// and above. The chunk is made to look full, so the next record takes the slow path, which
    /// checks its severity.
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
    /// spool. The number serves only to limit busy rings when free chunks are scarce. At other
    /// times this skips the computation and returns 0.
    fn uncommitted_chunks(&self) -> u32 {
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
