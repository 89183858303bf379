//! What is known about the end of an instance, and its text in slots, requests and receivers.
//!
//! An *end* is an instance's final count of record numbers and of refused calls. Several processes
//! may state the end of one instance. [`End::merge`] gives the same kind and counts in any order,
//! so a repeated or outdated marker is harmless.
//!
//! ```text
//! CHECKSUM INSTANCE KIND RECORDS REFUSED NAME HOST [FIRST TIME RECEIVED [SERVERS]]
//! ```
//!
//! `CHECKSUM` covers what follows its space, in 8 hex digits. `KIND` is `open`, `cut`, `exact` or
//! `damaged`, and of several lines for an instance, the later kind in this list and the highest
//! counts apply. The instance has used the numbers below `RECORDS`. `REFUSED` is `-`, or
//! `REASON=TOTAL` items separated by commas. The next three fields are Unix milliseconds, or `-` if
//! unknown. `SERVERS` has [`server_hashes`] in hex, separated by commas. Further fields and invalid
//! lines are ignored.
//!
//! | [`EndKind`] | Stated by |
//! |---|---|
//! | `exact` | The close, once the rings are empty, or the recovery of those rings |
//! | `cut` | Recovery that finds no end and no rings of this boot, or moves the rings |
//! | `cut` | Recovery of a `logdrive run` whose rings say nothing about its pipes |
//! | `damaged` | Whoever finds the rings corrupt or truncated |
//! | `open` | A close, for a limited number of the other slots of its name that remain |
//! | `open` | A client of Kafka or a store for itself, since its batches carry no name |
//!
//! An `open` end with a `TIME` is a *watermark*: the running client had accepted `RECORDS` records
//! by then. Watermarks are neither merged nor saved, because the next one follows soon.
//!
//! An end whose `INSTANCE` begins with the bytes `pause:` is a *pause*: a sidecar may not have read
//! what was written from `FIRST` to `TIME`. It is stated as `cut`, and withdrawn as `exact`. While
//! no marker has a `TIME`, the sidecar is still away. A pause has no kind or field of its own,
//! because earlier receivers would not store those. If the ID begins with `pause:run:`, the pause
//! covers the kill of a `logdrive run`, whose pipes may have held lines.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use crate::primitives::checksum::crc32c;
use crate::primitives::ids::InstanceId;

/// The most ends that a process or a slot holds. Beyond it, the oldest stay unknown.
pub(crate) const UNTOLD_MAX: usize = 512;
/// The longest time between two watermarks of a client that keeps up with its records.
pub const WATERMARK_INTERVAL: Duration = Duration::from_secs(15);
/// In `watermarks.topic`, the record header with the client's log topics, separated by commas.
pub const TOPICS_HEADER: &[u8] = b"topics";
/// The size limit of the text.
pub(crate) const TEXT_BYTES_MAX: usize = 1024;
/// The size limit of the name and of the host.
const WORD_BYTES_MAX: usize = 255;
/// The most reasons for refusals, which later versions may add to.
const REASONS_MAX: usize = 16;
/// The most servers that an end names.
const SERVERS_MAX: usize = 8;
/// The hash of a discovery source, whose servers are unknown.
pub const DISCOVERED: u32 = 0;
/// The highest count that is accepted, so that sums cannot overflow.
const COUNT_MAX: u64 = 1 << 62;
/// The field of refusals if there are none, and of an unknown time.
const NONE: &str = "-";
/// The first bytes of the ID of a pause.
const PAUSE_PREFIX: &[u8] = b"pause:";
/// Those of a pause that covers the kill of a `logdrive run`.
const KILL_PREFIX: &[u8] = b"pause:run:";

/// How much is known. Of two markers, the later variant applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EndKind {
    /// The instance exists: it runs, or its slot waits on its host.
    Open,
    /// Recovery has not found its rings, so there may have been further records.
    Cut,
    /// Every accepted record has a number.
    Exact,
    /// Its rings were corrupt or truncated, which cost an unknown number of records.
    Damaged,
}

