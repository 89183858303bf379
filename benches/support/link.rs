//! A TCP proxy that limits the bandwidth from a client to a receiver. It runs on threads of the
//! benchmark process.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

const PIECE_BYTES: usize = 64 << 10;
/// If a thread oversleeps, the link catches up on at most this much lost time.
const SLACK: Duration = Duration::from_millis(2);

/// The bandwidth limit that all connections through one proxy share.
struct Link {
    bytes_per_second: f64,
    /// The time at which all data submitted so far will have been transmitted.
    free_at: Mutex<Instant>,
}

/// Starts a proxy for `receiver` and returns the address that clients connect to. Traffic towards
/// the receiver is limited to `bytes_per_second` across all connections. The proxy runs until the
/// process exits.
pub fn open(receiver: SocketAddr, bytes_per_second: f64) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = listener.local_addr().expect("it listens");
    let link = Arc::new(Link { bytes_per_second, free_at: Mutex::new(now()) });
    spawn(move || {
        for near in listener.incoming() {
            let near = near.expect("a connection is accepted");
            let far = TcpStream::connect(receiver).expect("the receiver listens");
            let clone = |stream: &TcpStream| stream.try_clone().expect("a descriptor is free");
            let (answers, questions) = ((clone(&far), clone(&near)), (near, far));
            let link = link.clone();
            spawn(move || carry(questions, |bytes| link.delay(bytes)));
            spawn(move || carry(answers, |_| {}));
        }
    });
    address
}

impl Link {
    fn delay(&self, bytes: usize) {
        let takes = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second);
        let passed = {
            let mut free_at = self.free_at.lock().expect("no thread panics here");
            *free_at = (*free_at).max(now() - SLACK) + takes;
            *free_at
        };
        thread::sleep(passed.saturating_duration_since(now()));
    }
}

fn carry((mut from, mut to): (TcpStream, TcpStream), delay: impl Fn(usize)) {
    let mut piece = vec![0; PIECE_BYTES];
    // Errors are expected, because either side may disconnect at the end of a run.
    while let Ok(count @ 1..) = from.read(&mut piece) {
        delay(count);
        if to.write_all(&piece[..count]).is_err() {
            break;
        }
    }
    let _gone = to.shutdown(Shutdown::Write);
}

#[allow(clippy::disallowed_methods, reason = "a benchmark reads the clock by its nature")]
fn now() -> Instant {
    Instant::now()
}

fn spawn(body: impl FnOnce() + Send + 'static) {
    drop(thread::Builder::new().spawn(body).expect("a thread can be started"));
}
