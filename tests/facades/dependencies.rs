//! Applications that enable the logging of our dependencies, as the dev-dependencies do.

use std::cell::{Cell, RefCell};
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};

use logdrive::facade::log::Bridge;
use logdrive::{Client, facade};
use tracing::subscriber::{Interest, set_global_default};
use tracing::{Metadata, Subscriber};
use tracing_subscriber::layer::{Context, Layer};
use tracing_subscriber::prelude::*;

use crate::support::certificates::Authority;
use crate::support::test_env::{TestEnv, cat_lines};
use crate::support::{tls, wait};

const URL: &str = "FACADES_DEPENDENCIES_URL";
const SCENARIO: &str = "FACADES_DEPENDENCIES_SCENARIO";

static MIO_RECORDS: AtomicU64 = AtomicU64::new(0);
static RUSTLS_RECORDS: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// Whether a logger's own thread-locals may be destroyed by now.
    static IS_ENDING: Cell<bool> = const { Cell::new(false) };
    static LAST_USER: RefCell<Option<LastUser>> = const { RefCell::new(None) };
}

/// Runs a scenario of `child_process` over TLS. It must deliver one record, and print nothing.
fn assert_silent_delivery(scenario: &str) {
    let env = TestEnv::new();
    let authority = Authority::new("authority");
    let arguments = tls::tls_arguments(&authority, env.disk(), "receiver");
    let receiver = tls::start(&env.receiver_dir(0), &arguments);
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["dependencies::child_process", "--exact", "--nocapture"])
        .env(URL, env.url_with_scheme("receivers+tls", &[receiver.address], ""))
        .env(SCENARIO, scenario)
        .env("SSL_CERT_FILE", tls::bundle(&[&authority], env.file("ca.pem")))
        .env("LOGDRIVE_CLOSE_DEADLINE", "1m")
        .output()
        .unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
    assert!(output.status.success(), "{output:?}");
    assert_eq!(cat_lines(&[env.receiver_dir(0)]), [b"paid"]);
    env.assert_no_slots(&env.ring_dir());
}

#[test]
fn their_diagnostics_are_neither_sent_nor_reported_as_lost() {
    assert_silent_delivery("bridge");
}

#[test]
fn the_exit_calls_neither_the_logger_nor_the_subscriber() {
    assert_silent_delivery("exit");
}

#[test]
fn a_client_in_a_destructor_calls_neither_the_logger_nor_the_subscriber() {
    assert_silent_delivery("destructor");
}

#[test]
fn child_process() {
    let Ok(scenario) = std::env::var(SCENARIO) else { return };
    if scenario == "destructor" {
        install_logger(None);
        set_global_default(tracing_subscriber::registry().with(Spy(None))).unwrap();
        let thread = std::thread::Builder::new().spawn(|| LAST_USER.set(Some(LastUser)));
        return thread.unwrap().join().unwrap();
    }
    let client = open();
    install_logger((scenario == "bridge").then(|| Bridge::new(&client)));
    let subscriber = tracing_subscriber::registry().with(facade::tracing::layer(&client));
    set_global_default(subscriber.with(Spy(None))).unwrap();
    tracing::info!("paid");
    assert!(client.flush_checked(wait::TIMEOUT).unwrap().is_complete());
    assert!(RUSTLS_RECORDS.load(Ordering::Relaxed) > 0, "rustls does not log");
    if scenario == "exit" {
        assert_mio_logs_only_for_the_application();
        IS_ENDING.set(true);
        std::process::exit(0);
    }
    client.close(wait::TIMEOUT).unwrap();
}

fn open() -> Client {
    Client::open(&std::env::var(URL).unwrap()).unwrap()
}

fn install_logger(bridge: Option<Bridge>) {
    log::set_boxed_logger(Box::new(Spy(bridge))).unwrap();
    log::set_max_level(log::LevelFilter::Trace);
}

fn assert_mio_logs_only_for_the_application() {
    let poll = mio::Poll::new().unwrap();
    let (mut socket, _peer) = mio::net::UnixStream::pair().unwrap();
    poll.registry().register(&mut socket, mio::Token(0), mio::Interest::READABLE).unwrap();
    assert_eq!(MIO_RECORDS.load(Ordering::Relaxed), 1);
}

/// Opens and closes a client when it is dropped.
struct LastUser;

impl Drop for LastUser {
    fn drop(&mut self) {
        IS_ENDING.set(true);
        let client = open();
        client.info("paid");
        client.close(wait::TIMEOUT).unwrap();
    }
}

/// A logger and layer that complains of each call by an ending thread.
struct Spy(Option<Bridge>);

fn note_call(method: &str, target: &str) {
    if IS_ENDING.get() {
        eprintln!("an ending thread has called {method} for {target}");
    }
}

impl log::Log for Spy {
    fn enabled(&self, metadata: &log::Metadata<'_>) -> bool {
        note_call("Log::enabled", metadata.target());
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        let target = record.target();
        note_call("Log::log", target);
        MIO_RECORDS.fetch_add(target.starts_with("mio").into(), Ordering::Relaxed);
        RUSTLS_RECORDS.fetch_add(target.starts_with("rustls").into(), Ordering::Relaxed);
        if let Some(bridge) = &self.0 {
            bridge.log(record);
        }
    }

    fn flush(&self) {
        note_call("Log::flush", "all");
    }
}

impl<S: Subscriber> Layer<S> for Spy {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        note_call("Layer::register_callsite", metadata.target());
        Interest::sometimes()
    }

    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        note_call("Layer::enabled", metadata.target());
        true
    }
}
