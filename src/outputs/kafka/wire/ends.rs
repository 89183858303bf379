//! Ends (27748): logdrive's own request, which tells a receiver the ends of instances.
//!
//! A client sends it only to a server that lists it in ApiVersions, so neither a Kafka broker nor
//! an older receiver ever gets it. The request is an array of strings, each the text of an
//! `primitives::end::End`. The response is an error code.

use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::{Reader, WireError, Writer};

/// Version 1 has the same layout as version 0, but may carry watermarks. A receiver of version 0
/// would delete final ends to make room for them.
pub(crate) const WATERMARKS_VERSION: i16 = 1;

/// An Ends request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request<'a> {
    /// The text of each end.
    pub ends: Vec<&'a str>,
}

impl<'a> Request<'a> {
    /// Reads the body.
    pub fn decode(reader: &mut Reader<'a>) -> Result<Self, WireError> {
        let request = Self { ends: reader.array(2, Reader::string)? };
        reader.finish()?;
        Ok(request)
    }

    /// Writes the body.
    pub fn encode(&self, writer: &mut Writer<'_>) {
        writer.array(&self.ends, |writer, end| writer.string(end));
    }
}

/// Writes the body of the response.
#[cfg(feature = "receiver")]
pub(crate) fn encode_response(error: ErrorCode, writer: &mut Writer<'_>) {
    writer.i16(error.number());
}

/// Reads the body of the response.
pub(crate) fn decode_response(reader: &mut Reader<'_>) -> Result<ErrorCode, WireError> {
    let error = reader.i16()?.into();
    reader.finish()?;
    Ok(error)
}
