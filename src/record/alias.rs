//! The attribute names that have a meaning to outputs, with their aliases.

use crate::record::value::{Fields, Kind, Value};

/// The meaning of an attribute that outputs recognize by its name, such as `service.name`. It
/// decides which field of the output the attribute goes to, and with which type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The attribute names the logger, which OpenTelemetry calls the instrumentation scope.
    Scope,
    /// The name of the service.
    Service,
    /// The name of the host.
    Host,
    /// The ID of the trace.
    TraceId,
    /// The ID of the span.
    SpanId,
    /// The attribute, such as `thread.name`, only needs to be written as a string.
    String,
    /// The attribute, such as `process.pid`, is written as an integer, even if a binding passed its
    /// digits as a string.
    Integer,
}

/// A well-known attribute that clients, bindings or tracing libraries add, with its OpenTelemetry
/// name, its ECS name and its aliases.
#[derive(Debug)]
pub struct Known {
    /// What the attribute means.
    pub role: Role,
    pub(crate) otel: &'static str,
    pub(crate) ecs: &'static str,
    aliases: &'static [&'static str],
}

impl Known {
    /// Returns all names of the attribute.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        [self.otel, self.ecs].into_iter().chain(self.aliases.iter().copied())
    }

    /// Returns whether the attribute can have this name. Tracing libraries spell their IDs in many
    /// ways, so in those names, case and punctuation do not matter.
    pub fn has_name(&self, name: &[u8]) -> bool {
        match self.role {
            Role::TraceId | Role::SpanId => is_id_among(name, self.aliases),
            _ => self.names().any(|own| own.as_bytes() == name),
        }
    }

    /// Returns the names that an application may have given to the attribute, and which no format
    /// writes.
    pub fn given_names(&self) -> impl Iterator<Item = &'static str> {
        self.aliases.iter().copied()
    }
}

/// Whether a source that knows a record's host or service passes it as `host.name` or
/// `service.name`, which outputs recognize, or under the short name that a line of text shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FullNames {
    /// The output shows only the short name.
    Never,
    /// The output keeps names as they are, and its consumers may know either.
    Beside,
    /// The output has a field for it.
    Instead,
}

impl FullNames {
    /// Returns the names under which to pass a source's attribute `name`. `has` says whether the
    /// record has another attribute of some name.
    pub fn of(self, name: &str, has: impl Fn(&str) -> bool) -> impl Iterator<Item = &str> {
        let full = match name {
            "host" => Some(crate::primitives::names::HOST_NAME),
            "service" => Some(crate::primitives::names::SERVICE_NAME),
            _ => None,
        };
        let full = full.filter(|full| self != Self::Never && !has(full));
        let short = (full.is_none() || self == Self::Beside).then_some(name);
        short.into_iter().chain(full)
    }
}

/// Alternative names for the logger, service and host attributes that applications also use for
/// other things. In a record, they are ordinary attribute names unless `aliases=true`.
const AMBIGUOUS: [&[u8]; 3] = [b"target", b"service", b"host"];

const TRACE_ID: Known = known(Role::TraceId, "trace_id", "trace.id", &["traceId", "otelTraceID"]);
const SPAN_ID: Known = known(Role::SpanId, "span_id", "span.id", &["spanId", "otelSpanID"]);

/// All attributes that have a known meaning.
pub const KNOWN: &[Known] = &[
    known(Role::Scope, "otel.scope.name", "log.logger", &["logger", "target"]),
    known(Role::Service, "service.name", "service.name", &["service"]),
    known(Role::Host, "host.name", "host.name", &["host"]),
    TRACE_ID,
    SPAN_ID,
    known(Role::String, "thread.name", "process.thread.name", &["thread"]),
    known(Role::Integer, "thread.id", "process.thread.id", &[]),
    known(Role::Integer, "process.pid", "process.pid", &[]),
    known(Role::Integer, "event.time_ns", "event.time_ns", &[]),
    known(Role::String, "code.file.path", "log.origin.file.name", &[]),
    known(Role::Integer, "code.line.number", "log.origin.file.line", &[]),
    known(Role::String, "code.function.name", "log.origin.function", &[]),
];

const fn known(
    role: Role,
    otel: &'static str,
    ecs: &'static str,
    aliases: &'static [&'static str],
) -> Known {
    Known { role, otel, ecs, aliases }
}

