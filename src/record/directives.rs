//! Level directives such as `info,db=debug,net/pool.cc=trace`: parsing and matching.
//!
//! There are up to [`RULES_MAX`] rules. As in `RUST_LOG`, a name alone means `trace`. If several
//! match, the most specific wins, as [`Directives::threshold`] defines.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

use crate::record::Severity;

/// The maximum length in bytes of a string of directives, such as `info,db=debug`.
const DIRECTIVES_BYTES_MAX: usize = 4096;
/// The maximum number of rules, such as `db=debug`, in one comma-separated string of directives.
const RULES_MAX: usize = 64;
const SELECTOR_BYTES_MAX: usize = 256;
/// The levels of other logging libraries. Such a word is a mistake rather than a logger's name.
const FOREIGN_LEVELS: [&str; 12] = [
    "all", "verbose", "finest", "finer", "fine", "notice", "err", "severe", "crit", "critical",
    "none", "quiet",
];
/// The words that a level can be written as.
pub(crate) const LEVEL_WORDS: [&str; 8] =
    ["trace", "debug", "info", "warn", "warning", "error", "fatal", "off"];
/// A name with one of these endings is taken for a source file.
const SOURCE_EXTENSIONS: [&str; 10] =
    [".c", ".cc", ".cpp", ".cxx", ".h", ".hpp", ".java", ".kt", ".py", ".rs"];

/// A default level, and levels for individual loggers, modules and source paths.
///
/// ```
/// let directives: logdrive::config::Directives = "info, db=DEBUG, net/pool.cc=off".parse()?;
/// assert_eq!(directives.to_string(), "info,db=debug,net/pool.cc=off");
/// # Ok::<(), logdrive::config::DirectivesError>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Directives {
    default: Option<Threshold>,
    /// The `selector=level` rules. No two have the same selector.
    rules: Vec<(String, Threshold)>,
}

/// The lowest severity that is logged, or `OFF`. A lower threshold is more verbose.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Threshold(u8);

/// Where a record comes from. Unknown parts are empty.
#[derive(Clone, Copy, Debug, Default)]
pub struct Origin<'a> {
    /// The logger name or target.
    pub logger: &'a [u8],
    /// The Rust module path.
    pub module: &'a [u8],
    /// The path of the source file.
    pub file: &'a [u8],
}

/// What the name in a level rule, such as `db` in `db=debug`, has matched. The variants are ordered
/// from least to most specific, and the most specific match wins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Match {
    Module,
    Logger,
    Directory,
    Wildcard,
    File,
}

/// Why a text is not a list of level directives.
///
/// ```
/// let error = "db=loud".parse::<logdrive::config::Directives>().unwrap_err();
/// assert!(error.to_string().contains("loud"));
/// ```
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{0}")]
pub struct DirectivesError(String);

impl Threshold {
    /// Disables every severity.
    pub const OFF: Self = Self(Severity::Fatal as u8 + 1);

    /// Returns the threshold with this [number](Threshold::number).
    pub fn from_number(number: u8) -> Option<Self> {
        (number <= Self::OFF.0).then_some(Self(number))
    }

    fn parse(text: &str) -> Option<Self> {
        if text.eq_ignore_ascii_case("off") {
            return Some(Self::OFF);
        }
        text.parse::<Severity>().ok().map(Self::from)
    }

    /// Whether a record of this severity is logged.
    pub fn allows(self, severity: Severity) -> bool {
        severity as u8 >= self.0
    }

    /// The number of the lowest enabled severity; 6 for `OFF`.
    pub fn number(self) -> u8 {
        self.0
    }

    /// Returns the threshold's name as it is written in directives.
    pub fn name(self) -> &'static str {
        ["trace", "debug", "info", "warn", "error", "fatal", "off"][usize::from(self.0)]
    }
}

impl From<Severity> for Threshold {
    fn from(severity: Severity) -> Self {
        Self(severity as u8)
    }
}

impl<'a> Origin<'a> {
    /// Returns the origin of a record of which only the logger name is known.
    pub fn logger(name: &'a str) -> Self {
        Self { logger: name.as_bytes(), ..Self::default() }
    }
}

