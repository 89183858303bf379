//! The consumer's half of all rings: copies records out, and frees their space once committed.
//!
//! Each destination has its own read positions. Space is freed when all of them have committed it.
//!
//! [`Consumer::adopt`] reads the arena of a dead process. Nothing there is trusted: a broken chain
//! is skipped to the ring's tail and counted as damage.
//!
//! An arena whose file was truncated or removed is replaced. After a removal the mapping is still
//! intact, and log calls in progress may publish there, so it is drained before its replacement.

use std::mem;
use std::sync::Arc;

use crate::primitives::ids::{RingId, SourceId, SourcePosition};
use crate::ring::arena::{Arena, DestinationInfo};
use crate::ring::layout;
use crate::ring::layout::{kind, state};
use crate::ring::position::SingleWriterAtomic;
use crate::ring::recorder::{Dumps, Trails};
pub use crate::ring::slice::Limits;
use crate::ring::slice::{Damaged, Next, Slice};

const PAYLOAD: u64 = layout::CHUNK_PAYLOAD_BYTES as u64;
/// The number of bytes that are drained from one ring before the consumer moves on to the next.
const TURN_BYTES: usize = 256 * 1024;
/// The free memory of a replaced arena is returned to the system after this many consecutive drains
/// have found no record in it. That takes longer than any log call that could still be writing
/// there.
const IDLE_POLLS: u32 = 1_000;

/// How far one ring was read.
#[derive(Clone, Copy, Debug, Default)]
struct ReadState {
    position: u64,
    /// The chunk that was read last, as its index in the arena and its sequence number within the
    /// ring. It is `None` if the search must start from the ring's oldest chunk.
    chunk: Option<(u32, u64)>,
    /// The read position that was last added to a slice, to be committed to the spool with it. A
    /// new position is added only once reading has advanced beyond this one.
    sealed: u64,
}

/// A count of one ring's records that are published but not yet drained.
///
/// The statistics must account for every accepted record, including those that a full spool keeps
/// waiting in the ring. Counting resumes where it stopped, so each ring frame is visited once.
#[derive(Clone, Copy, Debug, Default)]
struct BacklogCount {
    /// The ring's read position when counting began. The count restarts once that position changes.
    from: u64,
    /// The position and chunk of the first ring frame that has not been counted in `records` yet.
    next: ReadState,
    records: u64,
}

/// An arena that was replaced after its file was deleted. It is still drained, because log calls
/// that were in progress may publish records to it.
struct ReplacedArena {
    consumer: Consumer,
    idle_polls: u32,
}

/// How far one destination has read each ring and each flight recorder buffer.
#[derive(Clone, Default)]
struct Reader {
    reads: Vec<ReadState>,
    /// For each ring, the cached count of records that are published but not yet read.
    ahead: Vec<BacklogCount>,
    /// The ring that is drained first next time.
    turn: u32,
    /// How far each ring had been written at the last [`Consumer::mark`]. A flush waits until the
    /// rings are read up to these positions.
    mark: Vec<u64>,
    dumps: Dumps,
}

/// Reads the records from all rings of an arena, and frees their space once they are committed to
/// the spool.
///
/// Each destination has its own read positions. The methods act for the destination that was last
/// passed to `select`.
pub struct Consumer {
    arena: Arc<Arena>,
    destination: usize,
    /// How far each ring has been read for the selected destination, whose index is `destination`.
    reader: Reader,
    /// The saved read positions of the destinations that are not selected, by destination index.
    /// The selected destination's element is a placeholder.
    others: Vec<Reader>,
    /// Whether the arena belongs to this process, rather than being recovered.
    ///
    /// A live consumer resumes draining at the ring where it stopped, for fairness. Recovery always
    /// starts at the first ring, so the order of records depends only on the read positions. If
    /// recovery is interrupted and repeated, each record then gets the same number again.
    is_live: bool,
    /// Replaced arenas that calls in progress may still write to.
    replaced: Vec<ReplacedArena>,
    /// The highest byte position read from any flight recorder buffer of an arena that has since
    /// been replaced. The buffers of the new arena start at this position instead of 0, so that
    /// recovery does not mistake their records for ones that are already committed.
    recorder_start: u64,
    /// A copy of the chunk whose records are being joined with their context.
    chunk_copy: Vec<u8>,
    trails: Trails,
}

