//! All lanes, and the choice of the one to activate, retire or rebind next.
//!
//! A lane's ID is its index. Lanes are never removed, and idle ones are reused before new ones are
//! added, so their number never exceeds the peak demand.

use std::ops::{Index, IndexMut};

use crate::pipeline::sender::connections::load_balancer::lane::{Lane, Phase};
use crate::pipeline::sender::connections::load_balancer::options::Options;
use crate::pipeline::sender::connections::load_balancer::server::Target;
use crate::pipeline::sender::connections::load_balancer::server_set::ServerSet;
use crate::primitives::ids::{LaneId, Moment};

/// The divisor that limits concurrent rebinds: at most one in this many lanes rebinds at a time.
const REBINDING_SHARE: usize = 4;

/// The lanes, in order of ID.
#[derive(Debug, Default)]
pub(super) struct LaneSet {
    lanes: Vec<Lane>,
}

impl LaneSet {
    pub(super) fn id(index: usize) -> LaneId {
        LaneId(u32::try_from(index).expect("lanes are bounded far below u32::MAX"))
    }

    /// Returns the lane's index, or `None` if there is no such lane.
    pub(super) fn index_of(&self, lane: LaneId) -> Option<usize> {
        usize::try_from(lane.0).ok().filter(|index| *index < self.lanes.len())
    }

    pub(super) fn get(&self, lane: LaneId) -> Option<&Lane> {
        self.lanes.get(usize::try_from(lane.0).ok()?)
    }

    pub(super) fn len(&self) -> usize {
        self.lanes.len()
    }

    pub(super) fn iter(&self) -> std::slice::Iter<'_, Lane> {
        self.lanes.iter()
    }

    /// Returns the number of lanes that satisfy `condition`.
    pub(super) fn count(&self, condition: impl Fn(&Lane) -> bool) -> usize {
        self.lanes.iter().filter(|lane| condition(lane)).count()
    }

    /// Whether a lane has a connection to the server `target`, in any phase.
    pub(super) fn uses(&self, target: Target) -> bool {
        self.lanes.iter().any(|lane| lane.target == Some(target))
    }

    /// Whether a lane that is not idle has failed on the server `target` and has not recovered.
    pub(super) fn has_failure_on(&self, target: Option<Target>) -> bool {
        self.lanes.iter().any(|lane| {
            lane.phase != Phase::Idle && lane.failure.map(|failure| failure.target) == target
        })
    }

    /// Returns the other lanes to the same server that are usable and not stalled.
    pub(super) fn usable_siblings(
        &self,
        now: Moment,
        options: &Options,
        index: usize,
    ) -> impl Iterator<Item = &Lane> {
        let target = self.lanes[index].target;
        self.others(index).filter(move |lane| {
            lane.target == target && lane.is_usable() && !lane.is_stalled(now, options)
        })
    }

    /// Returns all lanes except the one at `index`.
    pub(super) fn others(&self, index: usize) -> impl Iterator<Item = &Lane> {
        let lanes = self.lanes.iter().enumerate();
        lanes.filter(move |(other, _)| *other != index).map(|(_, lane)| lane)
    }

    /// Ends the current backoff of all lanes.
    pub(super) fn end_backoff(&mut self, now: Moment) {
        for lane in &mut self.lanes {
            lane.not_before = lane.not_before.min(now);
        }
    }

    /// Returns the lane to activate: an idle one, otherwise a retiring one that is not held,
    /// otherwise a new one.
    pub(super) fn reuse_or_add(&mut self, now: Moment) -> usize {
        if let Some(idle) = self.iter().position(|lane| lane.phase == Phase::Idle) {
            return idle;
        }
        if let Some(retiring) = self.iter().position(|lane| lane.is_retiring && !lane.is_held) {
            return retiring;
        }

        self.lanes.push(Lane::new(now));
        self.lanes.len() - 1
    }

    /// Returns the lane to retire if there are too many. Disconnected lanes go first, then those
    /// whose server was removed, refuses batches, or has the most lanes.
    pub(super) fn next_to_retire(&self, servers: &ServerSet) -> Option<usize> {
        let wanted = self.iter().enumerate().filter(|(_, lane)| lane.is_wanted());
        let (index, _) = wanted.max_by_key(|(index, lane)| {
            let is_disconnected = !lane.is_attached();
            let is_removed = servers.is_removed(lane.target);
            let crowding = servers.lanes_on(lane.target);
            (is_disconnected, is_removed, lane.is_refusing, crowding, *index)
        })?;
        Some(index)
    }

    /// Whether [`REBINDING_SHARE`] allows another rebind. One lane may always rebind. A rebind
    /// counts from the start of the drain until the lane is ready again.
    pub(super) fn may_rebind_another(&self) -> bool {
        let wanted = self.count(Lane::is_wanted);
        let rebinding = self.count(|lane| lane.is_rebinding);
        rebinding < (wanted / REBINDING_SHARE).max(1)
    }

    /// Returns the lane to rebind next, if any is due.
    ///
    /// In order of priority, a lane rebinds because its server was removed, because it has reached
    /// its limit of bytes, records or time, or because it `is_crowded`. Only the first reason
    /// applies to a lane that is refused, and to the only usable lane of several.
    pub(super) fn next_to_rebind(
        &self,
        now: Moment,
        servers: &ServerSet,
        is_crowded: impl Fn(&Lane) -> bool,
    ) -> Option<usize> {
        let is_ready = |lane: &Lane| lane.phase == Phase::Ready && lane.is_wanted();
        let removed =
            self.iter().position(|lane| is_ready(lane) && servers.is_removed(lane.target));
        if removed.is_some() {
            return removed;
        }

        let is_usable = |lane: &Lane| is_ready(lane) && !lane.is_refusing;
        let is_alone = self.count(Lane::is_wanted) == 1;
        if self.count(is_usable) < 2 && !is_alone {
            return None;
        }

        let spent = self.iter().position(|lane| is_usable(lane) && lane.rebind_limit.is_spent(now));
        if spent.is_some() {
            return spent;
        }

        // A lane that is about to connect will correct the imbalance.
        if self.iter().any(|lane| lane.is_wanted() && lane.needs_server()) {
            return None;
        }
        self.iter().position(|lane| is_usable(lane) && is_crowded(lane))
    }
}

impl Index<usize> for LaneSet {
    type Output = Lane;

    fn index(&self, index: usize) -> &Lane {
        &self.lanes[index]
    }
}

impl IndexMut<usize> for LaneSet {
    fn index_mut(&mut self, index: usize) -> &mut Lane {
        &mut self.lanes[index]
    }
}
