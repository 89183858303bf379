//! Sums up the statistics of servers by address.
//!
//! Several servers can have the same one, such as a bootstrap server and the broker that it
//! advertises, or a server that was removed and listed again.

use std::collections::BTreeMap;

use crate::stats::ReceiverStats;
use crate::stats::delivery::Condition;

#[derive(Default)]
pub(crate) struct Addresses {
    /// In the order in which the addresses were added.
    pub stats: Vec<ReceiverStats>,
    /// The best condition among the servers of each address.
    pub conditions: BTreeMap<String, Condition>,
}

impl Addresses {
    pub(super) fn add(&mut self, server: ReceiverStats, condition: Condition) {
        let Some(known) = self.conditions.get_mut(&server.address) else {
            self.conditions.insert(server.address.clone(), condition);
            return self.stats.push(server);
        };
        *known = condition.min(*known);

        if let Some(first) = self.stats.iter_mut().find(|it| it.address == server.address) {
            first.is_connected |= server.is_connected;
            first.batches += server.batches;
            first.records += server.records;
            first.bytes += server.bytes;
            first.failures += server.failures;
        }
    }
}