/// Recognizes standard attributes, such as the service name or trace ID, by their names. Returns
/// one entry for each of `fields`, which is `None` for an ordinary attribute.
///
/// The ambiguous names `target`, `service` and `host` are recognized only if `accepts_ambiguous` is
/// set, and other names take precedence over them. Otherwise the first field with a given meaning
/// wins, except that all trace and span IDs are recognized. This is slow, so cache the result for
/// each combination of names and types.
pub(crate) fn meanings(fields: Fields<'_>, accepts_ambiguous: bool) -> Vec<Option<&'static Known>> {
    let mut meanings = vec![None; fields.count()];
    let mut taken = Vec::new();

    // The first pass leaves out the ambiguous names, so that the others take precedence.
    for accepts_ambiguous in [false, accepts_ambiguous] {
        for ((name, value), meaning) in fields.zip(&mut meanings) {
            let Some(known) = resolve(name, accepts_ambiguous) else { continue };
            let fits = match known.role {
                Role::Scope | Role::Service | Role::Host => value.kind() == Kind::String,
                _ => !value.kind().is_nested(),
            };
            if !fits {
                continue;
            }

            // All trace and span IDs are kept, because only their values show which one is valid.
            if matches!(known.role, Role::TraceId | Role::SpanId) {
                *meaning = Some(known);
            } else if !taken.contains(&known.otel) {
                taken.push(known.otel);
                *meaning = Some(known);
            }
        }
    }

    meanings
}

/// Looks up a standard attribute, such as the service name, by its OpenTelemetry name, its ECS
/// name, or an alternative name such as `traceId`. The names `target`, `service` and `host` often
/// mean something else, so they match only if `accepts_ambiguous` is set.
pub fn resolve(name: &[u8], accepts_ambiguous: bool) -> Option<&'static Known> {
    if !accepts_ambiguous && AMBIGUOUS.contains(&name) {
        return None;
    }
    KNOWN.iter().find(|known| known.has_name(name))
}

/// Returns whether an attribute of this name holds a trace ID, such as `trace_id` or `traceID`.
#[inline]
pub fn is_trace_id(name: &[u8]) -> bool {
    is_id_among(name, TRACE_ID.aliases)
}

/// Returns whether an attribute of this name holds a span ID, such as `span_id` or `SpanId`.
#[inline]
pub fn is_span_id(name: &[u8]) -> bool {
    is_id_among(name, SPAN_ID.aliases)
}

/// Returns whether `name` is one of `ids`, apart from case and punctuation. Each of those consists
/// of letters, and ends with `id`.
#[inline]
pub(super) fn is_id_among(name: &[u8], ids: &[&str]) -> bool {
    let letters = name.iter().filter(|byte| !byte.is_ascii_punctuation());
    let letters = letters.map(u8::to_ascii_lowercase);
    let is_equal = |id: &&str| letters.clone().eq(id.bytes().map(|it| it.to_ascii_lowercase()));

    ends_with_id(name) && ids.iter().any(is_equal)
}

/// A quick test that rules out most names.
#[inline]
pub(super) fn ends_with_id(name: &[u8]) -> bool {
    name.last_chunk::<2>().is_some_and(|end| end.eq_ignore_ascii_case(b"id"))
}

/// Converts an integer, or a string of decimal digits, to an `i64`. Returns `None` for any other
/// value, or if the number does not fit. It is used for attributes that must be integers
/// ([`Role::Integer`]), such as `process.pid`.
#[inline]
pub(crate) fn integer(value: Value<'_>) -> Option<i64> {
    match value {
        Value::Signed(number) => Some(number),
        Value::Unsigned(number) => number.try_into().ok(),
        Value::String(digits) => str::from_utf8(digits).ok()?.parse().ok(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn role(name: &str) -> Option<Role> {
        resolve(name.as_bytes(), true).map(|known| known.role)
    }

    #[test]
    fn only_the_names_of_trace_and_span_ids_ignore_case_and_punctuation() {
        for name in ["trace_id", "trace.id", "traceID", "TraceId", "TRACE-ID", "otel_trace_id"] {
            assert_eq!(role(name), Some(Role::TraceId), "{name}");
        }
        for name in ["span_id", "span.id", "spanID", "SpanId", "otelSpanID"] {
            assert_eq!(role(name), Some(Role::SpanId), "{name}");
        }
        for name in ["parent_span_id", "trace", "trace_id2", "étrace_id", "Logger", "thread_id"] {
            assert_eq!(role(name), None, "{name}");
        }
    }
}
