//! ApiVersions (18), versions 0-3: lists the APIs and versions that a peer supports.
//!
//! It is the first request on every connection. A peer that does not know the requested version
//! returns UNSUPPORTED_VERSION (35) in the layout of version 0.

use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::{ApiKey, Reader, WireError, Writer};

const API: ApiKey = ApiKey::ApiVersions;

/// An ApiVersions request. Its body is empty below version 3.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Request<'a> {
    /// The name of the client library (since version 3).
    pub software_name: &'a str,
    /// The version of the client library (since version 3).
    pub software_version: &'a str,
}

impl<'a> Request<'a> {
    /// Writes the body.
    pub fn encode(&self, version: i16, writer: &mut Writer<'_>) {
        writer.set_flexible(API.is_flexible(version));
        if version >= 3 {
            writer.string(self.software_name);
            writer.string(self.software_version);
            writer.no_tags();
        }
    }

    /// Reads the body.
    pub fn decode(version: i16, reader: &mut Reader<'a>) -> Result<Self, WireError> {
        reader.set_flexible(API.is_flexible(version));
        let mut request = Self::default();
        if version >= 3 {
            request.software_name = reader.string()?;
            request.software_version = reader.string()?;
            reader.skip_tags()?;
        }
        reader.finish()?;
        Ok(request)
    }
}

/// The range of versions that a peer supports for one API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApiRange {
    /// The numeric key of the API.
    pub api_key: i16,
    /// The lowest version. It is unreliable: Kafka 4 lists versions that it refuses (KAFKA-18659).
    pub version_min: i16,
    /// The highest supported version.
    pub version_max: i16,
}

/// An ApiVersions response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The error code. If it is UNSUPPORTED_VERSION, `apis` is empty or lists only the supported
    /// versions of the ApiVersions request.
    pub error: ErrorCode,
    /// The supported APIs.
    pub apis: Vec<ApiRange>,
    /// How long the broker throttles the client for exceeding a quota, in ms (since version 1).
    pub throttle_ms: i32,
}

impl Response {
    /// Writes the body. An UNSUPPORTED_VERSION response uses the layout of version 0.
    pub fn encode(&self, version: i16, writer: &mut Writer<'_>) {
        let version = self.layout(version);
        writer.set_flexible(API.is_flexible(version));
        writer.i16(self.error.number());
        writer.array(&self.apis, |writer, api| {
            writer.i16(api.api_key);
            writer.i16(api.version_min);
            writer.i16(api.version_max);
            writer.no_tags();
        });
        if version >= 1 {
            writer.i32(self.throttle_ms);
        }
        writer.no_tags();
    }

    /// Reads the body of the response to a request of `version`. Malformed data after
    /// UNSUPPORTED_VERSION is ignored, because some brokers and librdkafka's mock send that.
    pub fn decode(version: i16, reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let mut response = Self { error: reader.i16()?.into(), apis: Vec::new(), throttle_ms: 0 };
        match response.decode_rest(version, reader) {
            Err(_) if response.error == ErrorCode::UnsupportedVersion => {
                Ok(Self { apis: Vec::new(), throttle_ms: 0, ..response })
            }
            outcome => outcome.map(|()| response),
        }
    }

    fn decode_rest(&mut self, version: i16, reader: &mut Reader<'_>) -> Result<(), WireError> {
        let version = self.layout(version);
        reader.set_flexible(API.is_flexible(version));
        self.apis = reader.array(6, |reader| {
            let api = ApiRange {
                api_key: reader.i16()?,
                version_min: reader.i16()?,
                version_max: reader.i16()?,
            };
            reader.skip_tags()?;
            Ok(api)
        })?;
        if version >= 1 {
            self.throttle_ms = reader.i32()?;
        }
        reader.skip_tags()?;
        reader.finish()
    }

    fn layout(&self, version: i16) -> i16 {
        if self.error == ErrorCode::UnsupportedVersion { 0 } else { version }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What librdkafka 2.16's mock cluster answers to version 3.
    #[test]
    fn a_malformed_api_list_after_unsupported_version_is_ignored() {
        let bytes = [0, 35, 1, 0, 18, 0, 0, 0, 2, 0, 0, 0, 0];
        let response = Response::decode(3, &mut Reader::new(&bytes)).unwrap();
        assert_eq!(response.error, ErrorCode::UnsupportedVersion);
        assert!(response.apis.is_empty());
        let mut other = bytes;
        other[1] = 0;
        Response::decode(3, &mut Reader::new(&other)).unwrap_err();
    }
}
