//! What a source of service discovery has found: its usable hosts by priority, and the entries that
//! it has skipped.

use std::fmt;

use crate::outputs::transport::discovery::{DiscoveryError, HOSTS_MAX, Hosts};
use crate::primitives::sort;

/// A listing describes at most this many skipped entries.
const SKIPPED_MAX: usize = 16;

/// An entry that cannot be used. It may stand for a server that holds records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Skipped {
    /// The file's line, the DNS name or the ZooKeeper node.
    pub place: String,
    /// Why it was skipped.
    pub reason: String,
}

impl Skipped {
    pub(super) fn new(place: impl Into<String>, reason: impl ToString) -> Self {
        Self { place: place.into(), reason: reason.to_string() }
    }
}

impl fmt::Display for Skipped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.place, self.reason)
    }
}

/// From 1 to [`HOSTS_MAX`] distinct hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listing {
    /// The hosts of each priority, the preferred ones first. No group is empty.
    pub groups: Vec<Hosts>,
    pub skipped: Vec<Skipped>,
}

impl Listing {
    /// Sorts each group, and keeps a repeated host only in its first one. Fails if there are no
    /// hosts or too many. `place` names the source in errors.
    pub(super) fn new(
        place: &str,
        mut groups: Vec<Hosts>,
        mut skipped: Vec<Skipped>,
    ) -> Result<Self, DiscoveryError> {
        let mut seen = Hosts::new();
        for group in &mut groups {
            sort::ascending(group);
            group.dedup();
            group.retain(|host| !seen.contains(host));
            seen.extend(group.iter().cloned());
        }
        groups.retain(|group| !group.is_empty());
        skipped.truncate(SKIPPED_MAX);

        match seen.len() {
            0 if skipped.is_empty() => Err(DiscoveryError::Empty(place.to_owned())),
            0 => Err(DiscoveryError::Unusable(skipped.swap_remove(0))),
            1..=HOSTS_MAX => Ok(Self { groups, skipped }),
            given => Err(DiscoveryError::TooMany { place: place.to_owned(), given }),
        }
    }

    /// Describes the skipped entries, if there are any.
    pub(super) fn warning(&self) -> Option<String> {
        let (first, others) = self.skipped.split_first()?;
        let more = if others.is_empty() { "" } else { "; other entries are skipped too" };
        Some(format!("skipping {first}{more}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(number: usize) -> (String, u16) {
        (format!("h{number}"), 1)
    }

    #[test]
    fn lists_are_bounded_and_never_empty() {
        let listed = |hosts: Hosts| Listing::new("x", vec![hosts], Vec::new());
        assert!(matches!(listed(Vec::new()), Err(DiscoveryError::Empty(_))));
        assert_eq!(listed((0..HOSTS_MAX).map(host).collect()).unwrap().groups[0].len(), HOSTS_MAX);
        let refused = listed((0..=HOSTS_MAX).map(host).collect()).unwrap_err();
        assert_eq!(refused.to_string(), "x lists 1025 hosts, at most 1024 are allowed");
        assert_eq!(listed(vec![host(1), host(1)]).unwrap().groups, [[host(1)]]);
    }

    #[test]
    fn a_repeated_host_keeps_its_best_priority() {
        let groups = vec![vec![host(2), host(1)], vec![host(1)], vec![host(2), host(3)]];
        let listing = Listing::new("x", groups, Vec::new()).unwrap();
        assert_eq!(listing.groups, [vec![host(1), host(2)], vec![host(3)]]);
    }

    #[test]
    fn skipped_entries_are_a_warning_beside_a_host_and_otherwise_the_error() {
        let skipped = vec![Skipped::new("a", "bad"); 2 * SKIPPED_MAX];
        let listing = Listing::new("x", vec![vec![host(1)]], skipped.clone()).unwrap();
        assert_eq!(listing.skipped.len(), SKIPPED_MAX);
        assert_eq!(listing.warning().unwrap(), "skipping a: bad; other entries are skipped too");
        assert_eq!(Listing::new("x", Vec::new(), skipped).unwrap_err().to_string(), "a: bad");
    }
}
