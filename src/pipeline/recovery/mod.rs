//! Recovers the slots of dead processes.
//!
//! [`Adoption`](adoption::Adoption) finds such orphans, `order` sorts them, `orphan` commits the
//! records in their rings to their spools, and `wait` waits for their delivery at close and exit.
//! `survey` warns of what none of this recovers, `reclaim` frees the space of orphans while a
//! client opens, and `discard` gives an orphan up. This folder may use the other stages, but not
//! the files of `pipeline`.
//!
//! A slot's owner holds a POSIX record lock, which ends with the process and is not inherited by
//! children. That lock does not exclude a second copy of the library in the same process, so the
//! slot also records its owner's identity. A slot is created under a temporary name and is never
//! visible unlocked.
//!
//! A restarted process always creates a new slot and instance, so record numbers are never reused.
//! Every process scans for orphans at start, close and exit, and while its spool has no room.
//! Periodic scans are skipped if another process of that name has just found nothing. The process
//! that gets an orphan's lock recovers it: it trims the newest segment, commits the remaining ring
//! records and removes the arena. It then sends the records under their original identities and
//! removes the slot. This work is interleaved with the process's own batching, and a failure is
//! retried later.
//!
//! A slot stores its writer's format, attributes and layout, and the arena its `redact` option.
//! Recovered records are encoded with those, so a rollback does not relabel them. HTTP outputs
//! build their documents when they send, and take the format from the slot too.
//!
//! Startup does not scan the backlog; the sender indexes it later. Recovery accepts every valid
//! frame below the commit offset, but only complete groups above it, because a partial group's
//! records are still in the rings. Failed reads are tried three times.
//!
//! Ring records move to a new instance when the old spool is unwritable, corruption hides which
//! numbers were used, or the arena's file identity shows that it is a copy. This may duplicate a
//! record but never gives two records one number. Rings whose whole spool root is missing are left
//! alone, since the disk may be unmounted.
//!
//! Each destination has its own name for slots. It also adopts those under the client's other names
//! whose server it has taken over, unless their run had that server in another destination too.
//!
//! Before adoption begins, a survey warns of the orphans that no destination and no running process
//! will adopt. It also warns of slots that have lost an arena whose rings were neither closed nor
//! recovered. A process gives each warning once, and forked processes share theirs.
//!
//! A backlog follows its server, also if a destination is renamed or the main URL becomes an
//! additional one. Without a `name`, a slot notes its program, and another program neither adopts
//! nor evicts it. Programs that load the C library into the same interpreter count as one. A killed
//! process's files are shrunk to the size of their records plus about 30 KiB, even during an
//! outage.

pub(crate) mod adoption;
mod crash_report;
#[cfg(feature = "cli")]
pub(crate) mod discard;
mod order;
pub(crate) mod orphan;
#[cfg(feature = "cli")]
pub(crate) mod preview;
pub(super) mod reclaim;
pub(crate) mod survey;
pub(super) mod wait;
