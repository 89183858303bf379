//! The condition of one `--where NAME=VALUE`.
//!
//! The formats `text` and `json` store values as strings, so bytes, null and fractions match only
//! as `cat` prints them there.

use logdrive::Severity;
use logdrive::internals::cli::batch::Origin;
use logdrive::internals::cli::record::alias::{Known, Role};
use logdrive::internals::cli::record::json::Schema;
use logdrive::internals::cli::record::names::EXIT_ATTRIBUTE;
use logdrive::internals::cli::record::{Fields, FieldsBuf, Text, Value, alias};
use memchr::memchr_iter;

use crate::condition::python_literal;

const SCHEMAS: [Schema; 3] = [Schema::Plain, Schema::Otel, Schema::Ecs];
/// The name under which the sidecar stores an OTLP record's logger in `text` and `json`.
const SCOPE_NAME: &str = "scope";

/// An attribute value that a record must have.
#[derive(Debug)]
pub(crate) struct Attribute {
    /// The names that the attribute can have in any format.
    names: Vec<String>,
    /// Whether it says how a program has ended. A member of a JSON message is then no match.
    pub(crate) is_outcome: bool,
    /// Set for a trace or span ID, whose names have too many spellings for `names`.
    id: Option<&'static Known>,
    /// Whether it is the host name, which a record without it takes from its origin.
    is_host: bool,
    /// Whether it has the name of the message in some format.
    is_message: bool,
    /// The value, if the attribute has the name of the severity in some format.
    severity: Option<Severity>,
    value: String,
    /// The value as the only field, if it is valid JSON.
    json: FieldsBuf,
}

impl Attribute {
    pub(crate) fn new(name: &str, value: &str) -> Self {
        let usual = if name == SCOPE_NAME { "logger" } else { name };
        let known = alias::resolve(usual.as_bytes(), true);
        let aliases = known.into_iter().flat_map(Known::names);
        let exceptions = Schema::exception_names().filter(|names| names.contains(&name)).flatten();
        let mut names: Vec<String> = aliases.chain(exceptions).map(str::to_owned).collect();

        names.push(name.to_owned());
        // A document renames an attribute that is named like one of its own fields. Alerts rely
        // on the outcome of `run`, whose name a printed line gets only with that underscore.
        let is_outcome = name == EXIT_ATTRIBUTE;
        if !is_outcome {
            names.push(format!("_{name}"));
        }
        // It also renames `user.id` to `user_id` beside a scalar `user`.
        for (at, _) in name.match_indices('.') {
            names.push(name[..at].to_owned() + &name[at..].replace('.', "_"));
        }
        if known.is_some_and(|known| known.role == Role::Scope) {
            names.push(SCOPE_NAME.to_owned());
        }

        let is_message = SCHEMAS.iter().any(|schema| schema.names().text == name);
        let is_severity = SCHEMAS.iter().any(|schema| schema.names().severity == name);
        let severity = if is_severity { value.parse().ok() } else { None };
        let mut json = FieldsBuf::unbounded();
        let _is_json = json.push_json("", value.as_bytes());
        let is_host = known.is_some_and(|known| known.role == Role::Host);
        let id = known.filter(|known| matches!(known.role, Role::TraceId | Role::SpanId));
        Self { names, is_outcome, id, is_host, is_message, severity, value: value.to_owned(), json }
    }

    /// Returns text that every matching record contains, perhaps with JSON's escapes.
    pub(crate) fn known_text(&self) -> &str {
        match self.json() {
            // These have several spellings.
            Some(
                Value::Bool(_) | Value::Null | Value::Double(_) | Value::Array(_) | Value::Map(_),
            ) => "",
            _ if self.severity.is_some() => "",
            _ => &self.value,
        }
    }

    /// Returns whether the attribute names the message or the severity, and has the given one.
    pub(crate) fn is_built_in(&self, message: &[u8], severity: Option<Severity>) -> bool {
        (self.is_message && message == self.value.as_bytes())
            || (self.severity.is_some() && self.severity == severity)
    }

