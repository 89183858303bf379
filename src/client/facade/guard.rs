//! Delivery at the end of `main`, for a client that a global logger keeps alive.

use std::time::Duration;

use crate::client::Client;
use crate::client::ext::ClientExt;
use crate::primitives::error::Error;
use crate::stats::Snapshot;

/// Flushes the client when dropped, and [waits](Client#waiting) as long as a close does.
///
/// The client stays open for the global logger. Later records, such as those of tasks that a
/// runtime cancels at shutdown, are delivered by the flush at exit, which has a shorter limit.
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
    waits_during_outage: bool,
}

impl Guard {
    /// Creates a guard that flushes `client` when dropped.
    pub fn new(client: &Client) -> Self {
        Self { client: client.clone(), waits_during_outage: true }
    }

    /// For a program that continues after the drop: the guard then waits only while delivery makes
    /// progress. The client stays open in either case.
    pub fn keep_open(mut self) -> Self {
        self.waits_during_outage = false;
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
        if self.waits_during_outage {
            self.client.fork_chain().flush_at_drop();
        } else {
            // Undelivered records stay stored, and the client warns of them when it ends.
            let _stored = self.client.flush_unless_stalled(|| true);
        }
    }
}
