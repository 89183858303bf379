//! The faults of each service, with their causes and next steps. The command, the status page and
//! the watcher's log all show these texts.

use std::collections::{BTreeMap, BTreeSet};

use logdrive::internals::cli::accounting::{Cause, DropReason};
use logdrive::internals::cli::stats::advice;
use logdrive::internals::cli::util::shell;

use crate::commands::verify::table::{NAMED_MAX, some_of};
use crate::inspect::account::InstanceAccount;
use crate::inspect::verification::findings::Findings;
use crate::inspect::verification::profile::{Ending, Profile, Tail};

const UNKNOWN_HOST: &str = "an unknown host";
const WHY_SILENT: &str = "The process hangs, cannot deliver, or was killed and nobody has \
    recovered it. An idle one also falls silent with an old logdrive, or if its clock is behind.";
const WHY_RINGS_LOST: &str = "Its rings were lost or damaged, as in a reboot or with a container, \
    and with them any last records. The same is said if its `logdrive run` was killed.";
const IF_GONE: &str =
    "If the host or its spool is gone, the run is listed until --forget-silent has passed.";
const PREVENTION: &str = "To prevent this in a container, put state.dir on a volume.";
const WHY_UNREPORTED: &str = "Kafka is not told when the run ends or is idle, so a loss after its \
    last record leaves no gap. Set watermarks.topic for the client and for verify, and let the \
    client write to it.";
const WHY_EXPIRED: &str = "The run may have ended or may hang, but Kafka has removed the \
    watermarks of that time. Keep watermarks.topic as long as the logs.";
const WHY_UNCHECKED: &str = "Absent records may be much older than the period, if their run was \
    idle. An earlier --since finds them, unless retention has deleted them.";
const WHY_NOT_EXPORTED: &str = "The store may have lost them, or the query or its retention may \
    have left them out. Export each service and index of the run, from before --since on, or pass \
    a later --since or --name.";
const WHY_NO_MARKERS: &str = "No watermark of the run was found, so a loss after its last record \
    leaves no gap. Set watermarks.topic for the client, and include that topic in the check.";
const IF_RUNNING: &str = "To check a run that is still running, pass --until 1m.";
const WHY_PAUSED: &str = "The sidecar was stopped, was behind or could not read a source, or a \
    file was truncated, or an OTLP request was too large. Start it if it is stopped; its log names \
    the files and requests.";
const WHY_KILLED: &str = "Its `logdrive run` was killed, as at a container's memory limit. Only \
    the lines of those moments may be missing.";
const WHY_UNREADABLE: &str = "a sidecar's file vanished before it was read, or a spool is damaged; \
    see the log of that process";

/// The most serious come first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Missing,
    Beyond,
    Lost,
    Silent,
    Paused,
    Killed,
    Unchecked,
    UnknownTail,
}

/// One kind of fault in the runs of one service.
pub(super) struct Fault {
    /// What is wrong, and on which hosts.
    pub title: String,
    /// The causes and the next steps, in sentences.
    pub advice: Vec<String>,
}

type Run<'a> = (&'a InstanceAccount, &'a Profile);

#[derive(Default)]
struct Affected<'a> {
    hosts: BTreeSet<String>,
    runs: Vec<Run<'a>>,
}

impl Affected<'_> {
    fn add_host(&mut self, host: &str) {
        self.hosts.insert(if host.is_empty() { UNKNOWN_HOST } else { host }.to_owned());
    }
}

/// Returns the faults of each name that has any.
pub(super) fn by_name(findings: &Findings) -> BTreeMap<&str, Vec<Fault>> {
    let mut all = BTreeMap::<(&str, Kind), Affected<'_>>::new();
    for (of, profile) in findings.instances() {
        for kind in kinds(of, profile, findings) {
            let affected = all.entry((&profile.name, kind)).or_default();
            affected.add_host(&profile.host);
            affected.runs.push((of, profile));
        }
    }
    for pause in &findings.pauses {
        let kind = if pause.is_for_kill { Kind::Killed } else { Kind::Paused };
        all.entry((&pause.name, kind)).or_default().add_host(&pause.host);
    }

    let mut faults = BTreeMap::<_, Vec<_>>::new();
    for ((name, kind), affected) in all {
        faults.entry(name).or_default().push(describe(kind, name, &affected, findings));
    }
    faults
}

/// Returns how to call the service with `name` in a sentence.
pub(super) fn service(name: &str) -> &str {
    if name.is_empty() { "an unknown service" } else { name }
}

fn kinds(of: &InstanceAccount, profile: &Profile, findings: &Findings) -> Vec<Kind> {
    // Without a period, a run without watermarks counts as silent, but needs other advice.
    let is_open_in_export = findings.store.is_export() && profile.ending == Ending::Unknown;
    let has_watermarks =
        if is_open_in_export { profile.has_watermarks } else { findings.store.has_watermarks() };
    let all = [
        (Kind::Missing, of.missing > 0),
        (Kind::Beyond, of.beyond > 0),
        (Kind::Lost, of.lost > 0 || profile.refused_total() > 0),
        (Kind::Silent, profile.is_silent() && has_watermarks),
        // In other stores, they are the fault of the receiver that cannot be read.
        (Kind::Unchecked, profile.unchecked > 0 && findings.store.needs_watermark_topic()),
        (Kind::UnknownTail, profile.has_unknown_tail() || (profile.is_silent() && !has_watermarks)),
    ];
    all.into_iter().filter_map(|(kind, applies)| applies.then_some(kind)).collect()
}

