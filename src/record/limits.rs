//! The value of `site.rate_max`: a default rate, and rates for loggers, paths and lines.

use std::fmt;

use crate::record::directives;
use crate::record::site::label::Label;

const TEXT_BYTES_MAX: usize = 4096;
const RULES_MAX: usize = 64;
/// The units of a rate, with their lengths in seconds.
const UNITS: [(&str, u16); 3] = [("s", 1), ("m", 60), ("h", 3600)];

/// The number of records that a call site may log in a period. A count of 0 means no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rate {
    pub(crate) count: u32,
    pub(crate) seconds: u16,
}

impl Rate {
    const OFF: Self = Self { count: 0, seconds: 1 };

    fn parse(text: &str) -> Option<Self> {
        if matches!(text, "off" | "0") {
            return Some(Self::OFF);
        }

        let (count, unit) = text.split_once('/')?;
        let (_, seconds) = UNITS.into_iter().find(|(name, _)| *name == unit)?;
        let count = count.parse().ok()?;
        Some(if count == 0 { Self::OFF } else { Self { count, seconds } })
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match UNITS.iter().find(|(_, seconds)| *seconds == self.seconds && self.count > 0) {
            Some((unit, _)) => write!(f, "{}/{unit}", self.count),
            None => f.write_str("off"),
        }
    }
}

/// Rate limits, such as `100/s,audit=off,src/db.rs:12=1/m`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    default: Option<Rate>,
    /// Whether the default also applies to records without a call site, by their logger. Only an
    /// operator's does, because such records may come from unrelated statements.
    covers_all: bool,
    rules: Vec<Rule>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Rule {
    /// As in a level directive, or a path and a line.
    selector: String,
    rate: Rate,
    is_temporary: bool,
}

impl Rule {
    /// Returns `None` if the rule does not match, and otherwise a rank that grows with its
    /// precision.
    fn rank(&self, label: &Label<'_>) -> Option<impl Ord + use<>> {
        let (name, line) = split_line(&self.selector);
        let kind = directives::classify(name.as_bytes(), label.origin)?;
        if line.is_some_and(|line| line != label.line) {
            return None;
        }

        Some((line.is_some(), kind, name.len()))
    }
}

impl Limits {
    /// Parses the value of `site.rate_max`.
    pub fn parse(text: &str) -> Option<Self> {
        let mut limits = Self::default();
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            let Some((selector, rate)) = part.split_once('=') else {
                limits.default = Some(Rate::parse(part)?);
                continue;
            };
            let selector = selector.trim().to_owned();
            directives::check_selector(split_line(&selector).0).ok()?;
            limits.set(Rule { selector, rate: Rate::parse(rate.trim())?, is_temporary: false });
        }

