//! Counts records and bytes per call site.
//!
//! Each encoder keeps a [`SiteCounter`] and adds it to the shared [`SiteCounts`] after each slice
//! (the records from one drain of the rings). Records with a call-site descriptor or a tag are
//! counted exactly. Identifying the call site of any other record, or the logger of another
//! framework's event, takes a pass over its attributes, so a large slice counts only a random
//! sample of those.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::record::directives::Origin;
use crate::record::site::label::Label;
use crate::record::site::{self, Call, SiteId};
use crate::record::tag::{SiteTag, Tag};
use crate::record::value::Fields;
use crate::record::{RecordView, Time, context};
use crate::sys::sync::mutex::Mutex;

/// The maximum number of call sites without a descriptor that are counted individually. Records of
/// further sites count as unidentified.
const LABELLED_SITES_MAX: usize = 4096;
/// Finding the call site of a record without a descriptor requires a scan of its attributes. In
/// each slice, this many such records are all scanned. After that, only a random sample is.
const EXACT_RECORDS: u32 = 64;
/// When a `SiteCounter` samples records, it inspects one in this many on average.
const SAMPLE_DISTANCE: u32 = 16;

/// The volume of one call site. For unidentified records, all strings are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SiteCount {
    /// The logger name or Rust module.
    pub(crate) logger: String,
    pub(crate) file: String,
    pub(crate) line: u32,
    pub(crate) template: String,
    pub(crate) records: u64,
    /// The size of the records as encoded for the output, before compression.
    pub(crate) bytes: u64,
}

impl SiteCount {
    /// Returns the entry of a site that has no records.
    pub(crate) fn empty(label: &Label<'_>) -> Self {
        Self::new(label, Volume::default())
    }

    fn new(label: &Label<'_>, Volume { records, bytes }: Volume) -> Self {
        let [logger, file, template] =
            label.texts().map(|it| String::from_utf8_lossy(it).into_owned());
        Self { logger, file, line: label.line, template, records, bytes }
    }

    pub(crate) fn label(&self) -> Label<'_> {
        let origin =
            Origin { logger: self.logger.as_bytes(), module: b"", file: self.file.as_bytes() };
        Label::of_call(origin, self.line, self.template.as_bytes()).constant()
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Volume {
    records: u64,
    bytes: u64,
}

impl Volume {
    #[inline(always)]
    fn add(&mut self, other: Volume) {
        self.records += other.records;
        self.bytes += other.bytes;
    }
}

/// The cumulative record and byte counts of each call site in one pipeline.
#[derive(Debug, Default)]
pub(crate) struct SiteCounts(Mutex<Totals>);

#[derive(Debug, Default)]
struct Totals {
    /// The record and byte counts of each call site that has a descriptor, by the descriptor's
    /// index in the process-wide table.
    registered: Vec<Volume>,
    /// The same for the sites that records name in their tag, by [`SiteTag`].
    tagged: Vec<Volume>,
    /// The counts of call sites without a descriptor. The key is a hash of the attributes that
    /// identify the site: its file and line, or else its logger name and format string.
    labelled: BTreeMap<u64, SiteCount>,
    unidentified: Volume,
}

impl SiteCounts {
    /// Returns all sites that have logged, in no particular order.
    pub(crate) fn all(&self) -> Vec<SiteCount> {
        let totals = self.0.lock();
        let mut sites = Vec::from_iter(totals.labelled.values().cloned());
        let mut unidentified = totals.unidentified;

        for (index, volume) in used(&totals.registered) {
            match Label::of_index(index) {
                label if label.is_site() => sites.push(SiteCount::new(&label, volume)),
                _ => unidentified.add(volume),
            }
        }
        for (index, volume) in used(&totals.tagged) {
            sites.push(SiteCount::new(&SiteTag(index).label().unwrap_or_default(), volume));
        }

        if unidentified.records > 0 {
            sites.push(SiteCount::new(&Label::default(), unidentified));
        }
        sites
    }
}

fn used(volumes: &[Volume]) -> impl Iterator<Item = (u16, Volume)> {
    (0..=u16::MAX).zip(volumes.iter().copied()).filter(|(_, volume)| volume.records > 0)
}

/// The counts of the current slice for sites that have a 16-bit index.
#[derive(Debug, Default)]
struct Indexed {
    volumes: Vec<Volume>,
    /// The indexes that have a count.
    touched: Vec<u16>,
}

impl Indexed {
    #[inline(always)]
    fn count(&mut self, index: u16, bytes: usize) {
        let volume = Volume { records: 1, bytes: bytes as u64 };
        match self.volumes.get_mut(usize::from(index)) {
            Some(sum) if sum.records > 0 => sum.add(volume),
            _ => self.touch(index, volume),
        }
    }

