//! The batcher's part in handling a spool that runs full: it retries commits, measures the spools
//! that share the quota, and emits the related events. [`space::decide`] makes the decisions.

use std::time::Duration;

use crate::pipeline::shared::mailbox::Mailbox;
use crate::pipeline::shared::notifier::Notifier;
use crate::pipeline::shared::space;
use crate::pipeline::shared::space::{Occasion, Policy, Usage};
use crate::primitives::event::Event;
use crate::primitives::ids::{InstanceId, Moment};
use crate::ring::{Admission, StreamSet};
use crate::storage::slots::SlotDirs;
use crate::storage::spool;
use crate::storage::spool::CommitError;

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

pub(crate) struct Backpressure {
    own: InstanceId,
    slot_dirs: SlotDirs,
    notifier: Notifier,
    pause: Duration,
    admission: Admission,
    /// When the other slots that share the quota were last measured.
    measured_at: Option<Moment>,
    other_bytes: u64,
    orphan_bytes: u64,
    /// When the spool was last found full. It is reset to `None` when `Event::SpoolHasRoom` is
    /// emitted.
    full_at: Option<Moment>,
}

impl Backpressure {
    /// Creates the backpressure state for the spool of the slot `own`, which shares its quota with
    /// the other slots under `slot_dirs`.
    pub(crate) fn new(own: InstanceId, slot_dirs: SlotDirs, notifier: Notifier) -> Self {
        Self {
            own,
            slot_dirs,
            notifier,
            pause: PAUSE_MIN,
            admission: Admission::OPEN,
            measured_at: None,
            other_bytes: 0,
            orphan_bytes: 0,
            full_at: None,
        }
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

    /// Returns whether no record at all is admitted, because orphans hold the whole quota.
    pub(crate) fn is_closed(&self) -> bool {
        self.admission.closed == StreamSet::ALL
    }

    /// Updates the batcher's half of the inventory in `mailbox`, and returns which log calls must
    /// be refused. `usage` has everything but the sizes, which are added here.
    ///
    /// Measuring the other slots is expensive, and is skipped unless the result is needed.
    pub(crate) fn poll(
        &mut self,
        now: Moment,
        writer: &mut spool::Writer,
        usage: Usage,
        mailbox: &Mailbox,
    ) -> Admission {
        let is_limited =
            |admission: Admission| usage.policy == Policy::Refuse && !admission.is_open();

        // A stalled commit may need a new segment even if the active one has room.
        let allocates = usage.is_stalled || (writer.will_allocate() && !is_limited(self.admission));
        if allocates {
            self.measure(now, writer, usage.policy);
        }
        self.decide(writer, usage, mailbox);
        if allocates {
            mailbox.on_measured();
        }

        // While calls are refused there may be no allocation at all, so a timer detects the space
        // that others have freed.
        let is_outdated = self.measured_at.is_none_or(|at| now.since(at) >= OTHERS_INTERVAL);
        if is_limited(self.admission) && is_outdated {
            self.measure(now, writer, usage.policy);
            self.decide(writer, usage, mailbox);
        }

        if self.is_closed() {
            self.on_full(now);
        } else if !usage.is_stalled {
            self.on_room(now);
        }

        let is_full = usage.is_stalled || !self.admission.is_open();
        mailbox.set_spool_blocking(is_full && usage.policy == Policy::Refuse);
        self.admission
    }

    fn measure(&mut self, now: Moment, writer: &mut spool::Writer, policy: Policy) {
        self.measured_at = Some(now);
        let others = self.slot_dirs.scan_quota().without(self.own);
        self.other_bytes = others.segment_bytes();
        writer.set_other_bytes(self.other_bytes + others.orphan_overhead_bytes());

        // Only this policy needs to tell the orphans from the running processes.
        let is_needed = policy == Policy::Refuse && self.other_bytes > 0;
        self.orphan_bytes = if is_needed { others.orphan_bytes() } else { 0 };
    }

    fn decide(&mut self, writer: &spool::Writer, usage: Usage, mailbox: &Mailbox) {
        let mut inventory = mailbox.inventory();
        inventory.usage = Usage {
            quota_bytes: writer.options().bytes_max,
            segment_bytes: writer.options().segment_bytes,
            allowed_bytes: writer.quota_bytes(),
            room_bytes: writer.room_bytes(),
            own_bytes: writer.used_bytes(),
            filled_bytes: writer.filled_bytes(),
            other_bytes: self.other_bytes,
            orphan_bytes: self.orphan_bytes,
            ..usage
        };
        let decision = space::decide(&inventory, Occasion::Routine);
        inventory.kept_out = decision.kept_out;
        self.admission = decision.admission;
    }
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
        let mut backpressure = Backpressure::new(own.instance(), slot_dirs, silent());
        let other_file = other.spool_dir().join("00000000000000000001.seg");
        std::fs::write(&other_file, vec![1; 8 << 16]).unwrap();
        drop(other);
        let mailbox = Mailbox::new(OWN, None);
        let mut poll = |now: Moment| {
            let usage = Usage { policy: Policy::Refuse, ..Usage::default() };
            let admission = backpressure.poll(now, &mut writer, usage, &mailbox);
            (admission, writer.quota_bytes() / segment_bytes)
        };
        let now = Moment(0).after(Duration::from_secs(60));
        let closed = Admission::OPEN.closing(StreamSet::ALL);
        assert_eq!(poll(now), (closed, 2), "an orphan has the quota");
        std::fs::remove_file(&other_file).unwrap();
        assert_eq!(poll(now.after(OTHERS_INTERVAL / 2)), (closed, 2), "not looked at");
        let open = (Admission::OPEN, 7);
        assert_eq!(poll(now.after(OTHERS_INTERVAL)), open, "its slot file still takes a block");
    }

    #[test]
    fn backoff_grows_to_its_limit_and_resets_after_a_commit() {
        let slot_dirs = SlotDirs::new(None, None, "test");
        let mut backpressure = Backpressure::new(OWN, slot_dirs, silent());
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
        let mut backpressure = Backpressure::new(OWN, slot_dirs, notifier.clone());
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