        let is_bounded = text.len() <= TEXT_BYTES_MAX && limits.rules.len() <= RULES_MAX;
        (is_bounded && limits != Self::default()).then_some(limits)
    }

    fn set(&mut self, rule: Rule) {
        self.rules.retain(|other| other.selector != rule.selector);
        self.rules.push(rule);
    }

    /// Returns the limits that are in effect during a `temporary` change. A temporary default of
    /// `off` lifts all configured limits.
    pub(crate) fn overridden_by(mut self, temporary: &Self) -> Self {
        if temporary.default == Some(Rate::OFF) {
            self.rules.clear();
        }
        self.default = temporary.default.or(self.default);
        self.covers_all = temporary.default.is_some();
        for rule in &temporary.rules {
            self.set(Rule { is_temporary: true, ..rule.clone() });
        }
        self
    }

    /// Returns whether no call is limited.
    pub(crate) fn is_off(&self) -> bool {
        self.rules.iter().map(|rule| rule.rate).chain(self.default).all(|rate| rate == Rate::OFF)
    }

    pub(crate) fn has_rules(&self) -> bool {
        !self.rules.is_empty()
    }

    /// Returns the rate of the call site with this `label`.
    pub(crate) fn rate(&self, label: &Label<'_>) -> Rate {
        let matching = self.rules.iter().filter_map(|rule| Some((rule.rank(label)?, rule.rate)));
        let by_rule = matching.max_by(|one, other| one.0.cmp(&other.0)).map(|(_, rate)| rate);
        let default = self.default.filter(|_| self.covers_all || label.is_site());
        by_rule.or(default).unwrap_or(Rate::OFF)
    }

    /// Iterates over the selectors of the rules.
    pub fn selectors(&self) -> impl Iterator<Item = &str> {
        self.rules.iter().map(|rule| rule.selector.as_str())
    }

    fn temporary_rules(&self) -> impl Iterator<Item = (&Rule, u32)> {
        self.rules.iter().filter(|rule| rule.is_temporary).zip(0..u64::BITS)
    }

    /// Returns a bit for each temporary rule that matches `label`.
    pub(crate) fn matching_rules(&self, label: &Label<'_>) -> u64 {
        self.temporary_rules().map(|(rule, at)| u64::from(rule.rank(label).is_some()) << at).sum()
    }

    /// Returns the selectors of the temporary rules whose bit is not in `matched`.
    pub(crate) fn unmatched_rules(&self, matched: u64) -> Vec<String> {
        let unmatched = self.temporary_rules().filter(|(_, at)| matched >> at & 1 == 0);
        unmatched.map(|(rule, _)| rule.selector.clone()).collect()
    }
}

impl fmt::Display for Limits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let default = self.default.or(self.rules.is_empty().then_some(Rate::OFF));
        let rules = self.rules.iter().map(|rule| format!("{}={}", rule.selector, rule.rate));
        let parts = Vec::from_iter(default.iter().map(Rate::to_string).chain(rules));
        f.write_str(&parts.join(","))
    }
}

/// Splits `pool.cc:12` into its path and line.
fn split_line(selector: &str) -> (&str, Option<u32>) {
    match selector.rsplit_once(':').and_then(|(path, line)| Some((path, line.parse().ok()?))) {
        Some((path, line)) => (path, Some(line)),
        None => (selector, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::directives::Origin;

    fn rate(limits: &Limits, logger: &str, file: &str, line: u32) -> String {
        let origin = Origin { logger: logger.as_bytes(), module: b"", file: file.as_bytes() };
        limits.rate(&Label::of_call(origin, line, b"")).to_string()
    }

    #[test]
    fn the_most_specific_rule_applies() {
        let limits =
            Limits::parse("100/s, audit=off, db=10/m, db.rs=5/s, src/db.rs:12=1/h").unwrap();
        assert_eq!(rate(&limits, "web", "src/web.rs", 12), "100/s");
        assert_eq!(rate(&limits, "audit.login", "src/web.rs", 1), "off");
        assert_eq!(rate(&limits, "db", "src/pool.rs", 12), "10/m");
        assert_eq!(rate(&limits, "db", "src/db.rs", 11), "5/s");
        assert_eq!(rate(&limits, "db", "/shop/src/db.rs", 12), "1/h");
        assert_eq!([rate(&limits, "db", "", 0), rate(&limits, "web", "", 0)], ["10/m", "off"]);
    }

    #[test]
    fn a_temporary_limit_keeps_the_configured_rules_unless_it_is_off() {
        let configured = Limits::parse("100/s,audit=off,db=9/s").unwrap();
        let merged = |text: &str| configured.clone().overridden_by(&Limits::parse(text).unwrap());
        assert_eq!(merged("db=1/s").to_string(), "100/s,audit=off,db=1/s");
        assert_eq!(merged("db=1/s").unmatched_rules(0), ["db"]);
        assert_eq!(rate(&merged("5/s"), "web", "", 0), "5/s");
        assert!(merged("off").is_off());
    }

    #[test]
    fn invalid_limits_are_refused() {
        for text in ["", "9", "9/d", "-1/s", "db", "db=9", "=9/s", ":12=9/s", "a[b]=9/s"] {
            assert_eq!(Limits::parse(text), None, "{text}");
        }
    }
}
