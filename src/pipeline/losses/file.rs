//! Saves a journal in a slot and reads it back.
//!
//! Each entry has its own checksum, so damage costs no earlier entry.
//!
//! The magic `LDLOSS01` is followed by entries, which are read up to the first invalid one.
//! Integers are little-endian, and checksums are CRC-32C.
//!
//! ```text
//!     0  16  instance
//!    16   2  drop reason, 16 for damaged, 256 + refusal reason, or 512 + one of the first two
//!    18   2  1 if this is the sum of several instances
//!    20   4  number of ranges
//!    24   8  cumulative total
//!    32   8  all lost records are below this number
//!    40  ..  unreported ranges: u64 start, u64 end
//!    ..   4  checksum of the entry
//! ```
//!
//! An entry from 512 on has the total that an acknowledged report has stated for the slot's own
//! instance. These come last, because releases before 0.2.1 stop reading at them.

use std::io;

use crate::pipeline::losses::journal::{Journal, LossCount, Subject};
use crate::primitives::checksum::crc32c;
use crate::primitives::ids::InstanceId;
use crate::primitives::loss::Cause;
use crate::ring::Refusal;
use crate::storage::slots::{FIRST_REPORTED_SUBJECT, Slot};

const MAGIC: &[u8; 8] = b"LDLOSS01";
/// Subjects from this number on are refusals. Those below are causes of loss.
const FIRST_REFUSAL: u16 = 256;
/// The highest count that is accepted from a file, so that sums cannot overflow.
const COUNT_MAX: u64 = 1 << 62;

/// Reads the losses that are saved in `slot`, including those in the format of version 0.1.0.
pub(crate) fn load(slot: &Slot) -> io::Result<Journal> {
    let mut journal = Journal::default();
    for loss in slot.inherited_losses()? {
        journal.add(&loss);
    }
    for bytes in slot.read_loss_journals()? {
        decode(&bytes, &mut journal);
    }
    Ok(journal)
}

/// Returns the content of the file for the slot `owner`: the unreported entries of `journal`, and
/// what [`encode_reported`] has.
pub(crate) fn encode(journal: &Journal, owner: InstanceId) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    for ((instance, subject), loss_count) in journal.unreported_loss_counts() {
        let subject = match subject {
            Subject::Lost(cause) => cause.number() as u16,
            Subject::Refused(reason) => FIRST_REFUSAL + *reason as u16,
        };
        encode_entry(&mut bytes, *instance, subject, loss_count);
    }
    append_reported(&mut bytes, journal, owner);
    bytes
}

/// Returns the content of a file that only says which losses of the slot `owner` are reported, so
/// that whoever adopts it does not report them again. Returns `None` if there are none.
pub(crate) fn encode_reported(journal: &Journal, owner: InstanceId) -> Option<Vec<u8>> {
    let mut bytes = MAGIC.to_vec();
    append_reported(&mut bytes, journal, owner);
    Some(bytes).filter(|bytes| bytes.len() > MAGIC.len())
}

fn append_reported(bytes: &mut Vec<u8>, journal: &Journal, owner: InstanceId) {
    for (_, cause, total) in journal.reported_totals().filter(|it| it.0 == owner) {
        let subject = FIRST_REPORTED_SUBJECT.saturating_add(cause.number() as u16);
        encode_entry(bytes, owner, subject, &LossCount { total, ..LossCount::default() });
    }
}

fn encode_entry(bytes: &mut Vec<u8>, instance: InstanceId, subject: u16, loss_count: &LossCount) {
    let start = bytes.len();
    bytes.extend(instance.0);
    bytes.extend(subject.to_le_bytes());
    bytes.extend(u16::from(loss_count.is_sum).to_le_bytes());
    bytes.extend((loss_count.ranges.range_count() as u32).to_le_bytes());
    bytes.extend(loss_count.total.to_le_bytes());
    bytes.extend(loss_count.end.to_le_bytes());

    for range in loss_count.ranges.iter() {
        bytes.extend(range.start.to_le_bytes());
        bytes.extend(range.end.to_le_bytes());
    }

    let checksum = crc32c(&bytes[start..]);
    bytes.extend(checksum.to_le_bytes());
}

/// Adds the entries in `bytes` to `journal`, up to the first invalid one.
fn decode(bytes: &[u8], journal: &mut Journal) {
    let Some(mut rest) = bytes.strip_prefix(MAGIC) else { return };
    while let Some((instance, subject, loss_count)) = decode_entry(&mut rest) {
        if let Some(cause) = subject.checked_sub(FIRST_REPORTED_SUBJECT) {
            journal.set_reported(instance, Cause::from_number(cause.into()), loss_count.total);
        } else if let Some(reason) = subject.checked_sub(FIRST_REFUSAL) {
            let Some(reason) = Refusal::ALL.get(usize::from(reason)) else { return };
            journal.add_loss_count((instance, Subject::Refused(*reason)), &loss_count);
        } else {
            let cause = Cause::from_number(subject.into());
            journal.add_loss_count((instance, Subject::Lost(cause)), &loss_count);
        }
    }
}

