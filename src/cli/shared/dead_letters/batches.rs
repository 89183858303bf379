//! Rebuilds the original batches from dead letters: the same records without the server's error.

use std::error::Error;

use logdrive::InstanceId;
use logdrive::internals::cli::accounting::BatchIdentity;
use logdrive::internals::cli::batch;
use logdrive::internals::cli::batch::{Builder, Compressor, Header, ORIGIN_NAME, Record};
use logdrive::internals::cli::record::names::STYLE_HEADER;
use logdrive::internals::cli::relay::{Incoming, REJECTED_HEADER};
use logdrive::internals::cli::segments::survey::{LOSS_NAME, Owner};

use crate::inspect::catalogue::{Catalogue, Entry};
use crate::inspect::records;
use crate::inspect::records::CataloguedRecord;

/// The uncompressed size at which a rebuilt batch is closed. It is low enough that the batch still
/// fits the spool's size limit when its last record exceeds it.
const BATCH_BYTES: usize = 64 << 10;

/// The batch that is being rebuilt. It holds consecutive records that come from one stored batch
/// and have the same partitioning key.
struct Open {
    entry: Entry,
    /// The index of this batch's first record within the stored batch that it comes from.
    index: u32,
    identity: BatchIdentity,
    key: Option<Vec<u8>>,
}

/// Rebuilds batches from the dead letters in `catalogue`. Calls `send` with each batch and with an
/// `Entry` that locates its records in the dead letter files. `makes_documents` says whether the
/// destination needs to know their style.
pub(super) fn for_each(
    catalogue: &Catalogue,
    compressor: &mut Compressor,
    makes_documents: bool,
    mut send: impl FnMut(&Entry, Incoming<'_>) -> Result<(), Box<dyn Error>>,
) -> Result<(), Box<dyn Error>> {
    let mut seal = |open: Option<Open>, builder: &mut Builder| {
        let Some(Open { entry, index, identity, key }) = open else { return Ok(()) };
        let identity = BatchIdentity { record_count: builder.record_count(), ..identity };
        let mut body = Vec::new();
        let header = Header::decode(&builder.seal(&identity, compressor, &mut body)?.header)?;

        let topic = &catalogue.files[entry.file].partition.topic;
        let entry = Entry { index, count: identity.record_count, ..entry };
        send(&entry, Incoming { topic, key: key.as_deref(), header: &header, body: &body })
    };

    let mut builder = Builder::default();
    let mut open = None;
    let mut identities = Identities::new()?;
    records::for_each_with_origin(catalogue, |record, origin| {
        let view = &record.view;
        let entry = *record.entry;
        let identity = identities.next(record);

        // A loss report would declare the replayed records lost.
        let is_report = view.headers().any(|(name, _)| name == LOSS_NAME);
        let is_complete = |open: &mut Open| {
            is_report
                || open.entry != entry
                || open.key.as_deref() != view.key
                || builder.raw_bytes() >= BATCH_BYTES
        };
        seal(open.take_if(is_complete), &mut builder)?;
        if is_report {
            return Ok(());
        }

        open.get_or_insert_with(|| Open {
            entry,
            index: entry.index + record.number,
            identity,
            key: view.key.map(<[u8]>::to_vec),
        });
        if builder.is_empty() {
            builder.set_origin(origin.map(|origin| origin.0.into()));
        }

        let headers = view.headers().skip(usize::from(batch::identity(view).is_some()));
        let is_kept = |name: &[u8]| match name {
            REJECTED_HEADER | ORIGIN_NAME => false,
            STYLE_HEADER => makes_documents,
            _ => true,
        };
        builder.push(&Record {
            timestamp_ms: view.timestamp_ms,
            key: view.key,
            value: view.value,
            headers: headers.filter(|(name, _)| is_kept(name)),
        });
        Ok::<_, Box<dyn Error>>(())
    })?;
    seal(open, &mut builder)
}

/// Determines the instance ID and record number under which each dead letter is resent. Records
/// that logdrive produced keep theirs. Those of other Kafka producers get a random instance ID and
/// consecutive numbers.
struct Identities {
    batch: u64,
    foreign_instance: InstanceId,
    foreign_records: u64,
}

impl Identities {
    fn new() -> Result<Self, String> {
        let mut id = [0; 16];
        getrandom::fill(&mut id).map_err(|error| format!("cannot get random bytes: {error}"))?;
        Ok(Self { batch: 0, foreign_instance: InstanceId(id), foreign_records: 0 })
    }

    fn next(&mut self, record: &CataloguedRecord<'_>) -> BatchIdentity {
        self.batch = batch::identity(&record.view).map_or(self.batch, |identity| identity.batch);
        let (instance, first_record) = match record.entry.owner {
            Owner::Ours { instance, first_record } => {
                (instance, first_record.wrapping_add(record.number.into()))
            }
            Owner::Foreign => {
                self.foreign_records += 1;
                (self.foreign_instance, self.foreign_records - 1)
            }
        };
        BatchIdentity { instance, batch: self.batch, first_record, record_count: 1 }
    }
}
