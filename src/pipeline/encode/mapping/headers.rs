//! Writes records whose value is the message and whose attributes are headers.

use crate::batch::{Builder, CommonHeaders, Record, RecordHeader};
use crate::pipeline::encode::mapping::resource::Resource;
use crate::pipeline::encode::mapping::{
    NANOS_PER_MILLI, Variant, compile_headers, millis, resource, severity_of,
};
use crate::primitives::names::{RESOURCE_NAME, TIME_HEADER, TYPES_HEADER};
use crate::record::plan::{Compiler, Form, Outline, Placeholder};
use crate::record::value::{Fields, FieldsBuf};
use crate::record::{RecordView, Severity, Time, stored};

#[derive(Debug)]
pub(super) struct Headers {
    converter: Converter,
    has_nanos: bool,
    /// The encoded Kafka record headers for the client-wide attributes.
    common: CommonHeaders,
    /// The complete headers of a record without attributes, for each severity.
    plain: [CommonHeaders; Severity::ALL.len()],
    /// The encoded attributes of the latest record that had any. Consecutive records often have the
    /// same attributes, for example the lines of one file, and can then share cached headers.
    last_attributes: Vec<u8>,
    /// The encoded headers of records that repeat the attributes of the previous record. There is
    /// one entry per severity, and a last entry without a severity header. Each is filled on first
    /// use, and all are discarded when the attributes change.
    repeated: Option<Box<[Option<CommonHeaders>; Severity::ALL.len() + 1]>>,
}

/// Converts typed attributes to the string names and values of Kafka record headers. It holds the
/// attributes that all of the client's records share, and a buffer for the result.
#[derive(Debug)]
struct Converter {
    resource: Resource,
    stores_types: bool,
    strings: FieldsBuf,
}

impl Converter {
    /// Converts a record's own attributes to strings for its Kafka record headers. The caller adds
    /// the attributes that all of the client's records share, which are encoded in advance.
    ///
    /// Returns `None` if this record may need different shared attributes: it overrides one, or has
    /// a `logdrive.*` attribute, which can carry resource attributes. The caller must then use
    /// `Converter::all`.
    fn own<'a>(&'a mut self, fields: Fields<'a>) -> Option<Fields<'a>> {
        if !self.stores_types {
            let keeps_common = !self.resource.is_overridden_by(fields);
            return keeps_common.then(|| fields.to_strings(&mut self.strings));
        }

        if resource::has_reserved(fields) {
            return None;
        }
        self.strings.clear();
        stored::encode(&mut self.strings, TYPES_HEADER, fields);
        Some(self.strings.fields())
    }

    /// Converts a record's attributes to strings for its Kafka record headers. The result includes
    /// the attributes that all of the client's records share, such as the service name.
    fn all(&mut self, fields: Fields<'_>) -> Fields<'_> {
        self.strings.clear();
        if self.stores_types {
            let (fields, resource) = self.resource.split(fields);
            if !fields.is_empty() {
                stored::encode(&mut self.strings, TYPES_HEADER, fields);
            }
            stored::encode(&mut self.strings, RESOURCE_NAME, resource);
        } else {
            for (name, value) in fields {
                self.strings.push_as_string(name, value);
            }
            self.resource.add_to(&mut self.strings);
        }
        self.strings.fields()
    }
}

impl Headers {
    pub(super) fn new(resource: Resource, stores_types: bool, has_nanos: bool) -> Self {
        let mut converter = Converter { resource, stores_types, strings: FieldsBuf::unbounded() };
        let common = converter.all(Fields::default());
        let plain = |severity| CommonHeaders::new(severity_of(severity).chain(headers_of(common)));
        let plain = Severity::ALL.map(plain);
        let common = CommonHeaders::new(headers_of(common));
        Self { converter, has_nanos, common, plain, last_attributes: Vec::new(), repeated: None }
    }

    /// Returns whether a record needs a header with its time in nanoseconds, since Kafka's own
    /// timestamp only has milliseconds. `time` is the record's timestamp as it was logged, and
    /// `nanos` is the same time in nanoseconds since the Unix epoch.
    ///
    /// With nanosecond timestamps configured, every record gets the header. Otherwise a record only
    /// gets it if the output preserves attribute types, and `time` is an explicit wall-clock time
    /// (not clock ticks) with a fraction of a millisecond.
    #[inline]
    pub(super) fn has_nanos(&self, time: Time, nanos: u64) -> bool {
        self.has_nanos
            || (self.converter.stores_types
                && matches!(time, Time::WallNanos(_))
                && !nanos.is_multiple_of(NANOS_PER_MILLI))
    }

