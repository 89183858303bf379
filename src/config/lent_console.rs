//! The setting that names a console which a binding has borrowed.

/// A console whose lines a binding writes to a stream of its own language.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LentConsole {
    /// `NAME` in `destination.NAME`, or `main`. It has no effect unless that is a standard stream.
    pub destination: String,
    /// Whether the binding's stream leads to that same standard stream. Only then can
    /// `direct_writes=false` leave the lines to the background threads.
    pub is_standard: bool,
}
