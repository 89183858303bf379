//! Loads the TLS roots and client credentials of a destination, and keeps them current.
//!
//! The principal type is [`CredentialReloader`]. It has up to two sources, which fail
//! independently:
//!
//! * `files` reads certificates, passwords and tokens from files and variables. They are first read
//!   when the pipeline starts.
//! * An *issuer*, such as an OAuth server or a command, hands out credentials that expire. It may
//!   be slow, so it is only ever asked in the background, and connections wait for its first
//!   answer.
//!
//! A `Renewer` runs each source at the times that `schedule` chooses. After a failure, the previous
//! credentials stay in use, and the statistic `credentials_failure` has the cause.
//!
//! A secret that has never been usable fails the `setup` of the sources. Unless an open returns
//! that error, it is an outage: records wait in the spool while the set-up is repeated.
//!
//! Secrets are held in `Secret` and `Material`, which never print their contents.

#[cfg(all(feature = "http", feature = "tls"))]
mod aws;
mod command;
mod diagnostics;
pub(crate) mod error;
mod files;
#[cfg(feature = "http")]
pub(crate) mod http;
#[cfg(feature = "http")]
mod jwt;
mod kerberos;
pub(crate) mod keyring;
#[cfg(feature = "http")]
mod oauth;
mod reader;
mod redact;
mod renewer;
mod schedule;
mod setup;
#[cfg(test)]
mod tests;
mod token_command;

use std::sync::Arc;
use std::time::Duration;

use crate::config::Settings;
use crate::outputs::sasl::Credentials;
use crate::outputs::transport::Waker;
use crate::primitives::ids::Moment;
pub(crate) use error::CredentialsError;
pub(crate) use keyring::Keyring;
use renewer::Renewer;
use schedule::Schedule;
pub(crate) use setup::allow_late_secrets;
use setup::{Setup, Sources};

/// How often a failed set-up is repeated. It only reads files, so it needs no backoff.
const SETUP_INTERVAL: Duration = Duration::from_secs(1);

/// How the credentials have changed since a connection was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    None,
    /// They were renewed before their expiry. A session that has logged in remains valid.
    Renewed,
    /// The issuer has returned other ones, which may have another identity.
    Reissued,
    /// A file or variable has changed, which may concern TLS or the proxy too.
    Reloaded,
}

/// Holds the current credentials, and renews them.
pub struct CredentialReloader {
    /// Set until the other sources exist.
    setup: Option<Box<Renewer<Sources>>>,
    setup_failures: u64,
    files: Option<Renewer<Option<Keyring>>>,
    issuer: Option<Renewer<Credentials>>,
    keyring: Keyring,
    /// A counter that is incremented whenever `keyring` changes.
    pub generation: u32,
    /// The generation in which the files last changed.
    files_generation: u32,
    reload_interval: Duration,
    is_reload_interval_set: bool,
    waker: Waker,
}

impl CredentialReloader {
    /// Reads the credentials from files and the environment. An issuer is not asked here, but in
    /// the background once `CredentialReloader::poll` is called.
    pub fn start(settings: &Settings, waker: Waker) -> Result<Self, CredentialsError> {
        let mut reloader = Self {
            setup: None,
            setup_failures: 0,
            files: None,
            issuer: None,
            keyring: Keyring::default(),
            generation: 0,
            files_generation: 0,
            reload_interval: settings.tls.reload_interval,
            is_reload_interval_set: settings.tls.is_reload_interval_set.0,
            waker,
        };

        match Sources::set_up(settings) {
            Ok(sources) => reloader.install(sources),
            Err(failure) if settings.secrets.may_be_late() => reloader.retry(settings, failure),
            Err(failure) => return Err(failure),
        }

        // A log call starts any later pipeline, as in a forked child.
        settings.secrets.allow_late();
        Ok(reloader)
    }

    fn install(&mut self, Sources { files, issuer, keyring }: Sources) {
        let schedule = || Schedule::new(self.reload_interval, self.is_reload_interval_set);
        if !files.is_empty() {
            self.files = Some(Renewer::new(Box::new(files), schedule(), self.waker.clone()));
        }
        if let Some(issuer) = issuer {
            self.issuer = Some(Renewer::new(issuer, schedule().due_at_once(), self.waker.clone()));
        }
        self.keyring = keyring;
    }

