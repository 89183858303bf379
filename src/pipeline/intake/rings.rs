//! Source 0: the rings that log calls write to.
//!
//! Owns the arena's file: what recovery reads in its header, and another file in its place when
//! somebody truncated, wiped or removed it in use. Then the pipeline goes on, with the same
//! instance and spool.
//!
//! What was in a truncated file is lost. A removed one is whole, but no process would find it after
//! a crash. Producers find the new arena by the old one (`ring::arena::succession`).

use std::fs;
use std::io;
use std::path::Path;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use crate::common::clock::Calibration;
use crate::common::clock::Clock;
use crate::common::event::Event;
use crate::common::ids::Moment;
use crate::common::ids::SourcePosition;
use crate::links::handover::Handover;
use crate::links::handover::Moved;
use crate::links::notifier::Notifier;
use crate::pipeline::intake::Intake;
use crate::pipeline::intake::spare::{MARGIN_CHUNKS_MAX, RecentPeak};
use crate::pipeline::prepare;
use crate::record::Severity;
use crate::ring;
use crate::ring::Arena;
use crate::ring::Consumer;
use crate::ring::Slice;
use crate::ring::StreamSet;
use crate::ring::consumer::Limits;
use crate::slots;
use crate::sys::allocate;
use crate::sys::file::open_own_file;
use crate::sys::mapping::Mapping;
use crate::transport::Waker;

/// How often the time anchor in the arena is renewed, and its file looked for.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// Lost arenas of one client that are replaced: each keeps its addresses until the client is gone.
const REPLACEMENTS_MAX: u32 = 64;

/// See the module's head.
pub(crate) struct Rings {
    consumer: Consumer,
    /// How arenas are cut.
    options: ring::Options,
    path: PathBuf,
    /// Whether arena files are sparse, as the first was.
    is_sparse: bool,
    replacements_left: u32,
    /// Records below this have their numbers.
    next_record: u64,
    /// Free chunks when the rings were last drained.
    free_before: u32,
    peak: RecentPeak,
    /// Whether producers are told to wake the batcher.
    is_asleep: bool,
    clock: Clock,
    calibration: Calibration,
    /// None before the first look at an arena.
    looked_at: Option<Moment>,
    handover: Arc<Handover>,
    sender: Waker,
    notifier: Notifier,
}

impl Rings {
    /// The rings in `arena`, which was cut by `options` and is to have a file at `path`.
    pub(crate) fn new(
        arena: Arc<Arena>,
        options: ring::Options,
        path: PathBuf,
        clock: Clock,
        handover: Arc<Handover>,
        sender: Waker,
        notifier: Notifier,
    ) -> Self {
        Self {
            is_sparse: arena.is_sparse(),
            consumer: Consumer::new(arena),
            options,
            path,
            replacements_left: REPLACEMENTS_MAX,
            next_record: 0,
            free_before: 0,
            peak: RecentPeak::default(),
            is_asleep: false,
            clock,
            calibration: clock.calibrate(),
            looked_at: None,
            handover,
            sender,
            notifier,
        }
    }

    fn arena(&self) -> &Arc<Arena> {
        self.consumer.arena()
    }

    /// Goes on with another arena where this one's bytes are lost.
    ///
    /// Where none is to be had it is closed: better a refusal that says so than a record that
    /// nobody will find.
    fn replace_lost_arena(&mut self) {
        if !self.arena().is_lost() || self.arena().is_closed() {
            return;
        }
        let Some(left) = self.replacements_left.checked_sub(1) else { return self.arena().close() };
        self.replacements_left = left;
        // What is left of the lost file would keep its memory as long as it is mapped. Not cut:
        // threads still write there, and leave with a last word.
        let _wiped = open_own_file(&self.path).and_then(|lost| allocate::give_back(&lost));
        // Where its name cannot be removed, the next one is in private memory.
        let _gone = fs::remove_file(&self.path);
        let private = |_| Arena::create(self.arena().instance(), &self.options, Mapping::anonymous);
        match self.create_successor().or_else(private) {
            Ok(next) => {
                self.begin_arena(&next);
                self.consumer.replace_lost_arena(next);
            }
            Err(_refused) => self.arena().close(),
        }
    }

