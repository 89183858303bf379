//! All destinations of one client, and the rules for which of them gets an earlier run's records.
//!
//! Each destination keeps its slots under a name of its own, such as `shop` and `shop-central`. A
//! server may move from one of these names to another, and its orphans then follow it.

use std::path::PathBuf;

use crate::config::destination::{Adopter, Destination, StoredUrl};

/// The destinations of a client.
#[derive(Clone, Debug, Default)]
pub struct Service {
    /// The client's `name`.
    pub(crate) name: String,
    /// Whether the option `name` was given.
    pub(crate) is_named: bool,
    /// The effective user when the client was opened.
    pub(crate) opener: u32,
    /// The main destination comes first.
    pub(crate) members: Vec<Member>,
}

/// It is derived from the other settings, and spells their values as they were given. It therefore
/// takes no part in comparing them.
impl PartialEq for Service {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// One destination of a client.
#[derive(Clone, Debug)]
pub struct Member {
    /// The name of its slots.
    pub(crate) name: String,
    pub(crate) adopter: Adopter,
    pub url: StoredUrl,
    pub(crate) spool_dir: Option<PathBuf>,
}

/// What an orphan says about the place of its records.
#[derive(Clone, Copy)]
pub(crate) struct Left<'a> {
    /// The name of the slot.
    pub(crate) name: &'a str,
    pub(crate) destination: &'a Destination,
    /// The other destinations of the same run, which had their own copies of the records.
    pub(crate) beside: &'a [Destination],
}

impl Service {
    /// Returns the destination whose slots have this `name`.
    pub fn member(&self, name: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.name == name)
    }

    /// Returns the destination that adopts an orphan: the one of the same name if that may, or else
    /// the one to which the orphan's server has moved.
    pub(crate) fn recipient(&self, left: Left<'_>) -> Option<&Member> {
        let takes = |member: &&Member| member.adopter.takes(left.destination);
        self.member(left.name).filter(takes).or_else(|| only(self.newcomers(left).filter(takes)))
    }

    /// Returns the destination that seems to have replaced that of an orphan without a recipient.
    pub(crate) fn successor(&self, left: Left<'_>) -> Option<&Member> {
        // If several destinations have the orphan's server, only the user knows the right one.
        let is_ambiguous = self.members.iter().any(|it| it.adopter.takes(left.destination));
        if is_ambiguous {
            return None;
        }

        let is_local = left.destination.is_local();
        let is_alike = |member: &&Member| member.adopter.destination().is_local() == is_local;
        let namesake = self.newcomers(left).find(|member| member.name == left.name);
        let alike =
            namesake.filter(is_alike).or_else(|| only(self.newcomers(left).filter(is_alike)));
        if alike.is_some() {
            return alike;
        }

        // A file can still be written, unlike a server that a file has replaced.
        let was_only_server = !is_local && left.beside.is_empty();
        if was_only_server { namesake } else { None }
    }

    /// Returns the destinations that the orphan's run did not have besides the orphan's own. The
    /// others have got the records already, and may belong to another tenant of the same server.
    fn newcomers<'a>(&self, left: Left<'a>) -> impl Iterator<Item = &Member> + use<'_, 'a> {
        let is_new = move |it: &&Member| !left.beside.iter().any(|old| it.adopter.takes(old));
        self.members.iter().filter(is_new)
    }
}

/// Returns the item if there is exactly one.
fn only<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    let first = items.next()?;
    let has_several = items.next().is_some();
    if has_several { None } else { Some(first) }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::config::Config;

    /// `destinations` has the main URL, and `NAME=URL` for each other one.
    fn service(destinations: &str) -> Arc<Service> {
        let mut urls = destinations.split(' ');
        let mut config = Config::from_url(urls.next().unwrap()).unwrap();
        config.set("name", "s").unwrap();
        for (name, url) in urls.map(|it| it.split_once('=').unwrap()) {
            config.set(&format!("destination.{name}"), url).unwrap();
        }
        config.settings().unwrap().service
    }

    #[test]
    fn an_orphan_follows_its_server_but_never_goes_to_a_destination_that_had_a_copy() {
        // The old destinations, the orphan's name, the new ones, and who gets it.
        for (old, name, new, expected) in [
            ("kafka://a/t", "s", "file:///f c=kafka://a/t", "recipient s-c"),
            ("file:///f c=kafka://a/t", "s-c", "kafka://a/t", "recipient s"),
            ("file:///f c=kafka://a/t", "s-c", "file:///f d=kafka://a/t", "recipient s-d"),
            ("file:///f c=kafka://a/t", "s", "kafka://a/t f=file:///f", "recipient s-f"),
            ("kafka://a/t c=kafka://a/u", "s-c", "kafka://a/t c=kafka://a/u", "recipient s-c"),
            ("kafka://a/t c=kafka://a/u", "s-c", "kafka://a/t", "none"),
            ("kafka://a/t", "s", "file:///f c=kafka://a/t d=kafka://a/u", "none"),
            ("kafka://a/t", "s", "kafka://b/t c=kafka://c/t", "successor s"),
            ("kafka://a/t", "s", "file:///f c=kafka://b/t", "successor s-c"),
            ("kafka://a/t", "s", "file:///f", "successor s"),
            ("file:///f c=kafka://a/t", "s-c", "file:///f d=kafka://b/t", "successor s-d"),
            ("file:///f c=kafka://a/t", "s-c", "file:///f", "none"),
            ("file:///f c=kafka://a/t", "s", "kafka://b/t", "none"),
            ("kafka://b/t c=kafka://a/t", "s-c", "kafka://b/t", "none"),
        ] {
            let (before, now) = (service(old), service(new));
            let others = before.members.iter().filter(|member| member.name != name);
            let beside = Vec::from_iter(others.map(|it| it.adopter.destination().clone()));
            let destination = before.member(name).unwrap().adopter.destination();
            let left = Left { name, destination, beside: &beside };
            let found = match (now.recipient(left), now.successor(left)) {
                (Some(recipient), _) => format!("recipient {}", recipient.name),
                (None, Some(successor)) => format!("successor {}", successor.name),
                (None, None) => "none".to_owned(),
            };
            assert_eq!(found, expected, "{name} of {old}, then {new}");
        }
    }
}
