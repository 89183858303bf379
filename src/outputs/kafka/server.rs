//! Decodes the requests that our receiver supports.
//!
//! It advertises no flexible versions. FindCoordinator is included because librdkafka does not
//! compress batches without it.

use thiserror::Error;

use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::api_versions::ApiRange;
use crate::outputs::kafka::wire::{
    ApiKey, Reader, RequestHeader, WireError, api_versions, ends, evidence, fetch,
    find_coordinator, init_producer_id, list_offsets, metadata, produce, sasl_authenticate,
    sasl_handshake,
};

/// The API versions that the receiver advertises and accepts.
pub const SUPPORTED: [ApiRange; 8] = [
    range(ApiKey::Produce, 3, 8),
    range(ApiKey::Fetch, 4, 11),
    range(ApiKey::ListOffsets, 1, 5),
    range(ApiKey::Metadata, 0, 8),
    range(ApiKey::FindCoordinator, 0, 2),
    range(ApiKey::JoinGroup, 0, 5),
    range(ApiKey::ApiVersions, 0, 2),
    range(ApiKey::InitProducerId, 0, 1),
];

/// The additional APIs that the receiver advertises if clients must authenticate.
pub(crate) const SASL: [ApiRange; 2] =
    [range(ApiKey::SaslHandshake, 0, 1), range(ApiKey::SaslAuthenticate, 0, 1)];

/// The additional API that the receiver advertises if it takes the ends of instances.
pub(crate) const ENDS: ApiRange = range(ApiKey::Ends, 0, 1);

/// The additional API that the receiver advertises unless it is a relay.
pub(crate) const EVIDENCE: ApiRange = range(ApiKey::Evidence, 0, 0);

