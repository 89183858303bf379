//! The warnings of a relay. They are a client's, without those about rings, and its caller polls.

use std::sync::Arc;

use crate::config::Settings;
use crate::pipeline::recovery::survey;
use crate::pipeline::shared::context::DestinationContext;
use crate::pipeline::shared::warnings::Warnings;
use crate::primitives::event::Callback;
use crate::primitives::warning::{Warning, WarningKind, WarningSink};
use crate::stats::monitor::Check;
use crate::stats::{Health, Notice};
use crate::storage::slots::{Scan, volume};

/// Changes a relay's `settings`, so that it queues its warnings for [`take`].
pub(crate) fn enable(settings: &mut Settings) {
    settings.client.warnings = true;
    settings.client.warning_sink = WarningSink::Polled(Callback::new(|()| {}));
    // Whoever has built the configuration reports these.
    settings.client.config_warnings.clear();
}

/// Returns the queue, which begins with what is wrong with the directory and the backlogs in it.
pub(super) fn start(shared: &DestinationContext) -> Arc<Warnings> {
    let settings = &shared.settings;
    let warnings = Warnings::new(settings, shared.counters.clone());

    let scan = Scan::default();
    warnings.extend(survey::new_warnings(settings, &[], &scan));
    warnings.extend(survey::new_warnings_of_other_users(settings, &scan));

    let dir = settings.spool.dir.as_deref();
    if let Some(text) = dir.and_then(|dir| volume::describe_missing("the directory ", dir)) {
        warnings.add(WarningKind::CrashSafety, text);
    }
    warnings
}

/// Removes and returns the warnings that are due.
pub(super) fn take(
    warnings: &Arc<Warnings>,
    shared: &DestinationContext,
    mut health: Health,
) -> Vec<Warning> {
    // The sender prints this itself, so that even the shortest run has it.
    health.notices.remove(&Notice::NoWatermarks);

    warnings.extend(shared.mailbox.take_warnings());
    warnings.check(shared, &health, Check::Periodic);
    warnings.take()
}
