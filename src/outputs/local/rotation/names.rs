//! Names the rotated files of one log, and finds them again by their names.
//!
//! A file belongs to the log only if the current options could have given it its name, with any
//! interval. A symbolic link, or a log that another writer is using, never does.
//!
//! A `rotate.pattern` has its own hidden files in its last directory without a field:
//! `.partial-CRC`, and the symbolic link `.rotated-CRC` to the log that owns the names. `CRC` is
//! the CRC-32C of a sample name.

use std::fs::{self, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use crate::outputs::local::rotation::schedule::DAY_MS;
use crate::outputs::local::rotation::{GZIP, Pattern, Rotation, RotationInterval};
use crate::outputs::local::{Companion, create_directory_of, directory};
use crate::primitives::checksum::crc32c;
use crate::primitives::clock::{UtcMillis, parse_rfc3339};
use crate::primitives::sort;
use crate::sys::fs::file::remove_if_exists;
use crate::sys::fs::file_id::FileId;

const MONTH: &str = "%Y-%m";
const DAY: &str = "%Y-%m-%d";
const HOUR: &str = "%Y-%m-%dT%H";
const MINUTE: &str = "%Y-%m-%dT%H-%M";
const SECOND: &str = "%Y-%m-%dT%H-%M-%S";

/// The kind of a rotated file's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Naming {
    Pattern,
    Time,
    /// A period in this format.
    Period(&'static str),
    /// The name of a file that waits beside the log to be moved to another file system.
    Waiting,
}

/// One rotated file, which may exist plain, compressed or in both forms.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rotated {
    naming: Naming,
    /// The time in its name, in milliseconds since 1970. It is local, except for [`Naming::Time`].
    pub(super) time_ms: i64,
    /// Its position among the files of one time.
    index: u32,
    pub(super) plain: PathBuf,
    /// Whether the compressed name is ours too. Without compression, it is another program's.
    owns_compressed: bool,
}

impl Rotated {
    pub(super) fn compressed(&self) -> PathBuf {
        with_suffix(&self.plain, GZIP)
    }

    /// Returns the path of each form that is ours, the plain one first.
    fn forms(&self) -> impl Iterator<Item = PathBuf> + use<> {
        let compressed = self.owns_compressed.then(|| self.compressed());
        std::iter::once(self.plain.clone()).chain(compressed)
    }

    /// Returns the metadata of each form that exists, the plain one first.
    pub(super) fn metadata(&self) -> impl Iterator<Item = Metadata> + use<> {
        self.forms().filter_map(|path| fs::symlink_metadata(path).ok())
    }

    fn modified(&self) -> Option<SystemTime> {
        self.metadata().next()?.modified().ok()
    }

    /// A day's margin covers local times, and differences between the clocks of several writers.
    fn is_in_future(&self, now_ms: u64) -> bool {
        self.time_ms > now_ms.cast_signed() + DAY_MS
    }
}

/// The names of the rotated files of the log at `log`.
pub(super) struct Names<'a> {
    log: &'a Path,
    rotation: &'a Rotation,
    /// `rotate.pattern`, unless another log has claimed it.
    pattern: Option<&'a Pattern>,
}

impl<'a> Names<'a> {
    pub(super) fn new(log: &'a Path, rotation: &'a Rotation) -> Self {
        let pattern = rotation.pattern.as_ref().filter(|pattern| rival(log, pattern).is_none());
        Self { log, rotation, pattern }
    }

    /// Returns the rotated files that have their final names, oldest first.
    ///
    /// Files from the future were named under a wrong clock, and count as the oldest.
    pub(super) fn list(&self, now_ms: u64) -> io::Result<Vec<Rotated>> {
        let mut files = match self.pattern {
            Some(pattern) => self.by_pattern(pattern)?,
            None => self.beside_log()?,
        };
        files.retain(|file| !self.is_log(&file.plain));

        // Other programs number their files from the newest, so an index alone gives no order.
        let are_only_numbered =
            files.iter().all(|it| it.naming == Naming::Pattern && it.time_ms == files[0].time_ms);
        let are_names_in_order = files.iter().all(|file| file.naming == files[0].naming)
            && !are_only_numbered
            && !files.first().is_some_and(|file| self.can_step_back(file.naming));

        sort::by_cached_key(&mut files, |file| {
            let modified = if are_names_in_order { None } else { file.modified() };
            (!file.is_in_future(now_ms), modified, file.time_ms, file.index)
        });
        Ok(files)
    }

