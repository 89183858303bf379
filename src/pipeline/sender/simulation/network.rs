//! Virtual time, connections and the queue of events. Times are milliseconds from the start.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::io::{ErrorKind, Read};

use fastrand::Rng;

use super::broker::{HOST, Handler};
use super::client::{Application, Environment};
use super::cluster::{Cluster, topic_name};
use super::scenario::{
    Action, ClientAction, ClusterFault, Location, NetworkFault, Scenario, Setup, Step,
};
use super::trace::Trace;

/// The brokers' wall clock at time 0.
pub(super) const WALL_START_MS: i64 = 1_800_000_000_000;

const BOOTSTRAP_PORT: u16 = 1_000;
const ADVERTISED_PORT: u16 = 2_000;
const FOREIGN_PORT: u16 = 3_000;

pub(super) struct Network {
    pub now: u64,
    pub cluster: Cluster,
    /// A second cluster with the same topics and broker IDs, which must never receive a record.
    pub foreign: Cluster,
    pub trace: Trace,
    /// The application's actions that are due. `wait` returns as soon as there is one.
    pub client_actions: VecDeque<(ClientAction, Location)>,
    /// Steps that are due, and run as soon as a broker appends a batch.
    pub awaiting_append: VecDeque<Step>,
    /// When the last of the faults so far ends, apart from permanent ones.
    pub faults_end_at: u64,
    setup: Setup,
    rng: Rng,
    /// The scheduled events, ordered by time and then by the order in which they were scheduled.
    events: BTreeMap<(u64, u64), Event>,
    scheduled: u64,
    connections: Vec<Connection>,
    /// The connections that have a socket event for the client. Readiness is edge-triggered.
    ready: Vec<usize>,
    outage_until: u64,
    /// The ports that lead to the wrong server, each with the time at which that ends.
    misroutes: BTreeMap<u16, (u64, Server)>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Server {
    is_foreign: bool,
    broker: usize,
}

enum Event {
    Step(Step),
    Election,
    Connected(usize),
    Serve(usize),
    Response(usize, Vec<u8>),
}

#[derive(Default)]
struct Connection {
    port: u16,
    /// `None` once the connection is refused or reset.
    server: Option<Server>,
    is_established: bool,
    is_closed: bool,
    loses_responses: bool,
    partial_request: Vec<u8>,
    /// Complete requests, and when they arrive.
    requests: VecDeque<(u64, Vec<u8>)>,
    /// Whether an [`Event::Serve`] is scheduled.
    is_serve_scheduled: bool,
    /// The response that the broker is about to send.
    response: Option<Vec<u8>>,
    received: VecDeque<u8>,
}

impl Network {
    pub(super) fn new(scenario: &Scenario, trace: Trace) -> Self {
        let mut network = Self {
            now: 0,
            cluster: Cluster::new("own", ADVERTISED_PORT, &scenario.setup),
            foreign: Cluster::new("foreign", FOREIGN_PORT, &scenario.setup),
            trace,
            client_actions: VecDeque::new(),
            awaiting_append: VecDeque::new(),
            faults_end_at: scenario.setup.service.lacks_producer_ids_until,
            setup: scenario.setup.clone(),
            rng: Rng::with_seed(!scenario.seed),
            events: BTreeMap::new(),
            scheduled: 0,
            connections: Vec::new(),
            ready: Vec::new(),
            outage_until: 0,
            misroutes: BTreeMap::new(),
        };
        for step in &scenario.steps {
            network.schedule(step.at_ms, Event::Step(step.clone()));
        }
        network
    }

    /// Returns the configuration of an application that sends to this cluster.
    pub(super) fn application(setup: &Setup) -> Application {
        let first = if setup.has_bootstrap_addresses { BOOTSTRAP_PORT } else { ADVERTISED_PORT };
        let ports = (first..).take(setup.brokers);
        let hosts: Vec<_> = ports.map(|port| format!("{HOST}:{port}")).collect();
        Application {
            destination: format!("kafka://{}/{}", hosts.join(","), topic_name(0)),
            options: setup.options.clone(),
            topics: setup.topics.len(),
            has_small_spool: setup.has_small_spool,
        }
    }

    pub(super) fn note(&mut self, text: impl FnOnce() -> String) {
        self.trace.add(self.now, text);
    }

