//! Decides which level each logger of a logging framework gets, for `logdrive level` and the flight
//! recorder.
//!
//! An adapter describes its loggers, and applies what [`decide`] returns. Everything here is pure.
//! A level is a number of the framework, where a lower one is more verbose.

use std::time::Duration;

use crate::record::Severity;
use crate::record::directives::{Directives, DirectivesExt, Origin, Threshold};

/// The time that a C++ program gets to choose the recorder's explicit form. It is just below the
/// period of its adapter.
const SET_UP_TIME: Duration = Duration::from_millis(900);

/// A framework, and what its clients want from it.
pub struct Framework<'a> {
    /// The framework's level for each [`Threshold::number`].
    pub scale: [i32; 7],
    /// The lowest level that turns a logger off. Such a logger may hold secrets.
    pub off: i32,
    /// How levels apply to its loggers.
    pub structure: Structure<'a>,
}

/// How levels apply to the loggers of a framework.
#[derive(Clone, Copy)]
pub enum Structure<'a> {
    /// Loggers inherit the levels of their ancestors, as in Java and Python.
    Tree {
        /// The temporary rules.
        rules: &'a TreeRules,
        /// Whether a rule may set a level above the application's.
        may_raise: bool,
        /// Whether the rules are more recent than all of the application's levels.
        is_new: bool,
    },
    /// Each level stands alone, as in C++. It is only ever lowered, and the client does the rest.
    Flat {
        /// The temporary directives.
        directives: &'a Directives,
        /// The calls that the level governs.
        scope: Scope,
        /// The client's flight recorder.
        recorder: Recorder,
        /// The recorder's form in this framework.
        form: Form,
    },
}

/// The calls that one level of a flat framework governs.
#[derive(Clone, Copy)]
pub enum Scope {
    /// Those of one named logger.
    Logger,
    /// All calls, of which the client could not filter those that only a rule enables.
    Global,
    /// Abseil's `VLOG`. With `--vmodule`, a sink cannot tell which calls the application has
    /// enabled. So a rule or the recorder counts only if the client's level keeps back the rest.
    Verbosity,
}

/// The language of a framework whose loggers form a tree.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Language {
    /// `root` may be in upper case.
    Java,
    /// A name that ends in `.py` is a file. A logger that a rule may not raise keeps its effective
    /// level, and so does not follow a lowered ancestor.
    Python,
}

/// The temporary rules of all clients of a framework whose loggers form a tree.
pub struct TreeRules {
    language: Language,
    /// By logger name, which is empty for the root.
    pub loggers: Vec<(String, Threshold)>,
    /// By the name or pattern of source files.
    pub files: Vec<(String, Threshold)>,
}

/// The levels that decide what a client's flight recorder needs from a framework.
#[derive(Clone, Copy)]
pub struct Recorder {
    /// The level of the recorder.
    pub level: Threshold,
    /// The client's own level.
    pub client_level: Threshold,
}

/// The form of the flight recorder in a flat framework.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// The program may still be setting its levels. The time says since when one has been too high.
    Undecided(Option<Duration>),
    /// The application passes the recorder's calls on itself.
    Explicit,
    /// Levels are lowered for the recorder.
    Automatic,
}

/// Whether a logger of a flat framework has a sink of logdrive.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Attachment {
    /// It has none.
    No,
    /// That is unknown until its first event.
    Perhaps,
    /// It has one.
    #[default]
    Yes,
}

/// A logger, as its adapter finds it.
#[derive(Clone, Copy, Default)]
pub struct Logger<'a> {
    /// In a tree, it is empty for the root.
    pub name: &'a [u8],
    /// The application's effective level.
    pub own: i32,
    /// In a tree, the nearest existing ancestor of a logger that has no level of its own.
    pub parent: Option<&'a [u8]>,
    /// Whether the application has set the level since the previous decision.
    pub is_changed: bool,
    /// The state of the previous decision.
    pub state: State,
    /// In a flat framework, the temporary level of the previous decision.
    pub temporary: Option<i32>,
    /// Whether it has a sink of logdrive.
    pub attachment: Attachment,
    /// The lowest level of its other sinks, if that is known.
    pub lowest_other: Option<i32>,
    /// For a new logger of a flat framework, another that has been lowered to its level.
    pub source: Option<Source>,
}

