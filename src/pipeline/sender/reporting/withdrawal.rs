//! Finds the loss reports that wait for a blocked topic and must be withdrawn from the spool.
//!
//! A report is an ordinary record, so a flush, a close and the removal of an orphan would all wait
//! for it. Its content returns to the loss journal instead, and goes to a topic that works. Its
//! record number is reported as `rejected`, so that readers see no unexplained gap.
//!
//! A queue that holds only reports is withdrawn after [`PATIENCE`] if a flush waits, its spool is
//! an orphan, or another topic works. Over HTTP, where a store can refuse reports alone, those
//! ahead of other records are withdrawn too: after [`PATIENCE`] if a flush waits, and otherwise
//! after [`FOLLOWERS_PATIENCE`].

use std::sync::Arc;
use std::time::Duration;

use crate::batch::DecompressedBatch;
use crate::pipeline::losses::Reported;
use crate::pipeline::sender::backlog::selection::{OWN, Position, Selection, SpoolId};
use crate::pipeline::sender::context::SenderContext;
use crate::pipeline::sender::payload::Payload;
use crate::pipeline::sender::routers::batch::Encoding;
use crate::primitives::ids::{InstanceId, Moment};
use crate::primitives::vec_map::{VecMap, VecSet};
use crate::storage::spool::QueueKey;

/// How long a report may wait for a blocked topic, which may be about to get created or a leader.
const PATIENCE: Duration = Duration::from_secs(2);
/// How long a report may hold up later records while no flush waits. A store can refuse reports
/// alone, as Loki does at its limit of streams, but a rate limit is more likely.
const FOLLOWERS_PATIENCE: Duration = Duration::from_secs(10);
/// The interval between searches.
pub(crate) const INTERVAL: Duration = Duration::from_millis(250);

/// A frame of reports to withdraw.
pub(crate) struct Withdrawal {
    pub(crate) selection: Selection,
    pub(crate) reports: Vec<Reported>,
    /// Why its topic is blocked.
    pub(crate) cause: String,
}

/// The frames of reports at the start of a queue.
struct Head {
    frames: Vec<(Selection, Vec<Reported>)>,
    /// Whether other records wait behind them.
    has_followers: bool,
}

#[derive(Default)]
pub(crate) struct Withdrawals {
    /// When each frame of reports was first found in a blocked topic.
    found_at: VecMap<Position, Moment>,
    /// The first frame of other records in each blocked queue.
    other_heads: VecSet<Position>,
    next_at: Moment,
}

impl Withdrawals {
    pub(crate) fn is_search_due(&self, now: Moment) -> bool {
        now >= self.next_at
    }

    /// Returns the frames of reports to withdraw now. `causes` says why each blocked topic is
    /// blocked, except in an outage. `is_flushing` says whether a flush waits.
    pub(crate) fn search(
        &mut self,
        cx: &mut SenderContext,
        causes: &VecMap<Arc<str>, String>,
        is_flushing: bool,
    ) -> Vec<Withdrawal> {
        let mut due = Vec::new();
        self.next_at = cx.now.after(INTERVAL);
        let earlier = std::mem::take(&mut self.found_at);
        let earlier_heads = std::mem::take(&mut self.other_heads);

        for queue in cx.backlog.keys() {
            let Some(cause) = causes.get(&queue.topic) else { continue };
            let is_replaceable = cx.backlog.mailbox().losses().has_better_topic(&queue.topic);
            for spool in cx.backlog.open_spools() {
                let Some(head) = self.head(cx, spool, &queue, &earlier_heads) else { continue };
                // Readers count a withdrawn report as lost, so it stays unless that helps.
                let patience = if head.has_followers && !cx.settings.target.scheme.makes_documents {
                    // Kafka refuses whole topics, and its later batches may have sequence numbers.
                    None
                } else if is_flushing {
                    Some(PATIENCE)
                } else if head.has_followers {
                    Some(FOLLOWERS_PATIENCE)
                } else {
                    (is_replaceable || spool != OWN).then_some(PATIENCE)
                };

                for (selection, reports) in head.frames {
                    let since = earlier.get(&selection.position()).copied().unwrap_or(cx.now);
                    self.found_at.insert(selection.position(), since);
                    if patience.is_some_and(|patience| cx.now.since(since) >= patience) {
                        due.push(Withdrawal { selection, reports, cause: cause.clone() });
                    }
                }
            }
        }
        due
    }

    /// Returns the frames of reports with which `queue` in `spool` begins. The frames at
    /// `known_others` are not read again.
    fn head(
        &mut self,
        cx: &mut SenderContext,
        spool: SpoolId,
        queue: &QueueKey,
        known_others: &VecSet<Position>,
    ) -> Option<Head> {
        let source = cx.backlog.source(spool)?;
        let instance = source.slot.instance();
        if source.reader.queue(queue)?.error_bytes == 0 {
            return None;
        }

        let mut frames = Vec::new();
        let mut next = 0;
        while let Some(entry) = cx.backlog.reader(spool)?.find(queue, next).ok()? {
            next = entry.records().end;
            let ranges = cx.backlog.reader(spool)?.unresolved(&entry);
            let frame = Selection { spool, queue: queue.clone(), ranges };

            let mut reports = None;
            if entry.has_errors && !known_others.contains(&frame.position()) {
                let payload = cx.payloads.build(&mut cx.backlog, &frame, Encoding::default(), &[]);
                reports = reports_in(&payload.ok()?, instance);
            }
            let Some(reports) = reports else {
                self.other_heads.insert(frame.position());
                return Some(Head { frames, has_followers: true });
            };
            frames.push((frame, reports));
        }
        Some(Head { frames, has_followers: false })
    }
}

/// Returns what the records of `payload` report, or `None` if one of them is no loss report.
/// `writer` is the instance in whose spool they are.
pub(crate) fn reports_in(payload: &Payload, writer: InstanceId) -> Option<Vec<Reported>> {
    let batch = DecompressedBatch::new(&payload.header(), payload.body()).ok()?;
    let reports = batch.records().map(|record| {
        let record = record.ok()?;
        let header = |name: &str| record.headers().find(|it| it.0 == name.as_bytes())?.1;
        Reported::read(&header, writer)
    });
    reports.collect()
}