impl Consumer {
    /// Creates the consumer of this process's own arena. There must be only one.
    pub fn new(arena: Arc<Arena>) -> Self {
        let (reader, others) =
            (Reader::default(), vec![Reader::default(); arena.destination_infos().len()]);
        Self {
            arena,
            destination: 0,
            reader,
            others,
            is_live: true,
            replaced: Vec::new(),
            recorder_start: 0,
            chunk_copy: Vec::new(),
            trails: Trails::default(),
        }
    }

    /// Creates a consumer that recovers a dead process's arena. `committed` holds the ring
    /// positions that the process had committed to its spool.
    ///
    /// Records below these positions are skipped, even if the process died before it freed their
    /// ring space. Reading them again would duplicate them.
    pub fn adopt(arena: Arc<Arena>, committed: &[SourcePosition]) -> Self {
        Self::adopt_for(arena, 0, committed)
    }

    /// Creates a consumer that recovers a dead process's arena for the destination with the index
    /// `destination`. It skips the records below `committed`, the positions that the process had
    /// committed to that destination's spool.
    pub(crate) fn adopt_for(
        arena: Arc<Arena>,
        destination: usize,
        committed: &[SourcePosition],
    ) -> Self {
        let mut consumer = Self { destination, is_live: false, ..Self::new(arena.clone()) };
        consumer.grow();
        consumer.reader.dumps = Dumps::adopt(arena.recorder(), destination, committed);
        for (ring, read) in (0..).map(RingId).zip(&mut consumer.reader.reads) {
            read.position = arena.ring_word(ring, layout::RING_RELEASED_AT).load_acquire();
            if arena.is_shared() {
                let own = arena.progress(destination).committed(ring);
                read.position = read.position.max(own.load_acquire());
            }
            read.sealed = read.position;
        }
        for (ring, position) in SourcePosition::of_source(committed, SourceId::RINGS) {
            if let Some(read) = consumer.reader.reads.get_mut(ring as usize) {
                read.position = read.position.max(position);
            }
        }
        consumer
    }

    /// Selects the destination for which subsequent calls read and release records.
    pub(crate) fn select(&mut self, destination: usize) {
        mem::swap(&mut self.reader, &mut self.others[self.destination]);
        mem::swap(&mut self.reader, &mut self.others[destination]);
        self.destination = destination;
        self.replaced.iter_mut().for_each(|replaced| replaced.consumer.select(destination));
    }

    fn readers(&mut self) -> impl Iterator<Item = &mut Reader> {
        std::iter::once(&mut self.reader).chain(&mut self.others)
    }

    /// Returns the settings of the destination for which records are being read. Its level decides
    /// which records it gets. Returns `None` if the arena has only one destination, which gets
    /// every record.
    fn filter(&self) -> Option<&DestinationInfo> {
        self.arena.destination_infos().get(self.destination).filter(|_| self.arena.is_shared())
    }

    /// Returns the arena that is being read.
    pub fn arena(&self) -> &Arc<Arena> {
        &self.arena
    }

    /// Appends published records to `slice` up to `limits`. Returns true if more are waiting.
    pub fn drain(&mut self, slice: &mut Slice, limits: Limits) -> bool {
        self.ship_trails(false);
        // Replaced arenas are drained first, and this one only up to its current tails, so that
        // each thread's records stay in order.
        let tails = (!self.replaced.is_empty()).then(|| self.tails());
        // Flight recorder buffers are drained before the rings, so that a backlog does not delay
        // their reuse by threads.
        self.replaced.iter_mut().any(|replaced| replaced.drain(slice, limits))
            || self.reader.dumps.drain(self.arena.recorder(), self.destination, slice, limits)
            || self.drain_below(slice, limits, tails.as_deref())
    }

