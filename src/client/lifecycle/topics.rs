//! The topics of a client's streams, which outlive each of its pipelines.

use once_cell::race::OnceBox;

use crate::primitives::ids::{STREAMS_MAX, StreamId};

/// The topic of each stream, in ID order. It takes no lock, because a forked child could inherit
/// one in its locked state.
pub(super) struct Topics([OnceBox<String>; STREAMS_MAX]);

impl Topics {
    /// Creates a list whose stream 0 has the topic `first`.
    pub(super) fn new(first: &str) -> Self {
        let topics = Self([const { OnceBox::new() }; STREAMS_MAX]);
        topics.add(first);
        topics
    }

    /// Returns the stream for `topic`, adding it if it is new. Returns `None` if the list is full.
    pub(super) fn add(&self, topic: &str) -> Option<StreamId> {
        for (index, entry) in self.0.iter().enumerate() {
            if entry.get().is_none() {
                let _set_by_another_thread = entry.set(Box::new(topic.to_owned()));
            }
            if entry.get().is_some_and(|known| known == topic) {
                return Some(StreamId(index as u16));
            }
        }
        None
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map_while(OnceBox::get).map(String::as_str)
    }
}
