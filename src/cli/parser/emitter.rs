//! Turns the text of a record into a record: severity, time, attributes and filters.

use std::{iter, mem};

use logdrive::Severity;
use logdrive::internals::cli::record;
use logdrive::internals::cli::record::names::{ADDED_END_NAME, RESOURCE_NAME, is_reserved};
use logdrive::internals::cli::record::{FieldsBuf, Kind, Record, Structured};

use crate::parser::exception::{Candidate, Exception};
use crate::parser::json::{Member, MemberReader, Members, NAME_BYTES_MAX, Value};
use crate::parser::logfmt::Pairs;
use crate::parser::multiline::Multiline;
use crate::parser::severity::Level;
use crate::parser::time::{ParsedTime, PreviousTime};
use crate::parser::timestamp::{Rank, Timestamps};
use crate::parser::{Format, filter, json, multiline, severity};

/// A JSON line with more fields is shipped as text.
const FIELDS_MAX: usize = 256;
const MESSAGE_FIELDS: [&str; 5] = ["message", "msg", "@m", "@message", "RenderedMessage"];

pub(crate) type Attribute<'a> = (&'a str, &'a [u8]);

/// Receives records.
pub(crate) trait Sink {
    /// `time` is the event time in nanoseconds since the epoch. The sink sets `record.ticks`.
    fn push(&mut self, record: Record<'_, Structured<'_>>, time: Option<u64>);

    fn is_full(&self) -> bool;
}

/// Counts of the records parsed so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) emitted: u64,
    /// Dropped by the filter or by a pod's annotation.
    pub(crate) filtered: u64,
    /// Shipped without the JSON fields or the timestamp that the configuration asks for.
    pub(crate) unparsed: u64,
}

/// The text of a record, with what its container runtime added.
pub(crate) struct Raw<'a> {
    pub(crate) text: &'a [u8],
    /// The record from the start of `text` to as far as it has been read. It is longer than `text`
    /// if the record is split into parts. The severity and time are searched in it.
    pub(crate) whole: &'a [u8],
    /// Which part of a split record this is, counted from 1. It is 0 if the record is not split.
    pub(crate) part: u32,
    /// When the container runtime received it.
    pub(crate) time: Option<u64>,
    pub(crate) stream: Option<&'static str>,
    pub(crate) labels: Option<Members<'a>>,
}

/// The severity, time and filter decision that all parts of a split record share.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RecordMeta {
    severity: Option<Severity>,
    time: Option<u64>,
    is_filtered: bool,
}

/// The message, severity and time found in the members of a JSON line.
#[derive(Default)]
struct Special<'a> {
    message: Option<Value<'a>>,
    severity: Option<Severity>,
    time: Option<u64>,
    has_time_field: bool,
}

/// Buffers that are reused for every record.
#[derive(Debug)]
pub(crate) struct Scratch {
    /// The resource attribute of a container's file.
    resource: FieldsBuf,
    fields: FieldsBuf,
    /// The number of attributes in `fields` that come from JSON members, to enforce `FIELDS_MAX`.
    count: usize,
    unescaped: Vec<u8>,
    /// The dotted name of a nested member.
    path: Vec<u8>,
    /// The member names of earlier lines by position, cached because most lines repeat them.
    names: Vec<Name>,
}

impl Default for Scratch {
    fn default() -> Self {
        Self {
            resource: FieldsBuf::unbounded(),
            fields: FieldsBuf::unbounded(),
            count: 0,
            unescaped: Vec::new(),
            path: Vec::new(),
            names: Vec::new(),
        }
    }
}

impl Scratch {
    /// Clears the state that is specific to one input.
    pub(crate) fn reset(&mut self) {
        self.resource.clear();
        for name in &mut self.names {
            name.is_valid = false;
        }
    }
}

