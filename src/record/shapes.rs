//! A cache of an encoder's decisions for each *shape*, which is the sequence of a record's
//! attribute names and types.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

use crate::record::json::last_word;
use crate::record::value::{FIELD_HEAD_BYTES, Fields, VALUE_BYTES_MAX};

/// The limit on the total size in bytes of the cache's keys, each of which lists a record's
/// attribute names and types. The cache is emptied when the limit is exceeded. The cached values
/// take a few times as much memory as the keys.
const SIGNATURE_BYTES_MAX: usize = 256 << 10;
/// The multiplier that mixes the bits of a hash: 2^64 divided by the golden ratio.
pub(super) const HASH_FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;
/// The number of a name's bytes that share a word with the header of its field.
const FIRST_BYTES: usize = size_of::<u128>() - FIELD_HEAD_BYTES;
/// For each length of a name, the bits of a field's first word that do not depend on its value.
static SHAPE_BITS: [u128; FIRST_BYTES + 1] = {
    let mut masks = [!((VALUE_BYTES_MAX as u128) << u16::BITS); FIRST_BYTES + 1];
    let mut length = 0;
    while length < FIRST_BYTES {
        masks[length] &= u128::MAX >> (8 * (FIRST_BYTES - length));
        length += 1;
    }
    masks
};

/// A cache of one `Plan` for each sequence of attribute names and types, so that an encoder decides
/// only once how to write such records. If two sequences have the same hash, the later one replaces
/// the earlier.
#[derive(Debug, Default)]
pub(crate) struct Shapes<Plan> {
    /// Maps the hash of a sequence of attribute names and types to the encoded sequence and its
    /// plan. The sequence is kept to detect hash collisions.
    plans: HashMap<u64, (Vec<u128>, Plan), BuildHasherDefault<FoldingHasher>>,
    bytes: usize,
    signature: Vec<u128>,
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
            *plan = make();
            *signature = self.signature.clone();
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
fn sign(tag: u64, lists: &[Fields<'_>], signature: &mut Vec<u128>) -> u64 {
    signature.clear();
    signature.push(tag.into());

    for fields in lists {
        let bytes = fields.as_bytes();
        let mut at = 0;
        while let Some(field) = fields.extent_at(at) {
            let first = first_word(&bytes[at..]);
            if let Some(mask) = SHAPE_BITS.get(field.name_bytes) {
                signature.push(first & mask);
            } else {
                signature.push(first & SHAPE_BITS[FIRST_BYTES]);
                let rest = bytes.get(at + size_of::<u128>()..field.value_at).unwrap_or_default();
                push_words(signature, rest);
            }
            at = field.end();
        }
        // Marks the end of a list.
        signature.push(u128::MAX);
    }

    let mix = |hash: u64, half: u64| (hash.rotate_left(26) ^ half).wrapping_mul(HASH_FACTOR);
    signature.iter().fold(0, |hash, word| mix(mix(hash, *word as u64), (word >> 64) as u64))
}

// Not inlined: only long names need it, and the loop in `sign` stays small.
#[inline(never)]
fn push_words(signature: &mut Vec<u128>, bytes: &[u8]) {
    for chunk in bytes.chunks(size_of::<u128>()) {
        signature.push(first_word(chunk));
    }
}

/// Returns the start of `bytes` as a little-endian number, padded with zeros.
#[inline(always)]
fn first_word(bytes: &[u8]) -> u128 {
    if let Some(word) = bytes.first_chunk() {
        return u128::from_le_bytes(*word);
    }
    match bytes.split_first_chunk() {
        Some((low, high)) => {
            u128::from(u64::from_le_bytes(*low)) | u128::from(last_word(high)) << 64
        }
        None => last_word(bytes).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::value::{FieldsBuf, Value};

    #[test]
    fn a_shape_depends_on_the_type_and_each_byte_of_a_name_but_not_on_the_value() {
        let mut shapes = Shapes::<()>::default();
        let mut is_new = |name: &[u8], value| {
            let mut buffer = FieldsBuf::default();
            buffer.push(name, value);
            assert_eq!(Vec::from_iter(buffer.fields()), [(name, value)]);
            let mut is_made = false;
            shapes.get(&[buffer.fields()], || is_made = true);
            is_made
        };
        let letters = Vec::from_iter(b'A'..=b'z');
        for length in 0..45 {
            let name = &letters[..length];
            assert!(is_new(name, Value::Bytes(b"")));
            assert!(is_new(name, Value::String(b"")));
            for at in 0..length {
                assert!(!is_new(name, Value::String(&letters[..=at])));
                let mut other = name.to_vec();
                other[at] = b'.';
                assert!(is_new(&other, Value::String(b"")), "byte {at} of {length}");
            }
        }
    }
}
