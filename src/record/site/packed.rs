//! The values of a call that a binding has already laid out as a statement record has them.

use crate::record::argument::Raw;
use crate::record::site::SiteId;
use crate::record::site::values::{HEAD_BYTES, WORD_BYTES, call_head};
use crate::record::{Body, FLAG_EVENT_TIME};

/// Encodes like a [`SiteBody`](super::SiteBody) with an event time, but with a single copy.
#[derive(Clone, Copy)]
pub(crate) struct PackedBody<'a> {
    id: SiteId,
    /// One little-endian word per value, and then the variable-length values.
    packed: &'a [u8],
    time: u64,
}

impl<'a> PackedBody<'a> {
    /// Returns `None` unless `packed` holds exactly the values that `id` declares.
    #[inline(always)]
    pub(crate) fn new(id: SiteId, packed: &'a [u8], time: u64) -> Option<Self> {
        let (words, texts) = packed.split_at_checked(id.count() * WORD_BYTES)?;
        let words = words.as_chunks().0;

        let mut unclaimed = texts.len() as u64;
        for at in id.variable() {
            unclaimed = unclaimed.checked_sub(u64::from_le_bytes(*words.get(at)?))?;
        }
        (unclaimed == 0).then_some(Self { id, packed, time })
    }

    /// Fills `room` with the values, and returns them. Returns `None` if it is too small.
    pub(crate) fn unpack<'r>(self, room: &'r mut [Raw<'a>]) -> Option<&'r [Raw<'a>]> {
        let room = room.get_mut(..self.id.count())?;
        let (words, mut texts) = self.packed.split_at_checked(room.len() * WORD_BYTES)?;
        let words = words.as_chunks().0;

        for (place, word) in room.iter_mut().zip(words) {
            *place = Raw::Word(u64::from_le_bytes(*word));
        }

        for at in self.id.variable() {
            let length = usize::try_from(u64::from_le_bytes(*words.get(at)?)).ok()?;
            *room.get_mut(at)? = Raw::Bytes(texts.split_off(..length)?);
        }
        Some(room)
    }
}

impl Body for PackedBody<'_> {
    const IS_STATEMENT: bool = true;

    #[inline(always)]
    fn encoded_bytes(&self) -> usize {
        size_of::<u64>() + HEAD_BYTES + self.packed.len()
    }

    #[inline(always)]
    fn encode(&self, mut put: impl FnMut(&[u8])) {
        put(&self.time.to_le_bytes());
        put(&call_head(self.id, self.id.count()).to_le_bytes());
        put(self.packed);
    }

    #[inline(always)]
    fn layout(&self) -> (u8, usize) {
        (FLAG_EVENT_TIME, 0)
    }

    #[inline(always)]
    fn site(&self) -> Option<SiteId> {
        Some(self.id)
    }
}
