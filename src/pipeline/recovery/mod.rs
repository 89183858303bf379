//! Recovers the slots of dead processes.
//!
//! [`Adoption`](adoption::Adoption) finds such orphans, `order` sorts them, `orphan` commits the
//! records in their rings to their spools, and `wait` waits for their delivery at close and exit.
//! `survey` warns of what none of this recovers, `reclaim` frees the space of orphans while a
//! client opens, and `discard` gives an orphan up. This folder may use the other stages, but not
//! the files of `pipeline`.
//!
//! A restarted process always creates a new slot and instance, so record numbers are never reused.
//! Every process scans for orphans at start, close and exit, periodically, and while its spool has
//! no room. The process that gets an orphan's lock recovers it: it trims the newest segment,
//! commits the remaining ring records and removes the arena. It then sends the records under their
//! original identities and removes the slot. Failed reads are tried three times, and a recovery
//! that fails is retried later.
//!
//! Recovered records are encoded with their writer's settings, which the slot and the arena store,
//! so a rollback does not relabel them. That includes the format of an HTTP output, which builds
//! its documents when it sends.
//!
//! Ring records move to a new instance when the old spool is unwritable, corruption hides which
//! numbers were used, or the arena is a copy or from another boot. This may duplicate a
//! record but never gives two records one number. Rings whose whole spool root is missing are left
//! alone, since the disk may be unmounted.
//!
//! Each destination has its own name for slots. It also adopts those under the client's other names
//! whose server it has taken over, unless their run had that server in another destination too.
//!
//! Recovery normally works on a full disk. It waits for free space if the disk uses btrfs or holds
//! `state.dir`, or if shared memory is full too. On a read-only disk, it waits for write access.

pub(crate) mod adoption;
mod crash_report;
pub(crate) mod discard;
pub(super) mod heir;
mod order;
pub(crate) mod orphan;
pub(crate) mod preview;
pub(super) mod reclaim;
pub(crate) mod survey;
pub(super) mod wait;
