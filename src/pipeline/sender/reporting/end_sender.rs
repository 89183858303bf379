//! Tells receivers the ends of instances, and keeps the untold ones in this process's slot.
//!
//! A *round* sends some ends on every connection, so that each receiver's directory shows what the
//! others should have. One receiver that has stored them is enough. Watermarks are sent once on
//! every connection, outside the rounds. Kafka and the HTTP outputs get both on one connection, for
//! `watermarks.topic`.
//!
//! Invariant: no end is told while a loss is unreported. That loss may be of an instance that no
//! receiver knows, and the end would then make the receivers look complete.

use std::sync::Arc;
use std::time::Duration;

use crate::config::Settings;
use crate::outputs::session::{Answer, Event, Routing};
use crate::pipeline::losses::ends::{Ends, PeerSupport};
use crate::pipeline::sender::context::SenderContext;
use crate::pipeline::sender::reporting::watermark_topic::POST_TIME;
use crate::pipeline::shared::mailbox::Mailbox;
use crate::pipeline::shared::spool_handle::SpoolHandle;
use crate::primitives::end::{End, EndKind};
use crate::primitives::ids::{LaneId, Moment};
use crate::record::line;
use crate::ring::Arena;
use crate::stats::Notice;
use crate::sys::fs::stderr;

/// The most ends in one request, which then has at most 64 KiB.
const ROUND_ENDS_MAX: usize = 64;
/// The token of a request with watermarks, which no round has.
const WATERMARKS_TOKEN: u64 = 0;
/// How long a round waits for the first receiver to store its ends.
const ROUND_TIME: Duration = Duration::from_secs(2);
/// How long it then waits for the other receivers, including those that are still connecting.
const OTHERS_TIME: Duration = Duration::from_millis(30);
/// The pause after a save has failed, and after the second failed round in a row.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The pause between rounds doubles up to this. A proxy may close the connection at each request.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(300);

struct Round {
    token: u64,
    ends: Vec<End>,
    asked: Vec<LaneId>,
    /// Those of `asked` that have neither answered nor closed.
    pending: Vec<LaneId>,
    is_stored: bool,
    until: Moment,
}

pub(crate) struct EndSender {
    round: Option<Round>,
    last_token: u64,
    tell_at: Moment,
    /// The pause that follows if the next round fails.
    pause: Duration,
    save_at: Moment,
    /// Whether no server is reachable.
    is_failing: bool,
    /// What to tell once this process has delivered a record, if its batches do not carry its name.
    introduction: Option<End>,
    /// The watermarks that were sent last. A broker may turn out not to lead their partition.
    sent_watermarks: Vec<End>,
}

impl EndSender {
    /// `arena` is that of a client, with the index of this destination.
    pub(crate) fn new(
        settings: &Settings,
        mailbox: &Mailbox,
        arena: Option<&(Arc<Arena>, usize)>,
    ) -> Self {
        if !settings.may_take_ends() {
            mailbox.ends().peer_support = PeerSupport::Unsupported;
        }

        let needs_introduction = settings.watermarks_topic().is_some()
            || settings.target.scheme.routing == Routing::Partitions;
        let own = match arena {
            Some((arena, index)) if needs_introduction => arena.destination_infos().get(*index),
            Some(_) | None => None,
        };

        Self {
            round: None,
            last_token: 0,
            tell_at: Moment(0),
            pause: Duration::ZERO,
            save_at: Moment(0),
            is_failing: false,
            sent_watermarks: Vec::new(),
            introduction: own.map(|own| End::new(own.instance, EndKind::Open, &own.origin)),
        }
    }

    /// Notes whether no server is reachable. A closing thread then need not wait.
    pub(crate) fn set_failing(&mut self, cx: &mut SenderContext, is_failing: bool) {
        if self.is_failing != is_failing && !cx.backlog.mailbox().ends().untold().is_empty() {
            cx.wake_by(cx.now);
        }
        self.is_failing = is_failing;
    }

    /// Takes over the ends of the `drained` orphans, which are about to be removed.
    pub(crate) fn take_over(
        &mut self,
        cx: &mut SenderContext,
        mailbox: &Mailbox,
        drained: &[SpoolHandle],
    ) {
        for end in drained.iter().flat_map(|orphan| orphan.slot.ends()) {
            mailbox.ends().add(end);
            cx.wake_by(cx.now);
        }
        if !drained.is_empty() {
            self.save(cx, mailbox);
        }
    }

