//! The two destinations of a receiver: its own files, or the next hop.

use crate::receiver::forward::Forwarder;
use crate::receiver::store::Store;

/// The destination of accepted batches.
pub(crate) enum Sink {
    /// Local segment files.
    Store(Box<Store>),
    /// The next hop of a relay.
    Forward(Box<Forwarder>),
}
