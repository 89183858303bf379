//! The headers of a refusal report: a record that says how many log calls were refused.
//!
//! Refused records have no numbers. The report has a `logdrive.loss` header with an empty range, so
//! that consumers that predate it skip it like any loss report and count no record as lost.

use std::fmt;

use crate::primitives::ids::InstanceId;
use crate::primitives::loss::{Cause, HEADER_BYTES, Loss};

/// The name of the header of a record that reports refused log calls. Its value is a [`Refused`] as
/// text.
pub const HEADER_NAME: &str = "logdrive.refused";
/// The cause in the `logdrive.loss` header of a record that reports refused log calls. Its code
/// belongs to no real cause of loss.
const CAUSE: Cause = Cause::Unknown(17);
const REASON_BYTES_MAX: usize = 64;

/// How many log calls an instance has refused for one reason. The total is cumulative, so a
/// duplicate report of it is harmless, and a later report makes up for a lost one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused {
    /// The instance whose log calls were refused.
    pub instance: InstanceId,
    /// The name of the reason.
    pub reason: String,
    /// The number of its calls that were refused for this reason so far.
    pub total: u64,
}

impl Refused {
    /// Parses a `logdrive.refused` header value: `INSTANCE REASON TOTAL`. Unknown reasons and extra
    /// fields at the end are accepted, since later versions may add them.
    pub fn parse(value: &[u8]) -> Option<Self> {
        let mut fields = str::from_utf8(value).ok()?.split(' ');
        let instance = InstanceId::parse(fields.next()?)?;
        let reason = fields.next()?;
        let is_name = (1..=REASON_BYTES_MAX).contains(&reason.len())
            && reason.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        let total = fields.next()?.parse().ok()?;
        is_name.then(|| Self { instance, reason: reason.to_owned(), total })
    }
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.instance, self.reason, self.total)
    }
}

/// Returns the `logdrive.loss` header value for a record in which `reporter` reports refused log
/// calls. Its range is empty, so older consumers skip the record and count nothing as lost.
pub(crate) fn loss_header(reporter: InstanceId) -> [u8; HEADER_BYTES] {
    Loss { instance: reporter, records: 0..0, cause: CAUSE }.to_header()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_has_these_headers() {
        let instance = InstanceId([1; 16]);
        let refused = Refused { instance, reason: "ring_full".to_owned(), total: 42 };
        let value = "01010101010101010101010101010101 ring_full 42";
        assert_eq!(refused.to_string(), value);
        assert_eq!(Refused::parse(format!("{value} more").as_bytes()), Some(refused));
        assert_eq!(loss_header(instance)[..], [&[0; 19][..], &[17], &[1; 16]].concat());
        for (good, bad) in [("42", "-1"), (" 42", ""), ("ring_full", "\x1b[2J"), ("01", "")] {
            assert_eq!(Refused::parse(value.replacen(good, bad, 1).as_bytes()), None, "{bad}");
        }
    }
}
