//! The hosts from the URL or from service discovery, and their endpoint IDs in the load balancer.
//!
//! A host keeps its ID for as long as it is listed, so a changed list does not disturb the
//! connections to unchanged hosts.

use std::io;

use crate::config::{Discovery, Settings};
#[cfg(feature = "srv")]
use crate::outputs::transport::discovery::SrvSource;
#[cfg(feature = "zookeeper")]
use crate::outputs::transport::discovery::ZooKeeperSource;
use crate::outputs::transport::discovery::{FileSource, HostSource};
use crate::outputs::transport::{Waker, discovery};
use crate::pipeline::sender::connections::load_balancer;
use crate::primitives::ids::EndpointId;

/// The primary and standby hosts.
#[derive(Default)]
pub(crate) struct Hosts {
    /// The discovery thread. `None` if the URL lists the hosts itself, or if the thread could not
    /// start.
    discovery: Option<discovery::Discovery>,
    /// The primary hosts: those that the URL or service discovery lists, as opposed to the fallback
    /// hosts in the `standby` option. A host's index is its ID, and `None` marks an unused ID.
    known: Vec<Option<(String, u16)>>,
    starts_failed: u64,
    /// The standby hosts, in priority order.
    standby: Vec<load_balancer::Endpoint>,
    /// How many of the fallback hosts in `standby` are in use, counted from the first. It is zero
    /// unless all other hosts are failing.
    promoted: usize,
}

impl Hosts {
    /// Creates the host list from the URL. If the URL names a discovery service instead of the
    /// servers, the list is empty until the first discovery result.
    pub(crate) fn new(settings: &Settings) -> Self {
        let are_receivers =
            matches!(settings.transport.discovery, Discovery::Hosts | Discovery::File);
        let known = settings.target.hosts.iter().filter(|_| are_receivers);
        let known = known.cloned().map(Some).collect();

        let standby = (FIRST_STANDBY..).zip(settings.standby());
        let standby = standby.map(|(index, (host, port))| load_balancer::Endpoint {
            id: host_endpoint(index),
            host,
            port,
        });

        Self { known, standby: standby.collect(), ..Self::default() }
    }

    /// Switches to standby hosts while all primary hosts are failing, and back when one recovers.
    /// Standbys are added in priority order until one is healthy. Returns true if the set of hosts
    /// in use has changed.
    ///
    /// Failing hosts stay in the load balancer, which tests each with one batch. A primary
    /// therefore counts as recovered only when it acknowledges a batch, not when it merely accepts
    /// a connection.
    pub(crate) fn fail_over(&mut self, balancer: &load_balancer::LoadBalancer) -> bool {
        if self.standby.is_empty() {
            return false;
        }

        let mut primaries = (0..self.known.len()).filter(|index| self.known[*index].is_some());
        let is_discovering = self.known.is_empty() && self.failures() == 0;
        let is_needed =
            !is_discovering && primaries.all(|it| balancer.is_failing(host_endpoint(it)));
        let failing = self.standby.iter().take_while(|host| balancer.is_failing(host.id)).count();
        let promoted = if is_needed { self.standby.len().min(failing + 1) } else { 0 };

        let has_changed = promoted != self.promoted;
        self.promoted = promoted;
        has_changed
    }

    /// Whether a standby host is in use.
    pub(crate) fn is_on_standby(&self) -> bool {
        self.promoted > 0
    }

    pub(crate) fn standby(&self, id: EndpointId) -> Option<&load_balancer::Endpoint> {
        self.standby.iter().find(|host| host.id == id)
    }

    /// Starts the discovery thread if one is configured and not running. A failure is counted, and
    /// the next call tries again. `waker` is woken for each new list.
    pub(crate) fn start(&mut self, settings: &Settings, waker: Waker) {
        if self.discovery.is_some() {
            return;
        }

        let interval = settings.transport.discovery_interval;
        let started = source(settings).and_then(|source| {
            source.map(|source| discovery::Discovery::start(source, interval, waker)).transpose()
        });
        match started {
            Ok(discovery) => self.discovery = discovery,
            Err(_no_thread) => self.starts_failed += 1,
        }
    }

