//! The directories of receivers as a source for the verifier.

use std::collections::{BTreeMap, HashSet};
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use logdrive::internals::cli::accounting::End;
use logdrive::internals::cli::segments::source::SourceError;
use logdrive::internals::cli::segments::{Deleted, EndFiles, layout, source, uptime};
use logdrive::internals::cli::time::unix_ms;

use crate::inspect::account::{Account, Damage};
use crate::inspect::expired::Expired;
use crate::inspect::scanner::{ScannedFile, Scanner};
use crate::inspect::verification::histories::History;
use crate::inspect::verification::segment_check::SegmentCheck;
use crate::inspect::verification::source::{Relevance, Source, Status, Step};
use crate::inspect::verification::tally::{Place, Tally};
use crate::inspect::verification::{MARGIN_MS, collisions};

/// The most ranges, of about 64 bytes each, by which segments with duplicates are found again.
const SPANS_MAX: usize = 1 << 18;
/// How much of the files of ends is read in one call.
const ENDS_BYTES_MAX: u64 = 16 << 20;

/// How far the files beside the segments of one directory were read.
#[derive(Clone, Default)]
struct Positions {
    ends: u64,
    watermarks: u64,
    /// The time and size that the list of deleted records had.
    deleted: Option<(SystemTime, u64)>,
}

#[derive(Default)]
pub(crate) struct Directories<'a> {
    dirs: &'a [PathBuf],
    positions: Vec<Positions>,
    scanner: Option<Scanner>,
    has_skipped: bool,
    unread_bytes: u64,
    segments: BTreeMap<PathBuf, SegmentCheck>,
    span_count: usize,
}

impl<'a> Directories<'a> {
    pub(crate) fn new(dirs: &'a [PathBuf]) -> Self {
        Self { dirs, positions: vec![Positions::default(); dirs.len()], ..Self::default() }
    }

    fn histories(&self) -> Result<Vec<History>, SourceError> {
        let mut histories = Vec::new();
        for (number, dir) in self.dirs.iter().enumerate() {
            let uptime = uptime::read(dir).map_err(source::error_at(dir))?;
            histories.push(History { number, name: dir.display().to_string(), uptime });
        }
        Ok(histories)
    }

    /// Returns nothing if a receiver is too old to record its uptime.
    fn uptimes(&self, histories: &[History]) -> Result<Vec<Vec<Range<i64>>>, SourceError> {
        let mut uptimes = Vec::new();
        for (dir, history) in self.dirs.iter().zip(histories) {
            let of_dir = history.uptime.clone();
            if of_dir.is_empty() && !source::files(std::slice::from_ref(dir), None)?.is_empty() {
                return Ok(Vec::new());
            }
            uptimes.push(of_dir);
        }
        Ok(uptimes)
    }
}

