//! The outcome of routing a log call. `router` produces it, and the writers consume it.

use crate::primitives::ids::StreamId;
use crate::record::Severity;

/// The severity and stream of a call that has passed the level directives and the rate limit.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    pub(super) severity: Severity,
    pub(super) stream: StreamId,
}

impl Route {
    /// Rebuilds a route that a language binding has passed through its host language.
    pub fn from_parts(severity: Severity, stream: u16) -> Self {
        Self { severity, stream: StreamId(stream) }
    }

    /// Returns the stream ID for [`Route::from_parts`]. Its high bits are flags that mark a record
    /// meant only for a more verbose destination or for the flight recorder.
    pub fn stream_bits(self) -> u16 {
        self.stream.0
    }
}
