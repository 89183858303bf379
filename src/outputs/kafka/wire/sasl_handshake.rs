//! SaslHandshake (17), versions 0-1, in both directions: choose a mechanism.

use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::{Reader, WireError, Writer};

/// A SaslHandshake request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request<'a> {
    /// The mechanism, such as `PLAIN` or `SCRAM-SHA-512`.
    pub mechanism: &'a str,
}

impl<'a> Request<'a> {
    /// Reads the body of a SaslHandshake request. API versions 0 and 1 have the same layout.
    pub fn decode(reader: &mut Reader<'a>) -> Result<Self, WireError> {
        let request = Self { mechanism: reader.string()? };
        reader.finish()?;
        Ok(request)
    }

    /// Writes the body of a SaslHandshake request. API versions 0 and 1 have the same layout.
    pub fn encode(&self, writer: &mut Writer<'_>) {
        writer.string(self.mechanism);
    }
}

/// A SaslHandshake response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response<'a> {
    /// The error code, which is UNSUPPORTED_SASL_MECHANISM if the broker lacks the requested
    /// mechanism.
    pub error: ErrorCode,
    /// The mechanisms that the broker supports.
    pub mechanisms: Vec<&'a str>,
}

impl<'a> Response<'a> {
    /// Writes the body of a SaslHandshake response. API versions 0 and 1 have the same layout.
    pub fn encode(&self, writer: &mut Writer<'_>) {
        writer.i16(self.error.number());
        writer.array(&self.mechanisms, |writer, mechanism| writer.string(mechanism));
    }

    /// Reads the body of a SaslHandshake response. API versions 0 and 1 have the same layout.
    pub fn decode(reader: &mut Reader<'a>) -> Result<Self, WireError> {
        let response =
            Self { error: reader.i16()?.into(), mechanisms: reader.array(2, Reader::string)? };
        reader.finish()?;
        Ok(response)
    }
}
