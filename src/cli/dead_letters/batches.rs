//! Rebuilds the original batches from dead letters: the same records without the server's error.

use std::error::Error;

use crate::batch::{self, Builder, Compressor, Header, Record};
use crate::inspect::catalogue::{Catalogue, Entry};
use crate::inspect::records::{self, CataloguedRecord};
use crate::inspect::survey::{LOSS_NAME, Owner};
use crate::pipeline::REJECTED_HEADER;
use crate::pipeline::relay::Incoming;
use crate::primitives::ids::{BatchIdentity, InstanceId};

/// Uncompressed bytes at which a batch is sealed. One more record still fits the spool's limit.
const BATCH_BYTES: usize = 64 << 10;

/// The batch that is being built: consecutive records of one entry with one key.
struct Open {
    entry: Entry,
    /// The index of its first record in the stored batch.
    index: u32,
    identity: BatchIdentity,
    key: Option<Vec<u8>>,
}

/// Calls `send` with each batch and the location of its records.
pub(super) fn for_each(
    catalogue: &Catalogue,
    compressor: &mut Compressor,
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
    let (mut builder, mut open, mut identities) = (Builder::default(), None, Identities::new()?);
    records::for_each(catalogue, |record| {
        let (view, entry, identity) = (&record.view, *record.entry, identities.next(record));
        // A loss report would declare the replayed records lost.
        let is_report = view.headers().any(|(name, _)| name == LOSS_NAME);
        let is_complete = |open: &mut Open| {
            is_report
                || open.entry != entry
                || open.key.as_deref() != view.key
                || builder.raw_bytes() >= BATCH_BYTES
        };
        seal(open.take_if(is_complete), &mut builder)?;
        if !is_report {
            open.get_or_insert_with(|| Open {
                entry,
                index: entry.index + record.number,
                identity,
                key: view.key.map(<[u8]>::to_vec),
            });
            let headers = view.headers().skip(usize::from(batch::identity(view).is_some()));
            builder.push(&Record {
                timestamp_ms: view.timestamp_ms,
                key: view.key,
                value: view.value,
                headers: headers.filter(|(name, _)| *name != REJECTED_HEADER),
            });
        }
        Ok::<_, Box<dyn Error>>(())
    })?;
    seal(open, &mut builder)
}

/// Finds each record's identity. Records of other producers have none and get a new one.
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
