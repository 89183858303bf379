//! Builds the bytes of a batch from the spool.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::batch::merge::{MergedBatch, Merger};
use crate::batch::{Codec, DecompressedBatch, HEADER_BYTES, Header, Rewrite, Times};
use crate::sender::backlog::Backlog;
use crate::sender::batch::Encoding;
use crate::sender::ratio::CompressionRatio;
use crate::sender::selection::{Selection, SpoolId};
use crate::spool::{Frame, MIXED_KEYS, Unavailable};

/// The size in bytes of the buffer for records with keys (the *window*).
///
/// The spool stores records of different Kafka partitions together, so they are decompressed into
/// this buffer and wait there until their partition sends a batch. A typical batch is therefore
/// this size divided by the number of partitions. Retries use a separate cache of similar size.
pub(super) const WINDOW_BYTES_MAX: usize = 8 << 20;

/// The bytes of a batch, which stay in memory until they are written to the connection.
pub(crate) enum Payload {
    /// A whole spool frame, borrowed from the spool's memory mapping without a copy.
    Stored(Frame),
    Built(MergedBatch),
}

impl Payload {
    /// Returns the Kafka batch header, without the producer ID, epoch and sequence number.
    pub(crate) fn header(&self) -> [u8; HEADER_BYTES] {
        match self {
            Self::Stored(frame) => frame.header(),
            Self::Built(built) => built.sealed.header,
        }
    }

    /// Returns the compressed records.
    pub(crate) fn body(&self) -> &[u8] {
        match self {
            Self::Stored(frame) => frame.body(),
            Self::Built(built) => &built.body,
        }
    }

    /// Returns the CRC-32C of the body, which was computed when the batch was built.
    pub(crate) fn body_crc(&self) -> u32 {
        match self {
            Self::Stored(frame) => frame.body_crc(),
            Self::Built(built) => built.sealed.body_crc,
        }
    }

    pub(crate) fn record_count(&self) -> u32 {
        match self {
            Self::Stored(frame) => frame.record_count(),
            Self::Built(built) => built.sealed.record_count,
        }
    }

    /// Returns the uncompressed size of the records, if that is known without decompressing them.
    pub(super) fn raw_bytes(&self) -> Option<usize> {
        match self {
            Self::Stored(_) => None,
            Self::Built(built) => Some(built.raw_bytes),
        }
    }

    /// Returns the size of the header and body in bytes.
    pub(crate) fn bytes(&self) -> usize {
        HEADER_BYTES + self.body().len()
    }
}

/// Why a batch could not be built.
#[derive(Debug)]
pub(super) enum BuildError {
    /// The spool cannot be read at present, so the caller should try again later.
    Unavailable,
    /// The value is the index of one of the batch's record ranges. The records in that range are
    /// unreadable, or cannot be merged into one batch with the ranges before it.
    Range(usize),
}

impl From<Unavailable> for BuildError {
    fn from(_: Unavailable) -> Self {
        Self::Unavailable
    }
}

/// A decompressed spool frame. If it holds keyed records that wait for their Kafka partitions, its
/// memory counts towards the limit on such records (`WINDOW_BYTES_MAX`) until it is freed.
pub(super) struct UnpackedFrame {
    pub(super) unpacked: DecompressedBatch,
    spool: SpoolId,
    records: Range<u64>,
    charge: Option<(Arc<AtomicUsize>, usize)>,
}

impl UnpackedFrame {
    /// Converts a range of record numbers to indices within this frame.
    pub(super) fn indices(&self, records: &Range<u64>) -> Range<u32> {
        (records.start - self.records.start) as u32..(records.end - self.records.start) as u32
    }

    fn holds(&self, spool: SpoolId, records: &Range<u64>) -> bool {
        self.spool == spool
            && self.records.start <= records.start
            && records.end <= self.records.end
    }
}

impl Drop for UnpackedFrame {
    fn drop(&mut self) {
        if let Some((window, bytes)) = &self.charge {
            // Relaxed: only the sender thread uses the counter.
            window.fetch_sub(*bytes, Ordering::Relaxed);
        }
    }
}

