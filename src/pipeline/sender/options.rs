//! Translates the client's settings into the options of its load balancer and routers.

use std::time::Duration;

use crate::config::{Settings, SpoolOrder};
use crate::outputs::session::Routing;
use crate::pipeline::sender::connections::load_balancer;

/// The maximum number of batches in flight per lane. It only bounds the bookkeeping, since the
/// limit on bytes normally applies first.
const IN_FLIGHT_BATCHES_MAX: usize = 4096;

/// The default of `lane.bytes_in_flight_max`.
const DEFAULT_IN_FLIGHT_BYTES: u64 = 4 << 20;
/// On a link with a long round trip, the limit on a lane's bytes in flight may grow by up to this
/// factor. That applies only if `lane.bytes_in_flight_max` has its default value.
const DEFAULT_GROWTH_MAX: u64 = 4;

/// How long a connection that carries records lasts, unless `rebind.interval` is set. A new server
/// behind a load balancer gets its share within this time, and idle clients need not reconnect.
const USED_REBIND_INTERVAL: Duration = Duration::from_secs(60);

/// A broker detects duplicates only among this many recent batches of a partition.
const PARTITION_BATCHES_MAX: usize = 5;

pub(super) fn balancer_options(
    settings: &Settings,
    in_flight_bytes_total: u64,
) -> load_balancer::Options {
    let fleet = &settings.fleet;
    let scheme = settings.target.scheme;
    // Receivers have no partitions, so a lowered limit applies to the whole lane.
    let configured = fleet.lane_batches_in_flight_max as usize;
    let limits_lane = scheme.is_numbered
        && scheme.routing == Routing::AnyServer
        && configured < PARTITION_BATCHES_MAX;

    load_balancer::Options {
        lanes: fleet.lanes.unwrap_or(0) as usize,
        lanes_max: fleet.lanes_max as usize,
        one_lane_per_endpoint: scheme.routing == Routing::Partitions,
        connect_timeout: settings.transport.connect_timeout,
        concurrent_connects_max: fleet.connects_concurrent_max as usize,
        backoff_min: fleet.backoff_min,
        backoff_max: fleet.backoff_max,
        acknowledgement_deadline: settings.acknowledgement_deadline(),
        rebind_bytes: fleet.rebind_bytes,
        rebind_records: fleet.rebind_records,
        rebind_interval: fleet.rebind_interval,
        rebind_interval_if_used: (!fleet.is_rebind_interval_set.0).then_some(USED_REBIND_INTERVAL),
        heartbeat_interval: fleet.heartbeat_interval,
        in_flight_batches_max: if limits_lane { configured } else { IN_FLIGHT_BATCHES_MAX },
        in_flight_bytes_total,
        in_flight_bytes_max: fleet.lane_bytes_in_flight_max,
        in_flight_growth_max: match fleet.lane_bytes_in_flight_max {
            DEFAULT_IN_FLIGHT_BYTES => DEFAULT_GROWTH_MAX,
            _chosen => 1,
        },
    }
}

/// Whether older records must be sent first, either to preserve the order of each key or because
/// the destination refuses records that are far behind its newest one.
pub(super) fn keeps_order(settings: &Settings) -> bool {
    let scheme = settings.target.scheme;
    let has_time_window = scheme.is_serial && scheme.dated.is_none();
    settings.spool.order == SpoolOrder::Strict
        && (scheme.routing == Routing::Partitions || has_time_window)
}
