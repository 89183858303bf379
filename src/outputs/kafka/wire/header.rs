//! API keys, and the headers of requests and responses.
//!
//! A request header has the same four fields in every version. The flexible header adds tagged
//! fields, but its client ID keeps the classic `int16` length. A response header is the correlation
//! ID, plus tagged fields if the body is flexible. ApiVersions is the exception: its response
//! header is classic in every version (KIP-511), because the client does not know the version yet.

use crate::outputs::kafka::wire::{Reader, WireError, Writer};

/// The Kafka APIs that the producer or the receiver uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(i16)]
pub enum ApiKey {
    /// Append record batches.
    Produce = 0,
    /// Read record batches.
    Fetch = 1,
    /// Look up the offsets of partitions.
    ListOffsets = 2,
    /// Describe brokers, topics, partitions and their leaders.
    Metadata = 3,
    /// Find the broker that coordinates a group.
    FindCoordinator = 10,
    /// Join a consumer group; the receiver refuses it.
    JoinGroup = 11,
    /// Choose a SASL mechanism.
    SaslHandshake = 17,
    /// List the supported APIs and versions.
    ApiVersions = 18,
    /// Obtain a producer ID for idempotence.
    InitProducerId = 22,
    /// One step of a SASL exchange.
    SaslAuthenticate = 36,
    /// logdrive's own: the ends of instances. The number is "ld", far from those of other vendors.
    Ends = 0x6c64,
    /// logdrive's own: what a verifier needs of a receiver besides its records.
    Evidence = 0x6c65,
}

impl ApiKey {
    /// Every key, in the order of its number.
    pub const ALL: [ApiKey; 12] = [
        ApiKey::Produce,
        ApiKey::Fetch,
        ApiKey::ListOffsets,
        ApiKey::Metadata,
        ApiKey::FindCoordinator,
        ApiKey::JoinGroup,
        ApiKey::SaslHandshake,
        ApiKey::ApiVersions,
        ApiKey::InitProducerId,
        ApiKey::SaslAuthenticate,
        ApiKey::Ends,
        ApiKey::Evidence,
    ];

    /// Returns the API's numeric key in Kafka's protocol.
    pub const fn number(self) -> i16 {
        self as i16
    }

    /// Returns the key with this number, if it is supported.
    pub fn from_number(number: i16) -> Option<Self> {
        Self::ALL.into_iter().find(|key| key.number() == number)
    }

    /// Whether `version` of this API has compact lengths and tagged fields.
    pub const fn is_flexible(self, version: i16) -> bool {
        match self {
            ApiKey::Produce | ApiKey::Metadata => version >= 9,
            ApiKey::Fetch => version >= 12,
            ApiKey::ListOffsets | ApiKey::JoinGroup => version >= 6,
            ApiKey::FindCoordinator | ApiKey::ApiVersions => version >= 3,
            ApiKey::InitProducerId | ApiKey::SaslAuthenticate => version >= 2,
            ApiKey::SaslHandshake | ApiKey::Ends | ApiKey::Evidence => false,
        }
    }
}

/// The header of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestHeader<'a> {
    /// The API's number. It is not an [`ApiKey`], since a client may send any value.
    pub api_key: i16,
    /// Version of the API.
    pub api_version: i16,
    /// An ID that the client chooses and the response echoes, so that the two can be matched.
    pub correlation_id: i32,
    /// Identifies the client in the broker's logs and quotas.
    pub client_id: Option<&'a str>,
}

impl<'a> RequestHeader<'a> {
    /// Reads a header and leaves the reader at the body. For an unknown API, the header's tagged
    /// fields are not skipped, since the body cannot be read anyway.
    pub fn decode(reader: &mut Reader<'a>) -> Result<Self, WireError> {
        let header = Self {
            api_key: reader.i16()?,
            api_version: reader.i16()?,
            correlation_id: reader.i32()?,
            client_id: reader.classic_nullable_string()?,
        };
        reader.set_flexible(header.is_flexible());
        reader.skip_tags()?;
        Ok(header)
    }

    /// Writes the header.
    pub fn encode(&self, writer: &mut Writer<'_>) {
        writer.i16(self.api_key);
        writer.i16(self.api_version);
        writer.i32(self.correlation_id);
        writer.classic_nullable_string(self.client_id);
        writer.set_flexible(self.is_flexible());
        writer.no_tags();
    }

    fn is_flexible(&self) -> bool {
        ApiKey::from_number(self.api_key).is_some_and(|key| key.is_flexible(self.api_version))
    }
}

/// Reads the correlation ID at the start of a response.
///
/// The client then looks up the matching request, and calls [`skip_response_tags`] with that
/// request's API and version to reach the body.
pub fn decode_correlation_id(reader: &mut Reader<'_>) -> Result<i32, WireError> {
    reader.i32()
}

/// Skips the rest of the header of a response to `version` of `api`.
pub fn skip_response_tags(
    reader: &mut Reader<'_>,
    api: ApiKey,
    version: i16,
) -> Result<(), WireError> {
    reader.set_flexible(response_header_is_flexible(api, version));
    reader.skip_tags()
}

/// Writes the header of a response to `version` of `api`.
pub fn encode_response_header(
    writer: &mut Writer<'_>,
    api: ApiKey,
    version: i16,
    correlation_id: i32,
) {
    writer.i32(correlation_id);
    writer.set_flexible(response_header_is_flexible(api, version));
    writer.no_tags();
}

fn response_header_is_flexible(api: ApiKey, version: i16) -> bool {
    api != ApiKey::ApiVersions && api.is_flexible(version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flexible_header_keeps_the_classic_client_id_and_adds_tags() {
        let header = RequestHeader {
            api_key: ApiKey::Produce.number(),
            api_version: 9,
            correlation_id: 7,
            client_id: Some("sdk"),
        };
        let mut out = Vec::new();
        let mut writer = Writer::frame(&mut out);
        header.encode(&mut writer);
        writer.finish(0).unwrap();
        assert_eq!(out[4..], *b"\x00\x00\x00\x09\x00\x00\x00\x07\x00\x03sdk\x00");
        let mut reader = Reader::new(&out[4..]);
        assert_eq!(RequestHeader::decode(&mut reader), Ok(header));
        assert_eq!(reader.finish(), Ok(()));
    }

    #[test]
    fn the_response_header_of_api_versions_is_always_classic() {
        let mut out = Vec::new();
        let mut writer = Writer::frame(&mut out);
        encode_response_header(&mut writer, ApiKey::ApiVersions, 3, 1);
        encode_response_header(&mut writer, ApiKey::Produce, 9, 2);
        writer.finish(0).unwrap();
        assert_eq!(out[4..], [0, 0, 0, 1, 0, 0, 0, 2, 0]);
    }
}
