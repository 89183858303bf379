//! Tracks what each thread logged, and verifies that the receivers stored exactly those lines.
//!
//! Every line ends with its thread index and line number, and a hash of each line is saved when it
//! is logged. This detects every missing, duplicated or corrupted line.

use std::error::Error;
use std::hash::{DefaultHasher, Hasher};
use std::path::PathBuf;

use logdrive::inspect::catalogue::Catalogue;
use logdrive::inspect::records;
use logdrive::inspect::records::ReadError;

/// The headers of logdrive's own reports of lost and refused records, which no thread has logged.
const REPORT_HEADERS: [&[u8]; 2] = [b"logdrive.loss", b"logdrive.refused"];

/// The hashes of the lines that one thread logged, indexed by line number.
#[derive(Debug, Default)]
pub struct Logged {
    hashes: Vec<u64>,
}

impl Logged {
    /// Returns the number of lines logged so far, which is also the number of the next line.
    pub fn count(&self) -> u64 {
        self.hashes.len() as u64
    }

    /// Saves the hash of the next line.
    pub fn add(&mut self, line: &[u8]) {
        self.hashes.push(hash(line));
    }
}

/// The result of comparing the logged lines with the received ones, as line counts.
#[derive(Debug, Default)]
pub struct Verdict {
    pub logged: u64,
    pub read: u64,
    pub missing: u64,
    pub duplicated: u64,
    pub corrupted: u64,
}

impl Verdict {
    pub fn is_clean(&self) -> bool {
        self.missing == 0 && self.duplicated == 0 && self.corrupted == 0
    }
}

/// Reads the receivers' directories as `logdrive cat` does, and compares the records with `logged`.
pub fn compare(logged: &[Logged], dirs: &[PathBuf]) -> Result<Verdict, Box<dyn Error>> {
    let catalogue = Catalogue::of(dirs, None)?;
    let mut verdict = Verdict {
        logged: logged.iter().map(Logged::count).sum(),
        corrupted: catalogue.damaged,
        ..Verdict::default()
    };
    let mut seen: Vec<Vec<bool>> = logged.iter().map(|of| vec![false; of.hashes.len()]).collect();
    records::for_each(&catalogue, |record| {
        if record.view.headers().any(|(name, _)| REPORT_HEADERS.contains(&name)) {
            return Ok(());
        }
        let line = record.view.value.unwrap_or_default();
        verdict.read += 1;
        let place = parse_mark(line).and_then(|(thread, number)| {
            let is_seen = seen.get_mut(thread)?.get_mut(number)?;
            (logged[thread].hashes[number] == hash(line)).then_some(is_seen)
        });
        match place {
            Some(is_seen) => verdict.duplicated += u64::from(std::mem::replace(is_seen, true)),
            // The line matches none that was logged.
            None => verdict.corrupted += 1,
        }
        Ok::<_, ReadError>(())
    })?;
    verdict.missing = seen.iter().flatten().filter(|is_seen| !**is_seen).count() as u64;
    Ok(verdict)
}

fn hash(line: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(line);
    hasher.finish()
}

/// Parses the `THREAD-NUMBER` ID at the end of a line. Punctuation may follow the ID.
fn parse_mark(line: &[u8]) -> Option<(usize, usize)> {
    let is_mark = |byte: &u8| byte.is_ascii_digit() || *byte == b'-';
    let end = line.iter().rposition(is_mark)? + 1;
    let start = line[..end].iter().rposition(|byte| !is_mark(byte)).map_or(0, |at| at + 1);
    let (thread, number) = std::str::from_utf8(&line[start..end]).ok()?.split_once('-')?;
    Some((thread.parse().ok()?, number.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_are_found_behind_any_text() {
        for (line, expected) in [
            ("GET / 200 id=3-17", Some((3, 17))),
            ("{\"day\":\"2026-11-20\",\"id\":\"0-5\"}", Some((0, 5))),
            ("id=3-", None),
            ("17", None),
            ("", None),
        ] {
            assert_eq!(parse_mark(line.as_bytes()), expected, "{line}");
        }
    }
}