    /// Copies the flight recorder's records of failed requests to a ring.
    fn ship_trails(&mut self, is_flush: bool) {
        let readers = || std::iter::once(&self.reader).chain(&self.others);
        let dumped = |buffer| readers().map(|reader| reader.dumps.end(buffer)).max().unwrap_or(0);
        if self.is_live && !self.arena.is_lost() {
            self.trails.ship(&self.arena, is_flush, &dumped);
        }
    }

    /// Appends published records from the rings of `self.arena` to `slice`, up to `limits`. Returns
    /// `true` if more are waiting. If `tails` is given, it holds for each ring the position at
    /// which to stop reading.
    fn drain_below(&mut self, slice: &mut Slice, limits: Limits, tails: Option<&[u64]>) -> bool {
        self.grow();
        let rings = self.reader.reads.len() as u32;
        // Skipped bytes count against the limit, which bounds the work if the filter keeps the
        // slice from filling.
        let mut skipped_bytes = 0;
        loop {
            let mut more = false;
            let mut progress = false;
            for step in 0..rings {
                let ring = RingId((self.reader.turn + step) % rings);
                let before = self.reader.reads[ring.0 as usize].position;
                let tail = self.arena.ring_word(ring, layout::RING_TAIL_AT).load_acquire();
                let tail = tail.min(bound_of(ring, tails));
                if tail <= before {
                    continue;
                }
                let bytes = slice.bytes().max(skipped_bytes);
                if bytes >= limits.bytes || slice.records >= limits.records {
                    if self.is_live {
                        self.reader.turn = ring.0;
                    }
                    return true;
                }
                let room = Limits {
                    bytes: limits.bytes.min(slice.bytes() + TURN_BYTES),
                    records: limits.records,
                };
                let known = slice.begin_run(Some(ring));
                let mut drained = self.drain_ring(ring, tail, slice, room);
                if self.arena.is_lost() {
                    // The file was truncated, so the copy may contain zeros instead of records.
                    slice.truncate(known);
                    drained = Err(Damaged);
                }
                if let Some(destination_info) = self.filter() {
                    let copied_bytes = slice.bytes();
                    slice.select(known, destination_info);
                    skipped_bytes += copied_bytes - slice.bytes();
                }
                if drained.is_err() {
                    let at = self.reader.reads[ring.0 as usize].position;
                    slice.damaged_bytes += tail - at;
                    self.reader.reads[ring.0 as usize].position = tail;
                }
                let after = self.reader.reads[ring.0 as usize].position;
                progress |= after > before;
                more |= after < tail;
            }
            if !more || !progress {
                return more;
            }
        }
    }

    /// Adds to `slice` the read position of each ring that has advanced since the last call. The
    /// positions are committed to the spool together with the slice's records, so that recovery
    /// knows where to resume.
    pub fn seal(&mut self, slice: &mut Slice) {
        self.reader.dumps.seal(slice);
        for (index, read) in self.reader.reads.iter_mut().enumerate() {
            if read.position > read.sealed {
                read.sealed = read.position;
                let ring = RingId(index as u32);
                slice.note(SourcePosition::of_ring(ring, read.position));
            }
        }
    }

    /// Releases the ring space of all records read so far, without waiting for a spool commit.
    pub(crate) fn release_read(&mut self) {
        let mut read = Slice::default();
        self.seal(&mut read);
        self.release(read.positions());
    }

    /// Notes that the current destination has committed the records below `positions` to its spool.
    /// Frees the ring chunks whose records every destination has committed.
    pub fn release(&mut self, positions: &[SourcePosition]) {
        self.arena.recorder().release(self.destination, positions);
        for (ring, mut position) in SourcePosition::of_source(positions, SourceId::RINGS) {
            let ring = RingId(ring);
            if self.arena.is_shared() {
                let own = self.arena.progress(self.destination).committed(ring);
                own.store_release(own.load_own().max(position));
                if !self.is_live {
                    // Other processes may be recovering the other destinations.
                    continue;
                }
                let all = self.arena.all_progress().map(|it| it.committed(ring).load_own());
                position = all.min().unwrap_or(0);
            }
            let released = self.arena.ring_word(ring, layout::RING_RELEASED_AT);
            // A lower position belongs to an arena that was replaced.
            if position > released.load_own() {
                released.store_release(position);
                self.free_chunks_below(ring, position);
            }
        }
    }

