//! The pipeline of a receiver that forwards: sealed batches go on as they are.
//!
//! ```text
//! Relay::ingest -> [spool] -> Sender -> lanes          Relay::progress <- Gate, Losses
//! ```
//!
//! * A body is neither decompressed nor changed. The sender binds the header anew.
//! * The identity in the first record stays that of the application that logged it (I11). Our own
//!   numbers only say which batches the next hop has answered for.
//! * A full spool refuses the batch. So nothing that was taken is dropped for want of room.
//! * What a relay leaves when it is killed is adopted by the next one of its name.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;

use crate::batch::HEADER_BYTES;
use crate::batch::Header;
use crate::common::checksum;
use crate::common::clock::Clock;
use crate::common::ids::Moment;
use crate::common::loss::Cause;
use crate::config::Adopter;
use crate::config::Settings;
use crate::links::gate::Gate;
use crate::links::handover::Handover;
use crate::links::handover::Source;
use crate::links::placement::{self, ANY};
use crate::pipeline;
use crate::pipeline::StartError;
use crate::pipeline::assembly::Shared;
use crate::pipeline::assembly::Stores;
use crate::pipeline::prepare;
use crate::pipeline::threads::Threads;
pub(crate) use crate::sender::Refusals;
use crate::sender::Sender;
use crate::slots::Roots;
use crate::spool;
use crate::spool::CommitError;
use crate::spool::DropReason;
use crate::stats::Counters;

/// A sealed batch from somebody else.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Incoming<'a> {
    /// The topic it goes to.
    pub topic: &'a str,
    /// The key of all its records, which selects the partition; `None` for any partition.
    pub key: Option<&'a [u8]>,
    /// Its header, decoded and found good, the checksum included.
    pub header: &'a Header,
    /// Its compressed records.
    pub body: &'a [u8],
}

/// Why a batch was not taken; nothing of it was.
#[derive(Debug, Error)]
pub(crate) enum IngestError {
    /// It is larger than a spool takes at once: to be sent in parts.
    #[error("the batch is too large for a spool")]
    TooLarge,
    /// The spool is full, or the disk refused: to be sent again later.
    #[error(transparent)]
    Unavailable(CommitError),
}

/// Why a batch was given up after it was taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GivenUp {
    /// The next hop takes no batch of this size.
    TooLarge,
    /// The next hop refused it for good.
    Rejected,
    /// It had to give way.
    NoRoom,
    /// Our disk lost it.
    Damaged,
    /// Too many were given up since to know of this one.
    Forgotten,
}

/// See the module's head. One thread's.
///
/// Dropping it leaves what is stored to the next relay of its name.
pub(crate) struct Relay {
    shared: Shared,
    roots: Roots,
    writer: spool::Writer,
    /// The number of the last batch that was taken.
    taken: Option<u64>,
    threads: Threads,
}

/// What the next hop has answered for what was taken.
#[derive(Clone, Copy)]
pub(crate) struct Progress<'a> {
    gate: &'a Gate,
    handover: &'a Handover,
}

impl Progress<'_> {
    /// What became of the batch with this number: nothing yet, taken by the next hop, or given up
    /// for good; whatever became of those before it, since a batch that nobody takes is no reason
    /// to withhold others' answers.
    pub(crate) fn of(&self, number: u64) -> Option<Result<(), GivenUp>> {
        if !self.gate.is_resolved(number) {
            return None;
        }
        // Losses are noted before the numbers that they stand for count as answered.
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
    /// Makes a slot in `spool.dir` (or on the tmpfs) with a spool, and starts the threads.
    ///
    /// One of them calls `on_progress` whenever [`Relay::progress`] may have changed. With
    /// [`Refusals::Returned`] a batch is given up as a whole or not at all. Batches of adopted
    /// slots are divided, since nobody waits for the answer.
    ///
    /// # Errors
    ///
    /// See [`StartError`]; nothing is left running.
    pub(crate) fn start(
        settings: Arc<Settings>,
        clock: Clock,
        refusals: Refusals,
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
            // One of them may run.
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

    /// Takes a batch; the number under which [`Relay::progress`] knows it. It survives a crash of
    /// this process from now on, and what `spool.sync` says; with `spool.memory_bytes_max` above
    /// zero only while the disk takes files. Blocks only where a segment is allocated or synced.
    ///
    /// # Errors
    ///
    /// See [`IngestError`].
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

    /// What is not urgent: the next segment, and the sync that `spool.sync` asks for.
    ///
    /// Blocks on the disk.
    pub(crate) fn maintain(&mut self, now: Moment) {
        if self.writer.will_allocate() {
            self.writer.set_other_bytes(self.roots.bytes_beside(self.shared.instance));
        }
        self.writer.prepare(now);
        if self.writer.sync_due(now).is_err() {
            self.shared.counters.batch.spool_errors.add(1);
        }
    }

    /// What the next hop has answered.
    pub(crate) fn progress(&self) -> Progress<'_> {
        Progress { gate: &self.shared.gate, handover: &self.shared.handover }
    }

    /// Statistics, for whoever looks at them from another thread.
    pub(crate) fn counters(&self) -> Arc<Counters> {
        self.shared.counters.clone()
    }

    /// Waits until all that was taken is answered, `deadline` at most, and ends the threads. True
    /// where nothing is left; otherwise the next relay of the name goes on with it.
    pub(crate) fn stop(self, deadline: Duration) -> bool {
        let is_answered =
            self.taken.is_none_or(|last| self.shared.gate.wait_through(last, deadline));
        let Some(mut own) = self.join().and_then(Sender::into_own) else { return false };
        own.writer = Some(self.writer);
        match own.remove_drained() {
            Ok(is_gone) => is_gone && is_answered,
            // Everything is answered; what could not be removed is removed by the next relay.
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

/// The header as it was sealed, without producer, checksum and offset.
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
