//! Tracks which topics can be expected to take a loss report.
//!
//! A report that its topic does not take is itself lost, so a topic that has just taken a record is
//! preferred to one that was never tried.
//!
//! After a withdrawal of its reports, a topic gets the next round once it has taken a record. From
//! the second withdrawal in a row, it also waits for [`PAUSE_MIN`], which doubles up to
//! [`PAUSE_MAX`].

use std::sync::Arc;
use std::time::Duration;

use crate::primitives::ids::Moment;
use crate::primitives::vec_map::VecMap;

/// A topic is *stuck* once its backlog has not moved for this long, outside an outage.
const STUCK_AFTER: Duration = Duration::from_secs(2);
/// How long a topic gets no report after the second withdrawal in a row. Each further one doubles
/// it. After the first, the whole topic may have been blocked, so one record is proof enough.
const PAUSE_MIN: Duration = Duration::from_secs(60);
const PAUSE_MAX: Duration = Duration::from_secs(3_600);
/// The maximum number of topics that are tracked. Only those of adopted spools can reach it.
const TOPICS_MAX: usize = 1024;

/// What the sender sees of its destination.
pub(crate) struct Observation<'a> {
    pub now: Moment,
    /// False during an outage, which says nothing about any topic.
    pub is_reachable: bool,
    /// Whether a report may test a topic that has no backlog.
    pub may_test: bool,
    /// The topics that have a backlog.
    pub waiting: &'a [&'a Arc<str>],
    /// The topics that the destination refuses, or one of whose partitions it refuses.
    pub blocked: &'a [&'a str],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    Working,
    /// It has no backlog, so only a report can tell whether it works.
    Untested,
    /// Its backlog will soon tell.
    Undecided,
    Unusable,
}

#[derive(Debug, Default)]
struct Topic {
    /// Whether it has taken a record, and has not been stuck since.
    has_worked: bool,
    /// Whether it has taken a record since the last outage, and since it last lost a report.
    is_confirmed: bool,
    /// Since when its backlog has not moved, if it has one.
    waiting_since: Option<Moment>,
    is_blocked: bool,
    /// Whether a report was withdrawn from it since it last took a record.
    has_withdrawal: bool,
    /// The pause that the next withdrawal causes.
    next_pause: Duration,
    /// It gets no report before this moment, even if it takes other records.
    paused_until: Moment,
    rejects_reports: bool,
}

#[derive(Debug, Default)]
pub(super) struct Topics {
    /// The topic of the URL.
    default: Arc<str>,
    known: VecMap<Arc<str>, Topic>,
    now: Moment,
    may_test: bool,
}

/// Methods that note what has happened.
impl Topics {
    pub(super) fn set_default(&mut self, topic: &str) {
        self.default = topic.into();
        self.known.get_or_insert_default(self.default.clone());
    }

    pub(super) fn observe(&mut self, observation: &Observation<'_>) {
        let Observation { now, is_reachable, may_test, waiting, blocked } = *observation;
        self.now = now;
        self.may_test = may_test;

        // A topic with a backlog is tracked from now on.
        for name in waiting {
            self.update(name, |_| {});
        }

        for (name, topic) in self.known.iter_mut() {
            let since = topic.waiting_since.filter(|_| is_reachable).unwrap_or(now);
            topic.waiting_since = waiting.contains(&name).then_some(since);
            topic.is_blocked = is_reachable && blocked.contains(&&**name);
            topic.has_worked &= !topic.is_stuck(now);
            topic.is_confirmed &= is_reachable && topic.has_worked;
        }
    }

    pub(super) fn on_delivered(&mut self, name: &Arc<str>) {
        self.update(name, |topic| {
            topic.has_worked = true;
            topic.is_confirmed = true;
            topic.waiting_since = None;
            topic.has_withdrawal = false;
        });
    }

    pub(super) fn on_report_lost(&mut self, name: &Arc<str>) {
        self.update(name, |topic| topic.is_confirmed = false);
    }

