//! FindCoordinator (10), versions 0-2, the server's direction only.
//!
//! librdkafka compresses with LZ4 only if the peer advertises this API.

use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::{Reader, WireError, Writer};

/// A FindCoordinator request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request<'a> {
    /// The ID of the consumer group or the transactional ID whose coordinator is requested.
    pub key: &'a str,
    /// The kind of `key`: 0 for a group, 1 for a transaction (since version 1).
    pub key_type: i8,
}

impl<'a> Request<'a> {
    /// Reads the body.
    pub fn decode(version: i16, reader: &mut Reader<'a>) -> Result<Self, WireError> {
        let request =
            Self { key: reader.string()?, key_type: if version >= 1 { reader.i8()? } else { 0 } };
        reader.finish()?;
        Ok(request)
    }
}

/// Writes the body of a FindCoordinator response that has `error` and names no coordinator.
pub fn encode_refusal(version: i16, error: ErrorCode, writer: &mut Writer<'_>) {
    encode_response(version, error, (-1, "", -1), writer);
}

/// Writes the body of a response.
pub(crate) fn encode_response(
    version: i16,
    error: ErrorCode,
    (node_id, host, port): (i32, &str, i32),
    writer: &mut Writer<'_>,
) {
    if version >= 1 {
        let throttle_ms = 0;
        writer.i32(throttle_ms);
    }
    writer.i16(error.number());
    if version >= 1 {
        let error_message = None;
        writer.nullable_string(error_message);
    }
    writer.i32(node_id);
    writer.string(host);
    writer.i32(port);
}
