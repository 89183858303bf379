//! The receiver's event loop, which owns the connections and the service.
//!
//! Each iteration polls, accepts, serves every ready connection for a limited number of reads,
//! syncs once for all appended batches, sends responses and closes timed-out connections.
//!
//! Invariants:
//!
//! * Apart from disk waits, a connection delays others by at most its budget.
//! * A response that requires a sync is sent only after that sync.
//! * A relay's staged batches are committed or refused before any held response is released.
//! * A connection is in `holding` exactly while one of its responses waits for a sync or for the
//!   next hop.

use std::collections::{BTreeMap, BinaryHeap, HashMap, VecDeque};
use std::io;
use std::net::IpAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token};
use slab::Slab;

use crate::outputs::kafka::broker::{Broker, BrokerError};
use crate::outputs::kafka::wire::EncodeError;
use crate::outputs::kafka::wire::frame::FrameError;
use crate::outputs::transport;
use crate::outputs::transport::Socket;
use crate::primitives::clock::Clock;
use crate::primitives::ids::Moment;
use crate::primitives::names;
use crate::receiver::auth::Authenticator;
use crate::receiver::connection::{Connection, Received, Request};
use crate::receiver::control::Control;
use crate::receiver::error::{ReceiverError, StoreError};
use crate::receiver::options::{Options, Sync};
use crate::receiver::service::{ServeError, Served, Service};
use crate::receiver::stats;
use crate::receiver::stats::{Counters, Refusal};

pub(crate) const WAKE: Token = Token(0);
const LISTEN: Token = Token(1);
const FIRST_CONNECTION: usize = 2;

/// The maximum number of reads from one connection in one iteration of the event loop, so that a
/// busy client cannot starve the others.
const READS_PER_TURN: usize = 4;

/// The interval between timeout checks while any connection is new or has a pending request or
/// response. Otherwise `SLOW_TICK` applies.
const FAST_TICK: Duration = Duration::from_millis(100);
const SLOW_TICK: Duration = Duration::from_secs(1);

/// The pause after a caught panic, so that a recurring panic does not spin.
const PAUSE_AFTER_PANIC: Duration = Duration::from_millis(100);

/// The limit on the buffers of all connections together. Beyond it, the largest are closed.
const BUFFERED_BYTES_MAX: u64 = 4 << 30;

/// The rate-limiting key for warnings that a relay cannot forward its batches.
const NEXT_HOP: &str = "next_hop";
/// The key for a relay's other warnings.
const RELAY: &str = "relay";

/// Why a connection is closed.
enum End {
    /// The client disconnected.
    Gone,
    /// A network or TLS error occurred.
    Broken(io::Error),
    /// The receiver rejects the connection. The text explains why.
    Refused(Refusal, String),
}

impl From<ServeError> for End {
    fn from(error: ServeError) -> Self {
        let refusal = match error {
            ServeError::Broker(BrokerError::Unauthenticated | BrokerError::ReadOnly) => {
                Refusal::Unauthenticated
            }
            ServeError::Broker(_) | ServeError::Encode(_) | ServeError::Read(_) => {
                Refusal::Malformed
            }
            ServeError::RefusedWithoutAnswer => return Self::Gone,
        };
        Self::Refused(refusal, error.to_string())
    }
}

impl From<FrameError> for End {
    fn from(error: FrameError) -> Self {
        let refusal = match error {
            FrameError::TooLarge { .. } | FrameError::Foreign(_) => Refusal::FrameTooLarge,
            FrameError::Negative(_) => Refusal::Malformed,
        };
        Self::Refused(refusal, error.to_string())
    }
}

impl From<io::Error> for End {
    fn from(error: io::Error) -> Self {
        Self::Broken(error)
    }
}

pub(crate) struct EventLoop {
    poll: Poll,
    listener: Option<TcpListener>,
    connections: Slab<Connection>,
    /// The number of connections from each address that has any.
    open_by_address: HashMap<IpAddr, usize>,
    /// The memory that a connection reads into while it is served.
    spare_buffers: Vec<Vec<u8>>,
    ready: VecDeque<usize>,
    /// Connections with responses that wait for a sync or for the next hop.
    holding: Vec<usize>,
    /// The connections whose request waits for records, a read or a relay, with their deadlines.
    waiting: BTreeMap<usize, Moment>,
    service: Service,
    auth: Authenticator,
    options: Options,
    clock: Clock,
    control: Arc<Control>,
    counters: Arc<Counters>,
    next_tick: Option<Moment>,
    next_sync: Option<Moment>,
    /// Whether to retry accepting at the next tick, for example after running out of descriptors.
    accept_again: bool,
}

