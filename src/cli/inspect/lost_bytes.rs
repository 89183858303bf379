//! The unread bytes that a sidecar's report of lost files states.

use logdrive::internals::cli::batch::RecordView;

/// The header that follows the total of lost records in such a report. Its value is the total of
/// the unread bytes as text, from which the number of records was estimated.
pub(crate) const HEADER_NAME: &str = "logdrive.lost_bytes";

/// Returns the total, if `record` is such a report.
pub(crate) fn total(record: &RecordView<'_>) -> Option<u64> {
    let (_, value) = record.headers().find(|it| it.0 == HEADER_NAME.as_bytes())?;
    str::from_utf8(value?).ok()?.parse().ok()
}
