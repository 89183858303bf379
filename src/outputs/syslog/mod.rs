//! Syslog over TCP: each record is an RFC 5424 or RFC 3164 message.
//!
//! The protocol has no acknowledgements. But a server that reads to the end of a connection and
//! then closes it has read everything, while one that is killed earlier causes a reset. So
//! connections are short-lived: we shut down the write half, and the batches count as delivered
//! (*confirmed*) when the server closes its half too. If a connection ends in any other way, all
//! its batches are sent again.
//!
//! The entry of the option `syslog.format` has the mapping of a record to a message.
//!
//! The client writes for up to 5 s, or until it is idle for 250 ms. It waits a second, and then
//! closes its half of the connection while another connection takes over.

mod header;
mod message;
mod message_tests;
mod parameters;
mod split;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use crate::batch::Header;
use crate::outputs::scheme::Scheme;
use crate::outputs::session::{
    Answer, BatchInfo, Broken, Connect, Event, Fault, Options, Outgoing, Rejected, Room, Routing,
    Session,
};
use crate::outputs::syslog::message::Format;
use crate::outputs::transmit::{Transmit, TransmitBatch};
use crate::primitives::ids::Moment;

/// The `syslog://` scheme. A batch can go to any of the URL's hosts. The default ports are from RFC
/// 6587 (TCP) and RFC 5425 (TLS).
pub const SYSLOG: Scheme = Scheme {
    name: "syslog",
    protocol: "syslog over TCP",
    ports: [514, 6514],
    routing: Routing::AnyServer,
    is_numbered: false,
    // A server may be slow to read its socket buffers.
    acknowledgement_deadline: Duration::from_secs(30),
    is_serial: false,
    makes_documents: false,
    dated: None,
    api: None,
    connect,
};

/// After this long without a new batch, a connection accepts no more and is closed. Its batches
/// count as delivered only once it has closed cleanly.
const IDLE_MAX: Duration = Duration::from_millis(250);
/// A connection accepts batches for at most this long after its first one, and is then closed.
const LIFETIME_MAX: Duration = Duration::from_secs(5);
/// The default limit on the total compressed size of the batches that one connection carries before
/// it is closed.
const BYTES_MAX: u32 = 2 << 20;
/// The limit on the compressed bytes that one connection carries, if the server has proved fast.
/// That requires that the previous connection reached the default limit (`BYTES_MAX`), and that the
/// server closed it within [`FAST_CONFIRMATION`] after we shut down our write half.
const PROVEN_BYTES_MAX: u32 = 3 << 20;
/// The initial limit on the number of records per connection, which then adapts to the server's
/// speed. The server should have read all records before we shut down our write half,
/// [`SHUTDOWN_DELAY`] after the last write. Otherwise a crash while it reads could be mistaken for
/// a clean close, which counts as delivery.
const RECORDS_AT_START: u32 = 1_000;
/// If a server closes a connection within this time after we shut down our write half, it is
/// keeping up, and the limit on records per connection doubles. Network delay is not counted.
const FAST_CONFIRMATION: Duration = Duration::from_millis(50);
/// If a server takes longer than this to close a connection after we shut down our write half, it
/// is falling behind, and the limit on records per connection is halved. Network delay is not
/// counted.
const SLOW_CONFIRMATION: Duration = Duration::from_millis(250);

/// The initial and highest estimate of the network round-trip time. The estimate falls to the
/// shortest time that a server has taken to close a connection after we shut down our write half.
const NETWORK_DELAY_MAX_MS: u32 = 1_500;
/// How long to wait after writing the last byte before shutting down our write half.
///
/// Syslog has no acknowledgements, so batches count as delivered when the server closes the
/// connection in response to our shutdown. Behind a load balancer, a server crash looks like a
/// clean close too. The delay tells the two apart: a close that arrives before our shutdown cannot
/// be a response to it, so it counts as a failure.
const SHUTDOWN_DELAY: Duration = Duration::from_secs(1);

