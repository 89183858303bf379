//! The pipeline of a relay, which forwards sealed batches unchanged.
//!
//! ```text
//! Relay::ingest -> [spool] -> Sender -> connections   Relay::progress <- Gate, Losses
//! ```
//!
//! * Bodies are never decompressed. The sender only rewrites the header's producer fields.
//! * A batch keeps the identity of the application that logged it (I11). The relay's own numbers
//!   only track which batches the next hop has acknowledged.
//! * A full spool refuses new batches, so an accepted batch is never evicted.
//! * If a relay is killed, the next one with the same name adopts its spool.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;

use crate::batch::{HEADER_BYTES, Header};
use crate::common::checksum;
use crate::common::clock::Clock;
use crate::common::ids::Moment;
use crate::common::loss::Cause;
use crate::config::{Adopter, Settings};
use crate::links::gate::Gate;
use crate::links::handover::{Handover, Source};
use crate::links::placement::{self, ANY};
use crate::pipeline::assembly::{Shared, Stores};
use crate::pipeline::threads::Threads;
use crate::pipeline::{StartError, prepare};
pub(crate) use crate::sender::RejectionMode;
use crate::sender::Sender;
use crate::slots::Roots;
use crate::spool::{CommitError, DropReason};
use crate::stats::Counters;
use crate::{pipeline, spool};

/// A sealed batch received from a producer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Incoming<'a> {
    /// The destination topic.
    pub topic: &'a str,
    /// The key of all its records, which selects the partition; `None` for any partition.
    pub key: Option<&'a [u8]>,
    /// The decoded header. The caller has validated it, including the checksum.
    pub header: &'a Header,
    /// The compressed records.
    pub body: &'a [u8],
}

/// The reason why a batch was refused. No part of it was stored.
#[derive(Debug, Error)]
pub(crate) enum IngestError {
    /// The batch exceeds the spool's limit, so the producer must split it.
    #[error("the batch is too large for a spool")]
    TooLarge,
    /// The spool is full or cannot be written, so the producer should retry later.
    #[error(transparent)]
    Unavailable(CommitError),
}

/// The reason why an accepted batch was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GivenUp {
    /// The next hop rejected the batch as too large.
    TooLarge,
    /// The next hop rejected the batch permanently.
    Rejected,
    /// The batch was evicted to free space.
    NoRoom,
    /// The batch was lost to spool corruption.
    Damaged,
    /// The outcome is unknown, because too many later losses have displaced it.
    Forgotten,
}

/// Stores received batches in a spool and forwards them in the background.
///
/// Dropping it leaves the stored batches for the next relay with the same name.
pub(crate) struct Relay {
    shared: Shared,
    roots: Roots,
    writer: spool::Writer,
    /// The number of the last accepted batch.
    taken: Option<u64>,
    threads: Threads,
}

/// A view of the outcomes of accepted batches.
#[derive(Clone, Copy)]
pub(crate) struct Progress<'a> {
    gate: &'a Gate,
    handover: &'a Handover,
}

impl Progress<'_> {
    /// Returns the outcome of batch `number`, or `None` while it is pending.
    ///
    /// The result does not depend on earlier batches, so a blocked one delays no other response.
    pub(crate) fn of(&self, number: u64) -> Option<Result<(), GivenUp>> {
        if !self.gate.is_resolved(number) {
            return None;
        }
        // The sender records a loss before it marks the batch as resolved.
        let losses = self.handover.losses();
        Some(match losses.cause_of(number) {
            None if losses.remembers(number) => Ok(()),
            None => Err(GivenUp::Forgotten),
            Some(Cause::Dropped(DropReason::TooLarge)) => Err(GivenUp::TooLarge),
            Some(Cause::Dropped(DropReason::Rejected)) => Err(GivenUp::Rejected),
            Some(Cause::Dropped(DropReason::Quota | DropReason::InDoubt)) => Err(GivenUp::NoRoom),
            Some(
                Cause::Dropped(DropReason::Unreadable | DropReason::Overflow)
                | Cause::Damaged
                | Cause::Unknown(_),
            ) => Err(GivenUp::Damaged),
        })
    }
}

/// The final outcomes of a relay whose spool was deleted.
pub(crate) struct Discarded {
    gate: Arc<Gate>,
    /// The numbers of the resolved records of unresolved batches.
    ended: BTreeSet<u64>,
}

impl Discarded {
    /// Whether the record at `index` of batch `number` was delivered or dropped.
    pub(crate) fn is_resolved(&self, number: u64, index: u32) -> bool {
        self.gate.is_resolved(number) || self.ended.contains(&(number + u64::from(index)))
    }
}