    /// Returns the files that have yet to be moved to another file system, oldest first.
    pub(super) fn waiting(&self) -> io::Result<Vec<Rotated>> {
        if self.pattern.is_some() { self.beside_log() } else { Ok(Vec::new()) }
    }

    /// Returns an unused name for the log, whose last line was written at `written_ms`.
    pub(super) fn next(&self, written_ms: u64, now_ms: u64) -> io::Result<PathBuf> {
        if self.pattern.is_some() {
            return Ok(self.next_by_pattern(self.local_ms(written_ms, now_ms))?.0);
        }

        let files = self.beside_log()?;
        if let Some(interval) = self.named_interval() {
            let stamp = period_stamp(period_format(interval));
            return Ok(self.next_beside_log(stamp, &files, self.local_ms(written_ms, now_ms)));
        }

        // Names ascend even if the clock steps back a little.
        let earlier =
            files.iter().filter(|it| it.naming == Naming::Time && !it.is_in_future(now_ms));
        let newest_ms = earlier.map(|file| file.time_ms).max().unwrap_or(-1);
        let first_ms = written_ms.min(now_ms).cast_signed().max(newest_ms + 1);
        let name =
            |ms| with_suffix(self.log, &format!(".{}", time_stamp(first_ms + i64::from(ms))));
        Ok(first_unused(0, name))
    }

    /// Like [`Names::next`], for a file that must wait beside the log.
    pub(super) fn next_waiting(&self, written_ms: u64, now_ms: u64) -> io::Result<PathBuf> {
        let local_ms = self.local_ms(written_ms, now_ms);
        Ok(self.next_beside_log(waiting_stamp(), &self.beside_log()?, local_ms))
    }

    /// Returns an unused name of the pattern for a local time, and the latest used one.
    pub(super) fn next_by_pattern(&self, local_ms: i64) -> io::Result<(PathBuf, Option<PathBuf>)> {
        let pattern = self.pattern.ok_or(ErrorKind::NotFound)?;
        let files = self.by_pattern(pattern)?;
        let last = last_of_time(pattern, files.iter(), local_ms);
        let base = base_of(self.log, pattern);
        let name = |index| base.join(pattern.name(local_ms, index));
        Ok((first_unused(index_after(last), name), last.map(|file| file.plain.clone())))
    }

    /// Returns where a file is written before it gets a name like that of `file`.
    pub(super) fn partial_for(&self, file: &Rotated) -> PathBuf {
        let is_by_pattern = file.naming == Naming::Pattern || self.is_waiting(file);
        match self.pattern {
            Some(pattern) if is_by_pattern => companion(self.log, pattern, "partial"),
            Some(_) | None => Companion::Partial.path(self.log),
        }
    }

    /// Removes the partial files that no rotated file needs any longer.
    pub(super) fn remove_partials(&self) -> io::Result<()> {
        if let Some(pattern) = self.pattern {
            remove_if_exists(&companion(self.log, pattern, "partial"))?;
        }
        remove_if_exists(&Companion::Partial.path(self.log))
    }

    /// Deletes `file`, and the directories with a date that this leaves empty.
    pub(super) fn remove(&self, file: &Rotated) -> io::Result<()> {
        let mut removed = Ok(());
        for path in file.forms() {
            removed = removed.and(remove_if_exists(&path));
        }

        if let Some(pattern) = self.pattern
            && file.naming == Naming::Pattern
        {
            let levels = pattern.sample().matches('/').count();
            let _not_empty =
                file.plain.ancestors().skip(1).take(levels).try_for_each(fs::remove_dir);
        }
        removed
    }

    /// Returns the local time that a name shows: the start of the interval, or else the last line.
    fn local_ms(&self, written_ms: u64, now_ms: u64) -> i64 {
        let of_last_line = || self.rotation.zone.local_ms(written_ms.min(now_ms));
        self.rotation.period_of(written_ms).unwrap_or_else(of_last_line)
    }

    /// Returns the interval, if names show it (`rotate.name=period`).
    fn named_interval(&self) -> Option<RotationInterval> {
        self.rotation.interval.filter(|_| self.rotation.names_periods)
    }

    fn rotated(&self, naming: Naming, (time_ms, index): (i64, u32), plain: PathBuf) -> Rotated {
        Rotated { naming, time_ms, index, plain, owns_compressed: self.rotation.compresses }
    }

