//! Percent-encoding for forms and signatures.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

/// All but the unreserved characters of RFC 3986.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

pub(crate) fn escape(bytes: &[u8]) -> String {
    // A reallocation would leave copies of a secret behind.
    let mut text = String::with_capacity(3 * bytes.len());
    text.extend(percent_encode(bytes, RESERVED));
    text
}
