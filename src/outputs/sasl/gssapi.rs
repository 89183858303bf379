//! What an exchange needs for GSSAPI, whose messages are computed elsewhere because that takes I/O.

use std::fmt::Debug;
use std::sync::Arc;

use zeroize::Zeroizing;

use crate::outputs::sasl::{SaslError, Step};

/// The credentials for GSSAPI.
pub(crate) trait Initiator: Debug + Send + Sync {
    /// Begins to compute the first message for the server `host`.
    fn start(&self, host: &str) -> Result<Box<dyn Login>, SaslError>;
}

/// One login. No method blocks.
pub(crate) trait Login: Send {
    /// Returns the next message, once it is ready.
    fn poll(&mut self) -> Result<Option<Zeroizing<Vec<u8>>>, SaslError>;

    /// Takes the server's answer to the latest message.
    fn answer(&mut self, message: &[u8]) -> Step;
}

/// A shared [`Initiator`], which equals only its own clones.
#[derive(Clone, Debug)]
pub struct Gssapi(pub(crate) Arc<dyn Initiator>);

impl PartialEq for Gssapi {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Gssapi {}