    /// Frees the rings of exited threads whose records are all released.
    ///
    /// Call this even if nothing was committed. A thread can exit after the last commit, and other
    /// threads may be unable to log until its ring is freed.
    pub fn reclaim_closed(&mut self) {
        self.arena.recorder().reclaim();
        for index in 0..self.reader.reads.len() {
            let ring = RingId(index as u32);
            let entry = self.arena.ring_word(ring, layout::RING_STATE_AT);
            if entry.load_acquire() != state::CLOSED {
                continue;
            }
            let tail = self.arena.ring_word(ring, layout::RING_TAIL_AT).load_acquire();
            let released = self.arena.ring_word(ring, layout::RING_RELEASED_AT).load_own();
            // If the file was truncated, both words may read as zero, and the ring would restart
            // below the positions in the spool.
            if tail == released && !self.arena.is_lost() {
                self.free_ring(ring, tail);
            }
        }
    }

    /// Remembers how far each ring has been written. [`Consumer::has_reached_mark`] then tells when
    /// all records up to that point have been drained, which a flush waits for.
    pub fn mark(&mut self) {
        self.ship_trails(true);
        self.reader.mark = self.tails();
        self.reader.dumps.mark(self.arena.recorder());
        self.replaced.iter_mut().for_each(ReplacedArena::mark);
    }

    /// Returns whether a flush can stop waiting for the rings. A flush first calls `mark` to note
    /// how far they are written. This is `true` once all records up to there have been read or
    /// lost.
    pub fn has_reached_mark(&self) -> bool {
        let mut marked = self.reader.reads.iter().zip(&self.reader.mark);
        (self.arena.is_lost() || marked.all(|(read, tail)| read.position >= *tail))
            && self.reader.dumps.has_reached_mark()
            && self.replaced.iter().all(ReplacedArena::has_reached_mark)
    }

    /// Whether every published record was drained.
    pub fn is_drained(&mut self) -> bool {
        self.mark();
        self.has_reached_mark()
    }

    /// Counts the records that are published but not yet drained. In a corrupt ring, counting stops
    /// at the damage.
    pub fn waiting_records(&mut self) -> u64 {
        self.grow();
        self.reader.ahead.resize(self.reader.reads.len(), BacklogCount::default());
        let mut waiting = 0;
        for index in 0..self.reader.reads.len() {
            let (read, mut ahead) = (self.reader.reads[index], self.reader.ahead[index]);
            // With no records counted, the ring may have been freed and reused, so the count
            // restarts.
            if ahead.from != read.position || ahead.records == 0 {
                ahead = BacklogCount { from: read.position, next: read, records: 0 };
            }
            // Damage only ends the count here. It is reported when the ring is drained.
            let _ends_there = self.count_backlog(RingId(index as u32), &mut ahead);
            self.reader.ahead[index] = ahead;
            waiting += ahead.records;
        }
        waiting
    }

    /// Switches to the empty arena `next` after the current arena's content was lost.
    pub fn replace_lost_arena(&mut self, next: Arena) {
        let mut starts = vec![ReadState::default(); self.reader.reads.len()];
        for reader in self.readers() {
            for (start, read) in starts.iter_mut().zip(&reader.reads) {
                let position = read.position.next_multiple_of(PAYLOAD).max(start.position);
                *start = ReadState { position, chunk: None, sealed: position };
            }
        }
        let dumped = self.readers().map(|reader| reader.dumps.position_max()).max();
        self.recorder_start = self.recorder_start.max(dumped.unwrap_or(0));
        next.recorder().succeed(self.arena.recorder(), self.recorder_start);
        for reader in self.readers() {
            *reader = Reader { reads: starts.clone(), ..Reader::default() };
        }
        self.trails = Trails::default();
        self.arena = self.arena.replace(next, starts.iter().map(|start| start.position));
    }