#[derive(Default)]
pub(super) struct PayloadBuilder {
    merger: Merger,
    window_bytes: Arc<AtomicUsize>,
    /// A cache of the spool frames that were decompressed for retries and dead letters. The flag is
    /// true if a frame holds records with different keys. Such a frame is cached for longer,
    /// because retries for other partitions need it too.
    recent: VecDeque<(Arc<UnpackedFrame>, bool)>,
    recent_bytes: usize,
    /// Codecs that the destination has refused.
    pub(super) refused_codecs: Vec<Codec>,
    pub(super) ratio: CompressionRatio,
}

impl PayloadBuilder {
    /// Returns the memory in bytes that is used by decompressed keyed records while they wait for
    /// their Kafka partitions. No more of them are read once this reaches `WINDOW_BYTES_MAX`.
    pub(super) fn window_bytes(&self) -> usize {
        // Relaxed: only the sender thread uses the counter.
        self.window_bytes.load(Ordering::Relaxed)
    }

    /// Decompresses a spool frame of keyed records, or returns `None` if it is corrupt.
    ///
    /// Until the result is freed, it counts towards the memory limit for keyed records
    /// (`WINDOW_BYTES_MAX`). The partitions' queues need memory to track these records too, so an
    /// estimate for that is added. `piece_bytes` is the size of one entry in such a queue.
    pub(super) fn unpack_for_window(
        &self,
        spool: SpoolId,
        frame: &Frame,
        piece_bytes: usize,
    ) -> Option<Arc<UnpackedFrame>> {
        let mut unpacked = unpack(spool, frame)?;
        let pieces = (frame.record_count() as usize).min(1 + frame.body().len() / 256);
        let bytes =
            unpacked.unpacked.memory_bytes() + size_of::<UnpackedFrame>() + pieces * piece_bytes;
        // Relaxed: only the sender thread uses the counter.
        self.window_bytes.fetch_add(bytes, Ordering::Relaxed);
        unpacked.charge = Some((Arc::clone(&self.window_bytes), bytes));
        Some(Arc::new(unpacked))
    }

    /// Clears the cache of spool frames that were decompressed for retries and dead letters.
    pub(super) fn clear_recent(&mut self) {
        (self.recent, self.recent_bytes) = (VecDeque::new(), 0);
    }

    /// Returns `codec`, or a fallback if the destination has refused it.
    pub(super) fn accepted_codec(&self, codec: Codec) -> Codec {
        let mut fallbacks = [codec, Codec::Gzip].into_iter();
        fallbacks
            .find(|it| *it == Codec::None || !self.refused_codecs.contains(it))
            .unwrap_or(Codec::None)
    }

    /// Builds a Kafka record batch from the records in `selection`. The same arguments always give
    /// the same bytes. `unpacked[i]` is the spool frame that holds `selection.ranges[i]`, if the
    /// caller has already decompressed it.
    ///
    /// If the selection is exactly one spool frame and needs no re-encoding, the stored bytes are
    /// used without a copy, after their checksum is verified.
    pub(super) fn build(
        &mut self,
        backlog: &mut Backlog,
        selection: &Selection,
        encoding: Encoding,
        unpacked: &[Option<Arc<UnpackedFrame>>],
    ) -> Result<Payload, BuildError> {
        let is_part = |it: &Arc<UnpackedFrame>| it.records != selection.ranges[0];
        if let [records] = &selection.ranges[..]
            && encoding.times == Times::Kept
            && !unpacked.first().and_then(Option::as_ref).is_some_and(is_part)
        {
            let frame = backlog.load(selection, records)?.ok_or(BuildError::Range(0))?;
            let codec = Header::decode(&frame.header()).map_or(Codec::None, |it| it.codec);
            let wanted = encoding.codec.unwrap_or_else(|| self.accepted_codec(codec));
            if frame.records() == *records && wanted == codec {
                let is_sound = frame.is_intact();
                return is_sound.then_some(Payload::Stored(frame)).ok_or(BuildError::Range(0));
            }
        }
        self.merge(backlog, selection, encoding, None, unpacked)
    }

    /// Builds a dead letter from the records in `selection`: an uncompressed batch in which each
    /// record has `note`, a name and a value, as an additional header.
    ///
    /// If the header cannot be added, returns the records without it. Returns `None` if they cannot
    /// be read.
    pub(super) fn annotate(
        &mut self,
        backlog: &mut Backlog,
        selection: &Selection,
        note: (&[u8], &[u8]),
    ) -> Option<Payload> {
        let encoding = Encoding { codec: Some(Codec::None), times: Times::Kept };
        let annotated = self.merge(backlog, selection, encoding, Some(note), &[]);
        annotated.or_else(|_| self.build(backlog, selection, Encoding::default(), &[])).ok()
    }

