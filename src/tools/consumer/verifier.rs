//! Reads as much of some topics as the verification of a period needs.
//!
//! Kafka has neither ends nor watermarks, so only a run's last record before the period tells with
//! which number the period begins. The search widens until it finds that record.
//!
//! Kafka also does not say which records it has removed. A gap counts as `deleted`, and not as
//! missing, if it follows a record from a time of which some partition has lost records or was not
//! read. Such a gap makes the verdict for a period unknown. The period is shortened instead where
//! these gaps are certain: in a compacted topic, and if the period has no start.

use crate::batch::HEADER_BYTES;
use crate::config::Settings;
use crate::primitives::ids::InstanceId;
use crate::storage::inspect::source::SourceError;
use crate::storage::segments::Piece;
use crate::tools::consumer::partition::Partition;
use crate::tools::consumer::{Consumer, DISORDER_MS_MAX};
use crate::tools::inspect::account::Damage;
use crate::tools::inspect::expired::Expired;
use crate::tools::inspect::scanner::Turn;
use crate::tools::inspect::timeline::Source;
use crate::tools::inspect::verification::tally::{Place, Tally};
use crate::tools::inspect::verification::{Judgement, Period};

/// How far before the period reading starts at first, and how far after it reading may stop.
const MARGIN_MS: i64 = 60_000;
/// The factor by which a search widens the margin before the period.
const WIDENING: i64 = 4;
/// The search stops widening once it has read this much, and twice as much as at first.
const SEARCH_BYTES: u64 = 1 << 30;
/// How much is read after the period, for late batches, and again while records are missing.
const LATER_BYTES: u64 = 256 << 20;
/// The most damaged batches that are listed.
const DAMAGED_MAX: usize = 10_000;

/// What to verify.
#[derive(Clone, Copy)]
pub(crate) struct Request<'a> {
    pub topics: &'a [Settings],
    pub period: Period,
    /// Instances with the total number of records that each one logged.
    pub expected: &'a [(InstanceId, u64)],
    pub now_ms: i64,
}

pub(crate) struct Verifier {
    consumer: Consumer,
    tally: Tally,
    /// The time from which all partitions are read.
    from_ms: i64,
    /// The start of the period before it was shortened.
    requested_ms: i64,
    read_bytes: u64,
    damaged: Vec<Damage>,
}

impl Verifier {
    /// Reads the topics, and calls `watch` with the bytes read so far and the total.
    pub(crate) fn read(
        request: Request<'_>,
        watch: &mut dyn FnMut(u64, u64),
    ) -> Result<Self, SourceError> {
        let mut period = request.period;
        let mut margin_ms = MARGIN_MS;
        let mut verifier = Self::read_once(request, period, margin_ms, watch)?;
        let search_bytes = SEARCH_BYTES.max(2 * verifier.read_bytes);
        if let Some(since_ms) = verifier.shortened_start_ms() {
            period.since_ms = since_ms;
            verifier = Self::read_once(request, period, margin_ms, watch)?;
        }
        while verifier.read_bytes < search_bytes && verifier.needs_earlier_batches() {
            margin_ms = margin_ms.saturating_mul(WIDENING);
            verifier = Self::read_once(request, period, margin_ms, watch)?;
        }
        verifier.tally.freeze();
        Ok(verifier)
    }

    fn read_once(
        request: Request<'_>,
        period: Period,
        margin_ms: i64,
        watch: &mut dyn FnMut(u64, u64),
    ) -> Result<Self, SourceError> {
        let from_ms = period.since_ms.saturating_sub(margin_ms);
        let mut verifier = Self {
            consumer: Consumer::open(request.topics, from_ms)?,
            tally: Tally::new(period, request.expected),
            from_ms,
            requested_ms: request.period.since_ms,
            read_bytes: 0,
            damaged: Vec::new(),
        };
        // Timestamps from the future must not end the read.
        let later = period.until_ms.saturating_add(MARGIN_MS)..request.now_ms;
        let mut stop_bytes = LATER_BYTES;
        while let Some(turn) = verifier.consumer.read()? {
            verifier.add_turn(&turn);
            let (read, all) = verifier.consumer.progress();
            watch(read, all);
            if !later.contains(&turn.time) {
                stop_bytes = read + LATER_BYTES;
            } else if read >= stop_bytes {
                if verifier.judge().account.missing() == 0 {
                    break;
                }
                stop_bytes = read + LATER_BYTES;
            }
        }
        Ok(verifier)
    }

