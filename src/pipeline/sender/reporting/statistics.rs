//! Publishes the sender's progress to the statistics, the arena and waiting calls.

use std::sync::Arc;
use std::time::Duration;

use crate::pipeline::sender::backlog::selection::OWN;
use crate::pipeline::sender::context::SenderContext;
use crate::pipeline::sender::reporting::ack_forecast::AckForecast;
use crate::pipeline::sender::routers::Router;
use crate::pipeline::shared::flush_tracker::FlushTracker;
use crate::ring::Arena;
use crate::stats::blocked::{BlockedQueue, SenderSnapshot};
use crate::stats::delivery::Delivery;
use crate::stats::records::SenderCounts;
use crate::stats::{Counters, ReceiverStats, SenderStats};
use crate::storage::spool::{DropReason, ResolvedWatermark};

/// Once a topic has been undeliverable for this long, its records no longer count towards the
/// delivery lag, unless the whole destination is down.
const BLOCKED_AFTER: Duration = Duration::from_secs(1);

pub(in crate::pipeline::sender) struct Statistics {
    counters: Arc<Counters>,
    flush_tracker: Arc<FlushTracker>,
    arena: Option<(Arc<Arena>, usize)>,
    ack_forecast: AckForecast,
    /// The number of rejected records that could not be saved as dead letters.
    dead_letters_lost: u64,
}

impl Statistics {
    /// `arena` is that of a client, with the index of this destination.
    pub(crate) fn new(
        counters: Arc<Counters>,
        flush_tracker: Arc<FlushTracker>,
        arena: Option<(Arc<Arena>, usize)>,
    ) -> Self {
        let ack_forecast = AckForecast::default();
        Self { counters, flush_tracker, arena, ack_forecast, dead_letters_lost: 0 }
    }

    pub(crate) fn on_dead_letters_lost(&mut self, records: u32) {
        self.dead_letters_lost += u64::from(records);
    }

    /// Takes a snapshot, and passes on what the other threads need of it at once.
    pub(in crate::pipeline::sender) fn measure(
        &mut self,
        cx: &mut SenderContext,
        router: &Router,
    ) -> SenderSnapshot {
        for (notice, message) in std::mem::take(&mut cx.notices) {
            self.counters.record_notice(notice, message);
        }
        self.store_watermarks(cx);

        let mut earlier_losses = cx.backlog.earlier_losses.clone();
        earlier_losses.merge(&self.counters.batch.evicted_at_open.lock());
        let addresses = cx.pool.addresses(|it| router.is_refused_by(cx.now, it));
        let mut stats = self.stats_in_memory(cx, router, addresses.stats);
        stats.adopted_dropped = earlier_losses.total();
        stats.flattened = cx.flattened;
        let counts = self.add_spool_totals(cx, &mut stats);

        let blocked = router.blocked(cx);
        let wall_ms = cx.pool.wall_ms();
        let stuck = if router.is_online(cx) { &blocked[..] } else { &[] };
        cx.backlog.mailbox().set_oldest_flowing_ms(oldest_flowing_ms(cx, wall_ms, stuck));
        let delivered = stats.delivered + stats.unconfirmed + stats.adopted_delivered;
        self.flush_tracker.set_progress(delivered, router.output_state(&stats.receivers));
        self.flush_tracker.set_refused(!cx.retried.is_empty() && !router.awaits_answers());
        self.forecast_room(cx, delivered, &blocked);

        let delivery = Delivery {
            failures: router.failures(cx, &stats.receivers),
            earlier_losses,
            servers: addresses.conditions,
            is_on_standby: cx.pool.hosts.is_on_standby(),
            lag: cx.backlog.lag(wall_ms, |_| true),
        };
        SenderSnapshot { stats, counts, blocked, delivery, taken_at: cx.now }
    }

