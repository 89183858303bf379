//! The outcome of routing a log call. `call_filter` produces it, and the writers consume it.

use crate::primitives::ids::StreamId;
use crate::record::Severity;

/// The severity and stream of a call that has passed the level directives and the rate limit.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    pub(super) severity: Severity,
    pub(super) stream: StreamId,
}

impl Route {
    /// Recreates a `Route` that a language binding has passed through its host language as two
    /// integers. `stream` must be the result of [`Route::stream_bits`]. The level and the rate
    /// limit were checked when the original was created, and are not checked again.
    pub fn from_parts(severity: Severity, stream: u16) -> Self {
        Self { severity, stream: StreamId(stream) }
    }

    /// Returns the stream ID as an integer, which [`Route::from_parts`] accepts. Flags in its high
    /// bits mark a record that is below the client's level. Such a record goes only to destinations
    /// that have a lower level of their own, or only to the flight recorder.
    pub fn stream_bits(self) -> u16 {
        self.stream.0
    }

    /// Returns the route that leads this call only to the flight recorder.
    #[must_use]
    pub fn recorded(self) -> Self {
        Self { stream: StreamId(self.stream.0 | StreamId::RECORDED), ..self }
    }
}
