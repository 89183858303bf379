//! JSON helpers of the subcommands.

use std::collections::BTreeMap;
use std::io::{self, Write};

use serde::{Serialize, Serializer};
use serde_json::Value;
use serde_json::ser::Formatter;

/// The reason under which tools count the records that a client has recovered and then lost.
pub(crate) const EARLIER_RUN: &str = "earlier_run";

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

/// Returns a numeric statistic, or 0 if it is missing.
pub(crate) fn number(snapshot: &Value, name: &str) -> u64 {
    snapshot[name].as_u64().unwrap_or_default()
}

/// Returns a statistic that is counted by reason. `dropped` includes the records of earlier runs,
/// which a snapshot counts separately.
pub(crate) fn by_reason<'a>(snapshot: &'a Value, name: &str) -> BTreeMap<&'a str, u64> {
    let mut counts = BTreeMap::new();
    for (reason, count) in snapshot[name].as_object().into_iter().flatten() {
        counts.insert(reason.as_str(), count.as_u64().unwrap_or_default());
    }
    let adopted = number(snapshot, "adopted_dropped");
    if name == "dropped" && adopted > 0 {
        counts.insert(EARLIER_RUN, adopted);
    }
    counts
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
