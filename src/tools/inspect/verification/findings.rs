//! Selects the instances to check, and reaches the verdict.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::tools::inspect::account::{Account, InstanceAccount};
use crate::tools::inspect::verification::pauses::Pause;
use crate::tools::inspect::verification::profile::{Ending, Profile};
use crate::tools::inspect::verification::source::{Server, Store};
use crate::tools::inspect::verification::{Judgement, Period};

/// The answer to "was anything lost?". The first variant that applies is the verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "cli", derive(serde::Serialize), serde(rename_all = "snake_case"))]
pub(crate) enum Verdict {
    /// Records are missing without a report, corrupt, or more than were expected.
    Incomplete,
    /// Records were reported as lost, or log calls were refused.
    Lost,
    /// No instance was found, or none with the name.
    Empty,
    /// There is no gap, but records may be missing where nobody can tell.
    Unknown,
    Complete,
}

pub(crate) struct Findings {
    pub(crate) store: Store,
    pub(crate) servers: Vec<Server>,
    pub(crate) period: Period,
    /// The time before which retention keeps records from being checked, if it does.
    pub(crate) expired_ms: Option<i64>,
    /// When all receivers were down, as far as that limits the verdict.
    pub(crate) downtimes: Vec<Range<i64>>,
    pub(crate) pauses: Vec<Pause>,
    /// It has only the selected instances.
    pub(crate) account: Account,
    /// The profile of each of them, in the same order.
    profiles: Vec<Profile>,
    /// False if a name was asked for, and no instance has it.
    pub(crate) has_name: bool,
    /// The names of the instances that were left out.
    pub(crate) other_names: BTreeSet<String>,
}

impl Findings {
    /// Keeps the instances that have `name`, or may have it. Damage may concern any name.
    pub(crate) fn new(judgement: Judgement, name: Option<&str>) -> Self {
        let Judgement {
            store,
            servers,
            period,
            expired_ms,
            mut downtimes,
            mut pauses,
            mut account,
            profiles: all,
        } = judgement;

        let since_ms = expired_ms.unwrap_or(period.since_ms);
        downtimes.retain(|times| times.end > since_ms && times.start < period.until_ms);
        // Without a period, the verdict ends where the directories do.
        downtimes.retain(|times| times.end < i64::MAX || !period.is_all_time());
        pauses.retain(|it| it.until_ms.is_none_or(|until_ms| until_ms >= since_ms));
        pauses.retain(|it| name.is_none_or(|name| it.name == name));

        let has_name = !pauses.is_empty()
            || name.is_none_or(|name| all.iter().any(|profile| profile.name == name));

        let mut profiles = Vec::new();
        let mut other_names = BTreeSet::new();
        for (instance, profile) in std::mem::take(&mut account.instances).into_iter().zip(all) {
            if profile.may_be_named(name) {
                account.instances.push(instance);
                profiles.push(profile);
            } else {
                other_names.insert(profile.name);
            }
        }

        Self {
            store,
            servers,
            period,
            expired_ms,
            downtimes,
            pauses,
            account,
            profiles,
            has_name,
            other_names,
        }
    }

    pub(crate) fn instances(&self) -> impl Iterator<Item = (&InstanceAccount, &Profile)> {
        self.account.instances.iter().zip(&self.profiles)
    }

    /// Returns whether records exist, none is corrupt, and every gap is explained.
    pub(crate) fn is_complete(&self) -> bool {
        self.has_name
            && self.has_data()
            && !self.is_partial()
            && self.verdict() != Verdict::Incomplete
    }

    /// Returns the name of each receiver that could not be read, and the cause.
    pub(crate) fn unreachable(&self) -> impl Iterator<Item = (&str, &str)> {
        self.servers.iter().filter_map(|it| Some((it.name.as_str(), it.problem.as_deref()?)))
    }

    fn is_partial(&self) -> bool {
        self.unreachable().next().is_some()
    }

    /// Returns whether damage or an unread receiver may hide a run of any name.
    pub(crate) fn may_lack_runs(&self) -> bool {
        self.is_partial() || !self.account.damaged.is_empty()
    }

    /// In a period, all runs may have been idle.
    fn has_data(&self) -> bool {
        if self.period.is_all_time() {
            return self.account.batches > 0;
        }
        !self.account.instances.is_empty()
            || !self.pauses.is_empty()
            || self.account.foreign_batches > 0
    }

    pub(crate) fn silent(&self) -> u64 {
        self.profiles.iter().filter(|profile| profile.is_silent).count() as u64
    }

    pub(crate) fn is_kafka(&self) -> bool {
        self.store.is_kafka()
    }

    pub(crate) fn unknown_tails(&self) -> u64 {
        self.profiles.iter().filter(|profile| profile.has_unknown_tail).count() as u64
    }

    pub(crate) fn unchecked(&self) -> u64 {
        self.profiles.iter().map(|profile| profile.unchecked).fold(0, u64::saturating_add)
    }

    pub(crate) fn lost_earlier(&self) -> u64 {
        self.profiles.iter().map(|profile| profile.lost_earlier).fold(0, u64::saturating_add)
    }

    /// Returns the time up to which all runs are complete, if there is one in the period.
    pub(crate) fn complete_until_ms(&self) -> Option<i64> {
        let of_runs = self.profiles.iter().map(|profile| profile.complete_until_ms);
        let until_ms = of_runs.chain(self.pauses.iter().map(|pause| pause.since_ms)).min()?;
        let is_known = !self.period.is_all_time() && self.has_name && !self.may_lack_runs();
        (is_known && until_ms > self.period.since_ms).then_some(until_ms)
    }

    pub(crate) fn refused(&self) -> u64 {
        self.profiles.iter().map(Profile::refused_total).fold(0, u64::saturating_add)
    }

    pub(crate) fn beyond(&self) -> u64 {
        self.account.instances.iter().map(|of| of.beyond).fold(0, u64::saturating_add)
    }

    pub(crate) fn unknown_ends(&self) -> u64 {
        self.profiles.iter().filter(|profile| profile.ending != Ending::Known).count() as u64
    }

    pub(crate) fn verdict(&self) -> Verdict {
        let account = &self.account;
        if account.missing() > 0 || self.beyond() > 0 || !account.damaged.is_empty() {
            Verdict::Incomplete
        } else if account.lost() > 0 || self.refused() > 0 {
            Verdict::Lost
        } else if self.is_partial() || !self.pauses.is_empty() {
            Verdict::Unknown
        } else if !self.has_name || account.instances.is_empty() {
            Verdict::Empty
        } else if self.silent() > 0 || self.unchecked() > 0 {
            Verdict::Unknown
        } else if !self.has_data() {
            Verdict::Empty
        } else {
            Verdict::Complete
        }
    }
}