    /// Applies the latest discovery result. Returns whether there was one.
    pub(crate) fn update(&mut self) -> bool {
        let found = self.discovery.as_ref().and_then(discovery::Discovery::take);
        let Some(found) = found else { return false };

        for known in &mut self.known {
            known.take_if(|host| !found.contains(host));
        }
        for host in found {
            if self.known.iter().flatten().any(|known| *known == host) {
                continue;
            }
            match self.known.iter_mut().find(|known| known.is_none()) {
                Some(free) => *free = Some(host),
                None => self.known.push(Some(host)),
            }
        }
        true
    }

    /// Returns the endpoints to connect to: the hosts from the URL or from service discovery, and
    /// any fallback hosts (the `standby` option) that currently replace them.
    pub(crate) fn endpoints(&self) -> Vec<load_balancer::Endpoint> {
        let numbered = self.known.iter().enumerate();
        let hosts = numbered.filter_map(|(index, host)| Some((index, host.as_ref()?)));
        let endpoint = |(index, (host, port)): (usize, &(String, u16))| load_balancer::Endpoint {
            id: host_endpoint(index),
            host: host.clone(),
            port: *port,
        };
        hosts.map(endpoint).chain(self.standby[..self.promoted].iter().cloned()).collect()
    }

    /// Replaces the entries of `endpoints` that came from the URL or from service discovery with
    /// the current hosts. Brokers that are known from Kafka metadata stay.
    pub(crate) fn replace_in(&self, endpoints: &mut Vec<load_balancer::Endpoint>) {
        endpoints.retain(|known| !is_host(known.id));
        endpoints.extend(self.endpoints());
    }

    /// Returns the number of failed discovery attempts.
    pub(crate) fn failures(&self) -> u64 {
        let failures = self.discovery.as_ref().map_or(0, discovery::Discovery::failures);
        self.starts_failed + failures
    }

    /// Returns the error of the latest discovery attempt, or an empty string.
    pub(crate) fn last_failure(&self) -> String {
        match &self.discovery {
            Some(discovery) => discovery.last_failure(),
            None if self.starts_failed > 0 => "cannot start the discovery thread".to_owned(),
            None => String::new(),
        }
    }
}

/// The number from which the fallback hosts in the `standby` option are numbered. Hosts from the
/// URL or from service discovery are numbered from 0, so their endpoint IDs do not collide.
const FIRST_STANDBY: usize = 1 << 16;

/// The bit that is set in the endpoint ID of a host from the URL or from service discovery, and
/// clear in that of a broker from Kafka metadata.
const HOST: u32 = 1 << 31;

/// Returns the endpoint ID of a host from the URL or from service discovery. `index` is the host's
/// position in the host list, or at least `FIRST_STANDBY` for a fallback host.
pub(crate) fn host_endpoint(index: usize) -> EndpointId {
    EndpointId(HOST | index as u32)
}

/// Returns the endpoint ID of a broker from cluster metadata.
pub(crate) fn broker_endpoint(id: i32) -> EndpointId {
    EndpointId(id.cast_unsigned() & !HOST)
}

/// Whether the endpoint comes from the URL or discovery, rather than from cluster metadata.
pub(crate) fn is_host(endpoint: EndpointId) -> bool {
    endpoint.0 & HOST != 0
}

