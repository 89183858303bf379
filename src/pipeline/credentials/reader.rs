//! Reads the files and variables that the settings name, for servers and issuers alike.
//!
//! A secret that has become unusable is replaced by its last accepted value. Each falls back on its
//! own, so that a token is still rotated beside a key that only root could read.

use std::sync::Arc;

use zeroize::Zeroizing;

use super::error::CredentialsError;
use crate::config::secrets::{AcceptedSecrets, Current, LastAccepted};
use crate::config::{HeaderTemplate, ProxySettings, SaslSettings, Settings, quoting};
use crate::outputs::request::CustomHeader;
use crate::outputs::sasl::Secret;
use crate::outputs::transport::private_file;
use crate::outputs::transport::tls::{Connector, Files, Material, Verification};

/// The maximum size of a secret. It leaves room for OAuth tokens of several kilobytes.
pub(super) const SECRET_BYTES_MAX: usize = 16 << 10;

/// An error means that the secret has never been usable.
pub(super) type Reading<T> = Result<Current<T, CredentialsError>, CredentialsError>;

pub(super) struct SecretReader {
    authorities: Files,
    identity: Files,
    sasl: SaslSettings,
    headers: Vec<HeaderTemplate>,
    proxy: ProxySettings,
    accepted: Arc<AcceptedSecrets>,
}

impl SecretReader {
    pub(super) fn new(settings: &Settings) -> Self {
        let tls = &settings.tls;
        let identity = tls.certificate_file.clone().zip(tls.key_file.clone());
        Self {
            authorities: Files { authorities: tls.ca_file.clone(), identity: None },
            identity: Files { authorities: None, identity },
            sasl: settings.sasl.clone(),
            headers: settings.http.templates.clone(),
            proxy: settings.proxy.clone(),
            accepted: settings.secrets.clone(),
        }
    }

    /// Keeps whatever is usable now. The next reading reports the rest.
    pub(super) fn read_ahead(&self) {
        drop(self.authorities());
        drop(self.identity());
        drop(self.sasl());
        drop(self.headers());
        drop(self.proxy());
    }

    pub(super) fn authorities(&self) -> Reading<Material> {
        let last = &self.accepted.authorities;
        last.update(read_tls(&self.authorities, last))
    }

    pub(super) fn identity(&self) -> Reading<Material> {
        let last = &self.accepted.identity;
        last.update(read_tls(&self.identity, last))
    }

    pub(super) fn sasl(&self) -> Reading<Option<Secret>> {
        self.accepted.sasl.update(read_secret(&self.sasl))
    }

    pub(super) fn headers(&self) -> Reading<Vec<CustomHeader>> {
        let read: Result<_, _> = self.headers.iter().map(HeaderTemplate::read).collect();
        let named = |cause| CredentialsError::Http("http.headers", cause);
        self.accepted.headers.update(read.map_err(named))
    }

    pub(super) fn proxy(&self) -> Reading<Option<Secret>> {
        let named = |cause| CredentialsError::Http("proxy password", cause);
        self.accepted.proxy.update(self.proxy.read_login().map_err(named))
    }
}

/// Reads `files`, and validates them if they have changed.
fn read_tls(files: &Files, last: &LastAccepted<Material>) -> Result<Material, CredentialsError> {
    let material = files.read()?;
    if material != Material::default() && !last.holds(&material) {
        // This connector is never used. Without verification, it does not load the system's roots.
        Connector::new(&material, Verification::Off).map_err(|error| files.locate(error))?;
    }
    Ok(material)
}

/// Reads the password, token or assertion, of which `sasl` names at most one.
fn read_secret(sasl: &SaslSettings) -> Result<Option<Secret>, CredentialsError> {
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
