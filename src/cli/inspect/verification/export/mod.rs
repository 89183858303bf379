//! The documents of a log store as a source for the verifier.
//!
//! A document has its record's ID. Loss reports and markers are known by their messages.
//!
//! An export does not say what its query or the store's retention has left out. An absent record
//! is therefore *unchecked*, and not missing, in these cases:
//!
//! * It may precede `--since`, or the oldest record of a service that has records of over a day.
//! * The export has only the markers of its service, or only one service of a sidecar.
//! * Its run also logs to a topic that may not have been exported.
//!
//! `--since` and `--name` state that the export covers that time and that service. Without
//! `--since`, it covers all times, since a store that is killed early loses a run's first records.

pub(crate) mod document;
pub(crate) mod lines;
mod numbers;
mod report;
mod runs;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::{io, mem};

use document::Document;
use logdrive::internals::cli::accounting::{End, Marker, is_of_doctor};
use logdrive::internals::cli::segments::source::SourceError;
use runs::{Extent, Runs};

use crate::inspect::account::Account;
use crate::inspect::expired::Expired;
use crate::inspect::verification::Period;
use crate::inspect::verification::grid::{Grid, Motion};
use crate::inspect::verification::source::{Relevance, Source, Status, Step, Store};
use crate::inspect::verification::tally::Tally;
use crate::inspect::verification::totals::Totals;

/// A store is assumed to keep its records for a day, which is the least that VictoriaLogs and Loki
/// allow.
const RETENTION_MS_MIN: i64 = 24 * 3_600_000;
/// The most indices that are remembered. A run that logs to a further one is unchecked.
const INDICES_MAX: usize = 1 << 16;
const NO_TIME: &str = "has no time in `@timestamp`, `_time` or `timestamp`, so it is no record";
const NO_IDS: &str = "no document has the ID of a record in `log.record.uid`, `_id` or `id`; export \
    that field, and send it with http.id_field=log.record.uid to an http:// store";

/// Is called with each document and its size. An error says what is wrong with the document.
pub(crate) type Visit<'a> = &'a mut dyn FnMut(&Document<'_>, usize) -> Result<(), &'static str>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Markers,
    Records,
}

/// Where documents are read. Each is read once.
pub(crate) trait Documents {
    /// Returns how to call it in an error.
    fn name(&self) -> String;

    /// Reads at least the unread documents of this `kind` from `from_ms` on.
    fn read(&mut self, kind: Kind, from_ms: i64, visit: Visit<'_>) -> io::Result<()>;

    /// Returns the time from which no record was left out, if that is known.
    fn covers_from_ms(&self) -> Option<i64>;

    /// Returns whether it can read records before that time.
    fn has_earlier(&self) -> bool {
        false
    }

    /// Returns the topics of which it reads all services, if they are known.
    fn topics(&self) -> Option<Vec<String>> {
        None
    }
}

pub(crate) struct Export<'a> {
    documents: Box<dyn Documents + 'a>,
    found: Found<'a>,
    /// Whether the tally lacks some of what was found.
    has_uncounted: bool,
}

struct Found<'a> {
    /// The service that was asked for.
    name: Option<&'a str>,
    grid: Grid,
    topics: Option<Vec<String>>,
    runs: Runs,
    indices: BTreeSet<String>,
    /// A document counts as a batch.
    uncounted: Totals,
    has_markers: bool,
    has_ids: bool,
    has_records: bool,
}

impl<'a> Export<'a> {
    /// The export can be verified only once, for `period` and `name`.
    pub(crate) fn new(
        documents: Box<dyn Documents + 'a>,
        period: Period,
        name: Option<&'a str>,
        now_ms: i64,
    ) -> Self {
        let found = Found {
            name,
            grid: Grid::new(period, Motion::default(), now_ms),
            topics: documents.topics(),
            runs: Runs::default(),
            indices: BTreeSet::new(),
            uncounted: Totals::default(),
            has_markers: false,
            has_ids: false,
            has_records: false,
        };
        Self { documents, found, has_uncounted: false }
    }

    fn read_documents(
        &mut self,
        kind: Kind,
        from_ms: i64,
        visit_end: &mut dyn FnMut(&End, Relevance),
    ) -> Result<(), SourceError> {
        self.has_uncounted = true;
        let visit =
            &mut |document: &Document<'_>, bytes| self.found.add(document, bytes, visit_end);
        self.documents.read(kind, from_ms, visit).map_err(|error| self.failure(error))
    }

    fn failure(&self, error: io::Error) -> SourceError {
        SourceError { path: self.documents.name().into(), error }
    }
}