/// The session of one syslog connection.
struct SyslogSession {
    format: Format,
    limits: Arc<AdaptiveLimits>,
    /// Batches that are not written yet.
    outbox: VecDeque<TransmitBatch>,
    /// The batches that will count as delivered once the server closes the connection cleanly. Each
    /// entry has the sender's token for the batch, and its topic.
    unconfirmed: VecDeque<(u64, String)>,
    bytes: u64,
    records: u32,
    /// The maximum number of batches that this connection may carry. The sender sets a maximum with
    /// each batch, to isolate one that the server rejects, and the lowest of them applies.
    batches_max: usize,
    first_at: Moment,
    last_at: Moment,
    /// Whether the connection accepts no more batches.
    is_full: bool,
    /// The number of queued batches that are not yet completely written to the socket.
    unwritten: usize,
    /// When the connection was found to have nothing more to write. Its write half is shut down
    /// [`SHUTDOWN_DELAY`] later.
    drained_at: Option<Moment>,
    /// When the write half was shut down.
    finished_at: Option<Moment>,
    events: VecDeque<Event>,
}

/// How many records and bytes one connection may carry before it is closed. The limits adapt to how
/// quickly the servers read, and all connections of a client share them.
struct AdaptiveLimits {
    records_max: AtomicU32,
    bytes_max: AtomicU32,
    network_delay_ms: AtomicU32,
}

impl AdaptiveLimits {
    fn new() -> Self {
        Self {
            records_max: AtomicU32::new(RECORDS_AT_START),
            bytes_max: AtomicU32::new(BYTES_MAX),
            network_delay_ms: AtomicU32::new(NETWORK_DELAY_MAX_MS),
        }
    }

    /// Estimates how long a server needed to finish reading a connection. `confirmed_after` is the
    /// time from the shutdown of our write half to the server's close. The result is that time
    /// minus the estimated network delay, which this call also updates.
    fn server_delay(&self, confirmed_after: Duration) -> Duration {
        let ms = u32::try_from(confirmed_after.as_millis()).unwrap_or(u32::MAX);
        // Relaxed: as in `records_max`.
        let network_ms = self.network_delay_ms.fetch_min(ms, Ordering::Relaxed);
        Duration::from_millis(ms.saturating_sub(network_ms).into())
    }

    fn records_max(&self) -> u32 {
        // Relaxed: all connections of a client run on one thread.
        self.records_max.load(Ordering::Relaxed)
    }

    fn bytes_max(&self) -> u64 {
        // Relaxed: as in `records_max`.
        self.bytes_max.load(Ordering::Relaxed).into()
    }

    /// Adapts the limit on bytes per connection after a connection that carried `bytes` has ended.
    /// `confirmed_after` is the time from the shutdown of our write half to the server's clean
    /// close, or `None` if the connection failed.
    fn adapt_bytes(&self, bytes: u64, confirmed_after: Option<Duration>) {
        let is_fast =
            confirmed_after.is_some_and(|after| self.server_delay(after) <= FAST_CONFIRMATION);
        let next = if is_fast && bytes >= BYTES_MAX.into() { PROVEN_BYTES_MAX } else { BYTES_MAX };
        // Relaxed: as in `records_max`.
        self.bytes_max.store(next, Ordering::Relaxed);
    }

    /// Adapts the limit on records per connection after a connection has ended. `confirmed_after`
    /// is the time from the shutdown of our write half to the server's clean close, or `None` if
    /// the connection failed.
    fn adapt_records(&self, confirmed_after: Option<Duration>) {
        let records = self.records_max();
        let next = match confirmed_after.map(|after| self.server_delay(after)) {
            Some(after) if after <= FAST_CONFIRMATION => records.saturating_mul(2),
            Some(after) if after <= SLOW_CONFIRMATION => records,
            Some(_) | None => (records / 2).max(1),
        };
        // Relaxed: as in `records_max`.
        self.records_max.store(next, Ordering::Relaxed);
    }
}

fn connect(options: Options) -> Connect {
    let limits = Arc::new(AdaptiveLimits::new());
    let format = Format::new(&options);
    Box::new(move |info| {
        Ok(Box::new(SyslogSession {
            format: format.clone(),
            limits: limits.clone(),
            outbox: VecDeque::new(),
            unconfirmed: VecDeque::new(),
            bytes: 0,
            records: 0,
            batches_max: usize::MAX,
            first_at: info.now,
            last_at: info.now,
            is_full: false,
            unwritten: 0,
            drained_at: None,
            finished_at: None,
            events: VecDeque::from([Event::Ready]),
        }))
    })
}

