//! Decodes an OTLP `ExportLogsServiceRequest` one record at a time.
//!
//! Generated decoders build the whole tree first, which can take 100 times the size of the request.
//! This one borrows from the input, so limits apply before memory is spent. The field numbers are
//! listed with their names in `json`; the tests compare both with `opentelemetry-proto`.
//!
//! An `otlp://` destination gets each record as it arrived, with these exceptions:
//!
//! * A missing `service.name` or `log.record.uid` is added, and an observed time if it has no time.
//! * Entity references, and IDs of the wrong length, are omitted.
//! * Keys that start with `logdrive.` get a leading underscore.
//! * A body that must be split, and values below 31 levels of nesting, become strings.

mod json;
#[cfg(test)]
mod tests;
mod value;
pub(super) mod wire;

pub(crate) use json::from_json;
use logdrive::Severity;
use logdrive::internals::cli::otlp::relay;
use logdrive::internals::cli::otlp::relay::Wire;
use logdrive::internals::cli::record::names::{RESOURCE_NAME, SENDER_RESOURCE_NAME};
use logdrive::internals::cli::record::{FieldsBuf, Kind, Value};
use value::{Value as AnyValue, nest};
use wire::Field;
pub(crate) use wire::Malformed;

use crate::parser::severity;
use crate::sidecar::admission::{Attribute, Message, Model};

/// A request is decoded in sections of about this size, which bounds the memory for its records.
pub(crate) const SECTION_BYTES: usize = 4 << 20;
/// The size limit of one log record, resource or scope. As text, a value can be six times larger.
const RECORD_BYTES_MAX: usize = 4 << 20;

#[derive(Clone, Copy)]
pub(crate) struct RequestContext {
    /// The time for records without one, in nanoseconds since the Unix epoch.
    pub now: u64,
    pub model: Model,
}

/// A position in a request.
pub(crate) struct Decoder<'a> {
    context: RequestContext,
    /// The unread fields of the request, and of the current `ResourceLogs` and `ScopeLogs`.
    request: &'a [u8],
    resource_logs: &'a [u8],
    scope_logs: &'a [u8],
    /// The attributes of the current resource and scope, unless they are too large.
    resource: Option<FieldsBuf>,
    scope: Option<FieldsBuf>,
    /// The attributes of the current record.
    own: FieldsBuf,
}

impl<'a> Decoder<'a> {
    pub(crate) fn new(request: &'a [u8], context: RequestContext) -> Self {
        Self {
            context,
            request,
            resource_logs: &[],
            scope_logs: &[],
            resource: None,
            scope: None,
            own: FieldsBuf::unbounded(),
        }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.unread_bytes() == 0
    }

    fn unread_bytes(&self) -> usize {
        self.request.len() + self.resource_logs.len() + self.scope_logs.len()
    }

