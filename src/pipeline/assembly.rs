//! Builds the parts that clients and relays have in common: the slot, spool, sender and adoption.
//!
//! A client adds rings and a batcher. If construction fails, no files are left behind.

use std::sync::Arc;

use crate::config::{Settings, SpoolFull};
use crate::outputs::transport::Poller;
use crate::pipeline::credentials::CredentialReloader;
use crate::pipeline::recovery::adoption::Adoption;
use crate::pipeline::recovery::orphan;
use crate::pipeline::sender::{RejectionMode, Sender, SystemRuntime};
use crate::pipeline::shared::context::{DestinationContext, SenderWaker};
use crate::pipeline::shared::flush_tracker::FlushTracker;
use crate::pipeline::shared::local_output::LocalOutput;
use crate::pipeline::shared::mailbox::Mailbox;
use crate::pipeline::shared::notifier::Notifier;
use crate::pipeline::shared::prepare::{self, TmpfsBudget};
use crate::pipeline::shared::spool_handle::SpoolHandle;
use crate::pipeline::shared::topic_metadata::TopicMetadata;
use crate::pipeline::{StartError, sender};
use crate::primitives::clock::Clock;
use crate::ring::Arena;
use crate::stats::Counters;
use crate::storage::slots::{self, Slot, SlotDirs, SlotError};
use crate::storage::spool;
use crate::sys::fs::descriptor;
use crate::sys::signal::signal_handlers;

/// The limit on sent but unacknowledged bytes if the spool is read with `pread` instead of being
/// mapped. Each batch in flight is then a copy on the heap.
const COPIED_BYTES_MAX: u64 = 8 << 20;

/// What a start does in a process that has used up its file descriptors.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Descriptors {
    /// It fails, and the caller sees the error.
    Required,
    /// It keeps the records in memory until there are some. A log call has nobody to tell, and its
    /// record is often about that very shortage.
    Awaited,
}

impl Descriptors {
    fn new_poller(self) -> Result<Poller, StartError> {
        match Poller::new() {
            Ok(poller) => Ok(poller),
            Err(_) if self == Self::Awaited && descriptor::are_used_up() => Ok(Poller::unopened()),
            Err(error) => Err(StartError::io("watch sockets")(error)),
        }
    }
}

/// The resources whose creation can fail: the slot, the spool, the poller and the credentials.
pub(crate) struct Stores {
    /// The process's own slot.
    pub slot: Slot,
    /// The writing half of the slot's spool.
    pub writer: spool::Writer,
    reader: spool::Reader,
    options: spool::Options,
    poller: Poller,
    credentials: CredentialReloader,
}

impl Stores {
    /// Creates a slot under `slot_dirs`, with its spool and the resources that the sender needs.
    /// `add` puts further files into the slot, such as the arena, and its result is passed on. It
    /// gets the budget of the spool directory, because measuring that lists all slots.
    ///
    /// The spool is created last, because the cleanup after a failure (`Slot::discard`) does not
    /// delete spool files.
    ///
    /// It is not inlined, so that its large temporary values do not add to the caller's frame on
    /// the application's stack.
    #[inline(never)]
    pub(crate) fn make<T>(
        slot_dirs: &SlotDirs,
        settings: &Settings,
        descriptors: Descriptors,
        add: impl FnOnce(&Slot, Option<TmpfsBudget>) -> Result<T, StartError>,
    ) -> Result<(Self, T), StartError> {
        if settings.spool.sigbus_guard {
            signal_handlers::install_guard();
        }

        let slot = slot_dirs.create()?;
        let fill = || {
            let poller = descriptors.new_poller()?;
            let credentials = CredentialReloader::start(settings, poller.waker())?;
            let share = TmpfsBudget::of(slot.spool_dir());
            let options = prepare::spool_options_within(share, &slot, settings);
            let added = add(&slot, share)?;
            let spool = create_spool(&slot, &options)?;
            Ok((poller, credentials, options, spool, added))
        };

        match fill() {
            Ok((poller, credentials, options, (writer, reader), added)) => {
                Ok((Self { slot, writer, reader, options, poller, credentials }, added))
            }
            Err(error) => {
                slot.discard();
                Err(error)
            }
        }
    }

    /// Removes the slot of a client that could not start.
    pub(crate) fn discard(self) {
        let Self { slot, writer, reader, .. } = self;
        // Any leftover is empty, and the next process with this name removes it.
        let _left_behind = SpoolHandle { reader, writer: Some(writer), slot }.remove_drained();
    }