    /// Switches to the empty arena `next` after the current arena's file was deleted.
    ///
    /// The old mapping is still intact and log calls in progress may write to it, so every drain
    /// empties it before reading from `next`.
    pub fn replace_unlinked_arena(&mut self, next: Arena) {
        self.grow();
        // The next drain releases everything already read, and the record numbers are reset. If the
        // file was only moved and is recovered later, it then yields no duplicates or false losses.
        let (destination, reader, others) =
            (self.destination, self.reader.clone(), self.others.clone());
        let mut consumer = Self { destination, reader, others, ..Self::new(self.arena.clone()) };
        consumer.readers().flat_map(|reader| &mut reader.reads).for_each(|read| read.sealed = 0);
        self.arena.all_progress().for_each(|progress| progress.store_next_record(0));
        next.copy_refusal_counts(&self.arena);
        self.replace_lost_arena(next);
        self.replaced.push(ReplacedArena { consumer, idle_polls: 0 });
    }

    fn tails(&mut self) -> Vec<u64> {
        self.grow();
        let tail = |ring| self.arena.ring_word(RingId(ring), layout::RING_TAIL_AT).load_acquire();
        (0..self.reader.reads.len() as u32).map(tail).collect()
    }

    fn grow(&mut self) {
        let rings = self.arena.rings_used() as usize;
        self.readers().for_each(|reader| reader.reads.resize(rings, ReadState::default()));
    }

    /// Copies one ring's frames to `slice`, from the read position until `tail` or `limits` is
    /// reached.
    fn drain_ring(
        &mut self,
        ring: RingId,
        tail: u64,
        slice: &mut Slice,
        limits: Limits,
    ) -> Result<(), Damaged> {
        while self.reader.reads[ring.0 as usize].position < tail
            && slice.bytes() < limits.bytes
            && slice.records < limits.records
        {
            let position = self.reader.reads[ring.0 as usize].position;
            let chunk = self.chunk_of(ring, position)?;
            let offset = (position % PAYLOAD) as usize;
            let run = (tail - position).min(PAYLOAD - offset as u64) as usize;
            let start = slice.bytes.len();
            let payload_at = self.arena.description().chunk_at(chunk) + layout::CHUNK_HEADER_BYTES;
            self.arena.memory().read(payload_at + offset, run, &mut slice.bytes);
            let mut walked = slice.walk(start, limits)?;
            self.reader.reads[ring.0 as usize].position += walked.consumed as u64;
            if walked.next == Next::Context {
                // The context may lie below the read position. Its chunk is not freed before the
                // records that refer to it.
                self.chunk_copy.clear();
                self.arena.memory().read(payload_at, offset + run, &mut self.chunk_copy);
                let from = offset + walked.consumed;
                walked = slice.push_in_context(&self.chunk_copy, from, &[], limits)?;
                self.reader.reads[ring.0 as usize].position += walked.consumed as u64;
            }
            if walked.next == Next::Fragments {
                self.drain_fragments(ring, tail, slice)?;
            }
        }
        Ok(())
    }

    /// Joins the parts of a record that spans chunks, and appends them to `slice` as one ring
    /// frame. `tail` is the end of the ring's published data. A record that continues beyond it is
    /// `Damaged`.
    fn drain_fragments(
        &mut self,
        ring: RingId,
        tail: u64,
        slice: &mut Slice,
    ) -> Result<(), Damaged> {
        let start = slice.bytes.len();
        let joined = self.join_fragments(ring, tail, slice);
        let bytes =
            slice.bytes.len() - start - layout::FRAME_HEAD_BYTES.min(slice.bytes.len() - start);
        if joined.is_err() {
            slice.bytes.truncate(start);
            return Err(Damaged);
        }
        let head = layout::frame_head(kind::WHOLE, bytes).to_le_bytes();
        slice.bytes[start..start + layout::FRAME_HEAD_BYTES].copy_from_slice(&head);
        let padded = start + layout::FRAME_HEAD_BYTES + layout::aligned(bytes);
        slice.bytes.resize(padded, 0);
        slice.count_record(start);
        Ok(())
    }

