//! The stream directory, which maps stream IDs to topics.
//!
//! The names are stored twice: in the mapping for recovery, and in private memory, which survives
//! truncation of the file and is copied by fork. Reading takes no lock, because a forked child may
//! inherit the lock in its locked state.

use once_cell::race::OnceBox;

use crate::primitives::ids::StreamId;
use crate::record::Severity;
use crate::ring::layout;
use crate::ring::position::SingleWriterAtomic;
use crate::ring::raw::Memory;
use crate::sys::sync::mutex::Mutex;

/// A set of streams, with a bit for each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamSet(pub(super) u64);
const _: () = assert!(layout::STREAMS_MAX <= u64::BITS as usize);

impl StreamSet {
    /// No stream.
    pub const NONE: Self = Self(0);
    /// Every stream.
    pub const ALL: Self = Self(u64::MAX);

    /// Returns the set of streams with IDs below `count` for which `is_member` holds.
    pub(crate) fn matching(count: usize, is_member: impl Fn(StreamId) -> bool) -> Self {
        let members = (0..count as u16).filter(|id| is_member(StreamId(*id)));
        Self(members.fold(0, |bits, id| bits | 1 << id))
    }

    pub(crate) fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Returns whether `stream` is in the set.
    pub fn contains(self, stream: StreamId) -> bool {
        self.0.wrapping_shr(stream.0.into()) & 1 == 1
    }
}

/// The log calls that are refused because a spool is nearly full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Admission {
    /// The streams that refuse some records.
    pub limited: StreamSet,
    /// The lowest severity that the `limited` streams accept.
    pub from: Severity,
    /// Those of the `limited` streams that accept nothing.
    pub closed: StreamSet,
}

impl Admission {
    pub(crate) const OPEN: Self = Self::from(StreamSet::NONE, Severity::Warn);

    pub(crate) const fn from(limited: StreamSet, severity: Severity) -> Self {
        Self { limited, from: severity, closed: StreamSet::NONE }
    }

    /// Returns this admission, with the streams in `closed` refusing every severity.
    pub(crate) fn closing(self, closed: StreamSet) -> Self {
        Self { limited: self.limited.union(closed), closed: self.closed.union(closed), ..self }
    }

    pub(crate) fn is_open(self) -> bool {
        self.limited == StreamSet::NONE
    }

    /// Returns an admission that refuses at least what either refuses.
    pub(crate) fn and(self, other: Self) -> Self {
        if self.is_open() {
            return other;
        }
        if other.is_open() {
            return self;
        }
        Self {
            limited: self.limited.union(other.limited),
            from: self.from.max(other.from),
            closed: self.closed.union(other.closed),
        }
    }
}

/// The topic of each stream.
pub struct Streams {
    names: [OnceBox<String>; layout::STREAMS_MAX],
    /// Held while a topic name is written to the arena's file, and while all names are copied to a
    /// replacement arena, so that the copy misses no new stream.
    writing: Mutex<()>,
}

impl Streams {
    pub(super) fn new() -> Self {
        Self { names: [const { OnceBox::new() }; layout::STREAMS_MAX], writing: Mutex::default() }
    }

    pub(crate) fn count(&self) -> usize {
        self.names.iter().map_while(OnceBox::get).count()
    }

    /// Reads the stream directory of a dead process's arena. A malformed topic name becomes empty.
    pub(super) fn read(memory: &Memory) -> Self {
        let streams = Self::new();
        let count = memory.word(layout::STREAM_COUNT_AT).load_acquire() as usize;
        for (index, name) in streams.names.iter().enumerate().take(count) {
            let at = layout::HEADER_BYTES + index * layout::STREAM_BYTES;
            let length = memory.word(at).load_acquire() as usize;
            let mut bytes = Vec::new();
            memory.read(at + 8, length.min(layout::STREAM_NAME_BYTES_MAX), &mut bytes);
            // This cannot fail, since `streams` is not shared yet.
            let _first = name.set(Box::new(String::from_utf8(bytes).unwrap_or_default()));
        }
        streams
    }

    /// Returns the ID of the stream for topic `name`, adding the stream if it is new. Returns
    /// `None` if there are already `STREAMS_MAX` streams or the name is too long.
    ///
    /// `current` returns the memory of the arena in use, to which a new name is written. It is
    /// called under the lock, so that the arena cannot be replaced before the name is written.
    pub(super) fn add<'a>(
        &self,
        name: &str,
        current: impl FnOnce() -> &'a Memory,
    ) -> Option<StreamId> {
        let _alone = self.writing.lock();
        if let Some(known) = self.names().position(|known| known == name) {
            return Some(StreamId(known as u16));
        }

        let index = self.names().count();
        let free = self.names.get(index)?;
        if name.len() > layout::STREAM_NAME_BYTES_MAX {
            return None;
        }

        write(current(), index, name);
        free.set(Box::new(name.to_owned())).ok()?;
        Some(StreamId(index as u16))
    }

    /// Writes all topic names to `memory`, the mapping of a replacement arena, and then calls
    /// `publish` to make that arena current. No stream can be added in between.
    pub(super) fn move_to(&self, memory: &Memory, publish: impl FnOnce()) {
        let _alone = self.writing.lock();
        for (index, name) in self.names().enumerate() {
            write(memory, index, name);
        }
        publish();
    }

    /// Returns the topic of each stream, in ID order. A malformed name is empty.
    pub fn topics(&self) -> Vec<String> {
        self.names().cloned().collect()
    }

    fn names(&self) -> impl Iterator<Item = &String> {
        self.names.iter().map_while(OnceBox::get)
    }
}

fn write(memory: &Memory, index: usize, name: &str) {
    let at = layout::HEADER_BYTES + index * layout::STREAM_BYTES;
    memory.word(at).store_release(name.len() as u64);
    memory.write(at + 8, name.as_bytes());
    memory.word(layout::STREAM_COUNT_AT).store_release(index as u64 + 1);
}
