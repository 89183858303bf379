//! The receivers of `receivers://` URLs, as a source for the verifier and for a timeline.
//!
//! Each address of each host is read by itself, whatever the receiver advertises. One that fails is
//! left out and reported. So is one whose name no longer has its address, because DNS may drop a
//! receiver that is down, and so is an entry that discovery has skipped.

use std::collections::{BTreeSet, HashSet};
use std::net::SocketAddr;
use std::ops::RangeInclusive;

use logdrive::internals::cli::accounting::End;
use logdrive::internals::cli::config::Settings;
use logdrive::internals::cli::connection::discovery::Skipped;
use logdrive::internals::cli::record::line;
use logdrive::internals::cli::segments::source::SourceError;
use logdrive::internals::cli::time::Clock;

use crate::connection;
use crate::consumer::Consumer;
use crate::consumer::cluster::{Cluster, Endpoint, SharedCluster};
use crate::consumer::counting::Counting;
use crate::consumer::failure::Failure;
use crate::consumer::partition::Partition;
use crate::consumer::remote::Remote;
use crate::consumer::topic::Topic;
use crate::inspect::account::Account;
use crate::inspect::expired::Expired;
use crate::inspect::scanner::Turn;
use crate::inspect::timeline::{self, Location, Source as _};
use crate::inspect::verification::histories::History;
use crate::inspect::verification::source::{self, Relevance, Server, Status, Step, Store};
use crate::inspect::verification::tally::Tally;

/// How often a timeline resolves the hosts, and retries those that have failed.
const RECONNECT_MS: i64 = 5_000;

pub(crate) struct Receivers {
    /// The connections for each URL.
    clusters: Vec<SharedCluster>,
    remotes: Vec<Remote>,
    skipped: Vec<Skipped>,
    next_number: usize,
    /// The topics of a timeline. The verifier needs all, because they share their record numbers.
    topics: Option<BTreeSet<String>>,
    consumer: Consumer,
    counting: Counting,
    clock: Clock,
    connected_ms: i64,
}

impl Receivers {
    /// Prepares to verify all topics.
    ///
    /// # Errors
    /// When the credentials cannot be loaded, or discovery fails.
    pub(crate) fn new(urls: &[Settings]) -> connection::Result<Self> {
        Ok(Self {
            clusters: urls.iter().map(Cluster::shared).collect::<Result<_, _>>()?,
            remotes: Vec::new(),
            skipped: Vec::new(),
            next_number: 0,
            topics: None,
            consumer: Consumer::new(i64::MAX..=i64::MAX),
            counting: Counting::default(),
            clock: Clock::start(),
            connected_ms: 0,
        })
    }

    /// Prepares to read the records of `topics` within `times`, as [`Consumer::open`] does.
    pub(crate) fn open(
        urls: &[Settings],
        topics: BTreeSet<String>,
        times: RangeInclusive<i64>,
    ) -> connection::Result<Self> {
        let mut receivers =
            Self { topics: Some(topics), consumer: Consumer::new(times), ..Self::new(urls)? };
        receivers.connect();
        receivers.list_topics()?;
        Ok(receivers)
    }

    /// Returns the topics that are stored, unless some receiver does not tell.
    pub(crate) fn stored_topics(&mut self) -> Option<BTreeSet<String>> {
        let mut topics = BTreeSet::new();
        self.for_each(|remote| {
            topics.extend(remote.topics()?);
            Ok(())
        });
        self.unreachable().is_empty().then_some(topics)
    }

    /// Applies `action` to the receivers that have not failed, and notes those that do.
    fn for_each(&mut self, mut action: impl FnMut(&mut Remote) -> Result<(), Failure>) {
        let failures = &mut self.consumer.failures;
        for remote in self.remotes.iter_mut().filter(|remote| !remote.is_alias) {
            if !failures.contains_key(&remote.endpoint)
                && let Err(failure) = action(remote)
            {
                failures.insert(remote.endpoint.clone(), failure.to_string());
            }
        }
    }