    #[cold]
    fn touch(&mut self, index: u16, volume: Volume) {
        grow(&mut self.volumes, index).add(volume);
        self.touched.push(index);
    }

    fn move_to(&mut self, totals: &mut Vec<Volume>) {
        for index in self.touched.drain(..) {
            grow(totals, index).add(std::mem::take(&mut self.volumes[usize::from(index)]));
        }
    }
}

/// Counts records and bytes per call site for one encoder. The counts are added to the shared
/// `SiteCounts` after each slice, which is the set of records from one drain of the rings.
#[derive(Debug, Default)]
pub(crate) struct SiteCounter {
    shared: Arc<SiteCounts>,
    registered: Indexed,
    tagged: Indexed,
    unidentified: Volume,
    /// The number of records in the current slice that have attributes but no descriptor. Finding
    /// their call site requires a scan of the attributes, so a large slice scans only a sample.
    seen: u32,
    /// The number of records without a descriptor whose attributes were not scanned to find their
    /// call site. They will be counted for the call site of the next record that is scanned.
    unsampled: u32,
    /// Selects the next record whose attributes are scanned to find its call site. It is that
    /// record's ordinal among the slice's records that have attributes but no descriptor.
    next_sample: u32,
}

impl SiteCounter {
    pub(crate) fn new(shared: Arc<SiteCounts>) -> Self {
        Self { shared, ..Self::default() }
    }

    /// Adds one record to the counts of its call site. `bytes` is the record's size in the output.
    #[inline(always)]
    pub(crate) fn count_call(&mut self, call: &Call<'_>, bytes: usize) {
        if let SiteTag(index @ 1..) = call.site {
            self.tagged.count(index, bytes);
            return;
        }
        match call.time {
            Time::Ticks(_) => self.registered.count(call.index, bytes),
            Time::WallNanos(nanos) => self.count_labelled(nanos, bytes, &|| {
                let label = |id| Label::of_event(id, |at| call.text(id, at));
                SiteId::at(call.index).map(label).unwrap_or_default()
            }),
        }
    }

    /// Adds one record to the counts of its call site, whether or not the site has a registered
    /// descriptor. `encoded` is the record as it was stored in the ring, `record` its parsed form,
    /// `context` the encoded attributes that this inherits but lacks, and `bytes` its size in the
    /// output.
    #[inline(always)]
    pub(crate) fn count(
        &mut self,
        encoded: &[u8],
        record: &RecordView<'_>,
        context: &[u8],
        bytes: usize,
    ) {
        if let Some(call) = Call::parse(encoded) {
            self.count_call(&call, bytes);
        } else if let SiteTag(index @ 1..) = Tag::of_record(encoded).site() {
            self.tagged.count(index, bytes);
        } else if !record.has_attributes() && context.is_empty() {
            self.unidentified.add(Volume { records: 1, bytes: bytes as u64 });
        } else {
            self.count_labelled(record.ticks, bytes, &|| {
                let inherited =
                    context::visible(record.fields(), Fields::parse(context).unwrap_or_default());
                Label::of_attributes(record.fields().chain(inherited.flat_map(|(_, field)| field)))
            });
        }
    }

    /// Counts a record whose `label` is looked up only if it is sampled. Its `time` seeds that.
    #[inline(always)]
    fn count_labelled<'a>(&mut self, time: u64, bytes: usize, label: &dyn Fn() -> Label<'a>) {
        self.seen += 1;
        self.unsampled += 1;
        if self.seen >= self.next_sample {
            self.sample(time, bytes as u64, &label());
        }
    }

