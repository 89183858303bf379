//! Recognizes a `layout` in another library's syntax.
//!
//! Such a pattern is mostly plain text to our parser, so its lines would lack the message or time.
//! Refusing it instead would leave many applications without any log.

use crate::outputs::local::line::Layout;

const EXAMPLE: &str = "{time:%F %T} {level} {logger} {message} {fields}";

/// The names after `%` or `$` with which Python, Logback, Log4j, Quill and spdlog show the message.
const MESSAGE_NAMES: [&str; 4] = ["message", "msg", "m", "v"];
/// The same for the time.
const TIME_NAMES: [&str; 5] = ["asctime", "created", "time", "date", "d"];
/// The other texts that show the message.
const MESSAGE_TEXTS: [&str; 4] = ["%v", "%+", "{msg}", "{msg:"];
/// The flags of spdlog and the parts of Go's reference time that show the time.
const TIME_TEXTS: [&str; 7] = ["%Y", "%H", "%T", "%+", "2006-01-02", "2006/01/02", "15:04:05"];
/// Fractions of a second in the otherwise `strftime` formats of spdlog and Quill.
const FRACTIONS: [&str; 5] = ["%S.%e", "%T.%e", "%Qms", "%Qus", "%Qns"];
/// The placeholders of Python, loguru and Quill that we lack.
const PLACEHOLDERS: &str = "asctime created levelname name threadName process filename pathname \
    module lineno funcName extra exception log_level log_level_short_code thread_id thread_name \
    process_id file_name full_path line_number short_source_location source_location \
    caller_function named_args";

/// Returns what to set instead, if `pattern` has no placeholder or states its time or message only
/// in another syntax. A mistake in our own syntax gives `None`.
pub(crate) fn correction(pattern: &str) -> Option<String> {
    let name = pattern.trim().to_ascii_lowercase();
    if ["json", "ecs", "otel", "text"].contains(&name.as_str()) {
        return Some(format!("format={name}"));
    }
    is_foreign(pattern).then(|| format!("a layout such as `{EXAMPLE}`"))
}

fn is_foreign(pattern: &str) -> bool {
    let unescaped = pattern.replace("{{", "");
    let (text, times) = split_times(&unescaped);
    let names = directive_names(&text);
    let shows = |known_names: &[&str], known_texts: &[&str]| {
        names.iter().any(|name| known_names.contains(name))
            || known_texts.iter().any(|known| text.contains(known))
    };

    let has_message = text.contains("{message");
    let has_foreign_message = shows(&MESSAGE_NAMES, &MESSAGE_TEXTS);
    let has_time = times.iter().any(|time| !is_foreign_time(time));
    let has_foreign_time =
        times.iter().any(|time| is_foreign_time(time)) || shows(&TIME_NAMES, &TIME_TEXTS);

    if Layout::parse(pattern).is_err() {
        let has_foreign_part = has_foreign_time || !names.is_empty() || has_foreign_markup(&text);
        return has_foreign_message || (has_message && has_foreign_part);
    }

    let has_placeholder = unescaped.contains('{');
    let loses_time = has_foreign_time && !has_time;
    let loses_message = has_foreign_message && !has_message;
    !has_placeholder || loses_time || loses_message
}

/// Returns `pattern` without the formats of its times, and those formats with their colons.
fn split_times(pattern: &str) -> (String, Vec<&str>) {
    let mut pieces = pattern.split("{time");
    let mut text = pieces.next().unwrap_or_default().to_owned();
    let mut times = Vec::new();
    for piece in pieces {
        let (time, after) = piece.split_once('}').unwrap_or(("", piece));
        if time.is_empty() || time.starts_with(':') {
            times.push(time);
        }
        text.push_str("{}");
        text.push_str(after);
    }
    (text, times)
}

/// Returns whether the text after `time` in a placeholder is neither a `strftime` format nor a
/// width.
fn is_foreign_time(rest: &str) -> bool {
    if rest.contains('%') {
        return FRACTIONS.iter().any(|fraction| rest.contains(fraction));
    }
    Layout::parse(&format!("{{level{rest}}}")).is_err()
}

