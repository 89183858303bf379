//! Serves metrics over HTTP, in the Prometheus formats and as a status page.
//!
//! The metric names are a stable interface, listed in `definitions`.

pub(crate) mod definitions;
mod exposition;
pub(crate) mod history;
mod own;
mod plot;
pub(crate) mod table;
pub(crate) mod web;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{io, thread};

pub(crate) use definitions::Kind;
pub(crate) use exposition::{Format, Page, Sample};
use history::History;
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{ACCEPT, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use logdrive::internals::cli::time::Clock;
use tokio::net::TcpListener;
use tokio::runtime;
use tokio::runtime::Runtime;
use tokio::sync::Semaphore;

use crate::{address, service};

/// The limit on concurrent connections. Further ones wait.
const CONNECTIONS_MAX: usize = 16;
/// How long an HTTP client may take to send the headers of its request.
const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after `accept` fails.
const PAUSE: Duration = Duration::from_millis(100);
const TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const HTML: &str = "text/html; charset=utf-8";
/// The content security policy: the page runs no script and loads nothing.
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'";

/// The state of the HTTP server.
struct Site<R> {
    read: R,
    clock: Clock,
    history: Mutex<History>,
}

/// Starts a thread that serves the result of `read` at `/metrics` and as a status page at `/`,
/// until the process exits. Fails if `address` cannot be bound.
///
/// `/ready` fails while the process cannot take records. `/live` never fails.
pub(crate) fn serve(
    address: SocketAddr,
    read: impl Fn() -> Page + Send + Sync + 'static,
) -> Result<(), String> {
    let start = || {
        let runtime = runtime()?;
        let listener = runtime.block_on(TcpListener::bind(address))?;
        start(runtime, async { listener }, read)
    };
    start().map_err(|error| format!("cannot listen on {address}: {error}"))
}

/// Like [`serve`], but does not fail if `address` cannot be bound. It logs the error and keeps
/// retrying in the background, so that the process can continue with its main work.
pub(crate) fn serve_beside(
    address: SocketAddr,
    read: impl Fn() -> Page + Send + Sync + 'static,
) -> io::Result<()> {
    let runtime = runtime()?;
    let mut bound = runtime.block_on(TcpListener::bind(address));
    if let Err(error) = &bound {
        service::error(&format!("cannot serve metrics on {address}: {}", address::explain(error)));
    }

    let listener = async move {
        loop {
            if let Ok(listener) = bound {
                return listener;
            }
            tokio::time::sleep(address::RETRY_INTERVAL).await;
            bound = TcpListener::bind(address).await;
            if bound.is_ok() {
                service::info(&format!("serving metrics on {address}"));
            }
        }
    };
    start(runtime, listener, read)
}

fn runtime() -> io::Result<Runtime> {
    runtime::Builder::new_current_thread().enable_io().enable_time().build()
}

fn start(
    runtime: Runtime,
    listener: impl Future<Output = TcpListener> + Send + 'static,
    read: impl Fn() -> Page + Send + Sync + 'static,
) -> io::Result<()> {
    let site = Arc::new(Site { read, clock: Clock::start(), history: Mutex::default() });
    let seats = Arc::new(Semaphore::new(CONNECTIONS_MAX));

    let body = move || {
        runtime.block_on(async {
            let listener = listener.await;
            let observed = site.clone();
            tokio::spawn(async move {
                loop {
                    observed.refresh(&mut observed.history());
                    tokio::time::sleep(history::INTERVAL).await;
                }
            });

            while let Ok(seat) = seats.clone().acquire_owned().await {
                let Ok((socket, _peer)) = listener.accept().await else {
                    tokio::time::sleep(PAUSE).await;
                    continue;
                };
                let site = site.clone();
                tokio::spawn(async move {
                    let service = service_fn(|request| {
                        let answer = site.answer(&request);
                        async { Ok::<_, Infallible>(answer) }
                    });
                    let mut server = http1::Builder::new();
                    server.timer(TokioTimer::new()).header_read_timeout(HEADER_READ_TIMEOUT);
                    // A connection error affects only that client.
                    let _ended = server.serve_connection(TokioIo::new(socket), service).await;
                    drop(seat);
                });
            }
        });
    };

    thread::Builder::new().name("logdrive-metrics".to_owned()).spawn(body).map(|_detached| ())
}

impl<R: Fn() -> Page> Site<R> {
    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn refresh(&self, history: &mut History) -> Page {
        let page = (self.read)();
        history.add(self.clock.moment(), &page, web::line_of);
        page
    }

    fn answer(&self, request: &Request<Incoming>) -> Response<Full<Bytes>> {
        let (status, kind, text) = match request.uri().path() {
            "/" => {
                // The page shows the history plus a current sample.
                let mut history = self.history().clone();
                history.forget_newest(self.clock.moment());
                let page = self.refresh(&mut history);
                (StatusCode::OK, HTML, web::render(&history, &page, self.clock.wall_nanos()))
            }
            "/metrics" => {
                let mut page = (self.read)();
                own::add(&mut page);
                if accepts_open_metrics(request) {
                    (StatusCode::OK, OPEN_METRICS, page.text(Format::OpenMetrics))
                } else {
                    (StatusCode::OK, TEXT, page.text(Format::Text))
                }
            }
            "/ready" => match (self.read)().unready_causes.as_slice() {
                [] => (StatusCode::OK, TEXT, "ok\n".to_owned()),
                failed => (StatusCode::SERVICE_UNAVAILABLE, TEXT, failed.join("\n") + "\n"),
            },
            "/live" => (StatusCode::OK, TEXT, "ok\n".to_owned()),
            _other => {
                (StatusCode::NOT_FOUND, TEXT, "not found; metrics are at /metrics\n".to_owned())
            }
        };

        let mut response = Response::new(Full::new(Bytes::from(text)));
        *response.status_mut() = status;
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
        headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
        response
    }
}

/// Whether the client has asked for OpenMetrics, as Prometheus does.
fn accepts_open_metrics(request: &Request<Incoming>) -> bool {
    let accepted = request.headers().get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
    accepted.into_iter().any(|value| value.contains("application/openmetrics-text"))
}
