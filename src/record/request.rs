//! Decides which records of the flight recorder belong to the request of an error.
//!
//! A trace ID or a request ID identifies the request. Without either, the outermost span or scope
//! does. If a framework passes its events on from a background thread, the thread that they name
//! stands in for the request. An adapter's exact number comes before all of these, because a caller
//! may choose the IDs, and repeat them.

use crate::record::alias;
use crate::record::site::label;
use crate::record::tag::Tag;
use crate::record::value::{Fields, Value};

/// The names of request IDs, in lower case and without punctuation.
const REQUEST_NAMES: [&str; 6] =
    ["requestid", "reqid", "xrequestid", "httprequestid", "correlationid", "xcorrelationid"];
/// The attributes with which adapters name the thread of a call. A name may not be unique.
const THREAD_ID_NAME: &[u8] = b"thread.id";
const THREAD_NAME: &[u8] = b"thread";
/// The values that libraries log outside a request.
const PLACEHOLDERS: [&str; 4] = ["", "-", "none", "null"];
/// A scope is identified by this many of its first fields.
const SCOPE_FIELDS_MAX: usize = 8;

/// The hashes of a record's IDs. 0 stands for none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ids {
    trace: u64,
    request: u64,
    thread_id: u64,
    thread_name: u64,
}

impl Ids {
    pub(crate) fn of(fields: Fields<'_>) -> Self {
        let mut ids = Self::default();
        ids.extend(fields);
        ids
    }

    pub(crate) fn extend<'a>(&mut self, attributes: impl Iterator<Item = (&'a [u8], Value<'a>)>) {
        for (name, value) in attributes {
            self.add(name, value);
        }
    }

    /// Notes an attribute if it is an ID. Of each kind, the first counts.
    pub(crate) fn add(&mut self, name: &[u8], value: Value<'_>) {
        match name {
            THREAD_ID_NAME => self.thread_id = hash_value(value),
            THREAD_NAME => self.thread_name = hash_value(value),
            _ => {}
        }

        if !alias::ends_with_id(name) {
            return;
        }
        with_text(value, |text| {
            if PLACEHOLDERS.iter().any(|it| text.eq_ignore_ascii_case(it.as_bytes())) {
                return;
            }

            let is_zero = text.iter().all(|digit| *digit == b'0');
            if self.trace == 0 && !is_zero && alias::is_trace_id(name) {
                self.trace = label::hash(0, text);
            } else if self.request == 0 && alias::is_id_among(name, &REQUEST_NAMES) {
                self.request = label::hash(0, text);
            }
        });
    }

    /// Returns the hash of the trace ID, or else that of the request ID.
    pub(super) fn first(self) -> Option<u64> {
        [self.trace, self.request].into_iter().find(|hash| *hash != 0)
    }

    fn is_empty(self) -> bool {
        self.first().is_none()
    }

    fn thread(self) -> u64 {
        if self.thread_id == 0 { self.thread_name } else { self.thread_id }
    }

    fn overlaps(self, other: Self) -> bool {
        let is_same_trace = self.trace != 0 && self.trace == other.trace;
        let is_same_request = self.request != 0 && self.request == other.request;
        is_same_trace || is_same_request
    }
}

/// The request in which an error was logged.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request {
    ids: Ids,
    span: u64,
    /// The hashes of the outermost scope's fields, followed by zeros.
    scope: [u64; SCOPE_FIELDS_MAX],
    /// The hash of the thread that stands in for the request, or 0.
    thread: u64,
}

/// The parts of a recorded call that can tie it to a request.
pub(crate) struct Candidate<'a> {
    ids: Ids,
    span: u64,
    fields: Fields<'a>,
}

impl<'a> Candidate<'a> {
    /// `fields` includes the record's context.
    pub(crate) fn new(fields: Fields<'a>, tag: Tag) -> Self {
        Self { ids: Ids::of(fields), span: tag.span(), fields }
    }

    /// Returns whether it has neither an ID nor a span.
    pub(crate) fn is_anonymous(&self) -> bool {
        self.ids.is_empty() && self.span == 0
    }
}

impl Request {
    /// Returns `None` if nothing identifies a request. `scope` has the outermost scope's fields.
    pub(crate) fn new(ids: Ids, tag: Tag, scope: Fields<'_>) -> Option<Self> {
        let mut request = Self { ids, span: tag.span(), scope: [0; _], thread: 0 };
        for (place, (name, value)) in request.scope.iter_mut().zip(scope) {
            *place = hash_field(name, value);
        }

        let is_identified = request.has_id() || request.span != 0 || !scope.is_empty();
        is_identified.then_some(request)
    }

    /// Returns the calls of the thread that an error names, if that is not the calling thread.
    /// `has_buffer` says whether the calling thread has recorded anything.
    pub(crate) fn of_other_thread(
        ids: Ids,
        own_id: impl FnOnce() -> u64,
        has_buffer: bool,
    ) -> Option<Self> {
        let is_other = match ids.thread_id {
            0 => ids.thread_name != 0 && !has_buffer,
            named => named != hash_value(Value::Unsigned(own_id())),
        };
        is_other.then_some(Self { ids, span: 0, scope: [0; _], thread: ids.thread() })
    }

    /// Returns the stand-in for an error outside any request. It includes no record.
    pub(crate) fn none() -> Self {
        Self { ids: Ids::default(), span: 0, scope: [0; _], thread: 0 }
    }

