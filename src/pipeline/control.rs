//! Applies the requests of the control file to a client. The main batcher polls once a second.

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

/// The keys of the control file's requests for the level and the rate limit. Each is also the name
/// of the option that it overrides.
pub(crate) const LEVEL: &str = "level";
pub(crate) const RATE_MAX: &str = "site.rate_max";
/// The key of the control file's request to deliver the records in the flight recorder.
pub(crate) const DUMP: &str = "dump";
/// Each change through the control file is logged as a record. This is the maximum number of such
/// records that wait for room in the rings. The oldest is discarded first.
const UNLOGGED_MAX: usize = 16;

/// The settings from the control file that temporarily replace the application's own.
#[derive(Debug, Default)]
pub(crate) struct Overrides {
    pub level: Option<Directives>,
    pub rate_max: Option<u32>,
}

/// A client whose log calls are affected by the requests in the control file.
pub(crate) trait Controlled: Send + Sync + RefUnwindSafe {
    /// Applies `overrides` in place of the previous ones. Returns `false` if the new level rules
    /// cannot be applied, because the process has reached its limit on different rules.
    fn apply(&self, overrides: &Overrides) -> bool;

    /// Returns the values of [`LEVEL`] and [`RATE_MAX`] that are in effect.
    fn effective(&self) -> [String; 2];

    /// Requests delivery of the records in the flight recorder. Returns `false` if there is no
    /// recorder.
    fn dump(&self) -> bool;

    /// Logs `text` as a WARN record, regardless of the level and without blocking. Returns whether
    /// the rings had room for it.
    fn log_change(&self, text: &str) -> bool;
}

/// Polls the control file for one process and applies its requests to the client.
pub(super) struct Follower {
    path: PathBuf,
    /// The requests from the latest valid file. They are kept so that they still expire while the
    /// file is damaged.
    requests: Vec<Request>,
    /// The requests that are in effect. `None` before the first poll, because a forked child may
    /// have inherited any overrides.
    applied: Option<Vec<Request>>,
    error: Option<String>,
    unlogged: Vec<String>,
    /// The system uptime up to which requests to dump the flight recorder are ignored. They either
    /// predate this process or were already served.
    dumped_until: Duration,
    /// The ID of the last served dump request, and whether the client had a flight recorder.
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

    /// Reads the file and applies any change. Returns a warning once for each new error.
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

    /// Returns the applied requests and effective values as JSON, for `logdrive level`.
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
