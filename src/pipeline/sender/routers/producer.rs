//! The producer ID and its sequence numbers.

use std::time::Duration;

use crate::config::Settings;
use crate::outputs::session::{Acks, Producer};
use crate::pipeline::sender::connections::connection::Connection;
use crate::pipeline::sender::connections::pool::ConnectionPool;
use crate::primitives::ids::Moment;

/// The pause between requests for a producer ID.
const PAUSE: Duration = Duration::from_secs(1);
/// The pause after the server has denied a producer ID, before one is requested again.
const DENIED_PAUSE: Duration = Duration::from_secs(300);
const NOT_OFFERED: &str = "no producer id: the broker does not offer InitProducerId";

/// A producer ID and epoch, and the sequence number of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sequence {
    /// The producer ID.
    pub producer_id: i64,
    /// The producer epoch. Sequence numbers restart at 0 in each epoch.
    pub epoch: i16,
    /// The next sequence number to assign. A batch that takes it gives it to its first record, and
    /// its other records count up from there.
    pub next: i32,
}

impl Sequence {
    /// The values that Kafka expects in a batch without sequence numbers.
    pub(crate) const NONE: Self = Self { producer_id: -1, epoch: -1, next: -1 };

    pub(crate) fn first(producer: Producer) -> Self {
        Self { producer_id: producer.id, epoch: producer.epoch, next: 0 }
    }

    /// Returns the sequence after `records` more records, or `None` if it would wrap.
    pub fn after(self, records: u32) -> Option<Self> {
        Some(Self { next: self.next.checked_add_unsigned(records)?, ..self })
    }

    /// Returns the first sequence of the next epoch, or `None` if the epochs are exhausted and a
    /// new producer ID is needed.
    pub fn next_epoch(self) -> Option<Self> {
        Some(Self { epoch: self.epoch.checked_add(1)?, next: 0, ..self })
    }

    pub(crate) fn has_same_producer(self, other: Self) -> bool {
        (self.producer_id, self.epoch) == (other.producer_id, other.epoch)
    }
}

/// Whether new batches get sequence numbers, and under which producer ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Idempotence {
    /// Batches wait for a producer ID.
    Pending,
    Enabled(Producer),
    /// Idempotence is turned off, denied, or not part of the protocol.
    Disabled,
}

/// Obtains a producer ID from the server, and repeats the request periodically if it is denied.
#[derive(Debug)]
pub(crate) struct ProducerIdManager {
    pub(crate) state: Idempotence,
    /// When to request a producer ID next. `None` if no request is needed.
    request_at: Option<Moment>,
    /// Whether the server has accepted a batch since it refused to issue or accept a producer ID.
    has_written: bool,
    /// Why there is no producer ID, although the settings ask for one.
    pub(crate) obstacle: Option<String>,
}

impl ProducerIdManager {
    pub(crate) fn new(settings: &Settings) -> Self {
        let is_enabled = settings.target.scheme.is_numbered
            && settings.session.idempotence
            && settings.session.acks == Acks::All;
        let state = if is_enabled { Idempotence::Pending } else { Idempotence::Disabled };
        let request_at = is_enabled.then_some(Moment(0));
        Self { state, request_at, has_written: false, obstacle: None }
    }

    /// Discards the current producer ID and schedules a request for a new one. Does nothing if
    /// there is no current ID.
    ///
    /// If `unusable` names an ID that the server has refused, the current ID is discarded only if
    /// it is that one. Late errors for an old ID are therefore ignored.
    pub(crate) fn replace(&mut self, unusable: Option<i64>) {
        let Idempotence::Enabled(current) = self.state else { return };
        if unusable.is_none_or(|id| id == current.id) {
            self.state = Idempotence::Pending;
            self.request_at = Some(Moment(0));
        }
    }

    pub(crate) fn handle_granted(&mut self, producer: Producer) {
        if !matches!(self.state, Idempotence::Enabled(_)) {
            *self = Self {
                state: Idempotence::Enabled(producer),
                request_at: None,
                has_written: false,
                obstacle: None,
            };
        }
    }

    /// Disables idempotence for up to `DENIED_PAUSE`, after the server has refused to issue a
    /// producer ID or to accept a batch with sequence numbers.
    pub(crate) fn handle_denied(&mut self, now: Moment, reason: String) {
        self.state = Idempotence::Disabled;
        self.request_at = Some(now.after(DENIED_PAUSE));
        self.obstacle = Some(reason);
    }

    /// Notes a temporary failure of a request. Returns false for the first one, which is routine
    /// while a broker fetches its first block of IDs from the controller.
    pub(crate) fn handle_failed(&mut self, reason: String) -> bool {
        if self.state != Idempotence::Pending {
            return false;
        }
        let previous = self.obstacle.replace(reason);
        previous.is_some()
    }

    /// Notes that the server has accepted a batch, which shows that the client may write. If a
    /// producer ID was refused earlier, that permission may be new. The first accepted batch
    /// therefore triggers another request for an ID.
    pub(crate) fn handle_written(&mut self, now: Moment) {
        let was_denied = self.state == Idempotence::Disabled && self.request_at.is_some();
        if was_denied && !self.has_written {
            self.has_written = true;
            self.request_at = Some(now);
        }
    }

    /// Requests a producer ID, if a request is due, on a connection that matches `may_ask`. Returns
    /// when the next request is due.
    pub(crate) fn poll(
        &mut self,
        now: Moment,
        pool: &mut ConnectionPool,
        may_ask: impl Fn(&Connection) -> bool,
    ) -> Option<Moment> {
        let at = self.request_at?;
        if !pool.connections().any(&may_ask) {
            return None;
        }
        if at > now {
            return Some(at);
        }

        let pause = if self.state == Idempotence::Pending { PAUSE } else { DENIED_PAUSE };
        self.request_at = Some(now.after(pause));

        let is_sent = pool.in_turn().any(|lane| {
            pool.connection(lane).is_some_and(&may_ask)
                && pool.cluster(lane).is_some_and(|cluster| cluster.request_producer_id(now))
        });
        if !is_sent && pool.record_missing_producer_support() {
            self.state = Idempotence::Disabled;
            self.obstacle = Some(NOT_OFFERED.to_owned());
        }
        self.request_at
    }
}
