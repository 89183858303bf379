//! The connections to the brokers of one cluster, and their credentials.

use std::collections::HashMap;
use std::net::ToSocketAddrs;
use std::time::Duration;

use crate::config::{Discovery, Settings};
use crate::outputs::transport::Poller;
use crate::outputs::transport::host::authority;
use crate::pipeline::credentials::CredentialReloader;
use crate::pipeline::hosts::Hosts;
use crate::primitives::clock::Clock;
use crate::tools::connection::{self, Probe};
use crate::tools::consumer::broker::{Broker, Request, Response};
use crate::tools::consumer::failure::Failure;

/// The time limit for connecting to one address, unless `request.timeout` is lower.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const CONNECTIONS_MAX: usize = 256;

/// A host name and port.
pub(super) type Endpoint = (String, u16);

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
            if bootstrap.failures() > 0 {
                return Err(format!("discovery failed: {}", bootstrap.last_failure()).into());
            }
            if clock.moment() >= deadline {
                return Err("timed out waiting for credentials or discovery".into());
            }
            poller.wait(Some(POLL_INTERVAL), drop)?;
        }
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
        let failed =
            |cause| Failure::Retriable(format!("{}: {cause}", authority(&endpoint.0, endpoint.1)));
        let mut broker = match self.connections.remove(endpoint) {
            Some(broker) => broker,
            None => self.connect(endpoint).map_err(failed)?,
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
        self.bootstrap.update();
        let bootstrap = self.bootstrap.endpoints().into_iter().map(|it| (it.host, it.port));
        let mut endpoints = Vec::from_iter(bootstrap.chain(known));
        endpoints.sort_by_cached_key(|it| (!self.connections.contains_key(it), it.clone()));
        endpoints.dedup();
        let mut causes = Vec::new();
        for endpoint in endpoints {
            match self.call(&endpoint, request) {
                Ok(response) => return Ok(response),
                Err(failure) => causes.push(failure.to_string()),
            }
        }
        Err(Failure::Retriable(format!("no broker is available: {}", causes.join("; "))))
    }

    fn connect(&mut self, endpoint: &Endpoint) -> connection::Result<Broker> {
        let settings = &self.settings;
        let keyring = self.credentials.keyring().ok_or("there is no token")?;
        let server = (endpoint.0.as_str(), endpoint.1);
        let timeout = CONNECT_TIMEOUT.min(settings.session.request_timeout);
        let mut causes = Vec::new();
        let proxy = settings.proxy.route.proxy_for(server.0, server.1);
        for address in proxy.unwrap_or(server).to_socket_addrs()? {
            match Broker::connect(&Probe { settings, keyring, server, address, timeout }) {
                Ok(broker) => return Ok(broker),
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
