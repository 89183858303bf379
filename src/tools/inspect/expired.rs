//! Finds the records that retention has passed, and whose absence is therefore no loss.

use std::collections::HashMap;
use std::path::PathBuf;

use crate::primitives::end::{End, WATERMARK_INTERVAL};
use crate::primitives::ids::InstanceId;
use crate::storage::inspect::source::{self, SourceError};
use crate::storage::segments::Deleted;
use crate::storage::segments::ends::EndFiles;

/// A running client has sent a watermark within this time.
const WATERMARK_AGE_MS: i64 = 2 * WATERMARK_INTERVAL.as_millis() as i64;

#[derive(Default)]
pub(crate) struct Expired {
    /// The latest time that retention has reached in any directory, in Unix milliseconds.
    pub before_ms: Option<i64>,
    ends: HashMap<InstanceId, u64>,
}

impl Expired {
    /// Reads `dirs`, ignoring the ends that were told before `from_ms`. Call it after reading the
    /// segments, because retention updates its list before it deletes one.
    pub(crate) fn read(dirs: &[PathBuf], from_ms: i64) -> Result<Self, SourceError> {
        let mut expired = Self::default();
        for dir in dirs {
            let deleted = Deleted::read(dir).map_err(source::error_at(dir))?;
            expired.before_ms = expired.before_ms.max(deleted.before_ms);
            for (instance, end) in deleted.instances() {
                expired.add(*instance, *end);
            }
        }
        let Some(before_ms) = expired.before_ms else { return Ok(expired) };
        // The last records before that time may have been in a directory that no longer exists.
        let mut add = |end: End| {
            if end.received_ms <= Some(before_ms) {
                expired.add(end.instance, end.records);
            }
        };
        let recent_ms = from_ms.max(before_ms.saturating_sub(WATERMARK_AGE_MS));
        for dir in dirs {
            let ends = EndFiles::ends(dir).read(from_ms..=before_ms, &mut add);
            ends.map_err(source::error_at(dir))?;
            let watermarks = EndFiles::watermarks(dir).read(recent_ms..=before_ms, &mut add);
            watermarks.map_err(source::error_at(dir))?;
        }
        Ok(expired)
    }

    /// Notes that the records of `instance` below `end` have expired.
    pub(crate) fn add(&mut self, instance: InstanceId, end: u64) {
        let known = self.ends.entry(instance).or_default();
        *known = end.max(*known);
    }

    /// Returns the number below which the records of `instance` have expired.
    pub(crate) fn end_of(&self, instance: InstanceId) -> u64 {
        self.ends.get(&instance).copied().unwrap_or(0)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }
}