    fn join_fragments(
        &mut self,
        ring: RingId,
        tail: u64,
        slice: &mut Slice,
    ) -> Result<(), Damaged> {
        let mut expected_first = true;
        slice.bytes.extend_from_slice(&[0; layout::FRAME_HEAD_BYTES]);
        let start = slice.bytes.len();
        loop {
            let position = self.reader.reads[ring.0 as usize].position;
            if position >= tail {
                return Err(Damaged);
            }
            let chunk = self.chunk_of(ring, position)?;
            let offset = (position % PAYLOAD) as usize;
            let at = self.arena.description().chunk_at(chunk) + layout::CHUNK_HEADER_BYTES + offset;
            let (part, bytes) = layout::frame_parts(self.arena.memory().word(at).load_acquire());
            let room = layout::CHUNK_PAYLOAD_BYTES - offset - layout::FRAME_HEAD_BYTES;
            let frame = (layout::FRAME_HEAD_BYTES + layout::aligned(bytes)) as u64;
            let fits = bytes <= room
                && slice.bytes.len() - start + bytes <= self.arena.bytes()
                && frame <= tail - position;
            let in_order = (part == kind::FIRST) == expected_first
                && matches!(part, kind::FIRST | kind::MIDDLE | kind::LAST);
            if !fits || !in_order {
                return Err(Damaged);
            }
            self.arena.memory().read(at + layout::FRAME_HEAD_BYTES, bytes, &mut slice.bytes);
            self.reader.reads[ring.0 as usize].position += frame;
            if part == kind::LAST {
                return Ok(());
            }
            expected_first = false;
        }
    }

    /// Returns the index of the chunk that holds `position`, by following the ring's links from the
    /// chunk that was read last.
    fn chunk_of(&mut self, ring: RingId, position: u64) -> Result<u32, Damaged> {
        let known = self.reader.reads[ring.0 as usize].chunk;
        let found = self.find_chunk(ring, known, position)?;
        self.reader.reads[ring.0 as usize].chunk = Some(found);
        Ok(found.0)
    }

    /// Finds the chunk of `ring` that holds `position`. Returns the chunk's index in the arena and
    /// its sequence number within the ring.
    ///
    /// The search follows the links from `known`, an earlier chunk given as the same kind of pair,
    /// or from the ring's oldest chunk if that is `None`.
    fn find_chunk(
        &self,
        ring: RingId,
        known: Option<(u32, u64)>,
        position: u64,
    ) -> Result<(u32, u64), Damaged> {
        if !position.is_multiple_of(layout::FRAME_ALIGN as u64) {
            return Err(Damaged);
        }
        let ordinal = position / PAYLOAD;
        let mut found = match known {
            Some(found) => found,
            None => self.first_chunk(ring)?,
        };
        // Bounded: each step needs the next ordinal, and there are `chunk_count` chunks at most.
        for _ in 0..=self.arena.description().chunk_count {
            if found.1 == ordinal {
                return Ok(found);
            }
            found = self.chunk_after(ring, found)?;
        }
        Err(Damaged)
    }

    /// Finds the ring's oldest chunk that has not been freed. Returns the chunk's index in the
    /// arena and its sequence number within the ring.
    fn first_chunk(&self, ring: RingId) -> Result<(u32, u64), Damaged> {
        let head = self.arena.ring_word(ring, layout::RING_HEAD_CHUNK_AT).load_own();
        let first = self.arena.ring_word(ring, layout::RING_FIRST_CHUNK_AT);
        self.checked_chunk(ring, if head == 0 { first.load_acquire() } else { head })
    }

    /// Returns the index and sequence number of the chunk that follows `chunk` in the ring. Its
    /// sequence number must be `ordinal + 1`, which rules out cycles in a corrupt arena.
    fn chunk_after(
        &self,
        ring: RingId,
        (chunk, ordinal): (u32, u64),
    ) -> Result<(u32, u64), Damaged> {
        let next = self.arena.chunk_word(chunk, layout::CHUNK_NEXT_AT).load_acquire();
        let behind = self.checked_chunk(ring, next)?;
        if ordinal.checked_add(1) == Some(behind.1) { Ok(behind) } else { Err(Damaged) }
    }