    pub(super) fn on_report_withdrawn(&mut self, name: &Arc<str>) {
        let now = self.now;
        self.update(name, |topic| {
            if !topic.withholds_reports(now) {
                topic.paused_until = now.after(topic.next_pause);
                topic.next_pause = (topic.next_pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
            }
            topic.has_withdrawal = true;
        });
    }

    pub(super) fn on_report_delivered(&mut self, name: &Arc<str>) {
        self.update(name, |topic| {
            topic.next_pause = Duration::ZERO;
            topic.paused_until = Moment(0);
        });
    }

    pub(super) fn on_report_rejected(&mut self, name: &Arc<str>) {
        self.update(name, |topic| topic.rejects_reports = true);
    }

    fn update(&mut self, name: &Arc<str>, change: impl FnOnce(&mut Topic)) {
        if let Some(topic) = self.known.get_mut(name) {
            change(topic);
        } else if self.known.len() < TOPICS_MAX {
            change(self.known.get_or_insert_default(name.clone()));
        }
    }
}

/// Methods that choose among the topics.
impl Topics {
    /// Returns whether a topic that has lost records should get their report. `has_answered` says
    /// that it has rejected them, which shows that it exists.
    pub(super) fn takes_own_report(&self, name: &str, has_answered: bool) -> bool {
        let standing = self.standing(name);
        let is_promising =
            standing == Standing::Working || (has_answered && standing == Standing::Untested);
        is_promising && !self.holds(name, |topic| topic.rejects_reports)
    }

    /// Returns the topic for the reports that cannot go to the topic of their records, or `None` if
    /// they must wait.
    pub(super) fn fallback(&self) -> Option<&Arc<str>> {
        if self.is_undecided(&self.default) {
            return None;
        }

        let is_willing = |name: &&Arc<str>| !self.holds(name, |topic| topic.rejects_reports);
        let names = std::iter::once(&self.default).chain(self.known.keys());
        let working = names.filter(|name| self.standing(name) == Standing::Working);
        if let Some(name) = working.clone().find(is_willing) {
            return Some(name);
        }

        if self.has_undecided() {
            return None;
        }
        let untested = Some(&self.default).filter(|it| self.standing(it) == Standing::Untested);
        // A topic that has rejected one report may still take another.
        untested.filter(is_willing).or_else(|| working.chain(untested).next())
    }

    /// Returns whether a topic that has rejected no report is worth a try.
    pub(super) fn has_willing(&self) -> bool {
        let mut willing = self.known.iter().filter(|(_, topic)| !topic.rejects_reports);
        willing.any(|(name, _)| match self.standing(name) {
            Standing::Working | Standing::Undecided => true,
            Standing::Untested => *name == self.default,
            Standing::Unusable => false,
        })
    }

    pub(super) fn has_working(&self) -> bool {
        self.known.keys().any(|name| self.standing(name) == Standing::Working)
    }

    /// Returns whether the last resort, the URL's topic, is refused, and no other is about to work.
    pub(super) fn are_exhausted(&self) -> bool {
        let is_refused = |topic: &Topic| {
            topic.withholds_reports(self.now) || (topic.is_blocked && topic.is_stuck(self.now))
        };
        self.holds(&self.default, is_refused) && !self.has_undecided()
    }

    pub(super) fn is_undecided(&self, name: &str) -> bool {
        self.standing(name) == Standing::Undecided
    }

    pub(super) fn is_stuck(&self, name: &str) -> bool {
        self.holds(name, |topic| topic.is_stuck(self.now))
    }

    pub(super) fn is_blocked(&self, name: &str) -> bool {
        self.holds(name, |topic| topic.is_blocked)
    }

    pub(super) fn has_withdrawal(&self, name: &str) -> bool {
        self.holds(name, |topic| topic.has_withdrawal)
    }

    fn has_undecided(&self) -> bool {
        self.known.keys().any(|name| self.is_undecided(name))
    }

    fn holds(&self, name: &str, condition: impl FnOnce(&Topic) -> bool) -> bool {
        self.known.get(name).is_some_and(condition)
    }

    fn standing(&self, name: &str) -> Standing {
        match self.known.get(name) {
            Some(topic) if topic.withholds_reports(self.now) || topic.is_stuck(self.now) => {
                Standing::Unusable
            }
            Some(topic) if topic.is_confirmed => Standing::Working,
            Some(topic) if topic.waiting_since.is_some() => Standing::Undecided,
            Some(topic) if self.may_test && topic.has_worked => Standing::Working,
            Some(_) if self.may_test => Standing::Untested,
            Some(_) | None => Standing::Unusable,
        }
    }
}

impl Topic {
    fn withholds_reports(&self, now: Moment) -> bool {
        self.has_withdrawal || now < self.paused_until
    }

    fn is_stuck(&self, now: Moment) -> bool {
        self.waiting_since.is_some_and(|since| now.since(since) >= STUCK_AFTER)
    }
}
