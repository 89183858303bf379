//! The input of the encoders that write a record as a document: a record with typed attributes.

use crate::record::Severity;
use crate::record::value::Fields;

/// A record from a ring or from a stored batch.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(not(feature = "http"), expect(unreachable_pub, reason = "HTTP outputs export it"))]
pub struct Entry<'a> {
    /// The event time, in nanoseconds since 1970.
    pub(crate) nanos: u64,
    /// The name of the severity. Records that logdrive did not produce may have none, or use other
    /// names.
    pub severity: Option<&'a [u8]>,
    pub text: &'a [u8],
    /// The record's attributes. The logger name and the trace and span IDs are among them, and are
    /// recognized by their attribute names.
    pub fields: Fields<'a>,
    /// The attributes of the process or source.
    pub resource: Fields<'a>,
}

/// Returns OpenTelemetry's number for the name of a severity.
pub(crate) fn severity_number(name: &[u8]) -> Option<u8> {
    str::from_utf8(name).ok()?.parse().ok().map(Severity::otel_number)
}
