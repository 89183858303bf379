//! Parses option values: sizes, durations, counts, flags and choices. Also describes the valid
//! values for error messages.
//!
//! Invariant: an ambiguous value is rejected, never guessed.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use crate::record::redact::Detectors;

/// One kibibyte.
pub(super) const KIB: u64 = 1 << 10;
/// One mebibyte.
pub(super) const MIB: u64 = 1 << 20;
/// One gibibyte.
pub(super) const GIB: u64 = 1 << 30;

/// The type and the range of an option.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// A number of bytes, `min..=max`.
    Bytes(u64, u64),
    /// A number of bytes that is a multiple of 4096, `min..=max`.
    Pages(u64, u64),
    /// A time span, `min..=max`.
    Duration(Duration, Duration),
    /// A plain number, `min..=max`.
    Count(u64, u64),
    /// One of these words.
    Choice(&'static [&'static str]),
    /// One of these words, or a time span `min..=max`.
    ChoiceOrDuration(&'static [&'static str], Duration, Duration),
    /// `true` or `false`.
    Flag,
    /// A string that the function accepts, with a description of the valid ones.
    Text(&'static str, fn(&str) -> bool),
    /// A path of the file system.
    Path,
}

/// The values that an option accepts, and any special meaning of 0 or an empty path.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct Accepts {
    /// Type and range.
    pub kind: Kind,
    /// If 0 or an empty value leaves the option unset, a description of what that means, such as
    /// "none". Otherwise `None`.
    pub unset: Option<&'static str>,
}

impl Accepts {
    pub(super) const fn of(kind: Kind) -> Self {
        Self { kind, unset: None }
    }

    pub(super) const fn or_unset(kind: Kind, meaning: &'static str) -> Self {
        Self { kind, unset: Some(meaning) }
    }
}

impl Kind {
    /// The kind in one word: `size`, `duration`, `count`, `choice`, `flag`, `text` or `path`.
    pub const fn name(&self) -> &'static str {
        match self {
            Kind::Bytes(..) | Kind::Pages(..) => "size",
            Kind::Duration(..) => "duration",
            Kind::Count(..) => "count",
            Kind::Choice(_) | Kind::ChoiceOrDuration(..) => "choice",
            Kind::Flag => "flag",
            Kind::Text(..) => "text",
            Kind::Path => "path",
        }
    }
}

impl fmt::Display for Accepts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(meaning) = self.unset
            && !matches!(self.kind, Kind::Path | Kind::Text(..))
        {
            write!(f, "0 ({meaning}) or ")?;
        }
        match self.kind {
            Kind::Bytes(min, max) => {
                write!(f, "a size from {} to {}", display_bytes(min), display_bytes(max))
            }
            Kind::Pages(min, max) => {
                let (min, max) = (display_bytes(min), display_bytes(max));
                write!(f, "a multiple of 4KiB from {min} to {max}")
            }
            Kind::Duration(min, max) => {
                let (min, max) = (display_duration(min), display_duration(max));
                write!(f, "a duration with a unit (us, ms, s, m, h, d, w) from {min} to {max}")
            }
            Kind::Count(min, max) => write!(f, "an integer from {min} to {max}"),
            Kind::Choice(words) => write!(f, "one of {}", words.join(", ")),
            Kind::ChoiceOrDuration(words, min, max) => {
                let (min, max) = (display_duration(min), display_duration(max));
                write!(f, "one of {}, or a duration from {min} to {max}", words.join(", "))
            }
            Kind::Flag => f.write_str("true or false"),
            Kind::Text(rule, _) => f.write_str(rule),
            Kind::Path => f.write_str("a path without NUL, of at most 4096 bytes"),
        }
    }
}

/// A Rust type that the value of an option can be parsed into.
///
/// `parse` returns `None` for an invalid value. The error message then describes the valid values
/// with [`Accepts`].
pub(super) trait Value: Sized {
    /// Whether errors must omit the text.
    const IS_CONFIDENTIAL: bool = false;

    fn parse(text: &str, kind: &Kind) -> Option<Self>;

    /// Describes which part of an invalid value is wrong, for types whose values have several
    /// parts.
    fn explain(_text: &str) -> Option<String> {
        None
    }

    /// Returns whether `text` means that an optional value is not set. By default, that is a size
    /// or duration of zero.
    fn is_unset(text: &str) -> bool {
        parse_bytes(text) == Some(0) || parse_duration(text) == Some(Duration::ZERO)
    }
}

