//! Builds the bytes of a batch from the spool.
//!
//! The principal type is [`PayloadBuilder`]. The other files manage its memory and merge batches in
//! parallel. It may use the `backlog`, and reads the routers' batches.

pub(super) mod buffers;
pub(super) mod mergers;
pub(super) mod ratio;
pub(super) mod window;

use std::collections::VecDeque;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use crate::batch::merge::{MergedBatch, Merger};
use crate::batch::{
    Codec, Compressor, DecompressedBatch, HEADER_BYTES, Header, RECORDS_BYTES_MAX_HARD, RawRecords,
    Rewrite, Times, decompress,
};
use crate::config::{Compression, Settings};
use crate::outputs::session::Routing;
use crate::pipeline::sender::backlog::Backlog;
use crate::pipeline::sender::backlog::selection::{OWN, Selection, SpoolId};
use crate::pipeline::sender::payload::buffers::BufferPool;
use crate::pipeline::sender::payload::mergers::{MergeOrder, Mergers};
use crate::pipeline::sender::payload::ratio::CompressionRatio;
use crate::pipeline::sender::payload::window::{Charge, Footprint, Window};
use crate::pipeline::sender::routers::batch::Encoding;
use crate::storage::spool::{Frame, MIXED_KEYS, Unavailable};

