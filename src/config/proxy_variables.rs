//! Reads `HTTPS_PROXY` and `NO_PROXY`, for `proxy.url=environment`.
//!
//! Every connection through a proxy is a tunnel, so `HTTP_PROXY` plays no part.

use crate::config::error::ConfigError;
use crate::config::percent::decode;
use crate::outputs::sasl::Secret;
use crate::outputs::transport::host::parse_host;
use crate::outputs::transport::route::Route;

/// The value of `proxy.url` that selects the variables.
pub(super) const ENVIRONMENT: &str = "environment";

/// The proxy that `HTTPS_PROXY` and `NO_PROXY` select.
#[derive(Debug, Default, PartialEq)]
pub struct ProxyVariables {
    /// The proxy, and the hosts that are reached without it.
    pub route: Route,
    /// The `user:password` in the proxy's URL.
    pub login: Option<Secret>,
}

impl ProxyVariables {
    /// Reads the variables of this process.
    pub fn read() -> Result<Self, ConfigError> {
        let Some(url) = variable("HTTPS_PROXY") else { return Ok(Self::default()) };
        let exceptions = variable("NO_PROXY").unwrap_or_default();
        Self::parse(&url, &exceptions).ok_or_else(|| ConfigError::InvalidValue {
            option: "proxy.url",
            value: ENVIRONMENT.to_owned(),
            allowed: "HTTPS_PROXY in the form http://[USER:PASSWORD@]HOST:PORT".to_owned(),
        })
    }

    fn parse(url: &str, exceptions: &str) -> Option<Self> {
        let (scheme, rest) = url.trim().split_once("://").unwrap_or(("http", url.trim()));
        if !scheme.eq_ignore_ascii_case("http") {
            return None;
        }

        let (login, server) = rest.rsplit_once('@').unwrap_or(("", rest));
        let proxy = parse_host(server.trim_end_matches('/'), 80).ok()?;

        let colon = if login.contains(':') { "" } else { ":" };
        let pair = decode(login).unwrap_or_else(|_| login.to_owned()) + colon;
        let login = (!login.is_empty()).then(|| Secret::new(pair.into_bytes().into()));
        Some(Self { route: Route::new(Some(proxy), exceptions), login })
    }
}

/// As in curl, the name in lower case takes precedence.
fn variable(name: &str) -> Option<String> {
    let read = |name: &str| std::env::var(name).ok().filter(|value| !value.trim().is_empty());
    read(&name.to_ascii_lowercase()).or_else(|| read(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_may_have_a_login_and_lack_its_scheme() {
        for (url, login) in [
            ("http://proxy:3128/", None),
            ("proxy:3128", None),
            ("HTTP://me:a%40b@proxy:3128", Some("me:a@b")),
            ("me:a@b%@proxy:3128", Some("me:a@b%")),
            ("http://me@proxy:3128", Some("me:")),
        ] {
            let found = ProxyVariables::parse(url, "").unwrap();
            assert_eq!(found.route.proxy_for("h", 1), Some(("proxy", 3128)), "{url}");
            assert_eq!(found.login.as_ref().map(Secret::expose), login.map(str::as_bytes));
        }
        for url in ["https://proxy", "socks5://proxy:1080", "http://", "http://proxy/a.pac"] {
            assert_eq!(ProxyVariables::parse(url, ""), None, "{url}");
        }
    }
}
