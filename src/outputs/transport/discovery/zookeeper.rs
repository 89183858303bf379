//! Discovery from ZooKeeper, where each child of a node is a server.
//!
//! A child's data is its `host:port`, or its name if it has no data, so a receiver can register
//! itself as an ephemeral node. The session runs on its own thread, is kept between fetches, and is
//! recreated if it is lost. It does not work after a fork, because the client's reactor stays in
//! the parent.

use std::future::Future;
use std::io;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use zookeeper_client::{Client, Error};

use crate::outputs::transport::discovery::{
    DiscoveryError, HOSTS_MAX, HostSource, Hosts, Listing, Skipped,
};
use crate::outputs::transport::host::{authority, parse_host};
use crate::primitives::own_thread;

/// The timeout of one request, including any connection attempt.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// The servers expire our session after this long without a heartbeat.
const SESSION_TIMEOUT: Duration = Duration::from_secs(30);

/// Reads the server list from ZooKeeper.
pub(crate) struct ZooKeeperSource {
    cluster: String,
    path: String,
    port: u16,
    runtime: Runtime,
    client: Option<Client>,
}

impl ZooKeeperSource {
    /// Prepares to list the children of `path` on the ZooKeeper `servers`. `port` is used for
    /// listed hosts without a port.
    pub(crate) fn new(servers: &[(String, u16)], path: String, port: u16) -> io::Result<Self> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("logdrive-zk")
            // The client library logs through `tracing`.
            .on_thread_start(|| own_thread::mark(true))
            .enable_time()
            .build()?;
        let cluster =
            servers.iter().map(|(host, port)| authority(host, *port)).collect::<Vec<_>>().join(",");
        Ok(Self { cluster, path, port, runtime, client: None })
    }

    fn refused(&self, reason: impl ToString) -> DiscoveryError {
        let place = format!("ZooKeeper {}, {}", self.cluster, self.path);
        DiscoveryError::Refused { place, reason: reason.to_string() }
    }

    fn query<T>(
        &self,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, DiscoveryError> {
        let answer =
            self.runtime.block_on(async { tokio::time::timeout(ANSWER_TIMEOUT, request).await });
        match answer {
            Ok(answer) => answer.map_err(|error| self.refused(error)),
            Err(_elapsed) => Err(self.refused(format!("no response within {ANSWER_TIMEOUT:?}"))),
        }
    }

    fn children(&self, client: &Client) -> Result<Listing, DiscoveryError> {
        let names = self.query(client.list_children(&self.path))?;
        if names.len() > HOSTS_MAX {
            let place = self.path.clone();
            return Err(DiscoveryError::TooMany { place, given: names.len() });
        }

        let mut hosts = Hosts::new();
        let mut skipped = Vec::new();
        for name in names {
            let path = format!("{}/{name}", self.path);
            let data = match self.query(async { Ok(client.get_data(&path).await) })? {
                Ok((data, _status)) => data,
                // The node was removed after it was listed.
                Err(Error::NoNode) => continue,
                Err(error @ Error::NoAuth) => {
                    skipped.push(Skipped::new(path, error));
                    continue;
                }
                Err(error) => return Err(self.refused(error)),
            };

            let data = String::from_utf8_lossy(&data);
            let place = if data.trim().is_empty() { name.as_str() } else { data.trim() };
            match parse_host(place, self.port) {
                Ok(host) => hosts.push(host),
                Err(error) => skipped.push(Skipped::new(path, error)),
            }
        }
        Listing::new(&self.path, vec![hosts], skipped)
    }
}

impl HostSource for ZooKeeperSource {
    fn hosts(&mut self) -> Result<Listing, DiscoveryError> {
        let client = match self.client.take() {
            Some(client) => client,
            None => self.query(async {
                Client::connector()
                    .with_session_timeout(SESSION_TIMEOUT)
                    .connect(&self.cluster)
                    .await
            })?,
        };

        // After an error the client is dropped, because its session may have expired.
        let listing = self.children(&client)?;
        self.client = Some(client);
        Ok(listing)
    }
}
