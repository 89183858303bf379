//! Passes the batches of a [`Consumer`] to the tally, and notes their damage.

use std::collections::VecDeque;

use logdrive::internals::cli::batch::HEADER_BYTES;
use logdrive::internals::cli::segments::Piece;
use logdrive::internals::cli::segments::source::SourceError;

use crate::consumer::Consumer;
use crate::inspect::account::{Account, Damage};
use crate::inspect::timeline::Source as _;
use crate::inspect::verification::source::Step;
use crate::inspect::verification::tally::{Place, Tally};
use crate::inspect::verification::{CLOCK_LEAD_MS_MAX, Period};

/// The most damaged batches that are listed.
const DAMAGED_MAX: usize = 10_000;

#[derive(Default)]
pub(super) struct Counting {
    /// The damaged batches, with the times at which they were read.
    damaged: VecDeque<(i64, Damage)>,
}

impl Counting {
    /// Adds the next batches to `tally`. Returns `None` if none were left.
    pub(super) fn read(
        &mut self,
        consumer: &mut Consumer,
        tally: &mut Tally,
    ) -> Result<Option<Step>, SourceError> {
        let Some(turn) = consumer.read()? else { return Ok(None) };
        let location = consumer.location(turn.file);
        let now_ms = tally.now_ms();
        let stored_ms = consumer.listed_ms.saturating_add(CLOCK_LEAD_MS_MAX);
        let place = Place { partition: location.partition, stored_ms };

        let mut read_bytes = 0;
        for piece in &turn.pieces {
            let path = &location.source.path;
            if let Piece::Batch { position, header, bytes } = piece {
                read_bytes += bytes.len() as u64;
                if let Err(error) = tally.add_batch(header, &bytes[HEADER_BYTES..], place) {
                    self.add(now_ms, Damage::at(path, *position..piece.end(), error.to_string()));
                }
            } else if consumer.topic_of(turn.file).receiver.is_none() {
                // A receiver lists its damage itself, with the file and the position.
                let problem = "the batch before this offset has an invalid CRC".to_owned();
                self.add(now_ms, Damage::at(path, piece.end()..piece.end(), problem));
            }
        }

        // A timestamp from the future must not end the scan.
        let reached_ms = if turn.time > now_ms { i64::MIN } else { turn.time };
        Ok(Some(Step { bytes: read_bytes, reached_ms }))
    }

    fn add(&mut self, now_ms: i64, damage: Damage) {
        if self.damaged.len() == DAMAGED_MAX {
            self.damaged.pop_front();
        }
        self.damaged.push_back((now_ms, damage));
    }

    pub(super) fn add_damage(&mut self, period: Period, account: &mut Account) {
        self.damaged.retain(|(read_ms, _)| *read_ms >= period.since_ms);
        account.damaged.extend(self.damaged.iter().map(|(_, damage)| damage.clone()));
    }
}
