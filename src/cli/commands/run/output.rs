//! Passes the parser's records to the client, under the rules for their levels and loggers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use logdrive::config::Directives;
use logdrive::internals::cli::client::{AdapterApi, Call, Framework, Reach, Route};
use logdrive::internals::cli::record::names::EXIT_ATTRIBUTE;
use logdrive::internals::cli::record::{DirectivesExt, FieldsBuf, Structured, Tag, Value, json};
use logdrive::{Client, Severity};
use memchr::memmem;

/// The field by which `logdrive sites` lists a record.
const LOGGER_FIELD: &str = "logger";

/// The program's own filter, as far as its lines show it. A temporary level cannot lower that.
#[derive(Default)]
struct ProgramLevel {
    /// Whether it has printed a line below INFO.
    is_verbose: AtomicBool,
}

impl Framework for ProgramLevel {
    fn follow(&self, directives: &Directives) -> Reach {
        // Relaxed: the flag guards no other data.
        let is_verbose = self.is_verbose.load(Ordering::Relaxed);
        if is_verbose || directives.lowest().is_none_or(|it| it.number() >= Severity::Info as u8) {
            return Reach::Complete;
        }

        let reason = "the program has printed nothing below INFO, and `logdrive run` can only \
                      filter its lines; lower the level in the program itself";
        Reach::Hidden(reason.to_owned())
    }
}

pub(super) struct Output<'a> {
    client: &'a Client,
    program_level: Arc<ProgramLevel>,
}

impl<'a> Output<'a> {
    pub(super) fn new(client: &'a Client) -> Self {
        Self { client, program_level: Arc::default() }
    }

    /// Lets `logdrive level` say so if the program does not print what a level asks for.
    pub(super) fn report_program_level(&self) {
        let framework: Arc<dyn Framework> = self.program_level.clone();
        AdapterApi::of(self.client).levels().add_framework(&framework);
    }

    /// Sends a record of the program's lines.
    #[inline(always)]
    pub(super) fn send_printed(&self, severity: Severity, body: Structured<'_>) {
        let adapter = AdapterApi::of(self.client);
        if severity < Severity::Info || may_be_object(body.text) || adapter.needs_origin(severity) {
            self.send_unusual(severity, &body);
        } else if let Some(route) = adapter.route(severity, Call::default()) {
            let _counted_and_reported = adapter.write_message(route, None, body, Tag::default());
        }
    }

    // Out of line, so that the usual record is not copied for it.
    #[inline(never)]
    fn send_unusual(&self, severity: Severity, body: &Structured<'_>) {
        if severity < Severity::Info {
            // Relaxed: see `follow`.
            self.program_level.is_verbose.store(true, Ordering::Relaxed);
        }
        without_outcome(*body, |body| self.send(severity, body));
    }

    /// By default, this waits for room in the rings during a burst, but not in an outage.
    pub(super) fn send(&self, severity: Severity, body: Structured<'_>) {
        if !self.client.is_enabled(severity) {
            return;
        }

        let adapter = AdapterApi::of(self.client);
        if let Some(route) = adapter.route(severity, call_of(body)) {
            let _counted_and_reported = adapter.write_message(route, None, body, Tag::default());
        }
    }

    /// Calls `keep` with a record that is not complete yet, unless its level rules it out. That
    /// takes nothing from its logger's rate limit.
    pub(super) fn preview(
        &self,
        severity: Severity,
        body: Structured<'_>,
        keep: impl FnOnce(Route, Structured<'_>),
    ) {
        let adapter = AdapterApi::of(self.client);
        if adapter.levels().is_enabled_for(severity, call_of(body).origin)
            && let Some(route) = adapter.route(severity, Call::default())
        {
            without_outcome(body, |body| keep(route, body));
        }
    }
}

/// Only the logger describes a line. As a call site, its file would bring it under the general
/// `site.rate_max`, which is meant for the program's own client.
fn call_of(body: Structured<'_>) -> Call<'_> {
    let mut call = Call::default();
    if let Some(Value::String(logger)) = body.fields.get(LOGGER_FIELD) {
        call.origin.logger = logger;
    }
    call
}

/// Calls `send` with `body`. If its message is a JSON object, whose members `passthrough` or a
/// store may turn into attributes, the one that would imitate the last record is renamed.
fn without_outcome(body: Structured<'_>, send: impl FnOnce(Structured<'_>)) {
    let renamed = rename_outcome(body.text);
    send(Structured { text: renamed.as_deref().unwrap_or(body.text), ..body });
}

#[inline]
fn may_be_object(text: &[u8]) -> bool {
    matches!(text, [b'{' | ..=b' ', ..])
}

fn rename_outcome(object: &[u8]) -> Option<Vec<u8>> {
    // An escape can spell any letter of the name.
    let has = |part: &str| memmem::find(object, part.as_bytes()).is_some();
    if !object.trim_ascii_start().starts_with(b"{") || !has(EXIT_ATTRIBUTE) && !has("\\u00") {
        return None;
    }

    let mut members = FieldsBuf::unbounded();
    let is_object = members.push_json_members(object.trim_ascii());
    members.fields().get(EXIT_ATTRIBUTE).filter(|_| is_object)?;

    let mut renamed = FieldsBuf::unbounded();
    for (name, value) in members.fields() {
        let prefix: &[u8] = if name == EXIT_ATTRIBUTE.as_bytes() { b"_" } else { b"" };
        renamed.push([prefix, name].concat(), value);
    }

    let mut text = Vec::new();
    json::write_value(&mut text, Value::Map(renamed.fields()), json::Keys::Unchanged);
    Some(text)
}