/// What the bindings and the command need of [`Directives`], beyond its public API.
#[doc(hidden)]
pub trait DirectivesExt {
    /// Iterates over the rules, such as `db=debug`. Yields the logger, module or path that each
    /// rule names, and the lowest severity that it enables.
    fn rules(&self) -> impl ExactSizeIterator<Item = (&str, Threshold)>;

    /// The level of records that no rule matches, if one was given. It is FATAL for `off`.
    fn default_level(&self) -> Option<Severity>;

    /// The threshold of records that no rule matches, if one was given.
    fn default_threshold(&self) -> Option<Threshold>;

    /// Whether there is neither a default level nor a rule.
    fn is_empty(&self) -> bool;

    /// The most verbose threshold among the rules that name source files or directories.
    fn lowest_of_paths(&self) -> Option<Threshold>;

    /// The most verbose threshold among the rules and the default.
    fn lowest(&self) -> Option<Threshold>;
}

impl DirectivesExt for Directives {
    fn rules(&self) -> impl ExactSizeIterator<Item = (&str, Threshold)> {
        self.rules.iter().map(|(selector, threshold)| (selector.as_str(), *threshold))
    }

    fn default_level(&self) -> Option<Severity> {
        Some(Severity::from_number(self.default?.0).unwrap_or(Severity::Fatal))
    }

    fn default_threshold(&self) -> Option<Threshold> {
        self.default
    }

    fn is_empty(&self) -> bool {
        self.default.is_none() && self.rules.is_empty()
    }

    fn lowest_of_paths(&self) -> Option<Threshold> {
        self.rules().filter(|(selector, _)| is_path(selector)).map(|(_, threshold)| threshold).min()
    }

    fn lowest(&self) -> Option<Threshold> {
        self.rules().map(|(_, threshold)| threshold).chain(self.default).min()
    }
}

impl Directives {
    /// Returns these directives with another default level.
    #[must_use]
    pub(crate) fn with_default(self, default: Option<Threshold>) -> Self {
        Self { default, ..self }
    }

    /// Returns a copy that has the same rules but no default level.
    pub(crate) fn without_default(&self) -> Self {
        Self { default: None, rules: self.rules.clone() }
    }

    /// Returns a bit for each rule that matches `origin`, in the order of [`Directives::rules`].
    pub(crate) fn matching_rules(&self, origin: Origin<'_>) -> u64 {
        let matches = self.rules().map(|(selector, _)| classify(selector.as_bytes(), origin));
        matches.zip(0..u64::BITS).map(|(found, at)| u64::from(found.is_some()) << at).sum()
    }

    /// Returns the lowest severity that is logged for records from `origin`. It comes from the most
    /// specific matching rule, or else from the default level. Returns `None` if there is neither.
    ///
    /// A rule that names a file is the most specific. It is followed by a file pattern with `*`, a
    /// directory, a logger and a module. Among rules of the same kind, the longer name wins. This
    /// does not allocate.
    pub(crate) fn threshold(&self, origin: Origin<'_>) -> Option<Threshold> {
        most_specific(&mut self.rules(), origin).or(self.default)
    }

    /// The least verbose threshold among the rules and the default.
    #[cfg(any(test, fuzzing))]
    pub(crate) fn highest(&self) -> Option<Threshold> {
        self.rules().map(|(_, threshold)| threshold).chain(self.default).max()
    }

    /// Returns whether a temporary change with these rules displaces the application's rule for
    /// `selector`. A change that `has_default` level displaces all rules, and a rule those for its
    /// descendants. A logger that is `off` may hold secrets, so only its very name changes it.
    pub(crate) fn displaces(
        &self,
        has_default: bool,
        selector: &str,
        threshold: Threshold,
    ) -> bool {
        if threshold == Threshold::OFF {
            return self.rules().any(|(own, _)| own == selector);
        }
        has_default || self.rules().any(|(own, _)| is_within(selector.as_bytes(), own.as_bytes()))
    }

    /// Returns the directives that are in effect during the temporary change `overrides`.
    #[must_use]
    pub(crate) fn overridden_by(&self, overrides: &Self) -> Self {
        let mut merged = self.clone();
        merged.default = overrides.default.or(self.default);

        let has_default = overrides.default.is_some();
        merged.rules.retain(|(name, level)| !overrides.displaces(has_default, name, *level));
        for (selector, threshold) in overrides.rules() {
            merged.set_rule(selector, threshold);
        }
        merged
    }

