//! Recovers the slots of dead processes. `adoption` finds such orphans, `orphan` commits the
//! records in their rings to their spools, and `wait` waits for their delivery at close and exit.

pub(crate) mod adoption;
mod crash_report;
pub(crate) mod orphan;
pub(super) mod wait;
