//! The receiver's TLS configuration and SASL users.
//!
//! While there are clients, the files are checked for changes once per [`RELOAD_INTERVAL`]. If the
//! TLS files or a file of users are invalid, their previous contents stay in use. The other files
//! still apply, so that a broken one does not delay the removal of access. An emptied file of users
//! is valid, and admits nobody.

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
use crate::receiver::options::Options;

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
    /// The file of writers is empty at the start.
    #[error("{0} has no user: add a NAME:PASSWORD line")]
    NoWriters(PathBuf),
}

struct UsersFile {
    path: PathBuf,
    /// The contents that are in use.
    loaded: Option<Zeroizing<Vec<u8>>>,
}

impl UsersFile {
    fn new(path: &Path) -> Self {
        Self { path: path.to_owned(), loaded: None }
    }

    /// Returns `None` if the file has not changed.
    fn load(&mut self) -> Result<Option<Users>, GuardError> {
        // Kubernetes gives a pod's group access to the files of a Secret.
        if let Ok(metadata) = std::fs::metadata(&self.path)
            && metadata.permissions().mode() & 0o007 != 0
        {
            return Err(GuardError::OpenToOthers(self.path.clone()));
        }

        let text = private_file::read(&self.path)?;
        if self.loaded.as_ref() == Some(&text) {
            return Ok(None);
        }

        let named = |error| GuardError::Users { path: self.path.clone(), error };
        let users = Users::parse(&text).map_err(named)?;
        self.loaded = Some(text);
        Ok(Some(users))
    }
}

/// The outcome of reading the files.
#[derive(Default)]
pub(crate) struct Reload {
    pub has_new_authorities: bool,
    pub has_new_users: bool,
    pub errors: Vec<GuardError>,
}

/// Applies TLS and SASL authentication to connections.
pub(crate) struct Authenticator {
    tls: Option<Files>,
    /// What `acceptor` was made of.
    loaded_tls: Material,
    acceptor: Option<Acceptor>,
    users_file: Option<UsersFile>,
    readers_file: Option<UsersFile>,
    logins: Arc<Logins>,
    next_reload: Moment,
}

impl Authenticator {
    pub(crate) fn new(options: &Options, now: Moment) -> Result<Self, GuardError> {
        // Naming no TLS file turns TLS off, unless that would expose passwords.
        let has_users = options.sasl_users.is_some() || options.sasl_readers.is_some();
        let tls = options.tls.clone().filter(|files| has_users || *files != Files::default());

        let mut auth = Self {
            tls,
            loaded_tls: Material::default(),
            acceptor: None,
            users_file: options.sasl_users.as_deref().map(UsersFile::new),
            readers_file: options.sasl_readers.as_deref().map(UsersFile::new),
            logins: Arc::new(Logins {
                reading_writers: options.readers.clone(),
                may_writers_read: options.consumers,
                ..Logins::default()
            }),
            next_reload: now,
        };

        if let Some(error) = auth.reload(now).errors.into_iter().next() {
            return Err(error);
        }

        // Nobody starts a receiver to admit no writer, so this is taken for an accident.
        if let (Some(path), Some(writers)) = (&options.sasl_users, &auth.logins.writers)
            && writers.is_empty()
        {
            return Err(GuardError::NoWriters(path.clone()));
        }
        Ok(auth)
    }

    pub(crate) fn is_reload_due(&self, now: Moment) -> bool {
        now >= self.next_reload
    }

    pub(crate) fn reload(&mut self, now: Moment) -> Reload {
        self.next_reload = now.after(RELOAD_INTERVAL);
        let mut reload = Reload::default();

        match self.load_tls() {
            Ok(has_new_authorities) => reload.has_new_authorities = has_new_authorities,
            Err(error) => reload.errors.push(error),
        }

        let mut logins = Logins::clone(&self.logins);
        for (file, users) in [
            (&mut self.users_file, &mut logins.writers),
            (&mut self.readers_file, &mut logins.readers),
        ] {
            let Some(file) = file else { continue };
            match file.load() {
                Ok(Some(changed)) => {
                    *users = Some(Arc::new(changed));
                    reload.has_new_users = true;
                }
                Ok(None) => {}
                Err(error) => reload.errors.push(error),
            }
        }

        if reload.has_new_users {
            self.logins = Arc::new(logins);
        }
        reload
    }

    /// Whether the client of an established connection would pass a TLS handshake now.
    pub(crate) fn trusts(&self, socket: &Socket) -> bool {
        let Some(acceptor) = &self.acceptor else { return true };
        socket.tls().is_some_and(|session| acceptor.admits_peer_of(session))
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

    /// Returns whether the clients' CAs have changed.
    fn load_tls(&mut self) -> Result<bool, GuardError> {
        let Some(files) = &self.tls else { return Ok(false) };
        let material = files.read()?;
        if self.acceptor.is_some() && material == self.loaded_tls {
            return Ok(false);
        }

        self.acceptor = Some(Acceptor::new(&material).map_err(|error| files.locate(error))?);
        let has_new_authorities = material.authorities != self.loaded_tls.authorities;
        self.loaded_tls = material;
        Ok(has_new_authorities)
    }
}