    /// Passes each log record of the next section to `emit`, with the attributes of its resource
    /// and scope. Returns how many records it has skipped as too large.
    pub(crate) fn decode_section<E: From<Malformed>>(
        &mut self,
        mut emit: impl FnMut(&Message<'_>) -> Result<(), E>,
    ) -> Result<u64, E> {
        let context = self.context;
        let unread_after = self.unread_bytes().saturating_sub(SECTION_BYTES);
        let mut skipped = 0;
        while self.unread_bytes() > unread_after {
            let Some(bytes) = wire::take(&mut self.scope_logs, 2)? else {
                self.enter_next_group()?;
                continue;
            };
            let (Some(resource), Some(scope), ..=RECORD_BYTES_MAX) =
                (&self.resource, &self.scope, bytes.len())
            else {
                skipped += 1;
                continue;
            };

            self.own.clear();
            let record = LogRecord::parse(bytes)?;
            record.add_fields(&mut self.own, context)?;

            let text = AnyValue::parse(record.body.unwrap_or_default())?.to_text()?;
            emit(&Message {
                severity: severity(record.severity_number, record.severity_text)
                    .unwrap_or_else(|| severity::of_message(&text)),
                wall_nanos: record.nanos().unwrap_or(context.now),
                attributes: &[],
                fields: &[resource.fields(), scope.fields(), self.own.fields()],
                text: if text.is_empty() { record.event_name } else { &text },
            })?;
        }
        Ok(skipped)
    }

    /// Moves on to the next `ScopeLogs` of this resource, or else to the next `ResourceLogs`.
    fn enter_next_group(&mut self) -> Result<(), Malformed> {
        let model = self.context.model;
        if let Some(scope_logs) = wire::take(&mut self.resource_logs, 2)? {
            self.scope_logs = scope_logs;
            self.scope = shared_fields(scope_logs, |out| add_scope(out, scope_logs, model))?;
        } else if let Some(logs) = wire::take(&mut self.request, 1)? {
            self.resource_logs = logs;
            self.resource = shared_fields(logs, |out| add_resource(out, logs, model))?;
        }
        Ok(())
    }
}

/// Returns the attributes that `add` writes for a `ResourceLogs` or `ScopeLogs`, or `None` if the
/// `group` is too large even without its members.
fn shared_fields(
    group: &[u8],
    add: impl FnOnce(&mut FieldsBuf) -> Result<(), Malformed>,
) -> Result<Option<FieldsBuf>, Malformed> {
    let resource_or_scope = wire::single(group, 1)?;
    let schema_url = wire::single(group, 3).unwrap_or_default();
    if resource_or_scope.len() + schema_url.len() > RECORD_BYTES_MAX {
        return Ok(None);
    }

    let mut fields = FieldsBuf::unbounded();
    add(&mut fields)?;
    Ok(Some(fields))
}

fn add_resource(out: &mut FieldsBuf, resource_logs: &[u8], model: Model) -> Result<(), Malformed> {
    let resource = wire::single(resource_logs, 1)?;
    let attributes = |out: &mut FieldsBuf| add_pairs(out, resource, 1, model);
    match model {
        Model::Strings => attributes(out),
        Model::Typed => nest(out, RESOURCE_NAME, Kind::Map, attributes),
        Model::Otlp => {
            nest(out, SENDER_RESOURCE_NAME, Kind::Map, attributes)?;
            nest(out, relay::RESOURCE_NAME, Kind::Map, |out| {
                add_scalars(out, resource, relay::RESOURCE)?;
                add_scalars(out, resource_logs, relay::RESOURCE_LOGS)
            })
        }
    }
}

fn add_scope(out: &mut FieldsBuf, scope_logs: &[u8], model: Model) -> Result<(), Malformed> {
    let scope = wire::single(scope_logs, 1)?;
    let attributes = |out: &mut FieldsBuf| add_pairs(out, scope, 3, model);
    if model == Model::Otlp {
        nest(out, relay::SCOPE_ATTRIBUTES_NAME, Kind::Map, attributes)?;
        return nest(out, relay::SCOPE_NAME, Kind::Map, |out| {
            add_scalars(out, scope, relay::SCOPE)?;
            add_scalars(out, scope_logs, relay::SCOPE_LOGS)
        });
    }

    let name = if model == Model::Typed { "logger" } else { "scope" };
    add_unless_empty(out, name, wire::single(scope, 1)?);
    add_unless_empty(out, "otel.scope.version", wire::single(scope, 2)?);
    attributes(out)
}

/// Appends the attributes in field `number` of `message`.
fn add_pairs(
    out: &mut FieldsBuf,
    message: &[u8],
    number: u32,
    model: Model,
) -> Result<(), Malformed> {
    // One beyond the limit is enough for the record to be rejected.
    for pair in wire::repeated(message, number).take(Attribute::COUNT_MAX + 1) {
        let name = Attribute::escaped(String::from_utf8_lossy(wire::single(pair?, 1)?));
        let value = AnyValue::parse(wire::single(pair?, 2)?)?;
        match model {
            Model::Strings => out.push(&*name, Value::String(&value.to_text()?)),
            Model::Typed | Model::Otlp => value.push(out, name.as_bytes(), 0)?,
        }
    }
    Ok(())
}

/// Appends the fields of `message` that `table` lists, unless they have their default value.
fn add_scalars(out: &mut FieldsBuf, message: &[u8], table: &relay::Table) -> Result<(), Malformed> {
    // The last occurrence of a field counts. All numbers in the tables are below 16.
    let mut by_number = [None; 16];
    for field in wire::fields(message) {
        let (number, value) = field?;
        if let Some(slot) = by_number.get_mut(number as usize) {
            *slot = Some(value);
        }
    }

    for &(name, number, wire) in table {
        match (wire, by_number[usize::from(number)]) {
            (_, None | Some(Field::Number(0))) => {}
            (Wire::String, Some(Field::Bytes(text))) => add_unless_empty(out, name, text),
            (Wire::Id(_), Some(Field::Bytes(id))) => add_unless_empty(out, name, value::hex(id)),
            (Wire::Varint | Wire::Fixed32 | Wire::Fixed64, Some(Field::Number(bits))) => {
                out.push(name, Value::Signed(bits.cast_signed()));
            }
            _ => return Err(Malformed),
        }
    }
    Ok(())
}

fn add_unless_empty(out: &mut FieldsBuf, name: &str, text: impl AsRef<[u8]>) {
    if !text.as_ref().is_empty() {
        out.push(name, Value::String(text.as_ref()));
    }
}

#[derive(Default)]
struct LogRecord<'a> {
    encoded: &'a [u8],
    time: u64,
    observed_time: u64,
    severity_number: u64,
    severity_text: &'a [u8],
    body: Option<&'a [u8]>,
    trace_id: &'a [u8],
    span_id: &'a [u8],
    event_name: &'a [u8],
}

