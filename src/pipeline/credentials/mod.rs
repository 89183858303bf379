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
//! Secrets are held in `Secret` and `Material`, which never print their contents.

#[cfg(all(feature = "http", feature = "tls"))]
mod aws;
mod command;
mod diagnostics;
mod error;
mod files;
#[cfg(feature = "http")]
pub(crate) mod http;
#[cfg(feature = "http")]
mod jwt;
mod kerberos;
mod keyring;
mod late_issuer;
#[cfg(feature = "http")]
mod oauth;
#[cfg(feature = "http")]
mod redact;
mod renewer;
mod schedule;
#[cfg(test)]
mod tests;
mod token_command;

use std::sync::Arc;

use crate::config::{LoginMechanism, Settings};
use crate::outputs::sasl::Credentials;
use crate::outputs::transport::Waker;
use crate::primitives::ids::Moment;
pub(crate) use error::CredentialsError;
use files::FileSource;
pub(crate) use keyring::Keyring;
use late_issuer::LateIssuer;
use renewer::{Renewer, Source};
use schedule::Schedule;
use token_command::TokenCommand;

/// Returns the issuer that `settings` name. It runs during the application's start, so it must not
/// use the network.
fn issuer(settings: &Settings) -> Result<Option<Box<dyn Source<Credentials>>>, CredentialsError> {
    #[cfg(feature = "http")]
    if let Some(url) = settings.sasl.token_endpoint() {
        return Ok(Some(Box::new(oauth::OauthClient::new(settings, url))));
    }
    #[cfg(all(feature = "http", feature = "tls"))]
    if settings.aws.signs() {
        return Ok(Some(Box::new(aws::AwsSource::new(settings)?)));
    }
    if settings.sasl.login == LoginMechanism::Gssapi {
        return Ok(Some(Box::new(kerberos::TicketSource::new(&settings.sasl)?)));
    }
    if let Some(command) = &settings.sasl.token_command {
        return Ok(Some(Box::new(TokenCommand::new(command, &settings.sasl))));
    }
    Ok(None)
}

/// Reads the secrets of a client whose pipeline starts later. That start reports a failure.
pub(crate) fn read_initial_secrets(settings: &Settings) {
    if let Ok(secrets) = FileSource::new(settings, false).secrets() {
        settings.initial_secrets.set(secrets);
    }
}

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
pub(crate) struct CredentialReloader {
    files: Option<Renewer<Option<Keyring>>>,
    issuer: Option<Renewer<Credentials>>,
    keyring: Keyring,
    /// A counter that is incremented whenever `keyring` changes.
    pub generation: u32,
    /// The generation in which the files last changed.
    files_generation: u32,
}

impl CredentialReloader {
    /// Reads the credentials from files and the environment. An issuer is not asked here, but in
    /// the background once `CredentialReloader::poll` is called.
    pub(crate) fn start(settings: &Settings, waker: Waker) -> Result<Self, CredentialsError> {
        let is_open = settings.initial_secrets.get().is_some();
        let mut issuer = issuer(settings);
        if issuer.is_err() && is_open {
            issuer = Ok(Some(Box::new(LateIssuer(settings.clone()))));
        }
        let issuer = issuer?;

        let mut files = FileSource::new(settings, issuer.is_some());
        let keyring = files.read_first(settings)?;

        let tls = &settings.tls;
        let schedule = || Schedule::new(tls.reload_interval, tls.is_reload_interval_set.0);
        let files = Some(files).filter(|files| !files.is_empty());
        Ok(Self {
            files: files.map(|files| Renewer::new(Box::new(files), schedule(), waker.clone())),
            issuer: issuer.map(|issuer| Renewer::new(issuer, schedule().due_at_once(), waker)),
            keyring,
            generation: 0,
            files_generation: 0,
        })
    }

    /// Fails if [`CredentialReloader::start`] would.
    #[cfg(feature = "cli")]
    pub(crate) fn check(settings: &Settings) -> Result<(), CredentialsError> {
        let issuer = issuer(settings)?;
        FileSource::new(settings, issuer.is_some()).read_first(settings).map(drop)
    }

    /// Returns the current credentials, or `None` until the issuer has returned its first.
    pub(crate) fn keyring(&self) -> Option<&Keyring> {
        let is_waiting = self.issuer.is_some() && self.keyring.sasl.is_none();
        (!is_waiting).then_some(&self.keyring)
    }

    /// Applies the results of finished renewals, and starts those that are due. Returns true if the
    /// credentials have changed.
    pub(crate) fn poll(&mut self, now: Moment) -> bool {
        let before = self.generation;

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
    pub(crate) fn reload_soon(&mut self) {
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
    pub(crate) fn stop_waiting(&mut self) {
        if self.keyring().is_none()
            && let Some(issuer) = &mut self.issuer
        {
            issuer.report_silence();
        }
    }

    /// Returns the number of failed renewals.
    pub(crate) fn failures(&self) -> u64 {
        let files = self.files.as_ref().map_or(0, |files| files.failures);
        files + self.issuer.as_ref().map_or(0, |issuer| issuer.failures)
    }

    /// Returns why a source is failing at present.
    pub(crate) fn failure(&self) -> Option<&CredentialsError> {
        let issuer = self.issuer.as_ref().and_then(|issuer| issuer.failure.as_ref());
        issuer.or_else(|| self.files.as_ref()?.failure.as_ref())
    }

    /// Returns the message of [`CredentialReloader::failure`], or an empty string.
    pub(crate) fn last_failure(&self) -> String {
        self.failure().map(ToString::to_string).unwrap_or_default()
    }

    fn schedules(&mut self) -> impl Iterator<Item = &mut Schedule> {
        let files = self.files.as_mut().map(|files| &mut files.schedule);
        files.into_iter().chain(self.issuer.as_mut().map(|issuer| &mut issuer.schedule))
    }
}
