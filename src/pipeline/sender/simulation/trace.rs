//! The history of a simulation, recorded only when a failure is replayed.

use std::fmt;

/// If a new line equals one of this many previous lines, that line's count is incremented instead.
const REPEAT_WINDOW: usize = 12;

pub(super) struct Trace {
    is_enabled: bool,
    lines: Vec<Line>,
}

struct Line {
    first_ms: u64,
    last_ms: u64,
    count: usize,
    text: String,
}

impl Trace {
    pub(super) fn new(is_enabled: bool) -> Self {
        Self { is_enabled, lines: Vec::new() }
    }

    pub(super) fn add(&mut self, now: u64, text: impl FnOnce() -> String) {
        if !self.is_enabled {
            return;
        }
        let text = text();
        match self.lines.iter_mut().rev().take(REPEAT_WINDOW).find(|line| line.text == text) {
            Some(line) => (line.last_ms, line.count) = (now, line.count + 1),
            None => self.lines.push(Line { first_ms: now, last_ms: now, count: 1, text }),
        }
    }

    /// Formats IDs such as `1-3,7`.
    pub(super) fn ranges(ids: impl IntoIterator<Item = usize>) -> String {
        let ids: Vec<usize> = ids.into_iter().collect();
        let ranges = ids.chunk_by(|id, next| id + 1 == *next).map(|range| match range {
            [first, .., last] => format!("{first}-{last}"),
            _ => range[0].to_string(),
        });
        ranges.collect::<Vec<_>>().join(",")
    }
}

impl fmt::Display for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Line { first_ms, last_ms, count, text } in &self.lines {
            write!(f, "{first_ms:>7} {text}")?;
            if *count > 1 {
                write!(f, " [{count} times, until {last_ms}]")?;
            }
            writeln!(f)?;
        }
        Ok(())
    }
}