    /// Whether the records may be split over several batches. That requires an identity header in
    /// each of their spool frames, so that readers can still detect duplicates after a split.
    pub(super) fn is_divisible(&mut self, backlog: &mut Backlog, selection: &Selection) -> bool {
        (0..selection.ranges.len()).all(|index| {
            self.load(backlog, selection, index).is_ok_and(|it| it.unpacked.has_identity())
        })
    }

    /// Returns the uncompressed size of the records in `selection` that can be read.
    pub(super) fn raw_bytes(&mut self, backlog: &mut Backlog, selection: &Selection) -> usize {
        let mut bytes = 0;
        for (index, records) in selection.ranges.iter().enumerate() {
            if let Ok(frame) = self.load(backlog, selection, index) {
                bytes += frame.unpacked.raw_bytes(&frame.indices(records));
            }
        }
        bytes
    }

    fn merge(
        &mut self,
        backlog: &mut Backlog,
        selection: &Selection,
        encoding: Encoding,
        note: Option<(&[u8], &[u8])>,
        unpacked: &[Option<Arc<UnpackedFrame>>],
    ) -> Result<Payload, BuildError> {
        let note = note.map(|(name, value)| (name, Some(value)));
        let (rewrite, mut codec) = (Rewrite { times: encoding.times, note }, Codec::None);
        let mut previous: Option<Arc<UnpackedFrame>> = None;
        self.merger.clear();
        for (index, records) in selection.ranges.iter().enumerate() {
            let at_hand = unpacked.get(index).cloned().flatten();
            let frame = match at_hand.or(previous.filter(|it| it.holds(selection.spool, records))) {
                Some(frame) => frame,
                None => self.load(backlog, selection, index)?,
            };
            if !self.merger.push(&frame.unpacked, frame.indices(records), &rewrite) {
                return Err(BuildError::Range(index));
            }
            codec = if codec == Codec::None { frame.unpacked.header().codec } else { codec };
            previous = Some(frame);
        }
        let codec = encoding.codec.unwrap_or_else(|| self.accepted_codec(codec));
        self.merger.seal(codec).map(Payload::Built).ok_or(BuildError::Range(0))
    }

    fn load(
        &mut self,
        backlog: &mut Backlog,
        selection: &Selection,
        index: usize,
    ) -> Result<Arc<UnpackedFrame>, BuildError> {
        let records = &selection.ranges[index];
        // Called for cached frames too, because only the backlog knows if the records are
        // unresolved.
        let frame = backlog.load(selection, records)?.ok_or(BuildError::Range(index))?;
        let is_same =
            |it: &&Arc<UnpackedFrame>| it.spool == selection.spool && it.records == frame.records();
        if let Some(cached) = self.recent.iter().map(|(it, _)| it).find(is_same) {
            return Ok(Arc::clone(cached));
        }
        let unpacked = Arc::new(unpack(selection.spool, &frame).ok_or(BuildError::Range(index))?);
        // Only the latest frame without mixed keys is cached, as it may yield several dead letters.
        if let Some((other, _)) = self.recent.pop_back_if(|(_, is_mixed)| !*is_mixed) {
            self.recent_bytes -= other.unpacked.memory_bytes();
        }
        self.recent_bytes += unpacked.unpacked.memory_bytes();
        self.recent.push_back((Arc::clone(&unpacked), frame.partition() == MIXED_KEYS));
        while self.recent_bytes > WINDOW_BYTES_MAX + WINDOW_BYTES_MAX / 4
            && let Some((oldest, _)) = self.recent.pop_front()
        {
            self.recent_bytes -= oldest.unpacked.memory_bytes();
        }
        Ok(unpacked)
    }
}

/// Decompresses a spool frame, or returns `None` if it is corrupt. The checksum is verified here
/// because a rebuilt batch gets a new one, which would hide the corruption.
fn unpack(spool: SpoolId, frame: &Frame) -> Option<UnpackedFrame> {
    let unpacked =
        frame.is_intact().then(|| DecompressedBatch::new(&frame.header(), frame.body()))?.ok()?;
    let is_complete = unpacked.record_count() == frame.record_count();
    is_complete.then(|| UnpackedFrame { unpacked, spool, records: frame.records(), charge: None })
}