    /// Notes whether a new connection takes ends, and the answers of the current round.
    pub(crate) fn observe(&mut self, cx: &mut SenderContext, lane: LaneId, event: &Event) {
        if let Event::Ready = event {
            let takes_ends = cx.pool.cluster(lane).is_some_and(|cluster| cluster.takes_ends());
            let mut ends = cx.backlog.mailbox().ends();
            if takes_ends {
                ends.peer_support = PeerSupport::Supported;
                cx.watermark_topic = None;
            } else if ends.peer_support == PeerSupport::Unknown && cx.watermark_topic.is_none() {
                ends.peer_support = PeerSupport::Unsupported;
            }
            // A lane keeps its ID when it reconnects.
            if let Some(round) = &mut self.round {
                round.asked.retain(|asked| *asked != lane);
            }
        }

        if let Event::EndsAnswered { token, is_stored } = *event {
            self.handle_answer(cx, lane, token, is_stored);
        }

        if let Event::EndsProduced { token, answer } = event
            && let Some(topic) = &mut cx.watermark_topic
        {
            topic.handle_answer(answer);
            let is_stored = matches!(answer, Answer::Delivered(_));
            if is_stored {
                // A watermark can show that the topic works again.
                self.tell_at = cx.now;
            } else if *token == WATERMARKS_TOKEN && topic.is_worth_retrying() {
                for watermark in self.sent_watermarks.drain(..) {
                    cx.backlog.mailbox().ends().add_watermark(watermark);
                }
            }
            self.handle_answer(cx, lane, *token, is_stored);
        }
    }

    fn handle_answer(&mut self, cx: &SenderContext, lane: LaneId, token: u64, is_stored: bool) {
        if let Some(round) = self.round.as_mut().filter(|round| round.token == token) {
            round.pending.retain(|pending| *pending != lane);
            if is_stored {
                round.is_stored = true;
                round.until = round.until.min(cx.now.after(OTHERS_TIME));
            }
        }
    }

    /// Queues the requests that are due.
    pub(crate) fn tell(&mut self, cx: &mut SenderContext, mailbox: &Mailbox) {
        self.finish_round(cx, mailbox);
        maintain_topic(cx, mailbox);

        let has_unreported = mailbox.losses().journal.has_unreported();
        let mut ends = mailbox.ends();
        if ends.peer_support == PeerSupport::Supported
            && let Some(end) = self.introduction.take_if(|_| has_delivered(cx))
        {
            ends.add_transient(&end);
        }

        if ends.has_watermarks() && !has_unreported && can_send(cx) {
            self.sent_watermarks = ends.take_watermarks();
            send_watermarks(cx, &self.sent_watermarks);
        }

        if ends.untold().is_empty() {
            return;
        }
        if is_unwanted(cx, &ends) {
            return ends.discard();
        }

        let may_tell =
            !has_unreported && !is_own_end_early(cx, ends.untold()) && cx.is_due(self.tell_at);
        let is_unavailable =
            cx.watermark_topic.as_ref().is_some_and(|it| it.is_unavailable(cx.now));
        ends.set_stuck(self.is_failing || is_unavailable || !may_tell);

        if may_tell && self.round.is_none() && can_send(cx) {
            let is_posted = cx.watermark_topic.as_ref().is_some_and(|it| !it.is_partitioned());
            self.last_token += 1;
            self.round = Some(Round {
                token: self.last_token,
                ends: ends.untold().iter().take(ROUND_ENDS_MAX).cloned().collect(),
                asked: Vec::new(),
                pending: Vec::new(),
                is_stored: false,
                until: cx.now.after(if is_posted { POST_TIME } else { ROUND_TIME }),
            });
        }
        drop(ends);

        if let Some(round) = &mut self.round {
            round.ask(cx);
        }
    }

    fn finish_round(&mut self, cx: &mut SenderContext, mailbox: &Mailbox) {
        let Some(round) = &mut self.round else { return };
        round.ask(cx);
        round.pending.retain(|lane| {
            let is_posting = cx.pool.session(*lane).is_some_and(|it| it.is_posting_ends());
            is_posting || cx.pool.cluster(*lane).is_some()
        });

        let awaits_others = cx.watermark_topic.is_none() && is_connecting(cx);
        let is_answered = round.pending.is_empty() && !awaits_others;
        if !is_answered && cx.now < round.until {
            return;
        }

        if round.is_stored {
            mailbox.ends().on_told(&round.ends);
            self.pause = Duration::ZERO;
        } else {
            self.tell_at = cx.now.after(self.pause);
            self.pause = (self.pause * 2).clamp(RETRY_PAUSE, RETRY_PAUSE_MAX);
        }
        self.round = None;
    }