    /// Returns whether the attribute is a trace or span ID that `message` shows as `name=value`, as
    /// a framework's pattern does.
    pub(crate) fn is_shown_in(&self, message: &[u8]) -> bool {
        let Some(id) = self.id else { return false };
        let ends_name = |byte: &u8| !byte.is_ascii_alphanumeric() && !b"_.-".contains(byte);

        memchr_iter(b'=', message).any(|at| {
            let name = message[..at].rsplit(ends_name).next().unwrap_or_default();
            let rest = message[at + 1..].strip_prefix(self.value.as_bytes());
            let is_whole = |rest: &[u8]| !rest.first().is_some_and(u8::is_ascii_alphanumeric);
            rest.is_some_and(is_whole) && id.has_name(name)
        })
    }

    /// Returns whether a record with these `fields` from `origin` has the attribute.
    pub(crate) fn is_in(&self, fields: Fields<'_>, origin: Option<Origin<'_>>) -> bool {
        let has = |test: &dyn Fn(Value<'_>) -> bool| {
            self.names.iter().any(|name| any_at(fields, name.as_bytes(), test))
        };
        let is_id = |name| self.id.is_some_and(|id| id.has_name(name));
        let has_id = || fields.into_iter().any(|(name, value)| is_id(name) && self.equals(value));
        if has(&|value| self.equals(value)) || has_id() {
            return true;
        }

        self.is_host
            && origin.is_some_and(|origin| origin.host() == self.value.as_bytes())
            && !has(&|value| matches!(value, Value::String(_)))
    }

    fn json(&self) -> Option<Value<'_>> {
        self.json.fields().next().map(|(_, value)| value)
    }

    fn equals(&self, found: Value<'_>) -> bool {
        match (found, self.json()) {
            (Value::String(text), _) if text == self.value.as_bytes() => true,
            // `text` and `json` store an array or a map as a string.
            (Value::String(text), Some(wanted @ (Value::Array(_) | Value::Map(_)))) => {
                parse_collection(text).fields().any(|(_, it)| is_equal(it, wanted))
            }
            // They store the double 2 as `2.0`.
            (Value::String(text), Some(Value::Signed(_) | Value::Unsigned(_))) => {
                text.strip_suffix(b".0") == Some(self.value.as_bytes())
            }
            (Value::String(_), _) | (_, None) => false,
            (_, Some(wanted)) => is_equal(found, wanted),
        }
    }
}

/// Splits `NAME=VALUE`.
pub(crate) fn parse_pair(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

/// Parses an array or map that is stored as JSON or as Python's `repr`. The result has it as its
/// only field, and is empty for other text.
fn parse_collection(text: &[u8]) -> FieldsBuf {
    let parse = |json: &[u8]| {
        let mut parsed = FieldsBuf::unbounded();
        parsed.push_json("", json).then_some(parsed)
    };
    let parsed = parse(text).or_else(|| parse(&python_literal::to_json(text)));
    parsed.unwrap_or_else(FieldsBuf::unbounded)
}

/// Compares JSON values. Members may be in any order, and `2.0` equals `2`.
fn is_equal(one: Value<'_>, other: Value<'_>) -> bool {
    match (one, other) {
        (Value::Map(mut one), Value::Map(other)) => {
            let is_in_other = |(name, value): (&[u8], _)| {
                other.into_iter().any(|(own, it)| own == name && is_equal(value, it))
            };
            one.count() == other.count() && one.all(is_in_other)
        }
        (Value::Array(one), Value::Array(other)) => {
            one.count() == other.count() && one.zip(other).all(|(a, b)| is_equal(a.1, b.1))
        }
        (Value::String(_), _) | (_, Value::String(_)) => one == other,
        _ => text_of(one).as_bytes() == text_of(other).as_bytes(),
    }
}

fn text_of(value: Value<'_>) -> Text {
    let mut text = Text::default();
    value.write_text(&mut text);
    text
}

/// Returns whether `test` holds for a value at `path`. A dot in it may be part of a name, or lead
/// into a map, which may be stored as a string.
fn any_at(mut fields: Fields<'_>, path: &[u8], test: &dyn Fn(Value<'_>) -> bool) -> bool {
    fields.any(|(name, value)| match (path.strip_prefix(name), value) {
        (Some([]), _) => test(value),
        (Some([b'.', rest @ ..]), Value::Map(members)) => any_at(members, rest, test),
        (Some([b'.', rest @ ..]), Value::String(text)) => {
            let parsed = parse_collection(text);
            let value = parsed.fields().next();
            matches!(value, Some((_, Value::Map(members))) if any_at(members, rest, test))
        }
        _ => false,
    })
}