    /// Checks that `link`, a chunk index plus 1, refers to a chunk that `ring` owns. Returns the
    /// chunk's index and its sequence number within the ring.
    fn checked_chunk(&self, ring: RingId, link: u64) -> Result<(u32, u64), Damaged> {
        let index =
            link.checked_sub(1).and_then(|index| u32::try_from(index).ok()).ok_or(Damaged)?;
        if index >= self.arena.description().chunk_count {
            return Err(Damaged);
        }
        let owner = self.arena.chunk_word(index, layout::CHUNK_RING_AT).load_acquire();
        let ordinal = self.arena.chunk_word(index, layout::CHUNK_ORDINAL_AT).load_acquire();
        if owner == u64::from(ring.0) { Ok((index, ordinal)) } else { Err(Damaged) }
    }

    fn count_backlog(&self, ring: RingId, ahead: &mut BacklogCount) -> Result<(), Damaged> {
        let tail = self.arena.ring_word(ring, layout::RING_TAIL_AT).load_acquire();
        while ahead.next.position < tail {
            let position = ahead.next.position;
            let (chunk, ordinal) = self.find_chunk(ring, ahead.next.chunk, position)?;
            ahead.next.chunk = Some((chunk, ordinal));
            let offset = (position % PAYLOAD) as usize;
            let at = self.arena.description().chunk_at(chunk) + layout::CHUNK_HEADER_BYTES + offset;
            let (part, bytes) = layout::frame_parts(self.arena.memory().word(at).load_acquire());
            let frame = (layout::FRAME_HEAD_BYTES + layout::aligned(bytes)) as u64;
            if frame > PAYLOAD - offset as u64 {
                return Err(Damaged);
            }
            let is_in_context = kind::context_offset(part).is_some();
            match if is_in_context { kind::WHOLE } else { part } {
                kind::WHOLE | kind::FIRST => {
                    let head = self.arena.memory().word(at + layout::FRAME_HEAD_BYTES);
                    let is_selected = |destination_info: &DestinationInfo| {
                        destination_info.selects(head.load_own().to_le())
                    };
                    ahead.records += u64::from(bytes == 0 || self.filter().is_none_or(is_selected));
                }
                kind::MIDDLE | kind::LAST | kind::PAD | kind::CONTEXT => {}
                _damaged => return Err(Damaged),
            }
            ahead.next.position += frame;
        }
        Ok(())
    }

    /// Frees the chunks that lie entirely below `position`, except for the writer's current one.
    fn free_chunks_below(&mut self, ring: RingId, position: u64) {
        let Ok(mut first) = self.first_chunk(ring) else { return };
        let store_head = |arena: &Arena, chunk: u32| {
            arena.ring_word(ring, layout::RING_HEAD_CHUNK_AT).store_release(u64::from(chunk) + 1);
        };
        store_head(&self.arena, first.0);
        // A link does not prove that the writer has left a chunk, since it may link ahead. Nor
        // does a position at the chunk's very end. Only a position inside a later chunk does.
        while position.div_ceil(PAYLOAD) > first.1.saturating_add(1)
            && let Ok(next) = self.chunk_after(ring, first)
        {
            for read in self.readers().filter_map(|it| it.reads.get_mut(ring.0 as usize)) {
                read.chunk.take_if(|chunk| *chunk == first);
            }
            store_head(&self.arena, next.0);
            self.arena.pool().give(first.0);
            first = next;
        }
    }

    /// Frees all chunks of a closed, empty ring, and then marks the ring as free for another
    /// thread.
    ///
    /// `tail` is the position after the ring's last record. The next thread starts at that
    /// position, rounded up to a chunk boundary.
    fn free_ring(&mut self, ring: RingId, tail: u64) {
        let word = |at| self.arena.ring_word(ring, at);
        let mut first = self.first_chunk(ring);
        while let Ok(chunk) = first {
            first = self.chunk_after(ring, chunk);
            self.arena.pool().give(chunk.0);
        }
        let position = tail.next_multiple_of(PAYLOAD);
        word(layout::RING_HEAD_CHUNK_AT).store_release(0);
        word(layout::RING_FIRST_CHUNK_AT).store_release(0);
        // `released` is stored first, because recovery treats a tail below it as an empty ring.
        word(layout::RING_RELEASED_AT).store_release(position);
        word(layout::RING_TAIL_AT).store_release(position);
        // This comes last, because a thread may obtain the entry immediately.
        word(layout::RING_STATE_AT).store_release(state::FREE);
        self.arena.on_ring_freed();
        for read in self.readers().filter_map(|it| it.reads.get_mut(ring.0 as usize)) {
            *read = ReadState { position, chunk: None, sealed: position };
        }
    }
}

