//! Passes the pieces of one segment to the tally, and notes its damage.

use std::ops::Range;
use std::path::PathBuf;

use crate::batch::{HEADER_BYTES, Header};
use crate::storage::segments::Piece;
use crate::tools::inspect::account::Damage;
use crate::tools::inspect::verification::collisions::Spans;
use crate::tools::inspect::verification::tally::{Place, Tally};

const INVALID: &str = "invalid header or CRC";

pub(super) struct SegmentCheck {
    path: PathBuf,
    next_offset: i64,
    /// Whether some batch is dated in the period or later. Until then, damage precedes the period.
    has_reached_period: bool,
    /// Whether the last batch is dated after the period.
    has_left_period: bool,
    pub damaged: Vec<Damage>,
    /// The numbers that it has of each instance, or `None` if they were too many to remember.
    pub spans: Option<Spans>,
}

impl SegmentCheck {
    pub(super) fn new(path: PathBuf) -> Self {
        Self {
            path,
            next_offset: 0,
            has_reached_period: false,
            has_left_period: false,
            damaged: Vec::new(),
            spans: Some(Spans::new()),
        }
    }

    pub(super) fn span_count(&self) -> usize {
        self.spans.as_ref().map_or(0, Spans::len)
    }

    /// Adds the `piece` that starts at `position`.
    pub(super) fn add(&mut self, position: u64, piece: &Piece, place: Place, tally: &mut Tally) {
        if position == 0 {
            // The file may have been replaced.
            self.next_offset = 0;
        }
        match piece {
            Piece::Batch { header, bytes, .. } => {
                self.add_batch(position, header, &bytes[HEADER_BYTES..], place, tally);
            }
            Piece::Block { block, positions } => {
                let Some(batches) = block.decompress() else {
                    return self.add_damage(positions.clone(), INVALID.to_owned());
                };
                for (position, header, body) in batches.within(positions.clone()) {
                    self.add_batch(position, header, body, place, tally);
                }
            }
            Piece::Damaged(end) | Piece::Torn(end) => {
                self.add_damage(position..*end, INVALID.to_owned())
            }
        }
    }

    fn add_batch(
        &mut self,
        position: u64,
        header: &Header,
        body: &[u8],
        place: Place,
        tally: &mut Tally,
    ) {
        self.has_reached_period |= header.max_timestamp >= tally.period().since_ms;
        self.has_left_period = header.base_timestamp > tally.period().until_ms;
        let positions = position..position + (HEADER_BYTES + header.body_bytes()) as u64;
        if header.base_offset < self.next_offset {
            let problem = format!("offset {} comes after {}", header.base_offset, self.next_offset);
            self.add_damage(positions.clone(), problem);
        }
        self.next_offset =
            header.base_offset.saturating_add(i64::from(header.last_offset_delta) + 1);
        if let Err(error) = tally.add_batch(header, body, place) {
            self.add_damage(positions, error.to_string());
        } else if let Some(spans) = &mut self.spans {
            for span in tally.spans() {
                let known = spans.entry(span.instance).or_insert(span.records.clone());
                *known = known.start.min(span.records.start)..known.end.max(span.records.end);
            }
        }
        // If the damage has cost records of the period nevertheless, they are missing.
        if !self.has_reached_period {
            self.damaged.clear();
        }
    }

    fn add_damage(&mut self, positions: Range<u64>, problem: String) {
        if !self.has_left_period {
            self.damaged.push(Damage::at(&self.path, positions, problem));
        }
    }
}
