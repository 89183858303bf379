//! Schedules reads: round robin across files, and oldest first among the generations of one path.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use logdrive::internals::cli::accounting::Moment;
use logdrive::internals::cli::source::StreamSet;

use crate::sidecar::files::table::{Generation, Table};

/// How long a log's newer content waits for its older content to be read. If the older generation
/// makes no progress for this long, the newer one is read out of order.
const WAIT_MAX: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct ReadQueue {
    order: VecDeque<u32>,
    queued: BTreeSet<u32>,
    /// The generations whose read was postponed, by checkpoint number, with the time at which each
    /// started to wait.
    waiting: BTreeMap<u32, Moment>,
    /// The checkpoint numbers of the generations that must not be read yet, because a scan may
    /// still find an older rotation of the same log, which has to be shipped first.
    pub(crate) held: BTreeSet<u32>,
    /// The streams whose files must not be read, because their topics have filled their part of the
    /// spool.
    pub(crate) paused: StreamSet,
}

impl ReadQueue {
    pub(crate) fn push(&mut self, number: u32) {
        if self.queued.insert(number) {
            self.order.push_back(number);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    /// Postpones the read of generation `number` until the next call of [`ReadQueue::retry`].
    pub(crate) fn defer(&mut self, number: u32, now: Moment) {
        self.waiting.insert(number, now);
    }

    pub(crate) fn retry(&mut self) {
        for number in self.waiting.keys() {
            if self.queued.insert(*number) {
                self.order.push_back(*number);
            }
        }
    }

    /// Returns the next generation to read, or `None` if none is ready.
    ///
    /// The second value is the previous generation of the same log, if it ends in the middle of a
    /// record and the two must be parsed together. `continues` tells that for a checkpoint number.
    pub(crate) fn pop(
        &mut self,
        table: &Table,
        continues: impl Fn(u32) -> bool,
        now: Moment,
    ) -> Option<(Generation, Option<Generation>)> {
        loop {
            let number = self.order.pop_front()?;
            self.queued.remove(&number);
            let since = self.waiting.remove(&number).unwrap_or(now);

            let readable = |known: &&Generation| known.is_followed() && known.location.is_some();
            let Some(known) = table.get(number).filter(readable) else { continue };
            if known.rule.as_ref().is_some_and(|rule| self.paused.contains(rule.format.stream)) {
                self.defer(number, now);
                continue;
            }
            if known.cursor.offset > 0 {
                return Some((known.clone(), None));
            }

            // A generation that has not been started waits for the older ones of its log.
            let is_ahead = |other: &&Generation| {
                other.saved.rank < known.saved.rank && other.unread_bytes() > 0
            };
            let older: Vec<_> =
                table.at(&known.saved.path).filter(readable).filter(is_ahead).collect();
            let is_held = self.held.contains(&number);
            let is_moving =
                |other: &&Generation| other.is_rotated && self.queued.contains(&other.saved.number);
            match older[..] {
                [] if !is_held => return Some((known.clone(), None)),
                [last] if !is_held && continues(last.saved.number) => {
                    // If the record stays open, this generation needs another turn.
                    self.defer(number, now);
                    return Some((known.clone(), Some(last.clone())));
                }
                _ => {}
            }

            // The wait starts again whenever an older generation makes progress.
            if older.iter().any(is_moving) {
                self.defer(number, now);
            } else if now.since(since) >= WAIT_MAX {
                return Some((known.clone(), None));
            } else {
                self.defer(number, since);
            }
        }
    }
}
