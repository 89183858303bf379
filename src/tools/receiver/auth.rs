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

use crate::outputs::kafka::broker::Logins;
use crate::outputs::sasl::{Users, UsersError};
use crate::outputs::transport::private_file::Unreadable;
use crate::outputs::transport::tls::{Acceptor, Files, Material, TlsError};
use crate::outputs::transport::{Socket, private_file};
use crate::primitives::ids::Moment;
use crate::tools::receiver::options::{ExtraOptions, Options};

const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// Why the TLS files or the SASL user file cannot be used. The error never contains a secret.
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
    /// The password file is accessible to users other than its owner and group.
    #[error("password file {0} is accessible to other users: chmod 600 it")]
    OpenToOthers(PathBuf),
}

#[derive(Default, PartialEq)]
struct FileContents {
    tls: Material,
    writers: Option<UsersFile>,
    readers: Option<UsersFile>,
}

#[derive(PartialEq)]
struct UsersFile {
    path: PathBuf,
    text: Zeroizing<Vec<u8>>,
}

impl UsersFile {
    fn read(path: &Path) -> Result<Self, GuardError> {
        // Kubernetes gives a pod's group access to the files of a Secret.
        if let Ok(metadata) = std::fs::metadata(path)
            && metadata.permissions().mode() & 0o007 != 0
        {
            return Err(GuardError::OpenToOthers(path.to_owned()));
        }

        Ok(Self { path: path.to_owned(), text: private_file::read(path)? })
    }

    fn parse(&self) -> Result<Arc<Users>, GuardError> {
        let named = |error| GuardError::Users { path: self.path.clone(), error };
        Users::parse(&self.text).map(Arc::new).map_err(named)
    }
}

/// Applies TLS and SASL authentication to new connections.
pub(crate) struct Authenticator {
    tls: Option<Files>,
    users_file: Option<PathBuf>,
    readers_file: Option<PathBuf>,
    acceptor: Option<Acceptor>,
    logins: Arc<Logins>,
    loaded: FileContents,
    next_reload: Moment,
}

impl Authenticator {
    pub(crate) fn new(
        options: &Options,
        extra: &ExtraOptions,
        now: Moment,
    ) -> Result<Self, GuardError> {
        let mut auth = Self {
            tls: options.tls.clone(),
            users_file: options.sasl_users.clone(),
            readers_file: extra.sasl_readers.clone(),
            acceptor: None,
            logins: Arc::new(Logins {
                reading_writers: extra.readers.clone(),
                may_writers_read: options.consumers,
                ..Logins::default()
            }),
            loaded: FileContents::default(),
            next_reload: now.after(RELOAD_INTERVAL),
        };

        auth.load()?;
        Ok(auth)
    }

    /// Reloads the files if [`RELOAD_INTERVAL`] has passed since the last attempt.
    pub(crate) fn reload_if_due(&mut self, now: Moment) -> Result<(), GuardError> {
        if now < self.next_reload {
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

    pub(crate) fn logins(&self) -> Arc<Logins> {
        Arc::clone(&self.logins)
    }

    /// Returns a name that was given the right to read, but belongs to no user.
    pub(crate) fn unknown_reader(&self) -> Option<&String> {
        let is_user = |name: &str| self.logins.writers.iter().any(|users| users.contains(name));
        self.logins.reading_writers.iter().find(|name| !is_user(name))
    }

    fn load(&mut self) -> Result<(), GuardError> {
        let contents = FileContents {
            tls: self.tls.as_ref().map(Files::read).transpose()?.unwrap_or_default(),
            writers: self.users_file.as_deref().map(UsersFile::read).transpose()?,
            readers: self.readers_file.as_deref().map(UsersFile::read).transpose()?,
        };
        if contents == self.loaded {
            return Ok(());
        }

        let accept = |files: &Files| Acceptor::new(&contents.tls).map_err(|it| files.locate(it));
        let acceptor = self.tls.as_ref().map(accept).transpose()?;
        let logins = Logins {
            writers: contents.writers.as_ref().map(UsersFile::parse).transpose()?,
            readers: contents.readers.as_ref().map(UsersFile::parse).transpose()?,
            reading_writers: self.logins.reading_writers.clone(),
            may_writers_read: self.logins.may_writers_read,
        };

        self.acceptor = acceptor;
        self.logins = Arc::new(logins);
        self.loaded = contents;
        Ok(())
    }
}
