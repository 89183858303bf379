//! Applies the control file to a client. Commands such as `logdrive level` write requests to that
//! file, to change the settings of running processes. The main destination's batcher polls it once
//! a second.
//!
//! Three cases have no batcher to do that:
//!
//! * A forked child may inherit a raised level. A temporary level never disables the inline level
//!   check, so a call that it discards starts the threads that revert it.
//! * A process that has not logged keeps its level checks in a page that its forked children share.
//!   `logdrive level` lowers them there, and the first call that then passes reads the file.
//! * Behind a framework's filter, no call would pass, so a separate thread polls. That thread also
//!   makes the calls that take a framework's locks.
//!
//! Each process logs a change and its revert at WARN. A damaged control file changes nothing, and
//! causes a warning.

use std::fmt::Write as _;
use std::panic::RefUnwindSafe;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::config::Settings;
use crate::record::directives::Directives;
use crate::record::json;
use crate::record::limits::Limits;
use crate::record::volume::SiteCounts;
use crate::storage::slots::control::Request;
use crate::storage::slots::{SlotDirs, control};
use crate::sys::fs::file;
use crate::sys::time::uptime;

/// The name of the option that sets the log level. An entry with this key in the control file
/// overrides that option.
pub const LEVEL: &str = "level";
/// The name of the option that limits each call site's rate. An entry with this key in the control
/// file overrides that option.
pub const RATE_MAX: &str = "site.rate_max";
/// An entry with this key in the control file asks running clients to deliver the records in their
/// flight recorders.
pub const DUMP: &str = "dump";
/// The maximum number of log messages about changed settings that may wait for room in the rings.
/// One is logged whenever a command such as `logdrive level` changes a setting of the running
/// client. The oldest is discarded first.
const UNLOGGED_MAX: usize = 16;
/// How long after a change the command may be waiting to learn its effect.
const SETTLING_TIME: Duration = Duration::from_secs(3);
/// The start of an adapter's report that the flight recorder gets its calls, but affects the
/// application.
const SIDE_EFFECT: &str = "logdrive has ";

/// The settings from the control file that temporarily replace the application's own.
#[derive(Debug, Default)]
pub(crate) struct Overrides {
    pub level: Option<Directives>,
    pub limits: Option<Limits>,
}

/// What keeps a temporary level from having its effect.
#[derive(Debug, Default)]
pub(crate) struct Effect {
    /// Whether a logging framework has yet to apply it.
    pub is_pending: bool,
    /// The filters that discard what it enables, each with what to change. Without a temporary
    /// level, they are those that discard the calls for the flight recorder.
    pub hidden_by: Vec<String>,
    /// The names in its rules that match no known logger or call site.
    pub unmatched: Vec<String>,
}

/// A client whose level and rate limit can be changed while it runs. Commands such as
/// `logdrive level` write the changes to a *control file*, which every process with that client
/// name polls.
pub(crate) trait Controlled: Send + Sync + RefUnwindSafe {
    /// Sets the temporary level and rate limit in `overrides`, in place of any earlier ones.
    /// Returns `false` if they cannot be set, because a client can use only a limited number of
    /// distinct sets of rules.
    fn apply(&self, overrides: &Overrides) -> bool;

    /// Passes the temporary level on to the client's logging frameworks, and returns its effect.
    /// `sites` has call sites that its rules may match.
    fn follow_up(&self, sites: &SiteCounts) -> Effect;

    /// Returns the current values of the options named by [`LEVEL`] and [`RATE_MAX`], as text and
    /// in that order. They include any temporary changes.
    fn effective(&self) -> [String; 2];

    /// Requests delivery of the records in the flight recorder. Returns `false` if there is no
    /// recorder.
    fn dump(&self) -> bool;

    /// Logs `text` as a WARN record, regardless of the level and without blocking. Returns whether
    /// the rings had room for it.
    fn log_change(&self, text: &str) -> bool;

    /// Begins another run if the present one has lost access to its files, and ends the previous
    /// one once it has delivered its records.
    fn maintain_runs(&self);
}

