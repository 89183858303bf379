//! What the verifier needs from directories, Kafka, remote receivers or a log store.

use std::ops::Range;

use logdrive::internals::cli::accounting::End;
use logdrive::internals::cli::segments::source::SourceError;

use crate::inspect::account::Account;
use crate::inspect::expired::Expired;
use crate::inspect::verification::histories::History;
use crate::inspect::verification::tally::Tally;

/// Stored batches and ends. It keeps its positions, and so returns each of them once.
///
/// After an error it can go on, unless the kind is `InvalidData`: then it must be rewound.
pub(crate) trait Source {
    /// Forgets all positions.
    fn rewind(&mut self);

    /// Gives the servers that have failed another attempt.
    fn reconnect(&mut self) {}

    /// Calls `visit` with the unread ends and watermarks, at least those since `from_ms`.
    fn read_ends(
        &mut self,
        from_ms: i64,
        visit: &mut dyn FnMut(&End, Relevance),
    ) -> Result<(), SourceError>;

    /// Lists the unread batches from `from_ms` on, which may be earlier than in the last call.
    fn list(&mut self, from_ms: i64) -> Result<(), SourceError>;

    /// Adds some listed batches to `tally`. Returns `None` if none were left.
    fn read(&mut self, tally: &mut Tally) -> Result<Option<Step>, SourceError>;

    /// Estimates the size of the listed batches that are left.
    fn unread_bytes(&self) -> u64;

    /// Returns the present status, and updates the receivers' lists in `expired`.
    fn status(&mut self, expired: &mut Expired, now_ms: i64) -> Result<Status, SourceError>;

    /// Adds the damage in the period of `tally`, and forgets what precedes that period.
    fn add_damage(&mut self, tally: &Tally, account: &mut Account) -> Result<(), SourceError>;
}

/// Whether a run logs to the topics that are read. Of two answers, the later variant applies.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Relevance {
    #[default]
    Unstated,
    OtherTopics,
    TheseTopics,
}

/// The result of [`Source::read`].
pub(crate) struct Step {
    pub bytes: u64,
    /// The time up to which every partition had been read before.
    pub reached_ms: i64,
}

/// Where the records are read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Store {
    #[default]
    Directories,
    Receivers {
        partitions: u64,
    },
    Kafka {
        partitions: u64,
        has_watermarks: bool,
    },
    /// The documents of a log store.
    Export {
        has_watermarks: bool,
    },
}

impl Store {
    pub(crate) fn is_kafka(self) -> bool {
        matches!(self, Self::Kafka { .. })
    }

    pub(crate) fn has_watermarks(self) -> bool {
        match self {
            Self::Directories | Self::Receivers { .. } => true,
            Self::Kafka { has_watermarks, .. } | Self::Export { has_watermarks } => has_watermarks,
        }
    }

    pub(crate) fn is_export(self) -> bool {
        matches!(self, Self::Export { .. })
    }

    /// Returns whether a client sends watermarks only if it has `watermarks.topic`.
    pub(crate) fn needs_watermark_topic(self) -> bool {
        self.is_kafka() || self.is_export()
    }

    /// Returns how to call it in a sentence.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Directories | Self::Receivers { .. } => "a receiver",
            Self::Kafka { .. } => "Kafka",
            Self::Export { .. } => "the store",
        }
    }
}

/// A remote receiver, or a Kafka cluster.
#[derive(Clone)]
pub(crate) struct Server {
    pub name: String,
    /// Why it could not be read.
    pub problem: Option<String>,
}

#[derive(Default)]
pub(crate) struct Status {
    pub store: Store,
    pub servers: Vec<Server>,
    /// When each receiver was up. It is empty unless that is known of all.
    pub uptimes: Vec<Vec<Range<i64>>>,
    /// Those of the receivers that could be read.
    pub histories: Vec<History>,
    /// Whether there are batches before the time from which they were listed.
    pub has_earlier: bool,
    /// Whether batches that were read may have been lost since.
    pub is_outdated: bool,
    /// The time before which Kafka may have removed records.
    pub removed_before_ms: Option<i64>,
    /// The same for the partitions that are compacted.
    pub compacted_before_ms: Option<i64>,
    /// The same for `watermarks.topic`.
    pub ends_removed_before_ms: Option<i64>,
}

impl Status {
    pub(super) fn is_partial(&self) -> bool {
        self.servers.iter().any(|server| server.problem.is_some())
    }
}