    fn add_turn(&mut self, turn: &Turn) {
        let place = Place { partition: turn.file, stored_ms: i64::MAX };
        for piece in &turn.pieces {
            let Piece::Batch { position, header, bytes } = piece else {
                let problem = "the batch before this offset has an invalid CRC";
                self.add_damage(turn, piece.end(), 0, problem.to_owned());
                continue;
            };
            self.read_bytes += bytes.len() as u64;
            if let Err(error) = self.tally.add_batch(header, &bytes[HEADER_BYTES..], place) {
                self.add_damage(turn, *position, bytes.len() as u64, error.to_string());
            }
        }
    }

    fn add_damage(&mut self, turn: &Turn, position: u64, bytes: u64, problem: String) {
        if self.damaged.len() < DAMAGED_MAX {
            let path = self.consumer.location(turn.file).source.path.clone();
            self.damaged.push(Damage { path, position, bytes, problem });
        }
    }

    /// Returns the later start that the period should have, if any.
    fn shortened_start_ms(&self) -> Option<i64> {
        let period = self.tally.period();
        let partitions = self.consumer.partitions();
        let expected = partitions.filter(|it| it.is_compacted() || period.since_ms == 0);
        let removed_ms = expected.filter_map(Partition::removed_until_ms).max()?;
        let since_ms = removed_ms.saturating_add(DISORDER_MS_MAX);
        let fits = !period.is_all_time() && (period.since_ms..period.until_ms).contains(&since_ms);
        let judgement = self.judge();
        let has_removals = judgement.instances().any(|(of, _)| of.deleted > 0);
        // A later start would hide them.
        let has_losses =
            judgement.instances().any(|(of, it)| of.lost > 0 || it.refused_total() > 0);
        (fits && has_removals && !has_losses).then_some(since_ms)
    }

    /// Returns the time before which some records were not read.
    fn unread_before_ms(&self) -> Option<i64> {
        let has_unread = self.consumer.partitions().any(Partition::has_earlier_records);
        has_unread.then(|| self.from_ms + DISORDER_MS_MAX)
    }

    fn needs_earlier_batches(&self) -> bool {
        let Some(before_ms) = self.unread_before_ms() else { return false };
        let judgement = self.tally.judge(&Expired::default());
        let mut times = judgement.profiles.iter().filter_map(|it| it.missing_after_ms);
        times.any(|time_ms| time_ms < before_ms)
    }

    /// Reads what has been appended, which can only fill gaps. Returns whether there was any.
    pub(crate) fn refresh(&mut self) -> Result<bool, SourceError> {
        let before = self.read_bytes;
        self.consumer.rescan()?;
        while let Some(turn) = self.consumer.read()? {
            self.add_turn(&turn);
        }
        Ok(self.read_bytes > before)
    }

    pub(crate) fn partition_count(&self) -> u64 {
        self.consumer.partitions().count() as u64
    }

    /// Returns the result so far.
    pub(crate) fn judge(&self) -> Judgement {
        let removed_ms = self.consumer.removed_before_ms();
        let absent_ms = removed_ms.max(self.unread_before_ms());
        let expired = absent_ms.map(|time_ms| self.tally.absent_before(time_ms));
        let mut judgement = self.tally.judge(&expired.unwrap_or_default());
        let period = judgement.period;
        judgement.account.damaged.clone_from(&self.damaged);
        if period.since_ms > self.requested_ms {
            judgement.expired_ms = Some(period.since_ms);
        }
        // A whole run may be gone without leaving a gap.
        let within = removed_ms.filter(|time_ms| *time_ms >= period.since_ms);
        judgement.expired_ms = judgement.expired_ms.max(within);
        if period.is_all_time() {
            return judgement;
        }
        for (of, profile) in judgement.account.instances.iter().zip(&mut judgement.profiles) {
            // Every run that ends or is idle looks like this, so it is no reason for an alarm.
            profile.has_unknown_tail = std::mem::take(&mut profile.is_silent);
            if of.deleted > 0 {
                profile.complete_until_ms = period.since_ms;
            } else if of.missing == 0 && of.lost == 0 && profile.refused.is_empty() {
                profile.complete_until_ms = period.until_ms;
            }
        }
        judgement
    }
}