/// Polls the control file, in which commands such as `logdrive level` leave requests for running
/// processes, and applies them to the client. A request changes the level or the rate limit for a
/// while, or asks for the records in the flight recorder.
pub(super) struct ControlPoller {
    path: PathBuf,
    /// The requests from commands such as `logdrive level`, as last read from the file at `path`.
    /// They are kept so that they still expire on time if the file becomes invalid.
    requests: Vec<Request>,
    /// The control file's level and rate limit entries that the client currently follows.
    ///
    /// It starts as `None`, so that the first poll applies the file even if it is empty. That
    /// removes any temporary settings that a forked child has inherited from its parent.
    applied: Option<Vec<Request>>,
    /// When `applied` last changed, as system uptime.
    changed_at: Option<Duration>,
    effect: Effect,
    /// Since when a filter has hidden the flight recorder's calls, as system uptime.
    recorder_hidden_since: Option<Duration>,
    error: Option<String>,
    unlogged: Vec<String>,
    /// A request for the flight recorder's records is ignored unless it was made after this time,
    /// given as system uptime. Earlier requests predate this client or were already served.
    dumped_until: Duration,
    /// The last served request for the flight recorder's records. It is published for the command
    /// that made it.
    dump: Option<ServedDump>,
}

struct ServedDump {
    id: String,
    /// Whether the client had a recorder to serve it from.
    has_recorder: bool,
}

impl Overrides {
    /// Reads the current overrides from the control file, for a process without background threads.
    /// An unreadable or invalid file yields no overrides.
    pub(crate) fn current(settings: &Settings) -> Self {
        if !settings.follows_control() {
            return Self::default();
        }
        let requests = read(&SlotDirs::of(settings).control_file()).unwrap_or_default();
        Self::of(&active(&requests)).unwrap_or_default()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.level.is_none() && self.limits.is_none()
    }

    fn of(requests: &[Request]) -> Result<Self, String> {
        let mut overrides = Self::default();
        for Request { key, value, .. } in requests {
            if key == LEVEL {
                overrides.level = Some(value.parse().map_err(|it| format!("{LEVEL}: {it}"))?);
            } else if key == RATE_MAX {
                overrides.limits = Some(Limits::parse(value).ok_or("site.rate_max is invalid")?);
            }
        }
        Ok(overrides)
    }
}

impl ControlPoller {
    pub(super) fn new(slot_dirs: &SlotDirs) -> Self {
        let path = slot_dirs.control_file();
        Self {
            path,
            requests: Vec::new(),
            applied: None,
            changed_at: None,
            effect: Effect::default(),
            recorder_hidden_since: None,
            error: None,
            unlogged: Vec::new(),
            dumped_until: uptime::now(),
            dump: None,
        }
    }

    /// Returns whether a change is so recent that its effect should be published without delay.
    pub(super) fn is_settling(&self) -> bool {
        self.changed_at.is_some_and(|at| uptime::now() < at + SETTLING_TIME)
    }

    /// Reads the control file and applies any changed settings to `client`. If the file cannot be
    /// read or applied, returns the text of a warning, but only once for the same error.
    pub(super) fn poll(&mut self, client: &dyn Controlled, sites: &SiteCounts) -> Option<String> {
        let read = self.read_requests();
        let error = self.apply(client).and(read).err();
        self.effect = client.follow_up(sites);

        self.serve_dump(client);
        self.log_changes(client);

        let is_new = error != self.error;
        self.error = error;
        if !is_new {
            return None;
        }

        let error = self.error.as_ref()?;
        let path = self.path.display();
        Some(format!("ignoring {path}: {error}; run `logdrive level` to replace it"))
    }

    /// Replaces the requests with those in the file. After an error, the earlier ones stay.
    fn read_requests(&mut self) -> Result<(), String> {
        self.requests = read(&self.path)?;
        Ok(())
    }

    /// Has the client deliver its flight recorder, if a new request asks for that.
    fn serve_dump(&mut self, client: &dyn Controlled) {
        let is_new_dump = |it: &&Request| it.key == DUMP && it.from > self.dumped_until;
        let Some(request) = self.requests.iter().find(is_new_dump) else { return };
        if !request.is_active(uptime::now()) {
            return;
        }

        self.dumped_until = request.from;
        self.dump = Some(ServedDump { id: request.id(), has_recorder: client.dump() });
    }

    /// Logs the waiting messages in order, as far as the rings have room.
    fn log_changes(&mut self, client: &dyn Controlled) {
        let excess = self.unlogged.len().saturating_sub(UNLOGGED_MAX);
        self.unlogged.drain(..excess);

        while let Some(text) = self.unlogged.first()
            && client.log_change(text)
        {
            self.unlogged.remove(0);
        }
    }

