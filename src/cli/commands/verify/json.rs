//! The result as JSON.

use std::io;

use logdrive::internals::cli::time::UtcMillis;
use serde::Serialize;

use crate::inspect::account::{Damage, InstanceAccount};
use crate::inspect::verification::findings::{Findings, Verdict};
use crate::inspect::verification::outages::{Outage, OutageKind};
use crate::inspect::verification::pauses::Pause;
use crate::inspect::verification::profile::{Ending, Profile};
use crate::inspect::verification::{Period, summary};
use crate::shared::json;

pub(super) fn line(findings: &Findings) -> io::Result<String> {
    json::line(&AccountJson::new(findings))
}

#[derive(Serialize)]
struct AccountJson<'a> {
    complete: bool,
    verdict: Verdict,
    /// The runs to which the verdict applies.
    covers: String,
    #[serde(flatten)]
    period: Option<PeriodJson>,
    downtimes: Vec<DowntimeJson>,
    unreachable: Vec<UnreachableJson<'a>>,
    pauses: Vec<PauseJson<'a>>,
    unknown_ends: u64,
    lost: u64,
    /// The unread bytes of a sidecar's lost files, for which `lost` includes an estimate.
    lost_file_bytes: u64,
    missing: u64,
    unchecked: u64,
    refused: u64,
    files: u64,
    batches: u64,
    records: u64,
    bytes: u64,
    foreign: ForeignJson,
    instances: Vec<InstanceJson<'a>>,
    damaged: Vec<DamageJson<'a>>,
    torn: Vec<DamageJson<'a>>,
    set_aside: Vec<DamageJson<'a>>,
}

impl<'a> AccountJson<'a> {
    fn new(findings: &'a Findings) -> Self {
        let account = &findings.account;
        let period = findings.period;
        Self {
            complete: findings.verdict() == Verdict::Complete,
            verdict: findings.verdict(),
            covers: summary::coverage(findings),
            period: (!period.is_all_time()).then(|| PeriodJson::new(findings)),
            downtimes: findings.outages.iter().map(DowntimeJson::new).collect(),
            unreachable: findings
                .unreachable()
                .map(|(source, problem)| UnreachableJson { source, problem })
                .collect(),
            pauses: findings.pauses.iter().map(PauseJson::new).collect(),
            unknown_ends: findings.unknown_ends(),
            lost: account.lost(),
            lost_file_bytes: findings.totals.lost_file_bytes,
            missing: account.missing(),
            unchecked: findings.totals.unchecked,
            refused: findings.totals.refused,
            files: account.files,
            batches: account.batches,
            records: account.records,
            bytes: account.bytes,
            foreign: ForeignJson {
                batches: account.foreign_batches,
                records: account.foreign_records,
                duplicates: account.foreign_duplicates,
            },
            instances: findings
                .instances()
                .map(|(of, it)| InstanceJson::new(of, it, period))
                .collect(),
            damaged: account.damaged.iter().map(DamageJson::new).collect(),
            torn: account.torn.iter().map(DamageJson::new).collect(),
            set_aside: account.set_aside.iter().map(DamageJson::new).collect(),
        }
    }
}

fn time(time_ms: i64) -> String {
    UtcMillis(time_ms).to_string()
}

#[derive(Serialize)]
struct PeriodJson {
    since: String,
    until: String,
    complete_until: Option<String>,
    /// Set if retention may hide a silent run.
    watermarks_expired_before: Option<String>,
    /// The runs from which something has arrived after the period.
    live_runs: u64,
    silent: u64,
    unknown_tails: u64,
    lost_earlier: u64,
}

impl PeriodJson {
    fn new(findings: &Findings) -> Self {
        Self {
            since: time(findings.period.since_ms),
            until: time(findings.period.until_ms),
            complete_until: findings.complete_until_ms().map(time),
            watermarks_expired_before: findings.watermarks_expired_ms.map(time),
            live_runs: findings.totals.live_runs,
            silent: findings.totals.silent(),
            unknown_tails: findings.totals.unknown_tails(),
            lost_earlier: findings.totals.lost_earlier,
        }
    }
}

