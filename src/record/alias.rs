//! The attribute names that have a meaning to outputs, with their aliases.

use crate::record::value::{Fields, Kind, Value};

/// What an attribute describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// The logger, which OpenTelemetry calls the instrumentation scope.
    Scope,
    Service,
    Host,
    TraceId,
    SpanId,
    /// A string attribute without a special role.
    String,
    /// An integer, even if a binding passed its digits as a string.
    Integer,
}

/// A well-known attribute that clients, bindings or tracing libraries add, with its OpenTelemetry
/// name, its ECS name and its aliases.
#[derive(Debug)]
pub(crate) struct Known {
    pub(crate) role: Role,
    pub(crate) otel: &'static str,
    pub(crate) ecs: &'static str,
    aliases: &'static [&'static str],
}

/// Aliases that applications also use for other things. `aliases=false` disables them.
const AMBIGUOUS: [&[u8]; 3] = [b"target", b"service", b"host"];

pub(crate) const KNOWN: &[Known] = &[
    known(Role::Scope, "otel.scope.name", "log.logger", &["logger", "target"]),
    known(Role::Service, "service.name", "service.name", &["service"]),
    known(Role::Host, "host.name", "host.name", &["host"]),
    known(Role::TraceId, "trace_id", "trace.id", &["traceId", "otelTraceID"]),
    known(Role::SpanId, "span_id", "span.id", &["spanId", "otelSpanID"]),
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

/// Returns, for each of `fields`, the well-known attribute that it stands for, if any. If several
/// compete for the same one, the first with an unambiguous name wins and the others keep their
/// names. This is slow, so cache the result for each combination of names and types.
pub(crate) fn meanings(fields: Fields<'_>, accepts_ambiguous: bool) -> Vec<Option<&'static Known>> {
    let (mut meanings, mut taken) = (vec![None; fields.count()], Vec::new());
    for accepts_ambiguous in [false, accepts_ambiguous] {
        for ((name, value), meaning) in fields.zip(&mut meanings) {
            let Some(known) = resolve(name, accepts_ambiguous) else { continue };
            let fits = match known.role {
                Role::Scope | Role::Service | Role::Host => value.kind() == Kind::String,
                _ => !value.kind().is_nested(),
            };
            // All trace and span IDs are kept, because only their values show which one is valid.
            if fits && matches!(known.role, Role::TraceId | Role::SpanId) {
                *meaning = Some(known);
            } else if fits && !taken.contains(&known.otel) {
                taken.push(known.otel);
                *meaning = Some(known);
            }
        }
    }
    meanings
}

/// Returns the well-known attribute whose OpenTelemetry name, ECS name or alias is `name`. The
/// aliases `target`, `service` and `host` match only if `accepts_ambiguous` is set.
pub(crate) fn resolve(name: &[u8], accepts_ambiguous: bool) -> Option<&'static Known> {
    if !accepts_ambiguous && AMBIGUOUS.contains(&name) {
        return None;
    }
    KNOWN.iter().find(|known| {
        [known.otel, known.ecs].iter().chain(known.aliases).any(|own| own.as_bytes() == name)
    })
}

/// Returns the value of an attribute with [`Role::Integer`], if it is an integer.
#[inline]
pub(crate) fn integer(value: Value<'_>) -> Option<i64> {
    match value {
        Value::Signed(number) => Some(number),
        Value::Unsigned(number) => number.try_into().ok(),
        Value::String(digits) => str::from_utf8(digits).ok()?.parse().ok(),
        _ => None,
    }
}