    /// Finds the present addresses, and which of them are distinct receivers.
    fn connect(&mut self) {
        let mut located = HashSet::new();
        self.skipped.clear();
        for cluster in self.clusters.clone() {
            let hosts = cluster.borrow_mut().hosts();
            for host in hosts {
                located.extend(self.locate(&cluster, host));
            }

            // The URLs of several topics can have the same source.
            for entry in cluster.borrow().skipped() {
                if !self.skipped.contains(entry) {
                    self.skipped.push(entry.clone());
                }
            }
        }

        self.consumer.failures.clear();
        for remote in &mut self.remotes {
            remote.is_alias = false;
            if located.contains(&remote.endpoint) {
                remote.located_ms = self.clock.wall_ms();
            } else {
                let cause = "DNS or discovery no longer lists it".to_owned();
                self.consumer.failures.insert(remote.endpoint.clone(), cause);
            }
        }

        let needs_evidence = self.topics.is_none();
        self.for_each(|remote| remote.identify(needs_evidence));
        for index in 0..self.remotes.len() {
            self.remotes[index].is_alias = self.is_alias(index);
        }
        self.connected_ms = self.clock.wall_ms();
    }

    /// Gives each address of `host` a remote, and returns them.
    fn locate(&mut self, cluster: &SharedCluster, host: Endpoint) -> Vec<Endpoint> {
        let mut endpoints = Vec::new();
        if !cluster.borrow().is_proxied(&host) {
            for address in cluster.borrow().look_up(&host).unwrap_or_default() {
                endpoints.push(Endpoint { address: Some(address), ..host.clone() });
            }
        }
        // The proxy resolves the name, or else connecting shows why that fails.
        let had_address = |it: &Remote| it.endpoint.name == host.name && it.endpoint != host;
        if endpoints.is_empty() && !self.remotes.iter().any(had_address) {
            endpoints.push(host);
        }

        for endpoint in &endpoints {
            if self.remotes.iter().any(|remote| remote.endpoint == *endpoint) {
                continue;
            }
            // A pod that is replaced gets a new address.
            let has_moved = |it: &Endpoint| it.name == endpoint.name && !endpoints.contains(it);
            if let Some(moved) = self.remotes.iter_mut().find(|it| has_moved(&it.endpoint)) {
                moved.endpoint = endpoint.clone();
                moved.has_restarted |= moved.id.is_some();
            } else {
                self.remotes.push(Remote::new(cluster.clone(), endpoint.clone(), self.next_number));
                self.next_number += 1;
            }
        }
        endpoints
    }

    /// Returns whether an earlier remote is the same receiver, or its host answers only over the
    /// other version of IP.
    fn is_alias(&self, index: usize) -> bool {
        let remote = &self.remotes[index];
        if remote.id.is_some() {
            return self.remotes[..index].iter().any(|earlier| earlier.id == remote.id);
        }

        let version = |it: &Remote| it.endpoint.address.as_ref().map(SocketAddr::is_ipv4);
        let namesakes = self.remotes.iter().filter(|it| it.endpoint.name == remote.endpoint.name);
        let has_answered =
            |it: &&Remote| it.id.is_some() || !self.consumer.failures.contains_key(&it.endpoint);
        let versions = Vec::from_iter(namesakes.filter(has_answered).map(version));
        !versions.is_empty() && !versions.contains(&version(remote))
    }

    fn distinct(&self) -> impl Iterator<Item = &Remote> {
        self.remotes.iter().filter(|remote| !remote.is_alias)
    }

    /// Gives the consumer the topics that each receiver now has, and lists their records.
    fn list_topics(&mut self) -> Result<(), SourceError> {
        let wanted = self.topics.clone();
        let mut topics = std::mem::take(&mut self.consumer.topics);
        topics.retain(|topic| self.distinct().any(|remote| topic.is_at(&remote.endpoint)));
        self.for_each(|remote| {
            let mut names = match &wanted {
                Some(wanted) => wanted.clone(),
                None => BTreeSet::from_iter(remote.topics()?),
            };
            topics.retain(|topic| !topic.is_at(&remote.endpoint) || names.contains(&topic.name));
            for known in topics.iter().filter(|topic| topic.is_at(&remote.endpoint)) {
                names.remove(&known.name);
            }
            for name in names {
                topics.push(Topic::new(
                    remote.cluster.clone(),
                    name,
                    Some(remote.endpoint.clone()),
                ));
            }
            Ok(())
        });

        self.consumer.topics = topics;
        self.consumer.rescan()
    }

    fn histories(&self) -> Vec<History> {
        let mut histories = Vec::new();
        for (remote, Server { name, problem }) in self.distinct().zip(self.servers()) {
            if problem.is_none() {
                let uptime = remote.uptime.clone();
                histories.push(History { number: remote.number, name, uptime });
            }
        }
        histories
    }

