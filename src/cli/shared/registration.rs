//! `logdrive receive --register`: lists a receiver in ZooKeeper, for `discovery=zookeeper`.
//!
//! The node is persistent. Clients leave a dead receiver by themselves, and readers must still know
//! it, or they would report its records as missing.

use std::error::Error;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use logdrive::Config;
use logdrive::internals::cli::config::TransportSettings;
use logdrive::internals::cli::connection::discovery::Hosts;
#[cfg(feature = "zookeeper")]
use logdrive::internals::cli::connection::discovery::create_node;
#[cfg(feature = "zookeeper")]
use logdrive::internals::cli::connection::discovery::creation_time;
use logdrive::internals::cli::connection::{authority, parse_host};
use logdrive::internals::cli::time::Clock;

use crate::service;

const ZOOKEEPER_PORT: u16 = 2181;
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// How often the node's parent is checked. Each check has a brief session, because ZooKeeper limits
/// the connections per address.
const CHECK_INTERVAL: Duration = Duration::from_secs(15);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
const NOT_BUILT: &str =
    "--register is not available in this build: enable the cargo feature `zookeeper`";

/// Where to register.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Registry {
    members: Hosts,
    /// The parent of the receivers' nodes.
    path: String,
}

impl Registry {
    /// Parses `HOST:PORT,HOST:PORT/PATH`, in which the ports and the path are optional.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        if text.contains("://") {
            return Err("expected ZooKeeper's hosts without a scheme, as in zk1:2181".to_owned());
        }

        let (hosts, path) = text.split_at(text.find('/').unwrap_or(text.len()));
        let members = hosts.split(',').map(|host| parse_host(host.trim(), ZOOKEEPER_PORT));
        let members = members.collect::<Result<_, _>>().map_err(|error| error.to_string())?;
        if path.is_empty() {
            return Ok(Self { members, path: TransportSettings::default().discovery_path });
        }

        // Clients must be able to name it.
        Config::new().set("discovery.path", path).map_err(|error| error.to_string())?;
        Ok(Self { members, path: path.to_owned() })
    }

    /// Returns the path of the node for a receiver with these flags.
    fn node(
        &self,
        listen: SocketAddr,
        advertise: Option<&(String, u16)>,
    ) -> Result<String, String> {
        let address = match advertise {
            Some((host, port)) => authority(host, *port),
            None => authority(&listen.ip().to_string(), listen.port()),
        };

        let (host, _) = parse_host(&address, 1).map_err(|error| format!("--register: {error}"))?;
        if host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()) {
            return Err(format!(
                "--register: clients cannot connect to {address}; give this receiver's address \
                 with --advertise HOST:PORT"
            ));
        }
        Ok(format!("{}/{address}", self.path))
    }

    /// Fails if a receiver with these flags could never be registered.
    pub(crate) fn check(
        &self,
        listen: SocketAddr,
        advertise: Option<&(String, u16)>,
    ) -> Result<(), String> {
        // The port 0 is replaced when the receiver binds.
        self.node(SocketAddr::new(listen.ip(), listen.port().max(1)), advertise)?;
        if cfg!(feature = "zookeeper") { Ok(()) } else { Err(NOT_BUILT.to_owned()) }
    }

    /// Creates the node of the receiver that is bound to `listen`. That happens in the background,
    /// because clients that already know the receiver need it while ZooKeeper is down.
    pub(crate) fn start(
        self,
        listen: SocketAddr,
        advertise: Option<&(String, u16)>,
    ) -> Result<(), Box<dyn Error>> {
        let node = self.node(listen, advertise)?;
        let thread = std::thread::Builder::new().name("register".to_owned());
        let _detached = thread.spawn(move || self.stay_registered(&node))?;
        Ok(())
    }

    /// Creates the node, and creates it again whenever ZooKeeper has lost its data.
    fn stay_registered(&self, node: &str) {
        loop {
            register(&self.members, node);
            self.await_data_loss();
            service::warn(&format!("ZooKeeper has lost {}; registering again", self.path));
        }
    }

    /// Returns once the parent is gone, or another receiver has created it anew. The absence of the
    /// node itself is no loss, because an operator deletes it to retire a receiver.
    fn await_data_loss(&self) {
        let mut original = None;
        loop {
            // An outage needs no warning, since the nodes normally outlast it.
            if let Ok(found) = creation_time(&self.members, &self.path) {
                original = original.or(found);
                if found.is_none() || found != original {
                    return;
                }
            }

            std::thread::sleep(CHECK_INTERVAL);
        }
    }
}

/// Retries until the node exists.
fn register(members: &[(String, u16)], node: &str) {
    let clock = Clock::start();
    let mut warns_at = clock.moment();
    while let Err(error) = create_node(members, node) {
        if clock.moment() >= warns_at {
            service::warn(&format!("cannot register {node} in ZooKeeper, retrying: {error}"));
            warns_at = clock.moment().after(WARNING_INTERVAL);
        }
        std::thread::sleep(RETRY_INTERVAL);
    }
    service::info(&format!("registered {node} in ZooKeeper"));
}

#[cfg(not(feature = "zookeeper"))]
fn create_node(_members: &[(String, u16)], _node: &str) -> Result<(), String> {
    Err(NOT_BUILT.to_owned())
}

#[cfg(not(feature = "zookeeper"))]
fn creation_time(_members: &[(String, u16)], _node: &str) -> Result<Option<i64>, String> {
    Err(NOT_BUILT.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(registry: &str, listen: &str, advertise: Option<&str>) -> Result<String, String> {
        let advertise = advertise.map(|host| (host.to_owned(), 7));
        Registry::parse(registry)?.node(listen.parse().unwrap(), advertise.as_ref())
    }

    #[test]
    fn the_node_is_named_after_the_address_that_clients_use() {
        assert_eq!(node("z", "10.0.0.1:1", None).unwrap(), "/logdrive/receivers/10.0.0.1:1");
        assert_eq!(node("y,z:1/a/b", "[::1]:1", None).unwrap(), "/a/b/[::1]:1");
        assert_eq!(node("z/a", "0.0.0.0:1", Some("logs1")).unwrap(), "/a/logs1:7");
        let members = Registry::parse("y, z:1").unwrap().members;
        assert_eq!(members, [("y".to_owned(), 2181), ("z".to_owned(), 1)]);
    }

    #[test]
    fn a_node_that_clients_could_not_use_is_refused() {
        for (registry, listen, advertise, expected) in [
            ("z", "0.0.0.0:1", None, "with --advertise"),
            ("z", "[::]:1", None, "with --advertise"),
            ("z", "10.0.0.1:1", Some("a/b"), "not a host name"),
            ("z/a/", "10.0.0.1:1", None, "without a trailing slash"),
            ("zk://z", "10.0.0.1:1", None, "without a scheme"),
            ("y,,z", "10.0.0.1:1", None, "a host is empty"),
        ] {
            let error = node(registry, listen, advertise).unwrap_err();
            assert!(error.contains(expected), "{registry} {listen}: {error}");
        }
    }
}
