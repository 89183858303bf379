//! JSON helpers of the subcommands.

use std::io::{self, Write};

use serde::{Serialize, Serializer};
use serde_json::ser::Formatter;

/// Writes `value` and a newline.
pub(crate) fn write_line(mut out: impl Write, value: &impl Serialize) -> io::Result<()> {
    value.serialize(&mut serde_json::Serializer::with_formatter(&mut out, EscapeControls))?;
    out.write_all(b"\n")
}

/// Returns `value` and a newline.
pub(crate) fn line(value: &impl Serialize) -> io::Result<String> {
    let mut out = Vec::new();
    write_line(&mut out, value)?;
    String::from_utf8(out).map_err(io::Error::other)
}

/// For `serialize_with`: writes pairs as an object and preserves their order.
pub(crate) fn object<S: Serializer>(
    pairs: &[(impl Serialize, impl Serialize)],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_map(pairs.iter().map(|(name, value)| (name, value)))
}

/// Also escapes DEL and the C1 controls, which JSON allows but a terminal would interpret.
struct EscapeControls;

impl Formatter for EscapeControls {
    fn write_string_fragment<W: Write + ?Sized>(
        &mut self,
        out: &mut W,
        text: &str,
    ) -> io::Result<()> {
        let mut written = 0;
        for (at, control) in text.char_indices().filter(|(_, character)| character.is_control()) {
            write!(out, "{}\\u{:04x}", &text[written..at], u32::from(control))?;
            written = at + control.len_utf8();
        }
        out.write_all(&text.as_bytes()[written..])
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn all_control_characters_are_escaped() {
        let line = super::line(&"a\"\\\n\u{1}b\u{9b}\u{7f}é").unwrap();
        assert_eq!(line, "\"a\\\"\\\\\\n\\u0001b\\u009b\\u007fé\"\n");
    }
}
