//! Remembers the attribute names that are no reason to redact a value, because records repeat them.

use crate::record::json::last_word;
use crate::record::shapes::HASH_FACTOR;

/// With so many slots, the names that a program uses at one time seldom share one.
const SLOTS: usize = 512;
/// A longer name is judged each time.
const NAME_BYTES_MAX: usize = 64;

/// A cache with one slot for each hash. A later name replaces an earlier one.
#[derive(Debug, Default)]
pub(super) struct HarmlessNames {
    /// Empty until the first name is stored.
    slots: Vec<Option<Vec<u8>>>,
}

impl Clone for HarmlessNames {
    /// Returns an empty cache, because some copies of the rules serve only one record.
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl HarmlessNames {
    #[inline(always)]
    pub(super) fn contains(&self, name: &[u8]) -> bool {
        matches!(self.slots.get(slot_of(name)), Some(Some(known)) if known == name)
    }

    pub(super) fn insert(&mut self, name: &[u8]) {
        if name.len() <= NAME_BYTES_MAX {
            self.slots.resize(SLOTS, None);
            name.clone_into(self.slots[slot_of(name)].get_or_insert_default());
        }
    }
}

#[inline(always)]
fn slot_of(name: &[u8]) -> usize {
    // Names often differ only in a prefix, as `client.address` and `server.address` do.
    let first = name.first().copied().unwrap_or_default();
    let word = last_word(name) ^ u64::from(first) << 8 ^ name.len() as u64;
    (word.wrapping_mul(HASH_FACTOR) >> (u64::BITS - SLOTS.ilog2())) as usize
}
