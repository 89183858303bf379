//! Chooses the files that are read at each write, so that a truncation finds nothing unread.
//!
//! Each of their writes costs a wake-up. A file that grows too fast for that is polled instead.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use logdrive::internals::cli::accounting::Moment;

use crate::sidecar::files::table::{Generation, Table};

/// The maximum number of chosen files. Each takes two of the inotify watches that all processes of
/// a user share, of which older kernels allow 8,192.
const FILES_MAX: usize = 256;
/// The maximum number of writes to all chosen files in one `PERIOD`.
const WRITES_MAX: u32 = 500;
const PERIOD: Duration = Duration::from_secs(1);
/// A fast file is slow again once it has grown by less than `GROWTH_BYTES_MAX` in `GROWTH_TIME`.
const GROWTH_BYTES_MAX: u64 = 64 << 10;
const GROWTH_TIME: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct SlowFiles {
    period_start: Option<Moment>,
    /// The number of writes in this period, by checkpoint number.
    writes: BTreeMap<u32, u32>,
    /// The checkpoint numbers of the fast files, each with a time and its size at that time.
    fast: BTreeMap<u32, (Moment, u64)>,
}

impl SlowFiles {
    /// Returns the live files that are not fast. Of too many, it returns those written last.
    pub(super) fn choose<'a>(&self, table: &'a Table) -> Vec<&'a Generation> {
        let live = table.iter().filter(|known| known.is_live() && !known.saved.is_excluded);
        let mut slow: Vec<_> =
            live.filter(|known| !self.fast.contains_key(&known.saved.number)).collect();

        if slow.len() > FILES_MAX {
            let order =
                |known: &&Generation| (Reverse(known.saved.stamp.modified), known.saved.number);
            slow.select_nth_unstable_by_key(FILES_MAX, order);
            slow.truncate(FILES_MAX);
        }
        slow
    }

    /// Counts `writes`, by checkpoint number. If they exceed the limit, returns the file with the
    /// most, which is now fast.
    pub(super) fn count<'a>(
        &mut self,
        writes: &BTreeMap<u32, u32>,
        table: &'a Table,
        now: Moment,
    ) -> Option<&'a Generation> {
        if self.period_start.is_none_or(|start| now.since(start) >= PERIOD) {
            self.period_start = Some(now);
            self.writes.clear();
        }
        for (number, count) in writes {
            *self.writes.entry(*number).or_default() += count;
        }
        if self.writes.values().sum::<u32>() <= WRITES_MAX {
            return None;
        }

        let (&number, _) = self.writes.iter().max_by_key(|(_, count)| **count)?;
        self.writes.remove(&number);
        let known = table.get(number)?;
        self.fast.insert(number, (now, known.saved.stamp.size));
        Some(known)
    }

    /// Forgets the fast files that have slowed down. Returns whether there were any.
    pub(super) fn review(&mut self, table: &Table, now: Moment) -> bool {
        let before = self.fast.len();
        self.fast.retain(|number, (since, size)| {
            let Some(known) = table.get(*number) else { return false };
            if now.since(*since) < GROWTH_TIME {
                return true;
            }

            let growth = known.saved.stamp.size.abs_diff(*size);
            *since = now;
            *size = known.saved.stamp.size;
            growth >= GROWTH_BYTES_MAX
        });
        self.fast.len() < before
    }
}