impl<'a> LogRecord<'a> {
    fn parse(encoded: &'a [u8]) -> Result<Self, Malformed> {
        let mut record = Self { encoded, ..Self::default() };
        for field in wire::fields(encoded) {
            match field? {
                (1, Field::Number(value)) => record.time = value,
                (2, Field::Number(value)) => record.severity_number = value,
                (3, Field::Bytes(value)) => record.severity_text = value,
                (5, Field::Bytes(value)) => record.body = Some(value),
                (9, Field::Bytes(value)) => record.trace_id = value,
                (10, Field::Bytes(value)) => record.span_id = value,
                (11, Field::Number(value)) => record.observed_time = value,
                (12, Field::Bytes(value)) => record.event_name = value,
                (1..=3 | 5 | 9..=12, _) => return Err(Malformed),
                _ => {}
            }
        }
        Ok(record)
    }

    fn nanos(&self) -> Option<u64> {
        [self.time, self.observed_time].into_iter().find(|nanos| *nanos > 0)
    }

    fn add_fields(&self, out: &mut FieldsBuf, context: RequestContext) -> Result<(), Malformed> {
        add_pairs(out, self.encoded, 6, context.model)?;
        if context.model != Model::Otlp {
            add_unless_empty(out, "trace_id", value::hex(self.trace_id));
            add_unless_empty(out, "span_id", value::hex(self.span_id));
            add_unless_empty(out, "event.name", self.event_name);
            return Ok(());
        }

        nest(out, relay::RECORD_NAME, Kind::Map, |out| {
            if self.nanos().is_none() {
                out.push(relay::OBSERVED_TIME, Value::Signed(context.now.cast_signed()));
            }
            add_scalars(out, self.encoded, relay::LOG_RECORD)
        })?;

        match self.body.map(AnyValue::parse).transpose()? {
            Some(AnyValue::String([_, ..])) => Ok(()),
            body => nest(out, relay::BODY_NAME, Kind::Array, |out| {
                body.map_or(Ok(()), |body| body.push(out, b"", 0))
            }),
        }
    }
}

/// Converts an OTLP severity `number`, or parses `text` if the number is unset or invalid.
/// OpenTelemetry has four levels for each severity, such as `WARN` to `WARN4`, which are merged.
fn severity(number: u64, text: &[u8]) -> Option<Severity> {
    match number {
        1..=24 => Severity::from_number((number as u8 - 1) / 4),
        _ => str::from_utf8(text).ok()?.trim_end_matches(['2', '3', '4']).parse().ok(),
    }
}
