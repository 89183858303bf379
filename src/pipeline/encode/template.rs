//! The `template` attribute, which identifies the statement that produced a record.

use crate::config::Template;
use crate::primitives::names::TEMPLATE_NAME;
use crate::record::RecordView;
use crate::record::value::Value;

const HEX: &[u8; 16] = b"0123456789abcdef";

/// The 64-bit hash of a log call's format string, as hexadecimal digits. With `template=id`, it
/// identifies the statement that produced a record.
pub(crate) type Digits = [u8; 16];

/// Returns the name and value of the `template` attribute to send with `record`. Depending on
/// `choice`, the value is the log call's format string, or a hash of it that is written to
/// `digits`. Returns `None` if `choice` disables the attribute or the format string is unknown.
///
/// A record that was already formatted by the log call can still supply its format string, as the
/// value of an attribute that is also named `template`.
#[inline]
pub(crate) fn attribute<'a>(
    choice: Template,
    record: &RecordView<'a>,
    digits: &'a mut Digits,
) -> Option<(&'static [u8], &'a [u8])> {
    if choice == Template::None {
        return None;
    }

    let format = record.format.or_else(|| match record.fields().get(TEMPLATE_NAME)? {
        Value::String(format) => Some(format),
        _ => None,
    })?;
    Some((TEMPLATE_NAME.as_bytes(), value(choice, format, digits)))
}

/// Returns the value of the `template` attribute, which tells consumers which statement produced a
/// record. If `choice` is `Template::Id`, the value is a hash of the format string `format`, and is
/// written to `digits`. Otherwise it is `format` itself.
pub(crate) fn value<'a>(choice: Template, format: &'a [u8], digits: &'a mut Digits) -> &'a [u8] {
    if choice != Template::Id {
        return format;
    }
    *digits = id(format);
    digits
}

/// Hashes `format` with 64-bit FNV-1a, which is stable across processes and versions.
fn id(format: &[u8]) -> Digits {
    let add = |sum: u64, byte: &u8| (sum ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    let sum = format.iter().fold(0xcbf2_9ce4_8422_2325, add);
    std::array::from_fn(|at| HEX[(sum >> (60 - 4 * at) & 15) as usize])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_never_changes() {
        assert_eq!(&id(b""), b"cbf29ce484222325");
        assert_eq!(&id(b"foobar"), b"85944171f73967e8");
    }
}
