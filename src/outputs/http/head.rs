//! The head of a request: its target, `Host`, credentials and custom headers.

#[cfg(feature = "tls")]
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use zeroize::Zeroizing;

#[cfg(feature = "tls")]
use crate::outputs::aws;
#[cfg(feature = "tls")]
use crate::outputs::aws::refusal::Refusal;
#[cfg(feature = "tls")]
use crate::outputs::aws::request::{RequestSigner, unambiguous};
use crate::outputs::http::status::Reply;
use crate::outputs::request::{HttpOptions, is_loopback};
use crate::outputs::sasl::{Credentials, Secret, joined};
use crate::outputs::session::{Answer, Broken, ConnectionInfo};
use crate::record::redact::without_credentials;

/// Takes the body of a request as it is sent, and returns the header lines that sign it, if any.
pub(crate) type Sign = Box<dyn FnOnce(&[u8]) -> String + Send>;

/// The parts of a request head that are constant until the credentials change.
pub struct Head {
    pub(super) options: HttpOptions,
    /// Header lines, each ending in CRLF.
    lines: Zeroizing<Vec<u8>>,
    has_content_type: bool,
    /// Whether requests may use gzip.
    pub may_compress: bool,
    /// The secrets to redact from server messages.
    secrets: Vec<Secret>,
    #[cfg(feature = "tls")]
    signer: Option<Arc<RequestSigner>>,
    #[cfg(feature = "tls")]
    is_cloudwatch: bool,
}

impl Head {
    /// Builds the constant headers of a connection. `token_kind` is the authentication scheme for a
    /// token, such as `Bearer`.
    pub fn new(
        options: &HttpOptions,
        token_kind: &str,
        info: &ConnectionInfo<'_>,
    ) -> Result<Self, Broken> {
        let token_kind = if options.has_oauth_token { "Bearer" } else { token_kind };
        let custom = info.headers;
        let is_custom = |name: &str| custom.iter().any(|it| it.name.eq_ignore_ascii_case(name));

        let mut secrets = options.secrets.clone();
        secrets.extend(custom.iter().flat_map(|header| header.secrets.iter().cloned()));
        let authorization = info
            .credentials
            .map(|credentials| authorization(token_kind, credentials, &mut secrets))
            .transpose()?
            .flatten();

        let host = host(info.host, info.port, options.is_tls);
        let headers: Vec<(&str, &[u8])> = [
            ("Host", host.as_bytes()),
            ("User-Agent", b"logdrive"),
            ("Accept-Encoding", b"identity"),
        ]
        .into_iter()
        .chain(authorization.as_ref().map(|(name, value)| (*name, value.expose())))
        .filter(|(name, _)| !is_custom(name))
        .chain(custom.iter().map(|header| (header.name.as_str(), header.value.expose())))
        .collect();

        let pieces =
            headers.iter().flat_map(|(name, value)| [name.as_bytes(), b": ", value, b"\r\n"]);
        Ok(Self {
            options: options.clone(),
            lines: joined(&Vec::from_iter(pieces)),
            has_content_type: is_custom("Content-Type"),
            may_compress: !(options.is_plain_on_loopback && is_loopback(info.host)),
            secrets,
            #[cfg(feature = "tls")]
            signer: match info.credentials.map(Arc::as_ref) {
                Some(Credentials::Aws(signer)) => {
                    Some(Arc::new(RequestSigner::new(signer, info.host, &headers)))
                }
                _ => None,
            },
            #[cfg(feature = "tls")]
            is_cloudwatch: is_custom("x-aws-log-group")
                || is_custom("x-aws-log-stream")
                || aws::host::service(info.host) == Some("logs"),
        })
    }

    /// Returns the path and query for the request line, starting from the output's `default` path
    /// and query. A user-configured path replaces the default path. User-configured query
    /// parameters are added to the default ones.
    pub fn target(&self, default: &str) -> String {
        let (path, query) = default.split_once('?').unwrap_or((default, ""));
        let path = self.options.path.as_deref().unwrap_or(path);
        // The protocol's parameters come last, where they override a repeated one.
        let target = match (self.options.query.as_str(), query) {
            ("", "") => path.to_owned(),
            ("", query) | (query, "") => format!("{path}?{query}"),
            (custom, query) => format!("{path}?{custom}&{query}"),
        };
        #[cfg(feature = "tls")]
        if self.signer.is_some() {
            return unambiguous(&target);
        }
        target
    }