    // Not inlined, so that a record that is not sampled pays only for the counters.
    #[inline(never)]
    fn sample(&mut self, time: u64, bytes: u64, label: &Label<'_>) {
        let records = u64::from(std::mem::take(&mut self.unsampled));
        let volume = Volume { records, bytes: records * bytes };
        if self.seen >= EXACT_RECORDS {
            // The distance is random, so that call sites that alternate are sampled equally.
            let random = site::label::mix(time, self.seen.into()) as u32;
            self.next_sample = self.seen + 1 + random % (2 * SAMPLE_DISTANCE - 1);
        }

        if !label.is_site() && label.name().is_empty() {
            self.unidentified.add(volume);
            return;
        }

        let key = label.site_hash();
        let labelled = &mut self.shared.0.lock().labelled;
        if let Some(count) = labelled.get_mut(&key) {
            count.records += volume.records;
            count.bytes += volume.bytes;
        } else if labelled.len() < LABELLED_SITES_MAX {
            labelled.insert(key, SiteCount::new(label, volume));
        } else {
            self.unidentified.add(volume);
        }
    }

    /// Adds the local counts to the shared totals and resets them. Call it after encoding each
    /// slice.
    ///
    /// In a large slice, the call site is looked up for only a sample of the records without a
    /// descriptor. Those that were skipped since the last lookup are counted with the next one.
    pub(crate) fn end_slice(&mut self) {
        let mut totals = self.shared.0.lock();
        self.registered.move_to(&mut totals.registered);
        self.tagged.move_to(&mut totals.tagged);
        totals.unidentified.add(std::mem::take(&mut self.unidentified));

        self.seen = 0;
        self.next_sample = 0;
    }
}

fn grow(volumes: &mut Vec<Volume>, index: u16) -> &mut Volume {
    let index = usize::from(index);
    volumes.resize(volumes.len().max(index + 1), Volume::default());
    &mut volumes[index]
}

#[cfg(test)]
#[cfg(not(miri))]
mod tests {
    use super::*;
    use crate::primitives::ids::StreamId;
    use crate::record::site::{Descriptor, Dialect, Kind, Location, Raw, SiteBody};
    use crate::record::{Record, Severity};

    fn count(
        site_counter: &mut SiteCounter,
        ticks: u64,
        attributes: &[(&str, &[u8])],
        bytes: usize,
    ) {
        let (severity, stream) = (Severity::Info, StreamId(0));
        let encoded = Record { severity, stream, ticks, key: None, attributes, body: "" }.encoded();
        site_counter.count(&encoded, &RecordView::parse(&encoded).unwrap(), &[], bytes);
    }

    fn by_bytes(counts: &SiteCounts) -> Vec<SiteCount> {
        let mut sites = counts.all();
        sites.sort_by_key(|site| std::cmp::Reverse(site.bytes));
        sites
    }

    #[test]
    fn the_counts_of_all_encoders_add_up() {
        let location = Location { file: b"a.rs", line: 7, function: b"" };
        let (dialect, format) = (Dialect::Literal, b"counted");
        let site = Descriptor { dialect, format, arguments: 0, names: &[], location, flags: 0 };
        let index = site.register_in_module(&[], b"shop::db").unwrap().to_bits() as u16;
        site::captions::mark_constant(index);
        let counts = Arc::new(SiteCounts::default());
        for mut site_counter in [(); 2].map(|()| SiteCounter::new(counts.clone())) {
            for _slice in 0..2 {
                (0..3).for_each(|_| site_counter.registered.count(index, 10));
                count(&mut site_counter, 0, &[("logger", b"web"), ("template", b"took {}")], 50);
                count(&mut site_counter, 0, &[("other", b"")], 1);
                count(&mut site_counter, 0, &[], 1);
                site_counter.end_slice();
            }
        }
        let describe = |SiteCount { logger, file, line, template, records, bytes }| {
            format!("{logger} {file}:{line} {template}: {records} {bytes}")
        };
        let expected =
            ["web :0 (any message): 4 200", "shop::db a.rs:7 counted: 12 120", " :0 : 8 8"];
        assert_eq!(Vec::from_iter(by_bytes(&counts).into_iter().map(describe)), expected);
    }

