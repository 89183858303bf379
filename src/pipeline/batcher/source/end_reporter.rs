//! Ends the instances under which a source reports dropped input, and tells its pauses.

use crate::pipeline::shared::context::DestinationContext;
use crate::pipeline::shared::prepare;
use crate::primitives::end::{End, EndKind};
use crate::primitives::ids::InstanceId;
use crate::primitives::loss::Loss;

/// A source's handle for reporting to its destination's sender.
pub struct EndReporter(DestinationContext);

impl EndReporter {
    pub(crate) fn new(shared: DestinationContext) -> Self {
        Self(shared)
    }

    /// Has the sender tell that the instance of `loss` has this client's name and host, and no
    /// further records. A later call may raise the count.
    pub fn report(&self, loss: &Loss) {
        let mut end = self.create(loss.instance, EndKind::Exact);
        end.records = loss.records.end;
        self.tell(&end);
    }

    /// Returns an end with this client's name and host.
    pub fn create(&self, instance: InstanceId, kind: EndKind) -> End {
        End::new(instance, kind, &prepare::origin(&self.0.settings))
    }

    /// Has the sender deliver `end`.
    pub fn tell(&self, end: &End) {
        self.0.mailbox.ends().add(end);
        self.0.sender.wake();
    }
}
