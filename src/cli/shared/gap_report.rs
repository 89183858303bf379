//! Tells the user of `logdrive cat` which records are absent from its output.
//!
//! Records that retention has deleted are no gap, and neither are those that may still be in flight
//! ([`IN_FLIGHT_MS`]). If the search has skipped batches, confirming a gap takes a second pass of
//! at most [`CONFIRMED_BYTES_MAX`].

use std::collections::{BTreeMap, HashMap};
use std::error::Error;
use std::ops::RangeInclusive;

use logdrive::InstanceId;
use logdrive::internals::cli::batch::Origin;
use logdrive::internals::cli::record::line;
use logdrive::internals::cli::segments::source;
use logdrive::internals::cli::segments::survey::WalkedRecord;
use logdrive::internals::cli::time::{Clock, UtcMillis};
use logdrive::internals::cli::util::counted;

use crate::inspect::gaps::Gap;
use crate::inspect::timeline::{Places, Selector, Timeline};
use crate::shared::filter::Filter;
use crate::shared::stored::Stored;
use crate::stdio;

/// How many clients are listed.
const LINES_MAX: usize = 10;
/// The most stored bytes that are read only to confirm a gap.
const CONFIRMED_BYTES_MAX: u64 = 256 << 20;
/// A more recent gap is not reported, because batches for different receivers overtake each other.
const IN_FLIGHT_MS: i64 = 5_000;

pub(crate) struct GapReport<'a> {
    stored: &'a Stored<'a>,
    filter: &'a Filter,
    /// Whether `--topic` excludes some data. A process numbers the records of all topics together.
    omits_topics: bool,
    /// The record number below which each instance's gaps were reported.
    reported: HashMap<InstanceId, u64>,
    has_given_up: bool,
}

/// The gaps of the processes with one name on one host.
#[derive(Default)]
struct Total {
    records: u64,
    gaps: u64,
    after_ms: Option<i64>,
    before_ms: Option<i64>,
}

/// Makes a timeline read record numbers only.
struct Nothing;

impl<'a> GapReport<'a> {
    pub(crate) fn new(
        stored: &'a Stored<'a>,
        topic: Option<&str>,
        filter: &'a Filter,
    ) -> Result<Self, Box<dyn Error>> {
        let is_other = |file: &source::SourceFile| Some(file.partition.topic.as_str()) != topic;
        let omits_topics =
            topic.is_some() && source::files(stored.dirs(), None)?.iter().any(is_other);
        Ok(Self { stored, filter, omits_topics, reported: HashMap::new(), has_given_up: false })
    }

    /// Reports the new gaps in what `timeline` has read.
    pub(crate) fn check(&mut self, timeline: &mut Timeline) -> Result<(), Box<dyn Error>> {
        if self.has_given_up {
            return Ok(());
        }

        let times = timeline.times().clone();
        let gaps = self.new_gaps(timeline, &times)?;
        let is_partial = match self.stored {
            Stored::Directories(_) => self.omits_topics || timeline.numbers().has_omitted(),
            // The consumer has ruled out the times of which it may lack records.
            Stored::Topics(_) | Stored::Receivers(_) => false,
        };

        if is_partial && gaps.as_ref().is_none_or(|gaps| !gaps.is_empty()) {
            // The records may be in batches that the search has skipped.
            self.read_and_check(&times, CONFIRMED_BYTES_MAX)?;
            // They would be suspected again with each check.
            self.mark_reported(&gaps.unwrap_or_default());
            return Ok(());
        }
        self.print(gaps);
        Ok(())
    }

    /// Reads the record numbers of all topics, and reports the new gaps within `times`. Gives up
    /// if that takes more than `bytes_max` stored bytes.
    pub(crate) fn read_and_check(
        &mut self,
        times: &RangeInclusive<i64>,
        bytes_max: u64,
    ) -> Result<(), Box<dyn Error>> {
        let mut timeline =
            Timeline::of(self.stored.dirs(), None, *times.start(), Some(Box::new(Nothing)))?;
        let (skipped, all) = timeline.progress();
        if all - skipped > bytes_max {
            self.print(None);
            return Ok(());
        }

        while timeline.read(|_, _| Ok::<_, Box<dyn Error>>(()))? {}
        let gaps = self.new_gaps(&mut timeline, times)?;
        self.print(gaps);
        Ok(())
    }

