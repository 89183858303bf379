//! Service discovery: finds the servers in a file, DNS SRV records or ZooKeeper.
//!
//! One thread polls a [`HostSource`] and publishes the list when it changes. If the source hangs or
//! fails, the previous list stays in use. A new source needs a module here, a variant of
//! `config::Discovery` and a match arm in `pipeline/sender/connections/hosts.rs`.
//!
//! One unusable entry does not fail a fetch: the source skips it, and notes it in the [`Listing`].

use std::io;
use std::sync::Arc;
use std::time::Duration;

use crate::outputs::transport::poller::Waker;
use crate::outputs::transport::private_file::Unreadable;
use crate::primitives::own_thread;
use crate::sys::sync::mutex::{Condvar, Mutex};

pub(crate) mod file;
pub(crate) mod listing;
#[cfg(feature = "srv")]
mod srv;
#[cfg(feature = "zookeeper")]
pub(crate) mod zookeeper;

pub(crate) use file::FileSource;
pub(crate) use listing::{Listing, Skipped};
#[cfg(feature = "srv")]
pub(crate) use srv::SrvSource;
#[cfg(feature = "zookeeper")]
pub(crate) use zookeeper::ZooKeeperSource;

/// The maximum number of hosts in a server list, which is the load balancer's limit on endpoints.
pub(crate) const HOSTS_MAX: usize = 1024;

/// How long closing a source's session may take. That is one round trip, and delays an exit.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(250);

/// A server list: host names or addresses, each with its port.
pub type Hosts = Vec<(String, u16)>;

/// A provider of the current server list.
pub trait HostSource: Send {
    /// Fetches the current server list. May block, subject to the source's own timeouts.
    fn hosts(&mut self) -> Result<Listing, DiscoveryError>;

    /// Returns whether the source has a session with a server, which it closes when it is dropped.
    fn has_session(&self) -> bool {
        false
    }
}

/// Why the server list could not be fetched. The previous list stays in use.
#[derive(Debug, thiserror::Error)]
pub enum DiscoveryError {
    #[error("discovery.file: {0}")]
    Unreadable(#[from] Unreadable),
    /// Every entry was skipped. This is the first one.
    #[error("{0}")]
    Unusable(Skipped),
    #[error("{0} lists no host; keeping the previous list")]
    Empty(String),
    #[error("{place} lists {given} hosts, at most {HOSTS_MAX} are allowed")]
    TooMany { place: String, given: usize },
    /// The resolver's configuration or ZooKeeper cannot be read.
    #[error("{place}: {reason}")]
    Refused { place: String, reason: String },
}

#[derive(Default)]
struct State {
    found: Option<Listing>,
    failures: u64,
    /// Why the latest fetch has failed, or what it has skipped.
    last_failure: Option<String>,
    has_fetched: bool,
    has_failed: bool,
    has_session: bool,
    is_stopped: bool,
}

#[derive(Default)]
struct DiscoveryState {
    state: Mutex<State>,
    fetched: Condvar,
    stopped: Condvar,
    closed: Condvar,
}

/// A handle to the discovery thread. Dropping it stops the thread, and waits only for the close of
/// a session.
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
            state.state.lock().has_session = false;
            state.closed.notify_all();
        })?;
        Ok(Self { shared })
    }

    /// Waits at most for `timeout` until the first fetch has succeeded or failed.
    pub(crate) fn await_first_fetch(&self, timeout: Duration) {
        let state = self.shared.state.lock();
        drop(self.shared.fetched.wait_timeout_while(state, timeout, |state| !state.has_fetched));
    }

    /// Returns the server list if it has changed since the last call.
    pub(crate) fn take(&self) -> Option<Listing> {
        self.shared.state.lock().found.take()
    }

    /// Returns the number of fetches that failed or skipped entries.
    pub(crate) fn failures(&self) -> u64 {
        self.shared.state.lock().failures
    }

    /// Returns whether the latest fetch has given no list.
    pub(crate) fn has_failed(&self) -> bool {
        self.shared.state.lock().has_failed
    }

    /// Returns why the latest fetch has failed or what it has skipped, or else an empty string.
    pub(crate) fn last_failure(&self) -> String {
        self.shared.state.lock().last_failure.clone().unwrap_or_default()
    }
}

impl Drop for Discovery {
    fn drop(&mut self) {
        let mut state = self.shared.state.lock();
        state.is_stopped = true;
        self.shared.stopped.notify_all();

        // The process may exit next.
        drop(self.shared.closed.wait_timeout_while(state, CLOSE_TIMEOUT, |it| it.has_session));
    }
}

fn poll_source(
    shared: &DiscoveryState,
    mut source: Box<dyn HostSource>,
    interval: Duration,
    waker: &Waker,
) {
    let mut known = None;
    loop {
        let answer = source.hosts();

        let mut state = shared.state.lock();
        state.has_fetched = true;
        state.has_session = source.has_session();
        shared.fetched.notify_all();

        state.has_failed = answer.is_err();
        state.last_failure = match &answer {
            Ok(listing) => listing.warning(),
            Err(failure) => Some(failure.to_string()),
        };
        if state.last_failure.is_some() {
            state.failures += 1;
        }

        if let Ok(listing) = answer
            && known.as_ref() != Some(&listing)
        {
            known = Some(listing.clone());
            state.found = Some(listing);
            waker.wake();
        }

        let state = shared.stopped.wait_timeout_while(state, interval, |state| !state.is_stopped);
        if state.is_stopped {
            return;
        }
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
        fn hosts(&mut self) -> Result<Listing, DiscoveryError> {
            Listing::new("nobody", Vec::from_iter(self.0.try_recv()), Vec::new())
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
            lists.extend(discovery.take().map(|listing| listing.groups.concat()));
        }
        assert!(lists.len() <= 2, "an unchanged list was handed on: {lists:?}");
        while discovery.failures() < 3 {
            std::thread::yield_now();
        }
        assert_eq!(discovery.take(), None);
    }
}
