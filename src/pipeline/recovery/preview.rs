//! Encodes the records in a dead process's rings as recovery would, but changes nothing.

use std::error::Error;
use std::ops::Range;

use crate::config::Config;
use crate::pipeline::encode::{Encoder, RAW_BATCH_BYTES_MAX, Ticket};
use crate::pipeline::recovery::orphan::{self, SLICE_RECORDS_MAX};
use crate::pipeline::shared::prepare;
use crate::primitives::clock::Clock;
use crate::ring::Slice;
use crate::ring::consumer::Limits;
use crate::storage::inspect::rings::DeadRings;
use crate::storage::inspect::spool::PendingBatch;
use crate::storage::slots::FoundSlot;

/// The batches are those that receivers would store. The host is never resolved.
const URL: &str = "receivers://preview.invalid/logs?codec=none";
const LIMITS: Limits = Limits { bytes: RAW_BATCH_BYTES_MAX / 2, records: SLICE_RECORDS_MAX };

/// Calls `visit` with the records in the rings of `slot`, if its owner is dead. Returns whether all
/// of them were readable.
pub fn for_each_batch(
    slot: &FoundSlot,
    mut visit: impl FnMut(&PendingBatch<'_>) -> Result<(), Box<dyn Error>>,
) -> Result<bool, Box<dyn Error>> {
    let Some(path) = slot.orphaned_arena() else { return Ok(true) };
    let Some(mut rings) = DeadRings::open(&path, slot.instance) else { return Ok(false) };
    let arena = rings.arena.clone();
    let destination = rings.destination;

    let info = &arena.destination_infos()[destination];
    let own = Config::from_url(URL)?.settings()?;
    let settings = orphan::settings_of_writer(slot.notes.settings.as_deref(), info, &own);
    let mut encoder = Encoder::new(settings, prepare::topic_metadata(&own), None)?
        .for_orphan(arena.sites().snapshot(), &info.origin);
    let topics = orphan::topics(&arena, destination);

    let mut ticket = Ticket {
        instance: slot.instance,
        number: 0,
        first_record: arena.progress(destination).next_record().min(orphan::COUNT_MAX),
        calibration: arena.time_anchor().unwrap_or_else(|| Clock::start().calibrate()),
        compresses: false,
    };

    let mut is_whole = true;
    let mut has_more = true;
    while has_more {
        let mut slice = Slice::default();
        has_more = rings.drain(&mut slice, LIMITS);
        is_whole &= slice.damaged_bytes() == 0;
        if slice.records() == 0 {
            continue;
        }

        let group = encoder.encode(&slice, ticket)?;
        for ((sealed, body), (stream, numbers)) in group.bodies().zip(group.numbers()) {
            let topic = topics.get(usize::from(stream.0)).map_or("", String::as_str);
            let first_record = numbers.start;
            let pending: [Range<u64>; 1] = [numbers];
            let header = &sealed.header;
            visit(&PendingBatch { topic, header, body, first_record, pending: &pending })?;
        }
        ticket.first_record += group.records;
    }
    Ok(is_whole)
}
