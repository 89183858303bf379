//! Logs through real frameworks in a child process, and checks its file. For an axum service, that
//! must have everything that the console shows.

use std::io::Write;
use std::process::Command;

use axum::Router;
use axum::body::Body;
use axum::extract::Path;
use axum::http::{Request, StatusCode};
use axum::routing::get;
use logdrive::Client;
use logdrive::facade::Writer;
use logdrive::facade::log::install_formatter;
use logdrive::facade::tracing::Layer;
use serde_json::Value;
use tower::ServiceExt;
use tower_http::catch_panic::CatchPanicLayer;
use tower_http::trace::TraceLayer;
use tracing::{Span, Subscriber, error, info, instrument, trace};
use tracing_subscriber::fmt::format::FmtSpan;
use tracing_subscriber::prelude::*;
use tracing_subscriber::registry::{LookupSpan, Registry};
use tracing_subscriber::{EnvFilter, fmt, registry, reload};

const FILTERS: [&str; 3] =
    ["info,tower_http=debug", "warn,[order{id=4711}]=trace", "debug,[item]=off"];

type Slot = Option<Box<dyn tracing_subscriber::Layer<Registry> + Send + Sync>>;

fn main() {
    if let Some(set_up) = std::env::args().nth(1) {
        return child(&set_up);
    }
    for set_up in ["registry", "finish", "reload"] {
        for filter in FILTERS {
            let (console, file) = run(set_up, filter);
            assert_eq!(console.len(), file.len(), "{set_up}, {filter}: {console:#?} {file:#?}");
            for (shown, record) in console.iter().zip(&file) {
                compare(shown, record);
            }
            assert!(file.last().unwrap()["panic"].to_string().contains("last words"));
            println!("{set_up}, {filter}: {} equal records", file.len());
        }
    }
    for set_up in ["fern", "env_logger"] {
        let (_, file) = run(set_up, "info");
        assert_eq!(Vec::from_iter(file.iter().map(|it| &it["severity"])), ["ERROR", "INFO"]);
    }
}

/// Returns the lines of a child's console and of its file.
fn run(set_up: &str, filter: &str) -> (Vec<Value>, Vec<Value>) {
    let dir = tempfile::tempdir().unwrap();
    let output = Command::new(std::env::current_exe().unwrap())
        .arg(set_up)
        .current_dir(&dir)
        .env("RUST_LOG", filter)
        .env("LOGDRIVE_RING_DIR", dir.path().join("rings"))
        .output()
        .unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
    let parse = |text: &str| text.lines().map(|line| line.parse().unwrap()).collect();
    let file = std::fs::read_to_string(dir.path().join("app.log")).unwrap();
    (parse(&String::from_utf8_lossy(&output.stdout)), parse(&file))
}

fn compare(shown: &Value, record: &Value) {
    let both = format!("\n{shown}\n{record}");
    assert_eq!(shown["level"], record["severity"], "{both}");
    assert_eq!(shown["target"], record["target"], "{both}");
    for (name, value) in shown["fields"].as_object().unwrap() {
        match name.as_str() {
            "time.busy" => assert!(record["busy_ms"].is_f64(), "{both}"),
            "time.idle" => assert!(record["duration_ms"].is_f64(), "{both}"),
            _ if name.starts_with("log.") => {}
            _ => assert_eq!(&record[name], value, "{both}"),
        }
    }
    for span in shown["spans"].as_array().into_iter().flatten().chain(shown.get("span")) {
        let span_name = span["name"].as_str().unwrap();
        assert!(record["span"].to_string().contains(span_name), "{both}");
        for (name, value) in span.as_object().unwrap().iter().filter(|it| it.0 != "name") {
            let kept = record.get(format!("{span_name}.{name}")).unwrap_or(&record[name]);
            assert_eq!(kept, value, "{both}");
        }
    }
}

fn console<S: Subscriber + for<'a> LookupSpan<'a>>() -> impl tracing_subscriber::Layer<S> {
    fmt::layer().json().with_span_events(FmtSpan::CLOSE).with_filter(EnvFilter::from_default_env())
}

fn child(set_up: &str) {
    let client = Client::open("file://./app.log?name=shop&format=json").unwrap();
    let filter = EnvFilter::from_default_env;
    let layer = || Layer::new(&client).with_span_ends(true);
    match set_up {
        "registry" => registry().with(console()).with(layer().with_levels(filter())).init(),
        "finish" => {
            let console = fmt().json().with_span_events(FmtSpan::CLOSE).with_env_filter(filter());
            console.finish().with(layer().with_levels(filter())).init();
        }
        "reload" => {
            let (slot, handle) = reload::Layer::new(Slot::None);
            registry().with(slot).with(console()).init();
            handle.reload(Some(layer().with_levels(filter()).boxed())).unwrap();
        }
        _ => return log_through(set_up, Box::new(Writer::new(&client))),
    }
    std::panic::set_hook(Box::new(|panic| {
        error!(%panic);
        if panic.to_string().contains("last words") {
            std::process::abort();
        }
    }));
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(serve());
    panic!("last words");
}

fn log_through(formatter: &str, writer: Box<dyn Write + Send>) {
    if formatter == "fern" {
        let (level, logger) = fern::Dispatch::new().chain(writer).into_log();
        install_formatter(logger, level).unwrap();
    } else {
        let logger = env_logger::builder().target(env_logger::Target::Pipe(writer)).build();
        let level = logger.filter();
        install_formatter(logger, level).unwrap();
    }
    log::error!("failed: {:#?}", ["several", "lines"]);
    log::info!("stopped");
}

async fn serve() {
    let app = Router::new()
        .route("/orders/{id}", get(|Path(id)| order(id)))
        .layer(CatchPanicLayer::new())
        .layer(TraceLayer::new_for_http());
    for uri in ["/orders/4711", "/orders/500", "/orders/0", "/missing"] {
        app.clone().oneshot(Request::get(uri).body(Body::empty()).unwrap()).await.unwrap();
    }
}

#[instrument(err, fields(total))]
async fn order(id: u64) -> Result<(), StatusCode> {
    item(99).await;
    assert_ne!(id, 0, "no such order");
    Span::current().record("total", 12.5);
    if id == 500 { Err(StatusCode::INTERNAL_SERVER_ERROR) } else { Ok(()) }
}

#[instrument(ret)]
async fn item(id: u64) -> bool {
    trace!("looking up");
    tokio::task::yield_now().await;
    log::warn!(target: "driver", "slow query");
    info!(in_stock = true, count = 2, "reserved");
    true
}
