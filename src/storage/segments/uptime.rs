//! Records when a receiver was able to store.
//!
//! ```text
//! <dir>/uptime    one line for each stretch of time: FROM UNTIL, in Unix milliseconds of 15 digits
//! ```
//!
//! The last line is overwritten in place while the receiver runs, so a kill leaves it nearly right.
//! The file is never synced. Whatever a crash or a failed write omits counts as downtime.

use std::fs::OpenOptions;
use std::io::{self, Read, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crate::storage::segments::{layout, open_private};
use crate::sys::fs::file;

const FILE_NAME: &str = "uptime";
const LINE_BYTES: u64 = 32;
/// At this many lines, the older half is discarded.
const LINES_MAX: usize = 4_096;
/// The interval between two writes.
const INTERVAL_MS: i64 = 1_000;
/// A receiver that has not written for this long is down.
pub const PAUSE_MS_MAX: i64 = 5_000;

/// The line of the present stretch.
struct Line {
    position: u64,
    times: Range<i64>,
}

/// Records the periods in which a receiver can store.
pub struct UptimeWriter {
    dir: PathBuf,
    line: Option<Line>,
}

impl UptimeWriter {
    /// Creates the writer for a receiver's directory.
    pub fn new(receiver_dir: &Path) -> Self {
        Self { dir: receiver_dir.to_owned(), line: None }
    }

    /// Like [`UptimeWriter::write`], but does nothing soon after the last write.
    pub fn poll(&mut self, now_ms: i64) -> io::Result<()> {
        let is_recent = |line: &Line| (0..INTERVAL_MS).contains(&(now_ms - line.times.end));
        if self.line.as_ref().is_some_and(is_recent) { Ok(()) } else { self.write(now_ms) }
    }

    /// Notes that the receiver is up at `now_ms`.
    pub fn write(&mut self, now_ms: i64) -> io::Result<()> {
        let options = &mut OpenOptions::new();
        let mut file = open_private(&self.dir.join(FILE_NAME), options.write(true).create(true))?;

        let continues = |line: &Line| (0..=PAUSE_MS_MAX).contains(&(now_ms - line.times.end));
        let mut line = match self.line.take().filter(continues) {
            Some(line) => line,
            None => {
                if file.metadata()?.len() >= LINES_MAX as u64 * LINE_BYTES {
                    let earlier = read(&self.dir)?;
                    let kept = String::from_iter(earlier.iter().skip(LINES_MAX / 2).map(text));
                    file.write_all(kept.as_bytes())?;
                    file.set_len(kept.len() as u64)?;
                }

                // An incomplete last line is overwritten.
                let position = file.metadata()?.len() / LINE_BYTES * LINE_BYTES;
                Line { position, times: now_ms..now_ms }
            }
        };

        line.times.end = now_ms;
        file.write_all_at(text(&line.times).as_bytes(), line.position)?;
        self.line = Some(line);
        Ok(())
    }
}

fn text(times: &Range<i64>) -> String {
    format!("{:015} {:015}\n", times.start, times.end)
}

/// Returns when the receiver of `receiver_dir` was up. Earlier versions did not record that.
pub fn read(receiver_dir: &Path) -> io::Result<Vec<Range<i64>>> {
    let opened = file::open_private(&receiver_dir.join(FILE_NAME), OpenOptions::new().read(true));
    let mut bytes = Vec::new();
    if let Some(file) = layout::unless_deleted(opened)? {
        file.take(LINES_MAX as u64 * LINE_BYTES).read_to_end(&mut bytes)?;
    }

    let parse = |line: &[u8]| {
        let (from, until) = str::from_utf8(line).ok()?.strip_suffix('\n')?.split_once(' ')?;
        Some(from.parse().ok()?..until.parse().ok()?)
    };
    Ok(bytes.chunks(LINE_BYTES as usize).filter_map(parse).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_and_a_long_pause_each_begin_a_line() {
        let dir = tempfile::tempdir().unwrap();
        for times in [&[0, 1_000, 1_500, 9_000, 10_000][..], &[10_200]] {
            let mut writer = UptimeWriter::new(dir.path());
            for now_ms in times {
                writer.poll(*now_ms).unwrap();
            }
        }
        assert_eq!(read(dir.path()).unwrap(), [0..1_000, 9_000..10_000, 10_200..10_200]);
        let text = std::fs::read_to_string(dir.path().join("uptime")).unwrap();
        assert!(text.starts_with("000000000000000 000000000001000\n"));
    }

    #[test]
    fn the_oldest_lines_are_discarded() {
        let dir = tempfile::tempdir().unwrap();
        let last = LINES_MAX as i64;
        for now_ms in 0..=last {
            UptimeWriter::new(dir.path()).write(now_ms).unwrap();
        }
        assert!(read(dir.path()).unwrap().iter().map(|it| it.start).eq(last / 2..=last));
    }
}