/// A JSON member name and its role, such as message, level or time.
#[derive(Debug, Default)]
struct Name {
    is_valid: bool,
    raw: Vec<u8>,
    key: Option<json::Key>,
    attribute: Vec<u8>,
    /// Whether the member may hold the record's message, level, time or exception. The next fields
    /// say which.
    is_special: bool,
    is_message: bool,
    level: Option<u8>,
    time: Option<Rank>,
    is_time_object: bool,
    exception: Option<Candidate>,
}

/// Emits the records of one input.
pub(crate) struct Emitter<'a> {
    pub(crate) format: &'a Format,
    /// The attributes of every record.
    pub(crate) common: Vec<Attribute<'a>>,
    /// Whether all records are filtered out, as when their pod has opted out.
    pub(crate) is_excluded: bool,
    pub(crate) bytes_max: usize,
    /// Nanoseconds since the epoch.
    pub(crate) now: u64,
    pub(crate) previous: Option<PreviousTime>,
    /// The text being parsed, or empty for a container log. If a timestamp is in the hour that
    /// repeats when daylight saving time ends, the timestamps in this text show which occurrence is
    /// meant. It is searched at most once.
    pub(crate) lookahead: &'a [u8],
    pub(crate) scratch: &'a mut Scratch,
    pub(crate) counts: &'a mut Counts,
    pub(crate) sink: &'a mut dyn Sink,
}

impl<'a> Emitter<'a> {
    /// Adds attributes that describe the container of the file.
    pub(crate) fn add_resource(&mut self, attributes: &[(&'a str, &'a str)]) {
        let attributes = attributes.iter().map(|(name, value)| (*name, value.as_bytes()));
        let resource = &mut self.scratch.resource;
        if !self.format.sends_types {
            self.common.extend(attributes);
        } else if attributes.len() > 0 && resource.open(RESOURCE_NAME, Kind::Map, 0) {
            for (name, text) in attributes {
                resource.push(name, record::Value::String(text));
            }
            resource.close();
        }
    }

    pub(crate) fn emit(&mut self, mut raw: Raw<'_>, meta: &mut RecordMeta) {
        // Blank lines between the records of `traces` belong to none.
        if raw.text.is_empty() && raw.part == 0 && matches!(self.format.records, Multiline::Traces)
        {
            return;
        }

        self.start_fields(&raw);
        let is_first_part = raw.part <= 1;
        let message = if is_first_part { self.interpret(&raw, meta) } else { None };
        if meta.is_filtered {
            if is_first_part {
                self.counts.filtered += 1;
            }
            return;
        }
        self.counts.emitted += 1;

        if let Some(labels) = raw.labels.take() {
            for (name, value) in labels.take(FIELDS_MAX) {
                if self.learn_name(0, name, &raw).is_some() {
                    self.add_field(0, value);
                }
            }
        }

        let text = message.map_or(raw.text, |message| message.text(&mut self.scratch.unescaped));
        let record = Record {
            severity: meta.severity.unwrap_or(self.format.severity),
            stream: self.format.stream,
            ticks: 0,
            key: None,
            attributes: &self.common,
            body: Structured { fields: self.scratch.fields.fields(), time: None, text },
        };
        self.sink.push(record, meta.time.or(raw.time));
    }

    /// Resets the fields to those that do not come from JSON.
    #[inline]
    fn start_fields(&mut self, raw: &Raw<'_>) {
        let Scratch { resource, fields, count, .. } = &mut *self.scratch;
        fields.clear();
        *count = 0;

        if !resource.fields().is_empty() {
            fields.extend(resource.fields());
        }
        if let Some(stream) = raw.stream {
            fields.push_encoded(b"stream", Kind::String, stream.as_bytes());
        }
        if raw.part > 0 {
            fields.push_as_string(b"part", record::Value::Unsigned(raw.part.into()));
        }
        if self.format.marks_added {
            fields.push_encoded(ADDED_END_NAME.as_bytes(), Kind::String, b"");
        }
    }

