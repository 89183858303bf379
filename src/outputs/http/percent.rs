//! Percent-encoding for forms and signatures.

use std::fmt::Write as _;

/// Percent-encodes all but the unreserved characters of RFC 3986.
pub(crate) fn escape(bytes: &[u8]) -> String {
    // A reallocation would leave copies of a secret behind.
    let mut text = String::with_capacity(3 * bytes.len());
    for &byte in bytes {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            text.push(byte.into());
        } else {
            let _infallible = write!(text, "%{byte:02X}");
        }
    }
    text
}
