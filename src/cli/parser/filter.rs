//! Decides which records a source leaves out. They count as filtered, and never as lost.

use std::sync::Arc;

use logdrive::Severity;
use logdrive::internals::cli::record::names::{RESOURCE_NAME, is_reserved};
use logdrive::internals::cli::record::{Fields, FieldsBuf, Value};
use logdrive::internals::cli::time::UtcMillis;

use crate::condition::attribute::{Attribute, parse_pair};
use crate::condition::expression::{Expression, Spellings};
use crate::parser::lines::first_line;
use crate::parser::severity::unstated;

const NANOS_PER_MILLI: u64 = 1_000_000;

/// Which kind of record is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Any,
    /// A stack trace that no log line precedes.
    BareTrace,
}

#[derive(Clone, Debug)]
pub(crate) struct Filter {
    pub(crate) kind: Kind,
    /// The lowest severity that is kept.
    pub(crate) severity_min: Severity,
    /// Records whose text starts with one of these prefixes are dropped.
    pub(crate) leave_out: Vec<String>,
    expressions: Vec<Expression>,
    attributes: Vec<Arc<Attribute>>,
}

impl Default for Filter {
    fn default() -> Self {
        Self {
            kind: Kind::Any,
            severity_min: Severity::Trace,
            leave_out: Vec::new(),
            expressions: Vec::new(),
            attributes: Vec::new(),
        }
    }
}

impl Filter {
    /// Returns one with the settings `drop` and `drop_where`. An error names the invalid one.
    pub(crate) fn dropping(patterns: &[String], pairs: &[String]) -> Result<Self, String> {
        let mut filter = Self::default();
        for pattern in patterns {
            let expression = Expression::new("drop", pattern, false)?;
            // An unset variable in a script, or a stray `|`, would silently drop every record.
            if expression.regex.is_match(b"") && expression.regex.is_match(b"\0") {
                return Err(format!("drop: `{pattern}` matches every record"));
            }
            filter.expressions.push(expression);
        }

        for pair in pairs {
            let (name, value) = parse_pair(pair).map_err(|it| format!("drop `{pair}`: {it}"))?;
            filter.attributes.push(Arc::new(Attribute::new(&name, &value)));
        }
        Ok(filter)
    }

    /// Returns whether it looks at more than a record's severity.
    #[inline]
    pub(crate) fn has_conditions(&self) -> bool {
        self.kind != Kind::Any || !self.leave_out.is_empty() || self.needs_attributes()
    }

    #[inline]
    fn needs_attributes(&self) -> bool {
        !self.expressions.is_empty() || !self.attributes.is_empty()
    }

    /// Returns whether `text` starts with an entry of `leave_out`.
    fn has_prefix(&self, text: &[u8]) -> bool {
        self.leave_out.iter().any(|prefix| text.starts_with(prefix.as_bytes()))
    }

    /// Returns whether a record has such a prefix, or `cat` would find it with one of the patterns
    /// or pairs. `printed` is its text before any parsing.
    ///
    /// Lines may have joined a record by mistake, so only its first line counts, and it is kept if
    /// a stack trace has joined an ordinary line.
    pub(crate) fn drops<'a>(
        &self,
        wall_nanos: u64,
        severity: Severity,
        printed: &[u8],
        message: &[u8],
        attributes: impl Iterator<Item = (&'a [u8], Value<'a>)>,
    ) -> bool {
        if self.has_prefix(printed) || self.has_prefix(message) {
            return true;
        }
        if !self.needs_attributes() || severity < Severity::Warn && unstated::is_crash(printed) {
            return false;
        }

        let mut fields = FieldsBuf::unbounded();
        for (name, value) in attributes {
            match value {
                Value::Map(members) if name == RESOURCE_NAME.as_bytes() => {
                    fields.extend(members);
                }
                _ if is_reserved(name) => {}
                _ => fields.push(name, value),
            }
        }

        if !self.expressions.is_empty() {
            let time = UtcMillis((wall_nanos / NANOS_PER_MILLI).cast_signed());
            let mut spellings = Spellings::default();
            spellings.set(
                time,
                Some(severity.name().as_bytes()),
                first_line(message),
                fields.fields(),
            );
            spellings.add_stored(Some(first_line(printed)), Fields::default());
            if self.expressions.iter().any(|it| it.matches(&spellings)) {
                return true;
            }
        }

        let mut members = FieldsBuf::unbounded();
        let _is_object = members.push_json_members(message);
        self.attributes.iter().any(|it| {
            it.is_built_in(message, Some(severity))
                || it.is_in(fields.fields(), None)
                || it.is_in(members.fields(), None)
        })
    }
}