    fn set_rule(&mut self, selector: &str, threshold: Threshold) {
        self.rules.retain(|(other, _)| other != selector);
        self.rules.push((selector.to_owned(), threshold));
    }

    fn add(&mut self, directive: &str) -> Result<(), &'static str> {
        if let Some(threshold) = Threshold::parse(directive) {
            self.default = Some(threshold);
            return Ok(());
        }

        let (selector, level) = match directive.split_once('=') {
            Some((selector, level)) => (selector.trim(), level.trim()),
            None if directive.contains([' ', '*']) || resembles_level(directive) => {
                return Err(
                    "expected trace, debug, info, warn, error, fatal, off or a rule such as db=debug",
                );
            }
            // As in `RUST_LOG`, a name alone enables everything.
            None => (directive, "trace"),
        };

        check_selector(selector)?;
        let threshold = Threshold::parse(level)
            .ok_or("the level must be trace, debug, info, warn, error, fatal or off")?;
        self.set_rule(selector, threshold);
        Ok(())
    }
}

impl From<Severity> for Directives {
    fn from(level: Severity) -> Self {
        Self { default: Some(level.into()), rules: Vec::new() }
    }
}

impl FromStr for Directives {
    type Err = DirectivesError;

    fn from_str(text: &str) -> Result<Self, DirectivesError> {
        let mut directives = Self::default();
        if text.len() > DIRECTIVES_BYTES_MAX {
            return Err(DirectivesError(format!("longer than {DIRECTIVES_BYTES_MAX} bytes")));
        }

        for directive in text.split(',').map(str::trim).filter(|it| !it.is_empty()) {
            directives.add(directive).map_err(|reason| {
                let excerpt = &directive[..directive.floor_char_boundary(80)];
                DirectivesError(format!("`{}`: {reason}", excerpt.escape_debug()))
            })?;
            if directives.rules.len() > RULES_MAX {
                return Err(DirectivesError(format!("more than {RULES_MAX} rules")));
            }
        }

        if directives.is_empty() {
            return Err(DirectivesError("no level is given".to_owned()));
        }
        Ok(directives)
    }
}

impl fmt::Display for Directives {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        if let Some(level) = self.default {
            f.write_str(level.name())?;
            separator = ",";
        }
        for (selector, threshold) in self.rules() {
            write!(f, "{separator}{selector}={}", threshold.name())?;
            separator = ",";
        }
        Ok(())
    }
}

/// Returns the threshold of the most specific of `rules` whose selector matches the logger, module
/// or file in `origin`, or `None` if none matches. Among equally specific rules, the last one wins.
pub(crate) fn most_specific(
    rules: &mut dyn Iterator<Item = (&str, Threshold)>,
    origin: Origin<'_>,
) -> Option<Threshold> {
    let matches = rules.filter_map(|(selector, threshold)| {
        Some(((classify(selector.as_bytes(), origin)?, selector.len()), threshold))
    });
    matches.max_by_key(|(specificity, _)| *specificity).map(|(_, threshold)| threshold)
}

pub(super) fn check_selector(selector: &str) -> Result<(), &'static str> {
    let is_legal = |c: char| c.is_alphanumeric() || "._-:/*$+@# ".contains(c);
    if selector.is_empty() {
        return Err("a logger, module or path must precede `=`");
    }
    if selector.len() > SELECTOR_BYTES_MAX {
        return Err("the name is longer than 256 bytes");
    }
    if !selector.chars().all(is_legal) {
        return Err("a name consists of letters, digits, spaces and . _ - : / $ + @ #");
    }

    match selector.split_once('*') {
        Some((_, after)) if after.contains(['*', '/']) => {
            Err("`*` can appear once, in the file name, as in db/*.cc")
        }
        Some((before, "")) if before.is_empty() || before.ends_with(['.', ':']) => {
            Err("`*` matches file names only; a logger name already includes its children")
        }
        Some(_) | None => Ok(()),
    }
}

