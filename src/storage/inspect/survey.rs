//! Finds the producers of a batch's records and the losses that they report.
//!
//! logdrive puts an identity header on the first record of each batch, with the first record number
//! and the count. A relay may have merged several batches, so every record is checked for one.
//! Records that no identity header covers are *foreign*: another Kafka producer wrote them.

use crate::batch;
use crate::batch::origin::Origin;
use crate::batch::{Codec, DecompressError, Header, RecordError, RecordIter, RecordView};
use crate::primitives::ids::InstanceId;
use crate::primitives::loss;
use crate::primitives::lost_total::{self, LostTotal};

/// The name of the record header that reports a loss.
pub const LOSS_NAME: &[u8] = loss::HEADER_NAME.as_bytes();

/// The maximum decompressed size of a batch: four times the limit of logdrive's producers.
const RECORDS_BYTES_MAX: usize = 4 * batch::RECORDS_BYTES_MAX_HARD;

/// Why the records of a batch with a valid CRC cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SurveyError {
    /// The body cannot be decompressed.
    #[error(transparent)]
    Decompress(#[from] DecompressError),
    /// A record is malformed, or the record count differs from the header's.
    #[error(transparent)]
    Record(#[from] RecordError),
}

/// Consecutive records of a batch that have the same producer. A batch can have several such runs
/// if a relay has merged it from other batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// The index, within the batch, of the first of these records.
    pub index: u32,
    /// The number of records.
    pub count: u32,
    /// The producer of the records.
    pub owner: Owner,
}

/// The producer of some consecutive records in a batch: a logdrive instance or another client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// Written by logdrive.
    Ours {
        /// The instance that logged the records.
        instance: InstanceId,
        /// The number that the instance gave to the first of these records.
        first_record: u64,
    },
    /// Written by another producer.
    Foreign,
}

impl Owner {
    /// Returns the instance, unless the records are another producer's.
    pub fn instance(self) -> Option<InstanceId> {
        match self {
            Self::Ours { instance, .. } => Some(instance),
            Self::Foreign => None,
        }
    }
}

/// A summary of the records in a batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Survey {
    /// The batch's records, split into consecutive parts that each have one producer, in order.
    pub runs: Vec<Run>,
    /// The loss reports among the records.
    pub losses: Vec<Loss>,
    /// The earliest time of a record, in milliseconds since 1970.
    pub oldest_ms: Option<i64>,
}

/// The uncompressed records of a batch; `scratch` is used if they are compressed.
///
/// # Errors
/// When the body does not decompress within 64 MiB.
pub fn uncompressed<'a>(
    header: &Header,
    body: &'a [u8],
    scratch: &'a mut Vec<u8>,
) -> Result<&'a [u8], DecompressError> {
    if header.codec == Codec::None {
        return Ok(body);
    }
    batch::decompress(header.codec, body, RECORDS_BYTES_MAX, scratch)?;
    Ok(scratch)
}

/// Parses and summarizes the records of a batch.
///
/// # Errors
/// When any record cannot be read. No partial result is returned.
pub fn survey(header: &Header, body: &[u8], scratch: &mut Vec<u8>) -> Result<Survey, SurveyError> {
    visit(header, body, scratch, |_record, _instance, _number| {})
}

/// Like [`survey`], but also calls `visitor` for each record that a logdrive client produced, with
/// its instance and its record number.
pub fn visit(
    header: &Header,
    body: &[u8],
    scratch: &mut Vec<u8>,
    mut visitor: impl FnMut(&RecordView<'_>, InstanceId, u64),
) -> Result<Survey, SurveyError> {
    let records = uncompressed(header, body, scratch)?;
    let mut reported = Vec::new();
    let survey = walk(header, records, |record| {
        if let Owner::Ours { instance, first_record } = record.run.owner {
            reported.extend(losses(record.view, instance));
            visitor(record.view, instance, first_record.saturating_add(record.run.count.into()));
        }
    })?;
    Ok(Survey { losses: reported, ..survey })
}

/// A record that [`walk`] has reached.
pub struct WalkedRecord<'a> {
    /// The parsed record.
    pub view: &'a RecordView<'a>,
    /// The record as it is encoded in the batch.
    pub encoded: &'a [u8],
    /// The client and host that logged it, if its batch says so.
    pub origin: Option<Origin<'a>>,
    /// The records of its run that precede it.
    pub run: Run,
}

