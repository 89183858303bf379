//! The end of a stream, which `--exit-only` sends after a failure.

use std::collections::VecDeque;

use crate::record::value::{FieldsBuf, Value};

/// The most bytes that are kept of each stream.
const TAIL_BYTES_MAX: usize = 16 << 10;

pub(super) struct Tail {
    stream: &'static str,
    bytes: VecDeque<u8>,
    bytes_max: usize,
    is_cut: bool,
}

impl Tail {
    /// `text_bytes_max` is the limit of a record, which needs room for both streams.
    pub(super) fn new(stream: &'static str, text_bytes_max: usize) -> Self {
        let bytes_max = TAIL_BYTES_MAX.min(text_bytes_max / 3);
        Self { stream, bytes: VecDeque::new(), bytes_max, is_cut: false }
    }

    pub(super) fn feed(&mut self, bytes: &[u8]) {
        self.bytes.extend(bytes);

        let excess = self.bytes.len().saturating_sub(self.bytes_max);
        self.bytes.drain(..excess);
        self.is_cut |= excess > 0;
    }

    /// Adds the last lines, if there are any, under the stream's name. In the message, they would
    /// look like second copies of the records that the program has also logged.
    pub(super) fn add_to(mut self, attributes: &mut FieldsBuf) {
        let mut text = self.bytes.make_contiguous().trim_ascii_end();
        if text.is_empty() {
            return;
        }

        // A single long line is better cut than left out.
        if let Some(end) = memchr::memchr(b'\n', text).filter(|_| self.is_cut) {
            text = &text[end + 1..];
        }
        attributes.push(self.stream, Value::String(text));
    }
}