impl SyslogSession {
    /// Returns when the connection should stop accepting batches because it is idle or too old.
    /// Returns `None` if it has no batches, or has already stopped.
    fn ends_at(&self) -> Option<Moment> {
        let is_used = !self.unconfirmed.is_empty() && !self.is_full;
        is_used.then(|| self.first_at.after(LIFETIME_MAX).min(self.last_at.after(IDLE_MAX)))
    }

    fn answer(&mut self, token: u64, answer: Answer) {
        self.unconfirmed.retain(|(unconfirmed, _)| *unconfirmed != token);
        self.events.push_back(Event::Answered { token, answer, throttle: Duration::ZERO });
    }
}

impl Drop for SyslogSession {
    /// Lowers the limits on records and bytes per connection if this connection has failed before
    /// its batches were delivered.
    fn drop(&mut self) {
        if !self.unconfirmed.is_empty() {
            self.limits.adapt_records(None);
            self.limits.adapt_bytes(self.bytes, None);
        }
    }
}

impl Session for SyslogSession {
    fn room(&self, batch: &BatchInfo<'_>) -> Room {
        if self.unconfirmed.len() < batch.batches_max { Room::Free } else { Room::Full }
    }

    fn send(&mut self, now: Moment, batch: Outgoing<'_>) -> bool {
        let Outgoing { topic, token, header, body_bytes, .. } = batch;
        if self.unconfirmed.is_empty() {
            self.first_at = now;
        }
        self.last_at = now;

        self.bytes += u64::from(body_bytes);
        self.outbox.push_back(TransmitBatch { token, header, body_bytes });
        self.unwritten += 1;
        self.unconfirmed.push_back((token, topic.to_owned()));
        let count = Header::decode(&header).map_or(0, |header| header.record_count);
        self.records += count.max(0).cast_unsigned();

        self.batches_max = self.batches_max.min(batch.batches_max);
        self.is_full |= self.unconfirmed.len() >= self.batches_max;
        self.is_full |=
            self.bytes >= self.limits.bytes_max() || self.records >= self.limits.records_max();
        true
    }

    fn heartbeat(&mut self, _now: Moment) -> bool {
        // Syslog has no heartbeat. TCP keepalive monitors an idle connection.
        self.events.push_back(Event::Alive);
        true
    }

    fn handle_bytes(&mut self, _now: Moment, _bytes: &[u8]) -> Result<(), Broken> {
        Ok(())
    }

    fn handle_written(&mut self, _token: u64) {
        self.unwritten = self.unwritten.saturating_sub(1);
    }

    fn handle_timeout(&mut self, now: Moment) -> Result<(), Broken> {
        self.is_full |= self.ends_at().is_some_and(|at| at <= now);
        Ok(())
    }

    fn handle_end(&mut self, now: Moment, is_clean_close: bool) -> bool {
        let Some(finished_at) = self.finished_at else { return false };
        if !is_clean_close {
            return false;
        }

        let confirmed_after = Some(now.since(finished_at));
        self.limits.adapt_records(confirmed_after);
        self.limits.adapt_bytes(self.bytes, confirmed_after);
        for (token, _) in std::mem::take(&mut self.unconfirmed) {
            self.answer(token, Answer::Delivered(None));
        }
        true
    }

    fn finish(&mut self, now: Moment) -> bool {
        if self.unwritten > 0 || self.finished_at.is_some() {
            return false;
        }

        let is_due = now.since(*self.drained_at.get_or_insert(now)) >= SHUTDOWN_DELAY;
        self.finished_at = is_due.then_some(now);
        is_due
    }

    fn poll_transmit(&mut self) -> Option<Transmit> {
        let batch = self.outbox.pop_front()?;
        Some(Transmit { head: Vec::new(), batch: Some(batch), tail: &[] })
    }

    fn encode(&mut self, batch: &TransmitBatch, body: &[u8]) -> Option<Vec<u8>> {
        let known = self.unconfirmed.iter().find(|(token, _)| *token == batch.token);
        let topic = known.map(|(_, topic)| topic.as_str()).unwrap_or_default();
        let messages = self.format.encode(topic, batch, body);
        if messages.is_none() {
            let reason = "the stored records cannot be read".to_owned();
            let rejected = Rejected { fault: Fault::Checksum, records: Vec::new(), reason };
            self.answer(batch.token, Answer::Rejected(rejected));
        }
        Some(messages.unwrap_or_default())
    }

    fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    fn poll_timeout(&self) -> Option<Moment> {
        match self.drained_at {
            Some(since) if self.finished_at.is_none() => Some(since.after(SHUTDOWN_DELAY)),
            _ => self.ends_at(),
        }
    }

