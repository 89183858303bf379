//! Finds records that have the same instance and number but different contents.
//!
//! Copies of a process that was restored from a snapshot produce them. Readers discard them as
//! duplicates. Only files with repeated numbers are read, a second time.

use std::collections::{BTreeMap, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;

use logdrive::InstanceId;
use logdrive::internals::cli::batch::RecordView;
use logdrive::internals::cli::segments::snapshot::ListedFile;
use logdrive::internals::cli::segments::source::SourceError;
use logdrive::internals::cli::segments::{Found, survey};

use crate::inspect::damage::Damage;

/// The approximate maximum number of duplicated records whose copies are compared. Each takes about
/// 50 bytes of memory. If there are more, an evenly spaced sample is compared.
const COMPARED_MAX: u64 = 1 << 18;

/// For each instance, the smallest range that contains all its record numbers in one file.
pub(super) type Spans = HashMap<InstanceId, Range<u64>>;

/// For each instance, the record numbers that were stored more than once, as disjoint ranges in
/// ascending order.
pub(super) type Repeated = HashMap<InstanceId, Vec<Range<u64>>>;

/// Finds records that have the same instance and record number but different contents. Returns the
/// first such case for each instance. Only the numbers in `repeated` are compared. A file without
/// spans may have any of them.
pub(super) fn find<'a>(
    files: impl Iterator<Item = (&'a ListedFile, Option<&'a Spans>)>,
    repeated: &Repeated,
) -> Result<Vec<Damage>, SourceError> {
    let lengths = repeated.values().flatten().map(|range| range.end - range.start);
    let step = lengths.fold(0, u64::saturating_add).div_ceil(COMPARED_MAX).max(1);
    let is_repeated = |instance: &InstanceId, numbers: &Range<u64>| {
        let ranges = repeated.get(instance).map_or(&[][..], Vec::as_slice);
        let next = ranges.get(ranges.partition_point(|range| range.end <= numbers.start));
        next.is_some_and(|range| range.start < numbers.end)
    };
    let has_repeated = |spans: &Spans| spans.iter().any(|(id, it)| is_repeated(id, it));

    let mut digests = HashMap::new();
    let mut found = BTreeMap::new();
    let mut scratch = Vec::new();
    for (file, spans) in files {
        let may_have_repeated = spans.map_or(!repeated.is_empty(), has_repeated);
        if !may_have_repeated {
            continue;
        }

        file.walk(0, |item| {
            let Found::Batch(batch) = item else { return };
            let compare = |record: &RecordView<'_>, instance, number: u64| {
                let is_compared = number.is_multiple_of(step)
                    && is_repeated(&instance, &(number..number.saturating_add(1)));
                if !is_compared {
                    return;
                }

                let digest = digest(record);
                let first_digest = *digests.entry((instance, number)).or_insert(digest);
                if first_digest != digest {
                    found.entry(instance).or_insert_with(|| Damage {
                        path: file.source.path.clone(),
                        position: batch.position,
                        bytes: batch.end() - batch.position,
                        problem: problem(instance, number),
                    });
                }
            };
            // The first pass has already reported unreadable batches.
            let _unreadable = survey::visit(&batch.header, batch.body, &mut scratch, compare);
        })?;
    }
    Ok(found.into_values().collect())
}

fn problem(instance: InstanceId, number: u64) -> String {
    format!(
        "record {number} of {instance} is stored with different contents, so its duplicates may \
         be lost records; a process restored from a snapshot must renew its identity"
    )
}

/// Hashes the parts of a record that a resend preserves. A resend may rewrite the timestamp and
/// logdrive's own headers.
fn digest(record: &RecordView<'_>) -> u64 {
    let mut hasher = DefaultHasher::new();
    (record.key, record.value).hash(&mut hasher);
    for attribute in record.headers().filter(|(name, _)| !name.starts_with(b"logdrive.")) {
        attribute.hash(&mut hasher);
    }
    hasher.finish()
}
