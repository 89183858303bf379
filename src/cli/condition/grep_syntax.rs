//! Rewrites the parts of an expression that `grep -E` reads differently than the `regex` crate.

/// The POSIX classes of letters, which cover all of Unicode in grep. They are general categories,
/// because only test builds of `regex` have properties such as `Alphabetic`.
const LETTER_CLASSES: [(&str, &str); 4] = [
    ("[:alpha:]", r"\p{L}\p{M}"),
    ("[:alnum:]", r"\p{L}\p{M}\d"),
    ("[:lower:]", r"\p{Ll}"),
    ("[:upper:]", r"\p{Lu}"),
];

pub(super) fn translate(pattern: &str) -> String {
    let mut out = String::new();
    let mut rest = pattern;
    while let Some(first) = rest.chars().next() {
        let length = match first {
            '[' => push_brackets(&mut out, rest),
            '{' => {
                out.push_str(opening_brace(&rest[1..]));
                1
            }
            _ => {
                let length = if first == '\\' { escape_length(rest) } else { first.len_utf8() };
                out.push_str(&rest[..length]);
                length
            }
        };
        rest = &rest[length..];
    }
    out
}

/// Appends the bracket expression with which `text` starts, and returns its length. In grep it has
/// no escapes, nested sets or operators.
fn push_brackets(out: &mut String, text: &str) -> usize {
    let start = if text.starts_with("[^") { 2 } else { 1 };
    out.push_str(&text[..start]);

    let mut at = start;
    let mut is_in_range = false;
    while let Some(next) = text[at..].chars().next() {
        let rest = &text[at..];
        if next == ']' && at > start {
            out.push(']');
            return at + 1;
        }

        is_in_range = next == '-' && at > start && !is_in_range && !rest.starts_with("-]");
        if let Some(name) = class_name(rest) {
            let letters = LETTER_CLASSES.iter().find(|(posix, _)| *posix == name);
            out.push_str(letters.map_or(name, |(_, unicode)| unicode));
            at += name.len();
        } else if is_escape_in_brackets(rest) {
            let length = escape_length(rest);
            out.push_str(&rest[..length]);
            at += length;
        } else {
            if !is_in_range && r"\[]&~-".contains(next) {
                out.push('\\');
            }
            out.push(next);
            at += next.len_utf8();
        }
    }
    at
}

/// Returns the class, such as `[:digit:]`, with which `text` starts.
fn class_name(text: &str) -> Option<&str> {
    let end = text.strip_prefix("[:")?.find(":]")?;
    Some(&text[..end + "[::]".len()])
}

/// Returns whether `text` starts with a class such as `\d`, or with a `\]` that an unmatched `]`
/// follows, as in `[^\]]`. Nobody means these as grep reads them.
fn is_escape_in_brackets(text: &str) -> bool {
    let Some(escaped) = text.strip_prefix('\\') else { return false };
    match escaped.strip_prefix(']') {
        Some(after) => after.chars().find(|it| "[]".contains(*it)) == Some(']'),
        None => escaped.starts_with(|it| "dDsSwWpP".contains(it)),
    }
}

/// Returns what to write for an opening brace that is followed by `text`. One that starts no
/// repetition is text.
fn opening_brace(text: &str) -> &'static str {
    let counts = text.split_once('}').map_or("", |(counts, _)| counts);
    if counts.is_empty() || !counts.chars().all(|it| it.is_ascii_digit() || it == ',') {
        r"\{"
    } else if counts.starts_with(',') {
        "{0"
    } else {
        "{"
    }
}

/// Returns the length of the escape sequence with which `text` starts, such as `\.` or `\p{Greek}`.
fn escape_length(text: &str) -> usize {
    let Some(escaped) = text[1..].chars().next() else { return 1 };
    let length = 1 + escaped.len_utf8();
    let has_argument = "pPxuUb".contains(escaped) && text[length..].starts_with('{');
    match text.find('}') {
        Some(end) if has_argument => end + 1,
        Some(_) | None => length,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_means_what_it_means_to_grep() {
        for (pattern, found, not_found) in [
            ("/users/{id}", "GET /users/{id}", "GET /users/id"),
            (r#"{"n":1"#, r#"{"n":1}"#, r#""n":1"#),
            (r"\{a}", "{a}", "a"),
            ("^a{2,3}$", "aaa", "a{2,3}"),
            ("^a{,2}$", "aa", "aaa"),
            ("a{", "a{", "a"),
            (r"\] [[:alpha:][:digit:]]", "] é", "] !"),
            ("^[^[:upper:]-]$", "é", "É"),
            (r"\p{Greek}\x{21}", "λ!", "l!"),
            (r"C:[\/]temp", r"C:\temp", "C:temp"),
            ("a[&&]b", "a&b", "ab"),
            ("a[+--]b", "a,b", "a.b"),
            ("^[^[]*$", "a]", "a["),
            ("[][]", "]", "a"),
            (r"[\]", r"\", "]"),
            (r"^[^\]]+[\d-]$", "ab-", "a]1"),
            ("^[-a-c{]$", "b", "d"),
        ] {
            let regex = regex::Regex::new(&translate(pattern)).unwrap();
            assert!(regex.is_match(found), "{pattern}");
            assert!(!regex.is_match(not_found), "{pattern}");
        }
    }
}
