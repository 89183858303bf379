//! Keeps a client open for as long as one of its loggers exists.

use std::sync::Arc;

use crate::client::logger::shared::LoggerCore;

/// Closes a client when dropped. Its loggers share it.
pub(crate) struct Closer(pub(crate) Arc<LoggerCore>);

impl Drop for Closer {
    fn drop(&mut self) {
        let fork_chain = self.0.fork_chain();
        if !fork_chain.is_closed() {
            fork_chain.stop_at_drop();
        }
    }
}
