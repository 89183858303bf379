//! Handles a spool that is running full: commit retries, admission of new records, the quota shared
//! with other processes, and the related events.
//!
//! This runs on the batcher thread and never drops records. Under `spool.full=drop_oldest` the
//! sender makes room, and only DEBUG and TRACE records may be refused. Under `drop_newest` and
//! `block`, log calls are refused or delayed before anything is lost.

use std::time::Duration;

use crate::config::SpoolFull;
use crate::coordination::mailbox::Mailbox;
use crate::coordination::notifier::Notifier;
use crate::pipeline::headroom::Headroom;
use crate::primitives::event::Event;
use crate::primitives::ids::{InstanceId, Moment};
use crate::ring::StreamSet;
use crate::slots::SlotDirs;
use crate::spool;
use crate::spool::CommitError;

/// The spool quota divided by this is the *reserve*: the space that only records of severity WARN
/// and above may use.
const RESERVE_DIVISOR: u64 = 10;
/// The initial backoff for a failed commit. It is doubled before each retry.
const PAUSE_MIN: Duration = Duration::from_millis(1);
/// The maximum backoff if the spool is full. It is short, since any acknowledgement can free space.
const PAUSE_FULL_MAX: Duration = Duration::from_millis(32);
/// The maximum backoff after an I/O error. It is longer than the one for a full spool, since each
/// attempt costs system calls.
const PAUSE_ERROR_MAX: Duration = Duration::from_millis(512);

/// While the spool is so full that records below WARN are refused, the disk usage of the other
/// slots that share its quota is measured at this interval.
///
/// A timer is needed because a measurement lists directories, and blocked log calls wake the
/// batcher thousands of times a second.
const OTHERS_INTERVAL: Duration = Duration::from_millis(100);

/// How long the spool must have had room before `Event::SpoolHasRoom` is emitted.
///
/// Under `spool.full=drop_oldest` the spool alternates between full and not full many times a
/// second.
const ROOM_FOR: Duration = Duration::from_secs(1);

/// Applies the backpressure policy of one spool.
pub(crate) struct Backpressure {
    own: InstanceId,
    slot_dirs: SlotDirs,
    policy: SpoolFull,
    notifier: Notifier,
    pause: Duration,
    only_urgent: bool,
    headroom: Headroom,
    /// When the disk usage of the other slots that share the spool quota was last measured.
    checked_at: Moment,
    /// When a commit last found the spool full. It is reset to `None` when `Event::SpoolHasRoom` is
    /// emitted.
    full_at: Option<Moment>,
}

impl Backpressure {
    /// Creates the backpressure state for the spool of the slot `own`, which shares its quota with
    /// the other slots under `slot_dirs`.
    pub(crate) fn new(
        own: InstanceId,
        slot_dirs: SlotDirs,
        policy: SpoolFull,
        options: &spool::Options,
        notifier: Notifier,
    ) -> Self {
        Self {
            own,
            slot_dirs,
            policy,
            notifier,
            pause: PAUSE_MIN,
            only_urgent: false,
            headroom: Headroom::new(options.bytes_max, options.segment_bytes),
            checked_at: Moment(0),
            full_at: None,
        }
    }

    /// Switches to the directories `slot_dirs` after this process's slot has moved there. From now
    /// on, the other slots in those directories count against the spool quota.
    pub(crate) fn move_to(&mut self, slot_dirs: SlotDirs) {
        self.slot_dirs = slot_dirs;
    }

    /// Records a failed commit and increases the backoff.
    pub(crate) fn on_commit_failed(&mut self, error: &CommitError, now: Moment) {
        let longest = match error {
            CommitError::Full { .. } => {
                self.on_full(now);
                PAUSE_FULL_MAX
            }
            CommitError::TooLarge { .. }
            | CommitError::Misnumbered { .. }
            | CommitError::Io { .. } => PAUSE_ERROR_MAX,
        };
        self.pause = (self.pause * 2).min(longest);
    }

    fn on_full(&mut self, now: Moment) {
        if self.full_at.replace(now).is_none() {
            self.notifier.notify(Event::SpoolFull);
        }
    }

