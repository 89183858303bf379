//! Combines the URL and the `http.*` options into requests, and identifies where those lead.

use std::os::unix::ffi::OsStrExt;

use twox_hash::XxHash32;

use crate::config::choices::SaslMechanism;
use crate::config::endpoint::{Api, escape_query};
use crate::config::error::ConfigError;
use crate::config::headers::{self, HeaderTemplate, SecretSource, is_credential};
use crate::config::percent::decode;
use crate::config::settings::Settings;
use crate::config::table::HttpSettings;
use crate::config::target::Target;
use crate::outputs::sasl::Secret;
use crate::primitives::sort::Sort;

impl HttpSettings {
    /// Applies the options to `request`, which holds the URL's path and query.
    pub(super) fn resolve(&mut self, target: &Target) -> Result<(), ConfigError> {
        let request = &mut self.request;
        request.is_tls = target.tls;
        let default = Api::of(target.scheme).and_then(Api::default_path);
        let path = self.path.as_deref().map(str::to_owned).or(request.path.take());
        request.path = path.filter(|path| Some(path.as_str()) != default);

        let option = self.query.as_deref().unwrap_or_default().trim_start_matches('?');
        request.query = escape_query(format!("{}&{option}", request.query).trim_matches('&'));
        let pairs = request.query.split('&').filter_map(|pair| pair.split_once('='));
        request.secrets = pairs
            .filter(|(name, _)| is_credential(name))
            .flat_map(|(_, value)| [value.to_owned(), decode(value).unwrap_or_default()])
            .map(|value| Secret::copy_of(value.as_bytes()))
            .collect();

        self.templates = self.headers.as_deref().and_then(headers::parse).unwrap_or_default();
        self.templates.iter_mut().try_for_each(|header| {
            header.pin_tenant().map_err(|cause| ConfigError::InvalidValue {
                option: "http.headers",
                value: header.name.clone(),
                allowed: format!("a readable value: {cause}"),
            })
        })
    }
}

/// A digest of what selects the tenant, table or pipeline on a server. `None` for the default
/// request, which is what slots without a route were written for.
///
/// It covers where credentials come from but not their values, so that they can be rotated. The
/// digest is stored in slots: changing it would orphan them.
pub(super) fn route(settings: &Settings) -> Option<String> {
    let HttpSettings { request, templates, .. } = &settings.http;
    let mut parts: Vec<Vec<u8>> = request
        .query
        .split('&')
        .filter(|pair| !pair.is_empty() && !pair.split('=').next().is_some_and(is_credential))
        .map(|pair| format!("?{}", decode(pair).as_deref().unwrap_or(pair)))
        .chain(request.path.clone())
        .map(String::into_bytes)
        .chain(templates.iter().filter_map(header_identity))
        .collect();
    if parts.is_empty() {
        return None;
    }
    let sasl = &settings.sasl;
    if sasl.mechanism != SaslMechanism::None {
        let token_file = sasl.token_file.as_ref().map(|path| path.display().to_string());
        let principal = sasl.username.clone().or(token_file);
        parts.extend(principal.map(|principal| format!("@{principal}").into_bytes()));
    }
    parts.order();
    let text = parts.join(&b'\n');
    Some(format!("{:08x}{:08x}", XxHash32::oneshot(0, &text), XxHash32::oneshot(1, &text)))
}

fn header_identity(header: &HeaderTemplate) -> Option<Vec<u8>> {
    let (name, literal) = (header.name.to_ascii_lowercase(), header.literal.expose());
    let value = match &header.source {
        _ if matches!(name.as_str(), "content-type" | "user-agent") => return None,
        Some(SecretSource::File(path)) => [literal, b"\0", path.as_os_str().as_bytes()].concat(),
        Some(SecretSource::Variable(variable)) => [literal, b"\0", variable.as_bytes()].concat(),
        None if !is_credential(&name) => literal.to_vec(),
        #[cfg(feature = "http")]
        None => basic_user(literal)?,
        #[cfg(not(feature = "http"))]
        None => return None,
    };
    Some([name.as_bytes(), b":", &value].concat())
}

/// The user in a basic `Authorization` value. Grafana Cloud uses it as the tenant.
#[cfg(feature = "http")]
fn basic_user(value: &[u8]) -> Option<Vec<u8>> {
    use base64::prelude::{BASE64_STANDARD, Engine};

    let pair = BASE64_STANDARD.decode(value.strip_prefix(b"Basic ")?).ok()?;
    let pair = zeroize::Zeroizing::new(pair);
    // Without a password, the user is the secret.
    let colon = pair.iter().position(|byte| *byte == b':').filter(|at| at + 1 < pair.len())?;
    Some(pair[..colon].to_vec())
}
