//! The hosts from the URL or from service discovery, and their endpoint IDs in the load balancer.
//!
//! A host keeps its ID for as long as it is listed, so a changed list does not disturb the
//! connections to unchanged hosts.

use std::time::Duration;

use crate::config::{Discovery, Settings};
#[cfg(feature = "srv")]
use crate::outputs::transport::discovery::SrvSource;
#[cfg(feature = "zookeeper")]
use crate::outputs::transport::discovery::ZooKeeperSource;
use crate::outputs::transport::discovery::{FileSource, HostSource, Skipped};
use crate::outputs::transport::{NameKind, Waker, discovery};
use crate::pipeline::sender::connections::load_balancer;
use crate::primitives::ids::EndpointId;
use crate::primitives::sort;

/// How long the start waits for a host file, which may be on a disk that hangs.
const FILE_WAIT: Duration = Duration::from_secs(1);

/// The primary and standby hosts.
pub struct Hosts {
    /// The discovery thread. `None` if the URL lists the hosts itself, or if the thread could not
    /// start.
    discovery: Option<discovery::Discovery>,
    starts_failed: u64,
    /// The hosts of each priority. The first group has the primary hosts, and is empty until
    /// discovery has found some. The others are standbys: the later priorities from discovery, and
    /// then each host of the `standby` option.
    groups: Vec<Vec<load_balancer::Endpoint>>,
    /// How many groups of standbys are in use, counted from the first. It is zero unless all
    /// primary hosts are failing.
    promoted: usize,
    skipped: Vec<Skipped>,
    are_srv_targets: bool,
}

impl Hosts {
    /// Creates the host list from the URL. If the URL names a discovery service instead of the
    /// servers, the list is empty until the first discovery result.
    pub fn new(settings: &Settings) -> Self {
        let endpoint = |(index, (host, port)): (usize, (String, u16))| load_balancer::Endpoint {
            id: host_endpoint(index),
            host,
            port,
        };

        let are_receivers =
            matches!(settings.transport.discovery, Discovery::Hosts | Discovery::File);
        let primaries = settings.target.hosts.iter().filter(|_| are_receivers).cloned();
        let mut groups = vec![primaries.enumerate().map(endpoint).collect()];

        let standby = (FIRST_STANDBY..).zip(settings.standby());
        groups.extend(standby.map(|host| vec![endpoint(host)]));

        Self {
            discovery: None,
            starts_failed: 0,
            groups,
            promoted: 0,
            skipped: Vec::new(),
            are_srv_targets: settings.transport.discovery == Discovery::Srv,
        }
    }

    /// Switches to standby hosts while all primary hosts are failing, and back when one recovers.
    /// Groups of standbys are added in priority order until one has a healthy host. Returns true if
    /// the set of hosts in use has changed.
    ///
    /// Failing hosts stay in the load balancer, which tests each with one batch. A primary
    /// therefore counts as recovered only when it acknowledges a batch, not when it merely accepts
    /// a connection.
    pub(crate) fn fail_over(&mut self, balancer: &load_balancer::LoadBalancer) -> bool {
        if !self.has_standby() {
            return false;
        }

        let is_discovering = self.groups[0].is_empty() && !self.has_failed();
        let is_failing = |group: &&Vec<load_balancer::Endpoint>| {
            group.iter().all(|host| balancer.is_failing(host.id))
        };
        let failing = self.groups.iter().take_while(is_failing).count();
        let promoted = if is_discovering { 0 } else { failing.min(self.groups.len() - 1) };

        let has_changed = promoted != self.promoted;
        self.promoted = promoted;
        has_changed
    }

    pub(crate) fn has_standby(&self) -> bool {
        self.groups.len() > 1
    }

    /// Whether a standby host is in use.
    pub(crate) fn is_on_standby(&self) -> bool {
        self.promoted > 0
    }

    /// Whether failback needs a lane of its own, to retry a primary while another serves a standby.
    pub(crate) fn needs_second_lane(&self) -> bool {
        self.is_on_standby() || self.all().any(is_of_option)
    }

    /// Returns the hosts in use, if discovery has listed a later priority that is not in use yet.
    pub(crate) fn preferred(&self) -> Vec<EndpointId> {
        let next = self.groups.get(self.promoted + 1).and_then(|group| group.first());
        if next.is_none_or(is_of_option) {
            return Vec::new();
        }
        self.endpoints().iter().map(|host| host.id).collect()
    }

