//! Finds the loss reports that wait for a blocked topic and must be withdrawn from the spool.
//!
//! A report is an ordinary record, so a flush, a close and the removal of an orphan would all wait
//! for it. Its content returns to the loss journal instead, and goes to a topic that works.

use std::sync::Arc;
use std::time::Duration;

use crate::batch::DecompressedBatch;
use crate::coordination::losses::Reported;
use crate::primitives::ids::{InstanceId, Moment};
use crate::primitives::vec_map::VecMap;
use crate::sender::batch::Encoding;
use crate::sender::context::SenderContext;
use crate::sender::payload::Payload;
use crate::sender::selection::{OWN, Position, Selection, SpoolId};
use crate::spool::QueueKey;

/// How long a report may wait for a blocked topic, which may be about to get created or a leader.
const PATIENCE: Duration = Duration::from_secs(2);
/// The interval between searches.
pub(super) const INTERVAL: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct Withdrawals {
    /// When each frame of reports was first found in a blocked topic.
    found_at: VecMap<Position, Moment>,
    next_at: Moment,
}

impl Withdrawals {
    pub(super) fn is_search_due(&self, now: Moment) -> bool {
        now >= self.next_at
    }

    /// Returns the frames of reports to withdraw now, each with the cause of its topic's block.
    /// `causes` has that cause by topic, except in an outage. `is_flushing` says whether a flush
    /// waits.
    pub(super) fn search(
        &mut self,
        cx: &mut SenderContext,
        causes: &VecMap<Arc<str>, String>,
        is_flushing: bool,
    ) -> Vec<(Selection, String)> {
        let mut due = Vec::new();
        self.next_at = cx.now.after(INTERVAL);
        let earlier = std::mem::take(&mut self.found_at);
        for queue in cx.backlog.keys() {
            let Some(cause) = causes.get(&queue.topic) else { continue };
            let is_replaceable = cx.backlog.mailbox().losses().has_better_topic(&queue.topic);
            for spool in cx.backlog.open_spools() {
                // A withdrawn report counts as lost, so it stays unless that gains something.
                let is_in_the_way = is_flushing || is_replaceable || spool != OWN;
                for frame in only_reports(cx, spool, &queue).unwrap_or_default() {
                    let since = earlier.get(&frame.position()).copied().unwrap_or(cx.now);
                    self.found_at.insert(frame.position(), since);
                    if is_in_the_way && cx.now.since(since) >= PATIENCE {
                        due.push((frame, cause.clone()));
                    }
                }
            }
        }
        due
    }
}

/// Returns the pending records of each frame of `queue` in `spool`, if they are all loss reports.
fn only_reports(
    cx: &mut SenderContext,
    spool: SpoolId,
    queue: &QueueKey,
) -> Option<Vec<Selection>> {
    let source = cx.backlog.source(spool)?;
    let instance = source.slot.instance();
    source.reader.queue(queue).filter(|it| it.error_bytes == it.bytes)?;
    let mut frames = Vec::new();
    let mut next = 0;
    while let Some(entry) = cx.backlog.reader(spool)?.find(queue, next).ok()? {
        next = entry.records().end;
        let ranges = cx.backlog.reader(spool)?.unresolved(&entry);
        let frame = Selection { spool, queue: queue.clone(), ranges };
        let payload = cx.payloads.build(&mut cx.backlog, &frame, Encoding::default(), &[]).ok()?;
        reports_in(&payload, instance)?;
        frames.push(frame);
    }
    Some(frames)
}

/// Returns what the records of `payload` report, or `None` if one of them is no loss report.
/// `writer` is the instance in whose spool they are.
pub(super) fn reports_in(payload: &Payload, writer: InstanceId) -> Option<Vec<Reported>> {
    let batch = DecompressedBatch::new(&payload.header(), payload.body()).ok()?;
    let reports = batch.records().map(|record| {
        let record = record.ok()?;
        let header = |name: &str| record.headers().find(|it| it.0 == name.as_bytes())?.1;
        Reported::read(&header, writer)
    });
    reports.collect()
}