impl EndKind {
    const ALL: [Self; 4] = [Self::Open, Self::Cut, Self::Exact, Self::Damaged];

    fn name(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Cut => "cut",
            Self::Exact => "exact",
            Self::Damaged => "damaged",
        }
    }
}

/// A marker: an end-of-run marker, a watermark, or the notice of a pause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct End {
    /// The instance that this is about.
    pub instance: InstanceId,
    /// Whether the instance has ended, and how.
    pub kind: EndKind,
    /// The instance has used the record numbers below this one.
    pub records: u64,
    /// The number of refused log calls, by reason.
    pub refused: Vec<(String, u64)>,
    /// The client's `name`, or empty if it is unknown.
    pub name: String,
    /// The host name, or empty if it is unknown.
    pub host: String,
    /// The instance has accepted no record before this time, in Unix milliseconds.
    pub first_ms: Option<i64>,
    /// When the instance's own process took the counts.
    pub time_ms: Option<i64>,
    /// When a receiver stored the marker, by the receiver's clock.
    pub received_ms: Option<i64>,
    /// The [`server_hashes`] of the instance's `receivers://` URL, or empty if they are unknown.
    pub servers: Vec<u32>,
}

impl End {
    /// Creates an end without records. `origin` is a name, a space and a host.
    pub fn new(instance: InstanceId, kind: EndKind, origin: &str) -> Self {
        let (name, host) = origin.split_once(' ').unwrap_or((origin, ""));
        Self {
            instance,
            kind,
            records: 0,
            refused: Vec::new(),
            name: word(name),
            host: word(host),
            first_ms: None,
            time_ms: None,
            received_ms: None,
            servers: Vec::new(),
        }
    }

    /// Returns whether the instance was still running.
    pub fn is_watermark(&self) -> bool {
        self.kind == EndKind::Open && self.time_ms.is_some()
    }

    /// Turns a random ID into that of a pause.
    pub fn pause_id(mut random: InstanceId) -> InstanceId {
        random.0[..PAUSE_PREFIX.len()].copy_from_slice(PAUSE_PREFIX);
        random
    }

    /// Returns the pause that covers the kill of this end's `logdrive run`. Its ID follows from
    /// that of the run, so that a repeated recovery states the same pause.
    pub(crate) fn pause_for_kill(&self, from_ms: i64, until_ms: i64) -> Self {
        let mut instance = self.instance;
        instance.0[..KILL_PREFIX.len()].copy_from_slice(KILL_PREFIX);

        let pause = Self::new(instance, EndKind::Cut, &format!("{} {}", self.name, self.host));
        Self { first_ms: Some(from_ms), time_ms: Some(until_ms), ..pause }
    }

    /// Returns whether it is a result of `End::pause_for_kill`.
    #[cfg(feature = "receiver")]
    pub fn is_pause_for_kill(&self) -> bool {
        self.instance.0.starts_with(KILL_PREFIX)
    }

    /// Returns whether it states or withdraws a pause, and so belongs to no run.
    pub fn is_pause(&self) -> bool {
        self.instance.0.starts_with(PAUSE_PREFIX)
    }

    /// Raises the number of calls that were refused for `reason`.
    pub fn set_refused(&mut self, reason: &str, total: u64) {
        let total = total.min(COUNT_MAX);
        if let Some((_, known)) = self.refused.iter_mut().find(|(known, _)| known == reason) {
            *known = total.max(*known);
        } else if total > 0 && self.refused.len() < REASONS_MAX {
            self.refused.push((reason.to_owned(), total));
        }
    }

    /// Returns whether it says that records were logged, or may have been lost, or follows a
    /// watermark, after which a verifier waits for it.
    pub(crate) fn must_be_told(&self) -> bool {
        let follows_watermark = self.first_ms.is_some() && self.time_ms.is_some();
        self.records > 0
            || follows_watermark
            || self.is_pause()
            || !self.refused.is_empty()
            || matches!(self.kind, EndKind::Cut | EndKind::Damaged)
    }

