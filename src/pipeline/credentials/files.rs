//! Reads the TLS, SASL and HTTP credentials from the files and variables that the settings name.
//!
//! Files are compared by content. A changed set is used only if it is valid as a whole, because a
//! certificate and its key may be replaced at different times.

use std::sync::Arc;

use zeroize::Zeroizing;

use super::error::CredentialsError;
use super::keyring::Keyring;
use super::renewer::{Fetched, Source};
use crate::config::secrets::{HttpSecrets, Secrets};
use crate::config::{
    HeaderTemplate, ProxySettings, SaslMechanism, SaslSettings, Settings, TlsSettings, quoting,
};
#[cfg(feature = "tls")]
use crate::outputs::sasl::Hash;
#[cfg(not(feature = "tls"))]
use crate::outputs::sasl::SaslError;
use crate::outputs::sasl::{Credentials, Secret};
use crate::outputs::transport::private_file;
use crate::outputs::transport::tls::{Connector, Files, Material, TlsError};

/// The maximum size of a secret. It leaves room for OAuth tokens of several kilobytes.
pub(super) const SECRET_BYTES_MAX: usize = 16 << 10;

pub(super) struct FileSource {
    has_tls: bool,
    tls: TlsSettings,
    sasl: SaslSettings,
    headers: Vec<HeaderTemplate>,
    proxy: ProxySettings,
    /// What was last read, in order to detect changes.
    seen: Option<Secrets>,
}

impl FileSource {
    /// With `has_issuer`, the `sasl.*` options are left to the issuer.
    pub(super) fn new(settings: &Settings, has_issuer: bool) -> Self {
        Self {
            has_tls: settings.target.tls,
            tls: settings.tls.clone(),
            sasl: if has_issuer { SaslSettings::default() } else { settings.sasl.clone() },
            headers: settings.http.templates.clone(),
            proxy: settings.proxy.clone(),
            seen: None,
        }
    }

    /// Whether there is nothing to reload.
    pub(super) fn is_empty(&self) -> bool {
        !self.has_tls
            && self.sasl.mechanism == SaslMechanism::None
            && self.headers.is_empty()
            && self.proxy.login().is_none()
    }

    /// Reads all credentials. Returns `None` if they are unchanged.
    pub(super) fn read(&mut self) -> Result<Option<Keyring>, CredentialsError> {
        let secrets = self.secrets()?;
        if self.seen.as_ref() == Some(&secrets) {
            return Ok(None);
        }
        self.accept(secrets).map(Some)
    }

    /// Reads the credentials for the start of a pipeline, or else takes those of the client's open.
    pub(super) fn read_first(&mut self, settings: &Settings) -> Result<Keyring, CredentialsError> {
        let initial = &settings.initial_secrets;
        let outcome = self.secrets().and_then(|secrets| self.accept(secrets));
        if let Some(secrets) = initial.get() {
            return outcome.or_else(|_| self.accept(secrets.clone()));
        }

        if let Some(mut secrets) = self.seen.clone() {
            if secrets.sasl.is_none() {
                // An issuer may have one.
                secrets.sasl = read_secret(&settings.sasl)?;
            }
            initial.set(secrets);
        }
        outcome
    }

    pub(super) fn secrets(&self) -> Result<Secrets, CredentialsError> {
        let tls = self.files().read()?;
        let sasl = read_secret(&self.sasl)?;
        Ok(Secrets { tls, sasl, http: self.http_secrets()? })
    }

    fn accept(&mut self, secrets: Secrets) -> Result<Keyring, CredentialsError> {
        let connector = if self.has_tls { Some(self.connector_of(&secrets.tls)?) } else { None };
        let sasl = secrets.sasl.clone().map(|secret| self.credentials(secret)).transpose()?;
        let http = secrets.http.clone();

        self.seen = Some(secrets);
        Ok(Keyring { connector, sasl: sasl.flatten().map(Arc::new), http })
    }

    fn http_secrets(&self) -> Result<HttpSecrets, CredentialsError> {
        let headers: Result<_, _> = self.headers.iter().map(HeaderTemplate::read).collect();
        let proxy = self.proxy.read_login();
        Ok(HttpSecrets {
            headers: headers.map_err(|cause| CredentialsError::Http("http.headers", cause))?,
            proxy: proxy.map_err(|cause| CredentialsError::Http("proxy password", cause))?,
        })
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

    fn credentials(&self, secret: Secret) -> Result<Option<Credentials>, CredentialsError> {
        let username = self.sasl.username.clone().unwrap_or_default();
        #[cfg(feature = "tls")]
        let scram = |hash, username, password| Credentials::Scram { hash, username, password };
        Ok(match self.sasl.mechanism {
            SaslMechanism::None => None,
            SaslMechanism::Plain => Some(Credentials::Plain { username, password: secret }),
            SaslMechanism::OauthBearer => {
                let extensions = self.sasl.extension_pairs();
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

impl Source<Option<Keyring>> for FileSource {
    fn fetch(&mut self) -> Result<Fetched<Option<Keyring>>, CredentialsError> {
        Ok(Fetched { value: self.read()?, lifetime: None })
    }

    fn name(&self) -> &'static str {
        "the file system that holds the credentials"
    }
}

/// Reads the password, token or assertion, of which `sasl` names at most one.
pub(super) fn read_secret(sasl: &SaslSettings) -> Result<Option<Secret>, CredentialsError> {
    for (option, path) in [
        ("sasl.password_file", &sasl.password_file),
        ("sasl.token_file", &sasl.token_file),
        ("sasl.assertion_file", &sasl.assertion_file),
    ] {
        if let Some(path) = path {
            return first_line(&private_file::read(path)?, option).map(Some);
        }
    }

    let Some(name) = &sasl.password_variable else { return Ok(None) };
    let missing = |_| CredentialsError::NoVariable(quoting::variable(name).to_owned());
    let value = Zeroizing::new(std::env::var(name).map_err(missing)?);
    first_line(value.as_bytes(), "sasl.password_variable").map(Some)
}

pub(super) fn first_line(text: &[u8], what: &'static str) -> Result<Secret, CredentialsError> {
    let line = text.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    if !(1..=SECRET_BYTES_MAX).contains(&line.len()) || line.contains(&0) {
        return Err(CredentialsError::NoSecret(what));
    }
    Ok(Secret::copy_of(line))
}
