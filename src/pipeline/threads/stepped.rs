//! The threads of a destination as values that a simulation steps.

#![allow(clippy::unwrap_used, reason = "helpers of tests are tests")]

use crate::pipeline::branch::Branch;
use crate::pipeline::sender::Sender;
use crate::pipeline::shared::context::DestinationContext;
use crate::pipeline::threads::BatcherThread;

pub(crate) struct Stepped {
    pub shared: DestinationContext,
    pub sender: Sender,
    batcher: BatcherThread,
}

impl Stepped {
    pub(in crate::pipeline) fn new(branch: &Branch) -> Self {
        let (batcher, sender) = branch.threads.stop().unwrap();
        Self {
            shared: branch.telemetry.shared.clone(),
            sender: sender.join().unwrap(),
            batcher: batcher.join().unwrap(),
        }
    }

    /// Runs one iteration of the batcher's thread. Returns whether it has more orphans to recover.
    pub(crate) fn step_batcher(&mut self) -> bool {
        let is_busy = self.batcher.adoption.step();
        self.batcher.batcher.as_mut().unwrap().batcher.step();
        is_busy
    }
}
