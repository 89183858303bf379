//! The synthetic record with which a paused queue tests an OTLP server that has rejected a request.
//!
//! Status 400 can mean invalid records or a wrong configuration. A record of the backlog cannot
//! tell them apart: it may be invalid too, and a much newer one would make the others late for a
//! store with a time window. This record is valid, has the current time, and an instance ID that
//! gives it a stream of its own. It has no ID, because no run has logged it.

use crate::batch::merge::MergedBatch;
use crate::batch::{Builder, Compressor, Record};
use crate::config::Settings;
use crate::outputs::transport::host;
use crate::pipeline::sender::payload::Payload;
use crate::primitives::names::{HOST_NAME, RESOURCE_NAME, SERVICE_NAME, SEVERITY_HEADER};
use crate::record::stored;
use crate::record::value::{FieldsBuf, Value};

/// The instance ID, and the service if the client has none.
const NAME: &str = "logdrive_probe";
const TEXT: &str = "logdrive: testing whether the store accepts records after a rejection";

/// Returns a batch with the record. It has the client's service, attributes and codec, since a
/// server may reject every request for one of those. Returns `None` if the codec is out of memory.
pub(crate) fn payload(settings: &Settings, timestamp_ms: i64) -> Option<Payload> {
    let host = host::own_name();
    let attributes = std::iter::once(("service.instance.id", NAME))
        .chain(settings.batch.common_attributes())
        .chain([(SERVICE_NAME, NAME)])
        .chain(host.as_deref().map(|host| (HOST_NAME, host)));
    let mut resource = FieldsBuf::unbounded();
    for (name, value) in attributes {
        if resource.fields().get(name).is_none() {
            resource.push(name, Value::String(value.as_bytes()));
        }
    }

    let mut strings = FieldsBuf::unbounded();
    strings.push(SEVERITY_HEADER, Value::String(b"INFO"));
    stored::encode(&mut strings, RESOURCE_NAME, resource.fields());
    let headers = strings.fields().pairs().map(|(name, text)| (name, Some(text)));

    let mut builder = Builder::default();
    builder.push_as_is(&Record { timestamp_ms, key: None, value: Some(TEXT.as_bytes()), headers });

    let raw_bytes = builder.raw_bytes();
    let mut compressor = Compressor::new(settings.batch.codec, None).ok()?;
    let mut body = Vec::new();
    let sealed = builder.seal_as_is(&mut compressor, &mut body).ok()?;
    Some(Payload::Built(MergedBatch { sealed, body, raw_bytes }))
}
