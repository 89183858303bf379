//! What the check of one server has found, in any protocol.

/// What `doctor` learned from a server that passed its check, or whose check was inconclusive.
#[derive(Default)]
pub(super) struct Verdict {
    /// Set if the check was inconclusive, so that only sending a real record can show whether
    /// delivery works. The text gives the reason.
    pub doubt: Option<String>,
    pub note: Option<String>,
    /// The hosts and ports of the brokers that the server advertises.
    pub brokers: Vec<(String, u16)>,
}
