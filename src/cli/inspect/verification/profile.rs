//! What `verify` knows about an instance besides its record numbers.

/// Whether the number of an instance's records is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Ending {
    /// It is still running, has not been recovered, or is of an older version.
    #[default]
    Unknown,
    /// Its rings were lost or damaged, so nobody can tell.
    RingsLost,
    Known,
}

/// Whether a run may have logged more in the period than is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Tail {
    /// It has not: it has ended, or was heard of after the period.
    #[default]
    Known,
    /// Its watermarks have stopped in the period, and it has no exact end.
    Silent,
    /// They have stopped before the period.
    StillSilent,
    /// It may have ended or be silent, because Kafka has removed the watermarks of its time.
    Expired,
    /// It has no `watermarks.topic`, so an idle or ended run would seem silent.
    Unreported,
}

/// Where to search for some absent records. Times are Unix milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GapStart {
    /// The latest time that is known to precede them.
    pub logged_after_ms: i64,
    /// The timestamp of the last record before them that was found.
    pub dated_after_ms: i64,
}

/// Whose an instance is, when it last logged, and how it ended. Times are Unix milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Profile {
    /// The client's `name` as printable text, or empty if it is unknown.
    pub name: String,
    /// The same for the host.
    pub host: String,
    /// As in [`End`](logdrive::internals::cli::accounting::End).
    pub servers: Vec<u32>,
    /// The time of the newest record that was read.
    pub last_ms: Option<i64>,
    pub ending: Ending,
    /// The number of refused log calls by reason, ordered by reason.
    pub refused: Vec<(String, u64)>,
    /// The time of its last record or watermark.
    pub heard_ms: Option<i64>,
    pub has_watermarks: bool,
    pub tail: Tail,
    /// Whether it was heard of after the period. Without one, whether it is still running.
    pub is_live: bool,
    /// How many records it is known to have logged in all, unless no server has heard of it.
    pub logged: Option<u64>,
    /// All that it logged from the start of the period up to this time is stored.
    pub complete_until_ms: i64,
    /// Its first records that are missing or unchecked.
    pub first_gap: Option<GapStart>,
    /// The number of absent records that may have been removed, or be where nothing was read.
    pub unchecked: u64,
    /// The number of records from before the period whose loss was reported in it.
    pub lost_earlier: u64,
    /// The unread bytes of a sidecar's lost files, whose records are counted by an estimate.
    pub lost_file_bytes: u64,
}

impl Profile {
    /// Returns whether it has `name`, if one is given. An instance without a name may have any.
    pub(crate) fn may_be_named(&self, name: Option<&str>) -> bool {
        name.is_none_or(|name| self.name == name || self.name.is_empty())
    }

    pub(crate) fn is_silent(&self) -> bool {
        matches!(self.tail, Tail::Silent | Tail::StillSilent)
    }

    pub(crate) fn has_unknown_tail(&self) -> bool {
        matches!(self.tail, Tail::Expired | Tail::Unreported)
    }

    pub(crate) fn refused_total(&self) -> u64 {
        self.refused.iter().map(|(_, total)| *total).fold(0, u64::saturating_add)
    }
}
