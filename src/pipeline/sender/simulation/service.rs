//! Lasting ways in which a managed service or a loaded cluster differs from a default Kafka.
//!
//! Examples are refused codecs, a limit on requests and slow responses. No retry of the same
//! request gets past any of them, so the client must change something.

use fastrand::Rng;

use super::scenario::pick;
use crate::batch::Codec;

/// The size of the largest record for a service that limits its requests.
const LARGE_RECORD_BYTES_MAX: usize = 9_000;

#[derive(Clone, Debug)]
pub(super) struct Service {
    /// Event Hubs answers other codecs with UNSUPPORTED_FOR_MESSAGE_FORMAT. Its Premium tier takes
    /// gzip, and its Standard tier no compression.
    pub codecs: &'static [Codec],
    /// `socket.request.max.bytes`. `NetworkReceive` closes the connection at a larger request, as
    /// Event Hubs does above 1,046,528 bytes.
    pub request_bytes_max: usize,
    /// `compression.type=uncompressed`. `UnifiedLog.append` then checks the size again, after it
    /// has decompressed the batch.
    pub decompresses: bool,
    /// The time by which every response is late.
    pub delay_ms: u64,
    /// InitProducerId gets CLUSTER_AUTHORIZATION_FAILED, as without the IdempotentWrite permission.
    pub denies_idempotence: bool,
    /// Until this time, InitProducerId gets COORDINATOR_LOAD_IN_PROGRESS, because
    /// `RPCProducerIdManager` has no block of IDs from the controller.
    pub lacks_producer_ids_until: u64,
    /// A producer that the partition has forgotten gets OUT_OF_ORDER_SEQUENCE unless it starts at
    /// 0, as from Redpanda before version 24.2. No random scenario has this.
    pub requires_known_producer: bool,
    /// Whether the application's records compress to almost nothing.
    pub has_repetitive_records: bool,
}

impl Default for Service {
    fn default() -> Self {
        Self {
            codecs: &Codec::ALL,
            request_bytes_max: usize::MAX,
            decompresses: false,
            delay_ms: 0,
            denies_idempotence: false,
            lacks_producer_ids_until: 0,
            requires_known_producer: false,
            has_repetitive_records: false,
        }
    }
}

impl Service {
    /// Every fourth seed has a service with some of the traits.
    pub(super) fn generate(seed: u64) -> Self {
        if seed % 4 != 3 {
            return Self::default();
        }
        let rng = &mut Rng::with_seed(seed.rotate_left(16));
        let request_bytes_max = pick(rng, &[usize::MAX, usize::MAX, 20_000]);
        // Finding an unknown limit takes several reconnects, which are too slow with a delay.
        let delays = if request_bytes_max == usize::MAX { &[0, 0, 1_600, 3_500][..] } else { &[0] };
        Self {
            codecs: pick(rng, &[&Codec::ALL[..], &[Codec::None], &[Codec::None, Codec::Gzip]]),
            request_bytes_max,
            decompresses: rng.u8(..4) == 0,
            delay_ms: pick(rng, delays),
            denies_idempotence: rng.u8(..4) == 0,
            lacks_producer_ids_until: pick(rng, &[0, 0, 20_000]),
            requires_known_producer: false,
            has_repetitive_records: rng.bool(),
        }
    }

    /// Returns the record size with which batches reach the limit on requests, if there is one.
    pub(super) fn record_bytes_max(&self) -> Option<usize> {
        (self.request_bytes_max < usize::MAX).then_some(LARGE_RECORD_BYTES_MAX)
    }
}
