//! Lets bindings and adapters read and change a client's levels, and follow `logdrive level`.

use std::sync::Arc;

use crate::client::lifecycle::owner::Owner;
use crate::client::logger::call_filter::CallFilter;
use crate::client::logger::frameworks::Framework;
#[cfg(any(feature = "log", feature = "tracing"))]
use crate::client::logger::level_rules::Recorder;
use crate::client::logger::levels::Thresholds;
#[cfg(feature = "tracing")]
use crate::client::logger::route::Route;
use crate::client::logger::writer::RecordWriter;
use crate::record::Severity;
#[cfg(feature = "tracing")]
use crate::record::directives::DirectivesExt;
use crate::record::directives::{Directives, Origin, Threshold};
use crate::record::site::label::Label;

/// The levels of a logger's client. It is the result of `AdapterApi::levels`.
#[derive(Clone, Copy)]
pub struct LevelControl<'l> {
    pub(super) writer: &'l RecordWriter,
}

impl LevelControl<'_> {
    /// Returns whether a call of this severity from `origin` (logger name, module and source file)
    /// is enabled by the level directives, by a destination with its own level, or by the flight
    /// recorder.
    pub fn is_enabled_for(self, severity: Severity, origin: Origin<'_>) -> bool {
        let levels = &self.writer.core.levels;
        let filter = CallFilter { writer: self.writer };
        levels.floor.min(levels.recorder).allows(severity)
            || filter.directives_enable(severity, origin)
    }

    /// Returns whether any record may include a span with this `severity` from `origin`.
    #[cfg(feature = "tracing")]
    pub(crate) fn keeps_span(self, severity: Severity, origin: Origin<'_>) -> bool {
        self.writer.passes_filter(severity)
            && (self.is_enabled_for(severity, origin)
                || self.writer.core.levels.enables_without_override(severity, origin))
    }

    /// Returns whether the record of a call that takes `route` may include the name and fields of a
    /// span with this `severity` from `origin`.
    #[cfg(feature = "tracing")]
    pub(crate) fn shows_span(self, route: Route, severity: Severity, origin: Origin<'_>) -> bool {
        CallFilter { writer: self.writer }.shows_span(route, severity, origin)
    }

    /// Returns the application's directives, without the override of `logdrive level`.
    pub fn directives(self) -> Directives {
        self.writer.core.levels.directives()
    }

    /// Replaces the client's per-logger level rules, and its default level if `directives` has one.
    /// Returns `false` without any change if the rules are new and the client has already used
    /// 1,024 different sets of rules.
    #[must_use]
    pub fn set_directives(self, directives: &Directives) -> bool {
        self.writer.core.levels.set_directives(directives)
    }

    /// Calls `notify` with the client's level thresholds, once now and again whenever they change.
    /// The callback runs on the thread that made the change.
    pub fn watch(self, notify: Box<dyn Fn(Thresholds) + Send + Sync>) {
        self.writer.core.levels.watch(notify);
    }

    /// Returns the level directives that the `logdrive level` command has set, which are empty if
    /// there are none. Background threads normally track the command's control file. If they are
    /// not running, this reads the file itself, and starts them if it has a change.
    pub fn level_override(self) -> Directives {
        self.writer.core.poll_control();
        self.known_override()
    }

    /// Like [`LevelControl::level_override`], but never starts a thread.
    pub fn read_level_override(self) -> Directives {
        if !self.writer.core.fork_chain().has_threads() {
            self.writer.core.read_control();
        }
        self.known_override()
    }

    fn known_override(self) -> Directives {
        self.writer.core.levels.override_directives()
    }

    /// Returns the lowest severity that the flight recorder keeps.
    #[inline]
    pub fn recorder_threshold(self) -> Threshold {
        self.writer.core.levels.recorder
    }

    /// Returns the lowest severity that the flight recorder wants of the calls that a framework
    /// discards. `own` is the lowest that the application has enabled anywhere in that framework.
    ///
    /// It wants none in its explicit form, in which the client's level splits the framework's
    /// calls.
    #[cfg(any(feature = "log", feature = "tracing"))]
    pub(crate) fn recorded_behind(self, own: Threshold) -> Threshold {
        let levels = &self.writer.core.levels;
        let recorder = Recorder { level: levels.recorder, client_level: levels.own_default() };
        if recorder.is_explicit(|| own <= levels.recorder) {
            return Threshold::OFF;
        }
        levels.recorder
    }

    /// Makes `framework` follow `logdrive level` for as long as it exists. Its runtime must call
    /// [`LevelControl::level_override`] periodically.
    pub fn add_polled_framework(self, framework: &Arc<dyn Framework>) {
        self.writer.core.levels.level_filter.mark_framework();
        self.writer.core.frameworks.add(framework, &self.known_override());
    }

    /// Makes `framework` follow `logdrive level` for as long as it exists. This starts a thread if
    /// the client has none.
    pub fn add_framework(self, framework: &Arc<dyn Framework>) {
        self.add_polled_framework(framework);
        self.writer.core.fork_chain().start_control_watch();
    }

    /// Notes that a framework has a logger or call site with this `origin`. `logdrive level`
    /// reports the rules that match none.
    pub fn note_origin(self, origin: Origin<'_>) {
        self.writer.core.note_label(&Label::of_origin(origin));
    }

    /// For the C library: makes `logdrive level` lower this entry of the level table together with
    /// the client's level filter.
    pub fn link_filter(self, table_index: u16) {
        self.writer.core.levels.level_filter.link(table_index);
    }

    /// Returns the rules and the default level of the `logdrive level` override, if there is one.
    /// This does not allocate.
    #[cfg(any(feature = "log", feature = "tracing"))]
    pub(crate) fn override_parts(&self) -> Option<(&Directives, Option<Threshold>)> {
        self.writer.core.levels.override_parts()
    }

    /// Returns whether the `logdrive level` command has enabled `severity` for `origin`.
    pub fn override_enables(self, severity: Severity, origin: Origin<'_>) -> bool {
        self.writer.core.levels.override_enables(severity, origin)
    }

    /// Returns the lowest severity that a temporary level or the flight recorder wants.
    #[cfg(feature = "tracing")]
    pub(crate) fn lowest_hidden(self, own: Threshold) -> Threshold {
        let recorder = self.recorded_behind(own);
        let Some((rules, default)) = self.override_parts() else { return recorder };
        [rules.lowest(), default].into_iter().flatten().fold(recorder, Threshold::min)
    }

    /// Starts the background threads, which otherwise start with the first record. They are needed
    /// to notice changes that the `logdrive level` command makes.
    pub fn start_threads(self) {
        self.writer.core.start_threads();
    }
}
