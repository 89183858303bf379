//! Lets `logdrive run` keep a copy of its unfinished records in the arena, where recovery finds
//! them after a kill.

use std::cell::{Cell, RefCell};

use crate::client::logger::Logger;
use crate::client::logger::route::Route;
use crate::client::logger::writer::RecordWriter;
use crate::record::Structured;
use crate::record::context::InContext;
use crate::ring::{Slice, Unfinished, layout};

/// The writer of that copy. A client must have at most one.
pub struct UnfinishedRecords<'l> {
    writer: &'l RecordWriter,
    /// The records for the next [`UnfinishedRecords::store`].
    added: RefCell<Slice>,
    is_stored: Cell<bool>,
}

impl<'l> UnfinishedRecords<'l> {
    /// The size limit of one record.
    pub const BYTES_MAX: usize = Unfinished::BYTES_MAX;

    /// From now on until [`UnfinishedRecords::end`], recovery reports that the process was killed.
    pub fn begin(logger: &'l Logger) -> Self {
        let records =
            Self { writer: &logger.writer, added: RefCell::default(), is_stored: Cell::new(false) };
        records.store();
        records
    }

    /// Adds a record to the next copy, unless it is too large or only for the flight recorder.
    pub fn add(&self, route: Route, body: Structured<'_>) {
        let writer = self.writer;
        let mut added = self.added.borrow_mut();
        let room = Self::BYTES_MAX.saturating_sub(added.bytes() + layout::FRAME_HEAD_BYTES);
        let bytes_max = room.min(writer.encoded_bytes_max());

        let _not_in_a_signal_handler = writer.in_context(|context| {
            let record = writer.record(route, None, &[], InContext { context, body });
            if record.encoded_bytes() <= bytes_max && !route.stream.is_recorded() {
                added.push(&record);
            }
            Ok(())
        });
    }

    /// Replaces the copy with the records that were added since the last call.
    pub fn store(&self) {
        let mut added = self.added.borrow_mut();
        if let Some(unfinished) = self.in_arena() {
            unfinished.store(&added);
        }

        self.is_stored.set(!added.is_empty());
        added.clear();
    }

    /// Notes that the lines from this time on may be neither logged nor in the copy, until the next
    /// [`UnfinishedRecords::store`]. Logging them may have to wait for a long time.
    pub fn set_busy_since(&self, wall_nanos: u64) {
        if let Some(unfinished) = self.in_arena() {
            unfinished.set_busy_since(wall_nanos);
        }
    }

    /// Removes the copy. Call this before logging any record.
    #[inline]
    pub fn clear(&self) {
        if self.is_stored.replace(false)
            && let Some(unfinished) = self.in_arena()
        {
            unfinished.clear();
        }
    }

    /// Notes that all records are logged.
    pub fn end(self) {
        if let Some(unfinished) = self.in_arena() {
            unfinished.end_input();
        }
    }

    fn in_arena(&self) -> Option<Unfinished<'l>> {
        let process = self.writer.core.fork_chain().process()?;
        Some(process.registry().arena().current().unfinished())
    }
}
