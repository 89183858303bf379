//! A source's filter on severity and message prefix.

use logdrive::Severity;

/// The `severity_min` and `leave_out` settings of a source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Filter {
    /// The lowest severity that is kept.
    pub severity_min: Severity,
    /// Records whose text starts with one of these prefixes are dropped.
    pub leave_out: Vec<String>,
}

impl Default for Filter {
    fn default() -> Self {
        Self { severity_min: Severity::Trace, leave_out: Vec::new() }
    }
}

impl Filter {
    /// Returns whether a record passes the filter.
    pub(crate) fn accepts(&self, severity: Severity, text: &[u8]) -> bool {
        let is_unwanted = |beginning: &String| text.starts_with(beginning.as_bytes());
        severity >= self.severity_min && !self.leave_out.iter().any(is_unwanted)
    }
}