impl EventLoop {
    pub(crate) fn new(
        poll: Poll,
        mut listener: TcpListener,
        service: Service,
        auth: Authenticator,
        options: Options,
        clock: Clock,
        control: Arc<Control>,
    ) -> io::Result<Self> {
        poll.registry().register(&mut listener, LISTEN, Interest::READABLE)?;
        let counters = Arc::clone(service.counters());
        Ok(Self {
            poll,
            listener: Some(listener),
            connections: Slab::new(),
            open_by_address: HashMap::new(),
            spare_buffers: Vec::new(),
            ready: VecDeque::new(),
            holding: Vec::new(),
            waiting: BTreeMap::new(),
            service,
            auth,
            options,
            clock,
            control,
            counters,
            next_tick: None,
            next_sync: None,
            accept_again: false,
        })
    }

    /// Runs until a stop is requested, then answers pending requests within the stop deadline.
    ///
    /// A panic is counted and closes all connections. The loop then recovers its state from the
    /// files.
    ///
    /// # Errors
    /// When polling fails, or the files cannot be read after a panic.
    pub(crate) fn run_supervised(mut self) -> Result<(), ReceiverError> {
        loop {
            // Unwind safety: after a panic, all state is dropped or rebuilt from the files.
            match catch_unwind(AssertUnwindSafe(|| self.run())) {
                Ok(ended) => {
                    let now = self.clock.moment();
                    let deadline = self.control.stop_by().unwrap_or(now);
                    self.service.stop(now, deadline.since(now));
                    return Ok(ended?);
                }
                Err(_panic) => {
                    stats::add(&self.counters.panics, 1);
                    self.reset_after_panic()?;
                    std::thread::sleep(PAUSE_AFTER_PANIC);
                }
            }
        }
    }

    fn reset_after_panic(&mut self) -> Result<(), StoreError> {
        self.connections = Slab::new();
        self.open_by_address.clear();
        self.ready.clear();
        self.holding.clear();
        self.waiting.clear();
        self.count_open();

        let now = self.clock.moment();
        // Edge-triggered events may have been lost, so accept at the next tick.
        self.accept_again = true;
        self.next_tick = Some(now);
        self.next_sync = None;
        self.service.reset_after_panic(&self.options, now)
    }

    fn run(&mut self) -> io::Result<()> {
        let mut events = Events::with_capacity(256);
        while self.control.stop_by().is_none() {
            self.turn(&mut events)?;
        }

        self.listener = None;
        for index in self.connection_indices() {
            self.connections[index].end();
            self.enqueue(index);
        }

        while !self.connections.is_empty() && self.control.stop_by() > Some(self.clock.moment()) {
            self.turn(&mut events)?;
        }
        Ok(())
    }

    fn connection_indices(&self) -> Vec<usize> {
        self.connections.iter().map(|(index, _)| index).collect()
    }

    fn turn(&mut self, events: &mut Events) -> io::Result<()> {
        self.counters.set_busy_since(None);
        if let Err(error) = self.poll.poll(events, self.timeout())
            && error.kind() != io::ErrorKind::Interrupted
        {
            return Err(error);
        }
        let now = self.clock.moment();
        self.counters.set_busy_since(Some(now));

        if self.control.take_reload_request() {
            self.reload(now);
        }
        for segment in self.control.take_roll_requests() {
            if self.service.start_segment_after(&segment, now).is_err() {
                self.control.report_closed(segment);
            }
        }

        for event in events.iter() {
            match event.token() {
                WAKE => {}
                LISTEN => self.accept(now),
                Token(token) => self.enqueue(token - FIRST_CONNECTION),
            }
        }

        // A connection that is queued again waits for the next turn.
        for _ in 0..self.ready.len() {
            if let Some(index) = self.ready.pop_front() {
                self.serve(index, now);
            }
            if self.service.forwarder().is_some_and(|it| it.has_full_group()) {
                break;
            }
        }

        self.sync_if_due(now);
        self.commit_staged(now);
        self.release_forwarded(now);
        self.maintain_relay(now);
        self.wake_waiting(now);
        self.service.check_readiness(now);

        if self.next_tick.is_some_and(|tick| tick <= now) {
            self.tick(now);
        }
        self.counters.warnings.send_due(now);
        Ok(())
    }

