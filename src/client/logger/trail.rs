//! Makes an error ship the flight recorder's records: those of its request, or else those of its
//! thread that belong to no request.

use crate::client::lifecycle::fork_chain::ForkChain;
use crate::record::Severity;
use crate::record::request::{Ids, Request};
use crate::record::tag::Tag;
use crate::record::value::Fields;
use crate::ring::registry::scope;
use crate::sys::thread;

/// Ships the records that have led to an error of this `severity`. `own_ids` adds the error's own
/// attributes to its argument, and `bound` are those of its logger.
pub(super) fn ship(
    chain: &ForkChain,
    bound: Fields<'_>,
    severity: Severity,
    tag: Tag,
    own_ids: &dyn Fn(&mut Ids),
) {
    let Some(process) = chain.process() else { return };

    let mut ids = Ids::default();
    own_ids(&mut ids);
    let request = scope::with_scopes(|all, outermost| {
        ids.extend(bound.chain(all));
        Request::new(ids, tag, outermost)
    });

    let has_buffer = process.registry().recorder_buffer().is_some();
    let request = request.or_else(|| Request::of_other_thread(ids, thread::current_id, has_buffer));

    // Shipping the thread's buffer would discard what other requests have recorded in it.
    let has_requests = process.registry().arena().recorder().has_requests();
    let request = request.or_else(|| has_requests.then(Request::none));

    match &request {
        Some(request) => process.registry().dump_request(request, severity, chain.clock().ticks()),
        None => process.registry().dump_thread(severity),
    }
}