    /// Creates the state that the threads of this destination share.
    pub(crate) fn share(
        &self,
        settings: Arc<Settings>,
        clock: Clock,
        topic_metadata: Arc<TopicMetadata>,
        flush_tracker: FlushTracker,
        counters: Arc<Counters>,
        local_output: Option<Arc<LocalOutput>>,
    ) -> DestinationContext {
        let mut errors = counters.storage_errors.lock();
        let spool_dir = self.slot.spool_dir();
        errors.spool_root = slots::root_above(spool_dir).unwrap_or(spool_dir).to_owned();
        errors.spool = self.writer.disk_status().why_memory_mode();
        drop(errors);

        // Only a relay watches its flushes, and it has no batcher.
        let has_own_thread = local_output.is_none() || flush_tracker.is_watched();
        let mailbox = Arc::new(Mailbox::new(self.slot.instance(), local_output));
        let sender = if has_own_thread {
            SenderWaker::Poller(self.poller.waker())
        } else {
            SenderWaker::Batcher(mailbox.clone())
        };

        DestinationContext {
            instance: self.slot.instance(),
            destination: settings.role.as_ref().map_or(0, |role| role.index),
            clock,
            topic_metadata,
            flush_tracker: Arc::new(flush_tracker),
            mailbox,
            counters: counters.clone(),
            sender,
            notifier: Notifier::new(settings.on_event.clone(), counters),
            settings,
        }
    }

    /// Returns the options with which orphans are opened.
    pub(crate) fn adopt_options(&self, settings: &Arc<Settings>) -> orphan::Options {
        orphan::Options::new(settings.clone(), self.options.clone())
    }

    /// Returns the limit on the total size of the batches that are sent but not yet acknowledged.
    ///
    /// Batches in flight cannot be evicted, so under `drop_oldest` they may take only a quarter of
    /// the spool. If the spool is not mapped, they also take memory.
    fn in_flight_bytes_total(&self, settings: &Settings) -> u64 {
        let drops = settings.spool.full == SpoolFull::DropOldest;
        let of_spool = if drops { self.options.bytes_max / 4 } else { u64::MAX };
        if self.writer.store() == spool::StoreKind::File {
            of_spool.min(COPIED_BYTES_MAX)
        } else {
            of_spool
        }
    }

    /// Returns the parts that a destination's threads run: the spool's writer, the sender, and the
    /// `Adoption` that recovers the orphans under `slot_dirs`.
    ///
    /// `arena` is the client's own arena. A relay has none. `rejection_mode` says whether a batch
    /// that the server rejects is dropped as a whole or split to deliver its valid records.
    pub(crate) fn assemble(
        self,
        shared: &DestinationContext,
        slot_dirs: SlotDirs,
        arena: Option<Arc<Arena>>,
        rejection_mode: RejectionMode,
    ) -> (spool::Writer, Sender, Adoption) {
        let adoption =
            Adoption::new(shared.clone(), slot_dirs, self.adopt_options(&shared.settings));
        let seed =
            self.slot.instance().0.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes));
        let in_flight_bytes_total = self.in_flight_bytes_total(&shared.settings);

        let sender = Sender::new(sender::Parts {
            in_flight_bytes_total,
            rejection_mode,
            own: SpoolHandle { reader: self.reader, writer: None, slot: self.slot },
            arena: arena.map(|arena| (arena, shared.destination)),
            topic_metadata: shared.topic_metadata.clone(),
            settings: shared.settings.clone(),
            seed,
            waker: self.poller.waker(),
            runtime: Box::new(SystemRuntime::new(shared.clock, self.poller)),
            credentials: self.credentials,
            flush_tracker: shared.flush_tracker.clone(),
            mailbox: shared.mailbox.clone(),
            counters: shared.counters.clone(),
            notifier: shared.notifier.clone(),
        });
        (self.writer, sender, adoption)
    }
}

/// Creates the spool of `slot`. Without its directory, the spool itself would report only that the
/// directory is missing, and not why.
fn create_spool(
    slot: &Slot,
    options: &spool::Options,
) -> Result<(spool::Writer, spool::Reader), StartError> {
    let created = spool::create(slot.spool_dir(), slot.instance(), options);
    let Some(source) = slot.spool_dir_error() else { return Ok(created?) };

    let Ok((writer, reader)) = created else {
        return Err(SlotError::Io { path: slot.spool_dir().to_owned(), source }.into());
    };
    writer.disk_status().set_why_memory_mode(&source);
    Ok((writer, reader))
}
