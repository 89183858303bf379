//! Negotiates the highest version of each API that both sides support.
//!
//! A broker's minimum version is ignored if it is below ours. Kafka 4 advertises Produce from
//! version 0, but disconnects if that is used (KAFKA-18659).

use crate::outputs::kafka::client::error::SessionError;
use crate::outputs::kafka::wire::ApiKey;
use crate::outputs::kafka::wire::api_versions::ApiRange;

/// The negotiated version of each API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Versions {
    pub metadata: i16,
    /// The Produce version. zstd compression needs at least version 7.
    pub produce: i16,
    /// The InitProducerId version, or `None` if the broker does not support idempotence.
    pub init_producer_id: Option<i16>,
    /// The Ends version, or `None` unless the server is a receiver that takes them.
    pub ends: Option<i16>,
}

/// The range of Produce versions that the client supports. It excludes version 13, which identifies
/// topics by ID.
const PRODUCE: (i16, i16) = (3, 12);
/// The range of Metadata versions that the client supports. It excludes version 0, which cannot
/// request the empty topic list that a heartbeat needs.
const METADATA: (i16, i16) = (1, 13);
/// The range of InitProducerId versions that the client supports. Version 5 differs only for
/// transactions.
const INIT_PRODUCER_ID: (i16, i16) = (0, 4);
/// The range of Ends versions that the client supports.
const ENDS: (i16, i16) = (0, 1);

/// The version in which a session first sends Kafka's ApiVersions request. If the broker rejects
/// this version as unsupported, the session repeats the request in version 0.
pub(super) const API_VERSIONS: i16 = 3;

impl Versions {
    /// Chooses the highest common version of each API from the ranges that the broker has
    /// `offered`. Fails if there is none for Metadata or Produce.
    pub(super) fn negotiate(offered: &[ApiRange]) -> Result<Self, SessionError> {
        let required = |api: ApiKey, ours: (i16, i16)| {
            highest_common(offered, api, ours).ok_or(SessionError::NotSupported { api })
        };
        Ok(Self {
            metadata: required(ApiKey::Metadata, METADATA)?,
            produce: required(ApiKey::Produce, PRODUCE)?,
            init_producer_id: highest_common(offered, ApiKey::InitProducerId, INIT_PRODUCER_ID),
            ends: highest_common(offered, ApiKey::Ends, ENDS),
        })
    }
}

/// Returns the highest version that both sides support.
pub(super) fn highest_common(
    offered: &[ApiRange],
    api: ApiKey,
    (min, max): (i16, i16),
) -> Option<i16> {
    let range = offered.iter().find(|range| range.api_key == api.number())?;
    let version = max.min(range.version_max);
    (version >= min && version >= range.version_min).then_some(version)
}

/// Whether the client must enforce the throttle time of this version's responses (KIP-219). In
/// older versions, the broker delays the response itself.
pub(super) fn client_throttles(api: ApiKey, version: i16) -> bool {
    match api {
        ApiKey::Produce | ApiKey::Metadata => version >= 6,
        ApiKey::InitProducerId => version >= 1,
        ApiKey::ApiVersions => version >= 2,
        ApiKey::Fetch
        | ApiKey::ListOffsets
        | ApiKey::FindCoordinator
        | ApiKey::JoinGroup
        | ApiKey::SaslHandshake
        | ApiKey::SaslAuthenticate
        | ApiKey::Ends
        | ApiKey::Evidence => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outputs::kafka::server;

    fn offer(api: ApiKey, version_min: i16, version_max: i16) -> ApiRange {
        ApiRange { api_key: api.number(), version_min, version_max }
    }

    #[test]
    fn our_receiver_negotiates_no_flexible_versions() {
        let versions = Versions { metadata: 8, produce: 8, init_producer_id: Some(1), ends: None };
        assert_eq!(Versions::negotiate(&server::SUPPORTED), Ok(versions));
    }

    #[test]
    fn a_current_broker_negotiates_our_highest_versions() {
        let kafka_4 = [
            offer(ApiKey::Produce, 0, 13),
            offer(ApiKey::Metadata, 0, 13),
            offer(ApiKey::InitProducerId, 0, 5),
        ];
        let versions =
            Versions { metadata: 13, produce: 12, init_producer_id: Some(4), ends: None };
        assert_eq!(Versions::negotiate(&kafka_4), Ok(versions));
    }

    #[test]
    fn negotiation_requires_produce_but_not_init_producer_id() {
        let offered = [offer(ApiKey::Produce, 0, 3), offer(ApiKey::Metadata, 0, 4)];
        let versions = Versions { metadata: 4, produce: 3, init_producer_id: None, ends: None };
        assert_eq!(Versions::negotiate(&offered), Ok(versions));
        let api = ApiKey::Produce;
        assert_eq!(
            Versions::negotiate(&[offer(api, 0, 2), offered[1]]),
            Err(SessionError::NotSupported { api }),
            "too old"
        );
        assert_eq!(
            Versions::negotiate(&[offer(api, 14, 15), offered[1]]),
            Err(SessionError::NotSupported { api }),
            "too new"
        );
    }
}