    /// Saves the untold ends in this process's slot, if it lacks some or has only told ones.
    pub(crate) fn save(&mut self, cx: &mut SenderContext, mailbox: &Mailbox) {
        let ends = mailbox.ends();
        let is_obsolete = ends.untold().is_empty() && !cx.backlog.own().slot.ends().is_empty();
        let is_needed = ends.has_unsaved() && !is_unwanted(cx, &ends);
        if !(is_needed || is_obsolete) || !cx.is_due(self.save_at) {
            return;
        }

        let untold = ends.untold().to_vec();
        drop(ends);
        let slot = &mut cx.backlog.own().slot;
        slot.set_ends(untold);
        if slot.save_notes().is_ok() {
            mailbox.ends().on_saved(slot.ends());
        } else {
            self.save_at = cx.now.after(RETRY_PAUSE);
        }
    }
}

impl Round {
    /// Sends the request on the connections that have not got it yet.
    fn ask(&mut self, cx: &mut SenderContext) {
        let mut texts = None;
        for lane in cx.pool.ids() {
            if !self.asked.contains(&lane)
                && let Some(cluster) = cx.pool.cluster(lane).filter(|it| it.takes_ends())
            {
                let texts = texts
                    .get_or_insert_with(|| Vec::from_iter(self.ends.iter().map(End::to_string)));
                if cluster.tell_ends(cx.now, self.token, texts) {
                    self.asked.push(lane);
                    self.pending.push(lane);
                }
            }
        }

        if let Some(topic) = &mut cx.watermark_topic
            && self.asked.is_empty()
            && let Some(lane) = topic.send(&mut cx.pool, cx.now, self.token, &self.ends)
        {
            self.asked.push(lane);
            self.pending.push(lane);
        }

        cx.wake_by(self.until);
    }
}

/// Makes the state of `watermarks.topic` known, and has it find a leader if ends are waiting.
fn maintain_topic(cx: &mut SenderContext, mailbox: &Mailbox) {
    let Some(topic) = &mut cx.watermark_topic else { return };
    topic.check_post(&mut cx.pool, cx.now);
    if let Some(warning) = topic.take_warning() {
        if cx.settings.client.behaviour.prints_topic_warning {
            let _unless_blocked = stderr::write_within(
                &format!("logdrive: {}\n", line::plain(warning.as_bytes())),
                Duration::ZERO,
            );
        }
        cx.notices.insert(Notice::NoWatermarks, warning);
    }

    let mut ends = mailbox.ends();
    ends.peer_support = topic.support();
    let is_needed = ends.has_watermarks() || !ends.untold().is_empty();
    if is_needed && let Some(at) = topic.search(&mut cx.pool, cx.now) {
        cx.wake_by(at);
    }
}

fn send_watermarks(cx: &mut SenderContext, watermarks: &[End]) {
    if let Some(topic) = &mut cx.watermark_topic {
        for watermarks in watermarks.chunks(topic.request_ends_max(ROUND_ENDS_MAX)) {
            topic.send(&mut cx.pool, cx.now, WATERMARKS_TOKEN, watermarks);
        }
        return;
    }

    let texts = Vec::from_iter(watermarks.iter().map(End::to_string));
    for lane in cx.pool.ids() {
        if let Some(cluster) = cx.pool.cluster(lane).filter(|it| it.takes_watermarks()) {
            for texts in texts.chunks(ROUND_ENDS_MAX) {
                cluster.tell_ends(cx.now, WATERMARKS_TOKEN, texts);
            }
        }
    }
}

fn has_delivered(cx: &mut SenderContext) -> bool {
    let totals = cx.backlog.own().reader.totals();
    totals.delivered + totals.unconfirmed > 0
}

/// Returns whether `untold` has this process's own end, while some of its records are pending.
fn is_own_end_early(cx: &mut SenderContext, untold: &[End]) -> bool {
    let own = cx.backlog.own();
    let is_own = |end: &&End| end.instance == own.slot.instance() && end.kind == EndKind::Exact;
    let is_delivered =
        |end: &End| own.reader.is_drained() && own.reader.totals().records >= end.records;
    untold.iter().find(is_own).is_some_and(|end| !is_delivered(end))
}

/// Returns whether the destination takes no ends. Of several receivers, an older one may have
/// answered first.
fn is_unwanted(cx: &SenderContext, ends: &Ends) -> bool {
    ends.peer_support == PeerSupport::Unsupported && !is_connecting(cx)
}

fn is_connecting(cx: &SenderContext) -> bool {
    cx.pool.connections().any(|connection| !connection.is_ready())
}

/// Returns whether a connected server takes ends.
fn can_send(cx: &mut SenderContext) -> bool {
    if let Some(topic) = &cx.watermark_topic {
        return topic.route(&mut cx.pool).is_some();
    }
    cx.pool.ids().any(|lane| cx.pool.cluster(lane).is_some_and(|cluster| cluster.takes_ends()))
}