    /// Returns the name that `entry` has without our compression, unless it is a symbolic link.
    fn plain_name(&self, entry: &fs::DirEntry) -> Option<String> {
        if entry.file_type().ok()?.is_symlink() {
            return None;
        }
        let name = entry.file_name().into_string().ok()?;
        let plain = name.strip_suffix(GZIP).filter(|_| self.rotation.compresses);
        Some(plain.unwrap_or(&name).to_owned())
    }

    fn is_waiting(&self, file: &Rotated) -> bool {
        file.naming == Naming::Waiting && self.pattern.is_some()
    }

    fn is_log(&self, path: &Path) -> bool {
        path == self.log || has_redo_log(path)
    }

    /// Returns whether a later file can have an earlier name, at the end of daylight saving time.
    fn can_step_back(&self, naming: Naming) -> bool {
        let has_minutes = match naming {
            Naming::Pattern => self.pattern.is_some_and(Pattern::has_minutes),
            Naming::Period(format) => [MINUTE, SECOND].contains(&format),
            Naming::Waiting => true,
            Naming::Time => false,
        };
        has_minutes && !self.rotation.zone.is_default()
    }

    fn next_beside_log(
        &self,
        (naming, pattern): (Naming, Pattern),
        files: &[Rotated],
        local_ms: i64,
    ) -> PathBuf {
        let last = last_of_time(&pattern, files.iter().filter(|it| it.naming == naming), local_ms);
        let name = |index| with_suffix(self.log, &format!(".{}", pattern.name(local_ms, index)));
        first_unused(index_after(last), name)
    }

    /// Returns the files whose names are that of the log and a stamp that these options produce, in
    /// the order of the stamps.
    fn beside_log(&self) -> io::Result<Vec<Rotated>> {
        let prefix = format!("{}.", self.log.file_name().unwrap_or_default().display());
        let mut patterns = Vec::new();
        if self.rotation.pattern.is_some() {
            patterns.push(waiting_stamp());
        }
        if self.named_interval().is_some() {
            patterns.extend([MONTH, DAY, HOUR, MINUTE, SECOND].map(period_stamp));
        }
        let names_times = self.pattern.is_none() && self.named_interval().is_none();

        let mut files = Vec::new();
        for entry in fs::read_dir(directory(self.log))? {
            let entry = entry?;
            let Some(name) = self.plain_name(&entry) else { continue };
            let Some(stamp) = name.strip_prefix(&prefix) else { continue };
            let time_ms = parse_time_stamp(stamp).filter(|_| names_times);
            let by_time = time_ms.map(|time_ms| (Naming::Time, (time_ms, 0)));
            let by_period = || patterns.iter().find_map(|it| Some((it.0, it.1.read(stamp)?)));
            if let Some((naming, position)) = by_time.or_else(by_period) {
                files.push(self.rotated(naming, position, self.log.with_file_name(name)));
            }
        }

        sort::ascending(&mut files);
        files.dedup();
        Ok(files)
    }

    fn by_pattern(&self, pattern: &Pattern) -> io::Result<Vec<Rotated>> {
        let base = base_of(self.log, pattern);
        let mut directories = vec![String::new()];
        let mut files = Vec::new();
        while let Some(above) = directories.pop() {
            let entries = match fs::read_dir(base.join(&above)) {
                Err(error) if is_no_directory(&error) => continue,
                entries => entries?,
            };
            for entry in entries {
                let entry = entry?;
                let below = format!("{above}{}/", entry.file_name().display());
                if pattern.may_begin_with(&below) {
                    directories.push(below);
                } else if let Some(name) = self.plain_name(&entry).map(|name| above.clone() + &name)
                    && let Some(position) = pattern.read(&name)
                {
                    files.push(self.rotated(Naming::Pattern, position, base.join(name)));
                }
            }
        }

        sort::ascending(&mut files);
        files.dedup();
        Ok(files)
    }
}

/// Reserves the names of `pattern` for the log at `log` with a hidden link to it, since the names
/// alone cannot tell two logs apart. Fails if they belong to another log that still exists.
pub(super) fn claim(log: &Path, pattern: &Pattern) -> io::Result<()> {
    let link = companion(log, pattern, "rotated");
    if rival(log, pattern).is_none() && fs::read_link(&link).ok().as_deref() != Some(log) {
        // The rotation reports an unusable directory, and not every file system has links.
        let _unclaimed = create_directory_of(&link)
            .and_then(|()| if link.is_symlink() { fs::remove_file(&link) } else { Ok(()) })
            .and_then(|()| symlink(log, &link));
    }

    let Some(rival) = rival(log, pattern) else { return Ok(()) };
    Err(io::Error::other(format!(
        "{} has the same rotate.pattern as {}; change one, or delete {} if that log is retired",
        log.display(),
        rival.display(),
        link.display()
    )))
}

