//! The errors that keep a receiver from starting, or stop it.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use crate::pipeline::StartError;
use crate::receiver::auth::GuardError;

/// An error that prevented a receiver from starting, or stopped it.
///
/// ```
/// use logdrive::receiver::{Options, Receiver, ReceiverError, StoreError};
///
/// let dir = tempfile::tempdir()?;
/// let options = Options::new("127.0.0.1:0".parse()?, dir.path().join("logs"));
/// let _first = Receiver::start(options.clone())?;
///
/// let second = Receiver::start(options);
/// assert!(matches!(second, Err(ReceiverError::Store(StoreError::InUse(_)))));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReceiverError {
    /// An option is invalid.
    #[error("{0}")]
    Options(String),
    /// The directory cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The certificates or the user file cannot be loaded.
    #[error(transparent)]
    Guard(#[from] GuardError),
    /// The listen address cannot be bound.
    #[error("cannot listen on {address}: {error}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The operating system error.
        #[source]
        error: io::Error,
    },
    /// The relay's spool or sender cannot be started.
    #[error("cannot forward: {0}")]
    Forward(#[from] StartError),
    /// Spawning a thread or polling sockets failed.
    #[error("the receiver cannot run: {0}")]
    Io(#[from] io::Error),
    /// The receiver panicked and could not restart. Acknowledged records are not lost.
    #[error("the receiver's thread panicked; please report it")]
    Panicked,
}

/// Why a receiver's directory cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// Another receiver holds the directory's lock.
    #[error("{0} is in use by another receiver: give each its own directory")]
    InUse(PathBuf),
    /// The directory is world-writable, so any user could plant files in it.
    #[error("{0} is writable by everyone: chmod o-w it, or use another directory")]
    WorldWritable(PathBuf),
    /// A file operation failed.
    #[error("{path}: {error}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The operating system error.
        #[source]
        error: io::Error,
    },
}

impl StoreError {
    pub(crate) fn io(path: &Path) -> impl FnOnce(io::Error) -> Self + '_ {
        move |error| Self::Io { path: path.to_owned(), error }
    }
}
