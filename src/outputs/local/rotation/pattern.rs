//! A pattern for the names of rotated files, such as `old/app-%Y-%m-%d.log`.
//!
//! Every field has a fixed width, and the fields leave no gap from the year down. A name therefore
//! gives back its time and index, which identify and order the files without any other record.
//!
//! `%i` counts from 0 among the files of one date, and files are never renumbered. It cannot be in
//! a directory's name. Without it, further files of one date get an index before the extension, as
//! in `app-2026-12-18.1.log`.
//!
//! Missing directories are created, and those with a date are removed once they are empty. If the
//! directory is on another file system, the file is copied there in the background, and ends in
//! `.moving` until then.

use std::path::{Path, PathBuf};

use crate::outputs::local::rotation::GZIP;
use crate::primitives::zone::{self, Zone};

const FIELDS: &str = "YymbdjGVHMS";
const OTHER_ARCHIVES: [&str; 5] = [".zip", ".bz2", ".xz", ".zst", ".lz4"];
const EXAMPLE: &str = "as in old/app-%Y-%m-%d.log";

/// The parsed value of `rotate.pattern`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pattern {
    /// The leading directories that have no field.
    base: PathBuf,
    /// The `strftime` formats of what precedes and follows the index, below `base`.
    before: String,
    after: String,
    /// The least number of digits of `%i`. Without `%i`, only further files of one time have an
    /// index, which follows a dot.
    index_digits: Option<usize>,
    /// The letters of the fields.
    fields: String,
    /// Whether the pattern ended in `.gz`, which is not part of `after`.
    pub(crate) compresses: bool,
}

impl Pattern {
    /// Parses the value of `rotate.pattern`. The error says what is expected.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        check_path(text)?;
        let plain = text.strip_suffix(GZIP).unwrap_or(text);
        let first_field = plain.find('%').unwrap_or(plain.len());
        let (base, rest) = plain.split_at(plain[..first_field].rfind('/').map_or(0, |at| at + 1));
        if rest.split('/').any(|step| matches!(step, "" | "." | "..")) {
            return Err(format!(
                "a file's path without `//`, `.` or `..` after a field, {EXAMPLE}"
            ));
        }

