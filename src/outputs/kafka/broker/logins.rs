//! Who may write to a receiver, and who may read from it.

use std::sync::Arc;

use crate::outputs::sasl::Users;

/// What one client may do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rights {
    pub may_write: bool,
    pub may_read: bool,
}

impl Rights {
    pub(super) fn includes(self, other: Self) -> bool {
        (self.may_write || !other.may_write) && (self.may_read || !other.may_read)
    }
}

/// The users of a receiver. By default, anyone may write and nobody may read.
#[derive(Clone, Debug, Default)]
pub(crate) struct Logins {
    /// If set, only these users may write.
    pub writers: Option<Arc<Users>>,
    /// The names of those `writers` who may also read.
    pub reading_writers: Vec<String>,
    /// Further users, who may read.
    pub readers: Option<Arc<Users>>,
    /// Whether everyone who may write may read.
    pub may_writers_read: bool,
}

impl Logins {
    pub(super) fn has_users(&self) -> bool {
        self.writers.is_some() || self.readers.is_some()
    }

    /// Returns the rights of a client that has not authenticated.
    pub(super) fn anonymous(&self) -> Rights {
        let may_write = self.writers.is_none();
        Rights { may_write, may_read: may_write && self.may_writers_read }
    }

    /// Returns the rights that a SASL PLAIN `message` gives, which are none if it is wrong.
    pub(super) fn check_plain(&self, message: &[u8]) -> Rights {
        let is_writer = self.writers.as_ref().is_some_and(|users| users.check_plain(message));
        let is_reader = self.readers.as_ref().is_some_and(|users| users.check_plain(message));

        let name = message.split(|byte| *byte == 0).nth(1);
        let is_named = self.reading_writers.iter().any(|it| Some(it.as_bytes()) == name);
        Rights {
            may_write: is_writer || (is_reader && self.writers.is_none()),
            may_read: is_reader || (is_writer && (is_named || self.may_writers_read)),
        }
    }
}
