//! What a client's options ask of the code that builds a record.

use crate::config::{Console, Settings, Template};
use crate::outputs::local::line::{Layout, allows_colour};
use crate::record::alias::FullNames;
use crate::record::redact::Names;

/// The options that decide what a record contains. They are fixed when the client is opened.
pub struct RecordOptions {
    /// Whether the output keeps the types of attributes.
    pub sends_types: bool,
    /// Whether a record needs the IDs of its trace and span, even beside a formatter's line.
    pub sends_trace_ids: bool,
    /// Whether an output may move a record's own attributes into one string field, and so must be
    /// able to tell them from those that the sidecar has added.
    pub may_flatten: bool,
    /// Whether an output gives each of a sidecar's files a `service.instance.id`, and so must be
    /// able to tell its attribute `file` from an application's.
    pub separates_files: bool,
    /// How an adapter or a sidecar's source passes a logger, host or service.
    pub full_names: FullNames,
    /// Whether a record carries the format string of its log call, as the attribute `template`.
    pub sends_templates: bool,
    /// Whether an output wants the source location of every statement.
    pub(super) sends_location: bool,
    /// Whether every record gets the thread's ID and name (the option `record.thread`).
    pub(super) sends_thread: bool,
    /// Whether a `layout` shows the source location, so that an adapter's records need it.
    pub shows_location: bool,
    /// Whether a `layout` shows the thread, so that an adapter's records need its name.
    pub shows_thread: bool,
    /// Whether a destination writes the line of a framework's formatter as it is. Such a record
    /// then needs the attributes of `push_line`.
    pub writes_lines: bool,
    /// Whether all destinations do, so that nothing else of such a record is shown.
    pub writes_only_lines: bool,
    /// Whether all destinations are terminals that show the colours of such a line.
    pub shows_colour: bool,
    /// Whether the binding writes the lines of the console.
    pub has_lent_console: bool,
    /// Whether the main destination is standard output or standard error.
    pub is_console: bool,
    /// Whether the URL is `memory://`, which replaces every destination.
    pub is_in_memory: bool,
    /// Whether a call that yields no record may be reported (the option `warnings`).
    pub warns: bool,
    /// Whether a followed record gets the extras that its line lacks (the option `follow.fields`).
    pub follows_fields: bool,
    /// Whether some destination takes a JSON message as its document (the option `passthrough`).
    pub passes_json_through: bool,
    /// What the user has asked for with `redact` and `redact.detect`. Adapters hide it before a
    /// formatter runs. The default is left to the batcher, because it is only for servers.
    pub redacted: Option<Names>,
    /// What any destination hides, also by default.
    pub sensitive: Option<Names>,
}

impl RecordOptions {
    pub(super) fn new(settings: &Settings) -> Self {
        let is_terminal = |it: &Settings| it.writes_adapter_lines() && it.shows_on_terminal();
        Self {
            shows_colour: settings.all_destinations().all(is_terminal) && allows_colour(),
            sends_types: settings.sends_types(),
            sends_trace_ids: settings.sends_types()
                || settings.all_destinations().any(Settings::takes_trace_ids),
            may_flatten: settings.all_destinations().any(|it| it.target.scheme.may_flatten()),
            separates_files: settings.all_destinations().any(Settings::numbers_workers),
            full_names: settings.full_names(),
            sends_templates: settings.batch.template != Template::None,
            sends_location: settings.sends_location(),
            sends_thread: settings.ring.record_thread,
            shows_location: settings.has_layout(Layout::shows_location),
            shows_thread: settings.has_layout(Layout::shows_thread),
            has_lent_console: settings.has_lent_console(),
            is_console: settings.local.stream.is_some(),
            is_in_memory: settings.client.is_in_memory,
            warns: settings.client.warnings,
            follows_fields: settings.client.follow_fields,
            passes_json_through: settings.all_destinations().any(|it| it.batch.passthrough),
            writes_lines: settings.all_destinations().any(Settings::writes_adapter_lines),
            writes_only_lines: settings.all_destinations().all(Settings::writes_adapter_lines)
                && settings.batch.console == Console::None,
            redacted: settings.batch.redacted_on_request(),
            sensitive: settings.batch.redacted(),
        }
    }
}
