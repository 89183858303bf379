//! Collects the records of an export by run, and passes them to the tally in order.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::mem;

use logdrive::InstanceId;
use logdrive::internals::cli::record::line;

use crate::inspect::verification::export::document::Document;
use crate::inspect::verification::export::numbers::Numbers;
use crate::inspect::verification::export::report::Report;
use crate::inspect::verification::grid::Grid;
use crate::inspect::verification::span::Span;
use crate::inspect::verification::tally::Tally;
use crate::inspect::verification::{TOLERANCE_MS, earliest};

#[derive(Default)]
struct Run {
    /// The service of its records, or empty if they have several, as those of a sidecar can.
    service: Option<String>,
    host: String,
    /// The topics that its markers name.
    topics: BTreeSet<String>,
    /// The numbers that the tally has yet to get, by the start of their interval.
    numbers: BTreeMap<i64, Numbers>,
    oldest_ms: Option<i64>,
    has_first_record: bool,
    has_markers: bool,
    /// Whether it has records of the service that was asked for.
    has_wanted_service: bool,
    /// Whether it has only those, although its client has another name, as a sidecar does.
    may_have_other_services: bool,
}

/// What is known about the part of the store that was exported.
pub(super) struct Extent<'a> {
    /// The export has all documents from this time on, and maybe earlier ones.
    pub from_ms: Option<i64>,
    /// If it has all times, the time since which retention has removed nothing.
    pub kept_ms: Option<i64>,
    /// A service that it is sure to cover.
    pub name: Option<&'a str>,
    pub has_all_services: bool,
    pub has_topic: &'a dyn Fn(&str) -> bool,
}

#[derive(Default)]
pub(super) struct Runs {
    runs: HashMap<InstanceId, Run>,
    /// The loss reports that the tally has yet to get, with the ID and the time of each.
    reports: Vec<(Report, (InstanceId, u64), i64)>,
}

impl Runs {
    pub(super) fn add_marker(&mut self, instance: InstanceId, topics: Option<&str>) {
        let run = self.runs.entry(instance).or_default();
        run.has_markers = true;
        run.topics.extend(topics.into_iter().flat_map(|it| it.split(',')).map(str::to_owned));
    }

    pub(super) fn add_record(
        &mut self,
        document: &Document<'_>,
        id: (InstanceId, u64),
        time_ms: i64,
        grid: &Grid,
        wanted: Option<&str>,
    ) {
        let (instance, number) = id;
        let run = self.runs.entry(instance).or_default();
        run.numbers.entry(grid.interval_of(time_ms)).or_default().add(number, time_ms);
        run.oldest_ms = earliest(run.oldest_ms, Some(time_ms));
        run.has_first_record |= number == 0;
        if run.host.is_empty() {
            run.host = line::plain(document.host.as_bytes());
        }

        let message = document.own_message.as_deref();
        if let Some(report) = message.and_then(|message| Report::parse(message, instance)) {
            self.reports.push((report, id, time_ms));
            return;
        }

        run.has_wanted_service |= wanted == Some(&document.service);
        match &mut run.service {
            None => run.service = Some(document.service.to_string()),
            Some(service) if *service != document.service => service.clear(),
            Some(_) => {}
        }
    }

