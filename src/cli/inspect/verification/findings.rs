//! Selects the instances to check, and reaches the verdict.

use std::collections::{BTreeMap, BTreeSet};

use crate::inspect::account::{Account, InstanceAccount};
use crate::inspect::verification::counts::Counts;
use crate::inspect::verification::outages::Outage;
use crate::inspect::verification::pauses::Pause;
use crate::inspect::verification::profile::{Ending, Profile};
use crate::inspect::verification::source::{Server, Store};
use crate::inspect::verification::{Judgement, Period};

/// The answer to "was anything lost?". The worst finding decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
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
    /// The time before which retention may hide a silent run that would otherwise count.
    pub(crate) watermarks_expired_ms: Option<i64>,
    has_test_record: bool,
    /// The outages that limit the verdict.
    pub(crate) outages: Vec<Outage>,
    pub(crate) new_receivers: Vec<String>,
    /// The name that was asked for.
    name: Option<String>,
    pub(crate) totals: Counts,
    /// The counts of each name, including those whose runs have all ended before the period.
    pub(crate) services: BTreeMap<String, Counts>,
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
        let Judgement { period, mut outages, mut pauses, mut account, .. } = judgement;

        let since_ms = judgement.expired_ms.unwrap_or(period.since_ms);
        outages.retain(|it| it.times.end > since_ms && it.times.start < period.until_ms);
        // Without a period, the verdict ends where the stored data does.
        outages.retain(|it| !it.is_ongoing() || !period.is_all_time());
        pauses.retain(|it| it.until_ms.is_none_or(|until_ms| until_ms >= since_ms));
        pauses.retain(|it| name.is_none_or(|name| it.name == name));

        let all = judgement.profiles;
        let has_name = !pauses.is_empty()
            || name.is_none_or(|name| all.iter().any(|profile| profile.name == name));

        let mut totals = Counts::default();
        let mut services = BTreeMap::<_, Counts>::new();
        for (service, end_ms) in judgement.earlier_ends {
            if name.is_none_or(|name| service == name) {
                services.entry(service).or_default().heard_ms = Some(end_ms);
            }
        }
        for pause in &pauses {
            totals.add_pause(pause);
            services.entry(pause.name.clone()).or_default().add_pause(pause);
        }

        let mut profiles = Vec::new();
        let mut other_names = BTreeSet::new();
        for (instance, profile) in std::mem::take(&mut account.instances).into_iter().zip(all) {
            if profile.may_be_named(name) {
                totals.add_run(&instance, &profile);
                services.entry(profile.name.clone()).or_default().add_run(&instance, &profile);
                account.instances.push(instance);
                profiles.push(profile);
            } else {
                other_names.insert(profile.name);
            }
        }

        Self {
            store: judgement.store,
            servers: judgement.servers,
            period,
            expired_ms: judgement.expired_ms,
            watermarks_expired_ms: judgement.watermarks_expired_ms,
            has_test_record: judgement.has_test_record,
            outages,
            new_receivers: judgement.new_receivers,
            name: name.map(str::to_owned),
            totals,
            services,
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

    /// Returns whether all servers were read, and have nothing but a test record of `doctor`.
    pub(crate) fn has_only_test_record(&self) -> bool {
        self.has_test_record
            && self.has_name
            && !self.is_partial()
            && self.verdict() == Verdict::Empty
    }

    /// Returns the name of each receiver that could not be read, and the cause.
    pub(crate) fn unreachable(&self) -> impl Iterator<Item = (&str, &str)> {
        self.servers.iter().filter_map(|it| Some((it.name.as_str(), it.problem.as_deref()?)))
    }

    fn is_partial(&self) -> bool {
        self.unreachable().next().is_some()
    }

    /// Returns whether damage or an unread receiver may hide a run of any name.
    fn may_lack_runs(&self) -> bool {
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

    pub(crate) fn is_kafka(&self) -> bool {
        self.store.is_kafka()
    }

    /// Returns whether the verdict holds only up to [`Findings::covered_until_ms`].
    pub(crate) fn has_time_limit(&self) -> bool {
        !self.period.is_all_time() || self.totals.live_runs > 0
    }

    /// Returns the end of the period, or the last end if no run is live by then. Without a period,
    /// it is the time up to which all running runs were heard of.
    pub(crate) fn covered_until_ms(&self) -> i64 {
        if self.period.is_all_time() {
            let running = self.profiles.iter().filter(|profile| profile.is_live);
            return running.filter_map(|profile| profile.heard_ms).min().unwrap_or(i64::MAX);
        }

        // A run without a name does not show that the service in question is running.
        let named = self.name.as_ref().and_then(|name| self.services.get(name));
        named.unwrap_or(&self.totals).no_run_since_ms().unwrap_or(self.period.until_ms)
    }

    /// Returns the time up to which all runs are complete, if there is one in the period.
    pub(crate) fn complete_until_ms(&self) -> Option<i64> {
        let until_ms = self.totals.complete_until_ms(self.period).min(self.covered_until_ms());
        let is_known = !self.period.is_all_time() && self.has_name && !self.may_lack_runs();
        (is_known && until_ms > self.period.since_ms).then_some(until_ms)
    }

    /// Returns the time up to which no run has a gap, if the verdict is unknown from then on.
    pub(crate) fn without_gap_until_ms(&self) -> Option<i64> {
        let until_ms = self.totals.complete_until_ms(self.period);
        (self.verdict() == Verdict::Unknown && until_ms > self.period.since_ms).then_some(until_ms)
    }

    /// Returns the time up to which one of the `services` is complete.
    pub(crate) fn complete_until_ms_of(&self, service: &Counts) -> i64 {
        let until_ms = service.complete_until_ms(self.period);
        if self.may_lack_runs() || self.has_faults_without_name() {
            return until_ms.min(self.period.since_ms);
        }
        until_ms
    }

    pub(crate) fn unknown_ends(&self) -> u64 {
        self.profiles.iter().filter(|profile| profile.ending != Ending::Known).count() as u64
    }

    pub(crate) fn verdict(&self) -> Verdict {
        let verdict = self.verdict_by(&self.totals);
        let is_empty = match verdict {
            Verdict::Incomplete | Verdict::Lost | Verdict::Empty => false,
            // An unread receiver may have the name.
            Verdict::Unknown => !self.has_name && !self.is_partial(),
            Verdict::Complete => !self.has_name || !self.has_data(),
        };
        if is_empty { Verdict::Empty } else { verdict }
    }

    /// Returns the verdict for one of the `services`.
    pub(crate) fn verdict_of(&self, service: &Counts) -> Verdict {
        let verdict = self.verdict_by(service);
        if verdict == Verdict::Complete && self.has_faults_without_name() {
            return Verdict::Unknown;
        }
        verdict
    }

    /// Returns whether a run is at fault whose name may have expired with its watermarks.
    fn has_faults_without_name(&self) -> bool {
        let Some(unnamed) = self.services.get("") else { return false };
        let is_good = matches!(self.verdict_by(unnamed), Verdict::Complete | Verdict::Empty);
        self.watermarks_expired_ms.is_some() && !is_good
    }

    fn verdict_by(&self, counts: &Counts) -> Verdict {
        let doubts = [counts.pauses, counts.silent(), counts.unknown_tails(), counts.unchecked];
        if counts.missing > 0 || counts.beyond > 0 || !self.account.damaged.is_empty() {
            Verdict::Incomplete
        } else if counts.lost > 0 || counts.refused > 0 {
            Verdict::Lost
        } else if self.is_partial() || doubts.iter().any(|count| *count > 0) {
            Verdict::Unknown
        } else if counts.runs == 0 {
            Verdict::Empty
        } else {
            Verdict::Complete
        }
    }
}
