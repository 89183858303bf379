//! What an arena stores about each destination that reads it.
//!
//! With a single destination, its state is stored in the arena's header. With several, each has a
//! *section* at the end of the arena, and each destination's slot directory has a hard link to the
//! arena's file, which lasts until the last slot is drained. `ring.dir` must therefore support hard
//! links. Recovery writes only to its own destination's section, so the slots can be recovered in
//! any order, or concurrently.
//!
//! The destinations take turns at the rings under a lock. Each stores its committed positions in
//! its section, and space is freed at their minimum. A call below the client's level is marked,
//! which makes filtering exact through level changes and crashes.

use std::ops::Range;
use std::sync::atomic::AtomicU64;

use crate::primitives::ids::{InstanceId, RingId, StreamId};
use crate::record::redact::Detectors;
use crate::record::{Severity, redact};
use crate::ring::layout::{self, Description};
use crate::ring::position::SingleWriterAtomic;
use crate::ring::raw::Memory;
use crate::ring::refusal::Refusal;

/// A destination as stored in the arena, so that recovery filters and redacts its records as the
/// original process would have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DestinationInfo {
    pub instance: InstanceId,
    /// The destination's `name` option, by which recovery finds its slots. It is empty when read
    /// from an arena with only one destination, which does not store it.
    pub name: String,
    /// The destination's default topic, which is that of stream 0. It is empty when read from an
    /// arena with only one destination, which does not store it.
    pub topic: String,
    /// The destination's minimum severity, or `None` if it follows the client's level.
    pub level: Option<Severity>,
    /// The value of the `redact` option, which lists the attributes whose values must be hidden
    /// before delivery. It is `None` if the option is unset.
    pub redact: Option<String>,
    /// The value of the `redact.detect` option.
    pub detectors: Detectors,
    /// The client's name and host, as in the `logdrive.origin` header. The process that recovers
    /// the records may have another host name, in a container for example. It is empty if unknown.
    pub origin: String,
    /// The flag of the records that log calls have written to this destination themselves, or 0 if
    /// the arena cannot have such records.
    pub written_flag: u16,
}

impl DestinationInfo {
    /// Returns the default settings for `instance`: an empty name and topic, the client's level,
    /// and no attributes to redact. They suit an arena with a single destination.
    pub(crate) fn plain(instance: InstanceId) -> Self {
        Self {
            instance,
            name: String::new(),
            topic: String::new(),
            level: None,
            redact: None,
            detectors: Detectors::NONE,
            origin: String::new(),
            written_flag: 0,
        }
    }

    /// Returns whether this destination wants a record. `head` is the record's first eight
    /// bytes as a little-endian integer, which include its severity and stream.
    #[inline]
    pub(in crate::ring) fn selects(&self, head: u64) -> bool {
        let stream = (head >> 16) as u16;
        stream & self.written_flag == 0 && Self::passes(self.level, head as u8, StreamId(stream))
    }

    /// Like [`DestinationInfo::selects`]. A wanted record then loses the flags that say which
    /// destinations want it.
    #[inline]
    pub(in crate::ring) fn admit(&self, head: &mut [u8; 8]) -> bool {
        let word = u64::from_le_bytes(*head);
        let is_wanted = self.selects(word);
        if is_wanted {
            let flags = StreamId::BELOW_LEVEL | StreamId::WRITTEN;
            *head = (word & !(u64::from(flags) << 16)).to_le_bytes();
        }
        is_wanted
    }

    /// Returns whether a record of `severity` and `stream` passes a destination's own `level`.
    #[inline]
    pub(crate) fn passes(level: Option<Severity>, severity: u8, stream: StreamId) -> bool {
        match level {
            Some(level) => severity >= level as u8,
            None => stream.0 & StreamId::BELOW_LEVEL == 0,
        }
    }

    pub(super) fn write(&self, memory: &Memory, description: &Description, index: usize) {
        let at = description.section_at(index);
        memory.write(at + layout::REDACT_AT, self.redact.as_deref().unwrap_or("").as_bytes());
        memory.write(at + layout::DETECTORS_AT, &[self.detectors.0]);
        let origin = &self.origin.as_bytes()[..self.origin.len().min(layout::ORIGIN_BYTES)];
        memory.write(at + layout::ORIGIN_AT, origin);

        if description.sections > 0 {
            memory.write(at + layout::SECTION_INSTANCE_AT, &self.instance.0);
            let level = self.level.map_or(0, |level| level as u8 + 1);
            memory.write(at + layout::SECTION_LEVEL_AT, &[level]);
            memory.write(at + layout::SECTION_NAME_AT, self.name.as_bytes());
            memory.write(at + layout::SECTION_TOPIC_AT, self.topic.as_bytes());
        }
    }

