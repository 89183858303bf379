//! The connections to the brokers of one cluster or to receivers, and their credentials.

use std::cell::RefCell;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;
use std::{fmt, io};

use logdrive::config::Discovery;
use logdrive::internals::cli::config::Settings;
use logdrive::internals::cli::connection::discovery::Skipped;
use logdrive::internals::cli::connection::hosts::Hosts;
use logdrive::internals::cli::connection::{
    CredentialReloader, NameKind, Poller, authority, resolver,
};
use logdrive::internals::cli::kafka::ApiKey;
use logdrive::internals::cli::time::Clock;
use logdrive::internals::cli::util::sort;

use crate::connection::{self, Probe};
use crate::consumer::broker::{Broker, Request, Response};
use crate::consumer::failure::Failure;

/// The time limit for connecting to one address, unless `request.timeout` is lower.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const CONNECTIONS_MAX: usize = 256;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Endpoint {
    /// A host name and port.
    pub name: (String, u16),
    /// The only address to use, if the host's others may be different servers.
    pub address: Option<SocketAddr>,
}

impl Endpoint {
    pub(super) fn new(host: String, port: u16) -> Self {
        Self { name: (host, port), address: None }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&authority(&self.name.0, self.name.1))
    }
}

/// The topics of a receiver share one connection.
pub(super) type SharedCluster = Rc<RefCell<Cluster>>;

pub(super) struct Cluster {
    settings: Settings,
    pub clock: Clock,
    credentials: CredentialReloader,
    bootstrap: Hosts,
    connections: HashMap<Endpoint, Broker>,
}

impl Cluster {
    /// Loads the credentials, and waits for their issuer and service discovery.
    pub(super) fn new(settings: &Settings) -> connection::Result<Self> {
        let mut poller = Poller::new()?;
        let clock = Clock::start();
        let deadline = clock.moment().after(settings.session.request_timeout);
        let mut credentials = CredentialReloader::start(settings, poller.waker())?;
        let mut bootstrap = Hosts::new(settings);
        bootstrap.start(settings, poller.waker());

        let mut is_listed = settings.transport.discovery == Discovery::Hosts;
        loop {
            credentials.poll(clock.moment());
            is_listed |= bootstrap.update();
            if is_listed && credentials.keyring().is_some() {
                let settings = settings.clone();
                let connections = HashMap::new();
                return Ok(Self { settings, clock, credentials, bootstrap, connections });
            }

            if credentials.failures() > 0 {
                return Err(credentials.last_failure().into());
            }
            if bootstrap.has_failed() {
                return Err(format!("discovery failed: {}", bootstrap.last_failure()).into());
            }
            if clock.moment() >= deadline {
                return Err("timed out waiting for credentials or discovery".into());
            }
            poller.wait(Some(POLL_INTERVAL), drop)?;
        }
    }

    pub(super) fn shared(settings: &Settings) -> connection::Result<SharedCluster> {
        Ok(Rc::new(RefCell::new(Self::new(settings)?)))
    }

    pub(super) fn request_timeout(&self) -> Duration {
        self.settings.session.request_timeout
    }

    pub(super) fn is_proxied(&self, host: &Endpoint) -> bool {
        let (name, port) = &host.name;
        self.settings.proxy.route.proxy_for(name, *port).is_some()
    }

    /// Returns the addresses of `host`, or of the proxy that leads to it.
    pub(super) fn look_up(&self, host: &Endpoint) -> io::Result<Vec<SocketAddr>> {
        let (name, port) = &host.name;
        match self.settings.proxy.route.proxy_for(name, *port) {
            Some((proxy, port)) => resolver::look_up(proxy, port, NameKind::Configured),
            None => resolver::look_up(name, *port, self.bootstrap.kind_of(name)),
        }
    }

    /// Returns the hosts of the URL or from discovery, and then those on standby.
    pub(super) fn hosts(&mut self) -> Vec<Endpoint> {
        self.bootstrap.update();
        self.bootstrap.all().map(|it| Endpoint::new(it.host.clone(), it.port)).collect()
    }

    /// Returns the entries that discovery has left out of [`Cluster::hosts`].
    pub(super) fn skipped(&self) -> &[Skipped] {
        self.bootstrap.skipped()
    }

    /// Returns whether the server at `endpoint` is connected, and serves `api`.
    pub(super) fn offers(&self, endpoint: &Endpoint, api: ApiKey) -> bool {
        self.connections.get(endpoint).is_some_and(|broker| broker.offers(api))
    }

    /// Sends `request` to the broker at `endpoint`.
    pub(super) fn call(
        &mut self,
        endpoint: &Endpoint,
        request: &Request<'_>,
    ) -> Result<Response, Failure> {
        if self.credentials.poll(self.clock.moment()) {
            // A broker may end a session, or deny its requests, once its token has expired.
            self.connections.clear();
        }

        let failed = |cause| Failure::Retriable(format!("{endpoint}: {cause}"));
        let mut broker = match self.connections.remove(endpoint) {
            Some(broker) => broker,
            None => self.connect(endpoint, Broker::connect).map_err(failed)?,
        };
        let response = broker.call(request).map_err(failed)?;

        if self.connections.len() >= CONNECTIONS_MAX {
            self.connections.clear();
        }
        self.connections.insert(endpoint.clone(), broker);
        Ok(response)
    }

    /// Sends `request` to the bootstrap servers and the `known` brokers, until one responds.
    pub(super) fn call_any(
        &mut self,
        known: impl Iterator<Item = Endpoint>,
        request: &Request<'_>,
    ) -> Result<Response, Failure> {
        let mut endpoints = self.hosts();
        for broker in known {
            if !endpoints.contains(&broker) {
                endpoints.push(broker);
            }
        }
        // The sort is stable, so the others stay in priority order.
        sort::by_key(&mut endpoints, |it| !self.connections.contains_key(it));

        let mut causes = Vec::new();
        for endpoint in endpoints {
            match self.call(&endpoint, request) {
                Ok(response) => return Ok(response),
                Err(failure) => causes.push(failure.to_string()),
            }
        }
        Err(Failure::Retriable(format!("no broker is available: {}", causes.join("; "))))
    }

    /// Returns the result of `open` for the first address of `endpoint` at which it succeeds.
    pub(super) fn connect<T>(
        &mut self,
        endpoint: &Endpoint,
        open: impl Fn(&Probe<'_>) -> connection::Result<T>,
    ) -> connection::Result<T> {
        let settings = &self.settings;
        let keyring = self.credentials.keyring().ok_or("there is no token")?;
        let server = (endpoint.name.0.as_str(), endpoint.name.1);
        let timeout = CONNECT_TIMEOUT.min(settings.session.request_timeout);
        let addresses = match endpoint.address {
            Some(address) => vec![address],
            None => self.look_up(endpoint)?,
        };

        let mut causes = Vec::new();
        for address in addresses {
            match open(&Probe { settings, keyring, server, address, timeout }) {
                Ok(opened) => return Ok(opened),
                Err(cause) => causes.push(cause.to_string()),
            }
        }

        // They may have expired.
        self.credentials.reload_soon();
        causes.dedup();
        causes.extend(self.credentials.failure().map(ToString::to_string));
        Err(causes.join("; ").into())
    }
}
