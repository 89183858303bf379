//! Loads the TLS roots and client credentials when a pipeline starts, and reloads them
//! periodically. A failed reload, or a server that refuses them, brings the next reload forward.
//!
//! Files are compared by content. A changed set is used only if it is valid as a whole, because a
//! certificate and its key may be replaced at different times. Otherwise the previous credentials
//! stay in use and the failure is counted.
//!
//! Each reload runs in a short-lived thread, so a hanging file server or command cannot stall
//! delivery.
//!
//! Secrets are held in [`Secret`] and [`Material`], which never print their contents.
//!
//! A reload that is brought forward has a backoff of 1 to 30 s, and the statistic
//! `credentials_failure` has the cause. New credentials replace a connection, which therefore has
//! one identity for life. Connections are also renewed before Kafka's `connections.max.reauth.ms`
//! expires.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;
use zeroize::Zeroizing;

use crate::config::{
    HeaderTemplate, SaslMechanism, SaslSettings, SecretSource, Settings, TlsSettings, quoting,
};
use crate::outputs::request::CustomHeader;
#[cfg(feature = "tls")]
use crate::outputs::sasl::Hash;
#[cfg(not(feature = "tls"))]
use crate::outputs::sasl::SaslError;
use crate::outputs::sasl::{Credentials, NONCE_BYTES, Secret};
use crate::outputs::session::ConnectionInfo;
use crate::outputs::transport::command::CommandError;
use crate::outputs::transport::private_file::Unreadable;
#[cfg(feature = "http")]
use crate::outputs::transport::proxy::Tunnel;
use crate::outputs::transport::tls::{Connector, Files, Material, TlsError};
use crate::outputs::transport::{Waker, command, private_file};
use crate::pipeline::sender::backoff::{Backoff, Limits};
use crate::pipeline::sender::connections::connection::ConnectionError;
use crate::pipeline::sender::connections::runtime::Stream;
use crate::primitives::ids::Moment;
use crate::primitives::own_thread;
use crate::sys::sync::mutex::Mutex;

/// The maximum size of a secret. It leaves room for OAuth tokens of several kilobytes.
const SECRET_BYTES_MAX: usize = 16 << 10;
/// The time between the starts of two reloads while the credentials are missing or refused.
const EARLY_RELOAD: Limits =
    Limits { shortest: Duration::from_secs(1), longest: Duration::from_secs(30) };

