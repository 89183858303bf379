//! Delivery at the end of `main`, for a client that a global logger keeps alive.

use std::time::Duration;

use crate::client::Client;
use crate::primitives::error::Error;
use crate::stats::Snapshot;

/// Closes the client when dropped, waiting as `close.deadline` says.
///
/// Keep the guard until the end of `main`: write `let _guard = ...`, because `let _ = ...` drops it
/// immediately. `std::process::exit` does not drop the guard; the client is then flushed at exit
/// instead. Under `#[tokio::main]`, tasks outlive the guard: use [`Guard::keep_open`].
#[must_use = "dropping the guard closes the client"]
#[derive(Debug)]
pub struct Guard {
    client: Client,
    closes: bool,
}

impl Guard {
    /// Creates a guard that closes `client` when dropped.
    pub fn new(client: &Client) -> Self {
        Self { client: client.clone(), closes: true }
    }

    /// Makes the guard flush the client instead of closing it when dropped, for as long as delivery
    /// makes progress. Later records, such as those of tasks that a runtime cancels at shutdown,
    /// are delivered by the flush at exit.
    pub fn keep_open(mut self) -> Self {
        self.closes = false;
        self
    }

    /// Returns the client.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Closes the client now, and returns its final statistics. This waits up to `deadline` for
    /// records to be delivered; see [`Client::close`].
    ///
    /// # Errors
    ///
    /// `DeadlineExceeded` if records remain.
    pub fn close(self, deadline: Duration) -> Result<Snapshot, Error> {
        self.client.clone().close(deadline)
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        // Undelivered records stay stored, and the client warns of them when it ends.
        if self.closes {
            let _stored = self.client.clone().close_default();
        } else {
            let _stored = self.client.flush_unless_stalled(|| true);
        }
    }
}