    /// Adds another marker of the same instance.
    pub fn merge(&mut self, other: &Self) {
        // Only an exact end is sure to have the name and host of the instance's own process.
        if self.name.is_empty() || (other.kind == EndKind::Exact && !other.name.is_empty()) {
            self.name.clone_from(&other.name);
            self.host.clone_from(&other.host);
        }

        if self.servers.is_empty() {
            self.servers.clone_from(&other.servers);
        }

        self.kind = self.kind.max(other.kind);
        self.records = self.records.max(other.records);
        self.first_ms = self.first_ms.into_iter().chain(other.first_ms).min();
        self.time_ms = self.time_ms.max(other.time_ms);
        for (reason, total) in &other.refused {
            self.set_refused(reason, *total);
        }
    }

    /// Adds this end to `ends`, which has one per instance and at most [`UNTOLD_MAX`].
    pub(crate) fn add_to(&self, ends: &mut Vec<Self>) {
        if let Some(known) = ends.iter_mut().find(|known| known.instance == self.instance) {
            return known.merge(self);
        }

        if ends.len() >= UNTOLD_MAX {
            ends.remove(0);
        }
        ends.push(self.clone());
    }

    /// Parses the text. Extra fields at its end are accepted, since later versions may add them.
    pub fn parse(text: &str) -> Option<Self> {
        let is_plain = |byte: u8| byte == b' ' || byte.is_ascii_graphic();
        let (checksum, rest) = text.split_once(' ')?;
        if text.len() > TEXT_BYTES_MAX
            || !text.bytes().all(is_plain)
            || u32::from_str_radix(checksum, 16).ok()? != crc32c(rest.as_bytes())
        {
            return None;
        }

        let mut fields = rest.split(' ');
        let instance = InstanceId::parse(fields.next()?)?;
        let kind = fields.next()?;
        let kind = EndKind::ALL.into_iter().find(|known| known.name() == kind)?;
        let records = fields.next()?.parse().ok().filter(|count| *count <= COUNT_MAX)?;
        let refusals = fields.next()?;
        let name = word(fields.next()?);
        let host = word(fields.next()?);

        let mut next_time = || fields.next()?.parse().ok().filter(|time_ms| *time_ms >= 0);
        let first_ms = next_time();
        let time_ms = next_time();
        let received_ms = next_time();

        let hashes = fields.next().unwrap_or_default().split(',').take(SERVERS_MAX);
        let servers = hashes.filter_map(|hash| u32::from_str_radix(hash, 16).ok()).collect();

        let mut end = Self {
            instance,
            kind,
            records,
            refused: Vec::new(),
            name,
            host,
            first_ms,
            time_ms,
            received_ms,
            servers,
        };
        for refusal in refusals.split(',').filter(|refusal| *refusal != NONE) {
            let (reason, total) = refusal.split_once('=')?;
            end.set_refused(reason, total.parse().ok()?);
        }
        Some(end)
    }
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { instance, kind, records, refused, name, host, .. } = self;
        let refusals = refused.iter().map(|(reason, total)| format!("{reason}={total}"));
        let refusals = Vec::from_iter(refusals).join(",");
        let refusals = if refusals.is_empty() { NONE } else { &refusals };
        let kind = kind.name();
        let records = COUNT_MAX.min(*records);
        let mut text = format!("{instance} {kind} {records} {refusals} {name} {host}");

        let times = [self.first_ms, self.time_ms, self.received_ms];
        if times != [None; 3] || !self.servers.is_empty() {
            for time_ms in times {
                text.push(' ');
                text += &time_ms.map_or(NONE.to_owned(), |time_ms| time_ms.to_string());
            }
        }

        for (index, hash) in self.servers.iter().enumerate() {
            text += &format!("{}{hash:08x}", if index == 0 { ' ' } else { ',' });
        }

        write!(f, "{:08x} {text}", crc32c(text.as_bytes()))
    }
}

