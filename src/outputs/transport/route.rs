//! Decides which servers are reached through a proxy.
//!
//! Exceptions have the syntax of `NO_PROXY`, which the entry of the option `proxy.url` describes.

use std::net::IpAddr;

use crate::outputs::transport::host::parse_host;

/// A proxy, if there is one, and the servers that bypass it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Route {
    proxy: Option<(String, u16)>,
    exceptions: Vec<Exception>,
}

impl Route {
    /// Malformed `exceptions` are skipped, because other programs share the list.
    pub(crate) fn new(proxy: Option<(String, u16)>, exceptions: &str) -> Self {
        let entries = exceptions.split(|it: char| it == ',' || it.is_whitespace());
        Self { proxy, exceptions: entries.filter_map(Exception::parse).collect() }
    }

    pub(crate) fn has_proxy(&self) -> bool {
        self.proxy.is_some()
    }

    /// Returns the proxy's host and port, or `None` if the server is reached directly.
    pub fn proxy_for(&self, host: &str, port: u16) -> Option<(&str, u16)> {
        let (proxy_host, proxy_port) = self.proxy.as_ref()?;
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        let is_direct = self.exceptions.iter().any(|exception| exception.matches(&host, port));
        (!is_direct).then_some((proxy_host, *proxy_port))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Exception {
    All,
    Host { name: String, port: Option<u16> },
    Network { address: IpAddr, prefix_bits: u32 },
}

impl Exception {
    fn parse(text: &str) -> Option<Self> {
        if text == "*" {
            return Some(Self::All);
        }
        if let Some((address, bits)) = text.split_once('/') {
            let address = address.parse().ok()?;
            return Some(Self::Network { address, prefix_bits: bits.parse().ok()? });
        }
        if let Ok(address) = text.trim_matches(['[', ']']).parse::<IpAddr>() {
            return Some(Self::Host { name: address.to_string(), port: None });
        }

        let (name, port) = parse_host(text.trim_start_matches('*'), 1).ok()?;
        let port = text.contains(':').then_some(port);
        Some(Self::Host { name: name.trim_matches('.').to_owned(), port })
    }

    fn matches(&self, host: &str, server_port: u16) -> bool {
        match self {
            Self::All => true,
            Self::Host { name, port } => {
                let is_below = host.strip_suffix(name).is_some_and(|rest| rest.ends_with('.'));
                let is_named = host == name || (is_below && host.parse::<IpAddr>().is_err());
                is_named && port.is_none_or(|port| port == server_port)
            }
            Self::Network { address, prefix_bits } => {
                let common_bits = match (address, host.parse()) {
                    (IpAddr::V4(a), Ok(IpAddr::V4(b))) => {
                        (a.to_bits() ^ b.to_bits()).leading_zeros()
                    }
                    (IpAddr::V6(a), Ok(IpAddr::V6(b))) => {
                        (a.to_bits() ^ b.to_bits()).leading_zeros()
                    }
                    _ => return false,
                };
                common_bits >= *prefix_bits
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_match_names_subdomains_ports_and_networks() {
        for (exceptions, direct, proxied) in [
            ("a.test", "B.a.test.", "ba.test"),
            ("x, .A.test", "a.test", "a.test.b"),
            ("*.a.test,,<local>", "b.a.test", "test"),
            ("a.test:443 b.test:80", "a.test", "b.test"),
            ("10.0.0.0/9", "10.127.0.1", "10.128.0.1"),
            ("10.0.0.1,0.2", "10.0.0.1", "10.0.0.2"),
            ("fd00::/8,0.0.0.0/0", "fd12::1", "fe80::1"),
            ("0::1,[::2]:80", "::1", "::2"),
        ] {
            let route = Route::new(Some(("proxy".to_owned(), 1)), exceptions);
            assert_eq!(route.proxy_for(direct, 443), None, "{exceptions}");
            assert_eq!(route.proxy_for(proxied, 443), Some(("proxy", 1)), "{exceptions}");
        }
        assert_eq!(Route::new(Some(("proxy".to_owned(), 1)), "*").proxy_for("a", 1), None);
    }
}
