//! The bytes that records become in a local output, and where each record ends.
//!
//! The ends are kept beside the bytes, because a formatter's line may have any content.

/// The capacity in bytes that stays allocated between frames, to avoid page faults.
const RETAINED_BYTES_MAX: usize = 3 << 20;

/// The lines of consecutive records.
#[derive(Default)]
pub(crate) struct Lines {
    pub(super) bytes: Vec<u8>,
    marks: Vec<Mark>,
    /// Whether any record is a formatter's own bytes, which need not end in a newline.
    pub(super) has_verbatim: bool,
}

#[derive(Clone, Copy)]
struct Mark {
    end: usize,
    timestamp_ms: i64,
}

/// Some consecutive whole records of [`Lines`].
#[derive(Clone, Copy)]
pub(crate) struct Excerpt<'a> {
    lines: &'a Lines,
    start: usize,
    marks: &'a [Mark],
}

impl Lines {
    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.bytes.shrink_to(RETAINED_BYTES_MAX);
        self.marks.clear();
        self.marks.shrink_to(RETAINED_BYTES_MAX / size_of::<Mark>());
        self.has_verbatim = false;
    }

    /// Makes a record of the bytes that were appended since the last call.
    #[inline]
    pub(super) fn end_record(&mut self, timestamp_ms: i64) {
        self.marks.push(Mark { end: self.bytes.len(), timestamp_ms });
    }

    pub(super) fn all(&self) -> Excerpt<'_> {
        Excerpt { lines: self, start: 0, marks: &self.marks }
    }

    /// Returns one record for each line of `text`.
    #[cfg(test)]
    pub(super) fn of(text: &str) -> Self {
        let mut lines = Self::default();
        for line in text.split_inclusive('\n') {
            lines.bytes.extend_from_slice(line.as_bytes());
            lines.end_record(0);
        }
        lines
    }
}

impl<'a> Excerpt<'a> {
    pub(super) fn bytes(self) -> &'a [u8] {
        let end = self.marks.last().map_or(self.start, |mark| mark.end);
        &self.lines.bytes[self.start..end]
    }

    pub(super) fn count(self) -> usize {
        self.marks.len()
    }

    pub(super) fn has_verbatim(self) -> bool {
        self.lines.has_verbatim
    }

    /// Returns the first record's Unix time in milliseconds, or `None` if there is no record.
    pub(super) fn first_ms(self) -> Option<i64> {
        self.marks.first().map(|mark| mark.timestamp_ms)
    }

    /// Returns the first `count` records, or all if there are fewer.
    pub(super) fn take(self, count: usize) -> Self {
        Self { marks: &self.marks[..count.min(self.count())], ..self }
    }

    /// Returns the records after the first `count`.
    pub(super) fn skip(self, count: usize) -> Self {
        let skipped = self.take(count);
        let start = self.start + skipped.bytes().len();
        Self { start, marks: &self.marks[skipped.count()..], ..self }
    }

    /// Returns the leading records that fit into `bytes_max`, but at least one.
    pub(super) fn within(self, bytes_max: usize) -> Self {
        let fitting = self.marks.partition_point(|mark| mark.end - self.start <= bytes_max);
        self.take(fitting.max(1))
    }

    /// Returns the leading records from before the Unix time `end_ms`, but at least one.
    pub(super) fn before(self, end_ms: i64) -> Self {
        let earlier = self.marks.iter().take_while(|mark| mark.timestamp_ms < end_ms).count();
        self.take(earlier.max(1))
    }
}
