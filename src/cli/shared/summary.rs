//! The summary of a delivery, as text and as JSON.

use std::fmt::Write as _;

use logdrive::Snapshot;
use logdrive::internals::cli::accounting::DropReason;
use logdrive::internals::cli::stats::{LossReason, Losses, Scope, add_count};
use logdrive::internals::cli::util::counted;
use logdrive::stats::ReceiverStats;
use serde::{Serialize, Serializer};

use crate::shared::{Outcome, json};

/// The final statistics of one client, or the sum over several consecutive ones.
#[derive(Default, Serialize)]
pub(crate) struct Summary {
    /// Records accepted from the input, plus generated loss reports.
    pub accepted: u64,
    /// Acknowledged records, including those of adopted spools.
    pub delivered: u64,
    /// The part of `delivered` that came from adopted spools.
    pub adopted_delivered: u64,
    /// Records sent over a protocol without acknowledgements.
    pub unconfirmed: u64,
    /// The source of `dropped`, `lost_at_close` and `lost_total`.
    #[serde(skip)]
    losses: Losses,
    #[serde(serialize_with = "json::object")]
    dropped: Vec<(&'static str, u64)>,
    #[serde(skip)]
    dead_letters_lost: u64,
    #[serde(serialize_with = "json::object")]
    refused: Vec<(&'static str, u64)>,
    /// Damaged records of this run, plus corrupt ranges of files. It is no part of a total.
    damaged: u64,
    #[serde(skip)]
    arena_is_lost: bool,
    lost_at_close: u64,
    lost_total: u64,
    loss_reports: u64,
    spool_errors: u64,
    /// Records that are neither delivered nor lost yet. They are in the spool or still in the
    /// rings.
    pub stored: u64,
    bytes_in: u64,
    bytes_wire: u64,
    #[serde(serialize_with = "three_decimals")]
    pub seconds: f64,
    /// The ID and accepted record count of each instance that logged, which are the values for
    /// `logdrive verify --expect`.
    #[serde(serialize_with = "json::object")]
    instances: Vec<(String, u64)>,
    #[serde(serialize_with = "receivers_json")]
    receivers: Vec<ReceiverStats>,
    /// The last error from receiver discovery, or empty.
    discovery_failure: String,
    /// Why the credentials cannot be obtained or renewed, or empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    credentials_failure: String,
}

impl Summary {
    /// Summarizes a client's final statistics and its `losses`.
    pub(crate) fn of(stats: &Snapshot, losses: Losses, seconds: f64) -> Self {
        let sender = &stats.sender;
        let ended = sender.delivered + sender.unconfirmed + losses.among_accepted();
        let has_logged = stats.accepted > 0 && !stats.instance.is_empty();
        let instances = has_logged.then(|| (stats.instance.clone(), stats.accepted));

        let mut summary = Self {
            instances: instances.into_iter().collect(),
            accepted: stats.accepted,
            delivered: sender.delivered + sender.adopted_delivered,
            adopted_delivered: sender.adopted_delivered,
            unconfirmed: sender.unconfirmed,
            stored: sender.adopted_stored + stats.accepted.saturating_sub(ended),
            dead_letters_lost: stats.dead_letters_lost,
            refused: stats.refused.clone(),
            damaged: sender.damaged + stats.spool_damages,
            arena_is_lost: stats.arena_is_lost,
            loss_reports: stats.loss_reports,
            spool_errors: stats.spool_errors,
            bytes_in: stats.bytes_in,
            bytes_wire: sender.bytes_wire,
            seconds,
            receivers: sender.receivers.clone(),
            discovery_failure: sender.discovery_failure.clone(),
            credentials_failure: sender.credentials_failure.clone(),
            ..Self::default()
        };
        summary.add_losses(&losses);
        summary
    }

    fn add_losses(&mut self, losses: &Losses) {
        self.losses.merge(losses);
        self.dropped = self.losses.dropped();
        self.lost_at_close = self.losses.get(Scope::ThisRun, LossReason::AtClose);
        self.lost_total = self.losses.total();
    }

    /// Adds the summary of a later client.
    pub(crate) fn add(&mut self, next: Summary) {
        self.instances.extend(next.instances);
        self.accepted += next.accepted;
        self.delivered += next.delivered;
        self.adopted_delivered += next.adopted_delivered;
        self.unconfirmed += next.unconfirmed;
        self.stored += next.stored;
        self.damaged += next.damaged;
        self.arena_is_lost |= next.arena_is_lost;
        self.dead_letters_lost += next.dead_letters_lost;
        self.loss_reports += next.loss_reports;
        self.spool_errors += next.spool_errors;
        self.bytes_in += next.bytes_in;
        self.bytes_wire += next.bytes_wire;
        self.seconds += next.seconds;
        self.discovery_failure = next.discovery_failure;
        self.credentials_failure = next.credentials_failure;
        self.add_losses(&next.losses);

        for (reason, count) in next.refused {
            add_count(&mut self.refused, reason, count);
        }
        for receiver in next.receivers {
            match self.receivers.iter_mut().find(|known| known.address == receiver.address) {
                Some(known) => {
                    known.batches += receiver.batches;
                    known.records += receiver.records;
                    known.bytes += receiver.bytes;
                }
                None => self.receivers.push(receiver),
            }
        }
    }

    /// Counts records that the command itself has dropped.
    pub(crate) fn add_dropped(&mut self, reason: DropReason, count: u64) {
        let mut losses = Losses::default();
        losses.add(Scope::ThisRun, LossReason::Dropped(reason), count);
        self.add_losses(&losses);
    }

    /// Returns `Good` only if nothing was refused, dropped, damaged or left in the spool.
    pub(crate) fn outcome(&self) -> Outcome {
        let is_good = self.stored == 0
            && self.losses.total() == 0
            && self.refused.is_empty()
            && self.damaged == 0
            && !self.arena_is_lost
            && self.spool_errors == 0;
        if is_good { Outcome::Good } else { Outcome::Bad }
    }

    /// Formats the summary as one line of text.
    pub(crate) fn text(&self) -> String {
        let rate = self.delivered as f64 / self.seconds.max(0.001);
        let mut text = format!("{} records delivered", self.delivered);
        // Writing to a `String` cannot fail, here and below.
        if self.adopted_delivered > 0 {
            let _infallible =
                write!(text, ", {} of them from earlier runs", self.adopted_delivered);
        }
        let _infallible = write!(
            text,
            ", {} stored; {:.1} s, {rate:.0} records/s, {} bytes read, {} bytes sent",
            self.stored, self.seconds, self.bytes_in, self.bytes_wire,
        );
        if self.unconfirmed > 0 {
            let _infallible = write!(text, "; {} sent without confirmation", self.unconfirmed);
        }

        for (reason, count) in &self.refused {
            let _infallible = write!(text, "; refused ({reason}): {count}");
        }
        text.push_str(&self.loss_text());

        if self.spool_errors > 0 {
            let _infallible = write!(text, "; spool I/O errors: {}", self.spool_errors);
        }
        for failure in [&self.discovery_failure, &self.credentials_failure] {
            if !failure.is_empty() {
                let _infallible = write!(text, "; {failure}");
            }
        }

        if self.stored > 0 {
            let _infallible = write!(text, "; {} waiting", counted(self.stored, "record"));
            text.push_str(&self.backlog_cause());
        } else if self.losses.total() > 0 {
            for server in self.receivers.iter().filter(|one| !one.last_failure.is_empty()) {
                let _infallible = write!(text, "; last error from {}", reason(server));
            }
        }
        text
    }

    /// Lists the lost records by reason, with their total and what to do about them.
    fn loss_text(&self) -> String {
        let mut text = String::new();
        for (kind, count) in self.losses.iter() {
            text += &format!("; dropped ({kind}): {count}");
        }
        if let total @ 1.. = self.losses.total() {
            text += &format!("; {} lost in total", counted(total, "record"));
        }
        if self.loss_reports > 0 {
            text += &format!("; the totals include {}", counted(self.loss_reports, "loss report"));
        }

        if self.losses.dead_letters(self.dead_letters_lost) > 0 {
            text += "; list rejected records with `logdrive spool [DIR] --dead-letters`";
        }
        if self.dead_letters_lost > 0 {
            let records = counted(self.dead_letters_lost, "rejected record");
            text += &format!("; {records} cannot be replayed");
        }
        if self.damaged > 0 {
            text += "; files were damaged, so check the log with `logdrive verify`";
        }
        if self.arena_is_lost {
            text += "; the ring file was truncated";
        }
        if self.losses.for_reason(LossReason::AtClose) > 0 {
            text += "; records were held in memory because the spool was not writable";
        }
        text
    }

    /// Explains from the connection states why records remain in the spool.
    fn backlog_cause(&self) -> String {
        if self.receivers.is_empty() && self.credentials_failure.is_empty() {
            return "; no address was found for the receivers".to_owned();
        }

        let away = self.receivers.iter().filter(|receiver| !receiver.is_connected);
        let away: Vec<_> = away.map(reason).collect();
        if !away.is_empty() {
            return format!("; not connected: {}", away.join(", "));
        }

        let refusing = self.receivers.iter().filter(|one| !one.last_failure.is_empty());
        let refusing: Vec<_> = refusing.map(reason).collect();
        if refusing.is_empty() {
            String::new()
        } else {
            format!("; rejected by {}", refusing.join(", "))
        }
    }

    /// A JSON line with one additional field.
    pub(crate) fn json_with(&self, name: &str, value: impl Serialize) -> std::io::Result<String> {
        #[derive(Serialize)]
        struct Extended<'a, T: Serialize> {
            #[serde(flatten)]
            summary: &'a Summary,
            #[serde(flatten, serialize_with = "json::object")]
            extra: [(&'a str, T); 1],
        }
        json::line(&Extended { summary: self, extra: [(name, value)] })
    }
}

/// Formats an address with its last connection failure.
fn reason(receiver: &ReceiverStats) -> String {
    match receiver.last_failure.as_str() {
        "" => receiver.address.clone(),
        why => format!("{} ({why})", receiver.address),
    }
}

fn three_decimals<S: Serializer>(value: &f64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64((value * 1e3).round() / 1e3)
}

fn receivers_json<S: Serializer>(all: &[ReceiverStats], serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Receiver<'a> {
        address: &'a str,
        batches: u64,
        records: u64,
        bytes: u64,
        last_failure: &'a str,
    }

    serializer.collect_seq(all.iter().map(|stats| Receiver {
        address: &stats.address,
        batches: stats.batches,
        records: stats.records,
        bytes: stats.bytes,
        last_failure: &stats.last_failure,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summaries_are_added_per_reason_and_receiver() {
        let receiver = |address: &str, records| {
            let mut receiver = ReceiverStats::default();
            receiver.address = address.to_owned();
            receiver.records = records;
            receiver
        };
        let summary = |address: &str, reason, count| {
            let mut stats = Snapshot::default();
            stats.instance = format!("i{count}");
            stats.accepted = count;
            stats.sender.delivered = count;
            stats.sender.dropped = vec![(reason, count)];
            stats.sender.damaged = 1;
            stats.sender.receivers = vec![receiver(address, count)];
            Summary::of(&stats, Losses::of(&stats), 1.0)
        };
        let mut sum = Summary::default();
        assert!(matches!(sum.outcome(), Outcome::Good));
        for next in
            [summary("a", "quota", 1), summary("b", "rejected", 2), summary("a", "quota", 4)]
        {
            sum.add(next);
        }
        assert_eq!(sum.receivers, [receiver("a", 5), receiver("b", 2)]);
        assert!(matches!(sum.outcome(), Outcome::Bad));
        let line = json::line(&sum).unwrap();
        assert!(line.contains("\"dropped\":{\"rejected\":2,\"quota\":5}"), "{line}");
        assert!(line.contains(r#""instances":{"i1":1,"i2":2,"i4":4}"#), "{line}");
        assert!(sum.text().starts_with("7 records delivered, 0 stored"), "{}", sum.text());
        assert!(sum.text().contains("(damaged): 3; 10 records lost in total"), "{}", sum.text());
    }
}
