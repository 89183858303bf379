//! Writes a record as text in a [`Layout`], and compiles plans that write the same.
//!
//! A message or stack trace may take several lines. Each further line begins with a tab, and the
//! first never does. The text is final: nothing in it can control a terminal, except the colours.

use crate::outputs::local::line::layout::{Layout, Part, Source};
use crate::outputs::local::line::{Attribute, RESET, colour};
use crate::primitives::names::is_reserved;
use crate::primitives::time_format::TimeFormat;
use crate::primitives::zone::Zone;
use crate::record::column::Column;
use crate::record::plan::{Compiler, Outline};
use crate::record::value::Fields;
use crate::record::{Severity, line};

const STACK_TRACE: &str = "exception.stacktrace";
/// A stack trace contains these.
const EXCEPTION: [&str; 3] = [STACK_TRACE, "exception.type", "exception.message"];
/// The exact time of an event, which Java's adapters add.
pub(super) const EVENT_TIME: &str = "event.time_ns";

/// What a line can show of a record.
pub struct Event<'a, A> {
    /// The Unix time in seconds.
    pub second: i64,
    /// The fraction of that second.
    pub nanos: u32,
    /// Whether `{time}` shows nanoseconds rather than milliseconds.
    pub shows_nanos: bool,
    /// The name of the severity.
    pub severity: &'a [u8],
    /// The ID of the process, if the record has it.
    pub pid: Option<u32>,
    /// The message.
    pub message: &'a [u8],
    /// The names and values of the attributes.
    pub attributes: A,
}

/// What the records that one plan writes have in common.
pub(crate) struct Pattern<'a> {
    pub(crate) outline: &'a Outline,
    /// The outline's attributes as text, followed by those of the client.
    pub(crate) attributes: Fields<'a>,
    pub(crate) shows_nanos: bool,
    pub(crate) severity: Severity,
    pub(crate) pid: Option<u32>,
}

/// Renders events as lines of one layout.
#[derive(Debug)]
pub struct Formatter {
    layout: Layout,
    has_colour: bool,
    /// The formats of `{time}` with milliseconds and with nanoseconds, and then the layout's own.
    times: Vec<TimeFormat>,
    line: String,
}

impl Formatter {
    /// Creates a formatter that shows times in `zone`.
    pub fn new(mut layout: Layout, zone: &Zone, has_colour: bool) -> Self {
        let literals = layout.parts.iter_mut().map(|part| &mut part.text);
        for text in literals.chain([&mut layout.end]).chain(&mut layout.time_formats) {
            let given = std::mem::take(text);
            line::append_indented(text, given.as_bytes());
        }

        let defaults = if zone.is_default() {
            ["%FT%T%.3fZ", "%FT%T%.9fZ"]
        } else {
            ["%FT%T%.3f%:z", "%FT%T%.9f%:z"]
        };
        let formats = defaults.into_iter().chain(layout.time_formats.iter().map(String::as_str));
        let times = formats.map(|format| TimeFormat::new(format, zone)).collect();
        Self { layout, has_colour, times, line: String::new() }
    }

    /// Returns the time formats to which the plans of [`Formatter::compile`] refer.
    pub(crate) fn times(&self) -> &[TimeFormat] {
        &self.times
    }

