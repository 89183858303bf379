//! Discovery from DNS SRV records (RFC 2782).
//!
//! Priorities are followed, but weights are ignored, since the load balancer measures each server.
//! The targets are resolved like any other host.
//!
//! The C library has no safe interface for SRV records, so `rsdns` queries the name servers in
//! `/etc/resolv.conf`, following its search rules. The file is reread each time.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::PathBuf;
use std::time::Duration;

use resolv_conf::Config;
use rsdns::Error;
use rsdns::clients::ClientConfig;
use rsdns::clients::std::Client;
use rsdns::message::RCode;
use rsdns::records::Class;
use rsdns::records::data::Srv;

use crate::outputs::transport::discovery::{DiscoveryError, HostSource, Hosts, checked};
use crate::outputs::transport::host::own_name;
use crate::primitives::vec_map::VecMap;
use crate::sys::process::gate;

/// How long one name server may take, over all its retries.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// The connect timeout when probing whether an SRV target is reachable.
const REACH_TIMEOUT: Duration = Duration::from_secs(1);
const DNS_PORT: u16 = 53;
const RESOLV_CONF: &str = "/etc/resolv.conf";

/// Reads the server list from SRV records.
pub(crate) struct SrvSource {
    names: Vec<String>,
    resolv_conf: PathBuf,
    port: u16,
}

impl SrvSource {
    /// Creates a source that queries the SRV records of `names`, such as
    /// `_logdrive._tcp.example.com`.
    pub(crate) fn new(names: Vec<String>) -> Self {
        Self { names, resolv_conf: PathBuf::from(RESOLV_CONF), port: DNS_PORT }
    }

    fn config(&self) -> Result<Config, DiscoveryError> {
        let place = self.resolv_conf.display().to_string();
        let refused = |reason| DiscoveryError::Refused { place: place.clone(), reason };
        let text = match std::fs::read(&self.resolv_conf) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            read => read.map_err(|error| refused(error.to_string()))?,
        };
        Config::parse(&text).map_err(|error| refused(error.to_string()))
    }

    /// Queries the SRV records of `name`. Tries each candidate from the DNS search list with each
    /// name server, until one query returns records.
    fn query(&self, config: &Config, name: &str) -> Result<Vec<Srv>, DiscoveryError> {
        let servers = config.get_nameservers_or_local();
        let mut reason = None;
        for name in search_names(config, name) {
            for server in servers.iter().map(IpAddr::from) {
                let server = SocketAddr::new(server, self.port);
                let client =
                    ClientConfig::with_nameserver(server).set_query_lifetime(ANSWER_TIMEOUT);
                let answer = Client::new(client)
                    .and_then(|mut client| client.query_rrset::<Srv>(&name, Class::IN));

                let error = match answer {
                    Ok(records) => return Ok(records.rdata),
                    Err(error) => error,
                };
                reason.get_or_insert_with(|| format!("{server}: {error}"));
                if matches!(error, Error::NoAnswer | Error::BadResponseCode(RCode::NXDOMAIN)) {
                    break;
                }
            }
        }

        let reason = reason.unwrap_or_default();
        Err(DiscoveryError::Refused { place: name.to_owned(), reason })
    }
}

impl HostSource for SrvSource {
    fn hosts(&mut self) -> Result<Hosts, DiscoveryError> {
        let config = self.config()?;
        let mut hosts = Hosts::new();
        for name in &self.names {
            hosts.extend(best_targets(&self.query(&config, name)?));
        }
        checked(&self.names.join(","), hosts)
    }
}

/// Returns the names to try, according to the search list and `ndots` of resolv.conf(5).
fn search_names(config: &Config, name: &str) -> Vec<String> {
    let whole = name.to_owned();
    if name.ends_with('.') {
        return vec![whole];
    }

    let mut domains: Vec<String> = config.get_last_search_or_domain().cloned().collect();
    if domains.is_empty() {
        let host = own_name().unwrap_or_default();
        domains.extend(host.split_once('.').map(|(_, domain)| domain.to_owned()));
    }

    let domains = domains.iter().map(|domain| domain.trim_matches('.'));
    let completed = domains.filter(|domain| !domain.is_empty());
    let mut names: Vec<String> = completed.map(|domain| format!("{name}.{domain}")).collect();
    let is_long = name.matches('.').count() >= config.ndots as usize;
    names.insert(if is_long { 0 } else { names.len() }, whole);
    names
}