impl<T: Value> Value for Option<T> {
    const IS_CONFIDENTIAL: bool = T::IS_CONFIDENTIAL;

    fn parse(text: &str, kind: &Kind) -> Option<Self> {
        if T::is_unset(text) { Some(None) } else { T::parse(text, kind).map(Some) }
    }
}

impl Value for u64 {
    fn parse(text: &str, kind: &Kind) -> Option<Self> {
        let (value, min, max) = match *kind {
            Kind::Bytes(min, max) => (parse_bytes(text)?, min, max),
            Kind::Pages(min, max) => {
                (parse_bytes(text).filter(|bytes| bytes.is_multiple_of(PAGE_BYTES))?, min, max)
            }
            Kind::Count(min, max) => (parse_number(text)?, min, max),
            Kind::Duration(..) | Kind::Choice(_) | Kind::ChoiceOrDuration(..) => return None,
            Kind::Flag | Kind::Text(..) | Kind::Path => return None,
        };
        (min..=max).contains(&value).then_some(value)
    }
}

impl Value for u32 {
    fn parse(text: &str, kind: &Kind) -> Option<Self> {
        u64::parse(text, kind).and_then(|value| u32::try_from(value).ok())
    }
}

/// The value of an option whose setter in the builder takes anything that can be printed.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Printable<T>(pub T);

impl<T: Value> Value for Printable<T> {
    fn parse(text: &str, kind: &Kind) -> Option<Self> {
        T::parse(text, kind).map(Self)
    }
}

impl Value for Detectors {
    fn parse(text: &str, _: &Kind) -> Option<Self> {
        Self::parse(text)
    }
}

impl Value for Duration {
    fn parse(text: &str, kind: &Kind) -> Option<Self> {
        let (Kind::Duration(min, max) | Kind::ChoiceOrDuration(_, min, max)) = *kind else {
            return None;
        };
        // Where a month would be valid, `1M` is more likely meant as that than as a minute.
        if max >= Duration::from_secs(31 * 24 * 3600) && text.trim().ends_with('M') {
            return None;
        }
        parse_duration(text).filter(|value| (min..=max).contains(value))
    }
}

impl Value for bool {
    fn parse(text: &str, _: &Kind) -> Option<Self> {
        if is_word(text, "true") {
            Some(true)
        } else if is_word(text, "false") {
            Some(false)
        } else {
            None
        }
    }
}

impl Value for String {
    fn parse(text: &str, kind: &Kind) -> Option<Self> {
        let Kind::Text(_, accepted) = *kind else { return None };
        accepted(text).then(|| text.to_owned())
    }

    fn is_unset(text: &str) -> bool {
        text.is_empty()
    }
}

/// A string that may contain a credential, so that errors and `Debug` omit it.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq)]
pub struct Confidential(pub(super) String);

impl Confidential {
    pub(super) const HIDDEN: &str = "(hidden)";
}

impl std::ops::Deref for Confidential {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Confidential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Self::HIDDEN)
    }
}

impl Value for Confidential {
    const IS_CONFIDENTIAL: bool = true;

    fn parse(text: &str, kind: &Kind) -> Option<Self> {
        <String as Value>::parse(text, kind).map(Self)
    }

    fn is_unset(text: &str) -> bool {
        text.is_empty()
    }
}

impl Value for PathBuf {
    fn parse(text: &str, _: &Kind) -> Option<Self> {
        let accepted = (1..=PATH_BYTES_MAX).contains(&text.len()) && !text.contains('\0');
        accepted.then(|| PathBuf::from(text))
    }

    fn is_unset(text: &str) -> bool {
        text.is_empty()
    }
}

/// Returns whether `text` equals `word`, ignoring case and surrounding spaces.
pub(super) fn is_word(text: &str, word: &str) -> bool {
    text.trim().eq_ignore_ascii_case(word)
}

/// Parses a size such as `1000000`, `64KiB` or `1.5 MB`. The unit is optional, and may be binary or
/// decimal.
pub fn parse_bytes(text: &str) -> Option<u64> {
    scaled(text, &BYTE_UNITS)
}