    fn new_gaps(
        &self,
        timeline: &mut Timeline,
        times: &RangeInclusive<i64>,
    ) -> Result<Option<Vec<Gap>>, Box<dyn Error>> {
        let Some(mut gaps) = timeline.numbers().gaps(self.stored.dirs(), times)? else {
            return Ok(None);
        };

        let now_ms = (Clock::start().wall_nanos() / 1_000_000).cast_signed();
        let recent = timeline.listed_ms() - IN_FLIGHT_MS..now_ms + IN_FLIGHT_MS;
        let is_recent = |time_ms: i64| recent.contains(&time_ms);
        gaps.retain(|gap| {
            // Kafka's batches name no origin, so any gap may be one of the selected service.
            let may_be_selected = gap.origin.is_none() && matches!(self.stored, Stored::Topics(_));
            (may_be_selected || self.filter.allows(gap.origin.as_deref().map(Origin)))
                && self.reported.get(&gap.instance).is_none_or(|end| gap.records.end > *end)
                && !gap.before_ms.is_some_and(is_recent)
        });
        Ok(Some(gaps))
    }

    fn mark_reported(&mut self, gaps: &[Gap]) {
        for gap in gaps {
            let end = self.reported.entry(gap.instance).or_default();
            *end = gap.records.end.max(*end);
        }
    }

    /// Prints `gaps`, where `None` means that they are unknown.
    fn print(&mut self, gaps: Option<Vec<Gap>>) {
        let Some(gaps) = gaps else {
            self.has_given_up = true;
            return stdio::remark(format_args!(
                "logdrive: there is too much data to check for gaps here; run `logdrive verify`"
            ));
        };
        if gaps.is_empty() {
            return;
        }

        self.mark_reported(&gaps);
        let mut totals = BTreeMap::<String, Total>::new();
        for gap in &gaps {
            totals.entry(owner(gap)).or_default().add(gap);
        }

        for (owner, total) in totals.iter().take(LINES_MAX) {
            stdio::remark(format_args!("logdrive: {}", total.describe(owner)));
        }
        if totals.len() > LINES_MAX {
            let others = counted((totals.len() - LINES_MAX) as u64, "other client");
            stdio::remark(format_args!("logdrive: there are also gaps in the records of {others}"));
        }

        let elsewhere = match self.stored {
            Stored::Directories(_) => {
                "with another receiver; run `logdrive verify` with the directories of all receivers"
            }
            Stored::Receivers(_) => "in another topic or receiver; run `logdrive verify`",
            Stored::Topics(_) => {
                "in another topic; run `logdrive verify` with the URLs of all topics"
            }
        };
        stdio::remark(format_args!("logdrive: missing records were lost, or are {elsewhere}"));
    }
}

impl Total {
    fn add(&mut self, gap: &Gap) {
        if self.gaps == 0 {
            self.after_ms = gap.after_ms;
            self.before_ms = gap.before_ms;
        }
        self.records += gap.records.end - gap.records.start;
        self.gaps += 1;
        // An unknown time stands for the start or the end of the process.
        self.after_ms = self.after_ms.min(gap.after_ms);
        self.before_ms = self.before_ms.zip(gap.before_ms).map(|(one, other)| one.max(other));
    }

    fn describe(&self, owner: &str) -> String {
        let when = match (self.after_ms.map(UtcMillis), self.before_ms.map(UtcMillis)) {
            (Some(after), Some(before)) => format!(" between {after} and {before}"),
            (Some(after), None) => format!(" after {after}"),
            (None, Some(before)) => format!(" before {before}"),
            (None, None) => String::new(),
        };
        let records = counted(self.records, "record");
        format!("{owner}: {records} missing in {}{when}", counted(self.gaps, "gap"))
    }
}

fn owner(gap: &Gap) -> String {
    match gap.origin.as_deref().map(Origin) {
        Some(origin) => format!("{} on {}", line::plain(origin.name()), line::plain(origin.host())),
        None => format!("run {}", gap.instance),
    }
}

impl Selector for Nothing {
    fn places(&self, _records: &[u8]) -> Places {
        Places::NONE
    }

    fn selects(&mut self, _record: &WalkedRecord<'_>) -> bool {
        false
    }

    fn duplicate(&self) -> Box<dyn Selector> {
        Box::new(Self)
    }
}
