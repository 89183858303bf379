//! Tells the user of `logdrive cat` why a search has found nothing.

use std::collections::BTreeSet;
use std::error::Error;
use std::io::{self, IsTerminal};
use std::ops::RangeInclusive;

use logdrive::internals::cli::accounting::is_of_doctor;
use logdrive::internals::cli::batch::{Origin, RecordView};
use logdrive::internals::cli::http::Decoder;
use logdrive::internals::cli::record::{FieldsBuf, line};
use logdrive::internals::cli::time::UtcMillis;
use logdrive::internals::cli::util::counted;

use crate::inspect::timeline::Timeline;
use crate::shared::filter::Filter;
use crate::shared::record_origin::RecordOrigin;
use crate::shared::stored::Stored;
use crate::stdio;

/// How many records are read a second time, to find the names that exist.
const SAMPLED_RECORDS_MAX: u64 = 50_000;
/// The most names of one kind that are listed.
const LISTED_MAX: usize = 20;
/// A longer name is cut.
const NAME_BYTES_MAX: usize = 64;
const KAFKA_ADVICE: &str = "a record in Kafka has a name and host only if its client has \
    record.origin; for other records, use --where with an attribute";

/// A search that has found no record.
pub(crate) struct EmptyAnswer<'a> {
    pub stored: &'a Stored<'a>,
    pub filter: &'a Filter,
    /// The period in Unix milliseconds.
    pub times: &'a RangeInclusive<i64>,
    pub records_read: u64,
}

/// What the first records of a period could have been selected by.
#[derive(Default)]
struct Sample {
    records: u64,
    /// Whether one of them names no service.
    has_nameless: bool,
    services: Names,
    hosts: Names,
    attributes: Names,
    decoder: Decoder,
}

/// The first [`LISTED_MAX`] names in alphabetical order.
#[derive(Default)]
struct Names {
    listed: BTreeSet<Vec<u8>>,
    has_more: bool,
}

impl EmptyAnswer<'_> {
    /// Prints at most one line on standard error. `open` returns the period's records, unfiltered.
    pub(crate) fn explain(&self, open: impl FnOnce() -> Result<Timeline, Box<dyn Error>>) {
        // Scripts may take any text there for a failure.
        if !io::stderr().is_terminal() {
            if let Some(advice) = self.origin_advice().or(self.filter.advice()) {
                stdio::remark(format_args!("logdrive: no stored record matches; {advice}"));
            }
            return;
        }

        // Without conditions, the answer is empty only if the period is.
        let may_have_records = self.records_read > 0 && self.filter.has_conditions();
        let timeline = may_have_records.then(open);
        // The search itself has succeeded, so an error only leaves the names out.
        let sample = timeline.and_then(|timeline| Sample::of(timeline.ok()?, self.times).ok());
        let sample = sample.unwrap_or_default();

        let mut parts = vec![
            format!("no stored record matches{}", period(self.times)),
            format!("read {}", counted(self.records_read, "record")),
        ];
        parts.extend(sample.describe(self.filter));
        let origin_advice = self.origin_advice().filter(|_| sample.has_nameless);
        parts.extend(origin_advice.or(self.filter.advice()).map(str::to_owned));
        stdio::remark(format_args!("logdrive: {}", parts.join("; ")));
    }

    fn origin_advice(&self) -> Option<&'static str> {
        let is_kafka = matches!(self.stored, Stored::Topics(_));
        (is_kafka && self.filter.needs_origin()).then_some(KAFKA_ADVICE)
    }
}

impl Sample {
    fn of(mut timeline: Timeline, times: &RangeInclusive<i64>) -> Result<Self, Box<dyn Error>> {
        let mut sample = Self::default();
        let mut has_more = true;
        while has_more && sample.records < SAMPLED_RECORDS_MAX {
            has_more = timeline.read(|record, origin| {
                let is_test = record.entry.owner.instance().is_some_and(is_of_doctor);
                if times.contains(&record.view.timestamp_ms) && !is_test {
                    sample.add(&record.view, origin);
                }
                Ok::<_, Box<dyn Error>>(())
            })?;
        }
        Ok(sample)
    }

    fn add(&mut self, record: &RecordView<'_>, origin: Option<Origin<'_>>) {
        self.records += 1;

        let own = RecordOrigin::of(record);
        let service = origin.map(Origin::name).or(own.service());
        self.has_nameless |= service.is_none();
        self.services.extend(service);
        self.hosts.extend(origin.map(Origin::host).into_iter().chain(own.host()));

        let entry = self.decoder.decode(record);
        let mut members = FieldsBuf::unbounded();
        let _is_object = members.push_json_members(entry.text);
        let fields = entry.fields.chain(entry.resource).chain(members.fields());
        self.attributes.extend(fields.map(|(name, _)| name));
    }

    /// Lists the services, and the hosts or attributes if `filter` asks for one.
    fn describe(&self, filter: &Filter) -> Option<String> {
        let lists = [
            self.services.describe("names"),
            self.hosts.describe("hosts").filter(|_| filter.has_host()),
            self.attributes.describe("attributes").filter(|_| filter.has_attributes()),
        ];
        let lists = Vec::from_iter(lists.into_iter().flatten());
        if lists.is_empty() {
            return None;
        }

        let lists = lists.join("; ");
        Some(if self.records < SAMPLED_RECORDS_MAX {
            lists
        } else {
            format!("the first {} have these {lists}", self.records)
        })
    }
}

impl Names {
    fn extend<'a>(&mut self, names: impl IntoIterator<Item = &'a [u8]>) {
        for name in names.into_iter().filter(|name| !name.is_empty()) {
            let name = name.get(..NAME_BYTES_MAX).unwrap_or(name);
            if !self.listed.contains(name) {
                self.listed.insert(name.to_owned());
            }
            if self.listed.len() > LISTED_MAX {
                self.listed.pop_last();
                self.has_more = true;
            }
        }
    }

    fn describe(&self, kind: &str) -> Option<String> {
        let names = Vec::from_iter(self.listed.iter().map(|name| line::plain(name)));
        let more = if self.has_more { " and more" } else { "" };
        (!names.is_empty()).then(|| format!("{kind}: {}{more}", names.join(", ")))
    }
}

/// Describes the limits that `times` has, in UTC like the records.
fn period(times: &RangeInclusive<i64>) -> String {
    match (*times.start(), *times.end()) {
        (i64::MIN, i64::MAX) => String::new(),
        (since, i64::MAX) => format!(" since {}", UtcMillis(since)),
        (i64::MIN, until) => format!(" until {}", UtcMillis(until)),
        (since, until) => format!(" from {} to {}", UtcMillis(since), UtcMillis(until)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_names_is_short_and_cannot_control_a_terminal() {
        let mut names = Names::default();
        let numbers = Vec::from_iter((100..200).rev().map(|number| number.to_string()));
        names.extend(numbers.iter().map(String::as_bytes));
        names.extend([b"\x1b[2J".as_slice(), &[b'0'; 1000]]);

        let text = names.describe("names").unwrap();

        let start = format!("names: \\u{{1b}}[2J, {}, 100, ", "0".repeat(NAME_BYTES_MAX));
        assert!(text.starts_with(&start) && text.ends_with(", 117 and more"), "{text}");
    }
}