/// Returns the configured discovery source, or `None` if the URL lists the servers itself.
fn source(settings: &Settings) -> io::Result<Option<Box<dyn HostSource>>> {
    let transport = &settings.transport;
    let port = settings.target.port();
    Ok(match (transport.discovery, &transport.discovery_file) {
        (Discovery::File, Some(path)) => Some(Box::new(FileSource::new(path.clone(), port))),
        #[cfg(feature = "srv")]
        (Discovery::Srv, _) => {
            let names = settings.target.hosts.iter().map(|(name, _port)| name.clone());
            Some(Box::new(SrvSource::new(names.collect())))
        }
        #[cfg(feature = "zookeeper")]
        (Discovery::ZooKeeper, _) => {
            let path = transport.discovery_path.clone();
            Some(Box::new(ZooKeeperSource::new(&settings.target.hosts, path, port)?))
        }
        // The URL lists the servers. Validation has rejected the other cases.
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::outputs::transport::Poller;
    use crate::pipeline::sender::connections::load_balancer::LoadBalancer;
    use crate::primitives::ids::Moment;
    use std::time::Duration;

    /// The cluster has named a broker, and neither it nor the former hosts answer: a new list.
    #[test]
    fn hosts_with_reused_ids_replace_the_old_hosts_and_brokers_stay() {
        let listing = |names: &[&str]| {
            let known = names.iter().map(|name| Some(((*name).to_owned(), 9092)));
            Hosts { known: known.collect(), ..Hosts::default() }
        };
        let broker =
            load_balancer::Endpoint { id: EndpointId(7), host: "broker".to_owned(), port: 9092 };
        let mut endpoints = vec![broker];
        let mut balancer = LoadBalancer::new(Moment(0), load_balancer::Options::default(), 1);
        for names in [["a", "b", "c"].as_slice(), &["d", "e", "f"], &["g"]] {
            listing(names).replace_in(&mut endpoints);
            balancer.set_endpoints(Moment(0), &endpoints).unwrap();
            assert_eq!(endpoints.len(), 1 + names.len());
            assert_eq!(balancer.endpoint(EndpointId(7)).unwrap().host, "broker");
            for (index, name) in names.iter().enumerate() {
                assert_eq!(balancer.endpoint(host_endpoint(index)).unwrap().host, *name);
            }
        }
    }

    #[test]
    fn a_host_keeps_its_id_when_others_are_added_or_removed() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("receivers");
        let mut config = Config::from_url("receivers://a:1/t?discovery=file").unwrap();
        config.set("discovery.file", path.to_str().unwrap()).unwrap();
        config.set("discovery.interval", "100ms").unwrap();
        let settings = config.settings().unwrap();
        let mut poller = Poller::new().unwrap();
        let mut hosts = Hosts::new(&settings);
        let listed = |hosts: &Hosts| {
            let endpoints = hosts.endpoints();
            let shown = |e: &load_balancer::Endpoint| (e.host.clone(), e.id);
            endpoints.iter().map(shown).collect::<Vec<_>>()
        };
        let id = |index| host_endpoint(index);
        assert_eq!(listed(&hosts), [("a".to_owned(), id(0))], "the URL's, until the file is there");
        hosts.start(&settings, poller.waker());
        let lists = [
            ("c\nb\na:1\n", vec![("a", 0), ("b", 1), ("c", 2)]),
            ("b\nc\n", vec![("b", 1), ("c", 2)]),
            ("c\nd\n", vec![("d", 0), ("c", 2)]),
        ];
        for (text, expected) in lists {
            std::fs::write(&path, text).unwrap();
            while !hosts.update() {
                poller.wait(Some(Duration::from_secs(30)), |_| {}).unwrap();
            }
            let expected: Vec<_> =
                expected.into_iter().map(|(name, index)| (name.to_owned(), id(index))).collect();
            assert_eq!(listed(&hosts), expected, "{text}");
        }
        std::fs::remove_file(&path).unwrap();
        let before = hosts.failures();
        while hosts.failures() == before {
            std::thread::yield_now();
        }
        assert!(!hosts.update());
        assert_eq!(listed(&hosts).len(), 2, "a file that is gone takes nobody away");
    }
}