fn describe(kind: Kind, name: &str, affected: &Affected<'_>, findings: &Findings) -> Fault {
    let hosts = some_of(&affected.hosts);
    let runs = &affected.runs[..];
    let flag = shell::flag("--name", if name.is_empty() { "NAME" } else { name });
    let place = if hosts == UNKNOWN_HOST { "its host" } else { &hosts };
    let drain =
        format!("On {place}, run `logdrive spool {flag}`, and then `logdrive drain {flag}`.");

    let is_export = findings.store.is_export();
    let (what, advice) = match kind {
        Kind::Missing => ("records missing", for_missing(drain, findings)),
        Kind::Beyond => ("more records than expected", vec!["Correct --expect.".to_owned()]),
        Kind::Lost => ("records lost", for_losses(runs, findings)),
        Kind::Silent if findings.period.is_all_time() => {
            ("no end-of-run marker", for_silence(runs, drain, findings))
        }
        Kind::Silent => ("silent", for_silence(runs, drain, findings)),
        Kind::Paused => ("sources unread", vec![WHY_PAUSED.to_owned()]),
        Kind::Killed => ("killed", vec![WHY_KILLED.to_owned()]),
        Kind::Unchecked if is_export => ("records unchecked", vec![WHY_NOT_EXPORTED.to_owned()]),
        Kind::UnknownTail if is_export => ("tail unknown", vec![WHY_NO_MARKERS.to_owned()]),
        Kind::Unchecked => ("records unchecked", vec![WHY_UNCHECKED.to_owned()]),
        Kind::UnknownTail => ("tail unknown", for_unknown_tails(runs)),
    };
    Fault { title: format!("{what} on {hosts}"), advice }
}

fn for_missing(drain: String, findings: &Findings) -> Vec<String> {
    let mut advice = Vec::new();
    for name in &findings.new_receivers {
        advice.push(format!(
            "The receiver {name} began with an empty directory. If it had a disk before, the \
             records may have been lost with that."
        ));
    }

    let elsewhere = if findings.store.is_export() {
        "The store may have lost or discarded them. Check that the query has no limit, and selects \
         each service and index of the run. If it selects a period, pass --since and --until. \
         They may also be in flight, or wait in a spool."
    } else if findings.is_kafka() {
        "They may be in a spool or in another topic, so pass the URL of each topic of the run."
    } else {
        "They may be in a spool or on another receiver, so pass each receiver, not a load balancer."
    };
    advice.extend([elsewhere.to_owned(), drain]);
    advice
}

fn for_losses(runs: &[Run<'_>], findings: &Findings) -> Vec<String> {
    let mut reasons = BTreeSet::new();
    for (of, profile) in runs {
        for (cause, _) in &of.causes {
            let remedy = match cause {
                Cause::Dropped(DropReason::Unreadable) => WHY_UNREADABLE,
                Cause::Dropped(_) | Cause::Damaged => advice::for_loss((*cause).into()),
                Cause::Unknown(_) => "only a newer logdrive command knows this cause",
            };
            reasons.insert(format!("Dropped ({}): {remedy}.", cause.name()));
        }
        for (reason, _) in &profile.refused {
            reasons.insert(format!("Refused ({reason}): {}.", advice::for_refusal(reason)));
        }
    }

    let mut advice = Vec::from_iter(reasons);
    let has_times = findings.store.has_watermarks() || findings.period.is_all_time();
    if !has_times && findings.totals.refused > 0 {
        let text = "Only watermarks say when a call was refused, so the count includes the first \
            report after the period.";
        advice.push(text.to_owned());
    }
    advice
}

fn for_silence(runs: &[Run<'_>], drain: String, findings: &Findings) -> Vec<String> {
    let is_all_time = findings.period.is_all_time();
    let mut advice = Vec::new();
    if runs.iter().any(|(_, profile)| profile.ending == Ending::RingsLost) {
        advice.push(WHY_RINGS_LOST.to_owned());
    }

    let open = Vec::from_iter(runs.iter().filter(|(_, it)| it.ending == Ending::Unknown));
    if !open.is_empty() && is_all_time && findings.store.is_export() {
        advice.push(IF_RUNNING.to_owned());
    }
    if !open.is_empty() {
        advice.push(WHY_SILENT.to_owned());
    }
    // A run that no server has heard of was found on this host.
    if !open.is_empty() || runs.iter().any(|(_, profile)| profile.logged.is_none()) {
        advice.push(drain);
    }
    if findings.is_kafka() && open.iter().any(|(_, profile)| profile.name.is_empty()) {
        advice.push("Each client needs watermarks.topic, kept as long as the logs.".to_owned());
    }

    let mut flags = String::new();
    for (of, profile) in open.iter().take(NAMED_MAX) {
        if let Some(logged) = profile.logged {
            flags += &format!(" --expect {}:{logged}", of.instance);
        }
    }
    if !flags.is_empty() && !is_all_time {
        advice.push(IF_GONE.to_owned());
        advice.push(format!("To accept the possible loss, pass{flags}"));
    }

    advice.push(PREVENTION.to_owned());
    advice
}

fn for_unknown_tails(runs: &[Run<'_>]) -> Vec<String> {
    let mut advice = Vec::new();
    if runs.iter().any(|(_, profile)| profile.tail == Tail::Expired) {
        advice.push(WHY_EXPIRED.to_owned());
    }
    if runs.iter().any(|(_, profile)| profile.tail != Tail::Expired) {
        advice.push(WHY_UNREPORTED.to_owned());
    }
    advice
}