    fn retry(&mut self, settings: &Settings, failure: CredentialsError) {
        let source = Box::new(Setup(settings.clone()));
        let schedule = Schedule::new(SETUP_INTERVAL, true);
        let mut setup = Renewer::new(source, schedule, self.waker.clone());
        setup.fail(failure);
        self.setup = Some(Box::new(setup));
    }

    /// Fails if [`CredentialReloader::start`] would.
    pub fn check(settings: &Settings) -> Result<(), CredentialsError> {
        Sources::set_up(settings).map(drop)
    }

    /// Returns the current credentials, or `None` until each source has returned its first.
    pub fn keyring(&self) -> Option<&Keyring> {
        let awaits_issuer = self.issuer.is_some() && self.keyring.sasl.is_none();
        let is_waiting = self.setup.is_some() || awaits_issuer;
        (!is_waiting).then_some(&self.keyring)
    }

    /// Applies the results of finished renewals, and starts those that are due. Returns true if the
    /// credentials have changed.
    pub fn poll(&mut self, now: Moment) -> bool {
        let before = self.generation;

        if let Some(setup) = &mut self.setup
            && let Some(sources) = setup.poll(now)
        {
            self.setup_failures = setup.failures;
            self.setup = None;
            self.install(sources);
            self.generation += 1;
        }

        if let Some(files) = &mut self.files
            && let Some(Some(mut keyring)) = files.poll(now)
        {
            if self.issuer.is_some() {
                keyring.sasl = self.keyring.sasl.take();
            }
            self.keyring = keyring;
            self.generation += 1;
            self.files_generation = self.generation;
        }

        if let Some(issuer) = &mut self.issuer
            && let Some(issued) = issuer.poll(now)
            && self.keyring.sasl.as_deref() != Some(&issued)
        {
            self.keyring.sasl = Some(Arc::new(issued));
            self.generation += 1;
        }

        self.generation != before
    }

    /// Returns when [`CredentialReloader::poll`] must be called next.
    pub(crate) fn poll_timeout(&self) -> Option<Moment> {
        if let Some(setup) = &self.setup {
            return setup.poll_timeout();
        }

        let files = self.files.as_ref().and_then(Renewer::poll_timeout);
        let issuer = self.issuer.as_ref().and_then(Renewer::poll_timeout);
        files.into_iter().chain(issuer).min()
    }

    pub(crate) fn change_since(&self, generation: u32) -> Change {
        if generation == self.generation {
            Change::None
        } else if generation < self.files_generation {
            Change::Reloaded
        } else if self.issuer.as_ref().is_some_and(|it| it.schedule.follows_lifetime()) {
            Change::Renewed
        } else {
            Change::Reissued
        }
    }

    /// Brings the next renewal forward, because a server has refused the credentials.
    pub fn reload_soon(&mut self) {
        for schedule in self.schedules() {
            schedule.handle_refused();
        }
    }

    /// Notes that a server has accepted the credentials, so that a later refusal means expiry.
    pub(crate) fn handle_accepted(&mut self) {
        for schedule in self.schedules() {
            schedule.handle_accepted();
        }
    }

    /// Notes that the caller gives up. If the issuer has not answered yet, that is now a failure.
    pub fn stop_waiting(&mut self) {
        if self.keyring().is_none()
            && let Some(issuer) = &mut self.issuer
        {
            issuer.report_silence();
        }
    }

    /// Returns the number of failed renewals.
    pub fn failures(&self) -> u64 {
        let setup = self.setup.as_ref().map_or(self.setup_failures, |setup| setup.failures);
        let files = self.files.as_ref().map_or(0, |files| files.failures);
        setup + files + self.issuer.as_ref().map_or(0, |issuer| issuer.failures)
    }

    /// Returns why a source is failing at present.
    pub fn failure(&self) -> Option<&CredentialsError> {
        if let Some(setup) = &self.setup {
            return setup.failure.as_ref();
        }

        let issuer = self.issuer.as_ref().and_then(|issuer| issuer.failure.as_ref());
        issuer.or_else(|| self.files.as_ref()?.failure.as_ref())
    }

    /// Returns the message of [`CredentialReloader::failure`], or an empty string.
    pub fn last_failure(&self) -> String {
        self.failure().map(ToString::to_string).unwrap_or_default()
    }

    fn schedules(&mut self) -> impl Iterator<Item = &mut Schedule> {
        let files = self.files.as_mut().map(|files| &mut files.schedule);
        files.into_iter().chain(self.issuer.as_mut().map(|issuer| &mut issuer.schedule))
    }
}
