//! Discovery from ZooKeeper, where each child of a node is a server.
//!
//! A child's data is its `host:port`, or its name if it has no data. The session is kept between
//! fetches, and is recreated if it is lost.

mod session;

use crate::outputs::transport::discovery::zookeeper::session::{Session, SessionError};
use crate::outputs::transport::discovery::{DiscoveryError, HostSource, Hosts, Listing, Skipped};
use crate::outputs::transport::host::{authority, parse_host};
use crate::primitives::sort;

/// Reads the server list from ZooKeeper.
pub(crate) struct ZooKeeperSource {
    members: Hosts,
    path: String,
    /// The default port of the URL's scheme, which both members and listed hosts get.
    port: u16,
    session: Option<Session>,
}

/// The name of each child, and its data if that can be read.
type Children = Vec<(String, Result<Vec<u8>, SessionError>)>;

impl ZooKeeperSource {
    /// Prepares to list the children of `path` on the ensemble's `members`. `port` is used for
    /// listed hosts without a port.
    pub(crate) fn new(members: Hosts, path: String, port: u16) -> Self {
        Self { members, path, port, session: None }
    }

    fn fetch(&mut self) -> Result<Children, SessionError> {
        if let Some(session) = self.session.take() {
            let children = self.fetch_with(session);
            // Otherwise its member has failed or it has expired, and a new session may work.
            if self.session.is_some() {
                return children;
            }
        }
        self.fetch_with(Session::connect(&self.members)?)
    }

    /// Keeps `session` if it has responded, because each new one is a write to the whole ensemble.
    fn fetch_with(&mut self, session: Session) -> Result<Children, SessionError> {
        let children = read_children(&session, &self.path);
        if children.as_ref().err().is_none_or(SessionError::is_response) {
            self.session = Some(session);
        }
        children
    }

    fn refused(&self, error: &SessionError) -> DiscoveryError {
        let mut reason = error.to_string();
        let port = self.port;
        if matches!(error, SessionError::Silent) && self.members.iter().any(|it| it.1 == port) {
            reason +=
                &format!("; a host without a port gets {port}, and ZooKeeper usually has 2181");
        }

        let members =
            Vec::from_iter(self.members.iter().map(|(host, port)| authority(host, *port)));
        let place = format!("ZooKeeper {}, {}", members.join(","), self.path);
        DiscoveryError::Refused { place, reason }
    }

    fn host_of(&self, name: &str, data: &[u8]) -> Result<(String, u16), String> {
        let data = String::from_utf8_lossy(data);
        let text = if data.trim().is_empty() { name } else { data.trim() };
        parse_host(text, self.port).map_err(|error| error.to_string())
    }
}

impl HostSource for ZooKeeperSource {
    fn hosts(&mut self) -> Result<Listing, DiscoveryError> {
        let children = self.fetch().map_err(|error| self.refused(&error))?;

        let mut hosts = Hosts::new();
        let mut skipped = Vec::new();
        for (name, data) in children {
            let data = data.map_err(|error| error.to_string());
            match data.and_then(|data| self.host_of(&name, &data)) {
                Ok(host) => hosts.push(host),
                Err(reason) => skipped.push(Skipped::new(format!("{}/{name}", self.path), reason)),
            }
        }
        Listing::new(&self.path, vec![hosts], skipped)
    }

    fn has_session(&self) -> bool {
        self.session.is_some()
    }
}

/// Creates a persistent node and its ancestors, unless it exists.
pub fn create_node(members: &[(String, u16)], path: &str) -> Result<(), String> {
    let created = Session::connect(members).and_then(|session| session.create(path));
    created.map_err(|error| error.to_string())
}

/// Returns when the node was created, in milliseconds since the epoch, if it exists.
pub fn creation_time(members: &[(String, u16)], path: &str) -> Result<Option<i64>, String> {
    let time = Session::connect(members).and_then(|session| session.creation_time(path));
    time.map_err(|error| error.to_string())
}

fn read_children(session: &Session, path: &str) -> Result<Children, SessionError> {
    let mut names = session.children(path)?;
    // ZooKeeper's order can vary, which would count as a change.
    sort::ascending(&mut names);

    let mut children = Children::new();
    for name in names {
        match session.data(&format!("{path}/{name}")) {
            // The node was removed after it was listed.
            Err(SessionError::NoNode) => {}
            data @ (Ok(_) | Err(SessionError::Denied)) => children.push((name, data)),
            Err(error) => return Err(error),
        }
    }
    Ok(children)
}
