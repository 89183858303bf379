//! Finds what verification needs in a document, under the names that the outputs write.
//!
//! Stores change the shape of a document. They nest a name at its dots, replace those by
//! underscores, put a value into an array, or wrap the fields in an object such as `_source`.

use std::borrow::Cow;
use std::fmt;

use logdrive::InstanceId;
use logdrive::internals::cli::accounting::parse_id;
use logdrive::internals::cli::time::parse_rfc3339;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

/// The names of each field, in the order of preference. A later one may be a user's attribute.
const ID_NAMES: [&str; 3] = ["_id", "log.record.uid", "id"];
const TIME_NAMES: [&str; 3] = ["_time", "@timestamp", "timestamp"];
const MESSAGE_NAMES: [&str; 4] = ["_msg", "message", "body", "line"];
/// How each of logdrive's own messages begins.
const OWN_MESSAGE_START: &str = "logdrive: ";

pub(crate) struct Document<'a> {
    /// The instance and the record number.
    pub id: Option<(InstanceId, u64)>,
    pub time_ms: Option<i64>,
    pub service: Cow<'a, str>,
    pub host: Cow<'a, str>,
    /// The Elasticsearch index.
    pub index: Option<Cow<'a, str>>,
    /// The message, if it may be a loss report or a marker.
    pub own_message: Option<Cow<'a, str>>,
}

impl<'a> Document<'a> {
    pub(crate) fn parse(json: &'a str) -> serde_json::Result<Self> {
        let top: Object<'a> = serde_json::from_str(json)?;
        let inner = top.members.iter().filter_map(|(_, value)| Object::of(value));
        let inner = Vec::from_iter(inner);
        let objects = || std::iter::once(&top).chain(&inner);
        let texts = |names: &'static [&'static str]| {
            objects().flat_map(move |object| names.iter().filter_map(|name| object.text(name)))
        };

        Ok(Self {
            id: texts(&ID_NAMES).find_map(|text| parse_id(&text)),
            time_ms: texts(&TIME_NAMES).find_map(|text| parse_time(&text)),
            service: texts(&["service.name"]).next().unwrap_or_default(),
            host: texts(&["host.name"]).next().unwrap_or_default(),
            index: top.text("_index"),
            own_message: texts(&MESSAGE_NAMES)
                .next()
                .filter(|it| it.starts_with(OWN_MESSAGE_START)),
        })
    }
}

/// ClickHouse prints no zone, and its recipe has UTC.
fn parse_time(text: &str) -> Option<i64> {
    let in_utc = || parse_rfc3339(format!("{text}Z").as_bytes());
    let nanos = parse_rfc3339(text.as_bytes()).or_else(in_utc)?;
    i64::try_from(nanos / 1_000_000).ok()
}

/// A JSON string, which is copied only if it has escapes.
#[derive(Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

/// A JSON object whose values are not parsed.
struct Object<'a> {
    members: Vec<(Text<'a>, &'a RawValue)>,
}

impl<'a> Object<'a> {
    fn of(value: &'a RawValue) -> Option<Self> {
        let json = Some(value.get()).filter(|json| json.starts_with('{'))?;
        serde_json::from_str(json).ok()
    }

    /// Returns the string that has the dotted `name`.
    fn text(&self, name: &str) -> Option<Cow<'a, str>> {
        self.members.iter().find_map(|(Text(key), value)| {
            let (start, rest) = name.split_at_checked(key.len())?;
            let is_same = |(wanted, found)| wanted == found || (wanted, found) == (b'.', b'_');
            if !start.bytes().zip(key.bytes()).all(is_same) {
                return None;
            }

            if rest.is_empty() {
                return text_of(value);
            }
            let rest = rest.strip_prefix('.')?;
            Self::of(value)?.text(rest)
        })
    }
}

fn text_of(value: &RawValue) -> Option<Cow<'_, str>> {
    let json = value.get();
    let Text(text) = if json.starts_with('[') {
        let [only] = serde_json::from_str(json).ok()?;
        only
    } else {
        serde_json::from_str(json).ok()?
    };
    Some(text)
}

impl<'de> Deserialize<'de> for Object<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(ObjectVisitor)
    }
}

struct ObjectVisitor;

impl<'de> Visitor<'de> for ObjectVisitor {
    type Value = Object<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut members = Vec::new();
        while let Some(member) = map.next_entry()? {
            members.push(member);
        }
        Ok(Object { members })
    }
}