/// Parses a duration such as `250us`, `5 ms`, `1.5s`, `1h30m`, `1d` or `2w`. Only `0` may omit the
/// unit.
pub fn parse_duration(text: &str) -> Option<Duration> {
    if parse_number(text) == Some(0) {
        return Some(Duration::ZERO);
    }

    let mut micros = 0_u64;
    let mut rest = text.trim();
    loop {
        let unit = rest.find(|character: char| character.is_ascii_alphabetic())?;
        let next = rest[unit..].find(|character: char| character.is_ascii_digit());
        let (term, after) = rest.split_at(next.map_or(rest.len(), |next| unit + next));

        let value = scaled(term, &TIME_UNITS).or_else(|| scaled(term, &CALENDAR_UNITS))?;
        micros = micros.checked_add(value)?;

        if after.is_empty() {
            return Some(Duration::from_micros(micros));
        }
        rest = after;
    }
}

/// A whole number without sign, unit or separators.
pub(super) fn parse_number(text: &str) -> Option<u64> {
    let text = text.trim();
    // `parse` alone would accept a plus sign.
    let has_only_digits = text.bytes().all(|byte| byte.is_ascii_digit());
    if has_only_digits { text.parse().ok() } else { None }
}

/// Suggests unambiguous spellings for a size such as `64M`, whose unit could be decimal or binary.
pub(super) fn advice(text: &str, kind: &Kind) -> Option<String> {
    let number = text.trim().strip_suffix(['k', 'K', 'm', 'M', 'g', 'G', 't', 'T'])?;
    let unit = text.trim()[number.len()..].to_ascii_uppercase();

    let valid = ["iB", "B"].into_iter().filter_map(|suffix| {
        let size = format!("{number}{unit}{suffix}");
        u64::parse(&size, kind).map(|bytes| format!("{size} ({bytes} bytes)"))
    });
    let valid = Vec::from_iter(valid).join(" or ");
    (!valid.is_empty()).then(|| format!("write {valid}"))
}

/// The size in the largest unit that divides it.
pub(super) fn display_bytes(bytes: u64) -> String {
    let units = [("TiB", GIB << 10), ("GiB", GIB), ("MiB", MIB), ("KiB", KIB)];
    match units.iter().find(|(_, factor)| bytes >= *factor && bytes.is_multiple_of(*factor)) {
        Some((unit, factor)) => format!("{}{unit}", bytes / factor),
        None => bytes.to_string(),
    }
}

/// The duration in the largest unit that divides it.
pub(super) fn display_duration(duration: Duration) -> String {
    let micros = duration.as_micros();
    let unit =
        TIME_UNITS.iter().rev().find(|(_, factor)| micros.is_multiple_of(u128::from(*factor)));
    match unit {
        Some((name, factor)) if micros > 0 => format!("{}{name}", micros / u128::from(*factor)),
        Some(_) | None => "0".to_owned(),
    }
}

/// Parses a number with a unit. Returns `None` unless it is a whole number of the smallest unit.
fn scaled(text: &str, units: &[(&str, u64)]) -> Option<u64> {
    let text = text.trim();
    let digits = text.bytes().take_while(|byte| byte.is_ascii_digit() || *byte == b'.').count();
    let (number, unit) = text.split_at(digits);
    let (_, factor) = *units.iter().find(|(name, _)| is_word(unit, name))?;

    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    let whole = whole.parse::<u64>().ok()?.checked_mul(factor)?;
    let numerator = fraction.parse::<u64>().ok()?.checked_mul(factor)?;
    let denominator = 10u64.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    if !numerator.is_multiple_of(denominator) {
        return None;
    }

    whole.checked_add(numerator / denominator)
}

const BYTE_UNITS: [(&str, u64); 14] = [
    ("", 1),
    ("B", 1),
    ("KiB", KIB),
    ("MiB", MIB),
    ("GiB", GIB),
    ("TiB", GIB << 10),
    // These are Kubernetes' spellings.
    ("Ki", KIB),
    ("Mi", MIB),
    ("Gi", GIB),
    ("Ti", GIB << 10),
    ("KB", 1_000),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
    ("TB", 1_000_000_000_000),
];

/// The time units in microseconds, in ascending order.
const TIME_UNITS: [(&str, u64); 5] =
    [("us", 1), ("ms", 1_000), ("s", 1_000_000), ("m", 60_000_000), ("h", 3_600_000_000)];

/// Days and weeks in microseconds. They are parsed, but durations are displayed in hours.
const CALENDAR_UNITS: [(&str, u64); 2] = [("d", 86_400_000_000), ("w", 7 * 86_400_000_000)];

const PAGE_BYTES: u64 = 4 * KIB;

/// `PATH_MAX` of Linux.
const PATH_BYTES_MAX: usize = 4096;

