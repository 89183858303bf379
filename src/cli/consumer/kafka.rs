//! Kafka topics as a source for the verifier. Ends and watermarks come from `watermarks.topic`.

use logdrive::internals::cli::accounting::{End, TOPICS_HEADER};
use logdrive::internals::cli::batch::{HEADER_BYTES, RecordIter, RecordView};
use logdrive::internals::cli::config::Settings;
use logdrive::internals::cli::segments::source::SourceError;
use logdrive::internals::cli::segments::{Piece, survey};

use crate::consumer::Consumer;
use crate::consumer::counting::Counting;
use crate::consumer::partition::Partition;
use crate::inspect::account::Account;
use crate::inspect::expired::Expired;
use crate::inspect::timeline::Source as _;
use crate::inspect::verification::source::{Relevance, Server, Source, Status, Step, Store};
use crate::inspect::verification::tally::Tally;

/// The [`Server::name`] of all brokers together.
pub(crate) const SERVER_NAME: &str = "kafka";
/// The retention of `watermarks.topic` that the manual asks for: over a day.
const RETENTION_MS_MIN: i64 = 25 * 3_600_000;

pub(crate) struct Kafka<'a> {
    topics: &'a [Settings],
    watermark_topics: Vec<Settings>,
    records: Consumer,
    watermarks: Consumer,
    counting: Counting,
}

impl<'a> Kafka<'a> {
    pub(crate) fn new(topics: &'a [Settings]) -> Self {
        let mut watermark_topics = Vec::new();
        for settings in topics {
            if let Some(topic) = &settings.session.watermarks_topic {
                let mut settings = settings.clone();
                settings.topic.clone_from(topic);
                super::add_distinct(&mut watermark_topics, settings);
            }
        }
        Self {
            topics,
            watermark_topics,
            records: Consumer::new(i64::MAX..=i64::MAX),
            watermarks: Consumer::new(i64::MAX..=i64::MAX),
            counting: Counting::default(),
        }
    }

    /// Returns the time before which retention may have removed ends and watermarks.
    fn ends_removed_before_ms(&self, now_ms: i64) -> Option<i64> {
        // Compaction keeps the last record of each run.
        let removed_ms = self.watermarks.removed_before_ms(|it| !it.is_compacted())?;

        // A partition that no client has used for long is empty, which looks like a recent removal.
        // Another one that reaches back further than is needed shows that retention is not short.
        if self.watermarks.partitions().any(Partition::has_earlier_records) {
            return Some(removed_ms.min(now_ms - RETENTION_MS_MIN));
        }
        Some(removed_ms)
    }

    /// Clients that log to different topics may share the one for their watermarks.
    fn relevance(&self, record: &RecordView<'_>) -> Relevance {
        let header = record.headers().find(|(name, _)| *name == TOPICS_HEADER);
        let Some((_, Some(names))) = header else { return Relevance::Unstated };
        let is_read = |name: &[u8]| self.topics.iter().any(|it| it.topic.as_bytes() == name);
        if names.split(|byte| *byte == b',').any(is_read) {
            Relevance::TheseTopics
        } else {
            Relevance::OtherTopics
        }
    }
}

/// Lists `topics` from `from_ms` on, and opens them unless `consumer` has them.
fn list(consumer: &mut Consumer, topics: &[Settings], from_ms: i64) -> Result<(), SourceError> {
    if consumer.topics.is_empty() {
        *consumer = Consumer::open(topics, from_ms..=i64::MAX)?;
        return Ok(());
    }
    consumer.reach_back(from_ms);
    consumer.rescan()
}

fn end_in(record: &RecordView<'_>) -> Option<End> {
    let end = End::parse(str::from_utf8(record.value?).ok()?)?;
    Some(End { received_ms: Some(record.timestamp_ms.max(0)), ..end })
}

impl Source for Kafka<'_> {
    fn rewind(&mut self) {
        *self = Self::new(self.topics);
    }

    fn read_ends(
        &mut self,
        from_ms: i64,
        visit: &mut dyn FnMut(&End, Relevance),
    ) -> Result<(), SourceError> {
        list(&mut self.watermarks, &self.watermark_topics, from_ms)?;

        // An unreadable marker can only make its run silent.
        let mut scratch = Vec::new();
        while let Some(turn) = self.watermarks.read()? {
            for piece in &turn.pieces {
                let Piece::Batch { header, bytes, .. } = piece else { continue };
                let records = survey::uncompressed(header, &bytes[HEADER_BYTES..], &mut scratch);
                for record in RecordIter::new(header, records.unwrap_or_default()).flatten() {
                    if let Some(end) = end_in(&record) {
                        visit(&end, self.relevance(&record));
                    }
                }
            }
        }
        Ok(())
    }

    fn list(&mut self, from_ms: i64) -> Result<(), SourceError> {
        list(&mut self.records, self.topics, from_ms)
    }

    fn read(&mut self, tally: &mut Tally) -> Result<Option<Step>, SourceError> {
        self.counting.read(&mut self.records, tally)
    }

    fn unread_bytes(&self) -> u64 {
        self.records.unread_bytes()
    }

    fn status(&mut self, _expired: &mut Expired, now_ms: i64) -> Result<Status, SourceError> {
        let partitions = self.records.partitions().count() as u64;
        Ok(Status {
            store: Store::Kafka { partitions, has_watermarks: !self.watermark_topics.is_empty() },
            servers: vec![Server { name: SERVER_NAME.to_owned(), problem: None }],
            has_earlier: self.records.partitions().any(Partition::has_earlier_records),
            removed_before_ms: self.records.removed_before_ms(|_| true),
            compacted_before_ms: self.records.removed_before_ms(Partition::is_compacted),
            ends_removed_before_ms: self.ends_removed_before_ms(now_ms),
            ..Status::default()
        })
    }

    fn add_damage(&mut self, tally: &Tally, account: &mut Account) -> Result<(), SourceError> {
        self.counting.add_damage(tally.period(), account);
        Ok(())
    }
}
