//! An adapter for the `log` crate. Key-value pairs become attributes.
//!
//! ```no_run
//! let client = logdrive::Client::open("receivers://localhost:9092/app-logs?name=shop")?;
//! let bridge = logdrive::facade::log::Bridge::new(&client);
//! let _guard = bridge.with_env("RUST_LOG").install(log::LevelFilter::Info)?;
//! log::info!(path = "/cart", status = 200; "request served");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Keeping env_logger's console
//!
//! `log` has only one global logger, so install one that calls both:
//!
//! ```no_run
//! use log::{Log, Metadata, Record};
//! use logdrive::facade::log::Bridge;
//!
//! struct Both(env_logger::Logger, Bridge);
//!
//! impl Log for Both {
//!     fn enabled(&self, metadata: &Metadata) -> bool {
//!         self.0.enabled(metadata)
//!     }
//!     fn log(&self, record: &Record) {
//!         if self.0.matches(record) {
//!             self.0.log(record);
//!             self.1.log(record);
//!         }
//!     }
//!     fn flush(&self) {
//!         self.1.flush();
//!     }
//! }
//!
//! let client = logdrive::Client::open("receivers://localhost:9092/app-logs?name=shop")?;
//! let console = env_logger::Logger::from_default_env();
//! log::set_max_level(console.filter());
//! log::set_boxed_logger(Box::new(Both(console, Bridge::new(&client))))?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ::log::{Level, LevelFilter, Log, Metadata, Record, SetLoggerError, kv};

use crate::client::Client;
use crate::client::ext::ClientExt;
use crate::client::facade::Guard;
use crate::client::facade::adapter::{Adapter, OwnLevel, Site, Verdict};
use crate::client::facade::scratch::Scratch;
use crate::client::facade::upstream::Upstream;
use crate::client::logger::adapter_api::AdapterApi;
use crate::primitives::own_thread;
use crate::record::Severity;
use crate::record::directives::Threshold;

pub use crate::client::facade::log_formatter::install_formatter;

/// The value of `log::max_level()` that the application had set, or 0 if none is saved. It is
/// stored as the `LevelFilter` plus 1.
///
/// The flight recorder and the `logdrive level` command can raise that maximum. The original value
/// is saved here meanwhile, so that it can be restored.
static OWN_MAX_LEVEL: AtomicUsize = AtomicUsize::new(0);

/// Installs `client` as the global logger, for records that pass both `level` and the client's own
/// level. To follow `RUST_LOG`, use [`Bridge::with_env`].
///
/// # Errors
///
/// Fails if a global logger is already set. To combine loggers, call a [`Bridge`] from yours.
pub fn install(client: &Client, level: LevelFilter) -> Result<Guard, SetLoggerError> {
    Bridge::new(client).set_as_global()?;
    ::log::set_max_level(level);
    follow_overrides(client);
    Ok(Guard::new(client))
}

/// Raises the `log` crate's maximum level for the flight recorder, and while a `logdrive level`
/// override is more verbose.
fn follow_overrides(client: &Client) {
    let raised_to = AtomicUsize::new(0);
    let levels = AdapterApi::of(client).levels();
    let recorder = levels.recorded_behind(threshold(::log::max_level()));

    levels.watch(Box::new(move |thresholds| {
        let current = ::log::max_level();
        // Relaxed, here and below: filters that guard no other data.
        let is_ours = raised_to.load(Ordering::Relaxed) == current as usize;
        let own = own_max_level().filter(|_| is_ours).unwrap_or(current);
        let level = own.max(level_filter(thresholds.overridden.min(recorder)));

        // Relaxed: as above.
        raised_to.store(level as usize, Ordering::Relaxed);
        if level > own {
            set_own_max_level(Some(own));
        }
        ::log::set_max_level(level);
        if level == own {
            set_own_max_level(None);
        }
    }));
}

fn set_own_max_level(level: Option<LevelFilter>) {
    let level_plus_one = level.map_or(0, |level| level as usize + 1);
    // Relaxed: see `follow_overrides`.
    OWN_MAX_LEVEL.store(level_plus_one, Ordering::Relaxed);
}

fn own_max_level() -> Option<LevelFilter> {
    // Relaxed: see `follow_overrides`.
    let level_plus_one = OWN_MAX_LEVEL.load(Ordering::Relaxed);
    LevelFilter::iter().nth(level_plus_one.checked_sub(1)?)
}

fn threshold(filter: LevelFilter) -> Threshold {
    filter.to_level().map_or(Threshold::OFF, |level| severity(level).into())
}