fn is_path(selector: &str) -> bool {
    selector.contains(['/', '*']) || SOURCE_EXTENSIONS.iter().any(|it| selector.ends_with(it))
}

/// Returns whether `word` is probably meant as a level: a number, another library's level, or one
/// of ours with swapped letters, or with a letter too many or too few.
fn resembles_level(word: &str) -> bool {
    let word = word.to_ascii_lowercase();
    let is_misspelled = |level: &str| {
        let difference =
            |letter: char| word.matches(letter).count().abs_diff(level.matches(letter).count());
        word.len() <= level.len() + 1 && ('a'..='z').map(difference).sum::<usize>() <= 1
    };
    word.bytes().all(|byte| byte.is_ascii_digit())
        || FOREIGN_LEVELS.contains(&word.as_str())
        || LEVEL_WORDS.into_iter().any(is_misspelled)
}

pub(super) fn classify(selector: &[u8], origin: Origin<'_>) -> Option<Match> {
    let Origin { logger, module, file } = origin;
    if let Some(star) = selector.iter().position(|byte| *byte == b'*') {
        let before = &selector[..star];
        let after = &selector[star + 1..];
        let is_name = |rest: &[u8]| rest.ends_with(after) && !rest.contains(&b'/');
        let is_match = !file.is_empty() && remainders(file, before).any(is_name);
        return is_match.then_some(Match::Wildcard);
    }

    if selector.ends_with(b"/") {
        return remainders(file, selector).next().map(|_| Match::Directory);
    }

    if remainders(file, selector).any(<[u8]>::is_empty) {
        Some(Match::File)
    } else if is_within(logger, selector) {
        Some(Match::Logger)
    } else {
        is_within(module, selector).then_some(Match::Module)
    }
}

/// Finds each place where `prefix` occurs at the start of a component of `path`, and yields the
/// rest of the path after it. For example, `net/` in `src/net/a.cc` yields `a.cc`.
fn remainders<'a>(path: &'a [u8], prefix: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
    let starts = (0..path.len()).filter(|at| *at == 0 || path[at - 1] == b'/');
    starts.filter_map(|at| path[at..].strip_prefix(prefix))
}

/// Whether `name` is `ancestor` or one of its descendants.
fn is_within(name: &[u8], ancestor: &[u8]) -> bool {
    matches!(name.strip_prefix(ancestor), Some([] | [b'.' | b'$' | b'/', ..] | [b':', b':', ..]))
}