/// The heap memory of a frame besides its records and their offsets: an [`UnpackedFrame`], its
/// small allocations, and the spool's copy of its outcomes.
const FRAME_OVERHEAD_BYTES: usize = size_of::<UnpackedFrame>() + 320;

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

    /// Returns an uncompressed copy in which each record has one more header. Returns `None` if the
    /// records already have it, or cannot be changed.
    pub(super) fn with_new_header(&self, name: &[u8], value: &[u8]) -> Option<Self> {
        let batch = DecompressedBatch::new(&self.header(), self.body()).ok()?;
        if batch.records().next()?.ok()?.headers().any(|(own, _)| own == name) {
            return None;
        }

        let rewrite = Rewrite { note: Some((name, Some(value))), ..Rewrite::default() };
        let all = 0..batch.record_count();
        let copy = batch.cut(std::slice::from_ref(&all), &rewrite, &mut Compressor::none()).ok()?;
        let raw_bytes = copy.body.len();
        Some(Self::Built(MergedBatch { sealed: copy.sealed, body: copy.body, raw_bytes }))
    }

    /// Returns how many of its records precede those of `selection`, for which it was built.
    pub(super) fn records_before(&self, selection: &Selection) -> u32 {
        match self {
            Self::Stored(frame) => (selection.position().1 - frame.first_record()) as u32,
            Self::Built(_) => 0,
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
/// memory counts towards the [`Window`] until it is freed.
pub(super) struct UnpackedFrame {
    pub(super) unpacked: DecompressedBatch,
    spool: SpoolId,
    pub(super) records: Range<u64>,
    /// The codec with which the records are sent, unless the destination has refused it.
    codec: Codec,
    /// The spool's frame, if the records are read in its mapping instead of a copy.
    borrowed: Option<Frame>,
    pub(super) charge: Option<Charge>,
}

impl UnpackedFrame {
    /// Converts a range of record numbers to indices within this frame.
    pub(super) fn indices(&self, records: &Range<u64>) -> Range<u32> {
        (records.start - self.records.start) as u32..(records.end - self.records.start) as u32
    }

    /// Appends the records at `indices` to `merger`. Returns false if they do not fit, or are
    /// corrupt.
    pub(super) fn append_to(
        &self,
        merger: &mut Merger,
        indices: Range<u32>,
        rewrite: &Rewrite<'_>,
    ) -> bool {
        // A mapping can lose pages at any time, so this check must follow the read. The merged
        // batch's checksum would hide the loss.
        merger.push(&self.unpacked, indices, rewrite)
            && self.borrowed.as_ref().is_none_or(Frame::is_still_intact)
    }

    /// Makes the frame count towards `window` until it is freed. `range_bytes` is the memory with
    /// which the partitions track its records.
    pub(super) fn into_window(self, window: &mut Window, range_bytes: usize) -> Arc<Self> {
        let mut footprint = self.footprint();
        footprint.heap_bytes += range_bytes;
        Arc::new(Self { charge: Some(window.charge(footprint)), ..self })
    }

    fn footprint(&self) -> Footprint {
        let raw_bytes = self.unpacked.raw_bytes(&(0..self.unpacked.record_count()));
        let mut footprint = buffers::footprint(raw_bytes);
        footprint.heap_bytes += FRAME_OVERHEAD_BYTES + self.unpacked.memory_bytes() - raw_bytes;
        footprint
    }

    fn holds(&self, spool: SpoolId, records: &Range<u64>) -> bool {
        self.spool == spool
            && self.records.start <= records.start
            && records.end <= self.records.end
    }
}

pub(super) struct PayloadBuilder {
    merger: Merger,
    pub(super) mergers: Mergers,
    pub(super) window: Window,
    buffers: BufferPool,
    /// The output of decompression, before it is copied to a buffer of the right size.
    scratch: Vec<u8>,
    /// The codec for keyed records that the spool holds uncompressed. If it is `Codec::None`, the
    /// batcher does not leave their compression to the sender.
    pub(super) keyed_codec: Codec,
    /// A cache of the spool frames that were decompressed for retries and dead letters. The flag is
    /// true if a frame holds records with different keys. Such a frame is cached for longer,
    /// because retries for other partitions need it too.
    recent: VecDeque<(Arc<UnpackedFrame>, bool)>,
    recent_footprint: Footprint,
    /// Codecs that the destination has refused.
    pub(super) refused_codecs: Vec<Codec>,
    pub(super) ratio: CompressionRatio,
}

impl PayloadBuilder {
    pub(super) fn new(settings: &Settings) -> Self {
        let keyed_codec = match (settings.target.scheme.routing, settings.batch.compression) {
            (Routing::Partitions, Compression::Always(codec)) => codec,
            (Routing::Partitions, Compression::Auto) | (Routing::AnyServer, _) => Codec::None,
        };
        Self {
            merger: Merger::default(),
            mergers: Mergers::default(),
            window: Window::new(settings),
            buffers: BufferPool::default(),
            scratch: Vec::new(),
            keyed_codec,
            recent: VecDeque::new(),
            recent_footprint: Footprint::default(),
            refused_codecs: Vec::new(),
            ratio: CompressionRatio::default(),
        }
    }

    /// Estimates the size that the records of `frame` will have in batches with `codec`.
    pub(super) fn compressed_bytes(&self, frame: &Frame, codec: Codec) -> usize {
        if codec == stored_codec(frame) {
            frame.body().len()
        } else {
            self.ratio.compressed_bytes(frame.body().len())
        }
    }

    /// Clears the cache of spool frames that were decompressed for retries and dead letters, and
    /// returns the memory that has been idle since the last call.
    pub(super) fn trim(&mut self) {
        self.recent = VecDeque::new();
        self.recent_footprint = Footprint::default();
        self.mergers.clear();
        self.buffers.trim();
        if !self.buffers.has_spares() {
            self.scratch = Vec::new();
            self.merger.release();
        }
    }

    /// Whether [`PayloadBuilder::trim`] has memory to return.
    pub(super) fn has_spare_memory(&self) -> bool {
        !self.recent.is_empty() || self.buffers.has_spares() || !self.mergers.is_empty()
    }

    /// Returns the codec with which the records of `frame`, which is in `spool`, are to be sent.
    pub(super) fn codec_of(&self, backlog: &mut Backlog, spool: SpoolId, frame: &Frame) -> Codec {
        let is_deferred = frame.has_uncompressed_keys() && backlog.may_defer_compression(spool);
        if is_deferred { self.keyed_codec } else { stored_codec(frame) }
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
            let codec = self.codec_of(backlog, selection.spool, &frame);
            let wanted = encoding.codec.unwrap_or_else(|| self.accepted_codec(codec));
            if frame.records() == *records && wanted == stored_codec(&frame) {
                if !frame.is_intact() {
                    return Err(BuildError::Range(0));
                }
                return Ok(Payload::Stored(frame));
            }
        }

        self.merge(backlog, selection, encoding, None, unpacked)
    }

    /// Returns a batch that has the records of `selection` in a row, among others. An HTTP request
    /// encodes only those, so part of a frame needs no batch of its own.
    pub(super) fn enclose(
        &mut self,
        backlog: &mut Backlog,
        selection: &Selection,
    ) -> Result<Payload, BuildError> {
        let [records] = &selection.ranges[..] else {
            return self.build(backlog, selection, Encoding::default(), &[]);
        };
        let frame = backlog.load(selection, records)?.filter(Frame::is_intact);
        frame.map(Payload::Stored).ok_or(BuildError::Range(0))
    }

    /// Returns how any thread can build what [`PayloadBuilder::build`] would. Returns `None` if
    /// that needs the spool: a frame is missing in `unpacked`, or may be sent as it is stored.
    pub(super) fn order(
        &self,
        selection: &Selection,
        encoding: Encoding,
        unpacked: &[Option<Arc<UnpackedFrame>>],
    ) -> Option<MergeOrder> {
        let mut parts = Vec::with_capacity(unpacked.len());
        for (index, records) in selection.ranges.iter().enumerate() {
            let frame = unpacked.get(index)?.as_ref()?;
            if selection.ranges.len() == 1 && frame.records == *records {
                return None;
            }
            parts.push((Arc::clone(frame), frame.indices(records)));
        }

        let codec = parts.iter().map(|(frame, _)| frame.codec).find(|codec| *codec != Codec::None);
        let codec =
            encoding.codec.unwrap_or_else(|| self.accepted_codec(codec.unwrap_or(Codec::None)));
        Some(MergeOrder { parts, times: encoding.times, codec })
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
        let encoding = Encoding { codec: Some(Codec::None), ..Encoding::default() };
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

    /// Returns the oldest and the newest timestamp of the records, unless they cannot be read.
    pub(super) fn times(
        &mut self,
        backlog: &mut Backlog,
        selection: &Selection,
    ) -> Option<RangeInclusive<i64>> {
        let mut oldest_ms = i64::MAX;
        let mut newest_ms = i64::MIN;
        for (index, records) in selection.ranges.iter().enumerate() {
            let frame = self.load(backlog, selection, index).ok()?;
            let indices = frame.indices(records);
            for record in frame.unpacked.records().skip(indices.start as usize).take(indices.len())
            {
                let time_ms = record.ok()?.timestamp_ms;
                oldest_ms = oldest_ms.min(time_ms);
                newest_ms = newest_ms.max(time_ms);
            }
        }
        Some(oldest_ms..=newest_ms)
    }

    /// Returns the number of records before the first that is over `span_ms` newer than an earlier
    /// one of `selection`. Returns `None` if there is no such record, or if they cannot be read.
    ///
    /// Those within `span_ms` of the first record do not count, so that a batch is not cut at each
    /// turn between two files whose clocks differ. Nor does one that is followed by old records.
    pub(super) fn count_within(
        &mut self,
        backlog: &mut Backlog,
        selection: &Selection,
        span_ms: i64,
    ) -> Option<u32> {
        let mut count = 0;
        let mut first_ms = None;
        let mut cut = None;
        let mut oldest_ms = i64::MAX;
        for (index, records) in selection.ranges.iter().enumerate() {
            let frame = self.load(backlog, selection, index).ok()?;
            let indices = frame.indices(records);
            for record in frame.unpacked.records().skip(indices.start as usize).take(indices.len())
            {
                let time_ms = record.ok()?.timestamp_ms;
                oldest_ms = oldest_ms.min(time_ms);
                let from_first_ms = time_ms.saturating_sub(*first_ms.get_or_insert(time_ms));
                if from_first_ms > span_ms {
                    return cut.or(Some(count));
                }

                if time_ms.saturating_sub(oldest_ms) <= span_ms {
                    cut = None;
                } else if from_first_ms < -span_ms {
                    cut = cut.or(Some(count));
                }
                count += 1;
            }
        }
        cut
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
        let rewrite = Rewrite { times: encoding.times, note };

        let mut codec = Codec::None;
        let mut previous: Option<Arc<UnpackedFrame>> = None;
        self.merger.clear();
        for (index, records) in selection.ranges.iter().enumerate() {
            let at_hand = unpacked.get(index).cloned().flatten();
            let frame = match at_hand.or(previous.filter(|it| it.holds(selection.spool, records))) {
                Some(frame) => frame,
                None => self.load(backlog, selection, index)?,
            };
            if !frame.append_to(&mut self.merger, frame.indices(records), &rewrite) {
                return Err(BuildError::Range(index));
            }
            if codec == Codec::None {
                codec = frame.codec;
            }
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

        let codec = self.codec_of(backlog, selection.spool, &frame);
        let unpacked =
            self.unpack(selection.spool, &frame, codec, None).ok_or(BuildError::Range(index))?;
        let unpacked = Arc::new(unpacked);

        // Only the latest frame without mixed keys is cached, as it may yield several dead letters.
        if let Some((other, _)) = self.recent.pop_back_if(|(_, is_mixed)| !*is_mixed) {
            self.recent_footprint.subtract(other.footprint());
        }
        self.recent_footprint.add(unpacked.footprint());
        self.recent.push_back((Arc::clone(&unpacked), frame.partition() == MIXED_KEYS));
        // A batch can have records of every frame of a window. With a smaller cache, the retry of
        // each partition would decompress them all again.
        while !self.window.could_hold(self.recent_footprint)
            && let Some((oldest, _)) = self.recent.pop_front()
        {
            self.recent_footprint.subtract(oldest.footprint());
        }
        Ok(unpacked)
    }

    /// Unpacks a frame whose records will wait for their partitions. Returns `None` if it is
    /// corrupt.
    ///
    /// An uncompressed frame of this process is borrowed instead of copied. Its unresolved records
    /// keep the segment anyway, unless that is compacted.
    pub(super) fn unpack_for_window(
        &mut self,
        spool: SpoolId,
        frame: &Frame,
        codec: Codec,
    ) -> Option<UnpackedFrame> {
        let can_borrow = spool == OWN && frame.is_mapped() && frame.has_uncompressed_keys();
        self.unpack(spool, frame, codec, can_borrow.then(|| frame.clone()))
    }

    /// Decompresses a spool frame unless it is `borrowed`, or returns `None` if it is corrupt. The
    /// checksum is verified here because a rebuilt batch gets a new one, which would hide the
    /// corruption.
    fn unpack(
        &mut self,
        spool: SpoolId,
        frame: &Frame,
        codec: Codec,
        borrowed: Option<Frame>,
    ) -> Option<UnpackedFrame> {
        if !frame.is_intact() {
            return None;
        }

        let header = Header::decode(&frame.header()).ok()?;
        let raw: RawRecords = match &borrowed {
            Some(frame) => Box::new(StoredRecords(frame.clone())),
            None if header.codec == Codec::None => self.buffers.copy_of(frame.body()),
            None => {
                let scratch = &mut self.scratch;
                decompress(header.codec, frame.body(), RECORDS_BYTES_MAX_HARD, scratch).ok()?;
                self.buffers.copy_of(scratch)
            }
        };

        let unpacked = DecompressedBatch::of_records(header, raw).ok()?;
        if unpacked.record_count() != frame.record_count() {
            return None;
        }
        let records = frame.records();
        Some(UnpackedFrame { unpacked, spool, records, codec, borrowed, charge: None })
    }
}

/// The records of an uncompressed frame, which are read where the spool has them.
struct StoredRecords(Frame);

impl AsRef<[u8]> for StoredRecords {
    fn as_ref(&self) -> &[u8] {
        self.0.body()
    }
}

fn stored_codec(frame: &Frame) -> Codec {
    Header::decode(&frame.header()).map_or(Codec::None, |header| header.codec)
}
