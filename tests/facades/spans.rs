//! What a record inherits from its spans, and the record at a span's end.

use std::time::Duration;

use logdrive::facade::tracing::Layer;
use logdrive::{Client, LoggedRecord, Severity};
use tracing::field::Empty;
use tracing::{debug_span, info, info_span, warn_span};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::prelude::*;
use tracing_subscriber::registry;

use crate::contents::logged_with;

fn logged(options: &str, has_ends: bool, body: impl FnOnce()) -> Vec<LoggedRecord> {
    let client = Client::open(&format!("memory://?{options}")).unwrap();
    let layer = Layer::new(&client).with_span_ends(has_ends).with_levels(LevelFilter::INFO);
    // The second layer enables every span.
    let subscriber = registry().with(layer).with(tracing_subscriber::layer::Identity::new());
    tracing::subscriber::with_default(subscriber, body);
    client.take_records()
}

/// Returns the attributes of `record`, without its target and durations.
fn pairs(record: &LoggedRecord) -> String {
    let shown = record.attributes.iter().filter(|it| it.0 != "target" && !it.0.ends_with("_ms"));
    Vec::from_iter(shown.map(|(name, value)| format!("{name}={value}"))).join(" ")
}

#[test]
fn every_field_with_a_repeated_name_is_kept_and_redacted() {
    let body = || {
        let _reserved = info_span!("logdrive", id = 1).entered();
        let _outer = info_span!("walk", id = 2).entered();
        let _inner = info_span!("walk", id = 3, span = "wide").entered();
        info!(id = 4);
    };
    assert_eq!(
        pairs(&logged("", false, body)[0]),
        "id=4 span=logdrive:walk:walk walk.id=3 walk.span=wide span2.walk.id=2 span3.logdrive.id=1"
    );
    assert_eq!(pairs(&logged("redact=id", false, body)[0]).matches("id=[REDACTED]").count(), 4);
}

#[test]
fn a_late_field_of_an_outer_span_reaches_the_next_event() {
    let records = logged("", false, || {
        let request = info_span!("request", user = Empty, state = "new").entered();
        let _hidden = debug_span!("check", user = "hidden").entered();
        let _query = info_span!("query", rows = 3).entered();
        info!("before");
        request.record("user", "ada").record("state", "known");
        info!("after");
    });
    assert_eq!(pairs(&records[0]), "span=request:query rows=3 state=new");
    assert_eq!(pairs(&records[1]), "span=request:query rows=3 state=known user=ada");
}

#[test]
fn the_end_of_a_visible_span_has_its_durations_and_late_fields() {
    let pause = || std::thread::sleep(Duration::from_millis(5));
    let body = || {
        let _server = info_span!("server", port = 80).entered();
        let request = warn_span!(target: "web", "request", status = Empty);
        request.in_scope(|| request.in_scope(pause));
        debug_span!("hidden").in_scope(pause);
        request.record("status", 500);
    };
    assert!(logged("", false, body).is_empty());
    let [request, server] = &logged("", true, body)[..] else { panic!("not two records") };
    assert_eq!((request.severity, request.text.as_str()), (Severity::Warn, "close"));
    assert_eq!(request.attribute("target"), Some("web"));
    assert_eq!(pairs(request), "span=server:request status=500 port=80");
    assert_eq!(pairs(server), "span=server port=80");
    let millis = |name| request.attribute(name).unwrap().parse::<f64>().unwrap();
    assert!(millis("busy_ms") >= 5.0, "{request:?}");
    assert!(millis("duration_ms") >= millis("busy_ms") + 5.0, "{request:?}");
}

#[test]
fn each_of_two_layers_shows_the_spans_of_its_own_filter() {
    let [verbose, quiet] = [(); 2].map(|()| Client::for_tests().unwrap());
    let subscriber = registry()
        .with(Layer::new(&verbose).with_span_ends(true))
        .with(Layer::new(&quiet).with_levels(LevelFilter::INFO));
    tracing::subscriber::with_default(subscriber, || {
        let _request = info_span!("request", id = 7).entered();
        debug_span!("check", token = "s3cr3t").in_scope(|| info!("denied"));
    });
    let all = "span=request:check token=s3cr3t id=7";
    assert_eq!(Vec::from_iter(verbose.logged().iter().map(pairs)), [all, all, "span=request id=7"]);
    assert_eq!(Vec::from_iter(quiet.logged().iter().map(pairs)), ["span=request id=7"]);
}

#[test]
fn json_keeps_types_only_on_request() {
    let typed = r#""status":200,"ratio":0.5,"zip":"01","target":"t","span":"job","is_new":true"#;
    let strings = r#""status":"200","ratio":"0.5","zip":"01","target":"t","span":"job""#;
    for (options, expected) in [("format=json", typed), ("format=json&json.types=false", strings)] {
        let lines = logged_with(options, |client| {
            let _default = tracing::subscriber::set_default(registry().with(Layer::new(client)));
            let _job = info_span!("job", is_new = true).entered();
            // The second record uses a plan.
            for _ in 0..2 {
                info!(target: "t", status = 200, ratio = 0.5, zip = "01");
            }
        });
        assert_eq!(lines.concat().replace('\\', "").matches(expected).count(), 2, "{lines:?}");
    }
}