/// A lowered logger, whose level the application may have copied.
#[derive(Clone, Copy)]
pub struct Source {
    /// The application's level of that logger.
    pub own: i32,
    /// Whether programs copy its level as the framework's own.
    pub is_default: bool,
}

/// Why a logger has its level. The C and Java bindings pass its number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// It has the application's level, because nothing else is wanted.
    #[default]
    Own,
    /// It has the level of a temporary rule.
    Temporary,
    /// It is lowered only for the flight recorder.
    Recorded,
    /// The application has set it since the temporary rule, and wins until that changes.
    Overruled,
}

/// What an adapter must do with a logger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decision {
    /// Why it gets this level.
    pub state: State,
    /// The level to set, or `None` for the application's.
    pub level: Option<i32>,
    /// The application's level, which is the source's for a copy.
    pub own: i32,
    /// The level that the temporary rules want, even if it is overruled.
    pub temporary: Option<i32>,
    /// Whether the recorder misses the logger's calls, because other sinks would get them too.
    pub is_skipped: bool,
}

/// Returns the level that `logger` must have now.
pub fn decide(framework: &Framework<'_>, logger: &Logger<'_>) -> Decision {
    match framework.structure {
        Structure::Tree { rules, may_raise, is_new } => {
            let temporary = rules.level_of(framework, logger, may_raise);
            let is_overruled = !is_new && (logger.is_changed || logger.state == State::Overruled);
            let level = temporary.filter(|_| !is_overruled);

            let state = match level {
                Some(_) => State::Temporary,
                None if is_overruled => State::Overruled,
                None => State::Own,
            };
            Decision { state, level, own: logger.own, temporary, is_skipped: false }
        }
        Structure::Flat { directives, scope, recorder, form } => {
            let is_filtered = recorder.client_level >= Severity::Info.into();
            let temporary = match scope {
                Scope::Logger => Some(wanted_for(directives, logger.name)),
                Scope::Verbosity if is_filtered => directives.lowest(),
                Scope::Global | Scope::Verbosity => directives.default_threshold(),
            };

            let is_recorded = match scope {
                Scope::Logger => form == Form::Automatic,
                Scope::Verbosity => form == Form::Automatic && is_filtered,
                Scope::Global => false,
            };

            let own = copied_level(logger, form).unwrap_or(logger.own);
            let may_change = logger.attachment != Attachment::No && own < framework.off;
            let level_of = |wanted: Option<Threshold>| {
                let level = framework.level_of(wanted?);
                (may_change && level < framework.off).then_some(level)
            };

            let recorded = level_of(is_recorded.then_some(recorder.level));
            lower(&Logger { own, ..*logger }, level_of(temporary), recorded)
        }
    }
}

/// Returns the lowest severity that `directives` want from a logger of a flat framework. A rule for
/// a source file counts for every logger.
pub fn wanted_for(directives: &Directives, logger: &[u8]) -> Threshold {
    let named = directives.threshold(Origin { logger, ..Origin::default() });
    named.into_iter().chain(directives.lowest_of_paths()).min().unwrap_or(Threshold::OFF)
}

/// A new logger with a lowered level has probably got it from `set_level(get_level())` or `clone`.
/// In the recorder's explicit form, the application gives such a level to our loggers itself.
fn copied_level(logger: &Logger<'_>, form: Form) -> Option<i32> {
    let source = logger.source?;
    let is_copy = if form == Form::Explicit {
        source.is_default && logger.attachment != Attachment::Yes
    } else {
        source.is_default || logger.attachment != Attachment::No
    };
    is_copy.then_some(source.own)
}

/// Chooses the lowest of `temporary`, `recorded` and the application's own level.
fn lower(logger: &Logger<'_>, temporary: Option<i32>, recorded: Option<i32>) -> Decision {
    let own = logger.own;
    let passing = temporary.map_or(own, |level| level.min(own));
    let recorded = recorded.filter(|level| *level < passing);

    // The recorder must not show the application's other sinks more than they get anyway.
    let is_shown = logger.lowest_other.is_none_or(|other| other < passing);
    let is_known = logger.attachment == Attachment::Yes && logger.lowest_other.is_some();
    let is_skipped = recorded.is_some() && is_shown && is_known;
    let level = recorded.filter(|_| !is_shown).unwrap_or(passing);

    let has_lost = match logger.state {
        State::Overruled => true,
        State::Temporary => logger.is_changed,
        State::Own | State::Recorded => false,
    };
    let state = if has_lost && temporary == logger.temporary {
        State::Overruled
    } else if passing < own {
        State::Temporary
    } else if level < own {
        State::Recorded
    } else {
        State::Own
    };

    let level = matches!(state, State::Temporary | State::Recorded).then_some(level);
    Decision { state, level, own, temporary, is_skipped }
}

