//! Makes losses known: `refusals` feeds the loss journal, `warnings` tells the application of
//! problems, and `durability` of records that a crash would lose.

pub(super) mod durability;
pub(super) mod refusals;
pub(super) mod warnings;