#[derive(Serialize)]
struct DowntimeJson {
    since: String,
    until: Option<String>,
    kind: OutageKind,
}

impl DowntimeJson {
    fn new(outage: &Outage) -> Self {
        let until = (!outage.is_ongoing()).then(|| time(outage.times.end));
        Self { since: time(outage.times.start), until, kind: outage.kind }
    }
}

#[derive(Serialize)]
struct UnreachableJson<'a> {
    source: &'a str,
    problem: &'a str,
}

#[derive(Serialize)]
struct PauseJson<'a> {
    name: &'a str,
    host: &'a str,
    since: String,
    until: Option<String>,
}

impl<'a> PauseJson<'a> {
    fn new(pause: &'a Pause) -> Self {
        Self {
            name: &pause.name,
            host: &pause.host,
            since: time(pause.since_ms),
            until: pause.until_ms.map(time),
        }
    }
}

#[derive(Serialize)]
struct InstancePeriodJson {
    silent: bool,
    unknown_tail: bool,
    last_heard: Option<String>,
    complete_until: Option<String>,
}

#[derive(Serialize)]
struct ForeignJson {
    batches: u64,
    records: u64,
    duplicates: u64,
}

#[derive(Serialize)]
struct InstanceJson<'a> {
    instance: String,
    name: Option<&'a str>,
    host: Option<&'a str>,
    last_time: Option<String>,
    /// Whether its final number of records is known: `known`, `unknown` or `rings_lost`.
    end: &'static str,
    #[serde(flatten)]
    period: Option<InstancePeriodJson>,
    batches: u64,
    records: u64,
    duplicates: u64,
    lost: u64,
    #[serde(serialize_with = "json::object")]
    causes: Vec<(&'static str, u64)>,
    #[serde(serialize_with = "json::object")]
    refused: &'a [(String, u64)],
    deleted: u64,
    missing: u64,
    gaps: Vec<GapJson>,
    expected: Option<u64>,
    beyond: u64,
}

impl<'a> InstanceJson<'a> {
    fn new(account: &InstanceAccount, profile: &'a Profile, period: Period) -> Self {
        let known = |text: &'a str| Some(text).filter(|text| !text.is_empty());
        Self {
            instance: account.instance.to_string(),
            name: known(&profile.name),
            host: known(&profile.host),
            last_time: profile.last_ms.map(time),
            period: (!period.is_all_time()).then(|| InstancePeriodJson {
                silent: profile.is_silent(),
                unknown_tail: profile.has_unknown_tail(),
                last_heard: profile.heard_ms.map(time),
                complete_until: Some(profile.complete_until_ms)
                    .filter(|it| *it > period.since_ms)
                    .map(time),
            }),
            end: match profile.ending {
                Ending::Known => "known",
                Ending::Unknown => "unknown",
                Ending::RingsLost => "rings_lost",
            },
            batches: account.batches,
            records: account.records,
            duplicates: account.duplicates,
            lost: account.lost,
            causes: account.causes.iter().map(|(cause, count)| (cause.name(), *count)).collect(),
            refused: &profile.refused,
            deleted: account.deleted,
            missing: account.missing,
            gaps: account
                .gaps
                .iter()
                .map(|gap| GapJson { first: gap.start, count: gap.end - gap.start })
                .collect(),
            expected: account.expected,
            beyond: account.beyond,
        }
    }
}

#[derive(Serialize)]
struct GapJson {
    first: u64,
    count: u64,
}

#[derive(Serialize)]
struct DamageJson<'a> {
    path: String,
    position: u64,
    bytes: u64,
    problem: &'a str,
}

impl<'a> DamageJson<'a> {
    fn new(damage: &'a Damage) -> Self {
        Self {
            path: damage.path.display().to_string(),
            position: damage.position,
            bytes: damage.bytes,
            problem: &damage.problem,
        }
    }
}
