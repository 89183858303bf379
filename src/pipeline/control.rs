//! Applies the control file to a client. Commands such as `logdrive level` write requests to that
//! file, to change the settings of running processes. The main destination's batcher polls it once
//! a second.

use std::fmt::Write as _;
use std::panic::RefUnwindSafe;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::config::Settings;
use crate::record::directives::Directives;
use crate::record::json;
use crate::record::volume::parse_rate;
use crate::slots::SlotDirs;
use crate::slots::control::{self, Request};
use crate::sys::{file, uptime};

/// The name of the option that sets the log level. An entry with this key in the control file
/// overrides that option.
pub(crate) const LEVEL: &str = "level";
/// The name of the option that limits each call site's rate. An entry with this key in the control
/// file overrides that option.
pub(crate) const RATE_MAX: &str = "site.rate_max";
/// An entry with this key in the control file asks running clients to deliver the records in their
/// flight recorders.
pub(crate) const DUMP: &str = "dump";
/// The maximum number of log messages about changed settings that may wait for room in the rings.
/// One is logged whenever a command such as `logdrive level` changes a setting of the running
/// client. The oldest is discarded first.
const UNLOGGED_MAX: usize = 16;

/// The settings from the control file that temporarily replace the application's own.
#[derive(Debug, Default)]
pub(crate) struct Overrides {
    pub level: Option<Directives>,
    pub rate_max: Option<u32>,
}

/// A client whose level and rate limit can be changed while it runs. Commands such as
/// `logdrive level` write the changes to a *control file*, which every process with that client
/// name polls.
pub(crate) trait Controlled: Send + Sync + RefUnwindSafe {
    /// Sets the temporary level and rate limit in `overrides`, in place of any earlier ones.
    /// Returns `false` if the level cannot be set, because a client can only use a limited number
    /// of distinct sets of per-logger levels.
    fn apply(&self, overrides: &Overrides) -> bool;

    /// Returns the current values of the options named by [`LEVEL`] and [`RATE_MAX`], as text and
    /// in that order. They include any temporary changes.
    fn effective(&self) -> [String; 2];

    /// Requests delivery of the records in the flight recorder. Returns `false` if there is no
    /// recorder.
    fn dump(&self) -> bool;

    /// Logs `text` as a WARN record, regardless of the level and without blocking. Returns whether
    /// the rings had room for it.
    fn log_change(&self, text: &str) -> bool;
}

/// Polls the control file, in which commands such as `logdrive level` leave requests for running
/// processes, and applies them to the client. A request changes the level or the rate limit for a
/// while, or asks for the records in the flight recorder.
pub(super) struct Follower {
    path: PathBuf,
    /// The requests from commands such as `logdrive level`, as last read from the file at `path`.
    /// They are kept so that they still expire on time if the file becomes invalid.
    requests: Vec<Request>,
    /// The control file's level and rate limit entries that the client currently follows.
    ///
    /// It starts as `None`, so that the first poll applies the file even if it is empty. That
    /// removes any temporary settings that a forked child has inherited from its parent.
    applied: Option<Vec<Request>>,
    error: Option<String>,
    unlogged: Vec<String>,
    /// A request for the flight recorder's records is ignored unless it was made after this time,
    /// given as system uptime. Earlier requests predate this client or were already served.
    dumped_until: Duration,
    /// The ID of the last served request for the flight recorder's records, and whether the client
    /// had a recorder to serve it from. Both are published for the command that made the request.
    dump: Option<(String, bool)>,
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

    fn of(requests: &[Request]) -> Result<Self, String> {
        let mut overrides = Self::default();
        for Request { key, value, .. } in requests {
            if key == LEVEL {
                overrides.level = Some(value.parse().map_err(|it| format!("{LEVEL}: {it}"))?);
            } else if key == RATE_MAX {
                overrides.rate_max = Some(parse_rate(value).ok_or("site.rate_max is invalid")?);
            }
        }
        Ok(overrides)
    }
}

impl Follower {
    pub(super) fn new(slot_dirs: &SlotDirs) -> Self {
        let path = slot_dirs.control_file();
        Self {
            path,
            requests: Vec::new(),
            applied: None,
            error: None,
            unlogged: Vec::new(),
            dumped_until: uptime::now(),
            dump: None,
        }
    }

    pub(super) fn move_to(&mut self, slot_dirs: &SlotDirs) {
        self.path = slot_dirs.control_file();
    }

    /// Reads the control file and applies any changed settings to `client`. If the file cannot be
    /// read or applied, returns the text of a warning, but only once for the same error.
    pub(super) fn poll(&mut self, client: &dyn Controlled) -> Option<String> {
        let read = read(&self.path).map(|requests| self.requests = requests);
        let error = self.apply(client).and(read).err();
        let is_due = |it: &&Request| it.key == DUMP && it.from > self.dumped_until;
        if let Some(dump) =
            self.requests.iter().find(is_due).filter(|it| it.is_active(uptime::now()))
        {
            (self.dumped_until, self.dump) = (dump.from, Some((dump.id(), client.dump())));
        }
        self.unlogged.drain(..self.unlogged.len().saturating_sub(UNLOGGED_MAX));
        let logged = self.unlogged.iter().take_while(|text| client.log_change(text)).count();
        self.unlogged.drain(..logged);
        let is_new = error != self.error;
        self.error = error;
        let (error, path) = (self.error.as_ref().filter(|_| is_new)?, self.path.display());
        Some(format!("ignoring {path}: {error}; run `logdrive level` to replace it"))
    }

    fn apply(&mut self, client: &dyn Controlled) -> Result<(), String> {
        let mut wanted = active(&self.requests);
        if self.applied.as_ref() == Some(&wanted) {
            return Ok(());
        }
        let mut outcome = Ok(());
        if !client.apply(&Overrides::of(&wanted)?) {
            // The previous rules must not outlive their request.
            wanted.retain(|request| request.key != LEVEL);
            client.apply(&Overrides::of(&wanted)?);
            outcome = Err("this process has used too many different rules".to_owned());
        }
        let before = self.applied.take().unwrap_or_default();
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
    /// client's current level and rate limit, and any error. `logdrive level` reads it from the
    /// statistics file to confirm its change.
    pub(super) fn status(&self, client: &dyn Controlled) -> String {
        let mut out = String::from("{\"applied\":[");
        let dump = self.dump.iter().map(|(id, _)| id.clone());
        for (at, id) in self.applied.iter().flatten().map(Request::id).chain(dump).enumerate() {
            let _infallible = write!(out, "{}\"{}\"", if at == 0 { "" } else { "," }, id);
        }
        let has_dumped = self.dump.as_ref().is_some_and(|(_, has_recorder)| *has_recorder);
        let mut out = format!("{out}],\"dumped\":{has_dumped}").into_bytes();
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
