//! Recognizes a `layout` in another library's syntax, and translates it for the warning.
//!
//! Such a pattern is mostly plain text to our parser, so its lines would lack the message or time.

/// A directive of some syntax, and our text for it.
type Table = &'static [(&'static str, &'static str)];

/// Python's `%(name)s` and `$name`, and Quill's `%(name)`.
const NAMED: Table = &[
    ("asctime", "{time}"),
    ("created", "{time:%s}"),
    ("time", "{time}"),
    ("levelname", "{level}"),
    ("log_level", "{level}"),
    ("log_level_short_code", "{level:.1}"),
    ("name", "{logger}"),
    ("logger", "{logger}"),
    ("message", "{message}"),
    ("msg", "{message}"),
    ("thread", "{thread}"),
    ("threadName", "{thread}"),
    ("thread_id", "{thread}"),
    ("thread_name", "{thread}"),
    ("process", "{pid}"),
    ("process_id", "{pid}"),
    ("filename", "{file}"),
    ("pathname", "{file}"),
    ("module", "{file}"),
    ("file_name", "{file}"),
    ("full_path", "{file}"),
    ("lineno", "{line}"),
    ("line_number", "{line}"),
    ("short_source_location", "{file}:{line}"),
    ("source_location", "{file}:{line}"),
    ("funcName", "{function}"),
    ("caller_function", "{function}"),
    ("named_args", "{fields}"),
];

/// Logback and Log4j.
const JAVA: Table = &[
    ("d", "{time}"),
    ("date", "{time}"),
    ("p", "{level}"),
    ("le", "{level}"),
    ("level", "{level}"),
    ("c", "{logger}"),
    ("lo", "{logger}"),
    ("logger", "{logger}"),
    ("m", "{message}"),
    ("msg", "{message}"),
    ("message", "{message}"),
    ("t", "{thread}"),
    ("thread", "{thread}"),
    ("pid", "{pid}"),
    ("F", "{file}"),
    ("file", "{file}"),
    ("L", "{line}"),
    ("line", "{line}"),
    ("M", "{function}"),
    ("method", "{function}"),
    ("X", "{fields}"),
    ("mdc", "{fields}"),
    ("kvp", "{fields}"),
    ("ex", ""),
    ("throwable", ""),
    ("n", ""),
];

const SPDLOG: Table = &[
    ("+", "[{time:%F %T%.3f}] [{logger}] [{level}] {message}"),
    ("v", "{message}"),
    ("l", "{level}"),
    ("L", "{level:.1}"),
    ("n", "{logger}"),
    ("t", "{thread}"),
    ("P", "{pid}"),
    ("s", "{file}"),
    ("g", "{file}"),
    ("#", "{line}"),
    ("@", "{file}:{line}"),
    ("!", "{function}"),
    ("&", "{fields}"),
    ("^", ""),
    ("$", ""),
    ("e", "{time:%3f}"),
    ("f", "{time:%6f}"),
    ("F", "{time:%9f}"),
    ("E", "{time:%s}"),
    ("c", "{time}"),
];
/// The flags that mean the same to spdlog as to `strftime`.
const STRFTIME: &str = "aAbBYmdHIMSpRTDz";

/// The parts of a time format of loguru or Java, each before those that it starts with.
const TIME_PARTS: Table = &[
    ("YYYY", "%Y"),
    ("yyyy", "%Y"),
    ("YY", "%y"),
    ("yy", "%y"),
    ("MMMM", "%B"),
    ("MMM", "%b"),
    ("MM", "%m"),
    ("dddd", "%A"),
    ("ddd", "%a"),
    ("DD", "%d"),
    ("dd", "%d"),
    ("HH", "%H"),
    ("hh", "%I"),
    ("mm", "%M"),
    ("ss", "%S"),
    ("SSSSSS", "%6f"),
    ("SSS", "%3f"),
    ("ZZ", "%z"),
    ("Z", "%:z"),
    ("A", "%p"),
    ("!UTC", ""),
    ("'", ""),
];

const DEFAULT_PATTERN: &str = "{time} {level} {message} {fields}";

/// Returns the option that was probably meant, if `pattern` has no placeholder or states its time
/// or message only in another syntax. `pattern` must have passed `Layout::parse`.
pub(crate) fn correction(pattern: &str) -> Option<String> {
    let name = pattern.trim().to_ascii_lowercase();
    if ["json", "ecs", "otel", "text"].contains(&name.as_str()) {
        return Some(format!("format={name}"));
    }
    let own = pattern.replace("{{", "");
    let translated = translate(pattern);
    let has_time = |pattern: &str| {
        let mut placeholders = pattern.split("{time").skip(1);
        placeholders.any(|rest| !rest.split_once('}').is_some_and(|it| is_foreign_time(it.0)))
    };
    let lacks_time = !has_time(&own) && (has_time(&translated) || own.contains("{time"));
    let lacks_message = !own.contains("{message") && translated.contains("{message");
    if own.contains('{') && !lacks_time && !lacks_message {
        return None;
    }
    let is_usable = translated != pattern && translated.contains('{');
    Some(format!("layout={}", if is_usable { &translated } else { DEFAULT_PATTERN }))
}

/// Returns whether the text after `time` in a placeholder is a format without any conversion.
fn is_foreign_time(rest: &str) -> bool {
    !rest.contains('%') && rest.contains(char::is_alphabetic)
}