    fn timeout(&self) -> Option<Duration> {
        if !self.ready.is_empty() {
            return Some(Duration::ZERO);
        }

        let timers = [
            self.next_tick,
            self.next_sync,
            self.control.stop_by(),
            self.waiting.values().copied().min(),
            self.service.poll_timeout(),
            self.counters.warnings.poll_timeout(),
        ];
        let earliest = timers.into_iter().flatten().min();
        let next = earliest.map(|moment| moment.since(self.clock.moment()));

        // A relay's spool may have to be synced without an event.
        let forwarding = self.options.forward.as_ref().map(|_| FAST_TICK);
        next.into_iter().chain(forwarding).min()
    }

    fn accept(&mut self, now: Moment) {
        self.accept_again = false;
        self.reload_if_due(now);

        loop {
            let Some(listener) = &self.listener else { return };
            let (stream, peer) = match listener.accept() {
                Ok(accepted) => accepted,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => {
                    // Out of descriptors or memory: close one connection and retry soon.
                    self.evict_connection(now, Some(&error));
                    self.accept_again = true;
                    self.next_tick = Some(now.after(FAST_TICK));
                    return;
                }
            };

            let is_rejected = self.reject_if_over_limit(peer.ip(), now);
            stats::add(&self.counters.connections, 1);
            if is_rejected {
                continue;
            }

            if self.connections.len() >= self.options.connections_max {
                self.evict_connection(now, None);
            }
            // An error here means that the client has already disconnected.
            let _gone = self.add(stream, peer.ip(), now);
        }
    }

    fn add(&mut self, stream: TcpStream, address: IpAddr, now: Moment) -> io::Result<()> {
        let mut socket = Socket::accepted(stream);
        self.auth.encrypt(&mut socket)?;

        let (host, port) = match self.options.advertise.clone() {
            Some(advertised) => advertised,
            None => {
                let local = socket.local_addr()?;
                (local.ip().to_string(), local.port())
            }
        };

        let token = Token(FIRST_CONNECTION + self.connections.vacant_key());
        transport::socket::register(self.poll.registry(), socket.source(), token)?;

        let broker = Broker::new(host, port, names::is_topic)
            .taking_ends()
            .serving_evidence(self.options.forward.is_none())
            .with_logins(self.auth.logins());
        let bytes_max = self.options.connection_bytes_max;
        self.connections.insert(Connection::new(socket, address, broker, bytes_max, now));
        *self.open_by_address.entry(address).or_default() += 1;
        self.count_open();

        let soon = now.after(FAST_TICK);
        self.next_tick = Some(self.next_tick.map_or(soon, |tick| tick.min(soon)));
        Ok(())
    }

    fn enqueue(&mut self, index: usize) {
        if let Some(connection) = self.connections.get_mut(index)
            && !connection.queued
        {
            connection.queued = true;
            self.ready.push_back(index);
        }
    }

    /// Serves the connection at `index` once. Queues it again if it has more work, and closes it if
    /// it has ended or failed.
    fn serve(&mut self, index: usize, now: Moment) {
        let Some(connection) = self.connections.get_mut(index) else { return };
        connection.queued = false;

        connection.input.borrow(&mut self.spare_buffers);
        let served = self.serve_within_budget(index, now);
        self.connections[index].input.give_back(&mut self.spare_buffers);

        match served {
            Ok(true) => self.enqueue(index),
            Ok(false) => {}
            Err(end) => self.end(index, now, end),
        }
    }

