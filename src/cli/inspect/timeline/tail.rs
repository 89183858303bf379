//! Estimates when the last records of a store begin, from the headers of its newest files.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use logdrive::internals::cli::segments::snapshot::ListedFile;
use logdrive::internals::cli::segments::source::SourceError;
use logdrive::internals::cli::time::unix_ms;
use logdrive::internals::cli::util::sort;

/// Returns a time after which batches with at least `count` records end, not counting those that
/// end after `until_ms`. Returns `None` if that takes all of them. Memory is bounded by `count`.
///
/// # Errors
/// When a file cannot be read.
pub(crate) fn start_ms(
    files: &[ListedFile],
    count: u64,
    until_ms: i64,
) -> Result<Option<i64>, SourceError> {
    let mut newest_first = Vec::from_iter(files);
    sort::by_key(&mut newest_first, |file| Reverse(file.modified));

    let mut newest = Newest { wanted: count, ..Newest::default() };
    for file in newest_first {
        let modified_ms = file.modified.map(unix_ms);
        if modified_ms.zip(newest.start_ms).is_some_and(|(modified, start)| modified < start) {
            break;
        }

        let mut offset = file.base_offset().unwrap_or(0);
        file.walk_outlines(|outline| {
            if outline.latest_ms <= until_ms && outline.next_offset > offset {
                // The limit keeps the sum small if an offset is damaged.
                newest.add(outline.latest_ms, count.min(outline.next_offset - offset));
            }
            offset = outline.next_offset;
            true
        })?;
    }
    Ok(newest.start_ms)
}

/// The newest batches that together have the `wanted` number of records.
#[derive(Default)]
struct Newest {
    wanted: u64,
    /// The latest time and the number of records of each, with the oldest on top.
    batches: BinaryHeap<Reverse<(i64, u64)>>,
    records: u64,
    /// The latest time of the other batches.
    start_ms: Option<i64>,
}

impl Newest {
    fn add(&mut self, latest_ms: i64, records: u64) {
        self.batches.push(Reverse((latest_ms, records)));
        self.records += records;

        while let Some(&Reverse((oldest_ms, records))) = self.batches.peek()
            && self.records - records >= self.wanted
        {
            self.batches.pop();
            self.records -= records;
            self.start_ms = self.start_ms.max(Some(oldest_ms));
        }
    }
}