    fn is_ready(&self) -> bool {
        true
    }

    fn is_full(&self) -> bool {
        self.is_full
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::HEADER_BYTES;
    use crate::outputs::session::{Acks, ConnectionInfo};

    fn session(now: Moment) -> Box<dyn Session> {
        let options = Options {
            client_id: String::new(),
            acks: Acks::All,
            request_bytes_max: 1,
            acknowledgement_deadline: Duration::ZERO,
            request_timeout: Duration::from_secs(1),
            host: None,
            syslog: Default::default(),
            bulk: Default::default(),
            id_field: None,
            line_bytes_max: usize::MAX,
            http: Default::default(),
        };
        let mut session = connect(options)(ConnectionInfo {
            now,
            host: "h",
            port: 1,
            credentials: None,
            headers: &[],
            nonce: Default::default(),
        })
        .unwrap();
        assert!(matches!(session.poll_event(), Some(Event::Ready)));
        session
    }

    fn send(session: &mut dyn Session, now: Moment, token: u64) {
        let (topic, header) = ("shop", [0; HEADER_BYTES]);
        let batch = Outgoing {
            topic,
            partition: 0,
            token,
            header,
            body_bytes: 1,
            batches_max: usize::MAX,
            flattening: Default::default(),
            style: Default::default(),
            portion: Default::default(),
            source: Default::default(),
        };
        assert!(session.send(now, batch));
    }

    fn delivered(session: &mut dyn Session) -> Vec<u64> {
        let mut tokens = Vec::new();
        while let Some(event) = session.poll_event() {
            let Event::Answered { token, answer: Answer::Delivered(None), .. } = event else {
                panic!("{event:?}");
            };
            tokens.push(token);
        }
        tokens
    }

    #[test]
    fn a_batch_is_delivered_when_the_server_closes_cleanly_after_our_shutdown() {
        let start = Moment(1);
        for (finishes, is_clean_close, expected) in
            [(true, true, vec![1, 2]), (true, false, vec![]), (false, true, vec![])]
        {
            let mut session = session(start);
            send(&mut *session, start, 1);
            send(&mut *session, start, 2);
            session.handle_written(1);
            assert!(!session.finish(start), "not all is written");
            session.handle_written(2);
            assert!(!session.finish(start), "the server may still read");
            assert_eq!(session.poll_timeout(), Some(start.after(SHUTDOWN_DELAY)));
            let end = start.after(SHUTDOWN_DELAY);
            assert!(!finishes || session.finish(end) && !session.finish(end), "it ends once");
            assert_eq!(session.handle_end(end, is_clean_close), !expected.is_empty());
            assert_eq!(delivered(&mut *session), expected);
        }
    }

    #[test]
    fn a_busy_connection_stops_accepting_batches_at_its_maximum_lifetime() {
        let start = Moment(1);
        let mut session = session(start);
        assert_eq!(session.poll_timeout(), None, "an idle one stays");
        let ends = |session: &mut dyn Session, now| {
            session.handle_timeout(now).unwrap();
            session.is_full()
        };
        for step in 0..40 {
            let now = start.after(IDLE_MAX / 2 * step);
            send(&mut *session, now, u64::from(step));
            assert!(!ends(&mut *session, now));
        }
        assert_eq!(session.poll_timeout(), Some(start.after(LIFETIME_MAX)));
        assert!(ends(&mut *session, start.after(LIFETIME_MAX)));
        assert_eq!(session.poll_timeout(), None);
    }

    #[test]
    fn the_record_limit_adapts_to_how_quickly_the_server_closes() {
        let limits = AdaptiveLimits::new();
        let after = |confirmed_after| {
            limits.adapt_records(confirmed_after);
            limits.records_max()
        };
        assert_eq!(
            [after(Some(FAST_CONFIRMATION)), after(Some(SLOW_CONFIRMATION)), after(None)],
            [2_000, 2_000, 1_000]
        );
        (0..20).for_each(|_| limits.adapt_records(Some(SLOW_CONFIRMATION * 2)));
        assert_eq!(limits.records_max(), 1, "one batch is always taken");
        (0..40).for_each(|_| limits.adapt_records(Some(Duration::ZERO)));
        assert_eq!(limits.records_max(), u32::MAX);
    }
}
