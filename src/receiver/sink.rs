//! Where a receiver puts accepted batches: in its own files, or in a spool for another server.

use crate::receiver::forward::Forwarder;
use crate::receiver::store::Store;

/// Where a receiver puts the batches that it accepts.
pub(crate) enum Sink {
    /// Local segment files.
    Store(Box<Store>),
    /// A relay's spool, from which the batches are forwarded to another server.
    Forward(Box<Forwarder>),
}
