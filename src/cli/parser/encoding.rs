//! Converts a file's bytes to UTF-8 with line feeds, and maps positions back to file offsets.

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use memchr::{memchr, memchr_iter};

/// The number of bytes at the start of an input that decide its line ending.
pub(crate) const PREFIX_BYTES: usize = 1024;

/// Resolves the `encoding` option. Stateful encodings are refused: they cannot resume at an offset.
pub(crate) fn by_label(label: &str) -> Result<&'static Encoding, String> {
    let spellings = [label.to_owned(), label.replace('-', ""), label.replace("utf16", "utf-16")];
    let found = spellings.iter().find_map(|label| Encoding::for_label(label.as_bytes()));
    let found =
        found.filter(|found| found.is_ascii_compatible() || [UTF_16LE, UTF_16BE].contains(found));
    found.ok_or_else(|| {
        format!(
            "unsupported encoding `{label}`: use a label such as `utf-8`, `utf-16le`, `latin1`, \
             `windows-1251`, `gbk` or `shift_jis`"
        )
    })
}

/// Returns whether a file begins like ASCII text in UTF-16, without a byte order mark.
pub(crate) fn looks_like_utf16(prefix: &[u8]) -> bool {
    let are_nul = prefix.first_chunk::<8>().map(|bytes| bytes.map(|byte| u8::from(byte == 0)));
    matches!(are_nul, Some([0, 1, 0, 1, 0, 1, 0, 1] | [1, 0, 1, 0, 1, 0, 1, 0]))
}

/// Returns whether the lines in `bytes` end with a carriage return alone. `prefix` has the first
/// [`PREFIX_BYTES`] of their file. Among line feeds, a carriage return is text, as in a progress
/// bar.
pub(crate) fn uses_cr(prefix: &[u8], bytes: &[u8]) -> bool {
    memchr(b'\n', prefix).is_none()
        && memchr_iter(b'\r', prefix).nth(1).is_some()
        && memchr(b'\n', bytes).is_none()
}

/// The encoding and line ending of one file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Charset {
    encoding: &'static Encoding,
    /// The length of the byte order mark.
    pub(crate) bom_bytes: usize,
    /// Whether lines end with a carriage return alone.
    pub(crate) uses_cr: bool,
}

impl Charset {
    /// Detects the charset from the start of the file and the `bytes` to decode. A byte order mark
    /// overrides `configured`.
    pub(crate) fn detect(
        prefix: &[u8],
        bytes: &[u8],
        configured: Option<&'static Encoding>,
    ) -> Self {
        let (encoding, bom_bytes) =
            Encoding::for_bom(prefix).unwrap_or((configured.unwrap_or(UTF_8), 0));
        Self { encoding, bom_bytes, uses_cr: uses_cr(prefix, bytes) }
    }

    /// The size of a code unit.
    pub(crate) fn unit_bytes(self) -> usize {
        if self.encoding.is_ascii_compatible() { 1 } else { 2 }
    }

    /// Decodes `bytes`. UTF-8 passes through, valid or not. An incomplete last character is left
    /// out unless `is_last`.
    pub(crate) fn decode<'a>(
        self,
        bytes: &'a [u8],
        is_last: bool,
        out: &'a mut Vec<u8>,
    ) -> &'a [u8] {
        if self.encoding == UTF_8 && !self.uses_cr {
            return bytes;
        }

        out.clear();
        if self.encoding == UTF_8 {
            out.extend_from_slice(bytes);
        } else {
            let mut decoder = self.encoding.new_decoder_without_bom_handling();
            out.resize(decoder.max_utf8_buffer_length(bytes.len()).unwrap_or(0), 0);
            let (_, _, written, _) = decoder.decode_to_utf8(bytes, out, is_last);
            out.truncate(written);
        }

        if self.uses_cr {
            for byte in out.iter_mut().filter(|byte| **byte == b'\r') {
                *byte = b'\n';
            }
        }
        out
    }

    /// Returns how many of `bytes` decode to `text`, which must be a prefix of their decoded form.
    pub(crate) fn encoded_length(self, bytes: &[u8], text: &[u8]) -> usize {
        if self.encoding == UTF_8 {
            return text.len();
        }

        let lines = memchr_iter(b'\n', text).count();
        let mut at = self.line_ends(bytes).take(lines).last().unwrap_or(0);

        // A last line without an ending is decoded byte by byte until it has its length.
        let mut missing = text.iter().rev().take_while(|byte| **byte != b'\n').count();
        let mut decoder = self.encoding.new_decoder_without_bom_handling();
        while missing > 0 && at < bytes.len() {
            let (_, _, written, _) = decoder.decode_to_utf8(&bytes[at..=at], &mut [0; 16], false);
            missing = missing.saturating_sub(written);
            at += 1;
        }
        at
    }

    /// The offsets after each line ending. `bytes` must start at a code unit.
    pub(crate) fn line_ends(self, bytes: &[u8]) -> impl Iterator<Item = usize> {
        let ending = if self.uses_cr { b'\r' } else { b'\n' };
        let is_wide = self.unit_bytes() == 2;
        let low_byte = usize::from(self.encoding == UTF_16BE);
        memchr_iter(ending, bytes).filter_map(move |at| {
            if !is_wide {
                return Some(at + 1);
            }
            // In UTF-16, the byte may also be half of another character.
            let is_ending = at % 2 == low_byte && bytes.get(at ^ 1) == Some(&0);
            is_ending.then_some((at | 1) + 1)
        })
    }
}
