//! The identity of a destination, which is stored in each slot, and the rule for which orphans a
//! client may deliver.
//!
//! The stored form is `scheme://place,place`. A place is a `host:port` from the URL, or a discovery
//! source that lists the servers. Stored text is untrusted.

use std::fmt;
use std::path::PathBuf;

use crate::config::percent;
use crate::config::target::is_place;
use crate::config::tenant_key::{KeyHash, TenantKey};
use crate::outputs::SCHEMES;
use crate::outputs::session::Routing;
use crate::outputs::transport::host::parse_host;
use crate::sys::fs::standard_stream::StandardStream;

/// The suffix of a scheme that uses TLS.
pub(super) const TLS_SUFFIX: &str = "+tls";
/// In a stored destination, separates a host or discovery source from the hash of the HTTP request
/// path, query and tenant.
const ROUTE: &str = "/route=";
/// The prefix with which a local destination (a file or standard stream) is stored in a slot.
///
/// It is for older logdrive versions that have no local outputs. They adopt any slot whose
/// destination they cannot parse. With this prefix they parse it as a discovery source, which never
/// matches their own.
const LOCAL: &str = "receivers://srv=";

/// The destination of a slot's records, in a form that can be stored and compared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Destination {
    pub(super) scheme: String,
    pub(super) places: Vec<String>,
    /// For `stdout://` and `stderr://`, identifies the file, pipe or terminal behind the stream
    /// (`StandardStream::label`). Empty for other outputs.
    pub(super) stream: String,
}

/// Decides which orphaned spools a client may adopt: those that were written for its own
/// destination, even if the list of hosts has changed since.
#[derive(Clone, Debug)]
pub struct Adopter {
    pub(super) own: Destination,
    /// The hosts and discovery sources that the destination used before, from
    /// `adoption.former_hosts`.
    pub(super) former: Vec<String>,
    pub(crate) key: Option<TenantKey>,
    /// The [ID](KeyHash::id) of the only key whose spools it adopts, whatever its own.
    pub(crate) chosen_key: Option<String>,
    pub(super) may_give_up_encryption: bool,
    pub(super) outlives_power_cuts: bool,
}

/// A URL that a slot stores, and that messages may show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredUrl {
    /// Printable ASCII without spaces.
    pub text: String,
    /// The options that were set, but are left out because they may hold a secret.
    pub withheld: Vec<&'static str>,
}

impl fmt::Display for StoredUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)?;
        self.withheld.iter().try_for_each(|option| write!(f, " {option}"))
    }
}

impl Destination {
    /// Returns the text that records this destination in the `destination` file of a slot.
    pub(crate) fn stored(&self) -> String {
        format!("{}{}{}", if self.is_local() { LOCAL } else { "" }, self.id(), self.stream)
    }

    /// Returns the text that identifies this destination to programs, as in JSON output. Unlike the
    /// URL that `Display` writes for people, it includes the route.
    pub fn id(&self) -> String {
        if self.is_local() {
            self.to_string()
        } else {
            format!("{}://{}", self.scheme, self.places.join(","))
        }
    }

    /// Returns the URL by which messages and `drain --from` name this destination. `stored_url` is
    /// a line of a [`StoredUrl`](crate::config::StoredUrl), which has no secrets. It is used if the
    /// destination has a route, whose hash would tell a user nothing.
    pub(crate) fn name(&self, stored_url: Option<&str>) -> String {
        let url = stored_url.and_then(|line| line.split(' ').next());
        let is_printable = |url: &&str| url.bytes().all(|byte| byte.is_ascii_graphic());
        match url.filter(is_printable) {
            Some(url) if self.route().is_some() => url.to_owned(),
            Some(_) | None => self.to_string(),
        }
    }

    /// Returns whether this is a file or a standard stream.
    pub fn is_local(&self) -> bool {
        matches!(self.scheme.as_str(), "file" | "stdout" | "stderr")
    }

    /// Returns whether the servers are logdrive's receivers, whose data `logdrive verify` reads.
    pub fn is_receivers(&self) -> bool {
        self.scheme.strip_suffix(TLS_SUFFIX).unwrap_or(&self.scheme) == "receivers"
    }

