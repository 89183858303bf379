//! Makes an error ship the flight recorder's records: those of its request, or else of its thread.

use crate::client::logger::route::Route;
use crate::client::logger::writer::RecordWriter;
use crate::record::Severity;
use crate::record::request::{Ids, Request};
use crate::record::tag::Tag;
use crate::ring::registry::scope;
use crate::sys::thread;

/// Call it before writing the record of a call that takes `route`. `own_ids` adds the record's own
/// attributes to its argument, and is called only for an error.
#[inline(always)]
pub(super) fn ship_if_error(
    writer: &RecordWriter,
    route: Route,
    tag: Tag,
    own_ids: impl Fn(&mut Ids),
) {
    if route.severity >= Severity::Error
        && writer.core.levels.has_recorder()
        && !route.stream.is_recorded()
    {
        ship(writer, route.severity, tag, &own_ids);
    }
}

#[cold]
#[inline(never)]
fn ship(writer: &RecordWriter, severity: Severity, tag: Tag, own_ids: &dyn Fn(&mut Ids)) {
    let chain = writer.core.fork_chain();
    let Some(process) = chain.process() else { return };
    let mut ids = Ids::default();
    own_ids(&mut ids);
    let request = scope::with_scopes(|all, outermost| {
        ids.extend(writer.bound_fields().chain(all));
        Request::new(ids, tag, outermost)
    });
    let has_buffer = process.registry().recorder_buffer().is_some();
    let request = request.or_else(|| Request::of_other_thread(ids, thread::current_id, has_buffer));
    match &request {
        Some(request) => process.registry().dump_request(request, severity, chain.clock().ticks()),
        None => process.registry().dump_thread(severity),
    }
}