    #[test]
    fn a_composed_record_counts_for_its_tag_or_else_its_logger() {
        use crate::record::site::composed::{Attribute, Composed, Part};
        let attributes = &[Attribute { name: "logger", parts: &[Part::Text(b"web")] }];
        let composed =
            Composed { kinds: &[], message: &[], end: None, attributes, template: b"", flags: 0 };
        let values: &[Raw<'_>] = &[];
        let body = SiteBody::new(composed.register().unwrap(), values).unwrap().with_time(Some(7));
        let origin =
            crate::record::directives::Origin { logger: b"db", module: b"", file: b"a.py" };
        let site = Tag::from(SiteTag::new(origin, 3, b""));
        let counts = Arc::new(SiteCounts::default());
        let mut site_counter = SiteCounter::new(counts.clone());
        for tag in [site, site, Tag::default()] {
            let body = crate::record::tag::Tagged { body, tag };
            let (severity, stream) = (Severity::Info, StreamId(0));
            let record = Record { severity, stream, ticks: 0, key: None, attributes: &[], body };
            site_counter.count_call(&Call::parse(&record.encoded()).unwrap(), 10);
        }
        site_counter.end_slice();
        let busiest = by_bytes(&counts).into_iter().map(|it| (it.logger, it.line, it.bytes));
        assert_eq!(Vec::from_iter(busiest), [("db".to_owned(), 3, 20), ("web".to_owned(), 0, 10)]);
    }

    #[test]
    fn events_with_one_descriptor_count_for_their_loggers() {
        let (dialect, location, names) = (Dialect::Message, Location::NONE, &["", "logger"]);
        let site = Descriptor { dialect, format: b"", arguments: 1, names, location, flags: 0 };
        let id = site.register(&[Kind::Text; 2]).unwrap();
        let counts = Arc::new(SiteCounts::default());
        let mut site_counter = SiteCounter::new(counts.clone());
        for logger in ["db", "web", "db"] {
            let values = [Raw::Bytes(b"text"), Raw::Bytes(logger.as_bytes())];
            let body = SiteBody::new(id, &values[..]).unwrap().with_time(Some(7));
            let (severity, stream) = (Severity::Info, StreamId(0));
            let record = Record { severity, stream, ticks: 0, key: None, attributes: &[], body };
            site_counter.count_call(&Call::parse(&record.encoded()).unwrap(), 10);
        }
        let busiest = Vec::from_iter(by_bytes(&counts).into_iter().map(|it| (it.logger, it.bytes)));
        assert_eq!(busiest, [("db".to_owned(), 20), ("web".to_owned(), 10)]);
    }

    #[test]
    fn sampling_is_fair_to_alternating_sites_and_keeps_the_total() {
        let counts = Arc::new(SiteCounts::default());
        let mut site_counter = SiteCounter::new(counts.clone());
        for n in 0..64_001 {
            if n % 8_000 == 0 {
                site_counter.end_slice();
            }
            count(&mut site_counter, 90 * n, &[("template", [b"a", b"b"][n as usize % 2])], 1);
        }
        let records = Vec::from_iter(by_bytes(&counts).iter().map(|site| site.records));
        assert_eq!(records[0] + records[1], 64_001);
        assert!(records[0] < 34_000, "{records:?}");
    }

    #[test]
    fn sites_beyond_the_limit_count_as_unidentified() {
        let counts = Arc::new(SiteCounts::default());
        let mut site_counter = SiteCounter::new(counts.clone());
        for n in 0..LABELLED_SITES_MAX + 10 {
            count(&mut site_counter, 0, &[("template", n.to_string().as_bytes())], 1);
            site_counter.end_slice();
        }
        assert_eq!(
            by_bytes(&counts)[0],
            SiteCount { records: 10, bytes: 10, ..Default::default() }
        );
    }
}