    /// Returns all hosts in priority order, including the standbys that are not in use.
    pub fn all(&self) -> impl Iterator<Item = &load_balancer::Endpoint> {
        self.groups.iter().flatten()
    }

    /// Returns how to look up `name`. A broker that has the name of an SRV target is that target.
    pub fn kind_of(&self, name: &str) -> NameKind {
        let is_target = |host: &load_balancer::Endpoint| host.host == name && !is_of_option(host);
        if self.are_srv_targets && self.all().any(is_target) {
            NameKind::Absolute
        } else {
            NameKind::Configured
        }
    }

    /// Starts the discovery thread if one is configured and not running. A failure is counted, and
    /// the next call tries again. `waker` is woken for each new list.
    pub fn start(&mut self, settings: &Settings, waker: Waker) {
        if self.discovery.is_some() {
            return;
        }

        let interval = settings.transport.discovery_interval;
        let start = |source| discovery::Discovery::start(source, interval, waker);
        match source(settings).map(start).transpose() {
            Ok(discovery) => self.discovery = discovery,
            Err(_no_thread) => self.starts_failed += 1,
        }
    }

    /// Waits for the first attempt to read a host file. The URL's hosts apply only if that fails.
    pub(crate) fn await_file(&self, settings: &Settings) {
        if let Some(discovery) = &self.discovery
            && settings.transport.discovery == Discovery::File
        {
            discovery.await_first_fetch(FILE_WAIT);
        }
    }

    /// Applies the latest discovery result. Returns whether there was one.
    pub fn update(&mut self) -> bool {
        let found = self.discovery.as_ref().and_then(discovery::Discovery::take);
        let Some(found) = found else { return false };

        self.replace_listed(found.groups);
        self.skipped = found.skipped;
        true
    }

    /// Replaces all hosts but those of the `standby` option. `listed` has at least one group.
    fn replace_listed(&mut self, listed: Vec<discovery::Hosts>) {
        let (standby, mut kept): (Vec<_>, Vec<_>) = self.all().cloned().partition(is_of_option);
        kept.retain(|known| listed.iter().flatten().any(|host| is_same(known, host)));

        let is_free = |id: &EndpointId| kept.iter().all(|known| known.id != *id);
        let mut free_ids = (0..).map(host_endpoint).filter(is_free);

        self.groups.clear();
        for hosts in listed {
            let mut group = Vec::new();
            for host in hosts {
                let known = kept.iter().find(|known| is_same(known, &host));
                let id = known.map(|known| known.id).or_else(|| free_ids.next());
                let (host, port) = host;
                group.extend(id.map(|id| load_balancer::Endpoint { id, host, port }));
            }
            sort::by_key(&mut group, |host| host.id);
            self.groups.push(group);
        }

        self.groups.extend(standby.into_iter().map(|host| vec![host]));
        self.promoted = self.promoted.min(self.groups.len() - 1);
    }

    /// Returns the endpoints to connect to: the primary hosts, and any standbys that currently
    /// replace them.
    pub fn endpoints(&self) -> Vec<load_balancer::Endpoint> {
        self.groups[..=self.promoted].concat()
    }

    /// Returns the unusable entries of the list that is in use.
    pub fn skipped(&self) -> &[Skipped] {
        &self.skipped
    }

    /// Replaces the entries of `endpoints` that came from the URL or from service discovery with
    /// the current hosts. Brokers that are known from Kafka metadata stay.
    pub(crate) fn replace_in(&self, endpoints: &mut Vec<load_balancer::Endpoint>) {
        endpoints.retain(|known| !is_host(known.id));
        endpoints.extend(self.endpoints());
    }

    /// Returns whether the latest discovery attempt has given no list.
    pub fn has_failed(&self) -> bool {
        self.discovery.as_ref().map_or(self.starts_failed > 0, discovery::Discovery::has_failed)
    }

    /// Returns the number of discovery attempts that failed or skipped entries.
    pub(crate) fn failures(&self) -> u64 {
        let failures = self.discovery.as_ref().map_or(0, discovery::Discovery::failures);
        self.starts_failed + failures
    }

