//! The account of lost records, from which every total is taken.
//!
//! A record is lost if it was accepted and will never be delivered. A refused call is no loss in
//! this sense, because its record was not accepted.

use std::fmt;

use crate::primitives::loss::{Cause, DropReason};
use crate::primitives::vec_map::VecMap;
use crate::stats::{SenderStats, Snapshot, add_count};

/// Whose records were lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// The current run.
    ThisRun,
    /// An earlier run, whose spool this one has recovered.
    EarlierRun,
}

impl Scope {
    /// Every scope.
    pub const ALL: [Self; 2] = [Self::ThisRun, Self::EarlierRun];

    /// The stable name in statistics files, summaries and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::ThisRun => "this_run",
            Self::EarlierRun => "earlier_run",
        }
    }
}

/// Why records were lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LossReason {
    /// They were given up.
    Dropped(DropReason),
    /// Their files were corrupt or missing.
    Damaged,
    /// They were only in memory when the client closed.
    AtClose,
    /// The ring file was truncated. Its content is unknown, and counts as one record.
    RingTruncated,
    /// The statistics name no reason, or one of a newer version.
    Unknown,
}

impl LossReason {
    /// Returns every reason.
    pub fn all() -> impl Iterator<Item = Self> {
        let others = [Self::Damaged, Self::AtClose, Self::RingTruncated, Self::Unknown];
        DropReason::ALL.into_iter().map(Self::Dropped).chain(others)
    }

    /// The stable name in statistics files, warnings and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Dropped(reason) => reason.name(),
            Self::Damaged => "damaged",
            Self::AtClose => "lost_at_close",
            Self::RingTruncated => "ring_truncated",
            Self::Unknown => "unknown",
        }
    }

    /// The opposite of [`LossReason::name`].
    pub fn parse(name: &str) -> Self {
        Self::all().find(|reason| reason.name() == name).unwrap_or(Self::Unknown)
    }

    /// Whether the destination has turned the records down, which makes them dead letters.
    pub fn is_rejection(self) -> bool {
        matches!(self, Self::Dropped(DropReason::Rejected | DropReason::TooLarge))
    }
}

impl From<Cause> for LossReason {
    fn from(cause: Cause) -> Self {
        match cause {
            Cause::Dropped(reason) => Self::Dropped(reason),
            Cause::Damaged => Self::Damaged,
            Cause::Unknown(_) => Self::Unknown,
        }
    }
}

/// The key of a count in [`Losses`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LossKind {
    pub scope: Scope,
    pub reason: LossReason,
}

impl fmt::Display for LossKind {
    /// Writes `quota`, or `earlier_run, quota`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.scope, self.reason) {
            (Scope::ThisRun, reason) => f.write_str(reason.name()),
            (scope, LossReason::Unknown) => f.write_str(scope.name()),
            (scope, reason) => write!(f, "{}, {}", scope.name(), reason.name()),
        }
    }
}

/// Numbers of lost records by scope and reason. No record is in two of them, and none is zero.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Losses(VecMap<LossKind, u64>);

impl Losses {
    /// Returns the losses in `stats`. A snapshot has no reasons for those of earlier runs.
    pub fn of(stats: &Snapshot) -> Self {
        Self::with_reasons(stats, &Self::default())
    }

    /// Like [`Losses::of`], given the losses of `earlier` runs as the sender has counted them.
    pub fn with_reasons(stats: &Snapshot, earlier: &Self) -> Self {
        let mut losses = Self::of_sender(&stats.sender, earlier);
        losses.add(Scope::ThisRun, LossReason::AtClose, stats.lost_at_close);
        losses.set_truncations(stats.arena_is_lost.into());
        losses
    }

    fn of_sender(sender: &SenderStats, earlier: &Self) -> Self {
        let mut losses = earlier.clone();
        let unexplained = sender.adopted_dropped.saturating_sub(earlier.total());
        losses.add(Scope::EarlierRun, LossReason::Unknown, unexplained);

        for (name, records) in &sender.dropped {
            losses.add(Scope::ThisRun, LossReason::parse(name), *records);
        }
        losses.add(Scope::ThisRun, LossReason::Damaged, sender.damaged);
        losses
    }

    /// Counts further lost records.
    pub fn add(&mut self, scope: Scope, reason: LossReason, records: u64) {
        if records > 0 {
            let count = self.0.get_or_insert_default(LossKind { scope, reason });
            *count = count.saturating_add(records);
        }
    }

    /// Adds the counts of `other`.
    pub fn merge(&mut self, other: &Self) {
        for (kind, records) in other.iter() {
            self.add(kind.scope, kind.reason, records);
        }
    }