fn decode_entry(rest: &mut &[u8]) -> Option<(InstanceId, u16, LossCount)> {
    let entry = *rest;
    let instance = InstanceId(take(rest)?);
    let subject = u16::from_le_bytes(take(rest)?);
    let is_sum = u16::from_le_bytes(take(rest)?) != 0;
    let range_count = u32::from_le_bytes(take(rest)?);
    let total = take_count(rest)?;
    let end = take_count(rest)?;

    let mut loss_count = LossCount { total, end, is_sum, ..LossCount::default() };
    for _ in 0..range_count {
        loss_count.ranges.insert(take_count(rest)?..take_count(rest)?);
    }

    let checksum = crc32c(&entry[..entry.len() - rest.len()]);
    (u32::from_le_bytes(take(rest)?) == checksum).then_some((instance, subject, loss_count))
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (bytes, after) = rest.split_first_chunk()?;
    *rest = after;
    Some(*bytes)
}

fn take_count(rest: &mut &[u8]) -> Option<u64> {
    take(rest).map(u64::from_le_bytes).filter(|count| *count <= COUNT_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pipeline::losses::journal::Key;
    use crate::primitives::loss::Loss;
    use crate::primitives::lost_total::LostTotal;

    const OWNER: InstanceId = InstanceId([7; 16]);

    fn journal() -> Journal {
        let mut journal = Journal::default();
        let instance = InstanceId([7; 16]);
        journal.add(&Loss { instance, records: 3..9, cause: Cause::Damaged });
        journal.set_total(&LostTotal { instance, cause: Cause::Damaged, total: 8, end: 20 });
        journal.set_refused(instance, Refusal::Invalid, 2);
        journal
    }

    fn decoded(bytes: &[u8]) -> Vec<(Key, LossCount)> {
        let mut journal = Journal::default();
        decode(bytes, &mut journal);
        journal.next_reports()
    }

    #[test]
    fn golden_bytes() {
        let entry = |head: [u8; 8], words: &[u64]| {
            let mut bytes = [&[7; 16][..], &head].concat();
            bytes.extend(words.iter().flat_map(|word| word.to_le_bytes()));
            bytes.extend(crc32c(&bytes).to_le_bytes());
            bytes
        };
        let damaged = entry([16, 0, 0, 0, 1, 0, 0, 0], &[8, 20, 3, 9]);
        let invalid = entry([5, 1, 0, 0, 0, 0, 0, 0], &[2, 0]);
        let bytes = encode(&journal(), OWNER);
        assert_eq!(bytes, [&b"LDLOSS01"[..], &damaged, &invalid].concat());
        assert_eq!(decoded(&bytes), journal().next_reports());

        let mut acknowledged = journal();
        acknowledged.acknowledge(&journal().next_reports());
        let reported = entry([16, 2, 0, 0, 0, 0, 0, 0], &[8, 0]);
        assert_eq!(encode(&acknowledged, OWNER), [&b"LDLOSS01"[..], &reported].concat());
    }

    #[test]
    fn the_next_process_reports_only_a_total_that_has_changed() {
        let mut acknowledged = journal();
        acknowledged.acknowledge(&journal().next_reports());
        for (total, is_new) in [(8, false), (9, true), (2, true)] {
            let mut loaded = Journal::default();
            decode(&encode_reported(&acknowledged, OWNER).unwrap(), &mut loaded);
            let mut next = Journal::default();
            next.absorb(&loaded);
            let (instance, cause) = (OWNER, Cause::Damaged);
            let found = vec![Loss { instance, records: 3..5, cause }];
            next.add_recovered(found, &[LostTotal { instance, cause, total, end: 20 }]);
            assert_eq!(next.has_unreported(), is_new, "{total}");
        }
    }

    #[test]
    fn damage_costs_no_earlier_entry_and_invents_none() {
        let bytes = encode(&journal(), OWNER);
        let entries = journal().next_reports();
        for at in 0..bytes.len() {
            let intact = &entries[..usize::from(at >= 68)];
            assert_eq!(decoded(&bytes[..at]), intact);
            let mut corrupt = bytes.clone();
            corrupt[at] ^= 0x10;
            assert_eq!(decoded(&corrupt), intact);
        }
    }
}