    /// Determines the record's severity, time and filter decision, and stores them in `meta`. If
    /// JSON parsing is on, it also collects the members as attributes. Returns the value of the
    /// JSON message field, or `None` if the whole text is the message.
    fn interpret<'r>(&mut self, raw: &Raw<'r>, meta: &mut RecordMeta) -> Option<Value<'r>> {
        let format = self.format;
        *meta = RecordMeta::default();

        let mut message = None;
        let mut has_time_field = false;
        let mut is_structured = false;
        if format.parses_json {
            let mut special = Special::default();
            is_structured = self.parse_line(raw, &mut special).is_some();
            if is_structured {
                meta.severity = special.severity;
                meta.time = special.time;
                message = special.message;
                has_time_field = special.has_time_field;
            } else if self.scratch.count > 0 {
                self.start_fields(raw);
            }
        }

        let mut is_unparsed = format.parses_json && !format.parses_logfmt && !is_structured;
        if let Some(timestamps) = &format.timestamps {
            if !is_structured {
                meta.time = self.time_of(timestamps, raw);
            }
            is_unparsed |= meta.time.is_none() && (timestamps.is_requested || has_time_field);
        }

        if meta.severity.is_none() && format.detects_severity {
            meta.severity = self.detect_severity(raw, is_structured);
        }

        let severity = meta.severity.unwrap_or(format.severity);
        meta.is_filtered = self.is_filtered(raw, message, severity, meta.time);
        if is_unparsed && !meta.is_filtered {
            self.counts.unparsed += 1;
        }
        message
    }

    /// Guesses the severity of a record from its text.
    #[inline(always)]
    fn detect_severity(&self, raw: &Raw<'_>, is_structured: bool) -> Option<Severity> {
        let format = self.format;
        if format.records.is_multiline() && multiline::is_bare_trace(raw.text) {
            Some(Severity::Error)
        } else if !is_structured {
            severity::of_record(raw.whole, format.severity)
        } else if format.level_field.is_some() {
            None
        } else {
            severity::of(raw.whole, format.severity)
        }
    }

    /// Returns whether the record is left out.
    #[inline(always)]
    fn is_filtered(
        &mut self,
        raw: &Raw<'_>,
        message: Option<Value<'_>>,
        severity: Severity,
        time: Option<u64>,
    ) -> bool {
        let filter = &self.format.filter;
        if self.is_excluded || severity < filter.severity_min {
            return true;
        }
        filter.has_conditions() && self.meets_condition(raw, message, severity, time)
    }

    // Out of line, to keep `emit` small for sources without such a filter.
    #[inline(never)]
    fn meets_condition(
        &mut self,
        raw: &Raw<'_>,
        message: Option<Value<'_>>,
        severity: Severity,
        time: Option<u64>,
    ) -> bool {
        let filter = &self.format.filter;
        if filter.kind == filter::Kind::BareTrace && !multiline::has_no_log_line(raw.whole) {
            return true;
        }

        let Scratch { fields, unescaped, .. } = &mut *self.scratch;
        let message = message.map_or(raw.text, |message| message.text(unescaped));
        let common =
            self.common.iter().map(|(name, it)| (name.as_bytes(), record::Value::String(it)));
        let time = time.or(raw.time).unwrap_or(self.now);

        filter.drops(time, severity, raw.text, message, common.chain(fields.fields()))
    }

    /// The time of a record that is shipped as text.
    // Out of line, to keep `emit` small for files without a time option.
    #[inline(never)]
    fn time_of(&mut self, timestamps: &Timestamps, raw: &Raw<'_>) -> Option<u64> {
        // Plain text replaces the runtime's time, which is more precise, only on request.
        let wants_text =
            timestamps.is_format_given || (timestamps.is_requested && !self.format.parses_json);
        if raw.time.is_some() && !wants_text && Members::of(raw.whole).is_none() {
            return None;
        }
        self.resolve(timestamps.of_line(raw.whole, self.now)?, raw)
    }

    #[inline(always)]
    fn resolve(&mut self, reading: ParsedTime, raw: &Raw<'_>) -> Option<u64> {
        match reading {
            ParsedTime::Explicit(_) | ParsedTime::Local(_) if raw.time.is_none() => {
                reading.resolve(&mut self.previous, iter::empty(), self.now)
            }
            _ => self.resolve_in_context(reading, raw),
        }
    }

    // Out of line, because `resolve` is always inlined.
    #[inline(never)]
    fn resolve_in_context(&mut self, reading: ParsedTime, raw: &Raw<'_>) -> Option<u64> {
        let timestamps = self.format.timestamps.as_ref()?;
        let now = self.now;
        if let Some(runtime) = raw.time {
            if !timestamps.is_credible(reading, runtime) {
                return None;
            }
            return reading.resolve(&mut None, iter::empty(), runtime);
        }

        // No earlier line of the input had a time, or `previous` would decide.
        let input = iter::once(&mut self.lookahead).map(mem::take);
        let lines = input.flat_map(|input| input.split(|byte| *byte == b'\n'));
        let following = lines.filter_map(|line| timestamps.of_line(line, now));
        reading.resolve(&mut self.previous, following, now)
    }

    /// Parses the text as a JSON object or as logfmt. Returns `None` if it is neither.
    #[inline(always)]
    fn parse_line<'r>(&mut self, raw: &Raw<'r>, special: &mut Special<'r>) -> Option<()> {
        match Members::of(raw.text) {
            Some(members) => self.parse_members(members, raw, special),
            None if self.format.parses_logfmt => {
                self.parse_members(Pairs::of(raw.text)?, raw, special)
            }
            None => None,
        }
    }

    /// Puts the message, level and time in `special`, and makes the other members attributes.
    /// Returns `None` after a syntax error, too many members or too long a name.
    // Out of line, to keep `emit` small for text files.
    #[inline(never)]
    fn parse_members<'r, R: MemberReader<'r>>(
        &mut self,
        mut members: R,
        raw: &Raw<'r>,
        special: &mut Special<'r>,
    ) -> Option<()> {
        let mut level = Level::default();
        let mut time = None;
        let mut exception = Exception::new(self.format.sensitive.as_ref());
        for index in 0.. {
            // Most lines have the names of the line before, in the same order.
            let known = self.scratch.names.get(index).filter(|known| known.is_valid);
            let expected = known.and_then(|known| known.key.as_ref());
            let has_skipped_name = expected.is_some_and(|key| members.skip_key(key));
            if !has_skipped_name {
                let Some(name) = members.next_name() else { break };
                if known.is_none_or(|known| known.raw != name) {
                    self.learn_name(index, name, raw)?;
                }
            }

            let value = members.next_value()?;
            let name = &self.scratch.names[index];
            let member = Member { index, value };
            let unused = if !name.is_special {
                Some(member)
            } else if name.is_message
                && special.message.is_none()
                && !matches!(value, Value::Other(_))
            {
                special.message = Some(value);
                None
            } else if let Some(rank) = name.level {
                level.offer(rank, member, raw.text)
            } else if name.time.is_some() || (name.is_time_object && value.is_object()) {
                special.has_time_field = true;
                let rank = name.time.unwrap_or(Rank::Logger);
                self.format.timestamps.as_ref()?.offer(&mut time, rank, member, raw.text, self.now)
            } else if let Some(candidate) = name.exception.filter(|_| R::HAS_TYPES) {
                self.add_exception(&mut exception, candidate, member)?;
                None
            } else {
                Some(member)
            };
            if let Some(Member { index, value }) = unused {
                self.add_field(index, value)?;
            }
        }

        let (severity, unused_level) = level.decide(raw.text, self.format.severity);
        special.severity = severity;
        special.time = time.and_then(|time| self.resolve(time.reading?, raw));
        let unused_time = if special.time.is_none() { time.map(|time| time.member) } else { None };
        for Member { index, value } in unused_level.into_iter().chain(unused_time) {
            self.add_field(index, value)?;
        }

        // Without a message field the line is the message, if it fits beside its fields.
        if special.message.is_none() && raw.text.len() > self.bytes_max / 2 {
            special.message = Some(Value::Plain(b""));
        }
        members.is_complete().then_some(())
    }

    /// Stores the JSON member name `escaped` and its role in entry `index` of the name cache.
    /// Returns `None` if the name is too long. If it collides with another attribute, its attribute
    /// name gets a `_` prefix.
    fn learn_name(&mut self, index: usize, escaped: &[u8], raw: &Raw<'_>) -> Option<()> {
        if escaped.len() > NAME_BYTES_MAX {
            return None;
        }

        let format = self.format;
        let Scratch { names, resource, .. } = &mut *self.scratch;
        names.resize_with(names.len().max(index + 1), Name::default);
        let known = &mut names[index];
        escaped.clone_into(&mut known.raw);
        known.is_valid = true;
        known.key = json::Key::new(escaped);

        known.is_message = match &format.message_field {
            Some(field) => field.as_bytes() == escaped,
            None => json::is_among(escaped, &MESSAGE_FIELDS),
        };
        known.level = if !format.detects_severity {
            None
        } else if let Some(field) = &format.level_field {
            (field.as_bytes() == escaped).then_some(0)
        } else {
            severity::rank(escaped)
        };
        known.time = format.timestamps.as_ref().and_then(|it| it.rank(escaped));
        known.is_time_object =
            format.timestamps.as_ref().is_some_and(|it| it.is_object_field(escaped));
        known.exception = Candidate::of(escaped);
        known.is_special = known.is_message
            || known.level.is_some()
            || known.time.is_some()
            || known.is_time_object
            || known.exception.is_some();

        let name = &mut known.attribute;
        name.clear();
        json::unescape(escaped, name);
        if str::from_utf8(name).is_err() {
            name.clear();
        }
        let has_name = |(_, map)| matches!(map, record::Value::Map(it) if it.get(&name).is_some());
        let is_taken = name == b"severity"
            || (name == b"stream" && raw.stream.is_some())
            || format.reserved_name.is_some_and(|reserved| name == reserved.as_bytes())
            || is_reserved(name)
            || self.common.iter().any(|(taken, _)| taken.as_bytes() == &name[..])
            || resource.fields().any(has_name);
        if name.is_empty() || is_taken {
            name.insert(0, b'_');
        }
        Some(())
    }

    /// Adds `value` as an attribute, named by entry `index` of the name cache. Returns `None` if
    /// the record would have more than `FIELDS_MAX` such attributes.
    #[inline(always)]
    fn add_field(&mut self, index: usize, value: Value<'_>) -> Option<()> {
        let Scratch { fields, count, unescaped, names, .. } = &mut *self.scratch;
        push_field(self.format, fields, count, unescaped, &names[index].attribute, value)
    }

    /// Like `add_field`, for a member that may hold the line's `exception` or a part of it.
    #[cold]
    fn add_exception(
        &mut self,
        exception: &mut Exception<'_>,
        candidate: Candidate,
        member: Member<'_>,
    ) -> Option<()> {
        let format = self.format;
        let Scratch { fields, count, unescaped, path, names, .. } = &mut *self.scratch;
        let name = &names[member.index].attribute;

        exception.split(candidate, name, member.value, path, |name, value| {
            push_field(format, fields, count, unescaped, name, value)
        })
    }
}

/// Adds a member to `fields`, unless their `count` has reached `FIELDS_MAX`.
#[inline(always)]
fn push_field(
    format: &Format,
    fields: &mut FieldsBuf,
    count: &mut usize,
    unescaped: &mut Vec<u8>,
    name: &[u8],
    value: Value<'_>,
) -> Option<()> {
    *count += 1;
    if *count > FIELDS_MAX {
        return None;
    }

    match value {
        Value::Other(raw) if format.sends_types => json::push_typed(fields, name, raw),
        _ => fields.push_encoded(name, Kind::String, value.text(unescaped)),
    }
    Some(())
}
