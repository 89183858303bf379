//! Producer IDs. They are random, so that independent receivers do not assign the same one.

use std::hash::{BuildHasher, RandomState};

/// Returns 63 random bits. Among a million producers, the chance of a collision is 1 in 18 million.
///
/// The ID is a SipHash output under a fresh key, which the standard library seeds from the
/// operating system. It must be unique, but need not be secret.
pub(crate) fn random() -> i64 {
    i64::try_from(RandomState::new().hash_one(0u64) >> 1).expect("63 bits fit")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_differ_and_are_never_negative() {
        let ids: std::collections::HashSet<i64> = (0..10_000).map(|_| random()).collect();
        assert_eq!(ids.len(), 10_000);
        assert!(ids.iter().all(|id| *id >= 0));
        assert!(ids.iter().any(|id| *id > 1 << 60), "the high bits are random too");
    }
}
