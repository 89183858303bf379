//! The times in which a sidecar may not have read its sources, or in which a `logdrive run` was
//! killed.

use std::collections::HashMap;

use logdrive::InstanceId;
use logdrive::internals::cli::accounting::{End, EndKind};

use crate::inspect::verification::Period;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Pause {
    pub since_ms: i64,
    /// It is `None` while the sidecar has not returned.
    pub until_ms: Option<i64>,
    pub name: String,
    pub host: String,
    /// Whether it covers the kill of a `logdrive run`, and so is not a sidecar's.
    pub is_for_kill: bool,
}

/// The merged markers of each pause, which may have been withdrawn.
#[derive(Default)]
pub(super) struct Pauses(HashMap<InstanceId, End>);

impl Pauses {
    pub(super) fn add(&mut self, end: &End) {
        self.0.entry(end.instance).or_insert_with(|| end.clone()).merge(end);
    }

    pub(super) fn forget_before(&mut self, time_ms: i64) {
        self.0.retain(|_, end| end.time_ms.or(end.first_ms) >= Some(time_ms));
    }

    /// Returns those that overlap `period` and were not withdrawn, oldest first. One without an
    /// end counts if it began since `remembered_ms`.
    pub(super) fn within(&self, period: Period, remembered_ms: i64) -> Vec<Pause> {
        let mut pauses = Vec::new();
        for end in self.0.values().filter(|end| end.kind != EndKind::Exact) {
            let Some(since_ms) = end.first_ms else { continue };
            let until_ms = end.time_ms;
            let lasts = until_ms.map_or(since_ms >= remembered_ms, |it| it >= period.since_ms);
            if since_ms <= period.until_ms && lasts {
                pauses.push(Pause {
                    since_ms,
                    until_ms,
                    name: end.name.clone(),
                    host: end.host.clone(),
                    is_for_kill: end.is_pause_for_kill(),
                });
            }
        }

        pauses.sort_unstable();
        pauses
    }
}
