//! Why a topic or partition cannot be written, and since when.

use crate::primitives::ids::Moment;

const LEADER_SLOW: &str =
    "acknowledgements are late; the leader may wait for its replicas, or it or the link is slow";

#[derive(Debug)]
pub(super) struct Obstacle {
    /// When the queue stopped flowing. A change of the cause does not reset it.
    pub since: Moment,
    pub cause: String,
    /// Whether the queue waits only for the response of a leader that is still connected.
    pub is_slow_leader: bool,
}

/// Records the cause of a failure, and keeps the time of the first failure since the last success.
pub(super) fn set_failure(failure: &mut Option<Obstacle>, now: Moment, cause: &str) {
    update(failure, now, cause).is_slow_leader = false;
}

pub(super) fn set_slow_leader(failure: &mut Option<Obstacle>, now: Moment) {
    update(failure, now, LEADER_SLOW).is_slow_leader = true;
}

fn update<'a>(failure: &'a mut Option<Obstacle>, now: Moment, cause: &str) -> &'a mut Obstacle {
    let new = Obstacle { since: now, cause: String::new(), is_slow_leader: false };
    let obstacle = failure.get_or_insert(new);
    cause.clone_into(&mut obstacle.cause);
    obstacle
}
