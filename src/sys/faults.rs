//! Fault injection for the fault suite: crash points, and deliberate bugs called canaries.
//!
//! These functions do nothing unless the `crash_points` feature is enabled; `.ci/faults-absent`
//! checks that a release build has no trace of them. The environment selects a fault:
//! `LOGDRIVE_CRASH_AT=NAME`, or `NAME:N` for the Nth pass from 1, and `LOGDRIVE_CANARY=NAME`.

/// Declares an enum whose variants have names in the environment.
macro_rules! named {
    ($(#[$about:meta])* $name:ident { $($(#[$what:meta])* $variant:ident = $text:literal,)* }) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name { $($(#[$what])* $variant,)* }

        impl $name {
            /// All variants.
            pub const ALL: &'static [$name] = &[$($name::$variant,)*];

            /// Its name in the environment.
            #[cfg(feature = "crash_points")]
            pub const fn name(self) -> &'static str {
                match self { $($name::$variant => $text,)* }
            }
        }
    };
}

named! {
    /// The points at which the process can be killed. Each follows the step that it describes.
    Point {
        /// The slot's directories, files and locks exist.
        SlotMade = "slot_made",
        /// A new segment file exists, and is empty.
        SegmentCreated = "segment_created",
        /// The new segment's blocks are allocated.
        SegmentAllocated = "segment_allocated",
        /// The `committed` word of a segment that is being activated is reset.
        SegmentEmptied = "segment_emptied",
        /// That segment has its new header.
        HeaderWritten = "header_written",
        /// That segment has its new name.
        SegmentNamed = "segment_named",
        /// The directory with the new name is synced.
        DirectorySynced = "directory_synced",
        /// A group is copied above `committed`.
        GroupCopied = "group_copied",
        /// `committed` includes the group.
        GroupCommitted = "group_committed",
        /// The rings have released the space of the group's records.
        RingsReleased = "rings_released",
        /// The group is visible to the sender.
        GroupPublished = "group_published",
        /// A send state is written, except for the word that makes it valid.
        HalfBound = "half_bound",
        /// A batch's sequence number is saved, but the batch is not sent.
        Bound = "bound",
        /// An acknowledgement arrived and is stored.
        Acknowledged = "acknowledged",
        /// The ledger counts a segment as released.
        LedgerStored = "ledger_stored",
        /// A released segment's file is removed.
        SegmentRemoved = "segment_removed",
        /// A relocated segment's copy has replaced the original.
        SegmentCopied = "segment_copied",
        /// A compacted copy is complete, under its temporary name.
        CompactionWritten = "compaction_written",
        /// It has replaced the first of its segments; the others still exist.
        CompactionRenamed = "compaction_renamed",
        /// A dead process's directory was read, nothing was changed.
        RecoveryRead = "recovery_read",
        /// Recovery has removed or quarantined the files that it does not need.
        RecoveryCleaned = "recovery_cleaned",
        /// A dead process's slot is locked.
        SlotAdopted = "slot_adopted",
        /// Records that a dead process left in its rings are committed.
        AdoptedCommitted = "adopted_committed",
        /// The arena of a dead process is removed.
        ArenaRemoved = "arena_removed",
        /// The spool files of a drained slot are removed.
        SpoolRemoved = "spool_removed",
        /// The slot's directory holds only its lock file.
        SlotEmptied = "slot_emptied",
    }
}

named! {
    /// Deliberate bugs, which show that the fault suite would detect them.
    Canary {
        /// A record is published without waiting for its bytes.
        ReleaseStore = "release_store",
        /// Checksums are not verified.
        Checksum = "checksum",
        /// A drop is not counted.
        Counter = "counter",
        /// A batch is sent without saving its sequence number.
        BindBeforeSend = "bind_before_send",
        /// A forked child does not detect the fork.
        ForkCheck = "fork_check",
        /// The directory is not synced after a new segment is named.
        DirectorySync = "directory_sync",
    }
}

/// Kills the process with SIGKILL if this pass of `point` is selected.
#[cfg(not(feature = "crash_points"))]
#[inline(always)]
pub(crate) fn crash_point(_point: Point) {}

/// Whether `canary` is selected.
#[cfg(not(feature = "crash_points"))]
#[inline(always)]
pub(crate) fn is_broken(_canary: Canary) -> bool {
    false
}

#[cfg(feature = "crash_points")]
pub(crate) use enabled::crash_point;
#[cfg(feature = "crash_points")]
pub(crate) use enabled::is_broken;

#[cfg(feature = "crash_points")]
mod enabled {
    use std::sync::OnceLock;
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::{Canary, Point};

    struct Selection {
        crash_at: Option<(Point, u32)>,
        canary: Option<Canary>,
    }

    static SELECTION: OnceLock<Selection> = OnceLock::new();
    static PASSES: AtomicU32 = AtomicU32::new(0);

    fn selection() -> &'static Selection {
        SELECTION.get_or_init(|| {
            let crash_at = std::env::var("LOGDRIVE_CRASH_AT").ok().map(|order| {
                let (name, pass) = order.split_once(':').unwrap_or((&order, "1"));
                let point = Point::ALL.iter().find(|point| point.name() == name);
                (*point.expect("a known step"), pass.parse().expect("the number of a pass"))
            });
            let canary = std::env::var("LOGDRIVE_CANARY").ok().map(|name| {
                *Canary::ALL.iter().find(|canary| canary.name() == name).expect("a known canary")
            });
            Selection { crash_at, canary }
        })
    }

    pub(crate) fn crash_point(point: Point) {
        let Some((selected, pass)) = selection().crash_at else { return };
        // Relaxed: the counter publishes no data.
        if selected == point && PASSES.fetch_add(1, Ordering::Relaxed) + 1 == pass {
            // SAFETY: sends a signal to this process, and touches no memory.
            unsafe { libc::kill(libc::getpid(), libc::SIGKILL) };
            // Another thread may receive the signal, so this one must not continue meanwhile.
            loop {
                std::thread::park();
            }
        }
    }

    pub(crate) fn is_broken(canary: Canary) -> bool {
        selection().canary == Some(canary)
    }
}
