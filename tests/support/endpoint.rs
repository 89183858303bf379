//! An HTTP server that records its requests.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use tiny_http::{Response, Server};

pub struct Endpoint {
    pub address: SocketAddr,
    server: Arc<Server>,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Endpoint {
    /// `respond` gets a request as text, and returns a status and a body.
    pub fn start(respond: impl Fn(&str) -> (u16, String) + Send + 'static) -> Self {
        let address = crate::support::reserved_address();
        let server = Arc::new(Server::http(address).unwrap());
        let requests = Arc::new(Mutex::new(Vec::new()));
        let endpoint = Self { address, server: server.clone(), requests: requests.clone() };
        let serve = move || {
            for mut request in server.incoming_requests() {
                let mut text = format!("{} {}\n", request.method(), request.url());
                text.extend(request.headers().iter().map(|header| format!("{header}\n")));
                let mut body = Vec::new();
                let _truncated = request.as_reader().read_to_end(&mut body);
                text.push_str(&String::from_utf8_lossy(&body));
                let (status, body) = respond(&text);
                requests.lock().unwrap().push(text);
                let _gone = request.respond(Response::from_data(body).with_status_code(status));
            }
        };
        std::thread::Builder::new().spawn(serve).unwrap();
        endpoint
    }

    pub fn requests(&self) -> Vec<String> {
        self.requests.lock().unwrap().clone()
    }
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        self.server.unblock();
    }
}