fn translate(pattern: &str) -> String {
    let is_spdlog = ["%v", "%+", "%Y", "%H", "%T"]
        .iter()
        .any(|flag| pattern.split(['{', '}']).step_by(2).any(|outside| outside.contains(flag)));
    let (mut out, mut rest) = (String::new(), pattern);
    while let Some(first) = rest.chars().next() {
        // As in `100%done`, a sign after a digit is text.
        let may_be_directive = !out.ends_with(|last: char| last.is_ascii_digit());
        let directive = match first {
            '{' => placeholder(rest),
            '$' => word(NAMED, &rest[1..]),
            '%' if rest.starts_with("%(") => named(&rest[2..]),
            '%' if is_spdlog => spdlog_flag(without_width(&rest[1..])),
            '%' if may_be_directive => word(JAVA, without_width(&rest[1..])),
            _ => None,
        };
        let (text, after) =
            directive.unwrap_or_else(|| (first.to_string(), &rest[first.len_utf8()..]));
        append(&mut out, &text);
        rest = after;
    }
    out
}

/// Appends `text`. A time format continues one that precedes it closely.
fn append(out: &mut String, text: &str) {
    let before = out.trim_end_matches(['-', '/', ':', '.', ',', ' ', 'T']);
    let follows_time = before.ends_with('}')
        && before.rsplit('{').next().is_some_and(|last| last.starts_with("time:%"));
    match text.strip_prefix("{time:") {
        Some(format) if follows_time => {
            out.remove(before.len() - 1);
            out.push_str(format);
        }
        _ => out.push_str(text),
    }
}

/// Each of these returns our text for the directive at the start of `rest`, and what follows it.
type Directive<'a> = Option<(String, &'a str)>;

fn placeholder(rest: &str) -> Directive<'_> {
    if let Some(after) = rest.strip_prefix("{{") {
        return Some(("{{".to_owned(), after));
    }
    let (inside, after) = rest[1..].split_once('}')?;
    let Some(format) = inside.strip_prefix("time:").filter(|it| is_foreign_time(it)) else {
        return Some((format!("{{{inside}}}"), after));
    };
    let (mut out, mut format) = (String::new(), format);
    while let Some(first) = format.chars().next() {
        let part = TIME_PARTS.iter().find(|(foreign, _)| format.starts_with(foreign));
        let own = &format[..first.len_utf8()];
        let (foreign, own) = part.copied().unwrap_or((own, own));
        out.push_str(own);
        format = &format[foreign.len()..];
    }
    Some((if out.contains('%') { format!("{{time:{out}}}") } else { "{time}".to_owned() }, after))
}

fn named(rest: &str) -> Directive<'_> {
    let (inside, after) = rest.split_once(')')?;
    let name = inside.split(':').next()?;
    let text = find(NAMED, name).unwrap_or_else(|| format!("{{field:{name}}}"));
    let conversion = without_width(after).strip_prefix(['s', 'd', 'f', 'r']);
    Some((text, conversion.unwrap_or(after)))
}

fn word(table: Table, rest: &str) -> Directive<'_> {
    let end = rest.find(|it: char| !it.is_ascii_alphabetic()).unwrap_or(rest.len());
    Some((find(table, &rest[..end])?, &rest[end..]))
}

fn spdlog_flag(rest: &str) -> Directive<'_> {
    let (flag, after) = rest.split_at_checked(1)?;
    let time = STRFTIME.contains(flag).then(|| format!("{{time:%{flag}}}"));
    Some((time.or_else(|| find(SPDLOG, flag))?, after))
}

fn without_width(rest: &str) -> &str {
    rest.trim_start_matches(|it: char| it.is_ascii_digit() || "-=.".contains(it))
}

fn find(table: Table, name: &str) -> Option<String> {
    table.iter().find(|(foreign, _)| *foreign == name).map(|(_, own)| (*own).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::line::Layout;

    #[test]
    fn a_pattern_of_another_library_is_corrected() {
        for (pattern, expected) in [
            (
                "%(asctime)s %(levelname)-8s %(user)s %(message)s",
                "{time} {level} {field:user} {message}",
            ),
            ("$asctime $message", "{time} {message}"),
            ("%(time) [%(log_level:<9)] %(message)", "{time} [{level}] {message}"),
            ("%d %-5p [%thread] %m%n", "{time} {level} [{thread}] {message}"),
            (
                "[%Y-%m-%d %H:%M:%S.%e] [%^%l%$] %v",
                "[{time:%Y-%m-%d %H:%M:%S.%3f}] [{level}] {message}",
            ),
            ("{time:YYYY-MM-DD HH:mm:ss.SSS} {message}", "{time:%Y-%m-%d %H:%M:%S.%3f} {message}"),
            ("{time:iso} {message}", "{time} {message}"),
            ("%(asctime)s {message}", "{time} {message}"),
            ("%H:%M {message}", "{time:%H:%M} {message}"),
            ("{time} %msg", "{time} {message}"),
            ("{{.Time}} {{.Message}}", DEFAULT_PATTERN),
            ("logfmt", DEFAULT_PATTERN),
        ] {
            assert!(Layout::parse(pattern).is_ok() && Layout::parse(expected).is_ok(), "{pattern}");
            assert_eq!(correction(pattern), Some(format!("layout={expected}")));
            assert_eq!(correction(expected), None);
        }
        assert_eq!(correction("JSON").unwrap(), "format=json");
    }

    #[test]
    fn a_layout_that_is_meant_stays() {
        for pattern in [
            "{level} 100%",
            "{message} 100%d",
            "{field:path}",
            "{time:%d %H:%M:>8} {message} %s",
            "{time:<30} ${message}",
            "{time} {message} %d %m",
            "{{\"time\":\"{time}\",\"é%\":\"{message}\"}}",
        ] {
            assert_eq!(correction(pattern), None, "{pattern}");
        }
    }
}
