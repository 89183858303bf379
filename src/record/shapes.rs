//! A cache of an encoder's decisions for each *shape*, which is the sequence of a record's
//! attribute names and types.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

use crate::record::json::last_word;
use crate::record::value::Fields;

/// The limit on the total size in bytes of the cache's keys, each of which lists a record's
/// attribute names and types. The cache is emptied when the limit is exceeded. The cached values
/// take a few times as much memory as the keys.
const SIGNATURE_BYTES_MAX: usize = 256 << 10;
/// The multiplier that mixes the bits of a hash: 2^64 divided by the golden ratio.
const HASH_FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;

/// A cache of one `Plan` for each sequence of attribute names and types, so that an encoder decides
/// only once how to write such records. If two sequences have the same hash, the later one replaces
/// the earlier.
#[derive(Debug, Default)]
pub(crate) struct Shapes<Plan> {
    /// Maps the hash of a sequence of attribute names and types to the encoded sequence and its
    /// plan. The sequence is kept to detect hash collisions.
    plans: HashMap<u64, (Vec<u64>, Plan), BuildHasherDefault<FoldingHasher>>,
    bytes: usize,
    signature: Vec<u64>,
}

impl<Plan: Default> Shapes<Plan> {
    /// Returns the cached value for the sequence of attribute names and types in `lists`, and calls
    /// `make` to create it on a miss. `make` must not depend on the attributes' values.
    pub(crate) fn get(&mut self, lists: &[Fields<'_>], make: impl FnOnce() -> Plan) -> &mut Plan {
        self.get_tagged(0, lists, make)
    }

    /// Like [`Shapes::get`], with a separate value for each `tag`.
    pub(crate) fn get_tagged(
        &mut self,
        tag: u64,
        lists: &[Fields<'_>],
        make: impl FnOnce() -> Plan,
    ) -> &mut Plan {
        if self.bytes > SIGNATURE_BYTES_MAX {
            self.plans.clear();
            self.bytes = 0;
        }
        let hash = sign(tag, lists, &mut self.signature);
        let (signature, plan) = self.plans.entry(hash).or_default();
        if *signature != self.signature {
            (*signature, *plan) = (self.signature.clone(), make());
            self.bytes += size_of_val(&**signature);
        }
        plan
    }
}

/// A hasher for map keys that are already 64-bit hashes. It only XORs the high half into the low
/// half. The size of the cache bounds the cost of collisions, so no keyed hash is needed.
#[derive(Default)]
struct FoldingHasher(u64);

impl Hasher for FoldingHasher {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        self.0 ^= last_word(bytes);
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.0 ^ self.0 >> 32
    }
}

/// Encodes `tag` and the name and type of each attribute in `lists` as words, which replace the
/// contents of `signature`. Returns a hash of those words, by which the plan is looked up.
#[inline]
fn sign(tag: u64, lists: &[Fields<'_>], signature: &mut Vec<u64>) -> u64 {
    let mut hash = 0_u64;
    signature.clear();
    let mut add = |word: u64| {
        hash = (hash.rotate_left(26) ^ word).wrapping_mul(HASH_FACTOR);
        signature.push(word);
    };
    add(tag);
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