    /// Returns whether the calls that have led to the error may be anonymous ones of its thread.
    pub(crate) fn may_lack_records(&self) -> bool {
        let is_unidentified = self.span == 0 && self.scope[0] == 0 && self.thread == 0;
        self.has_id() || is_unidentified
    }

    pub(crate) fn has_id(&self) -> bool {
        !self.ids.is_empty()
    }

    pub(crate) fn includes(&self, record: &Candidate<'_>) -> bool {
        if self.thread != 0 {
            return self.thread == record.ids.thread() && record.is_anonymous();
        }
        if Tag::is_exact(self.span) && Tag::is_exact(record.span) {
            return self.span == record.span;
        }
        if self.has_id() && !record.ids.is_empty() {
            // The outermost span may be that of a connection, with many requests.
            return self.ids.overlaps(record.ids);
        }

        let is_same_span = self.span != 0 && self.span == record.span;
        is_same_span || (!self.has_id() && self.has_scope_of(record))
    }

    fn has_scope_of(&self, record: &Candidate<'_>) -> bool {
        let has_field = |wanted: &u64| {
            let mut fields = record.fields;
            fields.any(|(name, value)| hash_field(name, value) == *wanted)
        };
        self.scope[0] != 0 && self.scope.iter().take_while(|hash| **hash != 0).all(has_field)
    }
}

fn hash_value(value: Value<'_>) -> u64 {
    with_text(value, |text| label::hash(0, text))
}

fn hash_field(name: &[u8], value: Value<'_>) -> u64 {
    with_text(value, |text| label::hash(label::hash(0, name), text))
}

/// Passes a string, or the digits of an integer, because an output without types gets those as
/// strings. Other values identify nothing, and are passed as an empty string.
fn with_text<T>(value: Value<'_>, then: impl FnOnce(&[u8]) -> T) -> T {
    match value {
        Value::String(text) | Value::Bytes(text) => then(text),
        Value::Signed(number) => then(itoa::Buffer::new().format(number).as_bytes()),
        Value::Unsigned(number) => then(itoa::Buffer::new().format(number).as_bytes()),
        Value::Null | Value::Bool(_) | Value::Double(_) | Value::Array(_) | Value::Map(_) => {
            then(b"")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::value::FieldsBuf;

    /// Parses `name=value` pairs. The pair `span=N` or `exact=N` becomes the tag.
    fn parse(text: &str) -> (FieldsBuf, Tag) {
        let (mut fields, mut tag) = (FieldsBuf::default(), Tag::default());
        for (name, value) in text.split_whitespace().filter_map(|pair| pair.split_once('=')) {
            match name {
                "span" => tag = tag.in_span(value.parse().unwrap()),
                "exact" => tag = tag.in_exact_request(value.parse().unwrap()),
                _ => fields.push(name, Value::String(value.as_bytes())),
            }
        }
        (fields, tag)
    }

    fn request(attributes: &str, scope: &str) -> Option<Request> {
        let (fields, tag) = parse(attributes);
        Request::new(Ids::of(fields.fields()), tag, parse(scope).0.fields())
    }

    #[test]
    fn ids_come_before_the_span_and_the_scope() {
        for (error, scope, record, is_included) in [
            ("request_id=7", "", "requestId=7", true),
            ("X-Request-ID=7", "", "request_id=8", false),
            ("request_id=7", "", "user_id=7", false),
            ("trace_id=a request_id=7", "", "traceId=a", true),
            ("trace_id=a", "", "request_id=a", false),
            ("request_id=7 span=1", "", "request_id=8 span=1", false),
            ("request_id=7 span=1", "", "span=1", true),
            ("request_id=7", "worker=1", "worker=1", false),
            ("span=1", "", "span=2", false),
            ("request_id=7 span=1", "", "request_id=7 span=2", true),
            ("request_id=7 exact=1", "", "request_id=7 span=2", true),
            ("request_id=7 exact=1", "", "request_id=7 exact=2", false),
            ("trace_id=a exact=1", "", "trace_id=b exact=1", true),
            ("", "user=ada job=7", "step=1 job=7 user=ada", true),
            ("", "user=ada job=7", "user=ada job=8", false),
        ] {
            let (fields, tag) = parse(record);
            let found =
                request(error, scope).unwrap().includes(&Candidate::new(fields.fields(), tag));
            assert_eq!(found, is_included, "{error} in {scope}: {record}");
        }
    }

    #[test]
    fn an_error_from_a_background_thread_selects_the_thread_that_it_names() {
        let of = |error: &str, has_buffer| {
            Request::of_other_thread(Ids::of(parse(error).0.fields()), || 1, has_buffer)
        };
        assert!(of("thread.id=1", true).is_none() && of("thread=main", true).is_none());
        for (error, record, is_included) in [
            ("thread.id=2 thread=pool", "thread.id=2 thread=pool", true),
            ("thread.id=2 thread=pool", "thread.id=3 thread=pool", false),
            ("thread=pool-1", "thread=pool-1", true),
            ("thread=pool-1", "thread=pool-2", false),
        ] {
            let (fields, tag) = parse(record);
            let found = of(error, false).unwrap().includes(&Candidate::new(fields.fields(), tag));
            assert_eq!(found, is_included, "{error}: {record}");
        }
    }

    #[test]
    fn placeholders_identify_no_request() {
        for error in ["user=ada", "request_id=None", "correlation_id=-", "trace_id=0000"] {
            assert!(request(error, "").is_none(), "{error}");
        }
    }
}