impl Framework<'_> {
    fn level_of(&self, threshold: Threshold) -> i32 {
        self.scale[usize::from(threshold.number())]
    }
}

impl TreeRules {
    /// Merges the directives of several clients. A later client's rule replaces an earlier one's.
    pub fn new<'a>(language: Language, clients: impl IntoIterator<Item = &'a str>) -> Self {
        let mut merged = Self { language, loggers: Vec::new(), files: Vec::new() };
        for text in clients {
            merged.add(&text.parse().unwrap_or_default());
        }
        merged
    }

    fn add(&mut self, directives: &Directives) {
        let is_java = self.language == Language::Java;
        let is_root = |name: &str| name == "root" || (is_java && name.eq_ignore_ascii_case("root"));

        // Of the default level and a rule for the root, the lower applies. The client filters more.
        let of_root = directives.rules().filter(|(name, _)| is_root(name)).map(|(_, level)| level);
        let root = of_root.chain(directives.default_threshold()).min().map(|level| ("", level));
        let named = directives.rules().filter(|(name, _)| !is_root(name));

        for (name, level) in root.into_iter().chain(named) {
            let is_file = name.contains(['/', '*']) || (!is_java && name.ends_with(".py"));
            let rules = if is_file { &mut self.files } else { &mut self.loggers };
            rules.retain(|(other, _)| other != name);
            rules.push((name.to_owned(), level));
        }
    }

    /// Returns `None` if the logger keeps the application's level, or inherits a temporary one.
    fn level_of(
        &self,
        framework: &Framework<'_>,
        logger: &Logger<'_>,
        may_raise: bool,
    ) -> Option<i32> {
        let is_above = |rule: &str| {
            rule.is_empty()
                || matches!(logger.name.strip_prefix(rule.as_bytes()), Some([] | [b'.', ..]))
        };
        let matching = self.loggers.iter().filter(|(rule, _)| is_above(rule));
        let (rule, threshold) = matching.max_by_key(|(rule, _)| rule.len())?;
        let level = framework.level_of(*threshold);

        if rule.as_bytes() != logger.name {
            match logger.parent {
                None => return (level < logger.own && logger.own < framework.off).then_some(level),
                Some(parent) if parent.len() >= rule.len() => return None,
                // The logger that the rule names does not exist, so this one stands in for it.
                Some(_) => {}
            }
        }

        if may_raise || level < logger.own {
            return Some(level);
        }
        (self.language == Language::Python).then_some(logger.own)
    }
}

impl Recorder {
    /// Returns whether the recorder has its explicit form, in which the client's level splits the
    /// framework's calls. `is_enabled` says whether the application has enabled the recorder's.
    pub fn is_explicit(self, is_enabled: impl FnOnce() -> bool) -> bool {
        self.client_level > self.level && is_enabled()
    }

    /// Returns the form in a flat framework at the time `now`. `is_needed` says that there is a
    /// level to lower.
    ///
    /// A choice is final, because the application's levels can then look like the lowered ones.
    pub fn form(self, previous: Form, is_enabled: bool, is_needed: bool, now: Duration) -> Form {
        let Form::Undecided(needed_since) = previous else { return previous };
        let needed_since = needed_since.unwrap_or(now);
        if self.level == Threshold::OFF {
            previous
        } else if self.is_explicit(|| is_enabled) {
            Form::Explicit
        } else if self.client_level <= self.level {
            Form::Automatic
        } else if !is_needed {
            Form::Undecided(None)
        } else if now.saturating_sub(needed_since) < SET_UP_TIME {
            Form::Undecided(Some(needed_since))
        } else {
            Form::Automatic
        }
    }
}

#[cfg(test)]
mod tests {
    use super::State::{Overruled, Own, Recorded, Temporary};
    use super::*;

    const TRACE: i32 = 0;
    const DEBUG: i32 = 1;
    const INFO: i32 = 2;
    const WARN: i32 = 3;
    const ERROR: i32 = 4;
    const OFF: i32 = 6;