    /// Returns the headers of a message without attributes or an event time, by severity. Returns
    /// `None` if each record has different ones.
    #[inline(always)]
    pub(super) fn of_bare_messages(&self) -> Option<&[CommonHeaders; Severity::ALL.len()]> {
        (!self.has_nanos).then_some(&self.plain)
    }

    /// Returns whether the attributes `fields` are empty or equal to those of the previous record
    /// that had any. Their encoded headers can then come from a cache, which is the fastest way to
    /// write them. Otherwise this remembers `fields` for the next call.
    #[inline]
    pub(super) fn repeats(&mut self, fields: Fields<'_>) -> bool {
        let is_repeated = fields.is_empty() || fields.as_bytes() == self.last_attributes;
        if !is_repeated {
            fields.as_bytes().clone_into(&mut self.last_attributes);
            self.repeated = None;
        }
        is_repeated
    }

    pub(super) fn compile(&mut self, out: &mut Compiler, outline: &Outline, variant: Variant) {
        // The header with the types precedes the attributes.
        let first = usize::from(self.converter.stores_types);
        let strings = headers_of(self.converter.all(outline.fields()));
        let own = strings.enumerate().map(|(index, header)| {
            let variable = index.checked_sub(first).and_then(|index| outline.variable(index));
            (header, variable.map(|variable| Placeholder::Value(variable, Form::Text)))
        });
        let time = variant.has_nanos.then_some(((TIME_HEADER, None), Some(Placeholder::Nanos)));

        out.message(outline);
        compile_headers(out, variant.severity, &Vec::from_iter(time.into_iter().chain(own)));
    }

    /// Appends `record` to `builder`, with `fields` as its headers and a time of `nanos` since the
    /// Unix epoch. `is_repeated` must be the result of [`Headers::repeats`] for `fields`.
    #[inline]
    pub(super) fn push(
        &mut self,
        builder: &mut Builder,
        record: &RecordView<'_>,
        fields: Fields<'_>,
        nanos: u64,
        is_repeated: bool,
    ) {
        let has_nanos = self.has_nanos(record.time(), nanos);
        let all = match (has_nanos, fields.is_empty()) {
            (false, true) => &self.plain[record.severity as usize],
            (false, false) if is_repeated => self.repeated(fields, Some(record.severity)),
            _ => return self.push_unique(builder, record, fields, nanos, is_repeated),
        };

        builder.push_plain(millis(nanos), record.key, record.body, all);
    }

    fn repeated(&mut self, fields: Fields<'_>, severity: Option<Severity>) -> &CommonHeaders {
        let index = severity.map_or(Severity::ALL.len(), |severity| severity as usize);
        self.repeated.get_or_insert_default()[index].get_or_insert_with(|| {
            let severity = severity.into_iter().flat_map(severity_of);
            CommonHeaders::new(severity.chain(headers_of(self.converter.all(fields))))
        })
    }

    /// Appends `record` to `builder` if its headers cannot all come from a cache. That is the case
    /// if it has a nanosecond timestamp header, or different attributes from the previous record.
    ///
    /// `is_repeated` is true if `fields` are the previous record's attributes, so that the cached
    /// headers for those can still be used.
    // Not inlined, so that the path for cached headers stays small.
    #[inline(never)]
    fn push_unique(
        &mut self,
        builder: &mut Builder,
        record: &RecordView<'_>,
        fields: Fields<'_>,
        nanos: u64,
        is_repeated: bool,
    ) {
        let has_nanos = self.has_nanos(record.time(), nanos);
        let (own, common) = if fields.is_empty() {
            (fields, Some(&self.common))
        } else if is_repeated {
            (Fields::default(), Some(self.repeated(fields, None)))
        } else {
            match self.converter.own(fields) {
                Some(own) => (own, Some(&self.common)),
                None => (self.converter.all(fields), None),
            }
        };

        let mut digits = itoa::Buffer::new();
        let time = has_nanos.then(|| (TIME_HEADER, Some(digits.format(nanos).as_bytes())));
        let headers = severity_of(record.severity).chain(time).chain(headers_of(own));
        let timestamp_ms = millis(nanos);
        let key = record.key;
        let value = Some(record.body);
        builder.push_with(&Record { timestamp_ms, key, value, headers }, common);
    }
}

#[inline]
fn headers_of(strings: Fields<'_>) -> impl Iterator<Item = RecordHeader<'_>> + Clone {
    strings.pairs().map(|(name, value)| (name, Some(value)))
}
