//! The JSON output format of `logdrive cat`.

use std::borrow::Cow;
use std::io::{self, Write};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use logdrive::internals::cli::batch::{IDENTITY_NAME, ORIGIN_NAME, Origin, RecordView};
use logdrive::internals::cli::record::json::UniqueNames;
use logdrive::internals::cli::record::names::{
    ADDED_END_NAME, RESOURCE_NAME, STYLE_HEADER, TYPES_HEADER,
};
use logdrive::internals::cli::segments::survey;
use logdrive::internals::cli::segments::survey::Owner;
use serde::Serialize;

use crate::inspect::records::CataloguedRecord;
use crate::shared::json;

/// The record header that holds the severity name.
pub(crate) const SEVERITY_NAME: &[u8] = b"severity";

#[derive(Serialize)]
struct Record<'a> {
    topic: &'a str,
    partition: u32,
    offset: i64,
    timestamp: i64,
    #[serde(flatten)]
    identity: Option<RecordIdentity>,
    #[serde(skip_serializing_if = "Option::is_none")]
    host: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<Cow<'a, str>>,
    key: Option<Bytes<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    severity: Option<Option<Bytes<'a>>>,
    #[serde(serialize_with = "json::object")]
    attributes: Vec<Attribute<'a>>,
    #[serde(flatten)]
    value: Value<'a>,
}

type Attribute<'a> = (Cow<'a, str>, Option<Bytes<'a>>);

/// The instance ID and record number that identify a record and, for a loss report, the records
/// that it declares lost. Records of other Kafka producers have no such identity.
#[derive(Serialize)]
struct RecordIdentity {
    instance: String,
    record: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    loss: Option<Loss>,
    /// For a loss report with several ranges of lost records, the ranges other than `loss`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    more_losses: Vec<Loss>,
}

#[derive(Serialize)]
struct Loss {
    first_record: u64,
    count: u64,
    cause: u32,
}

impl From<survey::Loss> for Loss {
    fn from(survey::Loss { first_record, count, cause, .. }: survey::Loss) -> Self {
        Self { first_record, count, cause }
    }
}

#[derive(Serialize)]
enum Value<'a> {
    #[serde(rename = "value")]
    Text(Option<Bytes<'a>>),
    #[serde(rename = "value_base64")]
    Binary(String),
}

/// Bytes in JSON: a string if they are valid UTF-8, and otherwise `{"base64": "..."}`.
#[derive(Serialize)]
#[serde(untagged)]
enum Bytes<'a> {
    Text(&'a str),
    Binary { base64: String },
}

impl<'a> Bytes<'a> {
    fn new(bytes: &'a [u8]) -> Self {
        match str::from_utf8(bytes) {
            Ok(text) => Self::Text(text),
            Err(_) => Self::Binary { base64: BASE64_STANDARD.encode(bytes) },
        }
    }
}

/// Writes the object and a newline.
pub(crate) fn write(
    out: impl Write,
    found: &CataloguedRecord<'_>,
    origin: Option<Origin<'_>>,
) -> io::Result<()> {
    let CataloguedRecord { file, entry, number, offset, view } = found;
    let identity = match entry.owner {
        Owner::Ours { instance, first_record } => Some(RecordIdentity {
            instance: instance.to_string(),
            record: first_record.saturating_add((*number).into()),
            loss: survey::loss(view, instance).map(Loss::from),
            more_losses: survey::losses(view, instance)
                .into_iter()
                .skip(1)
                .map(Loss::from)
                .collect(),
        }),
        Owner::Foreign => None,
    };

    let severity = view.headers().find(|(name, _)| *name == SEVERITY_NAME);
    let record = Record {
        topic: &file.partition.topic,
        partition: file.partition.partition,
        offset: *offset,
        timestamp: view.timestamp_ms,
        identity,
        host: origin.map(|origin| String::from_utf8_lossy(origin.host())),
        name: origin.map(|origin| String::from_utf8_lossy(origin.name())),
        key: view.key.map(Bytes::new),
        severity: severity.map(|(_, value)| value.map(Bytes::new)),
        attributes: attributes(view),
        value: match view.value.map(Bytes::new) {
            Some(Bytes::Binary { base64 }) => Value::Binary(base64),
            text => Value::Text(text),
        },
    };
    json::write_line(out, &record)
}

fn attributes<'a>(record: &RecordView<'a>) -> Vec<Attribute<'a>> {
    // Only the first header of this name is logdrive's. An application attribute may share the
    // name.
    let severity = record.headers().position(|(name, _)| name == SEVERITY_NAME);
    let headers = record.headers().enumerate().filter(|(place, _)| Some(*place) != severity);
    let special = [
        IDENTITY_NAME,
        ORIGIN_NAME,
        survey::LOSS_NAME,
        TYPES_HEADER.as_bytes(),
        RESOURCE_NAME.as_bytes(),
        ADDED_END_NAME.as_bytes(),
        STYLE_HEADER,
    ];
    let attributes = headers.map(|(_, it)| it).filter(|(name, _)| !special.contains(name));

    let mut names = UniqueNames::default();
    let mut unique = Vec::new();
    for (name, value) in attributes {
        let mut name = String::from_utf8_lossy(name);
        if let Some(number) = names.number(name.as_bytes()) {
            name = format!("{name}_{number}").into();
        }
        unique.push((name, value.map(Bytes::new)));
    }
    unique
}
