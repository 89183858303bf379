//! The `layout` option: a pattern for the lines of a local output, and its parser.

use crate::primitives::zone::Zone;

/// The maximum width to which a value is padded or cut.
const WIDTH_MAX: usize = 1000;
const PLACEHOLDERS: &str = "{time}, {time:FORMAT}, {level}, {logger}, {thread}, {pid}, {file}, \
    {line}, {function}, {message}, {fields} and {field:NAME}";

pub(super) const FILE: &str = "code.file.path";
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
    /// The attributes that `{fields}` omits.
    pub(super) omitted: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Text(String),
    Value(Source, Shape),
}

/// What a placeholder stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// The time, in a `strftime` format or else as in the default line.
    Time(Option<String>),
    Level,
    Pid,
    /// The name of the source file, without its directory.
    File,
    Message,
    Fields,
    /// The first of these attributes that the record has.
    Attribute(Vec<String>),
}

/// The width and alignment of a value, in characters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Shape {
    pub(super) alignment: Alignment,
    pub(super) width_min: usize,
    pub(super) width_max: Option<usize>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Alignment {
    #[default]
    Left,
    Centre,
    Right,
}

impl Layout {
    /// Parses a pattern. The error names the part that is wrong, and says what is allowed there.
    pub(crate) fn parse(pattern: &str) -> Result<Self, String> {
        if pattern.contains(|character: char| character.is_control() && character != '\t') {
            return Err("a pattern without line breaks or other control characters".to_owned());
        }
        let mut parts = Vec::new();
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
            parts.push(Part::Text(std::mem::take(&mut text)));
            parts.push(parse_placeholder(inside)?);
            rest = after;
        }
        parts.push(Part::Text(text + rest));
        let mut layout = Self { parts, omitted: Vec::from(LOCATION.map(str::to_owned)) };
        let shown = Vec::from_iter(layout.attributes().map(str::to_owned));
        layout.omitted.extend(shown);
        if layout.shows_thread() {
            layout.omitted.extend(THREAD.map(str::to_owned));
        }
        Ok(layout)
    }

    /// Returns the layout of a terminal without the option. It has the fields of the default line.
    pub(super) fn for_terminal() -> Self {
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
        self.sources().any(|source| match source {
            Source::Time(Some(format)) => render(format, 0) != render(format, 999_999),
            _ => false,
        })
    }

    fn sources(&self) -> impl Iterator<Item = &Source> {
        self.parts.iter().filter_map(|part| match part {
            Part::Value(source, _) => Some(source),
            Part::Text(_) => None,
        })
    }

    /// Returns the attributes that have a placeholder of their own.
    fn attributes(&self) -> impl Iterator<Item = &str> {
        self.sources().flat_map(|source| match source {
            Source::Attribute(names) => Vec::from_iter(names.iter().map(String::as_str)),
            Source::File => vec![FILE],
            _ => Vec::new(),
        })
    }
}

/// Parses the text between the braces of a placeholder.
fn parse_placeholder(inside: &str) -> Result<Part, String> {
    // A time format may end in digits, as in `%H:%M:00`, so a width after it needs an alignment.
    let is_time_format = |(head, tail): &(&str, &str)| {
        head.starts_with("time:") && !tail.starts_with(['<', '^', '>'])
    };
    let split = inside.rsplit_once(':').filter(|split| !is_time_format(split));
    let shaped = split.and_then(|(head, tail)| Some((head, parse_shape(tail)?)));
    let (head, shape) = shaped.unwrap_or((inside, Shape::default()));
    let attribute = |names: &[&str]| Source::Attribute(names.iter().map(|&it| it.into()).collect());
    let source = match head.split_once(':') {
        Some(("time", format)) => Source::Time(Some(check_time_format(format, inside)?)),
        Some(("field", name)) if !name.is_empty() => attribute(&[name]),
        _ => match head {
            "time" => Source::Time(None),
            "level" => Source::Level,
            "logger" => attribute(&LOGGER),
            "thread" => attribute(&THREAD),
            "pid" => Source::Pid,
            "file" => Source::File,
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
    Ok(Part::Value(source, shape))
}

/// Parses `[<^>]WIDTH`, `.MAX` or both. Returns `None` for any other text.
fn parse_shape(text: &str) -> Option<Shape> {
    let width = |digits: &str| {
        let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
        digits.parse().ok().filter(|width| is_number && *width <= WIDTH_MAX)
    };
    let mut shape = Shape::default();
    let mut rest = text;
    if let Some((before, digits)) = text.split_once('.') {
        shape.width_max = Some(width(digits)?);
        if before.is_empty() {
            return Some(shape);
        }
        rest = before;
    }
    for (sign, alignment) in
        [('<', Alignment::Left), ('^', Alignment::Centre), ('>', Alignment::Right)]
    {
        if let Some(digits) = rest.strip_prefix(sign) {
            return Some(Shape { alignment, width_min: width(digits)?, ..shape });
        }
    }
    Some(Shape { width_min: width(rest)?, ..shape })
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