/// Returns globs for the log at `log` and all its rotated files.
pub fn log_globs(log: &Path, rotation: &Rotation) -> Vec<String> {
    let own = as_glob(&log.to_string_lossy());
    let mut globs = vec![format!("{own}.????-??*"), own];
    if let Some(pattern) = &rotation.pattern {
        let base = base_of(log, pattern);
        let base = as_glob(&PathBuf::from_iter(base.components()).to_string_lossy());
        for glob in pattern.globs() {
            globs.extend([format!("{base}/{glob}"), format!("{base}/{glob}{GZIP}")]);
        }
    }
    globs
}

/// Returns a glob that matches `text`.
pub(super) fn as_glob(text: &str) -> String {
    text.replace(['*', '[', ']', '{', '}'], "?")
}

/// Returns the other log that has claimed the names of `pattern`.
fn rival(log: &Path, pattern: &Pattern) -> Option<PathBuf> {
    let claimant = fs::read_link(companion(log, pattern, "rotated")).ok()?;
    let is_same_log = claimant.file_name() == log.file_name()
        && identity(directory(&claimant)) == identity(directory(log));
    // During a rotation, only the redo log exists.
    let is_rival = !is_same_log && (claimant.exists() || has_redo_log(&claimant));
    is_rival.then_some(claimant)
}

fn has_redo_log(log: &Path) -> bool {
    FileId::at(&Companion::RedoLog.path(log)).is_some()
}

/// Returns the directory that holds all files of `pattern`.
pub(super) fn base_of(log: &Path, pattern: &Pattern) -> PathBuf {
    directory(log).join(pattern.base())
}

/// Returns the path of a hidden file that belongs to the names of `pattern`.
fn companion(log: &Path, pattern: &Pattern, purpose: &str) -> PathBuf {
    base_of(log, pattern).join(format!(".{purpose}-{:08x}", crc32c(pattern.sample().as_bytes())))
}

fn identity(path: &Path) -> Option<FileId> {
    fs::metadata(path).ok().as_ref().map(FileId::of)
}

fn is_no_directory(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

/// Returns the file with the highest index among those that `pattern` names after `local_ms`.
fn last_of_time<'a>(
    pattern: &Pattern,
    files: impl Iterator<Item = &'a Rotated>,
    local_ms: i64,
) -> Option<&'a Rotated> {
    let (time_ms, _) = pattern.read(&pattern.name(local_ms, 0))?;
    files.filter(|file| file.time_ms == time_ms).max_by_key(|file| file.index)
}

fn index_after(last: Option<&Rotated>) -> u32 {
    last.map_or(0, |file| file.index.saturating_add(1))
}

/// Returns the first name from the number `first` on that exists in neither form.
fn first_unused(first: u32, name: impl Fn(u32) -> PathBuf) -> PathBuf {
    let is_unused =
        |path: &PathBuf| FileId::at(path).or(FileId::at(&with_suffix(path, GZIP))).is_none();
    (first..=u32::MAX).map(&name).find(is_unused).unwrap_or_else(|| name(first))
}

/// Returns the pattern of what follows the log's name and a dot in the name of a period.
fn period_stamp(format: &'static str) -> (Naming, Pattern) {
    (Naming::Period(format), Pattern::of_formats(format, ""))
}

fn waiting_stamp() -> (Naming, Pattern) {
    (Naming::Waiting, Pattern::of_formats(SECOND, ".moving"))
}

/// Returns the shortest `strftime` format that tells the periods apart.
fn period_format(interval: RotationInterval) -> &'static str {
    match interval {
        RotationInterval::Months(_) => MONTH,
        RotationInterval::Every(span) => match span.as_millis() {
            ms if ms.is_multiple_of(86_400_000) => DAY,
            ms if ms.is_multiple_of(3_600_000) => HOUR,
            ms if ms.is_multiple_of(60_000) => MINUTE,
            _ => SECOND,
        },
    }
}

fn time_stamp(unix_ms: i64) -> String {
    UtcMillis(unix_ms).to_string().replace(':', "-")
}

fn parse_time_stamp(stamp: &str) -> Option<i64> {
    let (day, hour) = stamp.split_once('T')?;
    let nanos = parse_rfc3339(format!("{day}T{}", hour.replace('-', ":")).as_bytes())?;
    let time_ms = (nanos / 1_000_000).cast_signed();
    (time_stamp(time_ms) == stamp).then_some(time_ms)
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}
