//! Finds every server of a destination, and makes a request to each of its addresses.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::thread;
use std::time::Duration;

use logdrive::config::Discovery;
use logdrive::internals::cli::config::{ProxyVariables, SYSLOG, Settings};
use logdrive::internals::cli::connection::hosts::Hosts;
use logdrive::internals::cli::connection::{
    CredentialReloader, CredentialsError, Keyring, NameKind, Poller, authority, resolver,
};
use logdrive::internals::cli::time::Clock;

use super::verdict::Verdict;
use super::{Findings, POLL_INTERVAL, http, kafka};
use crate::connection::{Connection, Probe, Result};

/// The number of servers that are checked concurrently.
const THREADS_MAX: usize = 32;
const SERVERS_MAX: usize = 2048;

type Server = (String, u16);

/// The parameters for checking every server of one destination.
pub(super) struct Check<'a> {
    pub settings: &'a Settings,
    pub timeout: Duration,
    /// Whether `--send` was given, so that a test record is sent after these checks.
    pub sends: bool,
}

impl Check<'_> {
    pub(super) fn run(&self, findings: &mut Findings) -> Result<()> {
        let (keyring, hosts) = self.discover(findings)?;
        let mut servers = Vec::from_iter(hosts.all().map(|it| (it.host.clone(), it.port)));

        let mut checked = 0;
        // For the index of each advertised server, the server that has advertised it.
        let mut advertisers = BTreeMap::new();
        while checked < servers.len() {
            let results: Vec<_> = thread::scope(|scope| {
                let next = servers[checked..].iter().take(THREADS_MAX);
                let keyring = &keyring;
                let threads = Vec::from_iter(next.map(|server| {
                    let kind = hosts.kind_of(&server.0);
                    scope.spawn(move || self.server(keyring, server, kind))
                }));
                threads.into_iter().map(|thread| thread.join()).collect()
            });

            for result in results {
                let (mut found, brokers) = result.map_err(|_| "a server check panicked")?;
                let name = authority(&servers[checked].0, servers[checked].1);
                if found.is_ill
                    && let Some(advertiser) = advertisers.get(&checked)
                {
                    found.note(format!(
                        "{name} is advertised by {advertiser}; if the address is wrong, correct \
                         advertised.listeners, or a receiver's --advertise"
                    ));
                }

                findings.append(found);
                checked += 1;
                for broker in brokers {
                    if servers.len() < SERVERS_MAX && !servers.contains(&broker) {
                        advertisers.insert(servers.len(), name.clone());
                        servers.push(broker);
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the credentials and the servers to check, including standby hosts. Waits up to the
    /// timeout for an issuer of credentials and service discovery, if they are configured.
    fn discover(&self, findings: &mut Findings) -> Result<(Keyring, Hosts)> {
        let mut poller = Poller::new()?;
        let clock = Clock::start();
        let deadline = clock.moment().after(self.timeout);
        let mut watch = CredentialReloader::start(self.settings, poller.waker())?;
        let mut hosts = Hosts::new(self.settings);
        hosts.start(self.settings, poller.waker());

        let mut is_listed = self.settings.transport.discovery == Discovery::Hosts;
        while clock.moment() < deadline && watch.failures() == 0 {
            watch.poll(clock.moment());
            is_listed |= hosts.update();
            if watch.keyring().is_some() && (is_listed || hosts.has_failed()) {
                break;
            }
            poller.wait(Some(POLL_INTERVAL), drop)?;
        }

        let Some(keyring) = watch.keyring().cloned() else {
            watch.stop_waiting();
            self.explain_login(findings, watch.failure());
            return Err(format!("cannot log in: {}", watch.last_failure()).into());
        };

        let primaries = hosts.endpoints();
        if !is_listed {
            let failure = hosts.last_failure();
            let cause = if failure.is_empty() { "timed out" } else { &failure };
            let report = if primaries.is_empty() { Findings::bad } else { Findings::note };
            report(findings, format!("discovery failed: {cause}"));
        }
        for entry in hosts.skipped() {
            findings.bad(format!("discovery skips {entry}"));
        }
        Ok((keyring, hosts))
    }

    fn server(
        &self,
        keyring: &Keyring,
        (host, port): &Server,
        kind: NameKind,
    ) -> (Findings, Vec<Server>) {
        let Self { settings, timeout, sends } = *self;
        let mut findings = Findings::default();
        let mut brokers = Vec::new();
        let proxy = settings.proxy.route.proxy_for(host, *port);
        let addresses = match proxy {
            Some(proxy) => resolve(&mut findings, proxy, NameKind::Configured),
            None => resolve(&mut findings, (host, *port), kind),
        };

        let mut unreachable = Vec::new();
        for &address in &addresses {
            let label = match proxy {
                Some(_) => format!("{} via {address}", authority(host, *port)),
                None => address.to_string(),
            };
            let probe = Probe { settings, keyring, server: (host, *port), address, timeout };
            let mut connection = match probe.connect() {
                Ok(connection) => connection,
                Err(error) => {
                    unreachable.push(format!("{label}: {error}"));
                    continue;
                }
            };
            let verdict = match request(&probe, &mut connection) {
                Ok(verdict) => verdict,
                Err(error) => {
                    findings.bad(format!("{label}: {error}"));
                    continue;
                }
            };

            match verdict.doubt {
                None => findings.good(format!("connected to {label} for topic {}", settings.topic)),
                Some(doubt) if sends => {
                    findings.note(format!("{label}: {doubt}"));
                    findings.doubted.insert((host.clone(), *port));
                }
                Some(doubt) => findings.bad(format!("{label}: {doubt}; test with --send")),
            }
            if let Some(note) = verdict.note {
                findings.note(format!("{label}: {note}"));
            }
            brokers.extend(verdict.brokers);
        }

        // A name often has an IPv6 address on which its server does not listen.
        let is_down = unreachable.len() == addresses.len();
        let report = if is_down { Findings::bad } else { Findings::note };
        for failure in unreachable {
            report(&mut findings, failure);
        }
        if is_down {
            self.suggest_proxy(&mut findings, host, *port);
        }
        (findings, brokers)
    }

    /// Adds what is known about a failed login beyond its error message.
    fn explain_login(&self, findings: &mut Findings, failure: Option<&CredentialsError>) {
        let sasl = &self.settings.sasl;
        if let (Some(CredentialsError::Command(error)), Some(command)) =
            (failure, &sasl.token_command)
        {
            for line in error.last_lines(command) {
                findings.note(format!("sasl.token_command printed: {line}"));
            }
        }

        let has_answered = failure.is_some_and(|it| it.to_string().contains(": HTTP "));
        if !has_answered
            && let Some(url) = sasl.token_endpoint()
            && !url.is_loopback()
        {
            self.suggest_proxy(findings, &url.host, url.port);
        }
    }

    /// Says so if other programs would reach an unreachable server through a proxy.
    fn suggest_proxy(&self, findings: &mut Findings, host: &str, port: u16) {
        let route = ProxyVariables::read().unwrap_or_default().route;
        let is_possible = *self.settings.target.scheme != SYSLOG;
        if is_possible && self.settings.proxy.url.is_none() && route.proxy_for(host, port).is_some()
        {
            findings.note(format!(
                "HTTPS_PROXY is set but not used; if {host} is behind that proxy, set \
                 proxy.url=environment"
            ));
        }
    }
}

fn resolve(findings: &mut Findings, (host, port): (&str, u16), kind: NameKind) -> Vec<SocketAddr> {
    let addresses = resolver::look_up(host, port, kind).unwrap_or_else(|error| {
        findings.bad(format!("cannot resolve {host}: {error}; check the URL and /etc/resolv.conf"));
        Vec::new()
    });

    if !addresses.is_empty() && host.parse::<IpAddr>().is_err() {
        let list = Vec::from_iter(addresses.iter().map(|address| address.ip().to_string()));
        findings.good(format!("{host} resolves to {}", list.join(", ")));
    }
    addresses
}

fn request(probe: &Probe<'_>, connection: &mut Connection) -> Result<Verdict> {
    let scheme = probe.settings.target.scheme;
    match scheme.api {
        Some(api) => http::check(probe, connection, api),
        None if scheme.is_numbered => kafka::check(probe, connection),
        None => syslog(connection).map_err(|error| probe.mismatch(error)),
    }
}

/// Checks a syslog server. Syslog has no responses, so this closes the sending side of the
/// connection and expects the server to close its side without sending data.
fn syslog(connection: &mut Connection) -> Result<Verdict> {
    connection.shutdown()?;
    if !connection.read()?.is_empty() {
        return Err("the server sent unexpected data".into());
    }
    Ok(Verdict::default())
}
