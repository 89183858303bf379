//! Finds out whether the subscriber passes on the events that a temporary level enables.
//!
//! It asks the subscriber about an event that is never sent. A global filter refuses it, and a
//! filter of the layer keeps the question from the layer.

use std::cell::Cell;

use tracing_core::callsite::DefaultCallsite;
use tracing_core::field::FieldSet;
use tracing_core::metadata::Kind;
use tracing_core::subscriber::NoSubscriber;
use tracing_core::{Level, LevelFilter, Metadata, dispatcher, identify_callsite};

use crate::client::facade::tracing::severity;
use crate::client::lifecycle::exit;
use crate::client::logger::frameworks::{Framework, Reach};
use crate::client::logger::level_control::LevelControl;
use crate::primitives::own_thread;
use crate::record::directives::{Directives, DirectivesExt, Threshold};

const NAME: &str = "logdrive probe";
/// The target that stands for all that no rule names.
pub(super) const ANY_TARGET: &str = "any";

static CALLSITE: DefaultCallsite = DefaultCallsite::new(&METADATA);
static METADATA: Metadata<'static> = metadata(ANY_TARGET, Level::TRACE);

thread_local! {
    static HAS_REACHED_LAYER: Cell<bool> = const { Cell::new(false) };
}

/// The subscriber, as a framework that follows temporary levels.
#[derive(Debug)]
pub(super) struct Probe {
    recorder: Threshold,
    /// Whether the client's level is above the recorder's, so that the application chooses which
    /// targets are recorded.
    is_split: bool,
}

impl Probe {
    pub(super) fn new(levels: LevelControl<'_>) -> Self {
        let recorder = levels.recorder_threshold();
        Self { recorder, is_split: levels.recorded_behind(recorder) == Threshold::OFF }
    }

    fn reach_of_recorder(&self) -> Reach {
        let Some(level) = lowest_level(self.recorder) else { return Reach::Complete };
        // The maximum is OFF until there is a subscriber, and an exit must not call that.
        let may_ask = own_thread::is_ours()
            && !exit::has_begun()
            && LevelFilter::current() != LevelFilter::OFF;
        if !may_ask {
            return Reach::Complete;
        }
        if self.is_split && level <= LevelFilter::current() {
            return Reach::Complete;
        }

        let target = application_target();
        let is_known = level > LevelFilter::current() || passes(&target, Level::ERROR);
        if is_known && !passes(&target, level) { hidden(level) } else { Reach::Complete }
    }
}

impl Framework for Probe {
    fn follow(&self, directives: &Directives) -> Reach {
        if directives.is_empty() {
            return self.reach_of_recorder();
        }

        // The question leaves a verdict behind, which could hide the thread's next event.
        if !own_thread::is_ours() {
            return Reach::Pending;
        }

        for (target, threshold) in directives.rules() {
            if let Some(level) = lowest_level(threshold)
                && !passes(target, level)
            {
                return hidden(level);
            }
        }

        match directives.default_threshold().and_then(lowest_level) {
            Some(level) if !passes_for_application(level) => hidden(level),
            Some(_) | None => Reach::Complete,
        }
    }
}

fn hidden(level: Level) -> Reach {
    Reach::Hidden(format!(
        "a tracing filter discards {level} events before logdrive's layer; put it on the other \
         layers with with_filter, and on logdrive's with Layer::with_levels"
    ))
}

/// Returns the likely name of the application's crate, which is that of the program.
fn application_target() -> String {
    let program = std::env::current_exe().unwrap_or_default();
    program.file_stem().unwrap_or_default().to_string_lossy().replace('-', "_")
}

fn passes_for_application(level: Level) -> bool {
    let target = application_target();
    if passes(&target, level) {
        return true;
    }
    // A filter that names only other targets does not stand in the way of less output.
    level <= Level::INFO && level <= LevelFilter::current() && !passes(&target, Level::ERROR)
}

/// Notes that the layer was asked about `metadata`.
#[inline]
pub(super) fn on_question(metadata: &Metadata<'_>) {
    if metadata.callsite() == identify_callsite!(&CALLSITE) {
        HAS_REACHED_LAYER.set(true);
    }
}

pub(super) const fn metadata(target: &str, level: Level) -> Metadata<'_> {
    let fields = FieldSet::new(&[], identify_callsite!(&CALLSITE));
    Metadata::new(NAME, target, level, None, None, None, fields, Kind::EVENT)
}

pub(super) fn lowest_level(threshold: Threshold) -> Option<Level> {
    let levels = [Level::TRACE, Level::DEBUG, Level::INFO, Level::WARN, Level::ERROR];
    levels.into_iter().find(|level| threshold.allows(severity(*level)))
}

fn passes(target: &str, level: Level) -> bool {
    if level > LevelFilter::current() {
        return false;
    }

    dispatcher::get_default(|subscriber| {
        HAS_REACHED_LAYER.set(false);
        // A subscriber that is not the global one cannot be asked from this thread.
        if subscriber.is::<NoSubscriber>() {
            return true;
        }
        subscriber.enabled(&metadata(target, level)) && HAS_REACHED_LAYER.get()
    })
}