fn level_filter(threshold: Threshold) -> LevelFilter {
    let enabled = Level::iter().filter(|level| threshold.allows(severity(*level)));
    enabled.last().map_or(LevelFilter::Off, |level| level.to_level_filter())
}

/// Parses `LEVEL`, `TARGET` or `TARGET=LEVEL` into a prefix of targets and its level.
fn parse_directive(directive: &str) -> Option<(&str, LevelFilter)> {
    if let Ok(level) = directive.parse() {
        return Some(("", level));
    }

    match directive.split_once('=').unwrap_or((directive, "")) {
        (target, "") => Some((target, LevelFilter::Trace)),
        (target, level) => Some((target, level.trim().parse().ok()?)),
    }
}

/// A logger for the `log` crate that writes to a client.
///
/// ```
/// use log::LevelFilter;
/// use logdrive::facade::log::Bridge;
///
/// let client = logdrive::Client::for_tests()?;
/// Bridge::new(&client).with_target_level("sqlx", LevelFilter::Warn).install(LevelFilter::Info)?;
/// log::info!(target: "sqlx::query", "hidden");
/// log::info!(status = 200; "served");
/// assert_eq!(client.logged()[0].text, "served");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Bridge {
    adapter: Adapter,
    /// Prefixes of targets with their levels, longest first.
    targets: Vec<(String, LevelFilter)>,
    flush_deadline: Option<Duration>,
}

impl Bridge {
    /// Creates a `log::Log` implementation that writes to `client` and keeps it open.
    pub fn new(client: &Client) -> Self {
        let advice = "call install, or raise log::max_level and the filters before the bridge";
        let adapter = Adapter::behind(client, Upstream::new("the log bridge", advice));
        Self { adapter, targets: Vec::new(), flush_deadline: None }
    }

    adapter_options!();

    /// Sets the level of the targets that start with `prefix`. As in env_logger, the longest
    /// matching prefix applies, and `""` matches all targets.
    #[must_use]
    pub fn with_target_level(mut self, prefix: &str, level: LevelFilter) -> Self {
        let at = self.targets.partition_point(|(other, _)| other.len() > prefix.len());
        self.targets.insert(at, (prefix.to_owned(), level));
        self
    }

    /// Adds the targets and levels in the environment `variable`, usually `RUST_LOG`.
    ///
    /// They mean the same as to env_logger, so `db=debug` alone turns other targets off. If the
    /// variable is unset or empty, the level given to [`Bridge::install`] applies. An invalid
    /// directive or a `/pattern` is ignored, with a warning.
    #[must_use]
    pub fn with_env(mut self, variable: &str) -> Self {
        let text = std::env::var_os(variable).unwrap_or_default();
        let text = text.to_string_lossy();
        let client = self.adapter.client.clone();
        let ignore = |part: &str| {
            let advice = "use a list of levels and targets, such as info,db=debug";
            client.warn_of_configuration(format!("{variable}: ignoring {part:?}; {advice}"));
        };

        let (directives, pattern) = text.split_at(text.find('/').unwrap_or(text.len()));
        if !pattern.is_empty() {
            ignore(pattern);
        }

        let earlier_count = self.targets.len();
        for directive in directives.split(',').map(str::trim).filter(|it| !it.is_empty()) {
            match parse_directive(directive) {
                Some((prefix, level)) => self = self.with_target_level(prefix, level),
                None => ignore(directive),
            }
        }

        if self.targets.len() > earlier_count {
            self.set_default_level(LevelFilter::Off);
        }
        self
    }

    /// Sets the level of the targets that match no prefix, unless they have one.
    fn set_default_level(&mut self, level: LevelFilter) {
        if self.targets.last().is_none_or(|(prefix, _)| !prefix.is_empty()) {
            self.targets.push((String::new(), level));
        }
    }

    /// Sets how long [`Log::flush`] waits, even if delivery makes no progress. By default it gives
    /// up on each destination that has stalled.
    #[must_use]
    pub fn with_flush_deadline(mut self, deadline: Duration) -> Self {
        self.flush_deadline = Some(deadline);
        self
    }

    /// Installs this bridge as the global logger. `level` applies to all targets that match no
    /// prefix of `with_target_level` or `with_env`.
    ///
    /// # Errors
    ///
    /// Fails if a global logger is already set.
    pub fn install(mut self, level: LevelFilter) -> Result<Guard, SetLoggerError> {
        self.set_default_level(level);
        let level_max = self.targets.iter().map(|(_, level)| *level).max().unwrap_or(level);
        let client = self.adapter.client.clone();

        self.set_as_global()?;
        ::log::set_max_level(level_max);
        follow_overrides(&client);
        Ok(Guard::new(&client))
    }