    /// Returns whether both have the same scheme, and share a host or discovery source. For
    /// `stdout://` and `stderr://`, this does not compare the file, pipe or terminal behind them.
    pub fn shares_url(&self, other: &Self) -> bool {
        self.scheme == other.scheme && self.places.iter().any(|it| other.places.contains(it))
    }

    /// Returns a URL that reaches this destination with default options, for a slot that stores
    /// none. Returns `None` if it has a discovery source or an HTTP request path.
    pub fn default_url(&self, topic: &str) -> Option<String> {
        if self.is_local() {
            return Some(self.to_string()).filter(|url| !url.contains('?'));
        }

        let has_only_hosts = self.places.iter().all(|place| parse_host(place, 1).is_ok());
        let is_valid = has_only_hosts && crate::primitives::names::is_topic(topic);
        is_valid.then(|| format!("{self}/{topic}"))
    }

    /// Parses a slot's `destination` file. Returns `None` if it is malformed.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let local_url = text.strip_prefix(LOCAL).and_then(|url| url.split_once("://"));
        match local_url {
            Some(("file", path)) => Self::local("file", format!("file={path}"), ""),
            Some((scheme @ ("stdout" | "stderr"), stream)) => {
                Self::local(scheme, format!("file=/dev/{scheme}"), stream)
            }
            Some(_) | None => Self::parse_servers(text),
        }
    }

    fn local(scheme: &str, place: String, stream: &str) -> Option<Self> {
        if !is_place(&place) {
            return None;
        }
        Some(Self { scheme: scheme.to_owned(), places: vec![place], stream: stream.to_owned() })
    }

    fn parse_servers(text: &str) -> Option<Self> {
        let (scheme, places) = text.split_once("://")?;
        let places: Vec<String> = places.split(',').map(str::to_owned).collect();

        let plain = scheme.strip_suffix(TLS_SUFFIX).unwrap_or(scheme);
        let is_known = SCHEMES.iter().any(|known| known.name == plain);
        if !is_known || !places.iter().all(|place| is_place(place)) {
            return None;
        }

        Some(Self { scheme: scheme.to_owned(), places, stream: String::new() })
    }

    /// Returns whether the output assigns records to partitions by their keys.
    pub(crate) fn partitions_by_key(&self) -> bool {
        let plain = self.scheme.strip_suffix(TLS_SUFFIX).unwrap_or(&self.scheme);
        SCHEMES.iter().any(|known| known.name == plain && known.routing == Routing::Partitions)
    }

    /// Returns whether its servers may be logdrive's receivers.
    pub(crate) fn may_take_ends(&self) -> bool {
        let plain = self.scheme.strip_suffix(TLS_SUFFIX).unwrap_or(&self.scheme);
        SCHEMES.iter().any(|known| known.name == plain && known.may_take_ends())
    }

    /// Returns the destination's hosts and discovery sources (such as `srv=NAME`), in the syntax of
    /// the `adoption.former_hosts` option.
    pub fn places(&self) -> &[String] {
        &self.places
    }

    /// Returns the hash of the HTTP request path, query and tenant, which select where a server
    /// stores the records. Returns `None` if they are the defaults.
    pub fn route(&self) -> Option<&str> {
        let (_, route) = split_route(self.places.first()?)?;
        Some(route)
    }

    /// Returns the path of a `file://` destination.
    fn file(&self) -> Option<String> {
        if self.scheme != "file" {
            return None;
        }

        let place = self.places.first()?;
        percent::decode(place.strip_prefix("file=")?).ok()
    }

    fn is_encrypted(&self) -> bool {
        self.scheme.ends_with(TLS_SUFFIX)
    }
}

