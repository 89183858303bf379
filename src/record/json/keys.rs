//! Makes the keys of one object indexable. Elasticsearch reads a dotted key as a path, and rejects
//! empty segments, duplicates, and a path that leads through a scalar.

use std::collections::HashSet;

use crate::record::json::UniqueNames;
use crate::record::value::{Fields, Kind, Value};

/// Maps up to this size are checked for duplicate keys pairwise, without allocation.
const PAIRWISE_MAX: usize = 16;
/// The maximum number of parts in a dotted key such as `a.b.c`. Further dots become underscores,
/// because Elasticsearch nests one object per part and allows 20 levels by default.
const SEGMENTS_MAX: usize = 16;

pub(super) struct Key {
    pub(super) name: String,
    pub(super) is_map: bool,
}

impl Key {
    pub(super) fn new((name, value): (&[u8], Value<'_>)) -> Self {
        Self { name: path(name), is_map: value.kind() == Kind::Map }
    }
}

/// Returns a key for each member of a map, renamed where Elasticsearch would reject it as blank,
/// duplicate or conflicting. Returns `None` if a quick check shows that all names can be used as
/// they are.
pub(super) fn of_map(members: Fields<'_>) -> Option<Vec<Key>> {
    if has_plain_names(members) {
        return None;
    }

    let mut keys = Vec::from_iter(members.map(Key::new));
    separate(&mut keys, &[]);
    Some(keys)
}

/// Returns whether a map is small, and its names are distinct and need no change.
#[inline]
fn has_plain_names(members: Fields<'_>) -> bool {
    let mut seen = [b"".as_slice(); PAIRWISE_MAX];
    for (index, (name, _)) in members.pairs().enumerate() {
        let is_plain =
            !name.is_empty() && name.iter().all(|byte| byte.is_ascii_graphic() && *byte != b'.');
        if index >= PAIRWISE_MAX || !is_plain || seen[..index].contains(&name) {
            return false;
        }
        seen[index] = name;
    }
    true
}

/// Returns `name` as a dotted path that Elasticsearch accepts: blank segments and excess dots
/// become `_`.
pub(super) fn path(name: &[u8]) -> String {
    let mut path = String::with_capacity(name.len());
    for (index, segment) in String::from_utf8_lossy(name).split('.').enumerate() {
        if index > 0 {
            path.push(if index < SEGMENTS_MAX { '.' } else { '_' });
        }
        let is_blank = segment.chars().all(|it| it.is_whitespace() || it.is_control());
        path.push_str(if is_blank { "_" } else { segment });
    }
    path
}

/// Renames the keys of one object so that Elasticsearch accepts them together. A field cannot be
/// both a value and an object, so `user.id` becomes `user_id` if `user` is a key that is not a map,
/// or is listed in `scalars`. Duplicate keys get a numeric suffix.
pub(super) fn separate(keys: &mut [Key], scalars: &[&str]) {
    let own: HashSet<String> =
        keys.iter().filter(|key| !key.is_map).map(|key| key.name.clone()).collect();
    for Key { name, .. } in &mut *keys {
        let is_scalar = |at: &usize| own.contains(&name[..*at]) || scalars.contains(&&name[..*at]);
        if let Some(at) = name.match_indices('.').map(|(at, _)| at).find(is_scalar) {
            *name = name[..at].to_owned() + &name[at..].replace('.', "_");
        }
    }

    number_duplicates(keys);
}

pub(super) fn number_duplicates(keys: &mut [Key]) {
    let mut unique = UniqueNames::default();
    for Key { name, .. } in keys {
        if let Some(number) = unique.number(name.as_bytes()) {
            *name = format!("{name}_{number}");
        }
    }
}
