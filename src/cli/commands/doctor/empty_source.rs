//! A source without records. Adding it makes a client start its threads and connect before anything
//! is logged.

use logdrive::internals::cli::accounting::SourcePosition;
use logdrive::internals::cli::source::{Limits, RecordSource, Slice};

/// A source that never yields a record.
pub(super) struct EmptySource;

impl RecordSource for EmptySource {
    fn drain(&mut self, _slice: &mut Slice, _limits: Limits) -> bool {
        false
    }

    fn seal(&mut self, _slice: &mut Slice) {}

    fn release(&mut self, _positions: &[SourcePosition], _next_record: u64) {}
}