    /// Reads from a connection up to `READS_PER_TURN` times, handles its requests and sends the
    /// responses. Returns whether it has more work that can be done immediately.
    fn serve_within_budget(&mut self, index: usize, now: Moment) -> Result<bool, End> {
        let connection = &mut self.connections[index];
        connection.flush(now)?;

        let mut drained = connection.has_ended();
        for _ in 0..READS_PER_TURN {
            self.handle_frames(index, now)?;
            let connection = &mut self.connections[index];
            if drained || connection.replies.is_blocking() {
                break;
            }
            match connection.receive(now)? {
                Received::Bytes => {}
                Received::Drained => drained = true,
                Received::End => {
                    connection.on_peer_closed();
                    drained = true;
                }
            }
        }

        let all_handled = self.handle_frames(index, now)?;
        let connection = &mut self.connections[index];
        connection.flush(now)?;

        // A relay does not keep a departed client's connection: its next hop may be down for days,
        // and reconnecting clients would pile up. A sync is quick enough to await.
        let awaits_next_hop = self.service.forwarder().is_some_and(|it| it.holds());
        let is_abandoned = awaits_next_hop && connection.closed_while_holding();
        let is_over = connection.replies.is_empty() || is_abandoned;
        if all_handled && connection.has_ended() && is_over {
            return Err(End::Gone);
        }

        // Nothing is read or handled while responses are backed up or being read. Socket readiness,
        // the next sync or the read thread requeues the connection.
        let waits = connection.replies.is_blocking() || (drained && all_handled);
        Ok(!waits)
    }

    /// Handles the complete requests in a connection's receive buffer. Returns false if it had to
    /// stop because too many responses are waiting to be sent.
    fn handle_frames(&mut self, index: usize, now: Moment) -> Result<bool, End> {
        let frame_bytes_max = u32::try_from(self.options.frame_bytes_max).unwrap_or(u32::MAX);
        loop {
            let connection = &mut self.connections[index];
            let Some(arrived) = connection.frame(frame_bytes_max)? else { return Ok(true) };
            if arrived.replies.is_backed_up() {
                return Ok(false);
            }

            let frame_bytes = arrived.frame.len();
            let was_holding = arrived.replies.is_holding();
            let Request { frame, broker, replies } = arrived;
            let waits_until = self.waiting.get(&index).copied();
            let served = self.service.serve(frame, broker, replies, waits_until, now)?;
            if let Served::Waits(until) = served {
                self.waiting.insert(index, until);
                return Ok(true);
            }

            self.waiting.remove(&index);
            if replies.is_holding() && !was_holding {
                self.holding.push(index);
            }
            connection.frame_handled(frame_bytes, now);
            if served == Served::AuthenticationFailed {
                connection.discard_input();
                let refusal = Refusal::AuthenticationFailed;
                self.report_client(index, now, refusal, "wrong user or password");
            }
        }
    }

    /// Syncs if the policy requires it, and releases the responses that waited for the sync.
    fn sync_if_due(&mut self, now: Moment) {
        let owed = !self.holding.is_empty() || self.service.needs_sync();
        match self.options.sync {
            Sync::None => return,
            Sync::Batch if !owed => return,
            Sync::Batch => {}
            Sync::Interval(interval) => {
                let due = self.next_sync.is_some_and(|sync| sync <= now);
                if !due {
                    if owed && self.next_sync.is_none() {
                        self.next_sync = Some(now.after(interval));
                    }
                    return;
                }
                self.next_sync = None;
            }
        }

        let in_doubt = self.service.sync(now);
        for index in std::mem::take(&mut self.holding) {
            let Some(connection) = self.connections.get_mut(index) else { continue };
            let awaits_release = connection.awaits_release();
            let encoded = connection.replies.release(&in_doubt);
            self.send_released(index, encoded, awaits_release, now);
        }
    }

    /// For a relay: commits the batches of this turn, and puts any errors into their responses.
    fn commit_staged(&mut self, now: Moment) {
        let refused = self.service.commit_staged(now);
        if refused.is_empty() {
            return;
        }

        for index in &self.holding {
            self.connections[*index].replies.refuse(&refused);
        }
    }

