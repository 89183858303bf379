//! An open client, as a binding stores it under a handle.

use std::sync::Arc;
use std::time::Duration;

use logdrive::internals::bindings::client::AdapterApi;
use logdrive::internals::bindings::client::levels::{Framework, PolledFramework};
use logdrive::internals::bindings::config::settings_of;
use logdrive::{Client, Config, Error};

/// A client and the options that bindings need from its configuration.
#[derive(Clone)]
pub struct OpenClient {
    /// The running client.
    pub client: Client,
    /// The `record.bytes_max` option: the maximum size of a record in bytes.
    pub record_bytes_max: usize,
    /// Where the host language reports that it has applied a temporary level.
    pub framework: Arc<PolledFramework>,
}

impl OpenClient {
    /// Starts a client.
    ///
    /// # Errors
    /// As [`Client::start`].
    pub fn start(config: &Config) -> Result<Self, Error> {
        Self::over(Client::start(config)?, config)
    }

    /// Wraps a client that was started with `config`.
    ///
    /// # Errors
    /// If `config` is invalid.
    pub fn over(client: Client, config: &Config) -> Result<Self, Error> {
        let record_bytes_max = settings_of(config)?.ring.record_bytes_max as usize;
        let framework = Arc::<PolledFramework>::default();
        let levels = AdapterApi::of(&client).levels();
        levels.add_polled_framework(&(framework.clone() as Arc<dyn Framework>));
        Ok(Self { client, record_bytes_max, framework })
    }
}

/// Converts a timeout in milliseconds from the host language. The result is capped at one day,
/// because callers pass huge values to mean "forever", and those could overflow the clock.
pub fn timeout_from_ms(deadline_ms: u64) -> Duration {
    const DAY_MS: u64 = 24 * 60 * 60 * 1000;
    Duration::from_millis(deadline_ms.min(DAY_MS))
}
