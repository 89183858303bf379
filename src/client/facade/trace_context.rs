//! Reads the thread's OpenTelemetry context, unless the thread has already destroyed it.
//!
//! opentelemetry keeps the context in a thread-local, and panics on an access after its
//! destruction. That would abort a process that logs from an exit handler or a thread-local's
//! destructor.

use std::cell::Cell;
use std::panic::catch_unwind;

use opentelemetry::Context;
use opentelemetry::trace::TraceContextExt;

use crate::client::facade::scratch::Scratch;
use crate::record::alias;
use crate::record::json::hexadecimal_id;
use crate::record::value::Value;

thread_local! {
    /// `None` until the thread's first record. It has no destructor, so it is always accessible.
    static HAS_CONTEXT: Cell<Option<bool>> = const { Cell::new(None) };
    /// First used after the context, and therefore destroyed before it.
    static SENTINEL: Sentinel = const { Sentinel };
}

struct Sentinel;

impl Drop for Sentinel {
    fn drop(&mut self) {
        HAS_CONTEXT.set(Some(false));
    }
}

fn has_context() -> bool {
    if let Some(known) = HAS_CONTEXT.get() {
        return known;
    }

    // Even the first record may come too late. A panic hook that logs must then not try again.
    HAS_CONTEXT.set(Some(false));
    if catch_unwind(|| Context::map_current(|_| ())).is_err() {
        return false;
    }

    let is_watched = SENTINEL.try_with(|_| ()).is_ok();
    HAS_CONTEXT.set(Some(is_watched));
    is_watched
}

/// Adds `trace_id` and `span_id` from the thread's current context, unless the record has its own.
///
/// tracing-opentelemetry activates a span's context when the span is entered. Asking that layer
/// instead would start the span, after which its parent can no longer be set.
pub(super) fn add_ids(scratch: &mut Scratch) {
    if scratch.is_detached || !has_context() {
        return;
    }

    Context::map_current(|context| {
        let span = context.span();
        let ids = span.span_context();
        if !ids.is_valid() {
            return;
        }

        let mut has_span_id = false;
        for (name, _) in scratch.attributes.fields().pairs() {
            if alias::is_trace_id(name) {
                return;
            }
            has_span_id |= alias::is_span_id(name);
        }

        add_id(scratch, "trace_id", &ids.trace_id().to_bytes());
        if !has_span_id {
            add_id(scratch, "span_id", &ids.span_id().to_bytes());
        }
    });
}

fn add_id(scratch: &mut Scratch, name: &str, id: &[u8]) {
    scratch.add_scalar(name, Value::String(hexadecimal_id(id, &mut [[0; 2]; _])));
}

#[cfg(test)]
mod tests {
    use super::*;

    struct LogsOnDrop;

    impl Drop for LogsOnDrop {
        fn drop(&mut self) {
            let mut scratch = Scratch::default();
            add_ids(&mut scratch);
            assert!(!has_context());
        }
    }

    thread_local! {
        static OUTLIVES_CONTEXT: LogsOnDrop = const { LogsOnDrop };
    }

    #[allow(clippy::disallowed_methods, reason = "an application's thread, which is joined")]
    #[test]
    fn a_destructor_can_log_after_the_context_is_destroyed() {
        for has_logged_before in [true, false] {
            let thread = std::thread::spawn(move || {
                OUTLIVES_CONTEXT.with(|_| ());
                Context::map_current(|_| ());
                if has_logged_before {
                    assert!(has_context());
                }
            });
            thread.join().unwrap();
        }
    }
}