impl Found<'_> {
    fn add(
        &mut self,
        document: &Document<'_>,
        bytes: usize,
        visit_end: &mut dyn FnMut(&End, Relevance),
    ) -> Result<(), &'static str> {
        let time_ms = document.time_ms.ok_or(NO_TIME)?;
        self.uncounted.bytes += bytes as u64;

        // A marker has no number. A record with its text only quotes it.
        let message = document.own_message.as_deref().filter(|_| document.id.is_none());
        if let Some(Marker { topics, end }) = message.and_then(Marker::parse) {
            self.has_markers = true;
            if !end.is_pause() {
                self.runs.add_marker(end.instance, topics);
            }
            visit_end(&End { received_ms: Some(time_ms), ..end }, self.relevance(topics));
            return Ok(());
        }

        self.has_records = true;
        self.has_ids |= document.id.is_some();
        match document.id {
            Some((instance, _)) if is_of_doctor(instance) => return Ok(()),
            Some(id) => self.runs.add_record(document, id, time_ms, &self.grid, self.name),
            None => {
                self.uncounted.foreign_batches += 1;
                self.uncounted.foreign_records += 1;
            }
        }
        self.uncounted.batches += 1;
        self.uncounted.records += 1;

        if let Some(index) = document.index.as_deref()
            && !self.indices.contains(index)
            && self.indices.len() < INDICES_MAX
        {
            self.indices.insert(index.to_owned());
        }
        Ok(())
    }

    /// Clients that log to different indices may share the one for their markers.
    fn relevance(&self, topics: Option<&str>) -> Relevance {
        match topics.filter(|_| self.topics.is_some()) {
            None => Relevance::Unstated,
            Some(topics) if topics.split(',').any(|it| self.has_topic(it)) => {
                Relevance::TheseTopics
            }
            Some(_) => Relevance::OtherTopics,
        }
    }

    fn has_topic(&self, topic: &str) -> bool {
        let topic = topic.to_ascii_lowercase();
        self.topics.iter().flatten().any(|it| it.eq_ignore_ascii_case(&topic))
            || self.indices.iter().any(|index| is_index_of(index, &topic))
    }
}

/// The name of an index may have a date, a generation, and the prefix of a data stream.
fn is_index_of(index: &str, topic: &str) -> bool {
    let suffix = index.trim_start_matches(".ds-").strip_prefix(topic);
    suffix.is_some_and(|it| it.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'-' | b'.')))
}

impl Source for Export<'_> {
    fn rewind(&mut self) {}

    fn read_ends(
        &mut self,
        from_ms: i64,
        visit: &mut dyn FnMut(&End, Relevance),
    ) -> Result<(), SourceError> {
        self.read_documents(Kind::Markers, from_ms, visit)
    }

    fn list(&mut self, from_ms: i64) -> Result<(), SourceError> {
        self.read_documents(Kind::Records, from_ms, &mut |_, _| {})?;
        if self.found.has_records && !self.found.has_ids {
            return Err(self.failure(io::Error::other(NO_IDS)));
        }
        Ok(())
    }

    fn read(&mut self, tally: &mut Tally) -> Result<Option<Step>, SourceError> {
        if !mem::take(&mut self.has_uncounted) {
            return Ok(None);
        }

        let kept_ms = tally.now_ms() - RETENTION_MS_MIN;
        let from_ms = self.documents.covers_from_ms().map(|from_ms| from_ms.max(kept_ms));
        let kept_ms = (tally.period().since_ms <= 0).then_some(kept_ms);
        let mut runs = mem::take(&mut self.found.runs);
        let has_topic = &|topic: &str| self.found.has_topic(topic);
        let has_all_services = self.found.topics.is_some();
        runs.count(
            tally,
            &Extent { from_ms, kept_ms, name: self.found.name, has_all_services, has_topic },
        );
        self.found.runs = runs;

        let totals = mem::take(&mut self.found.uncounted);
        tally.add_totals(totals);
        Ok(Some(Step { bytes: totals.bytes, reached_ms: i64::MIN }))
    }

    fn unread_bytes(&self) -> u64 {
        0
    }

    fn status(&mut self, _expired: &mut Expired, _now_ms: i64) -> Result<Status, SourceError> {
        Ok(Status {
            store: Store::Export { has_watermarks: self.found.has_markers },
            has_earlier: self.documents.has_earlier(),
            ..Status::default()
        })
    }

    fn add_damage(&mut self, _tally: &Tally, _account: &mut Account) -> Result<(), SourceError> {
        Ok(())
    }
}