/// Returns the hosts of the most preferred (lowest) SRV priority that has a reachable host. If none
/// is reachable, returns those of the most preferred priority.
///
/// Records with the target `.`, which means that the service is not offered, are ignored.
fn best_targets(records: &[Srv]) -> Hosts {
    let mut by_priority = VecMap::<u16, Hosts>::new();
    for record in records {
        let name = record.target.as_str().trim_end_matches('.').to_ascii_lowercase();
        if !name.is_empty() && record.port != 0 {
            by_priority.get_or_insert_default(record.priority).push((name, record.port));
        }
    }

    // With a single priority there is no choice, so nothing is probed.
    let is_reached = |hosts: &Hosts| hosts.iter().any(is_reachable);
    let reached =
        if by_priority.len() > 1 { by_priority.values().position(is_reached) } else { None };
    by_priority.into_values().nth(reached.unwrap_or(0)).unwrap_or_default()
}

fn is_reachable((name, port): &(String, u16)) -> bool {
    let accepts = |address| TcpStream::connect_timeout(&address, REACH_TIMEOUT).is_ok();
    gate::look_up(name, *port).is_ok_and(|addresses| addresses.into_iter().any(accepts))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rsdns::names::Name;
    use socket2::{Domain, Socket, Type};
    use std::net::UdpSocket;

    fn record(priority: u16, port: u16, target: &str) -> Srv {
        Srv { priority, weight: 1, port, target: target.parse::<Name>().unwrap() }
    }

    #[test]
    fn backup_targets_are_used_only_if_preferred_ones_are_unreachable_and_dot_is_ignored() {
        let host = |name: &str, port| (name.to_owned(), port);
        // A bound socket refuses connections until it listens. Closing a listener is not reliable:
        // another test's forked child may still hold it, or another test may get its port.
        let [(_down, down_at), (first, at), (spare, spare_at)] = [(); 3].map(|()| {
            let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
            socket.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
            let port = socket.local_addr().unwrap().as_socket().unwrap().port();
            (socket, port)
        });
        let target = "127.0.0.1.";
        let records = [
            record(20, spare_at, target),
            record(10, down_at, "LOCALHOST."),
            record(10, at, target),
        ];
        let primaries = [host("localhost", down_at), host("127.0.0.1", at)];
        assert_eq!(best_targets(&records), primaries, "no host is reachable");
        spare.listen(8).unwrap();
        assert_eq!(best_targets(&records), [host("127.0.0.1", spare_at)]);
        first.listen(8).unwrap();
        assert_eq!(best_targets(&records), primaries);
        assert_eq!(best_targets(&[record(0, 0, "a.")]), []);
        assert_eq!(best_targets(&[]), []);
    }

    /// Starts a name server that answers one query with REFUSED (RCODE 5).
    fn refusing_server() -> SocketAddr {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let address = socket.local_addr().unwrap();
        let refuse = move || {
            let mut request = [0; 512];
            let (length, from) = socket.recv_from(&mut request).unwrap();
            request[2] |= 0x80;
            request[3] = 5;
            socket.send_to(&request[..length], from).unwrap();
        };
        std::thread::Builder::new().spawn(refuse).unwrap();
        address
    }

    #[test]
    fn a_refusal_names_server_and_name() {
        let server = refusing_server();
        let folder = tempfile::tempdir().unwrap();
        let resolv_conf = folder.path().join("resolv.conf");
        std::fs::write(&resolv_conf, "search example\nnameserver 127.0.0.1\n").unwrap();
        let names = vec!["_logdrive._tcp.example.".to_owned()];
        let mut source = SrvSource { names, resolv_conf, port: server.port() };
        let message = source.hosts().unwrap_err().to_string();
        assert!(message.starts_with(&format!("_logdrive._tcp.example.: {server}: ")), "{message}");
    }

    #[test]
    fn search_names_and_name_servers_follow_resolv_conf() {
        let parse = |text: &str| Config::parse(text).unwrap();
        let cluster = parse("search shop.svc. svc\noptions ndots:5\nnameserver 10.0.0.10");
        let short = search_names(&cluster, "_logs._tcp.receivers");
        let completed = ["_logs._tcp.receivers.shop.svc", "_logs._tcp.receivers.svc"];
        assert_eq!(short, [completed[0], completed[1], "_logs._tcp.receivers"]);
        assert_eq!(search_names(&cluster, "_logs._tcp.receivers."), ["_logs._tcp.receivers."]);
        let office = parse("search example");
        assert_eq!(search_names(&office, "_logs._tcp.r"), ["_logs._tcp.r", "_logs._tcp.r.example"]);
        let source = SrvSource::new(Vec::new());
        let missing = SrvSource { resolv_conf: "/nonexistent".into(), ..source }.config().unwrap();
        for config in [office, missing] {
            assert!(IpAddr::from(&config.get_nameservers_or_local()[0]).is_loopback());
        }
    }
}