    /// Makes the arena's file anew where its name is gone.
    ///
    /// systemd-logind removes all that a user has in `/dev/shm` when that user logs out. The sender
    /// makes the slot's directories, since it has their locks; then comes the arena.
    fn replace_nameless_arena(&mut self) {
        if !self.arena().has_lost_its_name(&self.path) {
            return;
        }
        self.handover.want_place();
        self.sender.wake();
        let has_place = self.path.parent().is_some_and(slots::is_made);
        if self.arena().is_closed() || self.replacements_left == 0 || !has_place {
            return;
        }
        // Without room there the old one stays: its records are delivered as long as we live.
        if let Ok(next) = self.create_successor() {
            self.replacements_left -= 1;
            self.begin_arena(&next);
            self.consumer.replace_nameless_arena(next);
        }
    }

    fn create_successor(&self) -> io::Result<Arena> {
        let instance = self.arena().instance();
        let prepare = Arena::allocate_directory;
        prepare::create_arena(&self.path, instance, &self.options, self.is_sparse, prepare)
    }

    /// Keeps memory ready, so that calls neither allocate nor take page faults.
    fn resize(&mut self, now: Moment) {
        if !self.arena().is_sparse() {
            return self.arena().warm_up(MARGIN_CHUNKS_MAX);
        }
        let spare = self.peak.spare_chunks(now, self.arena().used_chunks());
        self.arena().warm_up(spare.min(MARGIN_CHUNKS_MAX));
        self.arena().cool_down(spare);
    }

    fn begin_arena(&mut self, next: &Arena) {
        next.store_numbered(self.next_record);
        self.looked_at = None;
        // The new header is to say what has ended.
        self.sender.wake();
    }

    fn store_time_anchor(&mut self) {
        self.calibration = self.clock.calibrate().steadied(&self.calibration);
        let Calibration { ticks, wall_nanos, nanos_per_tick } = self.calibration;
        self.arena().store_time_anchor([ticks, wall_nanos, nanos_per_tick]);
    }

    fn tell_private_memory(&self) {
        if self.arena().is_private() {
            let slot_dir = self.path.parent().unwrap_or(&self.path);
            let root = slots::root_above(slot_dir).unwrap_or(slot_dir);
            self.notifier.notify(Event::PromiseWeaker { text: private_memory_text(root) });
        }
    }
}

fn private_memory_text(root: &Path) -> String {
    format!(
        "the most recent records will not survive kill -9: {} has no space for the rings; add \
         shared memory (--shm-size in Docker, an emptyDir with medium: Memory in Kubernetes) or \
         set ring.dir",
        root.display()
    )
}

impl Intake for Rings {
    fn drain(&mut self, slice: &mut Slice, limits: Limits) -> bool {
        if std::mem::take(&mut self.is_asleep) {
            self.arena().set_consumer_sleeps(false, 0);
        }
        self.free_before = self.arena().free_chunks();
        self.consumer.drain(slice, limits)
    }

    fn seal(&mut self, slice: &mut Slice) {
        self.consumer.seal(slice);
    }

    fn release(&mut self, positions: &[SourcePosition], next_record: u64) {
        self.next_record = next_record;
        // First: what a crash takes with the memory it was in can be counted then.
        self.arena().store_numbered(next_record);
        self.peak.record(self.arena().used_chunks());
        self.consumer.release(positions);
    }

    fn mark(&mut self) {
        self.consumer.mark();
    }

    fn has_reached_mark(&self) -> bool {
        self.consumer.has_reached_mark()
    }

    fn waiting_records(&mut self) -> u64 {
        self.consumer.waiting_records()
    }

    fn used_share(&self) -> f64 {
        self.arena().used_share()
    }

    fn tend(&mut self, now: Moment, limited: StreamSet, from: Severity) {
        self.replace_lost_arena();
        self.consumer.reclaim_closed();
        self.arena().admit_only_urgent(limited, from);
        self.arena().accept_statements(limited == StreamSet::NONE);
        self.resize(now);
        if self.looked_at.is_none_or(|at| now.since(at) >= LOOK_INTERVAL) {
            if self.looked_at.replace(now).is_none() {
                self.tell_private_memory();
            }
            self.store_time_anchor();
            self.replace_nameless_arena();
            let is_limited = self.arena().is_sparse() && prepare::is_left_to_others(&self.path);
            self.arena().allow_growth(!is_limited);
        }
    }

    fn may_sleep(&mut self) -> bool {
        self.is_asleep = true;
        self.arena().set_consumer_thread(thread::current());
        self.arena().set_consumer_sleeps(true, self.free_before)
    }

    fn move_to(&mut self, moved: &Moved) {
        self.path.clone_from(&moved.arena_path);
    }
}