    /// Returns the lasting obstacles to the flight recorder. At first the application may still be
    /// setting up its framework.
    pub(super) fn recorder_obstacles(&mut self) -> &[String] {
        if self.effect.hidden_by.is_empty() || self.has_level() {
            self.recorder_hidden_since = None;
            return &[];
        }

        let now = uptime::now();
        let since = *self.recorder_hidden_since.get_or_insert(now);
        if now < since + SETTLING_TIME { &[] } else { &self.effect.hidden_by }
    }

    fn has_level(&self) -> bool {
        self.applied.iter().flatten().any(|request| request.key == LEVEL)
    }

    fn apply(&mut self, client: &dyn Controlled) -> Result<(), String> {
        let mut wanted = active(&self.requests);
        let mut outcome = Ok(());
        // It is applied each time, because another thread may have applied an older file.
        if !client.apply(&Overrides::of(&wanted)?) {
            // The previous rules must not outlive their request.
            wanted.clear();
            client.apply(&Overrides::default());
            outcome = Err("this process has used too many different rules".to_owned());
        }

        let before = self.applied.take().unwrap_or_default();
        if before != wanted {
            self.changed_at = Some(uptime::now());
        }

        let [level, rate_max] = client.effective();
        let mut log = |change: String| {
            let text = format!("logdrive: {change}; now {LEVEL}={level} {RATE_MAX}={rate_max}");
            self.unlogged.push(text);
        };
        for Request { key, .. } in before.iter().filter(|a| wanted.iter().all(|b| a.key != b.key)) {
            log(format!("reverted {key}"));
        }
        for Request { key, value, from, until } in wanted.iter().filter(|it| !before.contains(it)) {
            log(format!("set {key}={value} for {} s", (*until - *from).as_secs()));
        }

        self.applied = Some(wanted);
        outcome
    }

    /// Returns a JSON object with the IDs of the control file's entries that were applied, the
    /// client's current level and rate limit, their effect, and any error. `logdrive level` reads
    /// it from the statistics file to confirm its change.
    pub(super) fn status(&self, client: &dyn Controlled) -> String {
        let mut out = String::from("{\"applied\":[");
        let dump = self.dump.iter().map(|dump| dump.id.clone());
        for (at, id) in self.applied.iter().flatten().map(Request::id).chain(dump).enumerate() {
            let _infallible = write!(out, "{}\"{}\"", if at == 0 { "" } else { "," }, id);
        }

        let has_dumped = self.dump.as_ref().is_some_and(|dump| dump.has_recorder);
        let Effect { is_pending, hidden_by, unmatched } = &self.effect;
        let mut out =
            format!("{out}],\"dumped\":{has_dumped},\"pending\":{is_pending}").into_bytes();

        let temporary = self.applied.iter().flatten().map(|it| format!("{}={}", it.key, it.value));
        write_strings(&mut out, "temporary", &Vec::from_iter(temporary));

        let name = if self.has_level() { "hidden_by" } else { "recorder_hidden_by" };
        let mut hidden_by = hidden_by.clone();
        hidden_by.retain(|reason| !reason.starts_with(SIDE_EFFECT));
        write_strings(&mut out, name, &hidden_by);
        write_strings(&mut out, "unmatched", unmatched);

        let [level, rate_max] = client.effective().map(Some);
        for (name, value) in [(LEVEL, &level), (RATE_MAX, &rate_max), ("error", &self.error)] {
            if let Some(value) = value {
                out.extend_from_slice(format!(",\"{name}\":").as_bytes());
                json::write_string(&mut out, value.as_bytes());
            }
        }

        String::from_utf8_lossy(&out).into_owned() + "}"
    }
}

/// Appends a member with an array of `texts` to a JSON object that is not empty.
fn write_strings(out: &mut Vec<u8>, name: &str, texts: &[String]) {
    out.extend_from_slice(format!(",\"{name}\":[").as_bytes());
    for (at, text) in texts.iter().enumerate() {
        if at > 0 {
            out.push(b',');
        }
        json::write_string(out, text.as_bytes());
    }
    out.push(b']');
}

/// Reads and validates the control file. One invalid value rejects the whole file.
fn read(path: &Path) -> Result<Vec<Request>, String> {
    let requests = control::read(path, file::effective_user()).map_err(|it| it.to_string())?;
    Overrides::of(&requests).map(|_| requests)
}

/// Returns the level and rate limit requests that have not expired.
fn active(requests: &[Request]) -> Vec<Request> {
    let now = uptime::now();
    let is_active = |it: &&Request| [LEVEL, RATE_MAX].contains(&&*it.key) && it.is_active(now);
    requests.iter().filter(is_active).cloned().collect()
}
