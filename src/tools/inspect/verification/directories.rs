//! Reads as much of the receivers' directories as a period needs.
//!
//! That is at first the segments from a minute before the period to a minute after it. If records
//! are then absent, the search widens until they are found or cannot be elsewhere: a backlog is
//! stored long after it was logged.
//!
//! In live directories a gap may be temporary, because batches overtake each other and files are
//! not listed atomically. [`Verifier::refresh`] reads what has been appended since.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use crate::primitives::clock::unix_ms;
use crate::primitives::end::End;
use crate::primitives::ids::InstanceId;
use crate::storage::inspect::source::{self, SourceError};
use crate::storage::segments::ends::EndFiles;
use crate::storage::segments::layout;
use crate::tools::inspect::account::Damage;
use crate::tools::inspect::expired::Expired;
use crate::tools::inspect::scanner::{Scanner, Turn};
use crate::tools::inspect::verification::segment_check::SegmentCheck;
use crate::tools::inspect::verification::tally::{Place, Tally};
use crate::tools::inspect::verification::{
    Judgement, Period, SILENCE_MS_MAX, collisions, downtime,
};

/// How far beyond the period the segments are read at first.
const MARGIN_MS: i64 = 60_000;
/// The factor by which a search widens that margin.
const WIDENING: i64 = 8;
/// How far a client's clock may be ahead of a receiver's.
const CLOCK_LEAD_MS_MAX: i64 = 30_000;
/// The most ranges, of about 64 bytes each, by which segments with duplicates are found again.
const SPANS_MAX: usize = 1 << 18;

/// What to verify.
#[derive(Clone, Copy)]
pub(crate) struct Request<'a> {
    pub dirs: &'a [PathBuf],
    pub period: Period,
    /// Instances with the total number of records that each one logged.
    pub expected: &'a [(InstanceId, u64)],
    /// The search widens only for the instances that may have this name.
    pub name: Option<&'a str>,
}

/// A directory of ends or watermarks, and the time from which its files remain to be read.
struct UnreadEnds {
    files: EndFiles,
    from_ms: i64,
}

pub(crate) struct Verifier<'a> {
    request: Request<'a>,
    tally: Tally,
    ends: Vec<UnreadEnds>,
    scanner: Scanner,
    segments: BTreeMap<PathBuf, SegmentCheck>,
    span_count: usize,
    /// Files that were last written before this time are skipped.
    from_ms: i64,
    has_skipped: bool,
    /// The scan stops once all partitions have passed this time.
    to_ms: i64,
    has_stopped: bool,
}

impl<'a> Verifier<'a> {
    /// Reads the directories, and calls `watch` with the bytes read so far and the total. A period
    /// is shortened to the times that retention has not reached.
    pub(crate) fn read(
        mut request: Request<'a>,
        watch: &mut dyn FnMut(u64, u64),
    ) -> Result<Self, SourceError> {
        if request.period.is_all_time() {
            let mut verifier = Self::read_from(request, i64::MIN, 0, watch)?;
            verifier.tally.freeze();
            return Ok(verifier);
        }
        if let Some(before_ms) = Expired::read(request.dirs, i64::MAX)?.before_ms {
            request.period.since_ms = request.period.since_ms.max(before_ms);
        }
        let downtimes = downtime::of(request.dirs, request.period.until_ms)?;
        let alive_ms =
            downtime::start_of_uptime(&downtimes, SILENCE_MS_MAX, request.period.since_ms);
        let mut margin_ms = MARGIN_MS;
        loop {
            let mut verifier = Self::read_from(request, alive_ms, margin_ms, watch)?;
            if !verifier.needs_earlier_segments()? {
                verifier.read_earlier_ends()?;
                verifier.read_later_segments(watch)?;
                return Ok(verifier);
            }
            margin_ms = margin_ms.saturating_mul(WIDENING);
        }
    }

    /// Reads from `margin_ms` before `alive_ms`, which is as for [`Tally::assume_alive_since`].
    fn read_from(
        request: Request<'a>,
        alive_ms: i64,
        margin_ms: i64,
        watch: &mut dyn FnMut(u64, u64),
    ) -> Result<Self, SourceError> {
        let from_ms = alive_ms.saturating_sub(margin_ms);
        let mut ends = Vec::new();
        for dir in request.dirs {
            ends.push(UnreadEnds { files: EndFiles::ends(dir), from_ms });
            if !request.period.is_all_time() {
                ends.push(UnreadEnds { files: EndFiles::watermarks(dir), from_ms });
            }
        }
        // Read the ends before listing the files, because an instance tells its end last.
        let mut tally = Tally::new(request.period, request.expected);
        tally.assume_alive_since(alive_ms);
        read_ends(&mut ends, &mut tally)?;
        let mut scanner = Scanner::of(request.dirs, None)?;
        let from = Duration::from_millis(from_ms.max(0).cast_unsigned());
        let has_skipped = from_ms > 0 && scanner.skip_older(SystemTime::UNIX_EPOCH + from);
        let mut verifier = Self {
            request,
            tally,
            ends,
            scanner,
            segments: BTreeMap::new(),
            span_count: 0,
            from_ms,
            has_skipped,
            to_ms: request.period.until_ms.saturating_add(MARGIN_MS),
            has_stopped: false,
        };
        verifier.scan(watch)?;
        Ok(verifier)
    }

    /// Reads the listed batches up to `to_ms`. Returns whether there were any.
    fn scan(&mut self, watch: &mut dyn FnMut(u64, u64)) -> Result<bool, SourceError> {
        let (done, all) = self.scanner.progress();
        let mut read = 0;
        self.has_stopped = false;
        while !self.has_stopped
            && let Some(turn) = self.scanner.read()?
        {
            let written = self.scanner.files()[turn.file].listed.modified;
            let stored_ms = written.map_or(i64::MAX, unix_ms);
            // A timestamp from the future must not end the scan.
            self.has_stopped = turn.time.min(stored_ms) > self.to_ms;
            read += self.add_turn(&turn, stored_ms);
            watch(read.min(all - done), all - done);
        }
        Ok(read > 0)
    }

