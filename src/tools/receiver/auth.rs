//! The receiver's TLS configuration and SASL users.
//!
//! The files are checked for changes when a client connects, at most once per [`RELOAD_INTERVAL`].
//! If they are invalid, the previous configuration stays in use. A reload does not affect open
//! connections.

use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;
use zeroize::Zeroizing;

use crate::outputs::kafka::broker::Broker;
use crate::outputs::sasl::{Users, UsersError};
use crate::outputs::transport::private_file::Unreadable;
use crate::outputs::transport::tls::{Acceptor, Files, Material, TlsError};
use crate::outputs::transport::{Socket, private_file};
use crate::primitives::ids::Moment;
use crate::tools::receiver::options::Options;

const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// Why the TLS files or the SASL user file cannot be used. The error never contains a secret.
///
/// ```
/// # use logdrive::receiver::*;
/// # fn example(options: Options) -> Result<(), Box<dyn std::error::Error>> {
/// if let Err(ReceiverError::Guard(error)) = Receiver::start(options) {
///     eprintln!("check the credentials: {error}");
/// }
/// # Ok(()) }
/// ```
#[derive(Debug, Error)]
pub enum GuardError {
    /// The certificate, key or CA file is invalid.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// A file cannot be read.
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    /// The user file cannot be parsed.
    #[error("{path}: {error}")]
    Users {
        /// The file.
        path: PathBuf,
        /// The parse error.
        #[source]
        error: UsersError,
    },
    /// The password file is accessible to users other than its owner.
    #[error("password file {0} is accessible to other users: chmod 600 it")]
    OpenToOthers(PathBuf),
}

type FileContents = (Material, Option<Zeroizing<Vec<u8>>>);

/// Applies TLS and SASL authentication to new connections.
pub(crate) struct Authenticator {
    tls: Option<Files>,
    users_file: Option<PathBuf>,
    acceptor: Option<Acceptor>,
    users: Option<Arc<Users>>,
    loaded: FileContents,
    next_reload: Moment,
}

impl Authenticator {
    pub(crate) fn new(options: &Options, now: Moment) -> Result<Self, GuardError> {
        let mut auth = Self {
            tls: options.tls.clone(),
            users_file: options.sasl_users.clone(),
            acceptor: None,
            users: None,
            loaded: FileContents::default(),
            next_reload: now.after(RELOAD_INTERVAL),
        };
        auth.load()?;
        Ok(auth)
    }

    /// Reloads the files if [`RELOAD_INTERVAL`] has passed since the last attempt.
    pub(crate) fn reload_if_due(&mut self, now: Moment) -> Result<(), GuardError> {
        if now < self.next_reload || (self.tls.is_none() && self.users_file.is_none()) {
            return Ok(());
        }
        self.reload(now)
    }

    /// Reloads the files now. On failure the previous configuration stays in use.
    pub(crate) fn reload(&mut self, now: Moment) -> Result<(), GuardError> {
        self.next_reload = now.after(RELOAD_INTERVAL);
        self.load()
    }

    /// Starts TLS on an accepted socket, if TLS is configured.
    pub(crate) fn encrypt(&self, socket: &mut Socket) -> io::Result<()> {
        if let Some(acceptor) = &self.acceptor {
            socket.encrypt(acceptor.start().map_err(io::Error::other)?);
        }
        Ok(())
    }

    /// Makes `broker` require SASL authentication, if users are configured.
    pub(crate) fn require_sasl(&self, broker: Broker) -> Broker {
        match &self.users {
            Some(users) => broker.with_users(users.clone()),
            None => broker,
        }
    }

    fn load(&mut self) -> Result<(), GuardError> {
        let material = self.tls.as_ref().map(Files::read).transpose()?.unwrap_or_default();
        let users = self.users_file.as_deref().map(read_users).transpose()?;
        let now = (material, users);
        if now == self.loaded {
            return Ok(());
        }
        let accept = |files: &Files| Acceptor::new(&now.0).map_err(|error| files.locate(error));
        let acceptor = self.tls.as_ref().map(accept).transpose()?;
        let users = match (&now.1, &self.users_file) {
            (Some(text), Some(path)) => {
                let users = Users::parse(text);
                let named = |error| GuardError::Users { path: path.clone(), error };
                Some(Arc::new(users.map_err(named)?))
            }
            (Some(_), None) | (None, _) => None,
        };
        (self.acceptor, self.users, self.loaded) = (acceptor, users, now);
        Ok(())
    }
}

fn read_users(path: &Path) -> Result<Zeroizing<Vec<u8>>, GuardError> {
    if let Ok(metadata) = std::fs::metadata(path)
        && metadata.permissions().mode() & 0o077 != 0
    {
        return Err(GuardError::OpenToOthers(path.to_owned()));
    }
    Ok(private_file::read(path)?)
}
