//! `logdrive spool --records`: prints the records that wait in slots, and leaves them there.

use std::error::Error;
use std::io::{self, BufWriter, Write};

use logdrive::internals::cli::batch;
use logdrive::internals::cli::batch::{Header, Origin, RecordIter};
use logdrive::internals::cli::record::line;
use logdrive::internals::cli::segments::layout::TopicPartition;
use logdrive::internals::cli::segments::source::SourceFile;
use logdrive::internals::cli::segments::survey;
use logdrive::internals::cli::segments::survey::Owner;
use logdrive::internals::cli::slots::spool::PendingBatch;
use logdrive::internals::cli::slots::{FoundSlot, preview, spool};

use crate::inspect::catalogue::Entry;
use crate::inspect::records::CataloguedRecord;
use crate::shared::printer::{Format, Printer};
use crate::shared::{Outcome, finder};
use crate::stdio;

/// Prints the records of `slots`: each destination's in turn, and those of the oldest run first.
pub(super) fn print(mut slots: Vec<FoundSlot>, format: Format) -> Result<Outcome, Box<dyn Error>> {
    slots.sort_by_cached_key(|slot| (slot.name.clone(), slot.created()));
    let mut printer = Printer::new(BufWriter::new(io::stdout().lock()), format, false);
    let mut is_whole = true;
    for slot in &slots {
        match print_slot(slot, &mut printer) {
            Ok(is_readable) => is_whole &= is_readable,
            Err(error) if is_broken_pipe(&*error) => break,
            Err(error) => return Err(error),
        }
    }
    Ok(if is_whole { Outcome::Good } else { Outcome::Bad })
}

/// Prints the records in the spool and then those in the rings. Returns whether all were readable.
fn print_slot(slot: &FoundSlot, printer: &mut Printer<impl Write>) -> Result<bool, Box<dyn Error>> {
    let mut is_whole = true;
    let mut is_announced = false;
    let mut scratch = Vec::new();
    let mut print = |batch: &PendingBatch<'_>| {
        // Several destinations each have a copy of a record, which would look like a duplicate.
        if !is_announced {
            is_announced = true;
            let to = slot.destination_name().map(|it| format!(" for {it}")).unwrap_or_default();
            let name = line::plain(slot.name.as_bytes());
            stdio::remark(format_args!("{name}/{}{to}:", slot.instance));
        }
        is_whole &= print_batch(slot, batch, &mut scratch, printer)?;
        Ok::<_, Box<dyn Error>>(())
    };

    let is_spool_whole = spool::for_each_batch(&slot.spool_dir, slot.instance, &mut print)?;
    let are_rings_whole = preview::for_each_batch(slot, &mut print)?;
    printer.flush()?;

    is_whole &= is_spool_whole && are_rings_whole && slot.unreadable_arena_bytes.is_none();
    if !is_whole {
        let place = finder::shown(&slot.spool_dir);
        stdio::remark(format_args!("logdrive: some records in {place} are unreadable"));
    }
    Ok(is_whole)
}

/// Prints the pending records of `batch`, and returns whether it was readable.
fn print_batch(
    slot: &FoundSlot,
    batch: &PendingBatch<'_>,
    scratch: &mut Vec<u8>,
    printer: &mut Printer<impl Write>,
) -> io::Result<bool> {
    let Ok(header) = Header::decode(batch.header) else { return Ok(false) };
    let Ok(records) = survey::uncompressed(&header, batch.body, scratch) else { return Ok(false) };

    let partition = TopicPartition { topic: batch.topic.to_owned(), partition: 0 };
    let file = SourceFile { path: slot.spool_dir.clone(), partition, is_last: true };
    let owner = Owner::Ours { instance: slot.instance, first_record: batch.first_record };
    let mut entry = Entry { file: 0, position: 0, index: 0, count: 0, owner };

    let mut origin = None;
    let mut start = 0;
    let mut pending = batch.pending.iter().peekable();
    for (index, view) in (0..).zip(RecordIter::new(&header, records)) {
        let Ok(view) = view else { return Ok(false) };
        // A relay's spool has the records of other instances.
        if let Some(identity) = batch::identity(&view) {
            entry.owner =
                Owner::Ours { instance: identity.instance, first_record: identity.first_record };
            origin = Origin::of(&view);
            start = index;
        }

        let in_spool = batch.first_record.saturating_add(u64::from(index));
        while pending.next_if(|range| range.end <= in_spool).is_some() {}
        if pending.peek().is_some_and(|range| range.contains(&in_spool)) {
            let number = index - start;
            let offset = in_spool.cast_signed();
            let record = CataloguedRecord { file: &file, entry: &entry, number, offset, view };
            printer.print(&record, origin)?;
        }
    }
    Ok(true)
}

/// The reader has closed the pipe, as `head` does. That is not an error.
fn is_broken_pipe(error: &(dyn Error + 'static)) -> bool {
    let error = error.downcast_ref::<io::Error>();
    error.is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
}