    /// Passes on what was added since the last call. The tally must have the markers.
    pub(super) fn count(&mut self, tally: &mut Tally, extent: &Extent<'_>) {
        for (instance, run) in &mut self.runs {
            run.count(*instance, tally, extent.name);
        }
        for (report, id, time_ms) in mem::take(&mut self.reports) {
            self.count_report(report, id, time_ms, tally);
        }

        // Each service may have its own retention.
        let mut oldest = HashMap::<String, i64>::new();
        // A run with one topic shows that this was read, even if through an alias.
        let mut found_topics = BTreeSet::new();
        for (instance, run) in &self.runs {
            if let Some((of, time_ms)) = tally.instance(*instance).zip(run.oldest_ms) {
                let oldest_ms = oldest.entry(of.name.clone()).or_insert(time_ms);
                *oldest_ms = time_ms.min(*oldest_ms);
                found_topics.extend(run.topics.iter().filter(|_| run.topics.len() == 1));
            }
        }

        let is_read = |topic: &String| found_topics.contains(topic) || (extent.has_topic)(topic);
        for (instance, run) in &self.runs {
            let Some(of) = tally.instance(*instance) else { continue };
            if run.topics.iter().any(is_read) {
                of.include();
            }

            let oldest_ms = oldest.get(&of.name).copied();
            let has_service =
                extent.has_all_services || oldest_ms.is_some() || extent.name == Some(&of.name);
            let may_lack_services = run.may_have_other_services && !extent.has_all_services;
            let is_covered = has_service && !may_lack_services && run.topics.iter().all(is_read);
            let from_ms = run.exported_from_ms(oldest_ms, extent).filter(|_| is_covered);
            of.exported_from_ms = Some(from_ms.unwrap_or(i64::MAX));
        }
    }

    fn count_report(&self, report: Report, id: (InstanceId, u64), time_ms: i64, tally: &mut Tally) {
        let (lost, records) = match report {
            Report::Refused(refused) => return tally.add_refused(refused, id, time_ms),
            Report::Lost { lost, records } => (lost, records),
        };

        let grid = tally.grid();
        if let Some(of) = tally.instance(lost.instance) {
            // The other records of a run that is only mentioned may be anywhere.
            if !self.runs.contains_key(&lost.instance) && !records.is_empty() {
                of.exported_from_ms = Some(i64::MAX);
            }
            of.add_loss(lost.cause, records, time_ms, &grid);
            of.add_total(lost, time_ms, &grid);
        }
        tally.name_after(lost.instance, id.0);
    }
}

impl Run {
    fn count(&mut self, instance: InstanceId, tally: &mut Tally, wanted: Option<&str>) {
        let grid = tally.grid();
        let Some(of) = tally.instance(instance) else { return };
        // Its markers have the client's name, which a record's service need not be.
        if let Some(wanted) = wanted.filter(|it| self.has_wanted_service && *it != of.name) {
            self.may_have_other_services =
                !of.name.is_empty() && self.service.as_deref() == Some(wanted);
            wanted.clone_into(&mut of.name);
        }
        if of.name.is_empty() {
            of.name = line::plain(self.service.as_deref().unwrap_or_default().as_bytes());
        }
        if of.host.is_empty() {
            of.host.clone_from(&self.host);
        }

        let mut spans = Vec::new();
        for (interval_ms, numbers) in mem::take(&mut self.numbers) {
            if grid.period.contains(interval_ms) {
                of.counted_duplicates += numbers.duplicates;
            }

            let newest_ms = numbers.newest_ms;
            for stretch in numbers.into_stretches().iter() {
                let start = Span::new(instance, 0, stretch.first_ms, interval_ms);
                let (records, last_ms) = (stretch.records.clone(), stretch.last_ms);
                spans.push(Span { records, last_ms, newest_ms: last_ms, ..start });
            }
            if let Some(last) = spans.last_mut() {
                last.newest_ms = newest_ms;
            }
        }

        spans.sort_by_key(|span| span.records.start);
        for span in &spans {
            of.add_span(span, grid.now_ms, &grid);
        }
    }

    /// Returns the time from which an absent record is absent from the store too. `oldest_ms` is
    /// the time of the oldest exported record of its service.
    fn exported_from_ms(&self, oldest_ms: Option<i64>, extent: &Extent<'_>) -> Option<i64> {
        // Retention would have left old records. Only markers tell if an idle run had some.
        if let Some(kept_ms) = extent.kept_ms
            && oldest_ms.is_some_and(|oldest_ms| oldest_ms >= kept_ms)
        {
            return Some(if self.has_markers { kept_ms } else { i64::MIN });
        }

        // Threads do not number their records in the order of time, so a cut by time is ragged.
        let margin_ms = if self.has_first_record { 0 } else { TOLERANCE_MS };
        let found_ms = oldest_ms.map(|oldest_ms| oldest_ms.saturating_add(margin_ms));
        earliest(found_ms, extent.from_ms)
    }
}
