//! Delivery at the end of `main`, for a client that a global logger keeps alive.

use std::time::Duration;

use crate::client::Client;
use crate::primitives::error::Error;
use crate::stats::Snapshot;

/// Flushes the client when dropped, for as long as delivery makes progress.
///
/// The client stays open for the global logger. Later records, such as those of tasks that a
/// runtime cancels at shutdown, are delivered by the flush at exit, so you need not keep the guard.
///
/// ```
/// let client = logdrive::Client::open("stdout://?name=shop")?;
/// let guard = logdrive::facade::Guard::new(&client);
/// client.info("stopping");
/// drop(guard); // waits until the line is written
/// # Ok::<(), logdrive::Error>(())
/// ```
#[derive(Debug)]
pub struct Guard {
    client: Client,
}

impl Guard {
    /// Creates a guard that flushes `client` when dropped.
    pub fn new(client: &Client) -> Self {
        Self { client: client.clone() }
    }

    /// Has no effect, because a dropped guard always leaves the client open.
    pub fn keep_open(self) -> Self {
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
        let _stored = self.client.flush_unless_stalled(|| true);
    }
}
