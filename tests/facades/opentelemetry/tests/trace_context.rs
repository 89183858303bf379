//! Records carry the IDs of the span that tracing-opentelemetry has activated.

use logdrive::Client;
use opentelemetry::Context;
use opentelemetry::trace::{SpanContext, TraceContextExt, TraceFlags, TraceState};
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::prelude::*;

#[test]
fn only_events_of_a_traced_span_have_its_ids() {
    let client = Client::for_tests().unwrap();
    let layer = logdrive::facade::tracing::layer(&client);
    tracing_subscriber::registry().with(tracing_opentelemetry::layer()).with(layer).init();
    // The default tracer passes on the IDs of the remote parent.
    let remote =
        SpanContext::new(0xabc.into(), 0xdef.into(), TraceFlags::SAMPLED, true, TraceState::NONE);
    let span = tracing::info_span!("request");
    tracing::info!(parent: &span, "before the parent is known");
    span.set_parent(Context::new().with_remote_span_context(remote)).unwrap();
    span.in_scope(|| {
        tracing::info!("inside");
        tracing::info!(parent: &span, "explicit");
        tracing::info!(parent: None, "root");
        tracing::info!(traceID = "own", "with an ID of its own");
    });
    tracing::info!("outside");

    let records = client.logged();
    let ids = records.iter().map(|it| it.attribute("trace_id").zip(it.attribute("span_id")));
    let traced = Some(("00000000000000000000000000000abc", "0000000000000def"));
    assert_eq!(ids.collect::<Vec<_>>(), [None, traced, traced, None, None, None]);
}
