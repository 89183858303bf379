//! The behaviour that docs/sdk.md promises for every language, in Rust.

use std::error::Error as _;
use std::io;
use std::process::Command;
use std::sync::{Arc, LazyLock, mpsc};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use logdrive::config::ConfigError;
use logdrive::receiver::{ReceiverError, StoreError};
use logdrive::{Client, Code, Config, Severity, Warning, WarningKind};

use crate::support::scripted::ScriptedReceiver;
use crate::support::test_env::{self, TestEnv};
use crate::support::{ReceiverProcess, reserved_address, timing};

const TIMEOUT: Duration = Duration::from_secs(60);
const CHILD: &str = "CONTRACT_CHILD";

fn open(url: &str) -> (Client, mpsc::Receiver<Warning>) {
    let (sender, warnings) = mpsc::channel();
    let builder = Client::builder().url(url).on_warning(move |it| drop(sender.send(it.clone())));
    (builder.open().unwrap(), warnings)
}

/// Polls only when woken, so a missed wake-up fails the test.
fn block_on<T>(future: impl Future<Output = T> + Send) -> T {
    struct Signal(mpsc::Sender<()>);
    impl Wake for Signal {
        fn wake(self: Arc<Self>) {
            let _already_finished = self.0.send(());
        }
    }
    let (sender, woken) = mpsc::channel();
    let (waker, mut future) = (Waker::from(Arc::new(Signal(sender))), Box::pin(future));
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(result) => return result,
            Poll::Pending => woken.recv_timeout(TIMEOUT).unwrap(),
        }
    }
}

