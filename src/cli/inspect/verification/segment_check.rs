//! Passes the pieces of one segment to the tally, and notes its damage.

use std::ops::Range;
use std::path::PathBuf;

use logdrive::internals::cli::batch::{HEADER_BYTES, Header};
use logdrive::internals::cli::segments::Piece;

use crate::inspect::account::Damage;
use crate::inspect::verification::Period;
use crate::inspect::verification::collisions::Spans;
use crate::inspect::verification::tally::{Place, Tally};

/// Damage, and the times of the batches around it. It concerns only the periods between them: if it
/// has cost records of another one, they are missing.
struct DatedDamage {
    damage: Damage,
    after_ms: i64,
    before_ms: Option<i64>,
}

pub(super) struct SegmentCheck {
    path: PathBuf,
    next_offset: i64,
    /// The highest timestamp so far, and the first one of the last batch.
    newest_ms: i64,
    last_ms: i64,
    damaged: Vec<DatedDamage>,
    /// The numbers that it has of each instance, or `None` if they were too many to remember.
    pub spans: Option<Spans>,
}

impl SegmentCheck {
    pub(super) fn new(path: PathBuf) -> Self {
        Self {
            path,
            next_offset: 0,
            newest_ms: i64::MIN,
            last_ms: i64::MIN,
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
                    return self.add_damage(positions.clone(), Damage::INVALID.to_owned());
                };
                for (position, header, body) in batches.within(positions.clone()) {
                    self.add_batch(position, header, body, place, tally);
                }
            }
            Piece::Damaged(end) | Piece::Torn(end) => {
                self.add_damage(position..*end, Damage::INVALID.to_owned())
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
        self.newest_ms = self.newest_ms.max(header.max_timestamp);
        self.last_ms = header.base_timestamp;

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

        for dated in self.damaged.iter_mut().rev().take_while(|it| it.before_ms.is_none()) {
            dated.before_ms = Some(self.newest_ms);
        }
    }

    fn add_damage(&mut self, positions: Range<u64>, problem: String) {
        let damage = Damage::at(&self.path, positions, problem);
        self.damaged.push(DatedDamage { damage, after_ms: self.last_ms, before_ms: None });
    }

    /// Adds a batch whose records differ from their duplicates.
    pub(super) fn add_collision(&mut self, damage: Damage) {
        self.damaged.push(DatedDamage { damage, after_ms: i64::MIN, before_ms: None });
    }

    pub(super) fn damage_in(&self, period: Period) -> impl Iterator<Item = Damage> {
        let overlaps = move |dated: &&DatedDamage| {
            dated.after_ms <= period.until_ms
                && dated.before_ms.is_none_or(|before_ms| before_ms >= period.since_ms)
        };
        self.damaged.iter().filter(overlaps).map(|dated| dated.damage.clone())
    }
}
