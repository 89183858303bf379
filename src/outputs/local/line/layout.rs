//! The `layout` option: a pattern for the lines of a local output, and its parser.

use crate::primitives::zone::Zone;
use crate::record::column::{Alignment, Column};

/// The maximum width to which a value is padded or cut.
const WIDTH_MAX: u16 = 1000;
const PLACEHOLDERS: &str = "{time}, {time:FORMAT}, {level}, {logger}, {thread}, {pid}, {file}, \
    {line}, {function}, {message}, {fields} and {field:NAME}";

const FILE: &str = "code.file.path";
const LINE: &str = "code.line.number";
const FUNCTION: &str = "code.function.name";
const LOCATION: [&str; 3] = [FILE, LINE, FUNCTION];
/// The attributes that name a thread, the most readable first.
const THREAD: [&str; 3] = ["thread", "thread.name", "thread.id"];
const LOGGER: [&str; 2] = ["logger", "target"];

/// A parsed line pattern, such as `{time} {level:<5} {logger}: {message} {fields}`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layout {
    pub(super) parts: Vec<Part>,
    /// The text after the last placeholder.
    pub(super) end: String,
    /// The `strftime` format of each `{time:FORMAT}`.
    pub(super) time_formats: Vec<String>,
    /// The attributes that `{fields}` omits.
    pub(super) omitted: Vec<String>,
}

/// A placeholder, and the text before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Part {
    pub(super) text: String,
    pub(super) source: Source,
    pub(super) column: Column,
}

/// What a placeholder stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// The time, in the layout's format with this index, or else as in the default line.
    Time(Option<usize>),
    Level,
    Pid,
    Message,
    Fields,
    /// The first of these attributes that the record has.
    Attribute(Vec<String>),
}

impl Layout {
    /// Parses a pattern. The error names the part that is wrong, and says what is allowed there.
    pub(crate) fn parse(pattern: &str) -> Result<Self, String> {
        if pattern.contains(|character: char| character.is_control() && character != '\t') {
            return Err("a pattern without line breaks or other control characters".to_owned());
        }

        let mut parts = Vec::new();
        let mut time_formats = Vec::new();
        let mut text = String::new();
        let mut rest = pattern;
        while let Some(at) = rest.find(['{', '}']) {
            text.push_str(&rest[..at]);
            rest = &rest[at..];
            if rest.starts_with("{{") || rest.starts_with("}}") {
                text.push_str(&rest[..1]);
                rest = &rest[2..];
                continue;
            }

            let Some((inside, after)) = rest.strip_prefix('{').and_then(|it| it.split_once('}'))
            else {
                return Err("matching braces; write {{ or }} for a brace itself".to_owned());
            };
            let (source, column) = parse_placeholder(inside, &mut time_formats)?;
            parts.push(Part { text: std::mem::take(&mut text), source, column });
            rest = after;
        }

        let omitted = Vec::from(LOCATION.map(str::to_owned));
        let mut layout = Self { parts, end: text + rest, time_formats, omitted };
        let shown = Vec::from_iter(layout.attributes().map(str::to_owned));
        layout.omitted.extend(shown);
        if layout.shows_thread() {
            layout.omitted.extend(THREAD.map(str::to_owned));
        }
        Ok(layout)
    }

    /// Returns the layout of a terminal without the option. It has the fields of the default line.
    pub fn for_terminal() -> Self {
        let layout = Self::parse("{time} {level} {message} {fields}").expect("a valid pattern");
        Self { omitted: Vec::new(), ..layout }
    }

    /// Returns whether records need their source location.
    pub(crate) fn shows_location(&self) -> bool {
        self.attributes().any(|name| LOCATION.contains(&name))
    }

    /// Returns whether records need the ID and name of their thread.
    pub(crate) fn shows_thread(&self) -> bool {
        self.attributes().any(|name| THREAD.contains(&name))
    }

