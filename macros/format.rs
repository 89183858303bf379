//! Reads the placeholders of a format string. Invalid formats are left to `format_args!`.

/// The maximum number of digits in a width or precision such as `{:.12}` that the batcher can
/// format. With more digits, the message is formatted during the log call.
const DIGITS_MAX: usize = 2;
/// Names that cannot be raw identifiers.
const NEVER_RAW: [&str; 5] = ["_", "Self", "crate", "self", "super"];

/// One placeholder of a format string, written as `{id}` or `{id:spec}`.
pub(crate) struct Placeholder<'a> {
    /// The part before the colon: an argument's name or index, or empty for the next argument.
    pub(crate) id: &'a str,
    pub(crate) spec: Option<&'a str>,
}

impl Placeholder<'_> {
    /// Returns whether the placeholder formats its argument with `Display`, rather than with
    /// another trait as `{:?}` and `{:x}` do.
    pub(crate) fn displays(&self) -> bool {
        let selects_trait = |last: char| last == '?' || last.is_ascii_alphabetic();
        !self.spec.is_some_and(|spec| spec.trim_end().ends_with(selects_trait))
    }

    /// Returns whether the placeholder has at most a precision, which the library can apply to any
    /// value that implements `Display`.
    pub(crate) fn is_plain(&self) -> bool {
        self.spec.is_none_or(|spec| spec.strip_prefix('.').is_some_and(is_count))
    }

    /// Returns whether the batcher can format a number or string for it. That is so for a spec of
    /// the form `[<|>][0][width][.precision|x|X]`.
    fn is_deferrable(&self) -> bool {
        let is_supported = |spec: &str| {
            let spec = spec.strip_prefix(['<', '>']).unwrap_or(spec);
            let spec = spec.strip_prefix('0').unwrap_or(spec);
            let (width, has_valid_end) = match spec.split_once('.') {
                Some((width, precision)) => (width, is_count(precision)),
                None => (spec.strip_suffix(['x', 'X']).unwrap_or(spec), !spec.is_empty()),
            };
            has_valid_end && (width.is_empty() || is_count(width))
        };
        (is_name(self.id) || is_digits(self.id)) && self.spec.is_none_or(is_supported)
    }
}

fn is_count(text: &str) -> bool {
    (1..=DIGITS_MAX).contains(&text.len()) && is_digits(text)
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns whether `text` can be written as a raw identifier.
pub(crate) fn is_name(text: &str) -> bool {
    let is_letter = |it: char| it.is_alphabetic() || it == '_';
    text.starts_with(is_letter)
        && text.chars().all(|it| is_letter(it) || it.is_ascii_digit())
        && !NEVER_RAW.contains(&text)
}

/// Decodes the escapes in the source text of a string literal, so that it can be searched for
/// placeholders. Only `\x`, `\u` and line continuations can affect those, so any other escape
/// becomes a space. Returns `None` if `literal` is not a well-formed string literal.
pub(crate) fn unescape(literal: &str) -> Option<String> {
    if literal.starts_with('r') {
        return Some(literal.to_owned());
    }

    let mut text = String::new();
    let mut rest = literal.strip_prefix('"')?;
    while let Some((before, escape)) = rest.split_once('\\') {
        text.push_str(before);

        let (code, after) = match escape.split_at_checked(1)? {
            ("x", after) => after.split_at_checked(2)?,
            ("u", after) => after.strip_prefix('{')?.split_once('}')?,
            ("\n", after) => ("", after.trim_ascii_start()),
            // A space stands for any other escape.
            (_, after) => ("20", after),
        };
        text.extend(u32::from_str_radix(&code.replace('_', ""), 16).ok().and_then(char::from_u32));
        rest = after;
    }
    Some(text + rest)
}

pub(crate) fn placeholders(mut format: &str) -> Option<Vec<Placeholder<'_>>> {
    let mut found = Vec::new();
    while let Some(at) = format.find(['{', '}']) {
        let rest = &format[at..];
        if rest.starts_with("{{") || rest.starts_with("}}") {
            format = &rest[2..];
            continue;
        }

        let (inside, after) = rest.strip_prefix('{')?.split_once('}')?;
        format = after;
        let (id, spec) = inside.split_once(':').map_or((inside, None), |(id, it)| (id, Some(it)));
        found.push(Placeholder { id, spec });
    }
    Some(found)
}

/// Returns, for each placeholder, the index in `names` of the argument that it formats.
///
/// Returns `None` if formatting cannot be deferred to the batcher, because a placeholder is not
/// supported or the arguments do not match the placeholders.
///
/// `names` lists the explicit arguments, with an empty name for a positional one, followed by the
/// variables that the format string captures.
pub(crate) fn deferred_order(
    placeholders: &[Placeholder<'_>],
    names: &[&str],
) -> Option<Vec<usize>> {
    let mut order = Vec::new();
    let mut implicit = 0..;
    for placeholder in placeholders {
        if !placeholder.is_deferrable() {
            return None;
        }

        let id = placeholder.id;
        let position = if id.is_empty() { implicit.next() } else { id.parse().ok() };
        let at = match position {
            Some(position) if names.get(position)?.is_empty() => position,
            Some(_) => return None,
            None => names.iter().position(|name| *name == id)?,
        };
        order.push(at);
    }

    let uses_all = (0..names.len()).all(|at| order.contains(&at));
    let has_positional_first = names.is_sorted_by_key(|name| !name.is_empty());
    (uses_all && has_positional_first).then_some(order)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(source: &str, names: &[&str]) -> Option<Vec<usize>> {
        deferred_order(&placeholders(&unescape(&format!("\"{source}\""))?)?, names)
    }

    #[test]
    fn simple_placeholders_are_deferred() {
        assert_eq!(order("{{}} {} {:.2}", &["", ""]), Some(vec![0, 1]));
        assert_eq!(order("{id} {} {id:.0}", &["", "id"]), Some(vec![1, 0, 1]));
        assert_eq!(order("{:>5} {:08x} {:<10.4}", &["", "", ""]), Some(vec![0, 1, 2]));
        assert_eq!(order("{1} {} {0}", &["", ""]), Some(vec![1, 0, 0]));
        assert_eq!(order(r"\u{e9} \x7b} \\u{é}", &["", "é"]), Some(vec![0, 1]));
    }

    #[test]
    fn other_formats_are_left_to_the_standard_library() {
        let formats = "{:?}|{:^5}|{:*>5}|{:100}|{:+}|{:#x}|{:.2x}|{:0$}|{:.100}|{:.}|{:.a$}|{ }|{a b}|{0a}|{_}|{self}|{|}|{}}|{{}|{:.2";
        for format in formats.split('|') {
            assert_eq!(order(format, &[""]), None, "{format}");
        }
        assert_eq!(order("{}", &[]), None, "an argument is missing");
        assert_eq!(order("{}", &["", ""]), None, "an argument is not used");
        assert_eq!(order("{}", &["a"]), None, "the compiler warns of it");
        assert_eq!(order("{1}", &[""]), None, "there is no such argument");
        assert_eq!(order("{a} {1}", &["a", ""]), None, "names come last");
    }
}
