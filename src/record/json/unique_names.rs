//! Makes the keys of a JSON object unique, since strict parsers reject duplicates.
//!
//! A record may have two attributes with one name. The second becomes `name_2`, and so on, so that
//! no value is lost. The cost is linear in the number of names.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::hash::{BuildHasher as _, RandomState};
use std::io::Write as _;

/// The keys that one object has used so far.
#[derive(Debug, Default)]
pub struct UniqueNames {
    /// How often each name has occurred, by its hash.
    seen: HashMap<u64, u32>,
    hasher: RandomState,
    numbered: Vec<u8>,
}

impl UniqueNames {
    /// Returns the number to append to `name` to make it unique, or `None` if it already is.
    pub fn number(&mut self, name: &[u8]) -> Option<u32> {
        let key = self.hasher.hash_one(name);
        let Some(mut number) = self.seen.get(&key).copied() else {
            self.seen.insert(key, 1);
            return None;
        };

        loop {
            number += 1;
            self.numbered.clear();
            self.numbered.extend_from_slice(name);
            // Writing into memory does not fail.
            let _infallible = write!(self.numbered, "_{number}");

            let numbered = self.hasher.hash_one(self.numbered.as_slice());
            if let Entry::Vacant(free) = self.seen.entry(numbered) {
                free.insert(1);
                break;
            }
        }

        self.seen.insert(key, number);
        Some(number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicate_names_get_an_unused_suffix() {
        let mut names = UniqueNames::default();
        let given = ["user", "user_2", "user", "user", "", "", "user_3"];
        let numbers: Vec<_> = given.iter().map(|name| names.number(name.as_bytes())).collect();
        assert_eq!(numbers, [None, None, Some(3), Some(4), None, Some(2), Some(2)]);
    }
}