/// Runs the calling test again in a child process, and returns its standard error.
fn run_child(url: &str) -> String {
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args([std::thread::current().name().unwrap(), "--exact", "--nocapture"]);
    let output = child.env(CHILD, "1").env("LOGDRIVE_URL", url).output().unwrap();
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn an_outage_is_reported_and_a_closed_client_does_not_wait() {
    let (env, address) = (TestEnv::new(), reserved_address());
    let (client, warnings) = open(&env.url(&[address], ""));
    client.info("waits");
    let outage = warnings.recv_timeout(TIMEOUT).unwrap();
    assert_eq!((outage.kind, outage.count), (WarningKind::Outage, 1));
    assert!(outage.message.contains(&address.to_string()), "{outage}");
    let timed_out = block_on(client.flush_async(Duration::from_millis(20)));
    assert_eq!(timed_out.unwrap_err().code(), Code::DeadlineExceeded);
    client.clone().close(Duration::ZERO).unwrap_err();
    assert_eq!(warnings.recv_timeout(TIMEOUT).unwrap().kind, WarningKind::Undelivered);
    block_on(client.flush_async(Duration::MAX)).unwrap_err();
    client.flush(Duration::MAX).unwrap_err();
}

#[test]
fn an_asynchronous_close_has_the_result_of_a_close() {
    let env = TestEnv::new();
    let receiver = ScriptedReceiver::start(&[], 0);
    let client = env.client(&[receiver.address], "");
    client.info("arrives");
    assert_eq!(block_on(client.close_async(TIMEOUT)).unwrap().sender.delivered, 1);

    let client = env.client(&[reserved_address()], "warnings=false");
    client.info("waits");
    let error = block_on(client.close_async(Duration::from_millis(20))).unwrap_err();
    assert_eq!(error.code(), Code::DeadlineExceeded);
}

#[test]
fn an_asynchronous_close_does_not_block_and_outlives_its_future() {
    let env = TestEnv::new();
    let (client, warnings) = open(&env.url(&[reserved_address()], ""));
    client.info("waits");
    let mut close = Box::pin(client.clone().close_async(Duration::from_secs(2)));
    assert!(close.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    drop(close);
    while warnings.recv_timeout(TIMEOUT).unwrap().kind != WarningKind::Undelivered {}
    assert!(client.is_closed());
}

#[test]
fn the_test_harness_captures_the_lines_of_a_test_client() {
    if std::env::var_os(CHILD).is_some() {
        let log = Client::for_tests().unwrap();
        for order in 0..3 {
            logdrive::debug!(log.named("db"), user = "ada", "order {}", order);
            log.warn("plain");
        }
        // As in a global logger.
        return std::mem::forget(log);
    }
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args([std::thread::current().name().unwrap(), "--exact", "--show-output"]);
    let output = child.env(CHILD, "1").env_remove("RUST_TEST_NOCAPTURE").output().unwrap();
    assert_eq!(String::from_utf8(output.stderr).unwrap(), "");
    let captured = String::from_utf8(output.stdout).unwrap();
    for part in ["DEBUG", "order ", "user=ada", "=db", "WARN plain"] {
        assert_eq!(captured.matches(part).count(), 3, "{part} in {captured}");
    }
}

#[test]
fn only_the_first_of_overlapping_clients_rotates_on_open() {
    let env = TestEnv::new();
    let dir = tempfile::tempdir().unwrap();
    let url = format!("file://{}/app.log?name=shop&rotate.on_open=true", dir.path().display());
    let log = |text: &str| {
        let client = Client::builder().url(&url).ring_dir(env.ring_dir()).open().unwrap();
        client.info(text);
        client.flush(TIMEOUT).unwrap();
        client
    };
    let first = log("first");
    let second = log("second");
    first.close(TIMEOUT).unwrap();
    log("third").close(TIMEOUT).unwrap();
    second.clone().close(TIMEOUT).unwrap();
    log("restarted").close(TIMEOUT).unwrap();

    let mut names =
        Vec::from_iter(dir.path().read_dir().unwrap().map(|it| it.unwrap().file_name()));
    names.sort();
    let count_lines =
        |name| std::fs::read_to_string(dir.path().join(name)).unwrap().lines().count();
    // The lock, the log and the rotated file.
    assert_eq!(Vec::from_iter(names.iter().map(count_lines)), [0, 1, 3], "{names:?}");
}

#[test]
fn a_rejection_is_reported_by_a_warning_and_by_one_flush() {
    let (env, receiver) = (TestEnv::new(), ScriptedReceiver::start(&[], 0));
    receiver.refuse(b"invalid");
    let (client, warnings) = open(&env.url(&[receiver.address], ""));
    client.info("valid");
    client.info("invalid");
    assert_eq!(block_on(client.flush_async(TIMEOUT)).unwrap().dropped, 1);
    let warning = warnings.recv_timeout(TIMEOUT).unwrap();
    assert_eq!((warning.kind, warning.count), (WarningKind::Dropped, 1));
    client.info("valid again");
    assert!(client.flush_checked(TIMEOUT).unwrap().is_complete());
}

#[test]
fn close_unmaps_the_arena_while_a_logger_is_still_held() {
    let env = TestEnv::new();
    let client = env.client(&[reserved_address()], "warnings=false");
    let is_mapped = || {
        std::fs::read_to_string("/proc/self/maps")
            .unwrap()
            .contains(env.ring_dir().to_str().unwrap())
    };
    client.info("waits");
    client.info(vec![0; 300_000]);
    assert!(is_mapped());
    client.clone().close(Duration::ZERO).unwrap_err();
    assert!(!is_mapped());
    client.info("late");
    assert_eq!(client.stats().refused, [("record_too_large", 1), ("closed", 1)]);
    assert!(!client.stats().arena_is_lost);
}

#[test]
fn timed_a_static_client_delivers_at_exit_or_warns() {
    static LOG: LazyLock<Client> = LazyLock::new(|| Client::from_env().unwrap());
    if std::env::var_os(CHILD).is_some() {
        return LOG.info("last");
    }
    let (env, receiver) = (TestEnv::new(), ScriptedReceiver::start(&[], 0));
    // By default, the exit waits two seconds.
    let options = if timing::is_enforced() { "linger=10s" } else { "linger=10s&close.deadline=1m" };
    run_child(&env.url(&[receiver.address], options));
    assert_eq!(receiver.stored(), [b"last"]);
    let stderr = run_child(&env.url(&[reserved_address()], "close.deadline=1s"));
    assert!(stderr.contains("logdrive: left 1 record in the spool"), "{stderr}");
}

#[test]
fn redaction_covers_the_console_and_records_that_another_process_recovers() {
    if std::env::var_os(CHILD).is_some() {
        let (log, password, pin) = (Client::from_env().unwrap(), "sesame", 918_273_645);
        // The first round also switches deferred formatting on.
        for round in 0..2 {
            log.flush(TIMEOUT).unwrap();
            logdrive::info!(log, "round {round}: {password} and {pin}");
            logdrive::info!(log, "debug {password:?}, round {round}");
            let attributes = [("db.password", &b"sesame"[..]), ("user", br#"{"pin":918273645}"#)];
            log.log_with(Severity::Info, "using sesame", &attributes).unwrap();
        }
        signal_hook::low_level::exit(0);
    }
    for format in ["text", "ecs"] {
        let env = TestEnv::new();
        let dirs = [env.receiver_dir(0)];
        let receiver = ReceiverProcess::start(&dirs[0], &[]);
        let url = env.url(&[receiver.address], &format!("format={format}"));
        let console = run_child(&format!("{url}&redact=password,pin&console=stderr&linger=10s"));
        assert!(env.drain(&url).sender.adopted_delivered >= 3);
        let received = String::from_utf8(test_env::cat(&dirs, &["--format", "json"])).unwrap();
        for expected in ["round 1: [REDACTED] and [REDACTED]", "debug [REDACTED], round 1"] {
            assert!(received.contains(expected), "{received}");
        }
        let all = console + &received;
        assert!(!all.contains("sesame") && !all.contains("918273645"), "{all}");
        for line in test_env::cat_lines(&dirs).iter().filter(|_| format == "ecs") {
            serde_json::from_slice::<serde_json::Value>(line).unwrap();
        }
    }
}

#[test]
fn direct_calls_truncate_unless_the_option_is_off() {
    let large = "x".repeat(2 << 20);
    let log = Client::open("memory://?record.truncate=false").unwrap();
    assert_eq!(log.log(Severity::Error, &large), Err(Code::RecordTooLarge));
    let log = Client::open("memory://orders").unwrap();
    logdrive::error!(log, "start {large} end");
    let record = &log.take_records()[0];
    assert!(record.text.starts_with("start x") && record.text.ends_with("x end"));
    assert_eq!((record.topic.as_str(), record.attribute("truncated")), ("orders", Some("true")));
}

#[test]
fn adapters_truncate_by_default() {
    let client = Client::for_tests().unwrap();
    let (bridge, large) = (logdrive::facade::log::Bridge::new(&client), "x".repeat(300_000));
    log::Log::log(&bridge, &log::Record::builder().args(format_args!("{large}")).build());
    assert_eq!(client.logged()[0].attribute("truncated"), Some("true"));
}

#[test]
fn errors_expose_their_source() {
    let error = Client::open("memory://?linger=soon").unwrap_err();
    assert!(error.source().unwrap().is::<ConfigError>());
}

#[test]
fn the_causes_of_a_missing_configuration_file_include_the_io_error() {
    let env = TestEnv::new();
    let error = Config::default().load_file(env.file("absent.toml")).unwrap_err();

    let error = logdrive::Error::from(error);
    assert_eq!(error.downcast_ref::<io::Error>().unwrap().kind(), io::ErrorKind::NotFound);
    assert_eq!(error.to_string().matches("os error").count(), 1, "{error}");
}

#[test]
fn errors_of_the_receiver_expose_their_source() {
    let cause = || io::Error::from(io::ErrorKind::PermissionDenied);
    let errors = [
        ReceiverError::Io(cause()),
        ReceiverError::Listen { address: reserved_address(), error: cause() },
        ReceiverError::Store(StoreError::Io { path: "logs".into(), error: cause() }),
    ];

    for error in errors {
        assert!(error.source().is_some_and(|source| source.is::<io::Error>()), "{error:?}");
    }
}

#[test]
fn an_error_names_its_cause_and_finds_it_by_type() {
    let error = Client::open("memory://?linger=soon").unwrap_err();
    assert!(error.to_string().contains("`soon` is invalid"), "{error}");
    assert!(error.downcast_ref::<ConfigError>().is_some());
    assert!(error.downcast_ref::<io::Error>().is_none());
}

#[test]
fn a_loss_report_is_a_json_object_in_every_format() {
    for (format, member) in
        [("text", "message"), ("json", "message"), ("otel", "body"), ("ecs", "message")]
    {
        let (env, receiver) = (TestEnv::new(), ScriptedReceiver::start(&[87], 0));
        let client = env.client(&[receiver.address], &format!("format={format}&warnings=false"));
        client.info(r#"{"order":1}"#);
        client.flush(TIMEOUT).unwrap();
        client.close(TIMEOUT).unwrap();
        let report: serde_json::Value = serde_json::from_slice(&receiver.stored()[0]).unwrap();
        let message = report[member].as_str().unwrap();
        assert!(message.starts_with("logdrive: 1 records from number 0 of "), "{report}");
        assert!(message.ends_with(" were lost (rejected)"), "{report}");
    }
}
