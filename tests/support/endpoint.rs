//! An HTTP server that records its requests.
//!
//! It has a thread for each connection. The pool of tiny_http can leave a connection unserved if
//! more than four arrive at once, as they do during a backlog.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

type Respond = dyn Fn(&str) -> (u16, String) + Send;

pub struct Endpoint {
    pub address: SocketAddr,
    shared: Arc<Shared>,
}

struct Shared {
    respond: Mutex<Box<Respond>>,
    requests: Mutex<Vec<String>>,
    is_stopped: AtomicBool,
}

impl Endpoint {
    /// `respond` gets one request at a time as text, and returns a status and a body.
    pub fn start(respond: impl Fn(&str) -> (u16, String) + Send + 'static) -> Self {
        let address = crate::support::reserved_address();
        let listener = TcpListener::bind(address).unwrap();
        let shared = Arc::new(Shared {
            respond: Mutex::new(Box::new(respond)),
            requests: Mutex::default(),
            is_stopped: AtomicBool::new(false),
        });

        let endpoint = Self { address, shared: shared.clone() };
        std::thread::Builder::new().spawn(move || accept(&listener, &shared)).unwrap();
        endpoint
    }

    pub fn requests(&self) -> Vec<String> {
        self.shared.requests.lock().unwrap().clone()
    }
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::SeqCst);
        let _wakes_the_listener = TcpStream::connect(self.address);
    }
}

fn accept(listener: &TcpListener, shared: &Arc<Shared>) {
    for socket in listener.incoming().flatten() {
        if shared.is_stopped.load(Ordering::SeqCst) {
            return;
        }

        let shared = shared.clone();
        std::thread::Builder::new().spawn(move || serve(&socket, &shared)).unwrap();
    }
}

fn serve(mut socket: &TcpStream, shared: &Shared) -> io::Result<()> {
    let mut reader = BufReader::new(socket);
    while let Some(request) = read_request(&mut reader)? {
        if shared.is_stopped.load(Ordering::SeqCst) {
            break;
        }

        let respond = shared.respond.lock().unwrap();
        let (status, body) = respond(&request);
        shared.requests.lock().unwrap().push(request);
        drop(respond);

        let length = body.len();
        let response =
            format!("HTTP/1.1 {status} Status\r\nContent-Length: {length}\r\n\r\n{body}");
        socket.write_all(response.as_bytes())?;
    }
    Ok(())
}

/// Returns a line with the method and the target, a line for each header, and the body.
fn read_request(reader: &mut impl BufRead) -> io::Result<Option<String>> {
    let mut lines = reader.lines();
    let Some(first) = lines.next().transpose()? else { return Ok(None) };
    let Some((method_and_target, _version)) = first.rsplit_once(" HTTP/") else { return Ok(None) };

    let mut text = format!("{method_and_target}\n");
    let mut length = 0;
    while let Some(header) = lines.next().transpose()?.filter(|it| !it.is_empty()) {
        if let Some(value) = header.to_ascii_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().unwrap();
        }
        text.push_str(&header);
        text.push('\n');
    }

    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    text.push_str(&String::from_utf8_lossy(&body));
    Ok(Some(text))
}