/// Returns the names in directives such as `%-5level`, `%(message)s` and `$message`.
fn directive_names(text: &str) -> Vec<&str> {
    let mut names = Vec::new();
    for (at, _) in text.match_indices(['%', '$']) {
        let is_prefix = |it: char| it.is_ascii_digit() || "-=.(".contains(it);
        let rest = text[at + 1..].trim_start_matches(is_prefix);
        let name = rest.split(|it: char| !it.is_ascii_alphabetic()).next().unwrap_or_default();
        // As in `100%done`, a sign after a digit is text.
        let follows_digit = text[..at].ends_with(|last: char| last.is_ascii_digit());
        if !follows_digit && !name.is_empty() {
            names.push(name);
        }
    }
    names
}

/// Returns whether `text` has a placeholder, a fill character or a colour tag of another library.
fn has_foreign_markup(text: &str) -> bool {
    let is_foreign_placeholder = |rest: &str| {
        let name = rest.split(['}', ':', '[']).next().unwrap_or_default();
        PLACEHOLDERS.split(' ').any(|known| known == name) || rest[name.len()..].starts_with(": ")
    };
    text.contains("</") || text.split('{').skip(1).any(is_foreign_placeholder)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_of_another_library_is_recognized() {
        for pattern in [
            "%(asctime)s %(levelname)-8s %(user)s %(message)s",
            "%(asctime)s.%(msecs)03d %(message)s",
            "$asctime $message",
            "{time} $level $message",
            "%(time) [%(log_level:<9)] %(message)",
            "%d %-5p [%thread] %m%n",
            "[%Y-%m-%d %H:%M:%S.%e] [%^%l%$] %v",
            "{time:YYYY-MM-DD HH:mm:ss.SSS} {message}",
            "{time:iso} {message}",
            "%(asctime)s {message}",
            "%H:%M {message}",
            "{time} %msg",
            "{time} {msg}",
            "{{.Time}} {{.Message}}",
            "logfmt",
            "%d{HH:mm:ss.SSS} [%thread] %-5level %logger{36} - %msg%n",
            "%d{ISO8601} %X{user} %m%n",
            "%d %highlight(%-5level) %style{%c{1}}{cyan} %m",
            "<green>{time:HH:mm}</green> | {level: <8} | {name}:{line} {extra[id]} {message}",
            "{time} {level: <8} {message}",
            "{asctime} {levelname:8} {message}",
            "{time} {log_level} {message}",
            "${asctime} ${message}",
            "{asctime} {custom} {message}",
            "{time:%H:%M:%S.%e} {message}",
            "{time:%T.%Qus} {message}",
            "{time:2006-01-02} {message}",
            "{time:15:04:05.000} {message}",
            "2006-01-02 15:04:05 {message}",
        ] {
            assert!(correction(pattern).is_some_and(|it| it.contains(EXAMPLE)), "{pattern}");
        }
        assert!(Layout::parse(EXAMPLE).is_ok());
        assert_eq!(correction(EXAMPLE), None);
        assert_eq!(correction("JSON").unwrap(), "format=json");
    }

    #[test]
    fn a_mistake_in_our_syntax_is_left_to_the_parser() {
        for pattern in ["{time} {levle} {message}", "{time} {mesage}", "{level:<x} {message}"] {
            assert_eq!(correction(pattern), None, "{pattern}");
        }
    }

    #[test]
    fn a_layout_that_is_meant_stays() {
        for pattern in [
            "{level} 100%",
            "{message} 100%d",
            "{field:path}",
            "{time:%Y-%m-%d} {level}",
            "{time:%d %H:%M:>8} {message} %s",
            "{time:<30} ${message}",
            "{time} {message} %d %m",
            "{{\"time\":\"{time}\",\"é%\":\"{message}\"}}",
        ] {
            assert_eq!(correction(pattern), None, "{pattern}");
        }
    }
}
