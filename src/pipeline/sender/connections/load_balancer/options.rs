//! The settings of the load balancer.

use std::time::Duration;

/// Larger lane counts in [`Options`] are clamped to this.
pub(crate) const LANES_MAX: usize = 1024;

/// The settings of a load balancer. Limits of zero are raised to one, and durations to 1 ms.
#[derive(Clone, Debug)]
pub struct Options {
    /// The number of lanes. 0 means one per server, at least two and at most `lanes_max`.
    pub lanes: usize,
    /// The limit on the automatic number of lanes.
    pub lanes_max: usize,
    /// Kafka mode: each endpoint has exactly one lane, which is pinned to it. `lanes`, `lanes_max`
    /// and `rebind_*` are unused, since a rebind would return to the same broker.
    pub one_lane_per_endpoint: bool,
    /// The time allowed from `Action::Connect` to `handle_connected`, and then for each step of the
    /// protocol's handshake. It grows after timeouts.
    pub connect_timeout: Duration,
    /// How many lanes may be connecting or handshaking at the same time.
    pub concurrent_connects_max: usize,
    /// The upper bound of the first delay after a failure. It doubles with each further failure.
    pub backoff_min: Duration,
    /// The upper bound of all delays after a failure.
    pub backoff_max: Duration,
    /// A lane whose oldest batch waits this long for its acknowledgement is closed.
    pub acknowledgement_deadline: Duration,
    /// A lane rebinds after this many bytes. Each `rebind_*` limit varies by ±15 % per connection.
    pub rebind_bytes: Option<u64>,
    /// A lane rebinds after this many records.
    pub rebind_records: Option<u64>,
    /// A lane rebinds after this time.
    pub rebind_interval: Option<Duration>,
    /// A shorter `rebind_interval` for a connection that has carried a batch.
    pub rebind_interval_if_used: Option<Duration>,
    /// A lane that is idle for this long sends a heartbeat.
    pub heartbeat_interval: Duration,
    /// The maximum number of unacknowledged batches per lane.
    pub in_flight_batches_max: usize,
    /// The limit on unacknowledged bytes per lane. An empty lane still accepts one larger batch.
    pub in_flight_bytes_max: u64,
    /// The factor by which `in_flight_bytes_max` may grow on a lane with a long round trip.
    pub in_flight_growth_max: u64,
    /// The limit on the unacknowledged bytes of all lanes, which is divided evenly among them.
    pub in_flight_bytes_total: u64,
}

impl Default for Options {
    /// The defaults of the `receivers://` output.
    fn default() -> Self {
        Self {
            lanes: 0,
            lanes_max: 16,
            one_lane_per_endpoint: false,
            connect_timeout: Duration::from_secs(3),
            concurrent_connects_max: 8,
            backoff_min: Duration::from_millis(100),
            backoff_max: Duration::from_secs(10),
            acknowledgement_deadline: Duration::from_secs(10),
            rebind_bytes: None,
            rebind_records: None,
            rebind_interval: None,
            rebind_interval_if_used: None,
            heartbeat_interval: Duration::from_secs(5),
            in_flight_batches_max: 5,
            in_flight_bytes_max: 4 << 20,
            in_flight_growth_max: 1,
            in_flight_bytes_total: u64::MAX,
        }
    }
}

impl Options {
    /// Returns the options clamped to valid ranges. Durations are at least 1 ms, so that no timer
    /// is already due when it is set.
    pub(super) fn bounded(self) -> Self {
        let at_least = |duration: Duration| duration.max(Duration::from_millis(1));
        let rebinds = !self.one_lane_per_endpoint;

        Self {
            lanes: self.lanes.min(LANES_MAX),
            lanes_max: self.lanes_max.clamp(1, LANES_MAX),
            connect_timeout: at_least(self.connect_timeout),
            concurrent_connects_max: self.concurrent_connects_max.max(1),
            backoff_min: at_least(self.backoff_min),
            backoff_max: at_least(self.backoff_max),
            acknowledgement_deadline: at_least(self.acknowledgement_deadline),
            rebind_bytes: self.rebind_bytes.filter(|_| rebinds),
            rebind_records: self.rebind_records.filter(|_| rebinds),
            rebind_interval: self.rebind_interval.filter(|_| rebinds).map(at_least),
            heartbeat_interval: at_least(self.heartbeat_interval),
            in_flight_batches_max: self.in_flight_batches_max.max(1),
            ..self
        }
    }
}