/// Writes the URL of the servers or the file, without the topic and the route.
impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut hosts = Vec::new();
        let mut query = String::new();
        for place in &self.places {
            let place = split_route(place).map_or(place.as_str(), |(place, _)| place);
            match (self.scheme.as_str(), place.split_once('=')) {
                ("stdout" | "stderr", _) => {}
                ("file", Some((_, path))) => hosts.push(path),
                (_, Some(("file", path))) => {
                    query = format!("?discovery=file&discovery.file={path}")
                }
                (_, Some(("srv", name))) => {
                    hosts.push(name);
                    query = "?discovery=srv".to_owned();
                }
                (_, Some(("zookeeper", node))) => {
                    let (host, path) = node.split_at(node.find('/').unwrap_or(node.len()));
                    hosts.push(host);
                    query = format!("?discovery=zookeeper&discovery.path={path}");
                }
                _ => hosts.push(place),
            }
        }

        write!(f, "{}://{}{query}", self.scheme, hosts.join(","))
    }
}

impl Adopter {
    /// Describes another process by what its slot stores.
    pub(crate) fn of_slot(destination: &Destination, key: Option<KeyHash>) -> Self {
        Self {
            own: destination.clone(),
            former: Vec::new(),
            key: key.map(TenantKey::from),
            chosen_key: None,
            may_give_up_encryption: false,
            outlives_power_cuts: false,
        }
    }

    /// Returns whether `stored` is the hash of the client's key.
    pub(crate) fn has_key(&self, stored: KeyHash) -> bool {
        self.key.as_ref().is_some_and(|key| key.matches(stored))
    }

    /// Returns the client's own destination.
    pub fn destination(&self) -> &Destination {
        &self.own
    }

    /// Returns whether the client syncs its spool to survive power failures.
    pub(crate) fn outlives_power_cuts(&self) -> bool {
        self.outlives_power_cuts
    }

    /// Returns whether the client may adopt an orphaned spool whose destination is `left`.
    pub(crate) fn takes(&self, left: &Destination) -> bool {
        let own_stream = &self.own.stream;
        let is_own = self.own.shares_url(left)
            && (own_stream.is_empty() || StandardStream::may_adopt(own_stream, &left.stream));
        let has_former_host = left.places.iter().any(|place| self.former.contains(place));
        let is_redirected = has_former_host && !self.is_downgrade(left);

        is_own || is_redirected || self.former_file(left).is_some()
    }

    /// Returns the log file of `left` if it is that of an earlier run, whose path differs from this
    /// client's only in its numbers, such as a date or a process ID. Its records belong there.
    pub(crate) fn former_file(&self, left: &Destination) -> Option<PathBuf> {
        let own = self.own.file()?;
        let other = left.file()?;

        let is_redirected = left.places.iter().any(|place| self.former.contains(place));
        let is_former = own != other && without_numbers(&own) == without_numbers(&other);
        (is_former && !is_redirected).then(|| other.into())
    }

    /// Returns whether records logged for a TLS destination would be sent in plain text, without
    /// `adoption.insecure_cleartext` allowing it.
    pub fn is_downgrade(&self, left: &Destination) -> bool {
        left.is_encrypted() && !self.own.is_encrypted() && !self.may_give_up_encryption
    }
}

/// Replaces each sequence of digits with a single `0`.
fn without_numbers(text: &str) -> Vec<u8> {
    let zeroed = text.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte });
    let mut bytes = Vec::from_iter(zeroed);
    bytes.dedup_by(|next, previous| *next == b'0' && *previous == b'0');
    bytes
}

/// Appends `route`, the hash of the HTTP request path, query and tenant, to the host or discovery
/// source `place`.
///
/// The result starts with `srv=` for the sake of older logdrive versions, which adopt any slot
/// whose destination they cannot parse. They parse this as a discovery source that never matches
/// their own.
pub(super) fn routed(place: &str, route: Option<&str>) -> String {
    route.map_or(place.to_owned(), |route| format!("srv={place}{ROUTE}{route}"))
}