    fn servers(&self) -> Vec<Server> {
        let mut servers = Vec::new();
        for Remote { endpoint, .. } in self.distinct() {
            let namesakes = self.distinct().filter(|it| it.endpoint.name == endpoint.name).count();
            let name = match endpoint.address {
                Some(address) if namesakes > 1 => format!("{endpoint} at {}", address.ip()),
                Some(_) | None => endpoint.to_string(),
            };
            let cause = self.consumer.failures.get(endpoint);
            let cause = cause.map(|cause| cause.replace(&format!("{endpoint}: "), ""));
            // A server's text may contain terminal escape sequences.
            servers.push(Server { name, problem: cause.map(|it| line::plain(it.as_bytes())) });
        }

        for Skipped { place, reason } in &self.skipped {
            let problem = Some(line::plain(reason.as_bytes()));
            servers.push(Server { name: line::plain(place.as_bytes()), problem });
        }
        servers
    }
}

impl source::Source for Receivers {
    fn rewind(&mut self) {
        let failures = std::mem::take(&mut self.consumer.failures);
        self.consumer = Consumer { failures, ..Consumer::new(i64::MAX..=i64::MAX) };
        self.counting = Counting::default();
        for remote in &mut self.remotes {
            remote.rewind();
        }
    }

    fn reconnect(&mut self) {
        self.connect();
    }

    fn read_ends(
        &mut self,
        from_ms: i64,
        visit: &mut dyn FnMut(&End, Relevance),
    ) -> Result<(), SourceError> {
        self.for_each(|it| it.read_ends(from_ms, &mut |end| visit(end, Relevance::Unstated)));
        Ok(())
    }

    fn list(&mut self, from_ms: i64) -> Result<(), SourceError> {
        self.consumer.reach_back(from_ms);
        self.list_topics()
    }

    fn read(&mut self, tally: &mut Tally) -> Result<Option<Step>, SourceError> {
        self.counting.read(&mut self.consumer, tally)
    }

    fn unread_bytes(&self) -> u64 {
        self.consumer.unread_bytes()
    }

    fn status(&mut self, expired: &mut Expired, now_ms: i64) -> Result<Status, SourceError> {
        let since_ms = self.consumer.since_ms;
        self.for_each(|remote| remote.read_status(expired, since_ms, now_ms));

        let mut uptimes = Vec::new();
        if self.unreachable().is_empty() {
            uptimes.extend(self.distinct().map(|remote| remote.uptime.clone()));
        }
        Ok(Status {
            store: Store::Receivers { partitions: self.consumer.partitions().count() as u64 },
            servers: self.servers(),
            uptimes,
            histories: self.histories(),
            has_earlier: self.consumer.partitions().any(Partition::has_earlier_records),
            is_outdated: self.remotes.iter().any(|remote| remote.has_restarted),
            ..Status::default()
        })
    }

    fn add_damage(&mut self, tally: &Tally, account: &mut Account) -> Result<(), SourceError> {
        let period = tally.period();
        self.counting.add_damage(period, account);
        for remote in self.distinct() {
            remote.add_damage(period, account);
        }
        self.remotes.retain(|remote| remote.located_ms >= period.since_ms);
        Ok(())
    }
}

impl timeline::Source for Receivers {
    fn read(&mut self) -> Result<Option<Turn>, SourceError> {
        self.consumer.read()
    }

    fn rescan(&mut self) -> Result<(), SourceError> {
        if self.clock.wall_ms() - self.connected_ms >= RECONNECT_MS {
            self.connect();
        }
        self.list_topics()
    }

    fn location(&self, index: usize) -> Location<'_> {
        self.consumer.location(index)
    }

    fn absent_before_ms(&self) -> Option<i64> {
        self.consumer.absent_before_ms()
    }

    fn take_skipped(&mut self) -> bool {
        self.consumer.take_skipped()
    }

    fn progress(&self) -> (u64, u64) {
        self.consumer.progress()
    }

    fn has_stopped_early(&self) -> bool {
        self.consumer.has_stopped_early()
    }

    fn unreachable(&self) -> Vec<String> {
        let describe = |it: Server| Some(format!("cannot read {} ({})", it.name, it.problem?));
        self.servers().into_iter().filter_map(describe).collect()
    }
}