impl Relay {
    /// Creates a slot with a spool, and starts the threads. On error, nothing is left running.
    ///
    /// The sender thread calls `on_progress` whenever [`Relay::progress`] may have changed. With
    /// [`RejectionMode::Returned`], a rejected batch is dropped as a whole. Adopted batches are
    /// split instead, since no producer waits for their outcome.
    pub(crate) fn start(
        settings: Arc<Settings>,
        clock: Clock,
        refusals: RejectionMode,
        on_progress: impl Fn() + Send + Sync + 'static,
    ) -> Result<Self, StartError> {
        if !settings.destinations.is_empty() {
            let refuse = StartError::io("forward to several destinations");
            return Err(refuse(std::io::ErrorKind::Unsupported.into()));
        }
        pipeline::check_places(&settings)?;
        let spool_dir = settings.spool.dir.as_deref();
        let ring_dir = settings.ring.dir.as_deref().or(spool_dir);
        let roots = Roots::new(ring_dir, spool_dir, &settings.client.name);
        let roots = roots.of_adopter(Adopter::new(&settings));
        let (stores, ()) = Stores::make(&roots, &settings, |_slot| Ok(()))?;
        let gate = Gate::watched_by(Box::new(on_progress));
        let placement = prepare::placement(&settings);
        let shared = stores.share(settings, clock, placement, gate);
        let (writer, sender, adoption) = stores.assemble(&shared, roots.clone(), None, refusals);
        let threads = Threads::new(&shared, None, adoption, sender);
        let relay = Self { shared, roots, writer, taken: None, threads };
        relay.threads.start().map_err(|error| {
            // One of the threads may have started.
            relay.end_threads();
            StartError::io("start the relay's threads")(error)
        })?;
        Ok(relay)
    }

    fn end_threads(&self) {
        self.shared.handover.stop_batcher();
        self.threads.wake_batcher();
        self.shared.handover.stop_sender();
        self.shared.sender.wake();
    }

    /// Commits a batch to the spool, and returns its number for [`Relay::progress`].
    ///
    /// The batch then survives a crash of this process, unless the spool has fallen back to memory.
    /// `spool.sync` decides whether it survives a power failure. The call blocks only to allocate
    /// or sync a segment.
    pub(crate) fn ingest(&mut self, batch: &Incoming<'_>) -> Result<u64, IngestError> {
        let number = self.writer.next_record();
        let header = unbound(batch.header);
        let key = batch.key.filter(|_| self.shared.placement.places_keys());
        let frame = spool::Batch {
            topic: batch.topic,
            partition: key.map_or(ANY, placement::mark_of),
            severity_max: 0,
            batch_number: number,
            first_record: number,
            record_count: batch.header.record_count.cast_unsigned(),
            max_timestamp: batch.header.max_timestamp,
            header: &header,
            body: batch.body,
            body_crc: checksum::crc32c(batch.body),
        };
        let group = spool::Group { first_record: number, positions: &[], batches: &[frame] };
        match self.writer.commit(&group) {
            Ok(_committed) => {
                self.writer.publish();
                self.taken = Some(number);
                self.shared.sender.wake();
                self.shared.counters.batch.committed.add(u64::from(frame.record_count));
                Ok(number)
            }
            Err(CommitError::TooLarge { .. }) => Err(IngestError::TooLarge),
            Err(error @ CommitError::Full { .. }) => {
                self.shared.counters.batch.spool_full.add(1);
                Err(IngestError::Unavailable(error))
            }
            Err(error @ (CommitError::Misnumbered { .. } | CommitError::Io { .. })) => {
                self.shared.counters.batch.spool_errors.add(1);
                Err(IngestError::Unavailable(error))
            }
        }
    }

    /// Preallocates the next segment and performs any sync that `spool.sync` requires. It may block
    /// on the disk.
    pub(crate) fn maintain(&mut self, now: Moment) {
        if self.writer.will_allocate() {
            self.writer.set_other_bytes(self.roots.bytes_beside(self.shared.instance));
        }
        self.writer.prepare(now);
        if self.writer.sync_due(now).is_err() {
            self.shared.counters.batch.spool_errors.add(1);
        }
    }

    /// Returns a view of the outcomes of accepted batches.
    pub(crate) fn progress(&self) -> Progress<'_> {
        Progress { gate: &self.shared.gate, handover: &self.shared.handover }
    }

    /// Returns the counters, which other threads may read.
    pub(crate) fn counters(&self) -> Arc<Counters> {
        self.shared.counters.clone()
    }

    /// Waits up to `deadline` for all accepted batches to be resolved, and stops the threads.
    ///
    /// Returns true if none remains. Otherwise the next relay with the same name delivers the rest.
    pub(crate) fn stop(self, deadline: Duration) -> bool {
        let is_answered =
            self.taken.is_none_or(|last| self.shared.gate.wait_through(last, deadline));
        let Some(mut own) = self.join().and_then(Sender::into_own) else { return false };
        own.writer = Some(self.writer);
        match own.remove_drained() {
            Ok(is_gone) => is_gone && is_answered,
            // The next relay removes the files that remain.
            Err(_kept) => is_answered,
        }
    }

    /// Ends the threads and deletes the spool, for a caller that still has the undelivered batches.
    pub(crate) fn discard(self) -> Discarded {
        let own = self.join().and_then(Sender::into_own);
        let ended = own.iter().flat_map(|own| own.reader.resolved_in_part()).collect();
        if let Some(Source { reader, slot, .. }) = own {
            drop((reader, self.writer));
            // A spool that stays is delivered by the next relay, which only causes duplicates.
            let _ = std::fs::remove_dir_all(slot.spool_dir());
            slot.discard();
        }
        Discarded { gate: self.shared.gate, ended }
    }

    fn join(&self) -> Option<Sender> {
        self.end_threads();
        let (adoption, sender) = self.threads.stop()?;
        drop(adoption.join());
        sender.join()
    }
}

/// Returns the header with its producer fields, checksum and offset reset.
fn unbound(header: &Header) -> [u8; HEADER_BYTES] {
    let sealed = Header {
        base_offset: 0,
        crc: 0,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
        ..*header
    };
    sealed.encode()
}
