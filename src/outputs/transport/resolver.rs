//! Resolves host names on a separate thread, so that a slow DNS server cannot stall the sender.
//!
//! The thread runs only while lookups are pending. Literal IP addresses need no thread.

use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use crate::outputs::transport::poller::Waker;
use crate::outputs::transport::route::Route;
use crate::primitives::ids::EndpointId;
use crate::primitives::own_thread;
use crate::sys::lookup_error::is_unknown_name;
use crate::sys::process::gate;
use crate::sys::sync::mutex::Mutex;

/// The limit on queued lookups. A new request for an endpoint replaces its queued one.
const QUEUE_MAX: usize = 1024;

/// Whether the search list of `resolv.conf` applies to a host name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameKind {
    /// The C library's rules apply, as for a name that the user has written.
    Configured,
    /// The name comes from a DNS answer, and so is complete without a final dot.
    Absolute,
}

/// Returns the addresses of `host`. It blocks.
pub fn look_up(host: &str, port: u16, kind: NameKind) -> io::Result<Vec<SocketAddr>> {
    if kind == NameKind::Absolute && host.parse::<IpAddr>().is_err() && !is_in_hosts_file(host) {
        match gate::look_up(&format!("{host}."), port) {
            // A zone may rely on the search list.
            Err(error) if is_unknown_name(&error) => {}
            // While a name server fails, a wildcard in the search list must not take over.
            outcome => return outcome,
        }
    }
    gate::look_up(host, port)
}

/// An entry there overrides DNS, but the C library does not find it for a name with a final dot.
fn is_in_hosts_file(host: &str) -> bool {
    std::fs::read_to_string("/etc/hosts").is_ok_and(|text| lists_host(&text, host))
}

fn lists_host(hosts_file: &str, host: &str) -> bool {
    let entries = hosts_file.lines().filter_map(|line| line.split('#').next());
    let mut names = entries.flat_map(|entry| entry.split_whitespace().skip(1));
    names.any(|name| name.eq_ignore_ascii_case(host))
}

/// The result of a lookup.
#[derive(Debug)]
pub(crate) struct Resolved {
    pub endpoint: EndpointId,
    /// The host name that was looked up. Endpoint IDs are reused when the list of hosts changes, so
    /// the caller must check that `endpoint` still refers to this host.
    pub host: String,
    pub port: u16,
    /// All IPv4 and IPv6 addresses of the host, or the error of the lookup.
    pub addresses: io::Result<Vec<SocketAddr>>,
}

#[derive(Default)]
struct LookupQueue {
    requests: VecDeque<(EndpointId, String, u16, NameKind)>,
    answers: Vec<Resolved>,
    is_running: bool,
}

/// A queue of lookups and their results.
pub(crate) struct Resolver {
    shared: Arc<Mutex<LookupQueue>>,
    waker: Waker,
    route: Route,
}

impl Resolver {
    /// Creates a resolver that wakes `waker` after each lookup.
    pub(crate) fn new(waker: Waker) -> Self {
        Self { shared: Arc::default(), waker, route: Route::default() }
    }

    /// Makes the resolver return the addresses of the proxy for every host behind it. The proxy
    /// then looks up the host itself.
    pub(crate) fn with_route(self, route: Route) -> Self {
        Self { route, ..self }
    }

    /// Queues a lookup of `host` without blocking. [`Resolver::answers`] returns the result.
    pub(crate) fn request(&self, endpoint: EndpointId, host: &str, port: u16, kind: NameKind) {
        let mut shared = self.shared.lock();
        if self.route.proxy_for(host, port).is_none()
            && let Ok(address) = host.parse::<IpAddr>()
        {
            let addresses = Ok(vec![SocketAddr::new(address, port)]);
            shared.answers.push(Resolved { endpoint, host: host.to_owned(), port, addresses });
            return;
        }

        if let Some(waiting) = shared.requests.iter_mut().find(|(id, ..)| *id == endpoint) {
            // The endpoint's previous host is no longer needed.
            *waiting = (endpoint, host.to_owned(), port, kind);
            return;
        }
        if shared.requests.len() >= QUEUE_MAX {
            return;
        }

        shared.requests.push_back((endpoint, host.to_owned(), port, kind));
        if !shared.is_running {
            shared.is_running = true;
            let state = self.shared.clone();
            let waker = self.waker.clone();
            let route = self.route.clone();
            let started = own_thread::start("logdrive-resolve", move || {
                resolve_all(&state, &waker, &route);
            });
            if let Err(error) = started {
                shared.is_running = false;
                let refused: Vec<_> = shared.requests.drain(..).collect();
                for (endpoint, host, port, _) in refused {
                    let addresses =
                        Err(io::Error::new(error.kind(), "cannot start the DNS resolver thread"));
                    shared.answers.push(Resolved { endpoint, host, port, addresses });
                }
            }
        }
    }

