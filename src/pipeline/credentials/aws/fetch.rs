//! Asks the AWS CLI, STS, a container's endpoint or an instance's metadata service for a key.

use std::time::Duration;

use serde_json::Value;
use zeroize::Zeroizing;

use crate::config::HttpUrl;
use crate::outputs::aws::signer::Keys;
use crate::outputs::sasl::Secret;
use crate::outputs::transport::host::authority;
use crate::pipeline::credentials::aws::provider::{Provider, WebIdentity, checked_keys};
use crate::pipeline::credentials::http::{self, HttpClient, Request};
use crate::pipeline::credentials::renewer::Fetched;
use crate::pipeline::credentials::{command, redact};
use crate::primitives::{clock, shell};

const EXPORT_COMMAND: &str = "aws configure export-credentials --format process";
const ROLES_PATH: &str = "meta-data/iam/security-credentials/";

/// Returns the provider's current key, in exchange for its `token`. May block.
pub(super) fn keys(
    provider: &Provider,
    token: Option<&Secret>,
    client: &HttpClient,
) -> Result<Fetched<Keys>, String> {
    let token = token.map(Secret::expose);
    let (issuer, url, outcome) = match provider {
        Provider::Fixed(keys) => return Ok(Fetched { value: keys.clone(), lifetime: None }),
        Provider::Profile(name) => return from_profile(name),
        Provider::WebIdentity(identity) => {
            ("STS", &identity.url, from_sts(client, identity, token.unwrap_or_default()))
        }
        Provider::Container { url, .. } => {
            ("the container's endpoint", url, from_container(client, url, token))
        }
        Provider::Instance(url) => ("the instance's metadata", url, from_instance(client, url)),
    };
    // The path is left out, because that of ECS is a secret.
    let place = authority(&url.host, url.port);
    outcome.map_err(|cause| format!("no key from {issuer} at {place}: {cause}"))
}

/// A profile can name a key, a chain of roles, single sign-on or a program. The CLI knows them all.
fn from_profile(name: &str) -> Result<Fetched<Keys>, String> {
    let explain = |cause: String| {
        format!("AWS_PROFILE needs version 2 of the AWS CLI, for `{EXPORT_COMMAND}`: {cause}")
    };

    // Unlike the variable, `--profile` would turn off the web identity of the environment.
    let command = format!("AWS_PROFILE={} {EXPORT_COMMAND}", shell::quoted(name));
    let output = command::output(&command).map_err(|error| explain(error.to_string()))?;
    read_json(&String::from_utf8_lossy(&output)).map_err(explain)
}

fn from_sts(
    client: &HttpClient,
    identity: &WebIdentity,
    token: &[u8],
) -> Result<Fetched<Keys>, String> {
    let form = http::form(&[
        ("Action", b"AssumeRoleWithWebIdentity"),
        ("Version", b"2011-06-15"),
        ("RoleArn", identity.role.as_bytes()),
        ("RoleSessionName", identity.session.as_bytes()),
        ("WebIdentityToken", token),
    ]);
    let headers = &[("Content-Type", http::FORM.as_bytes())];
    let request = Request { method: "POST", url: &identity.url, headers, body: form.expose() };
    let xml = send(client, &request, &[token])?;
    read_keys(|name| element(&xml, name))
}

fn from_container(
    client: &HttpClient,
    url: &HttpUrl,
    token: Option<&[u8]>,
) -> Result<Fetched<Keys>, String> {
    let header = token.map(|token| ("Authorization", token));
    let request = Request { method: "GET", url, headers: header.as_slice(), body: b"" };
    read_json(&send(client, &request, token.as_slice())?)
}

/// Uses version 2 of the service, whose requests need a token.
fn from_instance(client: &HttpClient, base: &HttpUrl) -> Result<Fetched<Keys>, String> {
    let ask = |method: &str, path: &str, header: (&str, &[u8]), secrets: &[&[u8]]| {
        let target = format!("{}/latest/{path}", base.target.trim_end_matches('/'));
        let url = &HttpUrl { target, ..base.clone() };
        send(client, &Request { method, url, headers: &[header], body: b"" }, secrets)
    };

    let token = ask("PUT", "api/token", ("X-aws-ec2-metadata-token-ttl-seconds", b"300"), &[])
        .map_err(|cause| format!("{cause}; a container needs a metadata hop limit of 2"))?;
    let token = word(&token).ok_or("its token is malformed")?.as_bytes();
    let get = |path: &str| ask("GET", path, ("X-aws-ec2-metadata-token", token), &[token]);

    let role = get(ROLES_PATH).map_err(|cause| format!("{cause}; check that it has a role"))?;
    let role = word(&role).ok_or("it names no role")?;
    read_json(&get(&format!("{ROLES_PATH}{role}"))?)
}

/// Returns `text` if it is one word, which cannot change the structure of a request.
fn word(text: &str) -> Option<&str> {
    Some(text.trim()).filter(|it| !it.is_empty() && it.bytes().all(|byte| byte.is_ascii_graphic()))
}

/// Returns the body of a successful response.
fn send(
    client: &HttpClient,
    request: &Request<'_>,
    secrets: &[&[u8]],
) -> Result<Zeroizing<String>, String> {
    let response = client.send(request)?;
    let body = Zeroizing::new(response.body);
    let text = Zeroizing::new(String::from_utf8_lossy(&body).into_owned());
    if response.status == 200 {
        return Ok(text);
    }

    let message = match (element(&text, "Code"), element(&text, "Message")) {
        (Some(code), Some(message)) => &format!("{code}: {message}"),
        _ if text.contains("SecretAccessKey") => "",
        _ => text.as_str(),
    };
    Err(redact::quote(&format!("HTTP {} {message}", response.status), secrets))
}

/// Returns the text of an element of STS's XML. Keys have no characters that XML escapes.
fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    Some(rest.split_once(&format!("</{name}>"))?.0.trim())
}

fn read_json(text: &str) -> Result<Fetched<Keys>, String> {
    let json: Value = serde_json::from_str(text).map_err(|_| "the response is not JSON")?;
    read_keys(|name| json.get(name)?.as_str())
}

/// Reads a key from the fields of a response. An error quotes none of them but `Code`.
fn read_keys<'a>(field: impl Fn(&str) -> Option<&'a str>) -> Result<Fetched<Keys>, String> {
    if let Some(code) = field("Code").filter(|code| *code != "Success") {
        return Err(redact::quote(code, &[]));
    }

    let required = |name| field(name).ok_or_else(|| format!("the response has no {name}"));
    let token = field("SessionToken").or(field("Token")).filter(|token| !token.is_empty());
    let keys = checked_keys(required("AccessKeyId")?, required("SecretAccessKey")?, token);
    let value = keys.ok_or("the key in the response is malformed")?;
    Ok(Fetched { value, lifetime: field("Expiration").and_then(time_left) })
}

/// Returns `None` for a time that has passed. Such a key is still tried: this host's clock may be
/// wrong, and EC2 extends its keys while it cannot replace them.
fn time_left(expiration: &str) -> Option<Duration> {
    let end = Duration::from_nanos(clock::parse_rfc3339(expiration.as_bytes())?);
    end.checked_sub(Duration::from_millis(clock::wall_ms().unsigned_abs()))
}