/// Parses the uncompressed `records` of a batch, and calls `visit` with each. The result lists no
/// losses.
#[inline]
pub fn walk(
    header: &Header,
    records: &[u8],
    mut visit: impl FnMut(&WalkedRecord<'_>),
) -> Result<Survey, RecordError> {
    let mut found = Survey::default();
    let mut covered_until = 0;
    let mut origin = None;
    let mut views = RecordIter::new(header, records);
    let is_compacted = header.last_offset_delta >= header.record_count;
    let mut next_position = 0;

    for index in 0_u32.. {
        let rest = views.rest();
        let Some(view) = views.next().transpose()? else { break };
        let time = view.timestamp_ms;
        found.oldest_ms = Some(found.oldest_ms.map_or(time, |oldest| oldest.min(time)));

        // The record's index before Kafka compacted the batch.
        let position = if is_compacted { view.offset_delta.cast_unsigned() } else { index };
        if let Some(identity) = batch::identity(&view) {
            covered_until = position.saturating_add(identity.record_count);
            origin = Origin::of(&view);
            let owner =
                Owner::Ours { instance: identity.instance, first_record: identity.first_record };
            found.runs.push(Run { index, count: 0, owner });
        } else if position >= covered_until && !found.ends_foreign() {
            origin = None;
            found.runs.push(Run { index, count: 0, owner: Owner::Foreign });
        } else if position > next_position
            && let Some(&Run { count, owner: Owner::Ours { instance, first_record }, .. }) =
                found.runs.last()
        {
            // Compaction has removed records here, so the numbers jump.
            let passed = u64::from(count) + u64::from(position - next_position);
            let first_record = first_record.saturating_add(passed);
            found.runs.push(Run { index, count: 0, owner: Owner::Ours { instance, first_record } });
        }
        next_position = position.saturating_add(1);

        if let Some(run) = found.runs.last_mut() {
            let encoded = &rest[..rest.len() - views.rest().len()];
            visit(&WalkedRecord { view: &view, encoded, origin, run: *run });
            run.count += 1;
        }
    }
    Ok(found)
}

/// A range of records that a loss report declares as lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The process that logged the lost records.
    pub instance: InstanceId,
    /// Number of the first lost record.
    pub first_record: u64,
    /// How many consecutive records were lost.
    pub count: u64,
    /// The numeric code of the cause, as stored in the loss report.
    pub cause: u32,
}

/// Returns the first range that `record` reports as lost, or `None` if it is not a loss report.
/// [`losses`] returns all ranges.
pub fn loss(record: &RecordView<'_>, instance: InstanceId) -> Option<Loss> {
    losses(record, instance).into_iter().next()
}

/// The ranges that a record of `instance` reports as lost. Empty unless it is a loss report.
pub fn losses(record: &RecordView<'_>, instance: InstanceId) -> Vec<Loss> {
    let Some((_, Some(value))) = record.headers().find(|(name, _)| *name == LOSS_NAME) else {
        return Vec::new();
    };

    let ranges = loss::Loss::all_from_header(value, instance).into_iter().map(|found| Loss {
        instance: found.instance,
        first_record: found.records.start,
        count: found.count(),
        cause: found.cause.number(),
    });
    ranges.collect()
}

/// Returns the total that `record` states, if it is a loss report.
pub fn lost_total(record: &RecordView<'_>) -> Option<LostTotal> {
    let (_, value) = record.headers().find(|it| it.0 == lost_total::HEADER_NAME.as_bytes())?;
    LostTotal::parse(value?)
}

impl Survey {
    fn ends_foreign(&self) -> bool {
        self.runs.last().is_some_and(|run| run.owner == Owner::Foreign)
    }
}