    const JAVA: &[&str] = &["java"];
    const PYTHON: &[&str] = &["python"];
    const TREES: &[&str] = &["java", "python"];
    /// Also stands for Quill.
    const SPDLOG: &[&str] = &["spdlog"];
    const GLOG: &[&str] = &["glog"];
    const ABSEIL: &[&str] = &["abseil"];
    const NAMED: &[&str] = &["java", "python", "spdlog"];
    const FLAT: &[&str] = &["spdlog", "glog", "abseil"];
    const ALL: &[&str] = &["java", "python", "spdlog", "glog", "abseil"];

    fn threshold(level: i32) -> Threshold {
        Threshold::from_number(level as u8).unwrap()
    }

    /// `situation` has the directives of each client, and words for what differs from the usual.
    fn decision(framework: &str, situation: &str, logger: &Logger<'_>) -> Decision {
        let (clients, words) = situation.split_once(';').unwrap_or((situation, ""));
        let language = if framework == "java" { Language::Java } else { Language::Python };
        let rules = TreeRules::new(language, clients.split(' '));
        let directives = clients.parse().unwrap_or_default();
        let has_recorder = words.contains("recorder");
        let client_level = threshold(if words.contains("unfiltered") { TRACE } else { INFO });
        let recorder = Recorder { level: threshold(DEBUG), client_level };
        let form = if has_recorder { Form::Automatic } else { Form::Explicit };
        let flat = |scope| Structure::Flat { directives: &directives, scope, recorder, form };
        let is_new = words.contains("new");
        let structure = match framework {
            "spdlog" => flat(Scope::Logger),
            "glog" => flat(Scope::Global),
            "abseil" => flat(Scope::Verbosity),
            _ => Structure::Tree { rules: &rules, may_raise: !has_recorder, is_new },
        };
        decide(&Framework { scale: [0, 1, 2, 3, 4, 5, 6], off: OFF, structure }, logger)
    }