    fn on_room(&mut self, now: Moment) {
        if self.full_at.is_some_and(|at| now.since(at) >= ROOM_FOR) {
            self.full_at = None;
            self.notifier.notify(Event::SpoolHasRoom);
        }
    }

    /// Resets the backoff after a successful commit.
    pub(crate) fn on_committed(&mut self) {
        self.pause = PAUSE_MIN;
    }

    /// Returns how long to wait before a failed commit is retried.
    pub(crate) fn pause(&self) -> Duration {
        self.pause
    }

    /// Returns whether the policy is to evict the oldest batches.
    pub(crate) fn drops_oldest(&self) -> bool {
        self.policy == SpoolFull::DropOldest
    }

    /// Checks whether the spool is so full that only records of WARN and above may be accepted.
    /// `is_blocked` is true while a failed commit awaits its retry.
    ///
    /// Other slots share the spool's quota, so this also measures their size and passes it to
    /// `writer`. That is expensive, and is skipped unless the result is needed.
    ///
    /// Returns the number of bytes to evict from orphans to meet the quota. Returns `None` if
    /// nothing was measured, or if the policy is not `spool.full=drop_oldest`.
    pub(crate) fn poll(
        &mut self,
        now: Moment,
        writer: &mut spool::Writer,
        is_blocked: bool,
    ) -> Option<u64> {
        let mut overdraft_bytes = None;
        if !is_blocked {
            self.on_room(now);
        }
        // A blocked group may need a new segment even if the active one has room. While admission
        // is limited there may be no allocation at all, so a timer detects space that others have
        // freed.
        let is_limited = self.only_urgent || self.headroom.limited() != StreamSet::NONE;
        let is_due = is_limited && now.since(self.checked_at) >= OTHERS_INTERVAL;
        if is_blocked || is_due || (!self.only_urgent && writer.will_allocate()) {
            self.checked_at = now;
            let segment_bytes = self.slot_dirs.bytes_beside(self.own);
            writer.set_other_bytes(segment_bytes + self.slot_dirs.orphan_overhead_bytes());
            // Orphans' arenas will soon be removed, so their size is no reason to evict records.
            overdraft_bytes = self.drops_oldest().then(|| writer.overdraft_bytes(segment_bytes));
        }
        let is_scarce = is_blocked || writer.room_bytes() < reserve_bytes(writer);
        self.only_urgent = is_scarce && !self.drops_oldest();
        overdraft_bytes
    }

    /// Returns whether the spool is nearly full. That is the case once its free space is less than
    /// the sum of two reserves: one for records of WARN and above, and one for the topics that can
    /// be delivered while others are blocked.
    pub(crate) fn is_nearly_full(&self, writer: &spool::Writer) -> bool {
        writer.room_bytes() < reserve_bytes(writer) + self.headroom.bytes
    }

    /// Returns the streams that must refuse records below WARN because the spool is nearly full, as
    /// of the last `poll`. It also tells the sender through `mailbox` whether to compact the spool.
    ///
    /// `topics` returns each stream's topic, indexed by stream ID.
    pub(crate) fn limit(
        &mut self,
        writer: &spool::Writer,
        mailbox: &Mailbox,
        topics: impl FnOnce() -> Vec<String>,
    ) -> StreamSet {
        if self.drops_oldest() || !(self.is_nearly_full(writer) || self.only_urgent) {
            self.headroom.clear();
            mailbox.set_compaction_wanted(false);
            return StreamSet::NONE;
        }
        let topics = topics();
        let loads = mailbox.topic_loads();
        let limited = self.headroom.limit(&loads, &topics);
        // While every topic is being delivered, segments are released soon, so compaction would be
        // wasted work.
        mailbox.set_compaction_wanted(limited != StreamSet::NONE || loads.has_blocked());
        if self.only_urgent { StreamSet::ALL } else { limited }
    }
}

