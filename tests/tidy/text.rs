//! Finds names in Rust source, and removes its strings and comments.

pub fn is_test_module(line: &str) -> bool {
    let line = line.trim_start();
    line.starts_with("mod ") && line.contains("tests") && line.ends_with('{')
}

pub fn function_name(line: &str) -> Option<&str> {
    let (before, after) = line.split_once("fn ")?;
    let modifiers = ["pub", "const", "unsafe", "async", "extern", "\"\"", "default"];
    let declares = before
        .split_whitespace()
        .all(|word| modifiers.contains(&word) || word.starts_with("pub(") || word.ends_with(')'));
    declares.then(|| after.split(['(', '<']).next().unwrap_or_default())
}

/// The identifiers that follow `prefix`, where `prefix` is whole segments of a path.
pub fn names_after<'l>(line: &'l str, prefix: &str) -> Vec<&'l str> {
    let is_name = |c: char| c.is_alphanumeric() || c == '_';
    line.match_indices(prefix)
        .filter(|(at, _)| !line[..*at].ends_with(is_name))
        .map(|(at, _)| &line[at + prefix.len()..])
        .map(|rest| &rest[..rest.find(|c: char| !is_name(c)).unwrap_or(rest.len())])
        .collect()
}

/// Like [`names_after`], and also `a` and `c` of a group such as `prefix{a::b, c::{d, e}}`.
pub fn path_roots<'c>(code: &'c str, prefix: &str) -> Vec<&'c str> {
    let mut roots = names_after(code, prefix);
    for group in code.split(prefix).skip(1).filter(|rest| rest.starts_with('{')) {
        let mut depth = 0;
        for (at, mark) in group.match_indices(['{', ',', '}']) {
            depth += i32::from(mark == "{") - i32::from(mark == "}");
            match (depth, mark) {
                (0, _) => break,
                (1, "{" | ",") => {
                    roots.extend(group[at + 1..].trim_start().split([':', ',', ' ', '}']).next());
                }
                _ => {}
            }
        }
    }
    roots
}

pub fn has_word(line: &str, word: &str) -> bool {
    line.split(|c: char| !c.is_alphanumeric() && c != '_').any(|part| part == word)
}

#[derive(Clone, Copy, PartialEq)]
pub enum Comments {
    Keep,
    Drop,
}

/// The text with strings emptied, and comments removed if so asked; the lines stay where they are.
pub fn strip(text: &str, comments: Comments) -> String {
    let mut output = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(next) = rest.chars().next() {
        let previous_is_name = output.ends_with(|c: char| c.is_alphanumeric() || c == '_');
        let raw = if previous_is_name { None } else { raw_string_end(rest) };
        let length = if rest.starts_with("//") {
            rest.find('\n').unwrap_or(rest.len())
        } else if rest.starts_with("/*") {
            rest.find("*/").map_or(rest.len(), |end| end + 2)
        } else if let Some(length) = raw {
            output.push_str("\"\"");
            length
        } else if next == '"' {
            output.push_str("\"\"");
            quoted_end(rest, '"')
        } else if let Some(length) = character_end(rest) {
            output.push_str("' '");
            length
        } else {
            output.push(next);
            rest = &rest[next.len_utf8()..];
            continue;
        };
        if rest.starts_with('/') && comments == Comments::Keep {
            output.push_str(&rest[..length]);
        } else {
            output.extend(rest[..length].chars().filter(|c| *c == '\n'));
        }
        rest = &rest[length..];
    }
    output
}

fn quoted_end(text: &str, quote: char) -> usize {
    let mut escaped = false;
    for (at, c) in text.char_indices().skip(1) {
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            _ if c == quote => return at + 1,
            _ => {}
        }
    }
    text.len()
}

fn raw_string_end(text: &str) -> Option<usize> {
    let after = text.strip_prefix("br").or_else(|| text.strip_prefix('r'))?;
    let hashes = after.len() - after.trim_start_matches('#').len();
    after[hashes..].strip_prefix('"')?;
    let closing = format!("\"{}", "#".repeat(hashes));
    let body = text.len() - after.len() + hashes + 1;
    Some(text[body..].find(&closing).map_or(text.len(), |end| body + end + closing.len()))
}

/// A character literal, as opposed to a lifetime.
fn character_end(text: &str) -> Option<usize> {
    let inner = text.strip_prefix('\'')?;
    let mut chars = inner.chars();
    let first = chars.next()?;
    if first == '\\' {
        return Some(quoted_end(text, '\''));
    }
    (chars.next() == Some('\'')).then(|| first.len_utf8() + 2)
}

#[test]
fn stripping_keeps_lines_and_removes_text() {
    let text = "a // b\n/* c\nd */ e(\"f // \\\" g\", 'h', '\\'', r#\"i\"j\"#) & 'k";
    assert_eq!(strip(text, Comments::Drop), "a \n\n e(\"\", ' ', ' ', \"\") & 'k");
}