    /// Returns the size of `turn` in its file.
    fn add_turn(&mut self, turn: &Turn, stored_ms: i64) -> u64 {
        let file = &self.scanner.files()[turn.file];
        let place = Place { partition: file.partition, stored_ms };
        let entry = self.segments.entry(file.listed.source.path.clone());
        let segment = entry.or_insert_with_key(|path| SegmentCheck::new(path.clone()));
        self.span_count -= segment.span_count();
        let mut position = turn.position;
        for piece in &turn.pieces {
            segment.add(position, piece, place, &mut self.tally);
            position = piece.end();
        }
        if self.span_count + segment.span_count() > SPANS_MAX {
            segment.spans = None;
        }
        self.span_count += segment.span_count();
        position.saturating_sub(turn.position)
    }

    /// Returns whether a missing record may be in a segment that was skipped.
    fn needs_earlier_segments(&self) -> Result<bool, SourceError> {
        if !self.has_skipped {
            return Ok(false);
        }
        let judgement = self.judge()?;
        let mut times =
            judgement.named(self.request.name).filter_map(|(_, it)| it.missing_after_ms);
        Ok(times.any(|time_ms| time_ms < self.from_ms + CLOCK_LEAD_MS_MAX))
    }

    /// An instance whose timestamps are ahead may have ended long before the period.
    fn read_earlier_ends(&mut self) -> Result<(), SourceError> {
        let judgement = self.judge()?;
        let is_ahead =
            judgement.named(self.request.name).any(|(_, it)| it.is_ahead && !it.has_watermarks);
        if !is_ahead && !self.has_only_records_of_some(&judgement) {
            return Ok(());
        }
        let mut add = |end: End| {
            if self.tally.knows(end.instance) {
                self.tally.add_end(&end);
            }
        };
        for dir in self.request.dirs {
            let watermarks = is_ahead.then(|| EndFiles::watermarks(dir));
            for files in watermarks.into_iter().chain([EndFiles::ends(dir)]) {
                files.read(i64::MIN..=self.from_ms, &mut add).map_err(source::error_at(dir))?;
            }
        }
        Ok(())
    }

    /// Returns whether some silent instance has sent no watermark, as an older client does not.
    fn has_only_records_of_some(&self, judgement: &Judgement) -> bool {
        judgement.named(self.request.name).any(|(_, it)| it.is_silent && !it.has_watermarks)
    }

    fn read_later_segments(&mut self, watch: &mut dyn FnMut(u64, u64)) -> Result<(), SourceError> {
        let mut margin_ms = MARGIN_MS;
        while self.has_stopped {
            let judgement = self.judge()?;
            let has_missing = judgement.named(self.request.name).any(|(of, _)| of.missing > 0);
            if !has_missing && !self.has_only_records_of_some(&judgement) {
                break;
            }
            margin_ms = margin_ms.saturating_mul(WIDENING);
            self.to_ms = self.request.period.until_ms.saturating_add(margin_ms);
            self.scan(watch)?;
        }
        Ok(())
    }

    /// Reads what has been appended. Returns whether there were new batches.
    pub(crate) fn refresh(&mut self) -> Result<bool, SourceError> {
        if !self.request.period.is_all_time() {
            read_ends(&mut self.ends, &mut self.tally)?;
        }
        self.scanner.rescan()?;
        self.scan(&mut |_read, _all| {})
    }

    /// Returns whether anything was read of `instance`.
    pub(crate) fn knows(&self, instance: InstanceId) -> bool {
        self.tally.knows(instance)
    }

    /// Returns the result for the instances so far.
    pub(crate) fn judge(&self) -> Result<Judgement, SourceError> {
        Ok(self.tally.judge(&Expired::read(self.request.dirs, self.from_ms)?))
    }

    /// Adds the files and their damage to the final `judgement`. This compares the duplicates.
    pub(crate) fn add_damage(&self, judgement: &mut Judgement) -> Result<(), SourceError> {
        let account = &mut judgement.account;
        account.damaged.extend(self.segments.values().flat_map(|it| it.damaged.iter().cloned()));
        let mut read = Vec::new();
        for file in self.scanner.files() {
            let path = &file.listed.source.path;
            match self.segments.get(path) {
                Some(segment) => read.push((&file.listed, segment.spans.as_ref())),
                None if self.request.period.is_all_time() => {}
                None => continue,
            }
            account.files += 1;
            if let Some(torn) = file.torn.clone() {
                account.torn.push(Damage::at(
                    path,
                    torn,
                    "the file ends within a batch".to_owned(),
                ));
            }
            let path = layout::torn_path(path);
            let metadata = layout::unless_deleted(std::fs::metadata(&path));
            if let Some(metadata) = metadata.map_err(source::error_at(&path))? {
                let problem = "truncated during recovery".to_owned();
                account.set_aside.push(Damage::at(&path, 0..metadata.len(), problem));
            }
        }
        account.damaged.extend(collisions::find(read.into_iter(), &self.tally.repeated())?);
        Ok(())
    }
}

fn read_ends(ends: &mut [UnreadEnds], tally: &mut Tally) -> Result<(), SourceError> {
    for UnreadEnds { files, from_ms } in ends {
        let newest_ms = files.read(*from_ms..=i64::MAX, &mut |end| tally.add_end(&end));
        *from_ms = newest_ms.map_err(source::error_at(files.dir()))?.unwrap_or(*from_ms);
    }
    Ok(())
}
