//! A container for passwords and tokens.

use std::fmt;

use zeroize::Zeroizing;

/// A password or token. It does not implement `Display`, its `Debug` output hides the contents, and
/// its memory is zeroed on drop.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Zeroizing<Vec<u8>>);

impl Secret {
    pub fn new(bytes: Zeroizing<Vec<u8>>) -> Self {
        Self(bytes)
    }

    pub(crate) fn copy_of(bytes: &[u8]) -> Self {
        Self(Zeroizing::new(bytes.to_vec()))
    }

    /// Returns the bytes, which must never be logged or stored.
    pub fn expose(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// Concatenates secrets in one allocation, because a reallocation would leave copies behind.
pub(in crate::outputs) fn joined(pieces: &[&[u8]]) -> Zeroizing<Vec<u8>> {
    let bytes = pieces.iter().map(|piece| piece.len()).sum();
    let mut message = Zeroizing::new(Vec::with_capacity(bytes));
    for piece in pieces {
        message.extend_from_slice(piece);
    }
    message
}