fn reserve_bytes(writer: &spool::Writer) -> u64 {
    writer.quota_bytes() / RESERVE_DIVISOR
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::event::EventCallback;
    use std::io;
    use std::sync::{Arc, mpsc};

    const OWN: InstanceId = InstanceId([1; 16]);

    fn silent() -> Notifier {
        Notifier::new(None, Arc::default())
    }

    #[test]
    fn other_slots_are_measured_periodically_while_admission_is_limited() {
        let dir = tempfile::tempdir().unwrap();
        let slot_dirs = SlotDirs::new(Some(dir.path()), None, "test");
        let (own, other) = (slot_dirs.create().unwrap(), slot_dirs.create().unwrap());
        let segment_bytes = 64 << 10;
        let options = spool::Options {
            segment_bytes,
            bytes_max: 8 * segment_bytes,
            ..spool::Options::default()
        };
        let (mut writer, _reader) =
            spool::create(own.spool_dir(), own.instance(), &options).unwrap();
        let mut backpressure =
            Backpressure::new(OWN, slot_dirs, SpoolFull::Block, &options, silent());
        let other_file = other.spool_dir().join("00000000000000000001.seg");
        std::fs::write(&other_file, vec![1; 7 << 16]).unwrap();
        let now = Moment(0).after(Duration::from_secs(60));
        backpressure.poll(now, &mut writer, true);
        assert!(backpressure.only_urgent && writer.will_allocate());
        assert_eq!(writer.quota_bytes(), 2 * segment_bytes, "the rest is the other's");
        std::fs::remove_file(&other_file).unwrap();
        backpressure.poll(now.after(OTHERS_INTERVAL / 2), &mut writer, false);
        assert_eq!(writer.quota_bytes(), 2 * segment_bytes, "not looked at");
        backpressure.only_urgent = true;
        backpressure.poll(now.after(OTHERS_INTERVAL), &mut writer, false);
        assert_eq!(writer.quota_bytes(), 8 * segment_bytes);
    }

    #[test]
    fn backoff_grows_to_its_limit_and_resets_after_a_commit() {
        let slot_dirs = SlotDirs::new(None, None, "test");
        let mut backpressure = Backpressure::new(
            OWN,
            slot_dirs,
            SpoolFull::Block,
            &spool::Options::default(),
            silent(),
        );
        let full = CommitError::Full { used_bytes: 1, bytes_max: 1 };
        (0..20).for_each(|_| backpressure.on_commit_failed(&full, Moment(0)));
        assert_eq!(backpressure.pause(), PAUSE_FULL_MAX);
        let error = || CommitError::Io { action: "test", source: io::Error::other("no") };
        (0..20).for_each(|_| backpressure.on_commit_failed(&error(), Moment(0)));
        assert_eq!(backpressure.pause(), PAUSE_ERROR_MAX);
        backpressure.on_committed();
        assert_eq!(backpressure.pause(), PAUSE_MIN);
    }

    #[test]
    fn a_spool_that_keeps_filling_up_emits_one_pair_of_events() {
        let (sender, told) = mpsc::channel();
        let callback = EventCallback::new(move |event| sender.send(event.clone()).unwrap());
        let notifier = Notifier::new(Some(callback), Arc::default());
        let slot_dirs = SlotDirs::new(None, None, "test");
        let (policy, options) = (SpoolFull::DropOldest, spool::Options::default());
        let mut backpressure =
            Backpressure::new(OWN, slot_dirs, policy, &options, notifier.clone());
        let start = Moment(1_000_000_000);
        backpressure.on_room(start);
        for turn in 0..10 {
            let now = start.after(ROOM_FOR / 2 * turn);
            backpressure.on_full(now);
            backpressure.on_room(now.after(ROOM_FOR / 4));
        }
        let last = start.after(ROOM_FOR / 2 * 9);
        backpressure.on_room(last.after(ROOM_FOR));
        backpressure.on_room(last.after(ROOM_FOR * 2));
        notifier.start().unwrap();
        notifier.stop(Duration::from_secs(60));
        assert_eq!(told.try_iter().collect::<Vec<_>>(), [Event::SpoolFull, Event::SpoolHasRoom]);
    }
}
