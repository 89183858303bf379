//! InitProducerId (22), versions 0-4: a producer id for idempotence, without transactions.

use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::{ApiKey, Reader, WireError, Writer};

const API: ApiKey = ApiKey::InitProducerId;

/// A request for a new producer ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request<'a> {
    /// The transactional ID, or `None` for a producer without transactions, which any broker can
    /// serve.
    pub transactional_id: Option<&'a str>,
    /// The transaction timeout in milliseconds. It is unused for a producer without transactions,
    /// for which Kafka's Java client sends `i32::MAX`.
    pub transaction_timeout_ms: i32,
}

impl<'a> Request<'a> {
    /// A request for a new producer ID without transactions.
    pub const IDEMPOTENT: Request<'static> =
        Request { transactional_id: None, transaction_timeout_ms: i32::MAX };

    /// Writes the body.
    pub fn encode(&self, version: i16, writer: &mut Writer<'_>) {
        writer.set_flexible(API.is_flexible(version));
        writer.nullable_string(self.transactional_id);
        writer.i32(self.transaction_timeout_ms);
        if version >= 3 {
            // No previous ID or epoch: we bump epochs locally.
            writer.i64(-1);
            writer.i16(-1);
        }
        writer.no_tags();
    }

    /// Reads the body.
    pub fn decode(version: i16, reader: &mut Reader<'a>) -> Result<Self, WireError> {
        reader.set_flexible(API.is_flexible(version));
        let request = Self {
            transactional_id: reader.nullable_string()?,
            transaction_timeout_ms: reader.i32()?,
        };
        if version >= 3 {
            let _producer_id = reader.i64()?;
            let _producer_epoch = reader.i16()?;
        }
        reader.skip_tags()?;
        reader.finish()?;
        Ok(request)
    }
}

/// An InitProducerId response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Response {
    /// How long the broker throttles the client for exceeding a quota, in ms.
    pub throttle_ms: i32,
    /// The error code, which is NONE if a producer ID was issued.
    pub error: ErrorCode,
    /// The new producer ID, or -1 after an error.
    pub producer_id: i64,
    /// The first epoch of the producer ID.
    pub producer_epoch: i16,
}

impl Response {
    /// Writes the body.
    pub fn encode(&self, version: i16, writer: &mut Writer<'_>) {
        writer.set_flexible(API.is_flexible(version));
        writer.i32(self.throttle_ms);
        writer.i16(self.error.number());
        writer.i64(self.producer_id);
        writer.i16(self.producer_epoch);
        writer.no_tags();
    }

    /// Reads the body.
    pub fn decode(version: i16, reader: &mut Reader<'_>) -> Result<Self, WireError> {
        reader.set_flexible(API.is_flexible(version));
        let response = Self {
            throttle_ms: reader.i32()?,
            error: reader.i16()?.into(),
            producer_id: reader.i64()?,
            producer_epoch: reader.i16()?,
        };
        reader.skip_tags()?;
        reader.finish()?;
        Ok(response)
    }
}
