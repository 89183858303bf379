//! The message under which a watermark or an end is a document in a log store.
//!
//! ```text
//! logdrive: marker TOPICS END
//! ```
//!
//! `TOPICS` are those that the client logs to, separated by commas, or `*` if they are unknown.
//! `END` is the text of an [`End`]. Everything is in the message, because every store keeps that.

use std::fmt;

use crate::primitives::end::End;

const PREFIX: &str = "logdrive: marker ";
const UNKNOWN_TOPICS: &str = "*";

/// An end or a watermark as the message of a record.
pub struct Marker<'a> {
    /// The topics of the instance, if they are known.
    pub topics: Option<&'a str>,
    /// What is stated about the instance.
    pub end: End,
}

impl<'a> Marker<'a> {
    /// Parses what [`fmt::Display`] writes.
    pub fn parse(message: &'a str) -> Option<Self> {
        let (topics, end) = message.strip_prefix(PREFIX)?.split_once(' ')?;
        let topics = (topics != UNKNOWN_TOPICS).then_some(topics);
        Some(Self { topics, end: End::parse(end)? })
    }
}

impl fmt::Display for Marker<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{} {}", self.topics.unwrap_or(UNKNOWN_TOPICS), self.end)
    }
}
