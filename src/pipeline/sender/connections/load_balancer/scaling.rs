//! How many lanes there should be, if any lane may connect to any server.
//!
//! The base number is fixed by the options, or follows the number of addresses. *Extra* lanes are
//! added under high load. *Spare* lanes are added to look for a working backend while all other
//! lanes are refused.

use std::time::Duration;

use crate::pipeline::sender::connections::load_balancer::options::Options;
use crate::primitives::ids::Moment;

/// The minimum number of lanes if their number is chosen automatically. With two, a single server
/// stays busy while one lane is at its in-flight limit or reconnects.
const AUTOMATIC_LANES_MIN: usize = 2;
/// The interval at which extra lanes are closed again. Each time it passes without a request for
/// more lanes, one extra lane per server is closed.
const SCALE_IN_AFTER: Duration = Duration::from_secs(30);
pub(super) const SPARE_LANES_MAX: usize = 4;

/// The lanes that are wanted in addition to the base number.
#[derive(Debug)]
pub(super) struct Scaling {
    extra_lanes: usize,
    /// When the extra lanes were last needed or last reduced. They are reduced [`SCALE_IN_AFTER`]
    /// after that time.
    extra_needed_at: Moment,
    /// The earliest time at which extra lanes may be added. It is postponed when a server is
    /// overloaded.
    scales_out_at: Moment,
    spare_lanes: usize,
    /// It overrides lower values of the options.
    lanes_min: usize,
}

impl Scaling {
    pub(super) fn new(now: Moment) -> Self {
        Self {
            extra_lanes: 0,
            extra_needed_at: now,
            scales_out_at: now,
            spare_lanes: 0,
            lanes_min: 1,
        }
    }

    pub(super) fn set_lanes_min(&mut self, lanes: usize) {
        self.lanes_min = lanes;
    }

    /// Returns how many lanes there should be while the endpoints resolve to `addresses` servers.
    pub(super) fn lanes_wanted(&self, options: &Options, addresses: usize) -> usize {
        let lanes = match options.lanes {
            0 => {
                let base = addresses.max(AUTOMATIC_LANES_MIN);
                (base + self.extra_lanes).min(options.lanes_max.max(1))
            }
            fixed => fixed,
        };
        lanes.max(self.lanes_min) + self.spare_lanes
    }

    /// Notes that the load is high, which keeps the extra lanes for another [`SCALE_IN_AFTER`].
    pub(super) fn postpone_scale_in(&mut self, now: Moment) {
        self.extra_needed_at = now;
    }

    /// Whether extra lanes may be added, which [`Scaling::throttle`] prevents for a while.
    pub(super) fn may_scale_out(&self, now: Moment) -> bool {
        now >= self.scales_out_at
    }

    /// Adds as many extra lanes as are `connected`, and at least one per address, but no more than
    /// `headroom`.
    pub(super) fn scale_out(&mut self, connected: usize, addresses: usize, headroom: usize) {
        let addresses = addresses.max(1);
        let more = connected.max(addresses).min(headroom);
        // Adding the same number of lanes for each address keeps the load balanced.
        self.extra_lanes += more - more % addresses;
    }

    /// Whether there are extra lanes, and they have not been needed for [`SCALE_IN_AFTER`].
    pub(super) fn is_scale_in_due(&self, now: Moment) -> bool {
        self.extra_lanes > 0 && now.since(self.extra_needed_at) >= SCALE_IN_AFTER
    }

    /// Gives up one extra lane per address.
    pub(super) fn scale_in(&mut self, now: Moment, addresses: usize) {
        self.extra_lanes = self.extra_lanes.saturating_sub(addresses);
        self.extra_needed_at = now;
    }

    /// Gives up half of the extra lanes, and allows no more for [`SCALE_IN_AFTER`]. Returns false,
    /// and does nothing, if there are none.
    pub(super) fn throttle(&mut self, now: Moment, addresses: usize) -> bool {
        if self.extra_lanes == 0 {
            return false;
        }

        let addresses = addresses.max(1);
        let kept_per_address = self.extra_lanes / 2 / addresses;
        self.extra_lanes = kept_per_address * addresses;
        self.scales_out_at = now.after(SCALE_IN_AFTER);
        true
    }

    /// Adds a spare lane. Returns false if there are already [`SPARE_LANES_MAX`].
    pub(super) fn add_spare(&mut self) -> bool {
        let has_room = self.spare_lanes < SPARE_LANES_MAX;
        if has_room {
            self.spare_lanes += 1;
        }
        has_room
    }

    /// Gives up the spare lanes. Returns whether there were any.
    pub(super) fn remove_spares(&mut self) -> bool {
        std::mem::take(&mut self.spare_lanes) > 0
    }
}
