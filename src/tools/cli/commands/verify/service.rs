//! The result of a check for each name.

use std::collections::{BTreeMap, BTreeSet};

use crate::primitives::clock::UtcMillis;
use crate::tools::cli::commands::verify::table;
use crate::tools::cli::metrics::table::Row;
use crate::tools::inspect::account::InstanceAccount;
use crate::tools::inspect::verification::findings::Findings;
use crate::tools::inspect::verification::profile::Profile;

/// The titles for [`Service::row`].
pub(super) const HEAD: &[&str] =
    &["Service", "State", "Complete up to", "Runs", "Lost", "Missing", "Hosts at fault"];

/// The results of the runs that have one name.
#[derive(Default)]
pub(super) struct Service {
    pub runs: u64,
    pub silent: u64,
    pub still_silent: u64,
    pub unknown_tails: u64,
    pub pauses: u64,
    pub missing: u64,
    pub dropped: u64,
    pub refused: u64,
    pub earlier: u64,
    pub unchecked: u64,
    pub complete_until_ms: i64,
    /// The hosts that have each kind of fault.
    faults: BTreeMap<&'static str, BTreeSet<String>>,
}

impl Service {
    pub(super) fn all(findings: &Findings) -> BTreeMap<String, Self> {
        let period = findings.period;
        let complete_until_ms =
            if findings.may_lack_runs() { period.since_ms } else { period.until_ms };
        let blank = || Self { complete_until_ms, ..Self::default() };

        let mut services = BTreeMap::new();
        for (of, profile) in findings.instances() {
            services.entry(profile.name.clone()).or_insert_with(blank).add_run(of, profile);
        }
        for pause in &findings.pauses {
            let service = services.entry(pause.name.clone()).or_insert_with(blank);
            service.pauses += 1;
            service.complete_until_ms = service.complete_until_ms.min(pause.since_ms);
            service.add_fault("sources unread", &pause.host);
        }
        services
    }

    fn add_run(&mut self, of: &InstanceAccount, profile: &Profile) {
        self.runs += 1;
        self.silent += u64::from(profile.is_silent && !profile.is_still_silent);
        self.still_silent += u64::from(profile.is_still_silent);
        self.unknown_tails += u64::from(profile.has_unknown_tail);
        self.missing = self.missing.saturating_add(of.missing);
        self.dropped = self.dropped.saturating_add(of.lost);
        self.refused = self.refused.saturating_add(profile.refused_total());
        self.earlier = self.earlier.saturating_add(profile.lost_earlier);
        self.unchecked = self.unchecked.saturating_add(profile.unchecked);
        self.complete_until_ms = self.complete_until_ms.min(profile.complete_until_ms);

        if profile.is_silent {
            self.add_fault("silent", &profile.host);
        }
        if of.missing > 0 {
            self.add_fault("records missing", &profile.host);
        }
        if of.lost > 0 || profile.refused_total() > 0 {
            self.add_fault("records lost", &profile.host);
        }
    }

    fn add_fault(&mut self, fault: &'static str, host: &str) {
        let host = if host.is_empty() { "an unknown host" } else { host };
        self.faults.entry(fault).or_default().insert(host.to_owned());
    }

    /// Returns a text for each kind of fault, which names its hosts.
    pub(super) fn fault_texts(&self) -> Vec<String> {
        let text = |(fault, hosts)| format!("{fault} on {}", table::some_of(hosts));
        self.faults.iter().map(text).collect()
    }

    /// Returns its row of the status page.
    pub(super) fn row(&self, name: &str, findings: &Findings) -> Row {
        let lost = self.dropped.saturating_add(self.refused);
        let (class, state) = if self.missing > 0 {
            ("down", "NOT complete")
        } else if lost > 0 {
            ("down", "LOST")
        } else if !self.faults.is_empty() || self.unchecked > 0 || findings.may_lack_runs() {
            ("degraded", "UNKNOWN")
        } else if self.unknown_tails > 0 {
            ("neutral", "no gaps, tail unknown")
        } else {
            ("up", "complete")
        };
        let until = if self.complete_until_ms == findings.period.since_ms {
            table::UNKNOWN.to_owned()
        } else {
            UtcMillis(self.complete_until_ms).to_string()
        };

        let cells = vec![
            if name.is_empty() { table::UNKNOWN } else { name }.to_owned(),
            state.to_owned(),
            until,
            self.runs.to_string(),
            lost.to_string(),
            self.missing.to_string(),
            self.fault_texts().join("\n"),
        ];
        Row { class, cells }
    }
}