    /// Returns the request line and headers of a POST, except those that give the body's length and
    /// encoding. The result may hold credentials, so the caller must zeroize it.
    pub fn post(&self, target: &str, content_type: &str) -> Vec<u8> {
        self.request("POST", target, content_type)
    }

    /// Like [`Head::post`], for any method.
    pub fn request(&self, method: &str, target: &str, content_type: &str) -> Vec<u8> {
        let start = format!("{method} {target} HTTP/1.1\r\n");
        let content_type = if self.has_content_type {
            String::new()
        } else {
            format!("Content-Type: {content_type}\r\n")
        };
        std::mem::take(&mut *joined(&[start.as_bytes(), &self.lines, content_type.as_bytes()]))
    }

    /// Returns the function that signs a request once its body is known.
    #[cfg_attr(not(feature = "tls"), expect(unused_variables))]
    pub fn signing(&self, method: &'static str, target: &str) -> Sign {
        #[cfg(feature = "tls")]
        if let Some(signer) = self.signer.clone() {
            let target = target.to_owned();
            return Box::new(move |body| signer.sign(method, &target, body));
        }
        Box::new(|_| String::new())
    }

    /// Returns the outcome of each batch if AWS has refused a request whatever its records are.
    #[cfg_attr(not(feature = "tls"), expect(unused_variables))]
    pub fn refusal(&self, reply: &Reply<'_>) -> Option<Vec<Answer>> {
        #[cfg(feature = "tls")]
        if let Some(refusal) = self.aws_refusal(reply) {
            return Some(refusal.answers(reply));
        }
        None
    }

    #[cfg(feature = "tls")]
    fn aws_refusal(&self, reply: &Reply<'_>) -> Option<Refusal> {
        match &self.signer {
            Some(signer) => Refusal::of_response(reply.response, signer.now_ms()),
            None => Refusal::of_unsigned(reply.response, self.is_cloudwatch),
        }
    }

    /// Removes this connection's secrets from a server's text, which may quote the request.
    pub fn redact(&self, text: &str) -> String {
        without_credentials(text, &Vec::from_iter(self.secrets.iter().map(Secret::expose)))
    }
}

/// Returns the value of the `Host` header. The default port is omitted, because some routers
/// compare the value literally.
fn host(name: &str, port: u16, is_tls: bool) -> String {
    let name = if name.contains(':') { format!("[{name}]") } else { name.to_owned() };
    match (is_tls, port) {
        (false, 80) | (true, 443) => name,
        _ => format!("{name}:{port}"),
    }
}

/// Returns the header that carries `credentials`, and adds its confidential parts to `secrets`.
fn authorization(
    token_kind: &str,
    credentials: &Credentials,
    secrets: &mut Vec<Secret>,
) -> Result<Option<(&'static str, Secret)>, Broken> {
    let (kind, proof) = match credentials {
        Credentials::Plain { username, password } => {
            secrets.push(password.clone());
            let pair = joined(&[username.as_bytes(), b":", password.expose()]);
            ("Basic", Secret::new(Zeroizing::new(STANDARD.encode(&*pair).into_bytes())))
        }
        Credentials::OauthBearer { token, .. } => (token_kind, token.clone()),
        Credentials::Gssapi(_) => {
            return Err(Broken("HTTP outputs do not support GSSAPI".to_owned()));
        }
        #[cfg(feature = "tls")]
        Credentials::Aws(signer) => {
            secrets.extend(signer.keys.token.clone());
            return Ok(signer.keys.token.clone().map(|token| ("X-Amz-Security-Token", token)));
        }
        #[cfg(feature = "tls")]
        Credentials::Scram { .. } => {
            let text = "HTTP outputs do not support SCRAM: use sasl.mechanism=plain, or oauthbearer \
                 with a token";
            return Err(Broken(text.to_owned()));
        }
    };

    if proof.expose().iter().any(u8::is_ascii_control) {
        return Err(Broken("the token contains a control character".to_owned()));
    }
    let value = joined(&[kind.as_bytes(), b" ", proof.expose()]);
    secrets.push(proof);
    Ok(Some(("Authorization", Secret::new(value))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_omits_only_the_default_port() {
        assert_eq!(host("a", 80, false), "a");
        assert_eq!(host("::1", 443, true), "[::1]");
        assert_eq!(host("a", 443, false), "a:443");
        assert_eq!(host("::1", 80, true), "[::1]:80");
    }
}
