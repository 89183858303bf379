//! Recognizes the names that log rotation gives to files.
//!
//! A name only makes a file a candidate. Its content decides whether it is read, and from where.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::path::{Path, PathBuf};

const COMPRESSED: [&str; 8] = [".gz", ".zst", ".zstd", ".zip", ".bz2", ".xz", ".lz4", ".Z"];
const TEMPORARY: &str = ".tmp";
const SEPARATORS: [char; 3] = ['.', '-', '_'];
/// A number with this many digits is a date.
const DATE_DIGITS: usize = 6;

/// Where rotation put the number or date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Style {
    /// `app.log.1`, `app.log-20260101.gz` or `app.log.gz`.
    Suffix,
    /// `app-2026-01-01.log` or `app.1.log.gz`.
    Infix,
    /// `app-2.log`, which may as well be the log of another process.
    Ambiguous,
}

/// The file name of `path`.
pub(crate) fn of(path: &Path) -> Cow<'_, str> {
    path.file_name().unwrap_or_default().to_string_lossy()
}

pub(crate) fn directory(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

/// The paths that a file may have had in its directory before rotation.
pub(crate) fn original_paths(path: &Path) -> Vec<PathBuf> {
    originals(&of(path)).iter().map(|(name, _)| path.with_file_name(name)).collect()
}

pub(crate) fn is_compressed(name: &str) -> bool {
    COMPRESSED.iter().any(|extension| name.ends_with(extension))
}

pub(crate) fn is_temporary(name: &str) -> bool {
    name.ends_with(TEMPORARY)
}

/// Returns the names that the file `name` may have had before rotation, such as `app.log` for
/// `app.log.1.gz`. The most similar name comes first.
pub(crate) fn originals(name: &str) -> Vec<(String, Style)> {
    let bare = name.strip_suffix(TEMPORARY).unwrap_or(name);
    let bare = COMPRESSED.iter().find_map(|extension| bare.strip_suffix(extension)).unwrap_or(bare);

    let mut found: Vec<(String, Style)> = Vec::new();
    if bare != name {
        found.push((bare.to_owned(), Style::Suffix));
    }
    found.extend(without_counter(bare).map(|stem| (stem.to_owned(), Style::Suffix)));

    if let Some((base, extension)) = bare.rsplit_once('.')
        && extension.starts_with(char::is_alphabetic)
    {
        for stem in without_counter(base) {
            let is_clear = bare != name || digits(&base[stem.len()..]) >= DATE_DIGITS;
            let style = if is_clear { Style::Infix } else { Style::Ambiguous };
            found.push((format!("{stem}.{extension}"), style));
        }
    }
    found
}

/// Yields each way to strip a trailing number or date from `name`, the longest result first. For
/// `app.1.2`, these are `app.1` and `app`.
fn without_counter(name: &str) -> impl Iterator<Item = &str> {
    let is_counter = |c: char| c.is_ascii_digit() || SEPARATORS.contains(&c) || "TZ:".contains(c);
    let first = name.trim_end_matches(is_counter).len().max(1);
    (first..name.len()).rev().filter_map(move |at| {
        let (stem, counter) = name.split_at_checked(at)?;
        let is_joined = stem.ends_with(char::is_lowercase) && digits(counter) >= DATE_DIGITS;
        let number = counter.strip_prefix(SEPARATORS).or(is_joined.then_some(counter))?;
        number.starts_with(|c: char| c.is_ascii_digit()).then_some(stem)
    })
}

fn digits(text: &str) -> usize {
    text.bytes().filter(u8::is_ascii_digit).count()
}

/// Returns a key that sorts the rotations of the file `original` from oldest to newest. `name` and
/// `modified` are the name and modification time of one rotation.
///
/// A date in the name that starts with the year takes precedence over the modification time, which
/// compression may reset. Tools count in either direction, so a counter only breaks ties: as with
/// logrotate, a higher one is older.
pub(crate) fn age_key(name: &str, original: &str, modified: u64) -> impl Ord + use<> {
    let shared = name.bytes().zip(original.bytes()).take_while(|(a, b)| a == b).count();
    let groups = name.get(shared..).unwrap_or(name).split(|c: char| !c.is_ascii_digit());
    let mut groups = groups.filter(|group| !group.is_empty()).peekable();
    let is_dated = groups.peek().is_some_and(|group| group.len() >= 4 && group.starts_with("20"));
    let numbers: Vec<u64> = groups.filter_map(|group| group.parse().ok()).collect();
    let (date, counters) = if is_dated { (numbers, Vec::new()) } else { (Vec::new(), numbers) };
    (date, modified, Reverse(counters))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_numbers_dates_and_compression_make_a_rotation() {
        for (name, expected) in [
            ("app.log.1", Some(Style::Suffix)),
            ("app.log.gz", Some(Style::Suffix)),
            ("app.log-20261223.zst", Some(Style::Suffix)),
            ("app.log2026-12-23", Some(Style::Suffix)),
            ("app.log.20261223-100000.tmp", Some(Style::Suffix)),
            ("app-2026-12-23T10-00-00.000.log", Some(Style::Infix)),
            ("app_1.log.zip", Some(Style::Infix)),
            ("app.1.log", Some(Style::Ambiguous)),
            ("app2.log", None),
            ("app-error.log.1", None),
            ("app.log.pos", None),
            ("app.logins.csv", None),
            ("é1", None),
        ] {
            let found = originals(name).into_iter().find(|(original, _)| original == "app.log");
            assert_eq!(found.map(|(_, style)| style), expected, "{name}");
        }
    }
}