/// Reverses [`routed`]. Returns `None` if `place` has no route.
fn split_route(place: &str) -> Option<(&str, &str)> {
    place.strip_prefix("srv=")?.rsplit_once(ROUTE)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    fn adopter(url: &str) -> Adopter {
        Adopter::from(&Config::from_url(url).unwrap().settings().unwrap())
    }

    fn takes(own_url: &str, left_url: &str) -> bool {
        adopter(own_url).takes(adopter(left_url).destination())
    }

    #[test]
    fn destinations_round_trip_for_every_discovery_source() {
        let with_file = "discovery=file&discovery.file=/etc/a%2Cb%20c";
        let with_zookeeper = "discovery=zookeeper&discovery.path=/logs";
        let spellings = [
            ("kafka+tls://B1,[::1]:9/t", "kafka+tls://b1:9092,[::1]:9".to_owned()),
            (
                &format!("receivers://a/t?{with_file}"),
                "receivers://a:9092,file=/etc/a%2Cb%20c".into(),
            ),
            ("receivers://_l._tcp.x/t?discovery=srv", "receivers://srv=_l._tcp.x".into()),
            (
                &format!("receivers://z:1/t?{with_zookeeper}"),
                "receivers://zookeeper=z:1/logs".into(),
            ),
        ];
        for (url, spelling) in spellings {
            let Ok(settings) = Config::from_url(url).unwrap().settings() else {
                let lacks_zookeeper = url.contains("=zookeeper") && !cfg!(feature = "zookeeper");
                assert!(lacks_zookeeper, "{url}");
                continue;
            };
            let destination = Destination::from(&settings);
            assert_eq!(destination.stored(), spelling);
            assert_eq!(Destination::parse(&spelling), Some(destination));
        }
        for hostile in ["", "gopher://a:1", "receivers://", "receivers://a:1\u{1b}", "kafka://a b"]
        {
            assert_eq!(Destination::parse(hostile), None, "{hostile:?}");
        }
    }

    #[test]
    fn a_destination_is_shown_as_a_url_that_users_can_write() {
        let mut urls = vec![
            ("kafka+tls://a:1,[::1]:9/t", "kafka+tls://a:1,[::1]:9"),
            ("file:///a%20b/route=1", "file:///a%20b/route=1"),
            ("stderr://", "stderr://"),
            (
                "receivers://a:1/t?discovery=file&discovery.file=/list",
                "receivers://a:1?discovery=file&discovery.file=/list",
            ),
        ];
        if cfg!(feature = "srv") {
            urls.push(("kafka://_l._tcp.x/t?discovery=srv", "kafka://_l._tcp.x?discovery=srv"));
        }
        if cfg!(feature = "zookeeper") {
            urls.push((
                "receivers://y:1,z:1/t?discovery=zookeeper&discovery.path=/logs",
                "receivers://y:1,z:1?discovery=zookeeper&discovery.path=/logs",
            ));
        }
        if cfg!(feature = "http") {
            urls.push(("http://a:1,b:2/in/logs?table=t", "http://a:1,b:2"));
            urls.push((
                "http://a:1/t?x=1&discovery=file&discovery.file=/list",
                "http://a:1?discovery=file&discovery.file=/list",
            ));
        }
        for (url, expected) in urls {
            assert_eq!(adopter(url).destination().to_string(), expected);
        }
    }

    #[test]
    fn adoption_requires_the_same_scheme_and_a_common_host() {
        assert!(takes("receivers://b,c/x", "receivers://a,b/y"), "a list that has changed");
        assert!(!takes("receivers://a:1/x", "receivers://a:2/x"));
        assert!(!takes("kafka://a/x", "receivers://a/x"));
        assert!(!takes("receivers+tls://a/x", "receivers://a/x"));
        assert!(!takes("receivers://a/x", "receivers+tls://a/x"));
        let named = "discovery=file&discovery.file=/list";
        assert!(takes(&format!("receivers://b/x?{named}"), &format!("receivers://a/x?{named}")));
    }

    #[test]
    fn former_hosts_allow_adoption_except_from_tls_to_plain_text() {
        let former = "adoption.former_hosts=Old,older:1";
        assert!(takes(&format!("kafka://new/x?{former}"), "receivers://older:1/x"));
        assert!(takes(&format!("receivers+tls://new/x?{former}"), "receivers://old/x"));
        assert!(!takes(&format!("receivers://new/x?{former}"), "receivers+tls://old/x"));
        let bare = format!("receivers://new/x?{former}&adoption.insecure_cleartext=true");
        assert!(takes(&bare, "receivers+tls://old/x"));
        assert!(!takes(&bare, "receivers+tls://other/x"));
    }
}
