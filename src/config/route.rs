//! Identifies the tenant, table or pipeline on a server that an HTTP output's requests select.

use std::os::unix::ffi::OsStrExt;

use twox_hash::XxHash32;

use crate::config::choices::SaslMechanism;
use crate::config::headers::{HeaderTemplate, SecretSource, is_credential};
use crate::config::percent::decode;
use crate::config::settings::Settings;
use crate::config::table::HttpSettings;
use crate::primitives::sort;

/// Returns a hash of the parts of an HTTP request that select the tenant, table or pipeline on a
/// server: its path, query and some headers. It is stored in each slot, so that records are not
/// adopted by a client that would send them elsewhere. Returns `None` if none of those parts is
/// configured, which matches slots that have no hash.
///
/// The hash covers where credentials come from. Their values are in the `TenantKey`.
/// Changing how it is computed would prevent the adoption of existing slots.
pub(super) fn route(settings: &Settings) -> Option<String> {
    let HttpSettings { request, templates, .. } = &settings.http;
    let mut parts: Vec<Vec<u8>> = Vec::new();
    for pair in request.query.split('&') {
        let is_secret = pair.split('=').next().is_some_and(is_credential);
        if !pair.is_empty() && !is_secret {
            parts.push(format!("?{}", decode(pair).as_deref().unwrap_or(pair)).into_bytes());
        }
    }
    parts.extend(request.path.clone().map(String::into_bytes));
    parts.extend(templates.iter().filter_map(header_identity));
    if parts.is_empty() {
        return None;
    }

    let sasl = &settings.sasl;
    if sasl.mechanism != SaslMechanism::None {
        let token_file = sasl.token_file.as_ref().map(|path| path.display().to_string());
        let principal = sasl.username.clone().or(token_file);
        parts.extend(principal.map(|principal| format!("@{principal}").into_bytes()));
    }

    sort::ascending(&mut parts);
    let text = parts.join(&b'\n');
    Some(format!("{:08x}{:08x}", XxHash32::oneshot(0, &text), XxHash32::oneshot(1, &text)))
}

/// Returns what a header adds to the hash: its name, and its value or the source of its secret.
fn header_identity(header: &HeaderTemplate) -> Option<Vec<u8>> {
    let name = header.name.to_ascii_lowercase();
    if matches!(name.as_str(), "content-type" | "user-agent") {
        return None;
    }

    let literal = header.literal.expose();
    let value = match &header.source {
        Some(SecretSource::File(path)) => [literal, b"\0", path.as_os_str().as_bytes()].concat(),
        Some(SecretSource::Variable(variable)) => [literal, b"\0", variable.as_bytes()].concat(),
        None if !is_credential(&name) => literal.to_vec(),
        None => basic_user(literal)?,
    };
    Some([name.as_bytes(), b":", &value].concat())
}

/// The user in a basic `Authorization` value. Grafana Cloud uses it as the tenant.
pub(super) fn basic_user(value: &[u8]) -> Option<Vec<u8>> {
    use base64::prelude::{BASE64_STANDARD, Engine};

    let pair = BASE64_STANDARD.decode(value.strip_prefix(b"Basic ")?).ok()?;
    let pair = zeroize::Zeroizing::new(pair);
    // Without a password, the user is the secret.
    let colon = pair.iter().position(|byte| *byte == b':').filter(|at| at + 1 < pair.len())?;
    Some(pair[..colon].to_vec())
}