    fn store_watermarks(&self, cx: &mut SenderContext) {
        let own = &cx.backlog.own().reader;
        if let Some((arena, destination)) = &self.arena {
            // After a crash, this shows which records of in-memory segments were not lost.
            let ResolvedWatermark { before, doubtful } = own.resolved_watermark();
            arena.current().progress(*destination).store_resolved_watermark(before, doubtful);
        }
        // A report that cannot be read back gets no outcome until its segment is released.
        let resolved_end = own.resolved_end();
        cx.backlog.mailbox().losses().resolve(0..resolved_end, None);
    }

    /// Returns the statistics that no spool stores, such as retries.
    fn stats_in_memory(
        &self,
        cx: &SenderContext,
        router: &Router,
        receivers: Vec<ReceiverStats>,
    ) -> SenderStats {
        let SenderContext { backlog, settings, .. } = cx;
        let oldest_ms = backlog.queues().map(|(_, queue)| queue.oldest.first_ms).min();
        let mut stats = SenderStats {
            retries: cx.retries,
            throttled_ms: cx.throttled_ms,
            acknowledgement_regressions: router.regressions(),
            oldest_ms: oldest_ms.map_or(0, |it| it.try_into().unwrap_or(0)),
            adoption_done: backlog.is_adoption_done(),
            adopted_delivered: backlog.adopted_delivered,
            tls_unverified: settings.tls.insecure_skip_verification,
            sasl_cleartext: settings.sasl.insecure_cleartext,
            receivers,
            ..cx.pool.stats()
        };

        if let Some(local) = router.local_stats() {
            stats.bytes_wire = local.bytes;
            stats.receivers = vec![local.clone()];
        }
        stats
    }

    /// Adds the record counts of the spools to `stats`.
    fn add_spool_totals(&self, cx: &SenderContext, stats: &mut SenderStats) -> SenderCounts {
        let mut counts =
            SenderCounts { dead_letters_lost: self.dead_letters_lost, ..SenderCounts::default() };
        for (id, totals) in cx.backlog.totals() {
            stats.stored += totals.stored_records;
            stats.stored_bytes += totals.stored_bytes;
            if id == OWN {
                let dropped = DropReason::ALL.map(|it| (it.name(), totals.dropped[it as usize]));
                stats.dropped = dropped.into_iter().filter(|(_, count)| *count > 0).collect();
                stats.delivered = totals.delivered;
                stats.unconfirmed = totals.unconfirmed;
                stats.damaged = totals.damaged;
                let losses = cx.backlog.mailbox().losses();
                losses.recount_withdrawn_reports(stats);
                counts.covered = losses.exclude_refusal_reports(stats, totals.records);
                counts.lost_refusal_reports = losses.lost_refusal_reports();
            } else {
                stats.adopted_slots += 1;
                stats.adopted_stored += totals.stored_records;
            }
        }
        counts
    }

    /// Tells waiting log calls until when to expect the next delivery. Deliveries beside a failing
    /// queue do not count, because its callers would wait for ever.
    fn forecast_room(&mut self, cx: &SenderContext, delivered: u64, blocked: &[BlockedQueue]) {
        let latencies = cx.pool.balancer.ack_histogram();
        let due = self.ack_forecast.update(&cx.settings, cx.now, delivered, latencies);
        if let Some(due) = due
            && blocked.iter().all(|queue| queue.is_slow_leader)
        {
            self.flush_tracker.expect_delivery_by(due);
        }
    }
}

/// Returns when the oldest record arrived, apart from those of topics that have long been
/// `blocked`, or 0 if there is none.
fn oldest_flowing_ms(cx: &SenderContext, wall_ms: i64, blocked: &[BlockedQueue]) -> u64 {
    let is_blocked =
        |topic: &str| blocked.iter().any(|it| it.topic == topic && it.blocked_for >= BLOCKED_AFTER);
    let Some(lag) = cx.backlog.lag(wall_ms, |key| !is_blocked(&key.topic)) else { return 0 };
    wall_ms.saturating_sub(lag.as_millis() as i64).try_into().unwrap_or(0)
}
