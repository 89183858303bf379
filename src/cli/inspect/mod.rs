//! Read-only views of what receivers have stored, used by `logdrive cat` and `verify`.
//!
//! * `catalogue` and `records` read records in logging order, without duplicates.
//! * `timeline` searches them, reads them in time order and follows growing files.
//! * `verification` checks that no record is missing, and `account` is its result.
//! * `expired` finds the records whose absence retention explains.
//! * `gaps` finds the records that are absent from what a search has read.
//!
//! Nothing here modifies a file, and all input is untrusted. The SDK's `storage::inspect` lists the
//! files and parses their batches, because the receiver needs that too.

pub(crate) mod account;
pub(crate) mod catalogue;
mod damage;
pub(crate) mod duplicates;
pub(crate) mod expired;
pub(crate) mod gaps;
pub(crate) mod lost_bytes;
pub(crate) mod ranges;
pub(crate) mod records;
pub(crate) mod scanner;
mod stretches;
pub(crate) mod timeline;
pub(crate) mod verification;

#[cfg(test)]
mod live_tests;
#[cfg(test)]
mod tests;
