//! Builds the batches of several partitions at once, on the sender thread and the workers.
//!
//! A batch's bytes depend only on its records and encoding, so it does not matter which thread
//! builds it. The sender numbers, saves and sends each batch afterwards, as it does alone
//! (invariant I4 in docs/dev/design.md).

use std::ops::Range;
use std::sync::Arc;

use crate::batch::merge::{MergedBatch, Merger};
use crate::batch::{Codec, Rewrite, Times};
use crate::pipeline::sender::payload::UnpackedFrame;
use crate::pipeline::shared::work_queue::WorkQueue;
use crate::sys::sync::mutex::Mutex;

/// Everything that is needed to build one batch without the spool.
pub(crate) struct MergeOrder {
    /// Each frame, with the indices of the records to take from it.
    pub(crate) parts: Vec<(Arc<UnpackedFrame>, Range<u32>)>,
    pub(crate) times: Times,
    pub(crate) codec: Codec,
}

/// The mergers that are not in use, at most one for each thread.
#[derive(Default)]
pub(crate) struct Mergers(Arc<Mutex<Vec<Merger>>>);

impl Mergers {
    /// Returns a batch for each order, or `None` where there is no order or it has failed.
    pub(crate) fn build(
        &self,
        workers: &WorkQueue,
        orders: Vec<Option<MergeOrder>>,
    ) -> Vec<Option<MergedBatch>> {
        let idle = Arc::clone(&self.0);
        workers.share(orders, move |order| {
            let order = order?;
            let mut merger = idle.lock().pop().unwrap_or_default();
            let batch = order.carry_out(&mut merger);
            idle.lock().push(merger);
            batch
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }
}

impl MergeOrder {
    fn carry_out(self, merger: &mut Merger) -> Option<MergedBatch> {
        let rewrite = Rewrite { times: self.times, note: None };
        merger.clear();
        for (frame, records) in self.parts {
            if !frame.append_to(merger, records, &rewrite) {
                return None;
            }
        }
        merger.seal(self.codec)
    }
}