    fn schedule(&mut self, at: u64, event: Event) {
        self.scheduled += 1;
        self.events.insert((at, self.scheduled), event);
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Step(step) if step.awaits_append => self.awaiting_append.push_back(step),
            Event::Step(step) => self.apply(&step.actions, step.location),
            Event::Election => self.cluster.elect(self.now),
            Event::Connected(id) => {
                self.connections[id].is_established = true;
                self.ready.push(id);
            }
            Event::Serve(id) => self.serve(id),
            Event::Response(id, bytes) => {
                let connection = &mut self.connections[id];
                if connection.server.is_some() && !connection.is_closed {
                    connection.received.extend(bytes);
                    self.ready.push(id);
                }
            }
        }
    }

    fn apply(&mut self, actions: &[Action], location: Location) {
        let Location { broker, topic, partition } = location;
        let server = Some(Server { is_foreign: false, broker });
        for action in actions {
            let index = partition % self.cluster.topics[topic].partitions.len();
            self.faults_end_at = self.faults_end_at.max(self.now + action.duration_ms());
            match *action {
                Action::Client(action) => self.client_actions.push_back((action, location)),
                Action::Network(fault) => {
                    self.note(|| format!("FAULT b{broker} {fault:?}"));
                    self.apply_network_fault(fault, broker);
                }
                Action::Cluster(fault) => {
                    self.note(|| format!("FAULT b{broker} t{topic}/{index} {fault:?}"));
                    for at in self.cluster.apply(self.now, fault, location) {
                        self.schedule(at, Event::Election);
                    }
                    if let ClusterFault::Restart { .. } = fault {
                        self.reset(|connection| connection.server == server);
                    }
                }
            }
        }
    }

    fn apply_network_fault(&mut self, fault: NetworkFault, broker: usize) {
        let server = Some(Server { is_foreign: false, broker });
        match fault {
            NetworkFault::Reset => self.reset(|connection| connection.server == server),
            NetworkFault::LoseResponses => {
                let connections = self.connections.iter_mut().filter(|it| it.server == server);
                connections.for_each(|connection| connection.loses_responses = true);
            }
            NetworkFault::Outage { ms } => {
                self.outage_until = self.outage_until.max(self.now + ms);
                self.reset(|_| true);
            }
            NetworkFault::Misroute { ms, is_foreign } => {
                let port = self.cluster.brokers[broker].port;
                let broker = (broker + usize::from(!is_foreign)) % self.setup.brokers;
                self.misroutes.insert(port, (self.now + ms, Server { is_foreign, broker }));
                self.reset(|connection| connection.port == port);
            }
        }
    }

    fn reset(&mut self, is_hit: impl Fn(&Connection) -> bool) {
        for (id, connection) in self.connections.iter_mut().enumerate() {
            if is_hit(connection) && connection.server.take().is_some() {
                self.ready.extend((!connection.is_closed).then_some(id));
            }
        }
    }

    /// `SocketServer` reads a connection's next request only after it has sent the last response.
    fn serve(&mut self, id: usize) {
        let (now, connection) = (self.now, &mut self.connections[id]);
        let Some(Server { is_foreign, broker }) = connection.server else { return };
        let cluster = if is_foreign { &mut self.foreign } else { &mut self.cluster };
        let hung_until = cluster.brokers[broker].hung_until;
        if now < hung_until {
            return self.schedule(hung_until, Event::Serve(id));
        }
        if let Some(response) = connection.response.take() {
            if !connection.loses_responses {
                let arrival = now + self.setup.service.delay_ms + self.setup.one_way_ms;
                self.schedule(arrival, Event::Response(id, response));
            }
            return self.serve(id);
        }
        let Some((_, request)) = connection.requests.pop_front_if(|(at, _)| *at <= now) else {
            match connection.requests.front() {
                Some(&(at, _)) => self.schedule(at, Event::Serve(id)),
                None => connection.is_serve_scheduled = false,
            }
            return;
        };
        if request.len() > self.setup.service.request_bytes_max {
            connection.server = None;
            cluster.oversized_requests += 1;
            self.ready.push(id);
            return self.note(|| format!("c{id} closed at a request of {} B", request.len()));
        }
        let (setup, rng, trace) = (&self.setup, &mut self.rng, &mut self.trace);
        let mut handler =
            Handler { now, broker, connection: id, cluster, setup, rng, trace, appended: None };
        connection.response = Some(handler.respond(&request));
        if let Some(location) = handler.appended
            && let Some(step) = self.awaiting_append.pop_front()
        {
            self.apply(&step.actions, location);
        }
        let service_ms = self.rng.u64(..=self.setup.service_ms_max);
        self.schedule(now + service_ms, Event::Serve(id));
    }