    /// Frameworks, a situation and a logger, and the state and level that this must get.
    type Row<'a> = (&'a [&'a str], &'a str, Logger<'a>, State, Option<i32>);

    fn assert_decisions(rows: &[Row<'_>]) {
        for &(frameworks, situation, logger, state, level) in rows {
            for framework in frameworks {
                let found = decision(framework, situation, &logger);
                assert_eq!((found.state, found.level), (state, level), "{framework}: {situation}");
            }
        }
    }

    #[test]
    fn each_framework_follows_its_rules() {
        let name = b"db.pool";
        let pool = Logger { name, own: INFO, lowest_other: Some(INFO), ..Logger::default() };
        let root = Logger { name: b"", ..pool };
        let off = Logger { own: OFF, ..pool };
        let child = Logger { parent: Some(b"db"), ..pool };
        let orphan = Logger { parent: Some(b""), ..pool };
        let lowered = Logger { state: Temporary, temporary: Some(DEBUG), ..pool };
        let changed = Logger { own: WARN, is_changed: true, ..lowered };
        let overruled = Logger { state: Overruled, ..lowered };
        let reset = Logger { state: Recorded, temporary: None, own: INFO, ..changed };
        let shared = Logger { lowest_other: Some(TRACE), ..pool };
        let unknown = Logger { lowest_other: None, ..pool };
        let apart = Logger { attachment: Attachment::No, ..pool };
        assert_decisions(&[
            (ALL, "debug", pool, Temporary, Some(DEBUG)),
            (ALL, "", lowered, Own, None),
            (ALL, "error", pool, Own, None),
            (ALL, "debug", off, Own, None),
            // Names.
            (NAMED, "db=debug", pool, Temporary, Some(DEBUG)),
            (NAMED, "trace,db=debug", pool, Temporary, Some(DEBUG)),
            (NAMED, "d=debug,db.pool.idle=debug", pool, Own, None),
            (TREES, "db.pool=debug", off, Temporary, Some(DEBUG)),
            (SPDLOG, "db.pool=debug", off, Own, None),
            (SPDLOG, "debug", apart, Own, None),
            (SPDLOG, "net/=debug", pool, Temporary, Some(DEBUG)),
            (TREES, "net/=debug", pool, Own, None),
            (JAVA, "a.py=debug", Logger { name: b"a.py", ..pool }, Temporary, Some(DEBUG)),
            (PYTHON, "a.py=debug", Logger { name: b"a.py", ..pool }, Own, None),
            (GLOG, "db=debug", pool, Own, None),
            (ABSEIL, "net=debug", pool, Temporary, Some(DEBUG)),
            (ABSEIL, "net=debug; unfiltered", pool, Own, None),
            // Trees.
            (TREES, "db=debug", child, Own, None),
            (TREES, "db=debug", orphan, Temporary, Some(DEBUG)),
            (TREES, "debug,root=warn", root, Temporary, Some(DEBUG)),
            (TREES, "warn,root=debug", root, Temporary, Some(DEBUG)),
            (JAVA, "ROOT=debug", root, Temporary, Some(DEBUG)),
            (PYTHON, "ROOT=debug", root, Own, None),
            (TREES, "db=trace db=debug", pool, Temporary, Some(DEBUG)),
            // Raising.
            (TREES, "db.pool=error", pool, Temporary, Some(ERROR)),
            (SPDLOG, "db.pool=error", pool, Own, None),
            (JAVA, "db.pool=error; recorder", child, Own, None),
            (PYTHON, "db.pool=error; recorder", child, Temporary, Some(INFO)),
            // The application wins.
            (ALL, "debug", changed, Overruled, None),
            (ALL, "debug", overruled, Overruled, None),
            (ALL, "trace; new", overruled, Temporary, Some(TRACE)),
            (SPDLOG, "; recorder", reset, Recorded, Some(DEBUG)),
            // The automatic recorder.
            (SPDLOG, "; recorder", pool, Recorded, Some(DEBUG)),
            (ABSEIL, "; recorder", pool, Recorded, Some(DEBUG)),
            (ABSEIL, "; recorder unfiltered", pool, Own, None),
            (GLOG, "; recorder", pool, Own, None),
            (FLAT, "trace; recorder", pool, Temporary, Some(TRACE)),
            (FLAT, "; recorder", shared, Own, None),
            (FLAT, "; recorder", unknown, Own, None),
        ]);
    }

    #[test]
    fn only_a_logger_with_known_sinks_is_reported_as_skipped() {
        for (lowest_other, is_skipped) in [(Some(TRACE), true), (Some(INFO), false), (None, false)]
        {
            let logger = Logger { own: INFO, lowest_other, ..Logger::default() };
            assert_eq!(decision("spdlog", "; recorder", &logger).is_skipped, is_skipped);
        }
    }

    #[test]
    fn a_copy_of_a_lowered_level_is_not_the_applications() {
        for (situation, attachment, is_default, own) in [
            ("; recorder", Attachment::Yes, false, INFO),
            ("; recorder", Attachment::No, true, INFO),
            ("; recorder", Attachment::No, false, DEBUG),
            ("", Attachment::Perhaps, true, INFO),
            ("", Attachment::Perhaps, false, DEBUG),
            ("", Attachment::Yes, true, DEBUG),
        ] {
            let source = Some(Source { own: INFO, is_default });
            let logger = Logger { own: DEBUG, attachment, source, ..Logger::default() };
            assert_eq!(decision("spdlog", situation, &logger).own, own, "{situation} {is_default}");
        }
    }

    #[test]
    fn a_flat_framework_chooses_the_recorders_form_once() {
        let now = Duration::from_secs(5);
        let unneeded = Form::Undecided(None);
        let recent = Form::Undecided(Some(now - SET_UP_TIME / 2));
        let overdue = Form::Undecided(Some(now - SET_UP_TIME));
        for (level, client_level, previous, is_enabled, is_needed, expected) in [
            (OFF, INFO, unneeded, true, true, unneeded),
            (DEBUG, DEBUG, unneeded, true, false, Form::Automatic),
            (DEBUG, INFO, overdue, true, true, Form::Explicit),
            (DEBUG, INFO, unneeded, false, true, Form::Undecided(Some(now))),
            (DEBUG, INFO, recent, false, true, recent),
            (DEBUG, INFO, overdue, false, false, unneeded),
            (DEBUG, INFO, overdue, false, true, Form::Automatic),
            (DEBUG, INFO, Form::Automatic, true, false, Form::Automatic),
            (DEBUG, TRACE, Form::Explicit, false, true, Form::Explicit),
        ] {
            let recorder =
                Recorder { level: threshold(level), client_level: threshold(client_level) };
            assert_eq!(recorder.form(previous, is_enabled, is_needed, now), expected);
        }
    }
}