    /// Returns the error of the latest discovery attempt, or an empty string.
    pub fn last_failure(&self) -> String {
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

fn is_of_option(host: &load_balancer::Endpoint) -> bool {
    host.id >= host_endpoint(FIRST_STANDBY)
}

fn is_same(endpoint: &load_balancer::Endpoint, (host, port): &(String, u16)) -> bool {
    endpoint.host == *host && endpoint.port == *port
}

/// Returns the configured discovery source, or `None` if the URL lists the servers itself.
fn source(settings: &Settings) -> Option<Box<dyn HostSource>> {
    let transport = &settings.transport;
    let port = settings.target.port();
    match (transport.discovery, &transport.discovery_file) {
        (Discovery::File, Some(path)) => Some(Box::new(FileSource::new(path.clone(), port))),
        #[cfg(feature = "srv")]
        (Discovery::Srv, _) => {
            let names = settings.target.hosts.iter().map(|(name, _port)| name.clone());
            Some(Box::new(SrvSource::new(names.collect())))
        }
        #[cfg(feature = "zookeeper")]
        (Discovery::ZooKeeper, _) => {
            let path = transport.discovery_path.clone();
            Some(Box::new(ZooKeeperSource::new(settings.target.hosts.clone(), path, port)))
        }
        // The URL lists the servers. Validation has rejected the other cases.
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::outputs::transport::Poller;
    use crate::pipeline::sender::connections::load_balancer::LoadBalancer;
    use crate::primitives::ids::Moment;
    use std::time::Duration;

    fn hosts_of(url: &str) -> Hosts {
        Hosts::new(&Config::from_url(url).unwrap().settings().unwrap())
    }

    fn groups(names: &[&str]) -> Vec<discovery::Hosts> {
        let group = |names: &&str| names.chars().map(|name| (name.to_string(), 1)).collect();
        names.iter().map(group).collect()
    }

    /// Returns the names in use once every lookup of the `failing` ones has failed.
    fn in_use(hosts: &mut Hosts, failing: &str) -> String {
        let mut balancer = LoadBalancer::new(Moment(0), load_balancer::Options::default(), 1);
        loop {
            let endpoints = hosts.endpoints();
            balancer.set_endpoints(Moment(0), &endpoints).unwrap();
            for endpoint in endpoints.iter().filter(|it| failing.contains(&it.host)) {
                balancer.handle_resolved(Moment(0), endpoint, &[]);
            }
            if !hosts.fail_over(&balancer) {
                return endpoints.into_iter().map(|it| it.host).collect();
            }
        }
    }

    #[test]
    fn later_priorities_are_used_in_turn_before_the_standby_option() {
        let mut hosts = hosts_of("receivers://a:1/t?standby=s");
        hosts.replace_listed(groups(&["ab", "cd", "e"]));
        for (failing, expected) in
            [("a", "ab"), ("abc", "abcd"), ("abcd", "abcde"), ("abcdes", "abcdes"), ("bcdes", "ab")]
        {
            assert_eq!(in_use(&mut hosts, failing), expected, "{failing}");
        }
    }

    #[test]
    fn hosts_are_preferred_only_while_a_later_priority_is_unused() {
        let mut hosts = hosts_of("receivers://a:1/t?standby=s");
        hosts.replace_listed(groups(&["a", "b", "c"]));
        for (failing, expected) in [("", 1), ("a", 2), ("ab", 0), ("abc", 0)] {
            in_use(&mut hosts, failing);
            let first = Vec::from_iter((0..expected).map(host_endpoint));
            assert_eq!(hosts.preferred(), first, "{failing}");
        }
    }

    #[test]
    fn a_standby_that_becomes_the_only_host_keeps_its_id() {
        let mut hosts = hosts_of("receivers://a:1/t");
        hosts.replace_listed(groups(&["a", "b"]));
        assert_eq!(in_use(&mut hosts, "a"), "ab");
        let standby = hosts.endpoints().remove(1);

        hosts.replace_listed(groups(&["b"]));
        assert_eq!(hosts.endpoints(), [standby]);
        assert!(!hosts.is_on_standby());
    }

    /// The cluster has named a broker, and neither it nor the former hosts answer: a new list.
    #[test]
    fn hosts_with_reused_ids_replace_the_old_hosts_and_brokers_stay() {
        let listing = |names: &[&str]| hosts_of(&format!("kafka://{}/t", names.join(",")));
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
