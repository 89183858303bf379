//! The built-in fields of each JSON format, and the options that change a document.

use crate::record::alias::{KNOWN, Known};

/// The name of the string field that holds a record's attributes as JSON text. It is the fallback
/// for records whose attributes conflict with the field types of an Elasticsearch index.
pub(super) const FLAT_NAME: &str = "attributes_json";
/// The attributes that describe an exception. A JSON document groups them in one nested object,
/// which is called `error` in ECS and `exception` in OpenTelemetry's format.
pub const EXCEPTION: [&str; 3] = ["exception.type", "exception.message", "exception.stacktrace"];

/// The layout of a record as a JSON document: the names and types of its built-in fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Schema {
    /// `format=json`: attributes keep their names.
    Plain,
    /// OpenTelemetry's conventions.
    Otel,
    /// The Elastic Common Schema.
    #[default]
    Ecs,
}

/// The options of an `Encoder`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Style {
    pub(crate) schema: Schema,
    /// Whether the attributes `host`, `service` and `target` are written as the schema's host,
    /// service and logger name (the `aliases` option).
    pub(crate) aliases: bool,
    /// Whether a message that is itself a JSON object becomes the document, instead of a string
    /// inside it (the `passthrough` option).
    pub(crate) passthrough: bool,
    /// Whether attributes keep their types in [`Schema::Plain`] too (the `json.types` option).
    pub(crate) json_types: bool,
    /// Whether `host.name` stays beside a `host` in [`Schema::Plain`].
    pub(crate) keeps_host: bool,
    /// Whether every document needs `@timestamp`, whatever its schema.
    pub(crate) needs_timestamp: bool,
}

impl Style {
    /// Returns the value of a dead letter's `logdrive.style` header: the format, followed by the
    /// options that are on.
    pub(crate) fn to_header(self) -> String {
        let format = match self.schema {
            Schema::Plain => "json",
            Schema::Otel => "otel",
            Schema::Ecs => "ecs",
        };
        let aliases = if self.aliases { " aliases" } else { "" };
        let passthrough = if self.passthrough { " passthrough" } else { "" };
        format!("{format}{aliases}{passthrough}")
    }

    /// Parses the result of [`Style::to_header`]. Unknown options are ignored.
    #[cfg(feature = "http")]
    pub(crate) fn from_header(value: &[u8]) -> Option<Self> {
        let mut words = value.split(|byte| *byte == b' ');
        let schema = match words.next()? {
            b"json" => Schema::Plain,
            b"otel" => Schema::Otel,
            b"ecs" => Schema::Ecs,
            _ => return None,
        };

        let has = |option: &[u8]| words.clone().any(|word| word == option);
        let aliases = has(b"aliases");
        let passthrough = has(b"passthrough");
        Some(Self { schema, aliases, passthrough, ..Self::default() })
    }
}

/// The keys that one JSON document format, such as ECS, uses for a record's time, severity, message
/// and other built-in fields.
pub struct Names {
    pub(crate) time: &'static str,
    pub severity: &'static str,
    pub(crate) severity_number: Option<&'static str>,
    pub text: &'static str,
    /// The name and value of the schema version field, which follows the message.
    pub(crate) version: Option<(&'static str, &'static str)>,
    /// The dotted field names for an exception's type, message and stack trace, such as
    /// `error.type`. They are in the order of [`EXCEPTION`].
    pub(super) exception: &'static [&'static str],
}

impl Schema {
    /// Returns the names of a record's own members in this schema.
    pub fn names(self) -> &'static Names {
        match self {
            Schema::Plain => &Names {
                time: "time_ns",
                severity: "severity",
                severity_number: None,
                text: "message",
                version: None,
                exception: &[],
            },
            Schema::Otel => &Names {
                time: "timestamp",
                severity: "severity_text",
                severity_number: Some("severity_number"),
                text: "body",
                version: None,
                exception: &EXCEPTION,
            },
            Schema::Ecs => &Names {
                time: "@timestamp",
                severity: "log.level",
                severity_number: Some("event.severity"),
                text: "message",
                version: Some(("ecs.version", "8.11")),
                exception: &["error.type", "error.message", "error.stack_trace"],
            },
        }
    }

    pub(super) fn name_of(self, known: &Known) -> &'static str {
        if self == Schema::Ecs { known.ecs } else { known.otel }
    }

    /// Maps the JSON field `object.member` back to the exception attribute that it holds, such as
    /// `error.type` to `exception.type` in ECS. Returns `None` for any other field.
    #[cfg(feature = "http")]
    pub(crate) fn exception_attribute(self, object: &[u8], member: &[u8]) -> Option<&'static str> {
        let is_path = |path: &&str| path.split('.').map(str::as_bytes).eq([object, member]);
        self.names().exception.iter().position(is_path).map(|index| EXCEPTION[index])
    }

    /// Returns the OpenTelemetry name and the ECS name of each exception attribute.
    pub fn exception_names() -> impl Iterator<Item = [&'static str; 2]> {
        EXCEPTION.into_iter().zip(Schema::Ecs.names().exception).map(|(otel, ecs)| [otel, *ecs])
    }

    /// Returns the names of the built-in fields that no attribute may set.
    pub(super) fn fixed(self) -> impl Iterator<Item = &'static str> {
        let names = self.names();
        let indexed = (self != Schema::Plain).then_some(["@timestamp", FLAT_NAME]);
        [names.time, names.severity, names.text]
            .into_iter()
            .chain(names.severity_number)
            .chain(names.version.map(|(name, _)| name))
            .chain(indexed.into_iter().flatten())
    }

    /// Returns the dotted names of all fields that this schema defines, such as `host.name`. An
    /// attribute such as `host.name.short` must be renamed, because Elasticsearch does not allow
    /// `host.name` to be both a value and an object.
    pub(super) fn scalars(self) -> impl Iterator<Item = &'static str> {
        let known = KNOWN.iter().map(move |known| self.name_of(known));
        self.fixed().chain(known).chain(self.names().exception.iter().copied())
    }

    /// Returns whether this schema uses `name` for a JSON object, as it uses `host` for
    /// `host.name`. That is the case if `name` is a parent of one of the dotted names in
    /// [`Schema::scalars`].
    pub(super) fn is_object(self, name: &[u8]) -> bool {
        self.scalars().any(|path| matches!(path.as_bytes().strip_prefix(name), Some([b'.', ..])))
    }
}
