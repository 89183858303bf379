//! Applies the decisions of `coordination::space` outside the sender: `backpressure` while the
//! batcher runs, and `reclaim` while a client opens.

pub(super) mod backpressure;
pub(super) mod reclaim;