    /// Sets how many truncations of the ring file have cost an unknown number of records.
    pub fn set_truncations(&mut self, count: u64) {
        self.0.remove(&LossKind { scope: Scope::ThisRun, reason: LossReason::RingTruncated });
        self.add(Scope::ThisRun, LossReason::RingTruncated, count);
    }

    /// Returns the counts, those of this run first.
    pub fn iter(&self) -> impl Iterator<Item = (LossKind, u64)> {
        self.0.iter().map(|(kind, records)| (*kind, *records))
    }

    /// Returns the number of all lost records.
    pub fn total(&self) -> u64 {
        self.sum(|_| true)
    }

    pub(crate) fn in_scope(&self, scope: Scope) -> u64 {
        self.sum(|kind| kind.scope == scope)
    }

    /// Returns how many of the records in [`Snapshot::accepted`] are lost.
    pub fn among_accepted(&self) -> u64 {
        self.sum(|kind| kind.scope == Scope::ThisRun && kind.reason != LossReason::RingTruncated)
    }

    /// Returns the number of records that `scope` has lost for `reason`.
    pub fn get(&self, scope: Scope, reason: LossReason) -> u64 {
        self.sum(|kind| kind == LossKind { scope, reason })
    }

    /// Returns the number of records that any run has lost for `reason`.
    pub fn for_reason(&self, reason: LossReason) -> u64 {
        self.sum(|kind| kind.reason == reason)
    }

    /// Like [`Losses::for_reason`], for the merged losses of a service's runs. What one run has
    /// lost at its close counts once, although the next run finds it missing too.
    pub fn across_runs(&self, reason: LossReason) -> u64 {
        if reason != LossReason::AtClose {
            return self.for_reason(reason);
        }

        self.get(Scope::ThisRun, reason).max(self.get(Scope::EarlierRun, reason))
    }

    /// Returns how many of the lost records can be replayed from dead letters. `unsaved` is
    /// [`Snapshot::dead_letters_lost`].
    pub fn dead_letters(&self, unsaved: u64) -> u64 {
        self.sum(|kind| kind.reason.is_rejection()).saturating_sub(unsaved)
    }

    /// Returns the released list of dropped records: this run's by reason, and one entry for all
    /// losses of earlier runs.
    pub fn dropped(&self) -> Vec<(&'static str, u64)> {
        let mut counts = Vec::new();
        for (LossKind { scope, reason }, records) in self.iter() {
            match (scope, reason) {
                (Scope::EarlierRun, _) => add_count(&mut counts, scope.name(), records),
                (_, LossReason::Dropped(_) | LossReason::Unknown) => {
                    add_count(&mut counts, reason.name(), records);
                }
                (_, LossReason::Damaged | LossReason::AtClose | LossReason::RingTruncated) => {}
            }
        }
        counts
    }

    fn sum(&self, includes: impl Fn(LossKind) -> bool) -> u64 {
        let included = self.iter().filter(|(kind, _)| includes(*kind));
        included.fold(0, |sum, (_, records)| sum.saturating_add(records))
    }
}

/// Returns how many records have left the backlog, whether they were sent or lost.
pub fn sent_or_lost(sender: &SenderStats) -> u64 {
    let sent = sender.delivered + sender.adopted_delivered + sender.unconfirmed;
    sent + Losses::of_sender(sender, &Losses::default()).total()
}

/// Replaces the counts of lost records in `stats` by their sums over all `destinations`.
pub(crate) fn sum_destinations(stats: &mut Snapshot, destinations: &[Snapshot]) {
    stats.sender.dropped.clear();
    for (reason, records) in destinations.iter().flat_map(|it| &it.sender.dropped) {
        add_count(&mut stats.sender.dropped, reason, *records);
    }

    stats.sender.damaged = destinations.iter().map(|it| it.sender.damaged).sum();
    stats.sender.adopted_dropped = destinations.iter().map(|it| it.sender.adopted_dropped).sum();
    stats.lost_at_close = destinations.iter().map(|it| it.lost_at_close).sum();
}

/// Moves the `unrecoverable` records of a stopped pipeline from `stored` to `lost_at_close`.
pub(crate) fn count_lost_at_close(stats: &mut Snapshot, unrecoverable: u64) {
    // The spool's number includes refusal reports, which `stored` leaves out.
    let own_stored = stats.sender.stored.saturating_sub(stats.sender.adopted_stored);
    stats.lost_at_close = unrecoverable.min(own_stored);
    stats.sender.stored -= stats.lost_at_close;
}