impl Source for Directories<'_> {
    fn rewind(&mut self) {
        *self = Self::new(self.dirs);
    }

    fn read_ends(
        &mut self,
        from_ms: i64,
        visit: &mut dyn FnMut(&End, Relevance),
    ) -> Result<(), SourceError> {
        let visit = &mut |end: End| visit(&end, Relevance::Unstated);
        for (dir, positions) in self.dirs.iter().zip(&mut self.positions) {
            for (files, position) in [
                (EndFiles::ends(dir), &mut positions.ends),
                (EndFiles::watermarks(dir), &mut positions.watermarks),
            ] {
                let mut has_more = true;
                while has_more {
                    let read = files.read_after(position, from_ms, ENDS_BYTES_MAX, visit);
                    has_more = read.map_err(source::error_at(files.dir()))?;
                }
            }
        }
        Ok(())
    }

    fn list(&mut self, from_ms: i64) -> Result<(), SourceError> {
        let scanner = match &mut self.scanner {
            Some(scanner) => {
                scanner.restore_skipped();
                scanner.rescan()?;
                scanner
            }
            None => self.scanner.insert(Scanner::of(self.dirs, None)?),
        };

        let from = Duration::from_millis(from_ms.max(0).cast_unsigned());
        self.has_skipped = from_ms > 0 && scanner.skip_older(SystemTime::UNIX_EPOCH + from);
        let (done, all) = scanner.progress();
        self.unread_bytes = all - done;
        Ok(())
    }

    fn read(&mut self, tally: &mut Tally) -> Result<Option<Step>, SourceError> {
        let Some(scanner) = &mut self.scanner else { return Ok(None) };
        let Some(turn) = scanner.read()? else { return Ok(None) };
        let file = &scanner.files()[turn.file];
        let place = Place { partition: file.partition, stored_ms: written_ms(file) };

        let entry = self.segments.entry(file.listed.source.path.clone());
        let segment = entry.or_insert_with_key(|path| SegmentCheck::new(path.clone()));
        self.span_count -= segment.span_count();
        let mut position = turn.position;
        for piece in &turn.pieces {
            segment.add(position, piece, place, tally);
            position = piece.end();
        }

        if self.span_count + segment.span_count() > SPANS_MAX {
            segment.spans = None;
        }
        self.span_count += segment.span_count();

        let bytes = position.saturating_sub(turn.position);
        self.unread_bytes = self.unread_bytes.saturating_sub(bytes);
        // A timestamp from the future must not end the scan.
        Ok(Some(Step { bytes, reached_ms: turn.time.min(place.stored_ms) }))
    }

    fn unread_bytes(&self) -> u64 {
        self.unread_bytes
    }

    fn status(&mut self, expired: &mut Expired, _now_ms: i64) -> Result<Status, SourceError> {
        for (index, dir) in self.dirs.iter().enumerate() {
            let metadata = fs::metadata(Deleted::path(dir));
            let version = metadata.and_then(|it| Ok((it.modified()?, it.len()))).ok();
            if version.is_none() || version != self.positions[index].deleted {
                expired.set_list(index, Deleted::read(dir).map_err(source::error_at(dir))?);
                self.positions[index].deleted = version;
            }
        }

        let vanished_ms = self.scanner.as_ref().and_then(Scanner::newest_vanished).map(unix_ms);
        let histories = self.histories()?;
        Ok(Status {
            uptimes: self.uptimes(&histories)?,
            histories,
            has_earlier: self.has_skipped,
            is_outdated: vanished_ms > expired.before_ms,
            ..Status::default()
        })
    }

    fn add_damage(&mut self, tally: &Tally, account: &mut Account) -> Result<(), SourceError> {
        let period = tally.period();
        let files = self.scanner.as_ref().map_or(&[][..], Scanner::files);
        let mut read = Vec::new();
        for file in files {
            match self.segments.get(&file.listed.source.path) {
                Some(segment) => read.push((&file.listed, segment.spans.as_ref())),
                None if period.is_all_time() => {}
                None => continue,
            }
            add_file(file, account)?;
        }

        for collision in collisions::find(read.into_iter(), &tally.repeated())? {
            if let Some(segment) = self.segments.get_mut(&collision.path) {
                segment.add_collision(collision);
            }
        }
        account.damaged.extend(self.segments.values().flat_map(|it| it.damage_in(period)));

        let from_ms = period.since_ms.saturating_sub(MARGIN_MS);
        let recent = files.iter().filter(|file| written_ms(file) >= from_ms);
        let recent: HashSet<&Path> = recent.map(|file| &*file.listed.source.path).collect();
        self.segments.retain(|path, _| recent.contains(&**path));
        self.span_count = self.segments.values().map(SegmentCheck::span_count).sum();
        Ok(())
    }
}

fn written_ms(file: &ScannedFile) -> i64 {
    file.listed.modified.map_or(i64::MAX, unix_ms)
}

/// Counts `file`, and lists the incomplete batches that it has or had.
fn add_file(file: &ScannedFile, account: &mut Account) -> Result<(), SourceError> {
    let path = &file.listed.source.path;
    account.files += 1;
    if let Some(torn) = file.torn.clone() {
        account.torn.push(Damage::at(path, torn, Damage::TORN.to_owned()));
    }

    let path = layout::torn_path(path);
    let metadata = layout::unless_deleted(fs::metadata(&path));
    if let Some(metadata) = metadata.map_err(source::error_at(&path))? {
        account.set_aside.push(Damage::at(&path, 0..metadata.len(), Damage::SET_ASIDE.to_owned()));
    }
    Ok(())
}