/// A request that a client sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request<'a> {
    /// Asks for the supported APIs. Respond with [`api_versions_response`].
    ApiVersions,
    /// An ApiVersions request in a newer version than the receiver supports, which is how current
    /// clients start. Respond with [`api_versions_unsupported`]; the client then retries with a
    /// supported version.
    ApiVersionsUnsupported,
    /// Asks for brokers, topics and partitions.
    Metadata(metadata::Request<'a>),
    /// Asks for a producer ID.
    InitProducerId(init_producer_id::Request<'a>),
    /// Asks to append record batches.
    Produce(produce::Request<'a>),
    /// Selects a SASL mechanism.
    SaslHandshake(sasl_handshake::Request<'a>),
    /// One step of the SASL exchange.
    SaslAuthenticate(sasl_authenticate::Request<'a>),
    /// A consumer wants to join a group. The body is not read.
    JoinGroup,
    /// Asks which broker coordinates a group or transaction.
    FindCoordinator(find_coordinator::Request<'a>),
    /// Asks to read record batches.
    Fetch(fetch::Request<'a>),
    /// Asks for the offsets of partitions at given times.
    ListOffsets(list_offsets::Request<'a>),
    /// Tells the ends of instances.
    Ends(ends::Request<'a>),
    /// Asks for what a verifier needs besides the records.
    Evidence(evidence::Request),
}

/// Why a request could not be decoded. The connection must be closed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RequestError {
    /// The request is malformed.
    #[error("malformed request: {0}")]
    Malformed(#[from] WireError),
    /// The request's API or version is not supported.
    #[error("api {api_key} version {api_version} is not supported")]
    Unsupported {
        /// The numeric key of the requested API.
        api_key: i16,
        /// The requested version of the API.
        api_version: i16,
    },
}

impl<'a> Request<'a> {
    /// Decodes one Kafka request from `frame`, which excludes the size prefix. The result borrows
    /// from `frame`. [`SASL`] requests are always decoded, and the caller decides whether to allow
    /// them.
    pub fn decode(frame: &'a [u8]) -> Result<(RequestHeader<'a>, Self), RequestError> {
        let mut reader = Reader::new(frame);
        let header = RequestHeader::decode(&mut reader)?;
        let version = header.api_version;
        let unsupported =
            RequestError::Unsupported { api_key: header.api_key, api_version: header.api_version };

        let mut known = SUPPORTED.iter().chain(&SASL).chain([&ENDS, &EVIDENCE]);
        let Some(range) = known.find(|range| range.api_key == header.api_key) else {
            return Err(unsupported);
        };

        let key = ApiKey::from_number(range.api_key);
        if key == Some(ApiKey::ApiVersions) && version > range.version_max {
            return Ok((header, Request::ApiVersionsUnsupported));
        }
        if !(range.version_min..=range.version_max).contains(&version) {
            return Err(unsupported);
        }

        let reader = &mut reader;
        let request = match key {
            Some(ApiKey::ApiVersions) => {
                api_versions::Request::decode(version, reader).map(|_| Request::ApiVersions)
            }
            Some(ApiKey::Metadata) => {
                metadata::Request::decode(version, reader).map(Request::Metadata)
            }
            Some(ApiKey::InitProducerId) => {
                init_producer_id::Request::decode(version, reader).map(Request::InitProducerId)
            }
            Some(ApiKey::Produce) => {
                produce::Request::decode(version, reader).map(Request::Produce)
            }
            Some(ApiKey::FindCoordinator) => {
                find_coordinator::Request::decode(version, reader).map(Request::FindCoordinator)
            }
            Some(ApiKey::JoinGroup) => Ok(Request::JoinGroup),
            Some(ApiKey::Fetch) => fetch::Request::decode(version, reader).map(Request::Fetch),
            Some(ApiKey::ListOffsets) => {
                list_offsets::Request::decode(version, reader).map(Request::ListOffsets)
            }
            Some(ApiKey::SaslHandshake) => {
                sasl_handshake::Request::decode(reader).map(Request::SaslHandshake)
            }
            Some(ApiKey::SaslAuthenticate) => {
                sasl_authenticate::Request::decode(version, reader).map(Request::SaslAuthenticate)
            }
            Some(ApiKey::Ends) => ends::Request::decode(reader).map(Request::Ends),
            Some(ApiKey::Evidence) => evidence::Request::decode(reader).map(Request::Evidence),
            None => return Err(unsupported),
        }?;
        Ok((header, request))
    }
}

/// Returns the response to [`Request::ApiVersions`].
pub fn api_versions_response(has_sasl: bool) -> api_versions::Response {
    let sasl = if has_sasl { &SASL[..] } else { &[] };
    let apis = [&SUPPORTED[..], sasl].concat();
    api_versions::Response { error: ErrorCode::None, apis, throttle_ms: 0 }
}

/// Returns the response to [`Request::ApiVersionsUnsupported`]. It has the error
/// UNSUPPORTED_VERSION, and lists the supported versions of ApiVersions itself.
/// [`api_versions::Response::encode`] writes it as version 0, which every client can read.
pub fn api_versions_unsupported() -> api_versions::Response {
    let own = ApiKey::ApiVersions.number();
    api_versions::Response {
        error: ErrorCode::UnsupportedVersion,
        apis: SUPPORTED.into_iter().filter(|range| range.api_key == own).collect(),
        throttle_ms: 0,
    }
}

const fn range(api: ApiKey, version_min: i16, version_max: i16) -> ApiRange {
    ApiRange { api_key: api.number(), version_min, version_max }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outputs::kafka::wire::Writer;

    fn frame(api_key: i16, api_version: i16, body: impl FnOnce(&mut Writer<'_>)) -> Vec<u8> {
        let mut out = Vec::new();
        let mut writer = Writer::frame(&mut out);
        let header =
            RequestHeader { api_key, api_version, correlation_id: 5, client_id: Some("peer") };
        header.encode(&mut writer);
        body(&mut writer);
        writer.finish(0).unwrap();
        out.split_off(4)
    }

    #[test]
    fn a_flexible_api_versions_request_is_decoded_as_unsupported() {
        let request =
            api_versions::Request { software_name: "apache-kafka-java", software_version: "4.1" };
        for version in [3, 4] {
            let frame = frame(18, version, |writer| request.encode(version, writer));
            let (header, request) = Request::decode(&frame).unwrap();
            assert_eq!((header.correlation_id, request), (5, Request::ApiVersionsUnsupported));
        }
        let refusal = api_versions_unsupported();
        assert_eq!(refusal.error, ErrorCode::UnsupportedVersion);
        assert_eq!(refusal.apis, [range(ApiKey::ApiVersions, 0, 2)]);
    }

    #[test]
    fn several_topics_and_partitions_per_request_are_read() {
        let frame = frame(0, 8, |writer| {
            writer.nullable_string(None);
            writer.i16(1);
            writer.i32(1000);
            writer.array(&["a", "b"], |writer, topic| {
                writer.string(topic);
                writer.array(&[0, 1], |writer, index| {
                    writer.i32(*index);
                    writer.bytes(topic.as_bytes());
                });
            });
        });
        let Ok((_, Request::Produce(request))) = Request::decode(&frame) else { panic!() };
        let read: Vec<_> = request
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|data| (topic.name, data.index)))
            .collect();
        assert_eq!(read, [("a", 0), ("a", 1), ("b", 0), ("b", 1)]);
        assert_eq!(request.topics[1].partitions[1].records, Some(&b"b"[..]));
    }

    #[test]
    fn an_unadvertised_request_is_refused_with_its_api_key_and_version() {
        for (api_key, api_version) in [(0, 2), (0, 9), (3, 9), (71, 0), (36, 2), (22, -1)] {
            let frame = frame(api_key, api_version, |_| ());
            let refused = RequestError::Unsupported { api_key, api_version };
            assert_eq!(Request::decode(&frame), Err(refused));
        }
    }

    #[test]
    fn left_over_bytes_are_malformed() {
        let frame = frame(18, 0, |writer| writer.i8(0));
        let malformed = RequestError::Malformed(WireError::TrailingBytes(1));
        assert_eq!(Request::decode(&frame), Err(malformed));
    }
}
