//! A session with a ZooKeeper ensemble, for blocking callers. It runs on its own thread.

use std::future::Future;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use zookeeper_client::{Client, Error, SessionState, StateWatcher};

use crate::outputs::transport::discovery::{CLOSE_TIMEOUT, HOSTS_MAX};
use crate::outputs::transport::host::authority;
use crate::primitives::own_thread;
use crate::sys::process::{fork, gate};

/// A member that is silent for this long is left for the next one.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout of one request, and of connecting. It lets two members be silent, and is below the
/// default timeout of `logdrive doctor`, which would otherwise not show the cause.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(8);
/// The servers expire our session after this long without a heartbeat.
const SESSION_TIMEOUT: Duration = Duration::from_secs(30);

/// The fork generation of the first process that has connected, or 0. The client library starts one
/// reactor thread for the life of a process, and a forked child lacks it.
static REACTOR_OWNER: AtomicU64 = AtomicU64::new(0);

/// Why there is no session, or why a request has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum SessionError {
    #[error(
        "this process was forked after its parent had used ZooKeeper, and so cannot use it; log \
         only after the fork, or use discovery=srv or discovery=file"
    )]
    Forked,
    #[error("cannot start a thread: {0}")]
    NoThread(io::Error),
    #[error("cannot resolve {0}: {1}")]
    Unresolved(String, io::Error),
    #[error("no response within {ANSWER_TIMEOUT:?}")]
    Silent,
    #[error("the node does not exist; start a receiver with --register, or correct discovery.path")]
    NoNode,
    #[error("not authorized; logdrive does not log in, so the ACL must allow world:anyone")]
    Denied,
    #[error("the node has {0} children, at most {HOSTS_MAX} are allowed")]
    TooMany(usize),
    #[error(transparent)]
    Other(Error),
}

impl SessionError {
    /// Returns whether the error concerns only a node, so that the session still works.
    pub(super) fn is_response(&self) -> bool {
        matches!(self, Self::NoNode | Self::Denied | Self::TooMany(_))
    }
}

/// Dropping it closes the session, which would otherwise stay until it expires.
pub(super) struct Session {
    /// It is dropped first, which has the session's task send the request to close.
    client: Client,
    worker: Worker,
}

/// Runs the task of a session until that has ended.
struct Worker {
    runtime: Runtime,
    state: StateWatcher,
}

impl Drop for Worker {
    fn drop(&mut self) {
        if self.state.state() != SessionState::SyncConnected {
            return;
        }

        // The timer can only be created inside the runtime.
        let closed = async { tokio::time::timeout(CLOSE_TIMEOUT, self.state.changed()).await };
        let _expires_otherwise = self.runtime.block_on(closed);
    }
}

impl Session {
    pub(super) fn connect(members: &[(String, u16)]) -> Result<Self, SessionError> {
        check_fork()?;
        let addresses = resolve(members)?;
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("logdrive-zk")
            // The client library logs through `tracing`.
            .on_thread_start(|| own_thread::mark(true))
            .enable_time()
            .build()
            .map_err(SessionError::NoThread)?;

        let connector = Client::connector()
            .with_session_timeout(SESSION_TIMEOUT)
            .with_connection_timeout(MEMBER_TIMEOUT);
        let client = wait(&runtime, connector.connect(&addresses))?;
        let worker = Worker { runtime, state: client.state_watcher() };
        Ok(Self { client, worker })
    }

    pub(super) fn children(&self, path: &str) -> Result<Vec<String>, SessionError> {
        let names = wait(&self.worker.runtime, self.client.list_children(path))?;
        if names.len() > HOSTS_MAX {
            return Err(SessionError::TooMany(names.len()));
        }
        Ok(names)
    }

    pub(super) fn data(&self, path: &str) -> Result<Vec<u8>, SessionError> {
        let (data, _status) = wait(&self.worker.runtime, self.client.get_data(path))?;
        Ok(data)
    }

    pub(super) fn creation_time(&self, path: &str) -> Result<Option<i64>, SessionError> {
        let status = wait(&self.worker.runtime, self.client.check_stat(path))?;
        Ok(status.map(|status| status.ctime))
    }

    /// Creates a persistent node and its ancestors, unless it exists.
    pub(super) fn create(&self, path: &str) -> Result<(), SessionError> {
        use zookeeper_client::{Acls, CreateMode};

        // Creating a node needs the permission even if it exists.
        if self.creation_time(path)?.is_some() {
            return Ok(());
        }
        let options = CreateMode::Persistent.with_acls(Acls::anyone_all());
        wait(&self.worker.runtime, self.client.mkdir(path, &options))
    }
}

fn wait<T>(
    runtime: &Runtime,
    request: impl Future<Output = Result<T, Error>>,
) -> Result<T, SessionError> {
    // The timer can only be created inside the runtime.
    match runtime.block_on(async { tokio::time::timeout(ANSWER_TIMEOUT, request).await }) {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(Error::NoNode)) => Err(SessionError::NoNode),
        Ok(Err(Error::NoAuth)) => Err(SessionError::Denied),
        Ok(Err(error)) => Err(SessionError::Other(error)),
        Err(_elapsed) => Err(SessionError::Silent),
    }
}

fn check_fork() -> Result<(), SessionError> {
    let own = fork::generation();
    // Relaxed: the number publishes no other data.
    match REACTOR_OWNER.compare_exchange(0, own, Ordering::Relaxed, Ordering::Relaxed) {
        Err(owner) if owner != own => Err(SessionError::Forked),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Returns every address of the `members` that resolve, separated by commas. Given a name for the
/// whole ensemble, the client library would always take its first address, even if that is frozen.
fn resolve(members: &[(String, u16)]) -> Result<String, SessionError> {
    let mut addresses = Vec::new();
    let mut failure = None;
    for (host, port) in members {
        match gate::look_up(host, *port) {
            Ok(found) => addresses.extend(found.iter().map(ToString::to_string)),
            Err(error) => failure = Some(SessionError::Unresolved(authority(host, *port), error)),
        }
    }

    match failure {
        Some(failure) if addresses.is_empty() => Err(failure),
        Some(_) | None => Ok(addresses.join(",")),
    }
}
