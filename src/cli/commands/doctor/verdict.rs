//! What the check of one server has found, in any protocol.

/// The result of a request that did not fail.
#[derive(Default)]
pub(super) struct Verdict {
    /// Why only a real record can show whether delivery works.
    pub doubt: Option<String>,
    pub note: Option<String>,
    /// The hosts and ports of the brokers that the server advertises.
    pub brokers: Vec<(String, u16)>,
}