/// Why credentials could not be loaded. The message never contains a secret.
#[derive(Debug, Error)]
pub enum CredentialsError {
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    #[error("the environment variable `{0}` of sasl.password_variable is not set, or not UTF-8")]
    NoVariable(String),
    #[error("invalid secret from {0}: the first line must have 1 to 16384 bytes without NUL")]
    NoSecret(&'static str),
    /// The secret value of a configured HTTP header, or the proxy password, cannot be read. The
    /// first field says which of the two, and the second gives the cause.
    #[error("{0}: {1}")]
    Http(&'static str, String),
    #[error("sasl.token_command: {0}")]
    Command(#[from] CommandError),
    #[error("reading the credentials panicked")]
    Panicked,
    /// This build lacks the SASL mechanism.
    #[cfg(not(feature = "tls"))]
    #[error(transparent)]
    Sasl(#[from] SaslError),
}

/// The credentials for new connections.
#[derive(Clone, Debug, Default)]
pub(crate) struct Keyring {
    /// The TLS connector, or `None` if TLS is off.
    pub connector: Option<Connector>,
    /// The SASL credentials, or `None` if SASL is off.
    pub sasl: Option<Arc<Credentials>>,
    pub http: HttpSecrets,
}

impl Keyring {
    /// Adds the proxy tunnel and TLS, where configured, to a stream that has started to connect.
    pub(crate) fn prepare(
        &self,
        settings: &Settings,
        stream: &mut dyn Stream,
        server: (&str, u16),
    ) -> Result<(), ConnectionError> {
        #[cfg(feature = "http")]
        if settings.proxy.url.is_some()
            && let Some(socket) = stream.socket()
        {
            let credentials = self.http.proxy.as_ref().map(|pair| pair.expose());
            socket.tunnel(Tunnel::new(server.0, server.1, credentials)?);
        }
        if let Some(connector) = &self.connector {
            let name = settings.tls.server_name.as_deref().unwrap_or(server.0);
            stream.encrypt(connector.start(name)?);
        }
        Ok(())
    }

    /// Returns the parameters for starting a protocol session on an established connection.
    pub(crate) fn connection_info<'a>(
        &'a self,
        now: Moment,
        (host, port): (&'a str, u16),
    ) -> Result<ConnectionInfo<'a>, ConnectionError> {
        let credentials = self.sasl.as_ref();
        let mut nonce = [0; NONCE_BYTES];
        if credentials.is_some() {
            getrandom::fill(&mut nonce).map_err(|_| ConnectionError::NoRandom)?;
        }
        Ok(ConnectionInfo { now, host, port, credentials, headers: &self.http.headers, nonce })
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct HttpSecrets {
    pub headers: Vec<CustomHeader>,
    /// The proxy's `user:password`.
    pub proxy: Option<Secret>,
}

/// Reads the TLS, SASL and HTTP credentials from the places that the settings name. It remembers
/// what it last read, in order to detect changes.
struct CredentialSource {
    has_tls: bool,
    tls: TlsSettings,
    sasl: SaslSettings,
    headers: Vec<HeaderTemplate>,
    proxy_login: Option<(String, SecretSource)>,
    seen: Option<(Material, Option<Secret>, HttpSecrets)>,
}

#[derive(Default)]
struct ReloadState {
    /// The source of the credentials. `None` while a reload thread is using it.
    source: Option<CredentialSource>,
    found: Option<Keyring>,
    /// The outcome of the latest reload, until it is polled.
    outcome: Option<Result<(), CredentialsError>>,
}

/// Holds the current credentials, and starts a reload at each interval.
pub(crate) struct CredentialReloader {
    shared: Arc<Mutex<ReloadState>>,
    waker: Waker,
    interval: Duration,
    /// Whether any credentials are configured.
    has_credentials: bool,
    /// When the next reload is due. The first poll schedules it.
    reload_at: Option<Moment>,
    /// When a reload is due because of a failure, if that is wanted.
    early_reload_at: Option<Moment>,
    /// Counts the early reloads since the last periodic one, or since a server accepted records.
    early_backoff: Backoff,
    /// When the latest reload was started.
    reloaded_at: Moment,
    /// The current credentials. `None` until `sasl.token_command` has returned its first token.
    keyring: Option<Keyring>,
    /// A counter that is incremented whenever `keyring` changes.
    pub generation: u32,
    /// The number of failed reloads.
    pub failures: u64,
    pub last_failure: String,
}

impl CredentialReloader {
    /// Reads the credentials from files and the environment. If `sasl.token_command` is set, that
    /// command is not run here, but in the background once `CredentialReloader::poll` is called.
    pub(crate) fn start(settings: &Settings, waker: Waker) -> Result<Self, CredentialsError> {
        let mut source = CredentialSource::new(settings);
        let keyring = source.load()?;
        let has_credentials = source.has_tls
            || source.sasl.mechanism != SaslMechanism::None
            || !source.headers.is_empty()
            || source.proxy_login.is_some();
        let shared = ReloadState { source: Some(source), ..ReloadState::default() };
        let interval = settings.tls.reload_interval;
        Ok(Self {
            shared: Arc::new(Mutex::new(shared)),
            waker,
            interval,
            has_credentials,
            // The token command must run at once. Everything else has just been read.
            reload_at: keyring.is_none().then_some(Moment(0)),
            early_reload_at: None,
            early_backoff: Backoff::default(),
            reloaded_at: Moment(0),
            keyring,
            generation: 0,
            failures: 0,
            last_failure: String::new(),
        })
    }

    /// Fails if [`CredentialReloader::start`] would.
    #[cfg(feature = "cli")]
    pub(crate) fn check(settings: &Settings) -> Result<(), CredentialsError> {
        CredentialSource::new(settings).load().map(drop)
    }

    /// Returns the current credentials, or `None` until `sasl.token_command` has returned its first
    /// token.
    pub(crate) fn keyring(&self) -> Option<&Keyring> {
        self.keyring.as_ref()
    }

    /// Applies the result of a finished reload, and starts the next one if it is due. Returns true
    /// if the credentials have changed, so that open connections are outdated.
    pub(crate) fn poll(&mut self, now: Moment) -> bool {
        let (found, outcome) = {
            let mut shared = self.shared.lock();
            (shared.found.take(), shared.outcome.take())
        };
        match outcome {
            Some(Err(failure)) => {
                self.failures += 1;
                self.last_failure = failure.to_string();
                self.reload_soon();
            }
            // Also if the files are back with the same contents.
            Some(Ok(())) => self.last_failure.clear(),
            None => {}
        }
        let has_changed = found.is_some();
        if let Some(found) = found {
            self.keyring = Some(found);
            self.generation += 1;
        }
        if self.has_credentials && *self.reload_at.get_or_insert(now.after(self.interval)) <= now {
            self.reload_at = Some(now.after(self.interval));
            self.early_backoff.reset();
            self.start_reload(now);
        } else if self.early_reload_at.is_some_and(|at| at <= now) {
            self.start_reload(now);
        }
        has_changed
    }

    /// Schedules a reload ahead of the interval, because the credentials are missing or refused.
    pub(crate) fn reload_soon(&mut self) {
        if self.has_credentials && self.early_reload_at.is_none() {
            let pause = self.early_backoff.next_ceiling(EARLY_RELOAD);
            self.early_reload_at = Some(self.reloaded_at.after(pause));
        }
    }

    /// Notes that a server has accepted the credentials, so that a later refusal means expiry.
    pub(crate) fn handle_accepted(&mut self) {
        self.early_backoff.reset();
    }

    /// Returns when [`CredentialReloader::poll`] must be called to start the next reload.
    pub(crate) fn poll_timeout(&self) -> Option<Moment> {
        self.reload_at.into_iter().chain(self.early_reload_at).min()
    }

    fn start_reload(&mut self, now: Moment) {
        self.early_reload_at = None;
        self.reloaded_at = now;
        if self.shared.lock().source.is_none() {
            // The previous reload is still running.
            return;
        }
        let shared = self.shared.clone();
        let waker = self.waker.clone();
        let reload = move || {
            // The thread takes the source itself, so that it is not lost if the spawn fails.
            let Some(mut source) = shared.lock().source.take() else { return };
            // Unwind safety: `seen` is the only state that changes, and it changes last.
            let outcome = catch_unwind(AssertUnwindSafe(|| source.reload()));
            let mut shared = shared.lock();
            match outcome.unwrap_or(Err(CredentialsError::Panicked)) {
                Ok(found) => {
                    shared.found = found.or(shared.found.take());
                    shared.outcome = Some(Ok(()));
                }
                Err(failure) => shared.outcome = Some(Err(failure)),
            }
            shared.source = Some(source);
            drop(shared);
            waker.wake();
        };
        if let Err(error) = own_thread::start("logdrive-secrets", reload) {
            self.failures += 1;
            self.last_failure = format!("cannot start the credential reload thread: {error}");
            self.reload_soon();
        }
    }
}

impl CredentialSource {
    fn new(settings: &Settings) -> Self {
        Self {
            has_tls: settings.target.tls,
            tls: settings.tls.clone(),
            sasl: settings.sasl.clone(),
            headers: settings.http.templates.clone(),
            proxy_login: settings.proxy.login(),
            seen: None,
        }
    }

    fn http_secrets(&self) -> Result<HttpSecrets, CredentialsError> {
        let headers: Result<_, _> = self.headers.iter().map(HeaderTemplate::read).collect();
        let proxy = self.proxy_login.as_ref().map(|(user, password)| {
            let pair = [user.as_bytes(), b":", password.read()?.expose()].concat();
            Ok(Secret::new(Zeroizing::new(pair)))
        });
        Ok(HttpSecrets {
            headers: headers.map_err(|cause| CredentialsError::Http("http.headers", cause))?,
            proxy: proxy
                .transpose()
                .map_err(|cause| CredentialsError::Http("proxy password", cause))?,
        })
    }

    /// Reads the credentials for the first time. With `sasl.token_command`, it only validates the
    /// others and returns `None`, because the command may be slow.
    fn load(&mut self) -> Result<Option<Keyring>, CredentialsError> {
        if self.sasl.token_command.is_none() {
            return self.reload();
        }
        self.validate_tls_files()?;
        self.http_secrets()?;
        Ok(None)
    }

    /// Reads all credentials. Returns `None` if they are unchanged.
    fn reload(&mut self) -> Result<Option<Keyring>, CredentialsError> {
        let material = self.files().read()?;
        let secret = self.secret()?;
        let now = (material, secret, self.http_secrets()?);
        if self.seen.as_ref() == Some(&now) {
            return Ok(None);
        }
        let connector = if self.has_tls { Some(self.connector_of(&now.0)?) } else { None };
        let sasl = now.1.clone().map(|secret| self.credentials(secret)).transpose()?;
        let http = now.2.clone();
        self.seen = Some(now);
        Ok(Some(Keyring { connector, sasl: sasl.flatten().map(Arc::new), http }))
    }

    /// Checks that the TLS files are valid.
    fn validate_tls_files(&self) -> Result<(), CredentialsError> {
        if self.has_tls {
            self.connector_of(&self.files().read()?)?;
        }
        Ok(())
    }

    fn connector_of(&self, material: &Material) -> Result<Connector, TlsError> {
        let connector = Connector::new(material, self.tls.verification());
        connector.map_err(|error| self.files().locate(error))
    }

    fn files(&self) -> Files {
        let TlsSettings { ca_file, certificate_file, key_file, .. } = &self.tls;
        let identity = certificate_file.clone().zip(key_file.clone());
        Files { authorities: ca_file.clone(), identity }
    }

    fn secret(&self) -> Result<Option<Secret>, CredentialsError> {
        let sasl = &self.sasl;
        if let Some(path) = &sasl.password_file {
            return first_line(private_file::read(path)?, "sasl.password_file");
        }
        if let Some(path) = &sasl.token_file {
            return first_line(private_file::read(path)?, "sasl.token_file");
        }
        if let Some(name) = &sasl.password_variable {
            let value = std::env::var(name);
            let value = value
                .map_err(|_| CredentialsError::NoVariable(quoting::variable(name).to_owned()))?;
            return first_line(Zeroizing::new(value.into_bytes()), "sasl.password_variable");
        }
        match &sasl.token_command {
            Some(text) => first_line(command::output(text)?, "sasl.token_command"),
            None => Ok(None),
        }
    }

    fn credentials(&self, secret: Secret) -> Result<Option<Credentials>, CredentialsError> {
        let username = self.sasl.username.clone().unwrap_or_default();
        #[cfg(feature = "tls")]
        let scram = |hash, username, password| Credentials::Scram { hash, username, password };
        Ok(match self.sasl.mechanism {
            SaslMechanism::None => None,
            SaslMechanism::Plain => Some(Credentials::Plain { username, password: secret }),
            SaslMechanism::OauthBearer => {
                let pairs = self.sasl.extensions.iter().flat_map(|text| text.split(','));
                let extensions = pairs.map(|pair| pair.trim().to_owned()).collect();
                Some(Credentials::OauthBearer { token: secret, extensions })
            }
            #[cfg(feature = "tls")]
            SaslMechanism::ScramSha256 => Some(scram(Hash::Sha256, username, secret)),
            #[cfg(feature = "tls")]
            SaslMechanism::ScramSha512 => Some(scram(Hash::Sha512, username, secret)),
            #[cfg(not(feature = "tls"))]
            SaslMechanism::ScramSha256 | SaslMechanism::ScramSha512 => {
                return Err(SaslError::NotBuilt.into());
            }
        })
    }
}

fn first_line(
    text: Zeroizing<Vec<u8>>,
    what: &'static str,
) -> Result<Option<Secret>, CredentialsError> {
    let line = text.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    if !(1..=SECRET_BYTES_MAX).contains(&line.len()) || line.contains(&0) {
        return Err(CredentialsError::NoSecret(what));
    }
    Ok(Some(Secret::new(Zeroizing::new(line.to_vec()))))
}

#[cfg(test)]
mod tests;
