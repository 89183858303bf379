//! Turns stored batches into lines, and passes those to the writes of an output.

use std::io;
use std::ops::Range;
use std::time::Duration;

use crate::batch::{self, Codec, HEADER_BYTES, Header, RECORDS_BYTES_MAX_HARD, RecordIter};
use crate::outputs::local::line::Renderer;
use crate::outputs::local::lines::{Excerpt, Lines};
use crate::primitives::clock;
use crate::primitives::ids::Moment;

/// The most that one write takes, unless a single record is longer.
const WRITE_BYTES_MAX: usize = 512 << 10;
/// The capacity in bytes that stays allocated for decompression, to avoid page faults.
const RETAINED_BYTES_MAX: usize = 3 << 20;
/// A write that takes this long has waited for the disk, a reader or another writer.
const SLOW_WRITE: Duration = Duration::from_millis(100);
/// How long after a slow write the output counts as slow, even if other writes are fast.
const SLOW_PERIOD: Duration = Duration::from_secs(10);

/// A batch as the spool holds it.
#[derive(Clone, Copy)]
pub(crate) struct StoredBatch<'a> {
    pub(crate) header: &'a [u8; HEADER_BYTES],
    pub(crate) body: &'a [u8],
}

/// The lines of one batch on their way to the output.
#[derive(Default)]
pub(super) struct Printer {
    decompressed: Vec<u8>,
    lines: Lines,
    /// When the latest slow write ended.
    slow_at: Option<Moment>,
    was_last_write_slow: bool,
}

impl Printer {
    /// Renders the records at the positions `wanted` in `batch`, in place of the earlier lines.
    /// Returns false if any is unreadable; the records before that one can still be written.
    ///
    /// `is_own` says that this process has encoded the batch, in the format of `renderer`.
    pub(super) fn render(
        &mut self,
        renderer: &mut Renderer,
        batch: StoredBatch<'_>,
        wanted: Range<usize>,
        is_own: bool,
    ) -> bool {
        self.lines.clear();
        let Ok(header) = Header::decode(batch.header) else { return false };
        let mut body = batch.body;
        if header.codec != Codec::None {
            let out = &mut self.decompressed;
            if batch::decompress(header.codec, body, RECORDS_BYTES_MAX_HARD, out).is_err() {
                return false;
            }
            body = &self.decompressed;
        }

        let mut records = RecordIter::new(&header, body);
        if wanted.start > 0 {
            records.nth(wanted.start - 1);
        }
        let reaches_end = i32::try_from(wanted.end) == Ok(header.record_count);
        while self.lines.all().count() < wanted.len() {
            let record = if is_own {
                records.next_unvalidated()
            } else {
                records.next().and_then(Result::ok)
            };
            let Some(record) = record else { break };
            renderer.append(&mut self.lines, &record, is_own);
            if is_own && reaches_end && renderer.has_layout() {
                renderer.append_finished(&mut self.lines, &mut records);
            }
        }

        self.decompressed.clear();
        self.decompressed.shrink_to(RETAINED_BYTES_MAX);
        self.lines.all().count() == wanted.len()
    }

    pub(super) fn rendered(&self) -> &[u8] {
        self.lines.all().bytes()
    }

    /// Passes the rendered lines to `write` until all are written, or until it returns 0. `write`
    /// also gets the number of records before its own, and `on_written` gets the records and bytes
    /// of each write.
    ///
    /// Returns whether all are written.
    pub(super) fn print(
        &mut self,
        write: &mut dyn FnMut(u64, Excerpt<'_>) -> io::Result<usize>,
        on_written: &mut dyn FnMut(u64, u64),
    ) -> io::Result<bool> {
        let mut done = 0;
        let mut rest = self.lines.all();
        while rest.count() > 0 {
            let start = now();
            let written = write(done, rest.within(WRITE_BYTES_MAX));
            let end = now();
            self.was_last_write_slow = end.since(start) >= SLOW_WRITE;
            if self.was_last_write_slow {
                self.slow_at = Some(end);
            }

            let count = written?;
            if count == 0 {
                return Ok(false);
            }
            on_written(count as u64, rest.take(count).bytes().len() as u64);
            done += count as u64;
            rest = rest.skip(count);
        }
        Ok(true)
    }

    /// Returns whether the next write can be expected to be slow.
    pub(super) fn is_slow(&self) -> bool {
        self.was_last_write_slow || self.slow_at.is_some_and(|at| now().since(at) < SLOW_PERIOD)
    }
}

fn now() -> Moment {
    Moment(clock::monotonic_nanos())
}