    fn route(&self, port: u16) -> Option<Server> {
        let find = |cluster: &Cluster, is_foreign| {
            let broker = cluster.brokers.iter().position(|broker| broker.port == port)?;
            Some(Server { is_foreign, broker })
        };
        let server = match self.misroutes.get(&port).filter(|(until, _)| self.now < *until) {
            Some((_, server)) => *server,
            None if port < ADVERTISED_PORT => {
                Server { is_foreign: false, broker: usize::from(port - BOOTSTRAP_PORT) }
            }
            None => find(&self.cluster, false).or_else(|| find(&self.foreign, true))?,
        };
        let is_down =
            !server.is_foreign && self.now < self.cluster.brokers[server.broker].down_until;
        (!is_down && self.now >= self.outage_until).then_some(server)
    }
}

impl Environment for Network {
    fn now(&self) -> u64 {
        self.now
    }

    fn client_wall_ms(&self) -> i64 {
        WALL_START_MS + self.now as i64 + self.setup.clock_skew_ms
    }

    fn wait(&mut self, deadline: u64) -> Vec<usize> {
        while self.ready.is_empty() && self.client_actions.is_empty() {
            let Some(next) = self.events.first_entry().filter(|it| it.key().0 <= deadline) else {
                self.now = self.now.max(deadline);
                break;
            };
            let ((at, _), event) = next.remove_entry();
            self.now = at;
            self.handle(event);
        }
        let mut ready = std::mem::take(&mut self.ready);
        ready.retain(|id| !self.connections[*id].is_closed);
        ready
    }

    fn connect(&mut self, port: u16) -> usize {
        let (id, server) = (self.connections.len(), self.route(port));
        self.note(|| match server {
            Some(_) => format!("c{id} connects to port {port}"),
            None => format!("port {port} refuses a connection"),
        });
        self.connections.push(Connection { port, server, ..Connection::default() });
        self.schedule(self.now + 2 * self.setup.one_way_ms, Event::Connected(id));
        id
    }

    fn is_connected(&self, id: usize) -> io::Result<bool> {
        let connection = &self.connections[id];
        connection.server.ok_or(ErrorKind::ConnectionRefused)?;
        Ok(connection.is_established)
    }

    fn send(&mut self, id: usize, bytes: &[u8]) -> io::Result<()> {
        let (arrival, connection) = (self.now + self.setup.one_way_ms, &mut self.connections[id]);
        connection.server.ok_or(ErrorKind::ConnectionReset)?;
        let partial = &mut connection.partial_request;
        partial.extend_from_slice(bytes);
        while let Some(end) = partial.first_chunk().map(|it| 4 + u32::from_be_bytes(*it) as usize)
            && end <= partial.len()
        {
            let rest = partial.split_off(end);
            connection.requests.push_back((arrival, std::mem::replace(partial, rest).split_off(4)));
        }
        if !std::mem::replace(&mut connection.is_serve_scheduled, true) {
            self.schedule(arrival, Event::Serve(id));
        }
        Ok(())
    }

    fn receive(&mut self, id: usize, buffer: &mut [u8]) -> io::Result<Option<usize>> {
        let connection = &mut self.connections[id];
        connection.server.ok_or(ErrorKind::ConnectionReset)?;
        connection.received.make_contiguous();
        Ok(Some(connection.received.read(buffer)?).filter(|count| *count > 0))
    }

    /// Closes the client's end of a connection. A random number of the unread requests still reach
    /// the broker, however late it reads them.
    fn close(&mut self, id: usize) {
        let connection = &mut self.connections[id];
        connection.is_closed = true;
        let written = connection.requests.len();
        connection.requests.truncate(self.rng.usize(..=2 * written));
        let kept = connection.requests.len();
        if connection.server.is_some() && written > 0 {
            self.note(|| format!("c{id} closed; {kept} of {written} unread requests remain"));
        }
    }
}
