//! Ends the instances under which a source reports the input that it has dropped.

use crate::pipeline::shared::context::DestinationContext;
use crate::pipeline::shared::prepare;
use crate::primitives::end::{End, EndKind};
use crate::primitives::loss::Loss;

pub(crate) struct EndReporter(DestinationContext);

impl EndReporter {
    pub(crate) fn new(shared: DestinationContext) -> Self {
        Self(shared)
    }

    /// Has the sender tell that the instance of `loss` has this client's name and host, and no
    /// further records. A later call may raise the count.
    pub(crate) fn report(&self, loss: &Loss) {
        let mut end = End::new(loss.instance, EndKind::Exact, &prepare::origin(&self.0.settings));
        end.records = loss.records.end;
        self.0.mailbox.ends().add(&end);
        self.0.sender.wake();
    }
}