    /// For a relay: sends the responses whose batches have an outcome, and notices for the others.
    fn release_forwarded(&mut self, now: Moment) {
        let Some(forwarder) = self.service.forwarder() else { return };

        let mut released = Vec::new();
        self.holding.retain(|index| {
            let Some(connection) = self.connections.get_mut(*index) else { return false };
            let awaits_release = connection.awaits_release();
            let answer_for = |placed: &_| forwarder.answer_for(placed);
            let has_released = if connection.needs_notice(now) {
                connection.replies.push_notice(answer_for).map(|()| true)
            } else {
                connection.replies.release_answered(answer_for)
            };
            match has_released {
                Ok(false) => {}
                Ok(true) => released.push((*index, Ok(()), awaits_release)),
                Err(error) => released.push((*index, Err(error), awaits_release)),
            }
            connection.replies.is_holding()
        });

        for (index, encoded, awaits_release) in released {
            self.send_released(index, encoded, awaits_release, now);
        }
    }

    /// Sends the responses that were just released. `awaited_release` is what
    /// [`Connection::awaits_release`] returned before that.
    fn send_released(
        &mut self,
        index: usize,
        encoded: Result<(), EncodeError>,
        awaited_release: bool,
        now: Moment,
    ) {
        if encoded.is_err() || self.connections[index].flush(now).is_err() {
            self.close(index, None);
        } else if awaited_release {
            self.enqueue(index);
        }
    }

    /// For a relay: maintains the spool, and warns of its problems.
    fn maintain_relay(&mut self, now: Moment) {
        let Some(forwarder) = self.service.forwarder() else { return };
        forwarder.maintain(now);

        let warnings = &self.counters.warnings;
        for message in forwarder.check(now) {
            warnings.record_cause(now, RELAY, &message, || message.clone());
        }

        if warnings.is_due(now, NEXT_HOP)
            && let Some(obstacle) = forwarder.obstacle(now)
        {
            warnings.record(now, NEXT_HOP, || obstacle);
        }
    }

    /// Requeues waiting requests if there is progress or their deadline has passed.
    fn wake_waiting(&mut self, now: Moment) {
        let has_read = self.control.take_read_report();
        let has_progress = self.service.take_progress() || has_read;
        let due = self.waiting.iter().filter(|(_, until)| has_progress || **until <= now);
        let due: Vec<usize> = due.map(|(index, _)| *index).collect();
        for index in due {
            self.enqueue(index);
        }
    }

    fn tick(&mut self, now: Moment) {
        self.reload_if_due(now);
        if self.accept_again {
            self.accept(now);
        }

        self.spare_buffers.truncate(1);
        self.limit_buffers(now);

        let mut watched = self.accept_again;
        for index in self.connection_indices() {
            let connection = &self.connections[index];
            match connection.overdue(&self.options, now) {
                Some(refusal) => self.close(index, Some(refusal)),
                None => watched |= connection.is_watched(),
            }
        }

        let idle = self.connections.is_empty() && !watched;
        let tick = if watched { FAST_TICK } else { SLOW_TICK };
        self.next_tick = (!idle).then(|| now.after(tick));
    }

    /// Closes the connections with the largest buffers until the others fit the limit.
    fn limit_buffers(&mut self, now: Moment) {
        let sizes = self.connections.iter().map(|(index, it)| (it.buffered_bytes() as u64, index));
        let mut total: u64 = sizes.clone().map(|(bytes, _)| bytes).sum();
        if total <= BUFFERED_BYTES_MAX {
            return;
        }

        let refusal = Refusal::TooManyConnections;
        let text = || "closed connections whose buffers exceed 4 GiB; add receivers".to_owned();
        self.counters.warnings.record_cause(now, refusal.name(), "buffers", text);

        let mut largest = BinaryHeap::from_iter(sizes);
        while total > BUFFERED_BYTES_MAX
            && let Some((bytes, index)) = largest.pop()
        {
            total -= bytes;
            self.close(index, Some(refusal));
        }
    }

    fn close(&mut self, index: usize, refusal: Option<Refusal>) {
        if let Some(refusal) = refusal {
            self.counters.refuse(refusal);
        }

        if let Some(mut connection) = self.connections.try_remove(index) {
            connection.socket.close();
            if let Some(open) = self.open_by_address.remove(&connection.address)
                && open > 1
            {
                self.open_by_address.insert(connection.address, open - 1);
            }
        }

        self.holding.retain(|holding| *holding != index);
        self.waiting.remove(&index);
        self.count_open();
    }

    fn count_open(&self) {
        self.counters.set_connections_open(self.connections.len() as u64);
    }