    fn set_as_global(self) -> Result<(), SetLoggerError> {
        // Only the levels that were compiled out come before the global logger.
        if let Some(upstream) = &self.adapter.upstream
            && let Some(level) = ::log::STATIC_MAX_LEVEL.to_level()
        {
            upstream.passes(severity(level));
        }
        ::log::set_boxed_logger(Box::new(self))
    }

    /// Applies this bridge's per-target levels, and the maximum level that the application gave the
    /// `log` crate. A record that a `logdrive level` override enables passes regardless.
    fn judge(&self, level: Level, site: Site<'_>) -> Verdict {
        let rule = self.targets.iter().find(|(it, _)| site.target.starts_with(it.as_str()));
        let passes = rule.is_none_or(|(_, allowed)| level <= *allowed);
        if passes && own_max_level().is_none_or(|own| level <= own) {
            return Verdict::Passes;
        }

        let own = rule.filter(|(prefix, _)| !prefix.is_empty()).map(|(_, own)| *own);
        let lowest = threshold(own_max_level().unwrap_or_else(::log::max_level));
        self.adapter.judge_hidden(severity(level), site, lowest, || match own {
            Some(LevelFilter::Off) => OwnLevel::Off,
            Some(LevelFilter::Error | LevelFilter::Warn) => OwnLevel::Quiet,
            Some(LevelFilter::Info | LevelFilter::Debug | LevelFilter::Trace) | None => {
                OwnLevel::Ordinary
            }
        })
    }
}

impl Log for Bridge {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let site = Site { target: metadata.target(), module: None, file: None, line: None };
        self.adapter.is_enabled_for(severity(metadata.level()), site)
            && self.judge(metadata.level(), site) != Verdict::Discarded
    }

    fn log(&self, record: &Record<'_>) {
        let site = Site {
            target: record.target(),
            module: record.module_path(),
            file: record.file(),
            line: record.line(),
        };
        let verdict = self.judge(record.level(), site);
        let admission = self.adapter.admit_judged(verdict, severity(record.level()), site);

        self.adapter.log(admission, |scratch| {
            scratch.write_text(*record.args());
            // This visitor never fails.
            let _visited = record.key_values().visit(&mut Visitor(scratch));
            self.adapter.add_target(scratch, record.target());
            self.adapter.add_location(scratch, record.file(), record.line());
        });
    }

    fn flush(&self) {
        if !own_thread::is_ours() {
            // `Log::flush` cannot return an error. Unacknowledged records stay in the spool.
            let _stored = match self.flush_deadline {
                Some(deadline) => self.adapter.client.flush(deadline).is_ok(),
                None => self.adapter.client.flush_unless_stalled(|| true),
            };
        }
    }
}

struct Visitor<'a>(&'a mut Scratch);

impl<'kvs> kv::VisitSource<'kvs> for Visitor<'_> {
    fn visit_pair(&mut self, key: kv::Key<'kvs>, value: kv::Value<'kvs>) -> Result<(), kv::Error> {
        value.visit(Named { name: key.as_str(), scratch: self.0 })
    }
}

/// A visitor that stores a value as the attribute with the given name.
struct Named<'a> {
    name: &'a str,
    scratch: &'a mut Scratch,
}

macro_rules! scalars {
    ($($method:ident $type:ty),+) => {$(
        fn $method(&mut self, value: $type) -> Result<(), kv::Error> {
            self.scratch.add(self.name, value);
            Ok(())
        }
    )+};
}

impl<'v> kv::VisitValue<'v> for Named<'_> {
    scalars!(visit_u64 u64, visit_i64 i64, visit_u128 u128, visit_i128 i128);
    scalars!(visit_f64 f64, visit_bool bool, visit_str &str);

    fn visit_any(&mut self, value: kv::Value<'_>) -> Result<(), kv::Error> {
        self.scratch.add(self.name, format_args!("{value}"));
        Ok(())
    }

    fn visit_null(&mut self) -> Result<(), kv::Error> {
        if !self.scratch.sends_types {
            return self.visit_any(kv::Value::null());
        }
        self.scratch.add(self.name, ());
        Ok(())
    }
}

pub(super) fn severity(level: Level) -> Severity {
    match level {
        Level::Error => Severity::Error,
        Level::Warn => Severity::Warn,
        Level::Info => Severity::Info,
        Level::Debug => Severity::Debug,
        Level::Trace => Severity::Trace,
    }
}
