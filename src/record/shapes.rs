//! A cache of an encoder's decisions for each *shape*, which is the sequence of a record's
//! attribute names and types.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

use crate::record::json::last_word;
use crate::record::value::Fields;

/// The limit on the total size of the cache's keys, beyond which the cache is emptied. The cached
/// plans take a few times as much memory.
const SIGNATURE_BYTES_MAX: usize = 256 << 10;
/// 2^64 divided by the golden ratio.
const HASH_FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;

/// A cache of plans, keyed by attribute names and types. If two keys have the same hash, the later
/// one replaces the earlier.
#[derive(Debug, Default)]
pub(crate) struct Shapes<Plan> {
    /// Signatures and plans, by the hash of the signature.
    plans: HashMap<u64, (Vec<u64>, Plan), BuildHasherDefault<Folder>>,
    bytes: usize,
    signature: Vec<u64>,
}

impl<Plan: Default> Shapes<Plan> {
    /// Returns the plan for these lists of attributes, calling `make` if it is not cached. `make`
    /// must depend only on the attributes' names and types.
    pub(crate) fn get(&mut self, lists: &[Fields<'_>], make: impl FnOnce() -> Plan) -> &mut Plan {
        if self.bytes > SIGNATURE_BYTES_MAX {
            self.plans.clear();
            self.bytes = 0;
        }
        let hash = sign(lists, &mut self.signature);
        let (signature, plan) = self.plans.entry(hash).or_default();
        if *signature != self.signature {
            (*signature, *plan) = (self.signature.clone(), make());
            self.bytes += size_of_val(&**signature);
        }
        plan
    }
}

/// Spreads the hash of a signature over the low bits. The size of the cache bounds the cost of
/// collisions, so no keyed hash is needed.
#[derive(Default)]
struct Folder(u64);

impl Hasher for Folder {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        self.0 ^= last_word(bytes);
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.0 ^ self.0 >> 32
    }
}

/// Fills `signature` with words that encode the attributes' names and types, and returns their
/// hash.
#[inline]
fn sign(lists: &[Fields<'_>], signature: &mut Vec<u64>) -> u64 {
    let mut hash = 0_u64;
    signature.clear();
    let mut add = |word: u64| {
        hash = (hash.rotate_left(26) ^ word).wrapping_mul(HASH_FACTOR);
        signature.push(word);
    };
    for mut fields in lists.iter().copied() {
        while let Some((name, kind, _)) = fields.next_encoded() {
            add((name.len() as u64) << 8 | u64::from(kind));
            name.as_chunks().0.iter().for_each(|word| add(u64::from_le_bytes(*word)));
            add(last_word(name));
        }
        add(u64::MAX);
    }
    hash
}
