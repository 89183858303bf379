//! Service discovery: finds the servers in a file, DNS SRV records or ZooKeeper.
//!
//! One thread polls a [`HostSource`] and publishes the list when it changes. If the source hangs or
//! fails, the previous list stays in use. A new source needs a module here, a variant of
//! `config::Discovery` and a match arm in `pipeline/sender/connections/hosts.rs`.
//!
//! A published list has from 1 to [`HOSTS_MAX`] hosts, without duplicates.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use crate::outputs::transport::host::HostError;
use crate::outputs::transport::poller::Waker;
use crate::outputs::transport::private_file::Unreadable;
use crate::primitives::{own_thread, sort};
use crate::sys::sync::mutex::{Condvar, Mutex};

mod file;
#[cfg(feature = "srv")]
mod srv;
#[cfg(feature = "zookeeper")]
mod zookeeper;

pub(crate) use file::FileSource;
#[cfg(feature = "srv")]
pub(crate) use srv::SrvSource;
#[cfg(feature = "zookeeper")]
pub(crate) use zookeeper::ZooKeeperSource;

/// The maximum number of hosts in a server list, which is the load balancer's limit on endpoints.
pub(crate) const HOSTS_MAX: usize = 1024;

/// A server list: host names or addresses, each with its port.
pub(crate) type Hosts = Vec<(String, u16)>;

/// A provider of the current server list.
pub(crate) trait HostSource: Send {
    /// Fetches the current server list. May block, subject to the source's own timeouts.
    fn hosts(&mut self) -> Result<Hosts, DiscoveryError>;

    /// If the last call to `hosts` skipped malformed entries in the server list, returns the error
    /// for the first of them and clears it.
    fn skipped(&mut self) -> Option<DiscoveryError> {
        None
    }
}

/// Why the server list could not be fetched. The previous list stays in use.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DiscoveryError {
    #[error("discovery.file: {0}")]
    Unreadable(#[from] Unreadable),
    /// An entry is not a valid host.
    #[error("{place}: {error}")]
    Malformed {
        /// The file line or ZooKeeper node that holds the entry.
        place: String,
        error: HostError,
    },
    #[error("{0} lists no host; keeping the previous list")]
    Empty(String),
    #[error("{place} lists {given} hosts, at most {HOSTS_MAX} are allowed")]
    TooMany { place: String, given: usize },
    /// The DNS or ZooKeeper query failed.
    #[error("{place}: {reason}")]
    Refused {
        /// The DNS name or ZooKeeper node that was queried.
        place: String,
        reason: String,
    },
}

#[derive(Default)]
struct State {
    found: Option<Hosts>,
    failures: u64,
    /// The error of the latest fetch, if any.
    last_failure: Option<DiscoveryError>,
    is_stopped: bool,
}

#[derive(Default)]
struct DiscoveryState {
    state: Mutex<State>,
    stopped: Condvar,
}

/// A handle to the discovery thread. Dropping it stops the thread, without waiting for it.
pub(crate) struct Discovery {
    shared: Arc<DiscoveryState>,
}

impl Discovery {
    /// Starts a thread that polls `source` at once and then at each `interval`. `waker` is woken
    /// when the list changes.
    pub(crate) fn start(
        source: Box<dyn HostSource>,
        interval: Duration,
        waker: Waker,
    ) -> io::Result<Self> {
        let shared = Arc::<DiscoveryState>::default();
        let state = shared.clone();
        let _detached = own_thread::start("logdrive-discover", move || {
            poll_source(&state, source, interval, &waker);
        })?;
        Ok(Self { shared })
    }

    /// Returns the server list if it has changed since the last call.
    pub(crate) fn take(&self) -> Option<Hosts> {
        self.shared.state.lock().found.take()
    }

    /// Returns the number of fetches that failed or skipped entries.
    pub(crate) fn failures(&self) -> u64 {
        self.shared.state.lock().failures
    }

    /// Returns the error of the latest fetch, or an empty string.
    pub(crate) fn last_failure(&self) -> String {
        self.shared.state.lock().last_failure.as_ref().map(ToString::to_string).unwrap_or_default()
    }
}

impl Drop for Discovery {
    fn drop(&mut self) {
        self.shared.state.lock().is_stopped = true;
        self.shared.stopped.notify_all();
    }
}

fn poll_source(
    shared: &DiscoveryState,
    mut source: Box<dyn HostSource>,
    interval: Duration,
    waker: &Waker,
) {
    let mut known = Hosts::new();
    loop {
        let answer = source.hosts();
        let skipped = source.skipped();

        let mut state = shared.state.lock();
        state.last_failure = match answer {
            Ok(hosts) if hosts != known => {
                known.clone_from(&hosts);
                state.found = Some(hosts);
                waker.wake();
                skipped
            }
            Ok(_unchanged) => skipped,
            Err(failure) => Some(failure),
        };
        if state.last_failure.is_some() {
            state.failures += 1;
        }

        let state = shared.stopped.wait_timeout_while(state, interval, |state| !state.is_stopped);
        if state.is_stopped {
            return;
        }
    }
}

/// Sorts and deduplicates `hosts`, and fails if the list is empty or too long. `place` names the
/// list's source in errors.
fn checked(place: &str, mut hosts: Hosts) -> Result<Hosts, DiscoveryError> {
    sort::ascending(&mut hosts);
    hosts.dedup();
    match hosts.len() {
        0 => Err(DiscoveryError::Empty(place.to_owned())),
        1..=HOSTS_MAX => Ok(hosts),
        given => Err(DiscoveryError::TooMany { place: place.to_owned(), given }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outputs::transport::Poller;
    use std::sync::mpsc;

    /// A source that returns the lists that the test sends it, or an error if there is none.
    struct Told(mpsc::Receiver<Hosts>);

    impl HostSource for Told {
        fn hosts(&mut self) -> Result<Hosts, DiscoveryError> {
            self.0.try_recv().map_err(|_| DiscoveryError::Empty("nobody".to_owned()))
        }
    }

    #[test]
    fn a_changed_list_wakes_the_poller_and_a_failure_keeps_the_list() {
        let mut poller = Poller::new().unwrap();
        let (sender, receiver) = mpsc::channel();
        let first = vec![("a".to_owned(), 1)];
        let second = vec![("a".to_owned(), 1), ("b".to_owned(), 2)];
        for hosts in [&first, &first, &second] {
            sender.send(hosts.clone()).unwrap();
        }
        let interval = Duration::from_millis(1);
        let discovery =
            Discovery::start(Box::new(Told(receiver)), interval, poller.waker()).unwrap();
        let mut lists = Vec::new();
        while lists.last() != Some(&second) {
            poller.wait(Some(Duration::from_secs(30)), |_| {}).unwrap();
            lists.extend(discovery.take());
        }
        assert!(lists.len() <= 2, "an unchanged list was handed on: {lists:?}");
        while discovery.failures() < 3 {
            std::thread::yield_now();
        }
        assert_eq!(discovery.take(), None);
    }

    #[test]
    fn lists_are_bounded_and_never_empty() {
        assert!(matches!(checked("x", Vec::new()), Err(DiscoveryError::Empty(_))));
        let host = |n: usize| (format!("h{n}"), 1);
        assert_eq!(checked("x", (0..HOSTS_MAX).map(host).collect()).unwrap().len(), HOSTS_MAX);
        let refused = checked("x", (0..=HOSTS_MAX).map(host).collect()).unwrap_err();
        assert_eq!(refused.to_string(), "x lists 1025 hosts, at most 1024 are allowed");
        assert_eq!(checked("x", vec![host(1), host(1)]).unwrap(), [host(1)]);
    }
}
