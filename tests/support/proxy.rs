//! A TCP proxy that cuts connections at any byte, delays data and discards responses.
//!
//! It never changes or repeats a byte. Each connection's faults are drawn from a seed. After
//! [`Proxy::stop_faults`], faulty connections are cut and new ones have no faults.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use socket2::SockRef;

use crate::support::random::Random;

/// How often an idle forwarding thread checks whether to stop.
const POLL: Duration = Duration::from_millis(20);
/// The number of such checks after which a connection whose responses are discarded is cut.
const POLLS_WHILE_DISCARDING: u32 = 10;

/// A running proxy. Dropping it stops it.
pub struct Proxy {
    /// Where clients connect.
    pub address: SocketAddr,
    state: Arc<State>,
}

struct State {
    upstream: SocketAddr,
    faults_stopped: AtomicBool,
    is_done: AtomicBool,
    cuts: AtomicU64,
    discarded_bytes: AtomicU64,
}

/// The faults of one connection.
#[derive(Clone, Copy, Debug)]
struct Faults {
    /// Request bytes after which it is cut.
    request_bytes: u64,
    /// The number of response bytes after which responses are discarded. Requests still arrive.
    response_bytes: u64,
    /// The maximum delay before a chunk is forwarded.
    delay_ms_max: u64,
}

impl Faults {
    const NONE: Self = Self { request_bytes: u64::MAX, response_bytes: u64::MAX, delay_ms_max: 0 };

    fn draw(random: &mut Random) -> Self {
        match random.below(3) {
            0 => Self { request_bytes: random.below(200_000), ..Self::NONE },
            1 => Self {
                request_bytes: 50_000 + random.below(300_000),
                response_bytes: 100 + random.below(400),
                delay_ms_max: 0,
            },
            _ => Self {
                request_bytes: random.below(400_000),
                response_bytes: u64::MAX,
                delay_ms_max: 1 + random.below(5),
            },
        }
    }
}

impl Proxy {
    /// Starts a proxy in front of `upstream`.
    pub fn start(upstream: SocketAddr, mut random: Random) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let state = Arc::new(State {
            upstream,
            faults_stopped: AtomicBool::new(false),
            is_done: AtomicBool::new(false),
            cuts: AtomicU64::new(0),
            discarded_bytes: AtomicU64::new(0),
        });
        let proxy = Self { address, state: state.clone() };
        start_thread(move || {
            for client in listener.incoming() {
                if state.is_done.load(Ordering::Acquire) {
                    return;
                }
                let no_faults = state.faults_stopped.load(Ordering::Acquire);
                let faults = if no_faults { Faults::NONE } else { Faults::draw(&mut random) };
                state.connect(client.unwrap(), faults, Random::new(random.next()));
            }
        });
        proxy
    }

    /// Stops injecting faults.
    pub fn stop_faults(&self) {
        self.state.faults_stopped.store(true, Ordering::Release);
    }

    /// Returns the number of connections that the proxy has cut.
    pub fn cuts(&self) -> u64 {
        self.state.cuts.load(Ordering::Acquire)
    }

    /// Returns the number of response bytes discarded.
    pub fn discarded_bytes(&self) -> u64 {
        self.state.discarded_bytes.load(Ordering::Acquire)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.state.is_done.store(true, Ordering::Release);
        // Wakes the accepting thread, if it is still running.
        let _woken = TcpStream::connect(self.address);
    }
}

impl State {
    fn connect(self: &Arc<Self>, client: TcpStream, faults: Faults, random: Random) {
        // While the receiver is down, client connections are closed immediately.
        let Ok(server) = TcpStream::connect(self.upstream) else { return };
        for stream in [&client, &server] {
            stream.set_nodelay(true).unwrap();
            stream.set_read_timeout(Some(POLL)).unwrap();
        }
        let responses = (server.try_clone().unwrap(), client.try_clone().unwrap());
        let (requests, state) = ((client, server), self.clone());
        let random_too = random.clone();
        start_thread(move || state.forward_requests(requests, faults, random));
        let state = self.clone();
        start_thread(move || state.forward_responses(responses, faults, random_too));
    }

    fn must_cut_after_stop(&self, faults: Faults) -> bool {
        faults.request_bytes != u64::MAX && self.faults_stopped.load(Ordering::Acquire)
    }

    fn cut(&self, streams: [&TcpStream; 2]) {
        self.cuts.fetch_add(1, Ordering::AcqRel);
        for stream in streams {
            // With a zero linger, further data from the peer causes a reset.
            SockRef::from(stream).set_linger(Some(Duration::ZERO)).unwrap();
        }
        close(streams);
    }

    fn forward_requests(
        &self,
        streams: (TcpStream, TcpStream),
        faults: Faults,
        mut random: Random,
    ) {
        let (mut from, mut to) = streams;
        let (mut passed, mut buffer) = (0, vec![0; 16 << 10]);
        loop {
            let remaining = faults.request_bytes.saturating_sub(passed);
            if remaining == 0 || self.must_cut_after_stop(faults) {
                return self.cut([&from, &to]);
            }
            let Some(count) = read(&mut from, &mut buffer) else { return close([&from, &to]) };
            delay(faults, &mut random);
            let pass = remaining.min(count as u64);
            if to.write_all(&buffer[..pass as usize]).is_err() {
                return close([&from, &to]);
            }
            passed += pass;
        }
    }

    fn forward_responses(
        &self,
        streams: (TcpStream, TcpStream),
        faults: Faults,
        mut random: Random,
    ) {
        let (mut from, mut to) = streams;
        let (mut passed, mut polls, mut buffer) = (0, 0, vec![0; 4 << 10]);
        loop {
            if polls > POLLS_WHILE_DISCARDING {
                return self.cut([&from, &to]);
            }
            let Some(count) = read(&mut from, &mut buffer) else { return close([&from, &to]) };
            delay(faults, &mut random);
            let pass = (faults.response_bytes - passed).min(count as u64);
            if to.write_all(&buffer[..pass as usize]).is_err() {
                return close([&from, &to]);
            }
            passed += pass;
            self.discarded_bytes.fetch_add(count as u64 - pass, Ordering::AcqRel);
            polls += u32::from(passed == faults.response_bytes);
        }
    }
}

/// Returns the number of bytes read, 0 after a timeout, or `None` at the end of the stream.
fn read(from: &mut TcpStream, buffer: &mut [u8]) -> Option<usize> {
    match from.read(buffer) {
        Ok(0) => None,
        Ok(count) => Some(count),
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
            Some(0)
        }
        Err(_ended) => None,
    }
}

fn delay(faults: Faults, random: &mut Random) {
    if faults.delay_ms_max > 0 {
        std::thread::sleep(Duration::from_millis(random.below(faults.delay_ms_max)));
    }
}

fn close(streams: [&TcpStream; 2]) {
    for stream in streams {
        // This fails if the peer has already closed the connection.
        let _closed = stream.shutdown(Shutdown::Both);
    }
}

fn start_thread(run: impl FnOnce() + Send + 'static) {
    // The thread is detached and ends with its connection.
    std::thread::Builder::new().name("proxy".to_owned()).spawn(run).unwrap();
}
