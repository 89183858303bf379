//! Fetches tokens with OAuth's client credentials grant (RFC 6749, section 4.4).
//!
//! Issuers disagree on how a client presents its secret, and few users know what theirs expects.
//! Each [`Method`] is therefore tried in turn, and the one that works comes first from then on.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::Value;
use zeroize::Zeroizing;

use super::error::CredentialsError;
use super::http::{FORM, HttpClient, Request, escape, form};
use super::jwt;
use super::reader::SecretReader;
use super::redact::quote;
use super::renewer::{Fetched, Source};
use crate::config::{HttpUrl, SaslSettings, Settings};
use crate::outputs::http::Response;
use crate::outputs::sasl::{Credentials, Secret};
use crate::primitives::clock;

/// The lifetime of a token that states none. If it expires sooner, the server's refusal renews it.
const ASSUMED_LIFETIME: Duration = Duration::from_secs(3600);
const ASSERTION_TYPE: &[u8] = b"urn:ietf:params:oauth:client-assertion-type:jwt-bearer";
const ASSERTION_GRANT: &[u8] = b"urn:ietf:params:oauth:grant-type:jwt-bearer";

/// How the client proves its identity.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Method {
    /// `client_secret_basic`, with the ID and the secret percent-encoded, as the RFC requires.
    Basic,
    /// `client_secret_post`.
    Post,
    /// `client_secret_basic` without that encoding, which is the default of Kafka's Java client.
    UnescapedBasic,
    /// The assertion authenticates the client (RFC 7523, section 2.2).
    Assertion,
    /// The assertion is the grant (RFC 7523, section 2.1), as in Kafka's Java client.
    AssertionGrant,
}

pub(super) struct OauthClient {
    http: HttpClient,
    url: HttpUrl,
    sasl: SaslSettings,
    secrets: SecretReader,
    /// The methods to try, in order.
    methods: Vec<Method>,
}

impl OauthClient {
    pub(super) fn new(settings: &Settings, url: HttpUrl) -> Result<Self, CredentialsError> {
        let http = HttpClient::new(settings)?;
        let secrets = SecretReader::new(settings);
        // Like any other missing secret, this fails the set-up.
        secrets.sasl()?;

        let sasl = settings.sasl.clone();
        let methods = match sasl.assertion_file {
            Some(_) => vec![Method::Assertion, Method::AssertionGrant],
            None => vec![Method::Basic, Method::Post, Method::UnescapedBasic],
        };
        Ok(Self { http, url, sasl, secrets, methods })
    }

    fn log_in(&mut self, secret: &[u8]) -> Result<Fetched<Credentials>, String> {
        let mut tried = Vec::new();
        let mut causes = Vec::new();
        for (index, &method) in self.methods.iter().enumerate() {
            let basic = self.basic(method, secret);
            if basic.is_some() && tried.contains(&basic) {
                continue;
            }

            let response = self.post(basic.as_ref(), &self.body(method, secret))?;
            if response.is_success() {
                self.methods.swap(0, index);
                return self.token(response);
            }

            let escaped = escape(secret);
            let secrets = [secret, escaped.expose(), basic.as_ref().map_or(&[], Secret::expose)];
            let cause = describe(&response, &secrets);
            // Descriptions often differ only in a trace ID.
            let code = error_code(&response);
            if !causes.iter().any(|(known, _)| *known == code) {
                causes.push((code, cause));
            }
            if !matches!(response.status, 400 | 401 | 403) {
                break;
            }
            tried.push(basic);
        }

        let causes = Vec::from_iter(causes.into_iter().map(|(_, cause)| cause));
        Err(causes.join(", and with another method "))
    }

    /// Returns the credentials for basic authentication, if `method` uses that.
    fn basic(&self, method: Method, secret: &[u8]) -> Option<Secret> {
        let id = self.sasl.username.as_ref()?.as_bytes();
        let pair = Zeroizing::new(match method {
            Method::Basic => [escape(id).expose(), b":", escape(secret).expose()].concat(),
            Method::UnescapedBasic => [id, b":", secret].concat(),
            Method::Post | Method::Assertion | Method::AssertionGrant => return None,
        });
        Some(Secret::new(Zeroizing::new(BASE64_STANDARD.encode(&*pair).into_bytes())))
    }

