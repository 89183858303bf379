//! The private items that the other packages of this repository use, in one list for each kind of
//! user.
//!
//! Not public API: anything here may change in any release. The dead-code lint cannot see what is
//! exported, so list single items. tests/tidy.rs fails if one is unused.

pub mod bindings;
pub mod cli;
pub mod testing;
