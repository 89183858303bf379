//! Where a timeline gets its batches.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use logdrive::internals::cli::segments::CLOCK_SKEW_MAX;
use logdrive::internals::cli::segments::snapshot::ListedFile;
use logdrive::internals::cli::segments::source::{SourceError, SourceFile};

use crate::inspect::scanner::{Scanner, Turn};

/// The batches of several partitions, in approximate time order.
pub(crate) trait Source {
    /// Reads from the partition that is furthest behind. Returns `None` after all listed data.
    fn read(&mut self) -> Result<Option<Turn>, SourceError>;

    /// Lists the data that has arrived meanwhile.
    fn rescan(&mut self) -> Result<(), SourceError>;

    /// Describes a `Turn::file`.
    fn location(&self, index: usize) -> Location<'_>;

    /// Returns the time before which records may be absent without a trace, in Unix milliseconds.
    fn absent_before_ms(&self) -> Option<i64>;

    /// Returns whether records were deleted before they were read, since the last call.
    fn take_skipped(&mut self) -> bool;

    /// Returns the bytes read so far and the total.
    fn progress(&self) -> (u64, u64);

    /// Returns whether it has left the batches that follow the requested times unread.
    fn has_stopped_early(&self) -> bool {
        false
    }

    /// Returns a message for each receiver that could not be read.
    fn unreachable(&self) -> Vec<String> {
        Vec::new()
    }
}

/// A segment file, or a partition in Kafka.
pub(crate) struct Location<'a> {
    pub source: &'a SourceFile,
    /// The file from which a batch can be read again. Without one, batches wait in memory.
    pub listed: Option<&'a ListedFile>,
    /// An ID for the topic and partition.
    pub partition: usize,
    /// An instance's batches from locations with the same value are ordered by record number.
    pub order: usize,
    /// The same for batches with keys. For Kafka, their numbers are in order only per partition.
    pub keyed_order: usize,
}

/// The segment files of receivers.
pub(super) struct Files {
    pub scanner: Scanner,
    /// The time before which batches were skipped, if any were.
    pub skipped_before_ms: Option<i64>,
}

impl Files {
    /// Skips the files that have no records from `since_ms` on.
    pub(super) fn since(
        dirs: &[PathBuf],
        topic: Option<&str>,
        since_ms: i64,
    ) -> Result<Self, SourceError> {
        let mut files = Self { scanner: Scanner::of(dirs, topic)?, skipped_before_ms: None };

        if let Ok(since_ms) = u64::try_from(since_ms) {
            let since = Duration::from_millis(since_ms).saturating_sub(CLOCK_SKEW_MAX);
            if files.scanner.skip_older(SystemTime::UNIX_EPOCH + since) {
                files.skipped_before_ms = since.as_millis().try_into().ok();
            }
        }
        Ok(files)
    }
}

impl Source for Files {
    fn read(&mut self) -> Result<Option<Turn>, SourceError> {
        self.scanner.read()
    }

    fn rescan(&mut self) -> Result<(), SourceError> {
        self.scanner.rescan()
    }

    fn location(&self, index: usize) -> Location<'_> {
        let file = &self.scanner.files()[index];
        Location {
            source: &file.listed.source,
            listed: Some(&file.listed),
            partition: file.partition,
            order: file.topic,
            keyed_order: file.topic,
        }
    }

    fn absent_before_ms(&self) -> Option<i64> {
        self.skipped_before_ms
    }

    fn take_skipped(&mut self) -> bool {
        self.scanner.take_skipped()
    }

    fn progress(&self) -> (u64, u64) {
        self.scanner.progress()
    }
}
