//! What was looked at ahead, and whose turn it is.
//!
//! An *origin* has records that keep their order; of each one head stands in the queue, by its
//! time: a batch that was looked at, or the records that are left of one that was read.

use std::collections::BTreeMap;
use std::collections::HashMap;

use crate::common::ids::InstanceId;
use crate::inspect::catalogue::Entry;
use crate::inspect::repeats::ForeignBatch;
use crate::inspect::repeats::Repeats;
use crate::inspect::survey;
use crate::inspect::survey::Owner;
use crate::inspect::survey::Run;
use crate::inspect::survey::SurveyError;
use crate::inspect::timeline::NANOS_PER_MILLI;
use crate::inspect::timeline::open_batch::OpenBatch;
use crate::inspect::unread::UnreadFile;
use crate::log_files::StoredBatch;

/// How much of the files is looked at ahead.
const AHEAD_BYTES_MAX: u64 = 128 << 20;
/// How many batches are.
const AHEAD_MAX: usize = 1 << 16;
/// Records in memory at which no further batch is read: what is there is given out first.
const OPEN_BYTES_MAX: usize = 64 << 20;

/// Those of one process in one topic, or those of a batch of anybody else.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Origin {
    /// The process's run, and the number of the topic.
    Process(InstanceId, usize),
    /// By its arrival.
    Batch(u64),
}

/// A batch that was looked at.
pub(crate) struct Ahead {
    /// The index of its file.
    pub file: usize,
    /// Where it begins there.
    pub position: u64,
    /// What of it was not met before.
    pub entries: Vec<Entry>,
    bytes: u64,
    starts: i64,
}

/// What comes next of an origin.
pub(crate) enum Head {
    /// Its first batch of those that were looked at.
    Ahead,
    /// The records of a batch that was read.
    Open(OpenBatch),
}

/// See the module's head.
#[derive(Default)]
pub(crate) struct Queue {
    /// By origin, number of the first record, and arrival.
    ahead: BTreeMap<(Origin, u64, u64), Ahead>,
    ahead_bytes: u64,
    arrivals: u64,
    heads: BTreeMap<(i64, Origin), Head>,
    /// Under which time an origin's head stands.
    times: HashMap<Origin, i64>,
    open_bytes: usize,
    repeats: Repeats,
    scratch: Vec<u8>,
}

impl Queue {
    /// Whether enough was looked at.
    pub(crate) fn is_full(&self) -> bool {
        self.ahead_bytes >= AHEAD_BYTES_MAX || self.ahead.len() >= AHEAD_MAX
    }

    /// The time of the first head.
    pub(crate) fn next_time(&self) -> Option<i64> {
        self.heads.first_key_value().map(|((time, _), _)| *time)
    }

    /// Looks at a batch. Duplicates are left out, and so is a batch that is all after `until_ms`.
    pub(crate) fn add(
        &mut self,
        index: usize,
        file: &UnreadFile,
        batch: &StoredBatch<'_>,
        until_ms: i64,
    ) -> Result<(), SurveyError> {
        let survey = survey::survey(&batch.header, batch.body, &mut self.scratch)?;
        // The header has only the first timestamp, which need not be the oldest.
        if survey.oldest_ms > Some(until_ms) {
            return Ok(());
        }
        let mut entries = Vec::new();
        for run in &survey.runs {
            let fresh = self.fresh(run, file, batch);
            entries.extend(fresh.into_iter().map(|Run { index: first, count, owner }| Entry {
                file: index,
                position: batch.position,
                index: first,
                count,
                owner,
            }));
        }
        self.arrivals += 1;
        let (origin, first_record) = match (survey.runs.as_slice(), entries.first()) {
            (_, None) => return Ok(()),
            ([Run { owner: Owner::Ours { instance, first_record }, .. }, rest @ ..], _)
                if rest.iter().all(|run| run.owner.instance() == Some(*instance)) =>
            {
                (Origin::Process(*instance, file.topic), *first_record)
            }
            _ => (Origin::Batch(self.arrivals), 0),
        };
        let (position, bytes) = (batch.position, batch.end() - batch.position);
        let starts = survey.oldest_ms.unwrap_or_default().saturating_mul(NANOS_PER_MILLI);
        self.ahead_bytes += bytes;
        let ahead = Ahead { file: index, position, entries, bytes, starts };
        self.ahead.insert((origin, first_record, self.arrivals), ahead);
        // It may come before the one that was the first.
        let time = self.times.get(&origin).copied();
        if let Some(Head::Open(_)) = time.and_then(|time| self.heads.get(&(time, origin))) {
            return Ok(());
        }
        if let Some(time) = time {
            self.heads.remove(&(time, origin));
        }
        self.go_on(origin);
        Ok(())
    }

