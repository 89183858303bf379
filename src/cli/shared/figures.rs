//! A destination's statistics as the tools hold them.
//!
//! Unlike a [`Snapshot`], they can come from another version of logdrive, with other reasons, and
//! can be the sum of several processes.

use std::collections::BTreeMap;

use logdrive::internals::cli::stats::{Health, LossReason, Losses, Scope};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The maximum number of servers whose counters a sum keeps.
const SUMMED_SERVERS_MAX: usize = 256;

/// Counts by reason or by bucket.
pub(crate) type Counts = BTreeMap<String, u64>;

/// The members of [`Snapshot::to_json`] that the tools use.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Figures {
    pub accepted: u64,
    pub delivered: u64,
    pub adopted_delivered: u64,
    pub unconfirmed: u64,
    pub refused: Counts,
    pub stored: u64,
    pub stored_bytes: u64,
    pub oldest_ms: u64,
    pub slots_left: Counts,
    pub bytes_wire: u64,
    pub retries: u64,
    pub answers: Counts,
    pub answers_ms: u64,
    pub arena_used_percent: u64,
    pub spool_bytes_max: u64,
    pub spool_errors: u64,
    pub spool_memory_mode: bool,
    pub credentials_failure: String,
    pub discovery_failure: String,
    pub receivers: Vec<ServerFigures>,
    pub damaged: u64,
    pub flattened: u64,
    pub redacted: u64,
    #[serde(serialize_with = "serialize_losses", deserialize_with = "deserialize_losses")]
    losses: Losses,
}

/// The counterpart of [`ReceiverStats`].
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct ServerFigures {
    pub address: String,
    pub is_connected: bool,
    pub records: u64,
    pub bytes: u64,
    pub failures: u64,
    pub last_failure: String,
}

impl Figures {
    /// Returns the figures of a destination in this process.
    pub(crate) fn of(health: &Health) -> Self {
        let figures: Self = serde_json::from_str(&health.stats.to_json()).unwrap_or_default();
        figures.with_losses(health.losses.clone())
    }

    pub(crate) fn with_losses(self, losses: Losses) -> Self {
        Self { losses, ..self }
    }

    pub(crate) fn losses(&self) -> Losses {
        self.losses.clone()
    }

    /// Returns the acknowledged records, including those of earlier runs.
    pub(crate) fn delivered_total(&self) -> u64 {
        self.delivered.saturating_add(self.adopted_delivered)
    }

    pub(crate) fn refused_total(&self) -> u64 {
        self.refused.values().copied().fold(0, u64::saturating_add)
    }

    /// Adds the counters of another process. Gauges and texts stay as they are.
    pub(crate) fn add(&mut self, other: &Self) {
        self.losses.merge(&other.losses);

        add(&mut self.accepted, other.accepted);
        add(&mut self.delivered, other.delivered);
        add(&mut self.adopted_delivered, other.adopted_delivered);
        add(&mut self.unconfirmed, other.unconfirmed);
        add(&mut self.damaged, other.damaged);
        add(&mut self.flattened, other.flattened);
        add(&mut self.redacted, other.redacted);
        add(&mut self.bytes_wire, other.bytes_wire);
        add(&mut self.retries, other.retries);
        add(&mut self.answers_ms, other.answers_ms);
        add(&mut self.spool_errors, other.spool_errors);
        add_counts(&mut self.refused, &other.refused);
        add_counts(&mut self.answers, &other.answers);

        for server in &other.receivers {
            self.add_server(server);
        }
    }

    fn add_server(&mut self, server: &ServerFigures) {
        if let Some(known) = self.receivers.iter_mut().find(|it| it.address == server.address) {
            add(&mut known.records, server.records);
            add(&mut known.bytes, server.bytes);
            add(&mut known.failures, server.failures);
        } else if self.receivers.len() < SUMMED_SERVERS_MAX {
            self.receivers.push(server.clone());
        }
    }
}

/// Saturates, because the numbers come from the files of other users.
fn add(sum: &mut u64, count: u64) {
    *sum = sum.saturating_add(count);
}

fn add_counts(sums: &mut Counts, counts: &Counts) {
    for (name, count) in counts {
        add(sums.entry(name.clone()).or_default(), *count);
    }
}

fn serialize_losses<S: Serializer>(losses: &Losses, serializer: S) -> Result<S::Ok, S::Error> {
    let mut scopes = BTreeMap::<&str, BTreeMap<&str, u64>>::new();
    for (kind, records) in losses.iter() {
        scopes.entry(kind.scope.name()).or_default().insert(kind.reason.name(), records);
    }
    scopes.serialize(serializer)
}

pub(crate) fn deserialize_losses<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Losses, D::Error> {
    let scopes = BTreeMap::<String, Counts>::deserialize(deserializer)?;

    let mut losses = Losses::default();
    for scope in Scope::ALL {
        for (reason, records) in scopes.get(scope.name()).into_iter().flatten() {
            losses.add(scope, LossReason::parse(reason), *records);
        }
    }
    Ok(losses)
}
