//! Opens the log files of a pipeline on the application's thread, which may drop its privileges or
//! fork at any time afterwards. The writer takes them over.
//!
//! A file that exists is opened at once. A missing one is created by the first log call, because a
//! destination without records should not leave a file. Only root creates all of them at once,
//! since it may no longer be able to by then.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::config::Settings;
use crate::outputs::local::{LocalTarget, OpenLock, OpenLog, Output, ReservedLog};
use crate::pipeline::shared::context::DestinationContext;
use crate::pipeline::shared::local_output::file_options;
use crate::record::Severity;
use crate::record::directives::DirectivesExt;
use crate::sys::fs::file;
use crate::sys::signal::signals;

pub(super) struct LogFiles {
    missing: Vec<Missing>,
    has_record: AtomicBool,
}

/// A file that does not exist, and whose destination gets every record.
struct Missing {
    mode: Option<u32>,
    output: Arc<Output>,
}

/// The log files that root has opened for a pipeline that starts later. If the process has dropped
/// its privileges by then, the pipeline still gets them.
#[derive(Default)]
pub(crate) struct HeldLogFiles {
    _logs: Vec<ReservedLog>,
}

impl HeldLogFiles {
    pub(crate) fn open(client: &Settings) -> Self {
        let destinations = client.destinations.iter().map(Arc::as_ref).chain([client]);
        Self { _logs: destinations.filter_map(open_as_root).map(OpenLog::into_reserved).collect() }
    }
}

/// Applies `rotate.on_open`, before the pipeline opens the files. Returns the locks to hold while
/// the client is open. A failure becomes one of the warnings in `client`.
pub(crate) fn rotate_on_open(client: &mut Settings) -> Vec<OpenLock> {
    let mut locks = Vec::new();
    if !client.client.behaviour.may_rotate_on_open {
        return locks;
    }

    let mut warnings = Vec::new();
    let additional = client.destinations.iter().skip(1).map(Arc::as_ref);
    for settings in additional.chain([&*client]).filter(|it| it.local.rotate_on_open) {
        let Some(LocalTarget::File(path)) = &settings.local.place else { continue };
        let _held_back = signals::block_file_size_signal();
        match OpenLock::take(path, file_options(settings)) {
            Ok(lock) => locks.extend(lock),
            Err(error) => warnings.push(format!("rotate.on_open: {error}; appending to the file")),
        }
    }

    client.client.config_warnings.append(&mut warnings);
    locks
}

/// Opens or creates the file of a destination. Returns `None` for any user but root.
fn open_as_root(settings: &Settings) -> Option<OpenLog> {
    let place = settings.local.place.as_ref()?;
    if file::effective_user() != 0 {
        return None;
    }
    place.create_log(settings.local.mode())
}

impl LogFiles {
    /// Opens the files that exist. Commands leave that to the writer.
    pub(super) fn open(client: &Settings, destinations: &[DestinationContext]) -> Self {
        let default = client.client.directives.default_level().unwrap_or(Severity::Trace);
        let level = |it: &Settings| it.role.as_ref().and_then(|role| role.level).unwrap_or(default);
        let lowest = destinations.iter().map(|it| level(&it.settings)).min();

        let mut missing = Vec::new();
        let is_wanted = client.client.behaviour.opens_log_files_at_start;
        let destinations = if is_wanted { destinations } else { &[] };
        for DestinationContext { settings, mailbox, .. } in destinations {
            let Some(local) = mailbox.local_output() else { continue };
            let place = local.output.place();
            let mode = settings.local.mode();
            match place.open_log().or_else(|| open_as_root(settings)) {
                Some(log) => local.output.put_log_file(log),
                None if Some(level(settings)) == lowest => {
                    missing.push(Missing { mode, output: local.output.clone() });
                }
                None => {}
            }
        }
        Self { missing, has_record: AtomicBool::new(false) }
    }

    /// Creates the missing files, on the first call.
    pub(super) fn on_record(&self) {
        // Relaxed: only elects one thread.
        if self.has_record.swap(true, Ordering::Relaxed) {
            return;
        }
        for Missing { mode, output } in &self.missing {
            // The first write reports a failure.
            if let Some(log) = output.place().create_log(*mode) {
                output.put_log_file(log);
            }
        }
    }
}
