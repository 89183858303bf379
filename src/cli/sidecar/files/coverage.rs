//! Tracks the time up to which all files are read, and states a pause for the time after it.
//!
//! That time is the last scan whose file ends have all reached the spool. A pause is stated while a
//! file is unreadable or the source is behind, and at a stop that leaves unread lines or running
//! pods. It is withdrawn once the time advances, also by the next run. It stands for good if a file
//! was lost, or may have come and gone unseen.

use std::collections::VecDeque;
use std::mem;
use std::time::Duration;

use crate::sidecar::files::Now;
use crate::sidecar::files::checkpoint::ReadTime;
use crate::sidecar::files::goals::Goals;
use crate::sidecar::files::table::{Generation, Table};
use crate::sidecar::pause::{LAG_MAX, Pause, UNTIL_NEXT_RUN};

/// A source that has not run for this long was frozen, and may have missed files.
const FROZEN_TIME: Duration = Duration::from_secs(10);

struct Scan {
    at: Now,
    goals: Goals,
    /// Whether it has identified every file.
    is_conclusive: bool,
}

/// Its times are Unix nanoseconds.
pub(super) struct Coverage {
    /// Zero before the first scan of the first run.
    read_until: u64,
    /// The last scan that could list every directory.
    listed_at: u64,
    /// Whether the directories were unobserved at some time since `listed_at`.
    is_interrupted: bool,
    /// The last scan of this run.
    scanned_at: u64,
    now: u64,
    /// The oldest and the newest scan whose files are not read yet.
    scans: VecDeque<Scan>,
    /// The pause that begins at `read_until`.
    stated: Option<Pause>,
    untold: Vec<Pause>,
}

impl Coverage {
    pub(super) fn resume(saved: ReadTime) -> Self {
        let ReadTime { read_until, listed_at, pause } = saved;
        Self {
            read_until,
            listed_at,
            is_interrupted: true,
            scanned_at: 0,
            now: 0,
            scans: VecDeque::new(),
            stated: pause.map(|id| Pause { id, ..Pause::new(read_until, listed_at) }),
            untold: Vec::new(),
        }
    }

    pub(super) fn saved(&self) -> ReadTime {
        let pause = self.stated.map(|pause| pause.id);
        ReadTime { read_until: self.read_until, listed_at: self.listed_at, pause }
    }

    pub(super) fn set_time(&mut self, now: u64) {
        self.is_interrupted |= Duration::from_nanos(now.saturating_sub(self.now)) >= FROZEN_TIME;
        self.now = now;
    }

    /// Notes a listing of the directories. If it ends a time in which they were unobserved, returns
    /// the start of that time.
    pub(super) fn on_listed(&mut self, is_whole: bool) -> Option<u64> {
        if self.read_until == 0 {
            self.read_until = self.now;
            self.listed_at = self.now;
            self.is_interrupted = false;
        }
        if !is_whole {
            self.is_interrupted = true;
            return None;
        }

        let since = mem::replace(&mut self.listed_at, self.now);
        mem::take(&mut self.is_interrupted).then_some(since)
    }

    pub(super) fn on_scanned(&mut self, table: &Table, is_conclusive: bool, at: Now) {
        let goals = Goals::of(table.iter().filter(|known| !known.saved.is_excluded));
        self.scans.truncate(1);
        self.scans.push_back(Scan { at, goals, is_conclusive });
        self.scanned_at = at.wall;
    }

    /// Notes that every complete record of `known` has been read.
    pub(super) fn on_end_of_file(&mut self, known: &Generation) {
        for scan in &mut self.scans {
            scan.goals.stop_at_cursor(known);
        }
    }

    /// States a pause up to now that nothing withdraws.
    pub(super) fn on_missed(&mut self) {
        let pause = self.extend();
        self.untold.extend(pause);
        self.stated = None;
    }

    /// States or withdraws the pause. With `has_problem`, some file cannot be read.
    pub(super) fn update(&mut self, table: &Table, has_problem: bool, now: Now) {
        let ended = self.advance(table, has_problem);

        let is_late = |scan: &Scan| now.moment.since(scan.at.moment) >= LAG_MAX;
        let is_due = match self.stated {
            Some(pause) => pause.is_outdated(self.now),
            None => has_problem || self.scans.front().is_some_and(is_late),
        };
        if is_due {
            let pause = self.extend();
            self.untold.extend(pause.map(Pause::ongoing));
        }

        // After its successor, so that no reader finds the rest of its time complete.
        self.untold.extend(ended);
    }

    /// States what this run leaves unread.
    pub(super) fn stop(&mut self, table: &Table, has_problem: bool) {
        let ended = self.advance(table, has_problem);
        if self.read_until != self.scanned_at || has_problem || !self.scans.is_empty() {
            let pause = self.extend();
            self.untold.extend(pause);
        }
        self.untold.extend(ended);
    }

    /// Follows [`Coverage::stop`] if the files will grow: states a pause that the next run ends.
    pub(super) fn await_next_run(&mut self) {
        if self.scanned_at == 0 {
            return;
        }

        let pause = Pause::new(self.read_until, UNTIL_NEXT_RUN);
        let replaced = self.stated.replace(pause);
        self.untold.push(pause);
        self.untold.extend(replaced.map(|it| Pause { is_withdrawn: true, ..it }));
    }

    pub(super) fn take_untold(&mut self) -> Vec<Pause> {
        mem::take(&mut self.untold)
    }

    /// Advances `read_until`, and returns the withdrawal of the pause that began at its old value.
    fn advance(&mut self, table: &Table, has_problem: bool) -> Option<Pause> {
        if has_problem {
            self.scans.clear();
        }

        let mut ended = None;
        while let Some(scan) = self.scans.front_mut()
            && scan.goals.check(table)
        {
            if scan.is_conclusive {
                self.read_until = scan.at.wall;
                ended = ended.or(self.stated.take());
            }
            self.scans.pop_front();
        }
        ended.map(|pause| Pause { until: self.now, is_withdrawn: true, ..pause })
    }

    /// Returns the pause from `read_until` to now, unless this run follows no files.
    fn extend(&mut self) -> Option<Pause> {
        if self.scanned_at == 0 {
            return None;
        }
        let pause = self.stated.get_or_insert_with(|| Pause::new(self.read_until, self.now));
        pause.until = self.now;
        Some(*pause)
    }
}