/// A value that [`Builder`](crate::config::Builder) accepts for an option of type `T`. For
/// `Option<T>`, pass a plain `T`.
///
/// ```
/// let linger = std::time::Duration::from_millis(20);
/// let builder = logdrive::Client::builder().name("shop").linger(linger);
/// ```
pub trait OptionValue<T> {
    /// Returns the value as [`Config::set`](crate::Config::set) spells it, or `None` if it is not
    /// UTF-8.
    fn into_option_text(self) -> Option<String>;
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn sizes_are_read_in_binary_and_decimal_units() {
        for (text, bytes) in [
            ("0", 0),
            ("1000000", 1_000_000),
            ("7B", 7),
            ("64KiB", 65_536),
            ("64KB", 64_000),
            ("1TiB", 1 << 40),
            ("2MB", 2_000_000),
            (" 64 kib\r", 65_536),
            ("1.5MiB", 3 << 19),
            ("16Mi", 16 << 20),
            ("0.25 KB", 250),
        ] {
            assert_eq!(parse_bytes(text), Some(bytes), "{text}");
        }
    }

    #[test]
    fn invalid_numbers_and_unknown_units_are_rejected() {
        let sizes =
            ["", "KiB", "64k", "1 0", "-1", "+1", "1.5", ".5KiB", "1.KiB", "1.2.3KB", "0x10"];
        for text in sizes.into_iter().chain(["99999999999999999999", "99999999999TiB", "１"]) {
            assert_eq!(parse_bytes(text), None, "{text}");
        }
        for text in ["5", "ms", "1.5us", "1y", "1h30", "-1s", "18446744073709551615h"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }

    #[test]
    fn durations_are_read_in_every_unit() {
        for (text, micros) in
            [("0", 0), ("250us", 250), ("5 ms", 5_000), ("1.5S", 1_500_000), ("1m", 60_000_000)]
        {
            assert_eq!(parse_duration(text), Some(Duration::from_micros(micros)), "{text}");
        }
        for (text, hours) in [("1h", 1), ("1d", 24), ("2w", 336), ("1h60m", 2), ("1d 12h", 36)] {
            assert_eq!(parse_duration(text), Some(Duration::from_secs(hours * 3600)), "{text}");
        }
    }

    #[test]
    fn an_ambiguous_unit_gets_a_suggestion() {
        let size = Kind::Bytes(KIB, GIB);
        let expected = "write 2MiB (2097152 bytes) or 2MB (2000000 bytes)";
        assert_eq!(advice("2m", &size).as_deref(), Some(expected));
        assert_eq!(advice("1k", &size).as_deref(), Some("write 1KiB (1024 bytes)"));
        assert_eq!(advice("2g", &size), None);
        assert_eq!(advice("2x", &size), None);
        assert_eq!(advice("2m", &Kind::Count(1, 2)), None);
    }

    #[test]
    fn a_capital_m_is_a_minute_only_where_it_cannot_mean_a_month() {
        let minute = Duration::from_secs(60);
        let parse =
            |text, days: u32| Duration::parse(text, &Kind::Duration(minute, minute * 1440 * days));
        assert_eq!(parse("1M", 1), Some(minute));
        assert_eq!(parse("1M", 366), None);
        assert_eq!(parse("1m", 366), Some(minute));
    }

    #[test]
    fn zero_of_an_optional_value_is_unset_in_any_unit() {
        let kind = Kind::Bytes(MIB, GIB);
        assert_eq!(Option::<u64>::parse("0", &kind), Some(None));
        assert_eq!(Option::<u64>::parse("0MiB", &kind), Some(None));
        assert_eq!(Option::<u64>::parse("1KiB", &kind), None, "below the range is not unset");
        let kind = Kind::Duration(Duration::from_secs(1), Duration::from_secs(9));
        assert_eq!(Option::<Duration>::parse("0s", &kind), Some(None));
    }

    proptest! {
        #[test]
        fn displayed_values_round_trip(bytes in any::<u64>(), micros in any::<u64>()) {
            prop_assert_eq!(parse_bytes(&display_bytes(bytes)), Some(bytes));
            let duration = Duration::from_micros(micros);
            prop_assert_eq!(parse_duration(&display_duration(duration)), Some(duration));
        }

        #[test]
        fn no_text_makes_a_parser_panic(text in any::<String>()) {
            let _ = (parse_bytes(&text), parse_duration(&text), parse_number(&text));
        }
    }
}