/// Returns a hash of each of the first `places`, the hosts or discovery sources of a destination.
///
/// With them, `verify` can tell whether a slot is meant for the receivers that it reads. Those do
/// not know by which addresses, relays and load balancers they are reached.
///
/// The upper half is the port. The lower half is a hash of the IP address, or 0 for a host name,
/// which may stand for any address.
pub fn server_hashes(places: &[String]) -> Vec<u32> {
    let hash = |place: &String| {
        let port = place.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
        let Some(port) = port else { return DISCOVERED };

        let address = place.parse::<SocketAddr>().ok().map(|it| it.ip().to_canonical());
        let address = address.map_or(0, |ip| (crc32c(ip.to_string().as_bytes()) as u16).max(1));
        u32::from(port) << 16 | u32::from(address)
    };
    places.iter().take(SERVERS_MAX).map(hash).collect()
}

/// Returns `text` as one field of visible ASCII characters.
fn word(text: &str) -> String {
    let visible = |character: char| if character.is_ascii_graphic() { character } else { '?' };
    text.chars().take(WORD_BYTES_MAX).map(visible).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const INSTANCE: InstanceId = InstanceId([0xab; 16]);

    fn end(kind: EndKind, records: u64) -> End {
        End { records, ..End::new(INSTANCE, kind, "shop web1") }
    }

    #[test]
    fn golden_text() {
        let mut end = end(EndKind::Exact, 1001);
        let text = format!("{INSTANCE} exact 1001 - shop web1");
        let checked = |text: &str| format!("{:08x} {text}", crc32c(text.as_bytes()));
        assert_eq!(end.to_string(), checked(&text));
        assert_eq!(End::parse(&checked(&format!("{text} later"))), Some(end.clone()));
        end.set_refused("ring_full", 7);
        end.set_refused("starting", 0);
        end.set_refused("invalid", 1);
        assert_eq!(end.to_string(), checked(&text.replace('-', "ring_full=7,invalid=1")));
        end.first_ms = Some(5);
        end.received_ms = Some(9);
        assert!(end.to_string().ends_with(" shop web1 5 - 9"));
        assert_eq!(End::parse(&end.to_string()), Some(end.clone()));
        end.servers = vec![0xab, u32::MAX];
        assert!(end.to_string().ends_with(" shop web1 5 - 9 000000ab,ffffffff"));
        assert_eq!(End::parse(&end.to_string()), Some(end));
    }

    #[test]
    fn damaged_text_is_no_end() {
        let text = end(EndKind::Exact, 1001).to_string();
        for at in 0..text.len() {
            assert_eq!(End::parse(&text[..at]), None);
            let mut corrupt = text.clone().into_bytes();
            corrupt[at] ^= 1;
            assert_eq!(End::parse(str::from_utf8(&corrupt).unwrap()), None);
        }
    }

    #[test]
    fn any_origin_stays_on_one_line() {
        for origin in ["", "shop", "shop ", "shop a b\n\x1bé", &"é ".repeat(2_000)] {
            let end = End::new(INSTANCE, EndKind::Open, origin);
            assert_eq!(End::parse(&end.to_string()), Some(end));
        }
    }

    #[test]
    fn an_exact_end_replaces_doubt_but_not_damage() {
        for (other, merged) in [
            (EndKind::Open, EndKind::Exact),
            (EndKind::Cut, EndKind::Exact),
            (EndKind::Damaged, EndKind::Damaged),
        ] {
            let (exact, other) = (end(EndKind::Exact, 9), end(other, 4));
            for pair in [[&exact, &other], [&other, &exact]] {
                let mut ends = Vec::new();
                pair[0].add_to(&mut ends);
                pair[1].add_to(&mut ends);
                assert_eq!(ends, [end(merged, 9)]);
            }
        }
    }

    #[test]
    fn a_list_forgets_its_oldest_ends() {
        let mut ends = Vec::new();
        for id in 0..=UNTOLD_MAX as u128 {
            End::new(InstanceId(id.to_be_bytes()), EndKind::Cut, "").add_to(&mut ends);
        }
        assert_eq!((ends.len(), ends[0].instance.0), (UNTOLD_MAX, 1_u128.to_be_bytes()));
    }
}