    fn fresh(&mut self, run: &Run, file: &UnreadFile, batch: &StoredBatch<'_>) -> Vec<Run> {
        let Owner::Ours { instance, first_record } = run.owner else {
            let name = ForeignBatch::of(&batch.header, run.index, file.partition);
            let is_fresh = name.is_none_or(|name| self.repeats.is_fresh(name));
            return if is_fresh { vec![*run] } else { Vec::new() };
        };
        let records = first_record..first_record.saturating_add(run.count.into());
        let fresh = self.repeats.fresh(instance, records);
        let place = |number: u64| u32::try_from(number - first_record).unwrap_or(run.count);
        let as_run = |part: std::ops::Range<u64>| Run {
            index: run.index + place(part.start),
            count: place(part.end) - place(part.start),
            owner: Owner::Ours { instance, first_record: part.start },
        };
        fresh.into_iter().map(as_run).collect()
    }

    /// Takes the head whose turn it is.
    pub(crate) fn take_head(&mut self) -> Option<(Origin, Head)> {
        let turn = self.next_turn()?;
        let head = self.heads.remove(&turn)?;
        self.times.remove(&turn.1);
        if let Head::Open(batch) = &head {
            self.open_bytes -= batch.bytes();
        }
        Some((turn.1, head))
    }

    /// Whose turn is next, and from when. While much is in memory, only of what is there already.
    pub(crate) fn next_turn(&self) -> Option<(i64, Origin)> {
        let mut heads = self.heads.iter();
        let is_open = |(_, head): &(_, &Head)| matches!(head, Head::Open(_));
        let open = (self.open_bytes >= OPEN_BYTES_MAX).then(|| heads.find(is_open)).flatten();
        open.or_else(|| self.heads.iter().next()).map(|(turn, _)| *turn)
    }

    /// The first batch of this origin.
    pub(crate) fn take_ahead(&mut self, origin: Origin) -> Option<Ahead> {
        let key = *self.first_of(origin)?.0;
        let ahead = self.ahead.remove(&key)?;
        self.ahead_bytes -= ahead.bytes;
        Some(ahead)
    }

    /// Puts back what is left of a batch; where that is nothing, the next one takes its place.
    pub(crate) fn put(&mut self, origin: Origin, batch: OpenBatch) {
        match batch.next_time() {
            Some(time) => {
                self.open_bytes += batch.bytes();
                self.line_up(time, origin, Head::Open(batch));
            }
            None => self.go_on(origin),
        }
    }

    /// Lines up the first batch of this origin that was looked at.
    pub(crate) fn go_on(&mut self, origin: Origin) {
        if let Some(time) = self.first_of(origin).map(|(_, ahead)| ahead.starts) {
            self.line_up(time, origin, Head::Ahead);
        }
    }

    fn line_up(&mut self, time: i64, origin: Origin, head: Head) {
        self.times.insert(origin, time);
        self.heads.insert((time, origin), head);
    }

    fn first_of(&self, origin: Origin) -> Option<(&(Origin, u64, u64), &Ahead)> {
        let first = self.ahead.range((origin, 0, 0)..).next();
        first.filter(|((of, ..), _)| *of == origin)
    }
}
