//! The header in which a loss report states how many records an instance has lost in total.

use std::fmt;

use crate::primitives::ids::InstanceId;
use crate::primitives::loss::Cause;

/// The name of the header. Its value is a [`LostTotal`] as text.
pub const HEADER_NAME: &str = "logdrive.lost";

/// How many records an instance has lost for one cause. The total is cumulative, so a duplicate
/// report of it is harmless, and a later report makes up for a lost one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LostTotal {
    /// The instance that has lost the records.
    pub instance: InstanceId,
    /// Why they were lost.
    pub cause: Cause,
    /// The number of its records that were lost for this cause so far.
    pub total: u64,
    /// The lost records that no report lists by number are below this number. It is 0 if the
    /// reports list all of them.
    pub end: u64,
}

impl LostTotal {
    /// Parses `INSTANCE CAUSE TOTAL END`. Extra fields at the end are accepted, since later
    /// versions may add them.
    pub(crate) fn parse(value: &[u8]) -> Option<Self> {
        let mut fields = str::from_utf8(value).ok()?.split(' ');
        let instance = InstanceId::parse(fields.next()?)?;
        let cause = Cause::from_name(fields.next()?)?;
        let total = fields.next()?.parse().ok()?;
        let end = fields.next()?.parse().ok()?;
        Some(Self { instance, cause, total, end })
    }
}

impl fmt::Display for LostTotal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {} {}", self.instance, self.cause.name(), self.total, self.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::loss::DropReason;

    #[test]
    fn golden_text() {
        let cause = Cause::Dropped(DropReason::InDoubt);
        let lost = LostTotal { instance: InstanceId([0xab; 16]), cause, total: 70, end: 900 };
        let text = format!("{} in_doubt 70 900", "ab".repeat(16));
        assert_eq!(lost.to_string(), text);
        assert_eq!(LostTotal::parse(format!("{text} later").as_bytes()), Some(lost));
        assert_eq!(LostTotal::parse(text.replace(" 900", "").as_bytes()), None);
    }
}
