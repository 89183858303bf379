//! A proxy in front of real brokers that refuses requests, loses responses and misroutes
//! connections on command. Clients are told its addresses in place of the brokers'.

use std::io;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, mpsc};

use logdrive::internals::testing::outputs::kafka::errors::ErrorCode;
use logdrive::internals::testing::outputs::kafka::wire::{
    ApiKey, Reader, RequestHeader, Writer, header, produce,
};

use crate::support::wait;

/// What happens to the next Produce request.
pub enum Fault {
    /// It waits for the signal, and then gets NOT_LEADER_OR_FOLLOWER without reaching the broker.
    Refuse(mpsc::Receiver<()>),
    /// The broker handles it, and then the connection hangs.
    LoseResponse,
}

pub struct Interceptor {
    /// One address for each broker, which metadata never names.
    pub bootstrap: String,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// Each broker's address, and the one that is advertised in its place.
    advertised: Vec<(SocketAddr, SocketAddr)>,
    listeners: Vec<SocketAddr>,
    clients: Vec<TcpStream>,
    fault: Option<Fault>,
    /// Faults and misroutes that have not happened yet.
    pending: usize,
    /// Where the next connection to an address goes instead.
    misroute: Option<(SocketAddr, SocketAddr)>,
    metadata_responses: usize,
    is_down: bool,
    is_dropped: bool,
}

impl Interceptor {
    pub fn start(brokers: &str) -> Self {
        let mut this = Self { bootstrap: String::new(), state: Arc::default() };
        let mut bootstrap = Vec::new();
        for broker in brokers.split(',').map(|broker| broker.parse().unwrap()) {
            let advertised = this.listen(broker);
            this.state().advertised.push((broker, advertised));
            bootstrap.push(this.listen(broker).to_string());
        }
        this.bootstrap = bootstrap.join(",");
        this
    }

    pub fn inject(&self, fault: Fault) {
        let mut state = self.state();
        (state.fault, state.pending) = (Some(fault), state.pending + 1);
    }

    /// Closes all connections. The next one to the first broker's advertised address goes `to`.
    pub fn misroute(&self, to: &str) {
        let mut state = self.state();
        state.misroute = Some((state.advertised[0].1, to.parse().unwrap()));
        state.pending += 1;
        state.close_connections();
    }

    /// Waits until the fault or the misroute has happened.
    pub fn await_fault(&self) {
        wait::until("the client meets the fault", || self.state().pending == 0);
    }

    /// Waits for several Metadata responses, so that the client has acted on a fresh one.
    pub fn await_metadata(&self) {
        let wanted = self.state().metadata_responses + 3;
        wait::until("the client refreshes its metadata", || {
            self.state().metadata_responses >= wanted
        });
    }

    /// Closes all connections, and new ones while it `is_down`.
    pub fn cut(&self, is_down: bool) {
        let mut state = self.state();
        state.is_down = is_down;
        state.close_connections();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    fn listen(&self, broker: SocketAddr) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, shared) = (listener.local_addr().unwrap(), self.state.clone());
        self.state().listeners.push(address);
        spawn(move || {
            for client in listener.incoming().flatten() {
                let mut state = shared.lock().unwrap();
                if state.is_dropped {
                    return;
                }
                if state.is_down {
                    continue;
                }
                let misroute = state.misroute.take_if(|(from, _)| *from == address);
                state.pending -= usize::from(misroute.is_some());
                state.clients.push(client.try_clone().unwrap());
                let (server, shared) = (misroute.map_or(broker, |(_, to)| to), shared.clone());
                spawn(move || {
                    if relay(&client, server, &shared).is_err() {
                        let _already_closed = client.shutdown(Shutdown::Both);
                    }
                });
            }
        });
        address
    }
}

impl Drop for Interceptor {
    fn drop(&mut self) {
        self.cut(true);
        self.state().is_dropped = true;
        for address in self.state().listeners.clone() {
            let _wakes_the_listener = TcpStream::connect(address);
        }
    }
}

impl State {
    fn close_connections(&mut self) {
        for client in self.clients.drain(..) {
            let _already_closed = client.shutdown(Shutdown::Both);
        }
    }
}

/// Handles one request at a time, as a broker does. Returns `Ok` if the connection is to hang.
fn relay(mut client: &TcpStream, server: SocketAddr, state: &Mutex<State>) -> io::Result<()> {
    let mut server = &TcpStream::connect(server)?;
    loop {
        let request = read_frame(client)?;
        let mut reader = Reader::new(&request[4..]);
        let head = RequestHeader::decode(&mut reader).unwrap();
        let is_produce = head.api_key == ApiKey::Produce.number();
        let fault = state.lock().unwrap().fault.take_if(|_| is_produce);
        if let Some(Fault::Refuse(signal)) = &fault {
            state.lock().unwrap().pending -= 1;
            signal.recv().map_err(io::Error::other)?;
            client.write_all(&refusal(&head, &mut reader))?;
            continue;
        }
        server.write_all(&request)?;
        let mut response = read_frame(server)?;
        let mut state = state.lock().unwrap();
        if fault.is_some() {
            state.pending -= 1;
            return Ok(());
        }
        state.metadata_responses += usize::from(head.api_key == ApiKey::Metadata.number());
        for (broker, advertised) in &state.advertised {
            replace_endpoint(&mut response, *broker, *advertised);
        }
        drop(state);
        client.write_all(&response)?;
    }
}

/// Reads a frame with its size.
fn read_frame(mut stream: &TcpStream) -> io::Result<Vec<u8>> {
    let mut size = [0; 4];
    stream.read_exact(&mut size)?;
    let mut frame = size.to_vec();
    frame.resize(4 + u32::from_be_bytes(size) as usize, 0);
    stream.read_exact(&mut frame[4..]).map(|()| frame)
}

fn refusal(head: &RequestHeader<'_>, body: &mut Reader<'_>) -> Vec<u8> {
    let request = produce::Request::decode(head.api_version, body).unwrap();
    let refuse = |data: &produce::PartitionData<'_>| {
        produce::PartitionOutcome::failed(data.index, ErrorCode::NotLeaderOrFollower)
    };
    let topics = request.topics.iter().map(|topic| produce::TopicOutcome {
        name: topic.name,
        partitions: topic.partitions.iter().map(refuse).collect(),
    });
    let mut out = Vec::new();
    let mut writer = Writer::frame(&mut out);
    let (version, id) = (head.api_version, head.correlation_id);
    header::encode_response_header(&mut writer, ApiKey::Produce, version, id);
    produce::Response { topics: topics.collect(), throttle_ms: 0, node_endpoints: Vec::new() }
        .encode(version, &mut writer);
    writer.finish(0).unwrap();
    out
}

/// Metadata and leader hints both encode an endpoint as its host, followed by a 32-bit port.
fn replace_endpoint(response: &mut [u8], from: SocketAddr, to: SocketAddr) {
    let [from, to] = [from, to].map(|address| {
        [address.ip().to_string().as_bytes(), &u32::from(address.port()).to_be_bytes()].concat()
    });
    if let Some(at) = response.windows(from.len()).position(|bytes| bytes == from) {
        response[at..at + to.len()].copy_from_slice(&to);
    }
}

fn spawn(run: impl FnOnce() + Send + 'static) {
    std::thread::Builder::new().name("interceptor".to_owned()).spawn(run).unwrap();
}