    /// Closes a connection, and counts and reports the reason.
    fn end(&mut self, index: usize, now: Moment, end: End) {
        let (refusal, why) = match end {
            End::Refused(refusal, why) => (refusal, Some(why)),
            End::Gone | End::Broken(_) if !self.connections[index].is_handshaking() => {
                return self.close(index, None);
            }
            End::Broken(error) if error.kind() == io::ErrorKind::InvalidData => {
                (Refusal::TlsHandshake, Some(error.to_string()))
            }
            // No warning: a silent disconnect may be a load balancer's health check.
            End::Gone | End::Broken(_) => (Refusal::TlsHandshake, None),
        };

        if let Some(why) = why {
            self.report_client(index, now, refusal, &why);
        }
        self.close(index, Some(refusal));
    }

    /// Warns that a client was rejected.
    fn report_client(&self, index: usize, now: Moment, refusal: Refusal, why: &str) {
        let address = self.connections[index].address;
        let text = || format!("refused a client at {address}: {why}");
        self.counters.warnings.record_cause(now, refusal.name(), why, text);
    }

    fn reload_if_due(&mut self, now: Moment) {
        if self.auth.is_reload_due(now) {
            self.reload(now);
        }
    }

    /// Reloads the certificates and users, and closes the connections that they no longer admit.
    fn reload(&mut self, now: Moment) {
        let reload = self.auth.reload(now);
        if reload.has_new_authorities {
            self.recheck_certificates(now);
        }
        if reload.has_new_users {
            self.recheck_logins(now);
        }

        for error in reload.errors {
            stats::add(&self.counters.credentials_failures, 1);
            let text = || {
                format!("cannot reload certificates and users, keeping the previous ones: {error}")
            };
            self.counters.warnings.record(now, "credentials", text);
        }
    }

    fn recheck_certificates(&mut self, now: Moment) {
        for index in self.connection_indices() {
            let connection = &self.connections[index];
            if connection.is_handshaking() {
                // It would be verified with the previous CAs. No request has been read from it.
                self.close(index, None);
            } else if !self.auth.trusts(&connection.socket) {
                let why = "its certificate is no longer valid for the client CA file".to_owned();
                self.end(index, now, End::Refused(Refusal::AuthenticationFailed, why));
            }
        }
    }

    fn recheck_logins(&mut self, now: Moment) {
        for index in self.connection_indices() {
            if !self.connections[index].broker.update_logins(self.auth.logins()) {
                let why = "its user was removed, or has another password".to_owned();
                self.end(index, now, End::Refused(Refusal::AuthenticationFailed, why));
            }
        }
    }

    /// Enforces the limit on the connections of `address` before a new one is added. Returns true
    /// if that one must be rejected, because none of the others is idle.
    fn reject_if_over_limit(&mut self, address: IpAddr, now: Moment) -> bool {
        let open = self.open_by_address.get(&address).copied().unwrap_or(0);
        if open < self.options.connections_per_address_max {
            return false;
        }

        let refusal = Refusal::TooManyFromAddress;
        self.counters.refuse(refusal);
        self.counters.warnings.record(now, refusal.name(), || {
            format!(
                "closed a connection: {address} already has {open} open; raise \
                 --connections-per-address-max"
            )
        });

        // The address may be a load balancer's, whose clients must take turns.
        let idle =
            self.connections.iter().filter(|(_, it)| it.address == address && !it.is_watched());
        let Some((index, _)) = idle.min_by_key(|(_, it)| it.eviction_rank()) else { return true };
        self.close(index, None);
        false
    }

    /// Closes one connection to make room for another, preferring those that are unused or idle.
    /// `error` is the error from `accept`, or `None` if `connections_max` was reached.
    fn evict_connection(&mut self, now: Moment, error: Option<&io::Error>) {
        let open = self.connections.len();
        let refusal = Refusal::TooManyConnections;
        self.counters.warnings.record(now, refusal.name(), || match error {
            None => {
                format!("closed an idle connection at the limit of {open}; raise --connections-max")
            }
            Some(error) => format!("cannot accept a connection with {open} already open: {error}"),
        });

        let lowest = self.connections.iter().min_by_key(|(_, it)| it.eviction_rank());
        if let Some((index, _)) = lowest {
            self.close(index, Some(refusal));
        }
    }
}
