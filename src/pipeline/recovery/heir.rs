//! Finds a process's *heir*: a running ancestor that will adopt its slot.
//!
//! A process with an heir neither waits for a failing server when it ends, nor warns of its
//! backlog. It names the heir in its slot, whose exit then does both.

use crate::config::Settings;
use crate::storage::slots::SlotDirs;
use crate::sys::memory::shared_flag::SharedFlag;
use crate::sys::process;

/// A fork server or a shell may stand between a worker and the process that has started it.
const GENERATIONS_MAX: usize = 3;

/// A process that has opened a client without a slot. Only its forked children know of that client.
pub(crate) struct LazyOpener {
    token: String,
    is_closing: SharedFlag,
}

impl LazyOpener {
    /// Describes this process.
    pub(crate) fn new() -> Option<Self> {
        Some(Self { token: process::token(), is_closing: SharedFlag::new()? })
    }

    /// Tells the children that the opener may not look for their slots again.
    pub(crate) fn begin_close(&self) {
        self.is_closing.set();
    }
}

/// Returns the token of the heir for the destination with these `settings`.
pub(in crate::pipeline) fn find(
    settings: &Settings,
    opener: Option<&LazyOpener>,
) -> Option<String> {
    // Only the process itself can put its lines in order with its other output.
    if settings.local.place.is_some() || settings.client.is_command {
        return None;
    }

    let opener = opener.filter(|opener| !opener.is_closing.is_set());
    let inventory = SlotDirs::of(settings).scan_quota();
    process::ancestors().take(GENERATIONS_MAX).find(|token| {
        opener.is_some_and(|opener| opener.token == *token) || inventory.has_client_of(token)
    })
}

/// Returns whether this process is the heir of a slot that is not delivered yet.
pub(super) fn has_inherited(settings: &Settings) -> bool {
    SlotDirs::of(settings).scan_quota().has_slot_left_to(&process::token())
}