    /// Returns the lookups that have finished since the last call.
    pub(crate) fn answers(&self) -> Vec<Resolved> {
        std::mem::take(&mut self.shared.lock().answers)
    }
}

fn resolve_all(shared: &Mutex<LookupQueue>, waker: &Waker, route: &Route) {
    loop {
        let request = {
            let mut shared = shared.lock();
            let request = shared.requests.pop_front();
            shared.is_running = request.is_some();
            request
        };
        let Some((endpoint, host, port, kind)) = request else { return };

        let addresses = match route.proxy_for(&host, port) {
            Some((proxy, proxy_port)) => gate::look_up(proxy, proxy_port)
                .map_err(|error| io::Error::new(error.kind(), format!("proxy {proxy}: {error}"))),
            None => look_up(&host, port, kind),
        };
        shared.lock().answers.push(Resolved { endpoint, host, port, addresses });
        waker.wake();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outputs::transport::Poller;
    use std::time::Duration;

    #[test]
    fn a_hosts_file_lists_its_names_and_aliases_but_not_its_comments() {
        let file =
            "127.0.0.1\tlocalhost\n10.0.0.7 Logs1.test logs1 # logs2.test\n#10.0.0.8 logs3\n";
        let hosts = ["logs1.test", "logs1", "logs2.test", "logs3", "logs"];
        assert_eq!(hosts.map(|host| lists_host(file, host)), [true, true, false, false, false]);
    }

    #[test]
    fn literals_are_answered_at_once_and_names_by_a_wake_up() {
        let mut poller = Poller::new().unwrap();
        let resolver = Resolver::new(poller.waker());
        resolver.request(EndpointId(1), "127.0.0.1", 9092, NameKind::Configured);
        resolver.request(EndpointId(2), "::1", 9093, NameKind::Configured);
        let answers = resolver.answers();
        assert_eq!(answers.len(), 2);
        assert_eq!(answers[1].addresses.as_ref().unwrap()[0], "[::1]:9093".parse().unwrap());
        resolver.request(EndpointId(3), "localhost", 1, NameKind::Configured);
        poller.wait(Some(Duration::from_secs(10)), |_| {}).unwrap();
        let answers = resolver.answers();
        assert_eq!(answers[0].endpoint, EndpointId(3));
        assert!(answers[0].addresses.as_ref().unwrap().iter().all(|a| a.ip().is_loopback()));
    }

    #[test]
    fn a_host_that_replaces_another_one_takes_its_place_in_the_queue() {
        let poller = Poller::new().unwrap();
        let resolver = Resolver::new(poller.waker());
        // As while a slow name is looked up: requests wait.
        resolver.shared.lock().is_running = true;
        resolver.request(EndpointId(0), "former.invalid", 1, NameKind::Configured);
        resolver.request(EndpointId(1), "localhost", 2, NameKind::Configured);
        resolver.request(EndpointId(0), "localhost", 3, NameKind::Configured);
        resolve_all(&resolver.shared, &resolver.waker, &Route::default());
        let answers = resolver.answers();
        let asked: Vec<_> =
            answers.iter().map(|a| (a.endpoint.0, a.host.as_str(), a.port)).collect();
        assert_eq!(asked, [(0, "localhost", 3), (1, "localhost", 2)]);
        assert!(answers[0].addresses.as_ref().unwrap().iter().all(|address| address.port() == 3));
    }
}
