//! The end of a stream, which `--exit-only` and `--errors-only` send after a failure.

use std::collections::VecDeque;

use logdrive::internals::cli::record::{FieldsBuf, Names, Value, cuts};

/// The most bytes that are kept of each stream.
const TAIL_BYTES_MAX: usize = 16 << 10;

pub(super) struct Tail {
    stream: &'static str,
    /// The end of the stream, and before it the text in which a secret's name may be.
    bytes: VecDeque<u8>,
    bytes_max: usize,
}

impl Tail {
    /// `text_bytes_max` is the limit of a record, which needs room for both streams.
    pub(super) fn new(stream: &'static str, text_bytes_max: usize) -> Self {
        let bytes_max = TAIL_BYTES_MAX.min(text_bytes_max / 3);
        Self { stream, bytes: VecDeque::new(), bytes_max }
    }

    pub(super) fn feed(&mut self, bytes: &[u8]) {
        self.bytes.extend(bytes);

        let excess = self.bytes.len().saturating_sub(self.bytes_max + cuts::REACH_BYTES);
        self.bytes.drain(..excess);
    }

    /// Adds the last lines, if there are any, under the stream's name. In the message, they would
    /// look like second copies of the records that the program has also logged.
    pub(super) fn add_to(mut self, attributes: &mut FieldsBuf, sensitive: Option<&Names>) {
        let text = self.bytes.make_contiguous().trim_ascii_end();
        let mut start = text.len().saturating_sub(self.bytes_max);

        if start > 0 {
            // A single long line is better cut than left out.
            start += memchr::memchr(b'\n', &text[start..]).map_or(0, |end| end + 1);
            start = sensitive.map_or(start, |names| cuts::last_part_start(names, text, start));
        }

        if start < text.len() {
            attributes.push(self.stream, Value::String(&text[start..]));
        }
    }
}