impl ReplacedArena {
    /// Appends published records to `slice` up to `limits`. Returns true if more are waiting.
    fn drain(&mut self, slice: &mut Slice, limits: Limits) -> bool {
        let before = slice.records();
        let more = self.consumer.drain(slice, limits);
        // A replaced arena is never recovered, so its space is released without waiting for a
        // commit.
        self.consumer.release_read();
        self.consumer.reclaim_closed();
        self.idle_polls =
            if slice.records() > before { 0 } else { IDLE_POLLS.min(self.idle_polls + 1) };
        if self.idle_polls == IDLE_POLLS {
            self.consumer.arena.allocator().cool_down(0);
        }
        more
    }

    fn mark(&mut self) {
        self.consumer.mark();
    }

    fn has_reached_mark(&self) -> bool {
        self.consumer.has_reached_mark()
    }
}

/// Returns the position at which reading `ring` must stop. `tails` holds that position for each
/// ring, or is `None` for no limit. A ring that was first used after `tails` was collected gets 0,
/// so it is not read at all.
fn bound_of(ring: RingId, tails: Option<&[u64]>) -> u64 {
    tails.map_or(u64::MAX, |tails| tails.get(ring.0 as usize).copied().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::primitives::ids::{InstanceId, StreamId};
    use crate::record::{Record, Severity};
    use crate::ring::{Options, Refusal, RingWriter};
    use crate::sys::mapping::Mapping;

    fn arena() -> Arena {
        let options =
            Options { bytes: 1 << 20, threads_max: 4, reserve_percent: 0, record_bytes_max: 1024 };
        Arena::create(InstanceId([7; 16]), &options, Mapping::anonymous).unwrap()
    }

    fn log(writer: &mut RingWriter, body: &[u8]) {
        let (severity, stream) = (Severity::Info, StreamId(0));
        let record = Record { severity, stream, ticks: 1, key: None, attributes: &[], body };
        writer.push(&record).unwrap();
    }

    const ALL: Limits = Limits { bytes: usize::MAX, records: u32::MAX };

    #[test]
    fn records_published_late_to_a_replaced_arena_are_drained() {
        let first = Arc::new(arena());
        first.count_refused_without_ring(Refusal::Invalid);
        let mut consumer = Consumer::new(first.clone());
        let mut slow = RingWriter::obtain(first).unwrap();
        log(&mut slow, b"before");
        let mut slice = Slice::default();
        consumer.drain(&mut slice, ALL);
        log(&mut slow, b"not drained yet");
        consumer.mark();
        consumer.replace_unlinked_arena(arena());
        assert!(!consumer.has_reached_mark(), "a flush waits for what is in the old one");
        let next = consumer.arena().clone();
        assert_eq!(next.refused(Refusal::Invalid), 1, "the count goes along");
        log(&mut slow, b"a call that was under way");
        assert!(!consumer.drain(&mut slice, ALL));
        assert!(consumer.has_reached_mark());
        assert_eq!(slice.records(), 3);
        for _ in 0..IDLE_POLLS {
            consumer.drain(&mut slice, ALL);
        }
        log(&mut slow, b"one that took very long");
        consumer.drain(&mut slice, ALL);
        assert_eq!(slice.records(), 4, "the chunk of a ring in use is not given back");
        let mut quick = RingWriter::obtain(next).unwrap();
        let tails = consumer.tails();
        log(&mut quick, b"after the look");
        consumer.drain_below(&mut slice, ALL, Some(&tails));
        assert_eq!(slice.records(), 4);
        consumer.drain(&mut slice, ALL);
        assert_eq!(slice.records(), 5);
    }
}
