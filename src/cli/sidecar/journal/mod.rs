//! The systemd journal, read through `journalctl`, which knows all its formats and locations.

mod checkpoint;
mod config;
mod export;
mod reader;

pub(crate) use checkpoint::Checkpoint;
pub(crate) use config::Journal;
pub(crate) use reader::JournalSource;