    /// Returns the text of `event`, without a final newline.
    pub fn format<'a, A>(&mut self, event: &Event<'a, A>) -> &[u8]
    where
        A: Iterator<Item = Attribute<'a>> + Clone,
    {
        let find = |name: &str| event.attributes.clone().find(|it| it.0 == name.as_bytes())?.1;
        let trace = find(STACK_TRACE);
        let out = &mut self.line;
        out.clear();

        for Part { text, source, column } in &self.layout.parts {
            out.push_str(text);
            let start = out.len();
            match source {
                Source::Time(format) => {
                    let time = &mut self.times[time_index(*format, event.shows_nanos)];
                    column.append(out, time.text(event.second, event.nanos));
                }
                Source::Level => {
                    column.append(out, event.severity);
                    if let Some(colour) = colour(event.severity)
                        && self.has_colour
                    {
                        out.insert_str(start, colour);
                        out.push_str(RESET);
                    }
                }
                Source::Pid => append_pid(out, column, event.pid),
                Source::Message => {
                    line::append_indented(out, event.message);
                    column.fit(out, start);
                }
                Source::Fields => {
                    let is_shown = |name| is_field(&self.layout, name, trace.is_some());
                    line::append_attributes(
                        out,
                        event.attributes.clone().filter(|it| is_shown(it.0)),
                    );
                    // Each attribute begins with a space, which the first does not need.
                    if out.len() > start {
                        out.remove(start);
                    }
                    column.fit(out, start);
                    if out.len() == start && text.ends_with(' ') {
                        out.pop();
                    }
                }
                Source::Attribute(names) => {
                    let value = names.iter().find_map(|name| find(name));
                    column.append(out, value.unwrap_or_default());
                }
            }
        }

        out.push_str(&self.layout.end);
        if let Some(trace) = trace {
            out.push_str("\n\t");
            line::append_indented(out, trace);
        }
        if out.starts_with('\t') {
            out.replace_range(..1, "\\t");
        }
        out.as_bytes()
    }

    /// Appends the line of the records in `pattern` to a plan. Returns `None` if they need
    /// [`Formatter::format`].
    pub(crate) fn compile(&self, out: &mut Compiler, pattern: &Pattern<'_>) -> Option<()> {
        let attributes = Vec::from_iter(pattern.attributes.pairs());
        let position = |name: &str| attributes.iter().position(|it| it.0 == name.as_bytes());
        let messages = self.layout.parts.iter().filter(|part| part.source == Source::Message);
        if position(STACK_TRACE).is_some() || messages.count() != 1 {
            return None;
        }

        for Part { text, source, column } in &self.layout.parts {
            out.constant.extend_from_slice(text.as_bytes());
            let mut constant = String::new();
            match source {
                Source::Time(_) | Source::Fields if !column.is_plain() => return None,
                Source::Time(format) => out.time(time_index(*format, pattern.shows_nanos)),
                Source::Level => column.append(&mut constant, pattern.severity.name().as_bytes()),
                Source::Pid => append_pid(&mut constant, column, pattern.pid),
                Source::Message => out.line_message(pattern.outline, *column)?,
                Source::Fields => {
                    if self.compile_fields(out, pattern) == 0 && text.ends_with(' ') {
                        out.constant.pop();
                    }
                }
                Source::Attribute(names) => match names.iter().find_map(|name| position(name)) {
                    None => column.append(&mut constant, b""),
                    Some(index) => match pattern.outline.variable(index) {
                        Some(variable) => out.column(variable, *column),
                        None => column.append(&mut constant, attributes[index].1),
                    },
                },
            }
            out.constant.extend_from_slice(constant.as_bytes());
        }
        out.constant.extend_from_slice(self.layout.end.as_bytes());
        Some(())
    }

    /// Appends `{fields}` to a plan, and returns their number.
    fn compile_fields(&self, out: &mut Compiler, pattern: &Pattern<'_>) -> usize {
        let mut count = 0;
        for (index, (name, value)) in pattern.attributes.pairs().enumerate() {
            if !is_field(&self.layout, name, false) {
                continue;
            }

            let variable = pattern.outline.variable(index);
            let mut field = String::new();
            line::append_attributes(&mut field, [(name, variable.is_none().then_some(value))]);
            let field = if count == 0 { &field[1..] } else { &field };
            out.constant.extend_from_slice(field.as_bytes());
            if let Some(variable) = variable {
                out.word(variable);
            }
            count += 1;
        }
        count
    }
}

/// Returns the position in `Formatter::times` of the layout's format number `format`.
fn time_index(format: Option<usize>, shows_nanos: bool) -> usize {
    format.map_or(usize::from(shows_nanos), |number| 2 + number)
}

fn append_pid(out: &mut String, column: &Column, pid: Option<u32>) {
    let mut digits = itoa::Buffer::new();
    column.append(out, pid.map_or("-", |pid| digits.format(pid)).as_bytes());
}

/// Returns whether `{fields}` has the attribute `name`, because the line shows it nowhere else.
fn is_field(layout: &Layout, name: &[u8], has_trace: bool) -> bool {
    let is_internal = name == EVENT_TIME.as_bytes() || is_reserved(name);
    let is_omitted = layout.omitted.iter().any(|other| other.as_bytes() == name);
    let is_in_trace = has_trace && EXCEPTION.iter().any(|other| other.as_bytes() == name);
    !(is_internal || is_omitted || is_in_trace)
}