        let mut pattern = Self::of_formats("", "");
        pattern.base = base.into();
        pattern.compresses = plain != text;
        pattern.append(rest)?;
        pattern.check_fields()?;
        if pattern.index_digits.is_none() {
            pattern.after = pattern.before.split_off(extension_start(&pattern.before));
        }
        Ok(pattern)
    }

    /// Returns the pattern of a file name in two valid formats, between which an index may stand.
    pub(super) fn of_formats(before: &str, after: &str) -> Self {
        Self {
            base: PathBuf::new(),
            before: before.to_owned(),
            after: after.to_owned(),
            index_digits: None,
            fields: before.split('%').skip(1).filter_map(|it| it.chars().next()).collect(),
            compresses: false,
        }
    }

    pub(super) fn base(&self) -> &Path {
        &self.base
    }

    /// Returns a path below the base that is the same for all patterns that give the same names.
    pub(super) fn sample(&self) -> String {
        self.name(0, 1)
    }

    pub(super) fn has_minutes(&self) -> bool {
        self.has("M")
    }

    /// Returns the path below the base for a local time and an index.
    pub(super) fn name(&self, local_ms: i64, index: u32) -> String {
        let index = match self.index_digits {
            Some(digits) => format!("{index:0digits$}"),
            None if index == 0 => String::new(),
            None => format!(".{index}"),
        };
        [format_time(&self.before, local_ms), index, format_time(&self.after, local_ms)].concat()
    }

    /// Returns the earliest local time and the index for which [`Pattern::name`] gives `name`.
    pub(super) fn read(&self, name: &str) -> Option<(i64, u32)> {
        let (before, rest) = name.split_at_checked(format_time(&self.before, 0).len())?;
        let index_bytes = rest.len().checked_sub(format_time(&self.after, 0).len())?;
        let (index, after) = rest.split_at_checked(index_bytes)?;
        let index =
            if index.is_empty() { 0 } else { index.trim_start_matches('.').parse().ok()? };

        let (missing_format, missing) = self.missing_fields();
        let format = format!("{}|{}|{missing_format}", self.before, self.after);
        let local_ms = zone::parse_local_ms(&format, &format!("{before}|{after}|{missing}"))?;
        (self.name(local_ms, index) == name).then_some((local_ms, index))
    }

    /// Returns whether names can begin with `directory`, which ends in a slash.
    pub(super) fn may_begin_with(&self, directory: &str) -> bool {
        let sample = self.sample();
        let is_alike = |(ours, other): (u8, u8)| {
            ours == other || (ours.is_ascii_alphanumeric() && other.is_ascii_alphanumeric())
        };
        directory.len() < sample.len() && sample.bytes().zip(directory.bytes()).all(is_alike)
    }

    /// Returns globs for the names below the base.
    pub(super) fn globs(&self) -> Vec<String> {
        let glob = |format: &str| {
            let glob_of_piece = |piece: &str| {
                FIELDS.chars().fold(super::names::as_glob(piece), |glob, letter| {
                    let field = format!("%{letter}");
                    let place = if letter == 'b' { "?" } else { "[0-9]" };
                    glob.replace(&field, &place.repeat(format_time(&field, 0).len()))
                })
            };
            Vec::from_iter(format.split("%%").map(glob_of_piece)).join("%")
        };

        let indexes: &[&str] =
            if self.index_digits.is_some() { &["[0-9]*"] } else { &["", ".[0-9]*"] };
        indexes
            .iter()
            .map(|index| [&glob(&self.before), *index, &glob(&self.after)].concat())
            .collect()
    }

    /// Returns the format and the text that complete the fields to a date.
    fn missing_fields(&self) -> (&'static str, &'static str) {
        if self.has("dj") {
            ("", "")
        } else if self.has("V") {
            ("%u", "1")
        } else if self.has("mb") {
            ("%d", "01")
        } else if self.has("Yy") {
            ("%m-%d", "01-01")
        } else {
            ("%Y-%m-%d", "1970-01-01")
        }
    }

    fn has(&self, any_of: &str) -> bool {
        self.fields.contains(|field| any_of.contains(field))
    }

    /// Appends text with fields.
    fn append(&mut self, mut text: &str) -> Result<(), String> {
        while let Some((literal, rest)) = text.split_once('%') {
            self.end().push_str(literal);
            let width_bytes = rest.bytes().take_while(u8::is_ascii_digit).count();
            let (width, rest) = rest.split_at(width_bytes);
            let mut rest = rest.chars();
            self.append_field(width, rest.next())?;
            text = rest.as_str();
        }
        self.end().push_str(text);
        Ok(())
    }

    fn append_field(&mut self, width: &str, letter: Option<char>) -> Result<(), String> {
        match (width.as_bytes(), letter) {
            (_, Some('i')) if self.index_digits.is_some() => return Err("only one %i".to_owned()),
            ([], Some('i')) => self.index_digits = Some(1),
            ([b'0', digit], Some('i')) => self.index_digits = Some(usize::from(digit - b'0')),
            ([], Some('F')) => self.append("%Y-%m-%d")?,
            ([], Some('T')) => self.append("%H:%M:%S")?,
            ([], Some('%')) => self.end().push_str("%%"),
            ([], Some(letter)) if FIELDS.contains(letter) => {
                self.end().extend(['%', letter]);
                self.fields.push(letter);
            }
            _ => {
                return Err(format!(
                    "%Y, %y, %m, %b, %d, %j, %F, %G, %V, %H, %M, %S, %T, %i, %03i or %% in place \
                     of `%{width}{}`",
                    String::from_iter(letter)
                ));
            }
        }
        Ok(())
    }

    fn end(&mut self) -> &mut String {
        if self.index_digits.is_some() { &mut self.after } else { &mut self.before }
    }

    fn check_fields(&self) -> Result<(), String> {
        /// Fields, those of which they need one, and how to name the latter in an error.
        const NEEDS: [(&str, &str, &str); 7] = [
            ("S", "M", "the minute (%M)"),
            ("M", "H", "the hour (%H); the month is %m"),
            ("H", "dj", "the day (%d)"),
            ("d", "mb", "the month (%m)"),
            ("mbj", "Yy", "the year (%Y)"),
            ("V", "G", "the week's year (%G)"),
            ("G", "V", "the week (%V); the calendar year is %Y"),
        ];

        if self.fields.is_empty() && self.index_digits.is_none() {
            return Err(format!("a pattern with a date or an index (%i), {EXAMPLE}"));
        }
        if self.after.contains('/') {
            return Err("%i in the file's name, not in a directory".to_owned());
        }
        for (fields, needed, name) in NEEDS {
            if self.has(fields) && !self.has(needed) {
                return Err(format!("names that never repeat, so add {name}"));
            }
        }
        if self.has("V") && self.has("Yymb") && !self.has("dj") {
            return Err("a week (%G-W%V) without a month or %Y, which it may overlap".to_owned());
        }
        Ok(())
    }
}

fn check_path(text: &str) -> Result<(), String> {
    if text.contains(['{', '}']) {
        return Err(format!("strftime fields without braces or variables, {EXAMPLE}"));
    }
    if text.contains(char::is_control) || text.starts_with('~') {
        return Err(format!("a path without control characters or a leading `~`, {EXAMPLE}"));
    }
    match OTHER_ARCHIVES.iter().find(|extension| text.ends_with(**extension)) {
        Some(extension) => Err(format!("{GZIP} in place of {extension}; only gzip is supported")),
        None => Ok(()),
    }
}

/// Returns where a literal extension such as `.log` begins, or else the length of `format`.
fn extension_start(format: &str) -> usize {
    let stem = format.trim_end_matches(char::is_alphanumeric).strip_suffix('.');
    stem.filter(|it| !it.is_empty() && !it.ends_with('/')).map_or(format.len(), str::len)
}

fn format_time(format: &str, local_ms: i64) -> String {
    let mut text = String::new();
    let _format_is_valid =
        Zone::default().write(&mut text, format, i128::from(local_ms) * 1_000_000);
    text
}