    fn body(&self, method: Method, secret: &[u8]) -> Secret {
        let grant = ("grant_type", &b"client_credentials"[..]);
        let mut fields = match method {
            Method::Basic | Method::UnescapedBasic => vec![grant],
            Method::Post => vec![grant, ("client_secret", secret)],
            Method::Assertion => {
                vec![grant, ("client_assertion_type", ASSERTION_TYPE), ("client_assertion", secret)]
            }
            Method::AssertionGrant => vec![("grant_type", ASSERTION_GRANT), ("assertion", secret)],
        };

        let is_basic = matches!(method, Method::Basic | Method::UnescapedBasic);
        for (name, value) in [
            ("client_id", self.sasl.username.as_ref().filter(|_| !is_basic)),
            ("scope", self.sasl.scope.as_ref()),
            ("audience", self.sasl.audience.as_ref()),
        ] {
            fields.extend(value.map(|value| (name, value.as_bytes())));
        }
        form(&fields)
    }

    fn post(&self, basic: Option<&Secret>, body: &Secret) -> Result<Response, String> {
        let authorization = basic.map(|it| Zeroizing::new([b"Basic ", it.expose()].concat()));
        let mut headers = vec![("Content-Type", FORM.as_bytes()), ("Accept", b"application/json")];
        headers.extend(authorization.as_ref().map(|value| ("Authorization", value.as_slice())));

        let body = body.expose();
        self.http.send(&Request { method: "POST", url: &self.url, headers: &headers, body })
    }

    /// Reads a successful response. No error quotes it, because it may hold a token.
    fn token(&self, response: Response) -> Result<Fetched<Credentials>, String> {
        let body = Zeroizing::new(response.body);
        let mut fields: Value = serde_json::from_slice(&body).unwrap_or_default();
        // Google's answer to an assertion may have only an ID token.
        let name = if fields["access_token"].is_string() { "access_token" } else { "id_token" };
        let Some(Value::String(token)) = fields.get_mut(name).map(Value::take) else {
            return Err("the response has no access_token; check the URL's path".to_owned());
        };
        let token = Secret::new(Zeroizing::new(token.into_bytes()));
        if token.expose().is_empty() || token.expose().iter().any(u8::is_ascii_control) {
            return Err("the token is empty or contains a control character".to_owned());
        }

        let lifetime = seconds(&fields["expires_in"])
            .or_else(|| jwt::lifetime(token.expose(), clock::wall_ms()))
            .unwrap_or(ASSUMED_LIFETIME);
        let value = Credentials::OauthBearer { token, extensions: self.sasl.extension_pairs() };
        Ok(Fetched { value, lifetime: Some(lifetime) })
    }
}

impl Source<Credentials> for OauthClient {
    fn fetch(&mut self) -> Result<Fetched<Credentials>, CredentialsError> {
        let secret = self.secrets.sasl()?;
        self.log_in(secret.value.as_ref().map_or(&[], Secret::expose)).map_err(|cause| {
            let cause = secret.explain(cause);
            CredentialsError::Issuer(format!("sasl.token_url {}: {cause}", self.url))
        })
    }

    fn name(&self) -> &'static str {
        "sasl.token_url"
    }
}

/// Reads a positive number of seconds, which some issuers send as a string.
fn seconds(value: &Value) -> Option<Duration> {
    let seconds = value.as_f64().or_else(|| value.as_str()?.trim().parse().ok())?;
    Duration::try_from_secs_f64(seconds).ok().filter(|time| !time.is_zero())
}

fn error_code(response: &Response) -> Option<Value> {
    let mut fields: Value = serde_json::from_slice(&response.body).ok()?;
    fields.get_mut("error").map(Value::take)
}

/// Describes an error response by the fields of RFC 6749, or by those of Okta and API gateways.
fn describe(response: &Response, secrets: &[&[u8]]) -> String {
    let fields: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    let mut text = format!("HTTP {}", response.status);
    for name in ["error", "error_description", "errorSummary", "message"] {
        if let Some(words) = fields[name].as_str() {
            text.extend([": ", words]);
        }
    }

    let advice = match (fields["error"].as_str(), response.status) {
        (Some("invalid_scope"), _) => "; check sasl.scope",
        (Some("invalid_client"), _) | (_, 401) => "; check sasl.username and its secret",
        (_, 300..=399) => "; redirects are not followed",
        (_, 404 | 405) => "; check the URL's path",
        _ => "",
    };
    quote(&text, secrets) + advice
}
