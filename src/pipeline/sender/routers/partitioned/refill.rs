//! Keeps keyed batches large while the spool's quota limits the rate.
//!
//! A spool segment has records of all partitions, so a full spool frees nothing until each of them
//! has delivered a batch, and then nearly everything. If the partitions sent the first records that
//! follow, every other batch would be tiny. They wait for the window to refill instead.

use std::time::Duration;

use crate::pipeline::sender::context::SenderContext;
use crate::pipeline::sender::payload::window::Window;
use crate::pipeline::sender::routers::partitioned::range_queue::RangeQueue;
use crate::primitives::ids::Moment;

/// The longest wait. It covers the acknowledgements of one window, and the encoding of the next.
const WAIT_MAX: Duration = Duration::from_millis(200);
/// The batcher has caught up if the spool has had room but no new records for this long.
const PAUSE_MAX: Duration = Duration::from_millis(15);
/// A batch of this compressed size gains little by growing, and waiting would lower the rate.
const LARGE_BYTES: usize = 32 << 10;

#[derive(Default)]
pub(super) struct Refill {
    /// `WAIT_MAX` after the window was last mostly full while the spool blocked the batcher.
    deadline: Moment,
    /// `PAUSE_MAX` after the last sign that more records will follow.
    expected_until: Moment,
    /// [`Window::entered_bytes`] at the last observation.
    entered_bytes: u64,
}

impl Refill {
    /// Call this after each attempt to fill the window.
    pub(super) fn observe(&mut self, cx: &SenderContext) {
        let window = &cx.payloads.window;
        let is_blocking = cx.backlog.mailbox().is_spool_blocking();
        if is_blocking && is_most_of(window, window.used_bytes() as u64) {
            self.deadline = cx.now.after(WAIT_MAX);
        }
        if is_blocking || window.entered_bytes() > self.entered_bytes {
            self.expected_until = cx.now.after(PAUSE_MAX);
        }
        self.entered_bytes = window.entered_bytes();
    }

    /// Whether partitions should wait for [`is_enough`]. Sets a timer for the end of the wait.
    pub(super) fn is_awaited(&self, cx: &mut SenderContext) -> bool {
        let end = self.deadline.min(self.expected_until);
        !cx.is_due(end) && !cx.payloads.window.is_full()
    }
}

/// Whether a partition has a large batch, or its share of most of a window.
///
/// The window's current use would not tell, because it falls when other partitions send.
pub(super) fn is_enough(cx: &SenderContext, queued: &RangeQueue) -> bool {
    let window = &cx.payloads.window;
    let oldest = queued.oldest_frame().and_then(|frame| frame.charge.as_ref());
    let Some(oldest) = oldest else { return true };

    queued.bytes() >= LARGE_BYTES.min(cx.settings.batch.bytes as usize)
        || is_most_of(window, window.entered_bytes() - oldest.earlier_bytes)
}

/// The last quarter lets the batcher go on while the batches are built.
fn is_most_of(window: &Window, bytes: u64) -> bool {
    bytes >= window.bytes() as u64 / 4 * 3
}