    /// Returns whether a time has more digits than milliseconds.
    pub(crate) fn shows_microseconds(&self) -> bool {
        let render = |format: &str, nanos: i128| {
            let mut text = String::new();
            Zone::default().write(&mut text, format, nanos).map(|()| text)
        };
        self.time_formats.iter().any(|format| render(format, 0) != render(format, 999_999))
    }

    /// Returns the attributes that have a placeholder of their own.
    fn attributes(&self) -> impl Iterator<Item = &str> {
        let names = self.parts.iter().flat_map(|part| match &part.source {
            Source::Attribute(names) => names.as_slice(),
            Source::Time(_) | Source::Level | Source::Pid | Source::Message | Source::Fields => &[],
        });
        names.map(String::as_str)
    }
}

/// Parses the text between the braces of a placeholder. Adds its time format, if it has one.
fn parse_placeholder(
    inside: &str,
    time_formats: &mut Vec<String>,
) -> Result<(Source, Column), String> {
    // A time format may end in digits, as in `%H:%M:00`, so a width after it needs an alignment.
    let is_time_format = |(head, tail): &(&str, &str)| {
        head.starts_with("time:") && !tail.starts_with(['<', '^', '>'])
    };
    let split = inside.rsplit_once(':').filter(|split| !is_time_format(split));
    let sized = split.and_then(|(head, tail)| Some((head, parse_column(tail)?)));
    let (head, mut column) = sized.unwrap_or((inside, Column::default()));
    column.is_file_name = head == "file";

    let attribute = |names: &[&str]| Source::Attribute(names.iter().map(|&it| it.into()).collect());
    let source = match head.split_once(':') {
        Some(("time", format)) => {
            time_formats.push(check_time_format(format, inside)?);
            Source::Time(Some(time_formats.len() - 1))
        }
        Some(("field", name)) if !name.is_empty() => attribute(&[name]),
        _ => match head {
            "time" => Source::Time(None),
            "level" => Source::Level,
            "logger" => attribute(&LOGGER),
            "thread" => attribute(&THREAD),
            "pid" => Source::Pid,
            "file" => attribute(&[FILE]),
            "line" => attribute(&[LINE]),
            "function" => attribute(&[FUNCTION]),
            "message" => Source::Message,
            "fields" => Source::Fields,
            _ => {
                return Err(format!(
                    "a known placeholder in place of `{{{inside}}}`: {PLACEHOLDERS}, each with an \
                     optional width as in {{level:<5}}"
                ));
            }
        },
    };
    Ok((source, column))
}

/// Parses `[<^>]WIDTH`, `.MAX` or both. Returns `None` for any other text.
fn parse_column(text: &str) -> Option<Column> {
    let width = |digits: &str| {
        let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
        digits.parse().ok().filter(|width| is_number && *width <= WIDTH_MAX)
    };

    let mut column = Column::default();
    let mut rest = text;
    if let Some((before, digits)) = text.split_once('.') {
        column.width_max = Some(width(digits)?);
        if before.is_empty() {
            return Some(column);
        }
        rest = before;
    }

    for (sign, alignment) in
        [('<', Alignment::Left), ('^', Alignment::Centre), ('>', Alignment::Right)]
    {
        if let Some(digits) = rest.strip_prefix(sign) {
            return Some(Column { alignment, width_min: width(digits)?, ..column });
        }
    }
    Some(Column { width_min: width(rest)?, ..column })
}

fn check_time_format(format: &str, placeholder: &str) -> Result<String, String> {
    let mut sample = String::new();
    let problem = match Zone::default().write(&mut sample, format, 0) {
        Err(problem) => problem,
        Ok(()) if sample.contains(char::is_control) => "it yields a control character".to_owned(),
        Ok(()) => return Ok(format.to_owned()),
    };
    Err(format!("a valid strftime format in `{{{placeholder}}}` ({problem})"))
}