    /// Reads the destination at `index` from the arena. Returns `None` if its section is corrupt.
    pub(super) fn read(memory: &Memory, description: &Description, index: usize) -> Option<Self> {
        let bytes = |at: usize, length| {
            let mut bytes = Vec::new();
            memory.read(description.section_at(index) + at, length, &mut bytes);
            bytes
        };
        let text = |at, length| String::from_utf8_lossy(&bytes(at, length)).replace('\0', "");

        let redact = text(layout::REDACT_AT, redact::LIST_BYTES_MAX);
        let redact = (!redact.is_empty()).then_some(redact);
        let detectors = Detectors(*bytes(layout::DETECTORS_AT, 1).first()?);
        let origin = text(layout::ORIGIN_AT, layout::ORIGIN_BYTES);
        if description.sections == 0 {
            return Some(Self { redact, detectors, origin, ..Self::plain(description.instance) });
        }

        let level = match bytes(layout::SECTION_LEVEL_AT, 1).first()?.checked_sub(1) {
            Some(number) => Some(Severity::from_number(number)?),
            None => None,
        };
        let magic = memory.word(layout::MAGIC_AT).load_own();
        let has_flags = !layout::UNFLAGGED_MAGICS.contains(&magic);
        Some(Self {
            written_flag: if has_flags { StreamId::written_to(index) } else { 0 },
            instance: InstanceId(*bytes(layout::SECTION_INSTANCE_AT, 16).first_chunk()?),
            name: text(layout::SECTION_NAME_AT, layout::SECTION_TEXT_BYTES),
            topic: text(layout::SECTION_TOPIC_AT, layout::SECTION_TEXT_BYTES),
            level,
            redact,
            detectors,
            origin,
        })
    }
}

/// How far one destination has processed an arena's records.
#[derive(Clone, Copy)]
pub(crate) struct Progress<'a> {
    pub(super) memory: &'a Memory,
    /// The byte offset in the arena at which this destination's progress counters are based. It is
    /// 0, the arena's header, if there is only one destination.
    pub(super) at: usize,
}

impl<'a> Progress<'a> {
    fn word(self, at: usize) -> &'a AtomicU64 {
        self.memory.word(self.at + at)
    }

    /// Returns this destination's commit position for `ring`. The ring's records below that
    /// position are in the destination's spool. Only an arena with several destinations stores this
    /// value.
    pub(in crate::ring) fn committed(self, ring: RingId) -> &'a AtomicU64 {
        self.word(layout::SECTION_COMMITTED_AT + ring.0 as usize * 8)
    }

    /// Returns how many of the records refused for `reason` are already covered by a loss report.
    /// It is `u64::MAX` if such refusals are never reported.
    pub(crate) fn reported_refusals(self, reason: Refusal) -> u64 {
        self.word(layout::REPORTED_REFUSALS_AT + reason as usize * 8).load_acquire()
    }

    pub(crate) fn store_reported_refusals(self, reason: Refusal, count: u64) {
        self.word(layout::REPORTED_REFUSALS_AT + reason as usize * 8).store_release(count);
    }

    /// Returns whether recovery has committed the record that reports the crash of the process that
    /// created the arena.
    pub(crate) fn is_crash_reported(self) -> bool {
        self.word(layout::CRASH_REPORTED_AT).load_acquire() != 0
    }

    pub(crate) fn mark_crash_reported(self) {
        self.word(layout::CRASH_REPORTED_AT).store_release(1);
    }

    /// Returns the next record number. All lower ones are assigned and must not be reused, even if
    /// the spool has lost their records.
    pub(crate) fn next_record(self) -> u64 {
        self.word(layout::NEXT_RECORD_AT).load_acquire()
    }

    /// Saves in the arena the number that the next record will get. The batcher calls this before
    /// it frees the ring space of the records that it has just committed.
    pub(crate) fn store_next_record(self, next_record: u64) {
        self.word(layout::NEXT_RECORD_AT).store_release(next_record);
    }

    /// Returns the record number below which every record is either delivered or reported as lost.
    ///
    /// Also returns a range of record numbers for which that may not hold, because the sender could
    /// not read some of them from the spool. The range is usually empty.
    pub(crate) fn resolved_watermark(self) -> (u64, Range<u64>) {
        let word = |at| self.word(at).load_acquire();
        let before = word(layout::RESOLVED_AT);
        (before, word(layout::UNREADABLE_AT)..word(layout::UNREADABLE_AT + 8))
    }

    /// Saves in the arena that every record numbered below `record` is delivered or reported as
    /// lost. The records in `doubtful` may be exceptions, because the sender could not read them
    /// from the spool.
    ///
    /// Only the sender calls this. `doubtful` may only grow: it must contain the range that was
    /// passed in the previous call.
    pub(crate) fn store_resolved_watermark(self, record: u64, doubtful: Range<u64>) {
        // The range is stored first, so that a crash never leaves an unreadable record below
        // `record` outside the range.
        self.word(layout::UNREADABLE_AT).store_release(doubtful.start);
        self.word(layout::UNREADABLE_AT + 8).store_release(doubtful.end);
        self.word(layout::RESOLVED_AT).store_release(record);
    }
}