/// Fuzzes the parsing and matching of level directives. The first line of `input` is parsed as
/// directives. The next three are the logger name, module and file whose level is then looked up.
#[cfg(any(test, fuzzing))]
pub fn fuzz(input: &[u8]) {
    let mut lines = input.split(|byte| *byte == b'\n');
    let mut next = || lines.next().unwrap_or_default();
    let directives = match String::from_utf8_lossy(next()).parse::<Directives>() {
        Ok(directives) => directives,
        Err(error) => return assert!(!error.0.contains(char::is_control)),
    };

    assert!(directives.rules.len() <= RULES_MAX);
    assert_eq!(directives.to_string().parse().as_ref(), Ok(&directives));
    assert_eq!(directives.overridden_by(&directives), directives);

    let threshold = directives.threshold(Origin { logger: next(), module: next(), file: next() });
    assert!(threshold.is_none_or(|threshold| {
        (directives.lowest()..=directives.highest()).contains(&Some(threshold))
    }));
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn level(directives: &str, [logger, module, file]: [&str; 3]) -> &'static str {
        let [logger, module, file] = [logger, module, file].map(str::as_bytes);
        let directives: Directives = directives.parse().unwrap();
        directives.threshold(Origin { logger, module, file }).map_or("unset", Threshold::name)
    }

    #[test]
    fn selectors_match_whole_components() {
        for (selector, origin, is_match) in [
            ("db", ["db", "", ""], true),
            ("db", ["db.pool", "", ""], true),
            ("db", ["", "db::pool", ""], true),
            ("db", ["dbus", "shop::db", "db/a.cc"], false),
            ("shop.Cart", ["shop.Cart$Item", "", ""], true),
            ("pool.cc", ["", "", "pool.cc"], true),
            ("net/pool.cc", ["", "", "/src/net/pool.cc"], true),
            ("net/pool.cc", ["", "", "/src/subnet/pool.cc"], false),
            ("pool.c", ["", "", "net/pool.cc"], false),
            ("net/", ["", "", "src/net/tcp/a.cc"], true),
            ("net/", ["net", "", "src/subnet/a.cc"], false),
            ("/src/", ["", "", "/src/a.cc"], true),
            ("db/*.cc", ["", "", "src/db/a.cc"], true),
            ("db/*.cc", ["", "", "src/db/sql/a.cc"], false),
            ("db/*.cc", ["", "", "src/db/a.h"], false),
            ("pool*", ["", "", "net/pool_test.cc"], true),
            ("pool*", ["pool", "", ""], false),
        ] {
            let expected = if is_match { "off" } else { "unset" };
            assert_eq!(
                level(&format!("{selector}=off"), origin),
                expected,
                "{selector} {origin:?}"
            );
        }
    }

    #[test]
    fn invalid_directives_are_explained() {
        let many = Vec::from_iter((0..=RULES_MAX).map(|n| format!("m{n}=info"))).join(",");
        for (text, reason) in [
            (" , ", "no level is given"),
            ("inof", "`inof`: expected trace, debug"),
            ("verbose", "`verbose`: expected trace, debug"),
            ("10", "`10`: expected trace, debug"),
            ("db debug", "`db debug`: expected trace, debug"),
            ("info,db=loud", "`db=loud`: the level must be"),
            ("=debug", "must precede `=`"),
            ("a[b]=debug", "a name consists of"),
            ("a\u{1b}=debug", "`a\\u{1b}=debug`"),
            ("*/a.cc=debug", "`*` can appear once"),
            ("com.shop.*=debug", "already includes its children"),
            (&format!("{}=info", "a".repeat(257)), "longer than 256 bytes"),
            (&"info,".repeat(820), "longer than 4096 bytes"),
            (&many, "more than 64 rules"),
        ] {
            let error = text.parse::<Directives>().unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }

    #[test]
    fn the_forms_of_rust_log_are_accepted() {
        for (text, parsed) in [
            ("off", "off"),
            ("OFF,db=debug", "off,db=debug"),
            ("db", "db=trace"),
            ("warn, warp ,my app = info", "warn,warp=trace,my app=info"),
        ] {
            assert_eq!(text.parse::<Directives>().unwrap().to_string(), parsed);
        }
    }

    #[test]
    fn overrides_displace_the_rules_below_them_unless_those_are_off() {
        let configured: Directives = "warn,db.pool=error,net=info,db.wire=off".parse().unwrap();
        let merged = |text: &str| configured.overridden_by(&text.parse().unwrap()).to_string();
        assert_eq!(merged("db=debug"), "warn,net=info,db.wire=off,db=debug");
        assert_eq!(merged("trace"), "trace,db.wire=off");
        assert_eq!(merged("db.wire=info"), "warn,db.pool=error,net=info,db.wire=info");
    }

    proptest! {
        #[test]
        fn the_most_specific_rule_wins_in_any_order(
            ranks in proptest::sample::subsequence(Vec::from_iter(0..9usize), 1..=9).prop_shuffle(),
        ) {
            let selectors =
                ["shop", "shop::io", "db", "db.pool", "net/", "src/net/", "*.rs", "a.rs", "net/a.rs"];
            let best = *ranks.iter().max().unwrap();
            let rule = |rank: &usize| {
                format!("{}={}", selectors[*rank], if *rank == best { "debug" } else { "off" })
            };
            let text = format!("{},info", Vec::from_iter(ranks.iter().map(rule)).join(","));
            prop_assert_eq!(level(&text, ["db.pool.x", "shop::io::y", "src/net/a.rs"]), "debug");
            prop_assert_eq!(level(&text, ["web", "cart", "b.cc"]), "info");
        }

        #[test]
        fn parsed_directives_round_trip_through_display(
            text in "(([ab./*: ]{0,5}=)?(info|OFF|warning| trace|x),){0,4}(\n[ab./:]{0,8}){3}",
        ) {
            fuzz(text.as_bytes());
        }
    }
}
