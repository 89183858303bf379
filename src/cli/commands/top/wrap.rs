//! Breaks text into lines that fit a terminal.

/// What each further line begins with.
const INDENT: &str = "  ";

/// Breaks `text` into lines of at most `width` characters, at spaces if possible.
pub(crate) fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines = Vec::new();
    let mut rest = text;
    loop {
        let indent = if lines.is_empty() { "" } else { INDENT };
        let room = width.saturating_sub(indent.len()).max(1);
        let Some((limit, next)) = rest.char_indices().nth(room) else {
            lines.push(format!("{indent}{rest}"));
            return lines;
        };

        let space = rest[..limit + next.len_utf8()].rfind(' ');
        let (line, after) = rest.split_at(space.filter(|at| *at > 0).unwrap_or(limit));
        lines.push(format!("{indent}{}", line.trim_end()));
        rest = after.trim_start();
        if rest.is_empty() {
            return lines;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_break_at_spaces_or_within_a_word_that_is_too_long() {
        assert_eq!(wrap("", 7), [""]);
        assert_eq!(wrap("one two three", 7), ["one two", "  three"]);
        assert_eq!(wrap("a /var/lög/app", 7), ["a", "  /var/", "  lög/a", "  pp"]);
    }
}
