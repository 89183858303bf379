//! The systemd journal, read through `journalctl`, which knows all its formats and locations.
//!
//! If the entry at the saved cursor has been deleted, the gap counts as one `unreadable` record.
//! Other entries that journald rate-limits or deletes unread cannot be counted. A crash can repeat
//! parts of a split message.

mod checkpoint;
mod config;
mod export;
mod reader;

pub(crate) use checkpoint::Checkpoint;
pub(crate) use config::Journal;
pub(crate) use reader::JournalSource;
