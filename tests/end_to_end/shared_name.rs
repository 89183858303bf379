//! Two concurrent processes with the same name. Kills are tested in tests/faults/kill.rs.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use logdrive::{Client, Code, Config, Severity};

use crate::support::application::Application;
use crate::support::scale::scaled;
use crate::support::test_env::{TestEnv, bytes_below, cat_lines, run, verify};
use crate::support::{ReceiverProcess, oracle, reserved_address, wait};

/// Options that make the application block instead of dropping records.
const NEVER_DROP: &str = "name=application&spool.full=block&ring.full=block&ring.bytes_max=4MiB";

#[test]
fn processes_with_the_same_name_do_not_interfere() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let url = env.url(&[receiver.address], NEVER_DROP);
    let records = scaled(3_000, 3_000);
    let start = |run: u32| {
        Application::start(run, &url, &env.file(&format!("counters-{run}")), Some(records))
    };
    let mut applications = vec![start(0), start(1)];
    // Processes start and exit while others with the same name are running.
    let mut runs = Vec::new();
    for run in 2..5 {
        runs.push(applications.remove(0).finish());
        applications.push(start(run));
    }
    runs.extend(applications.into_iter().map(Application::finish));
    oracle::check_lines(&runs, &cat_lines(&[env.receiver_dir(0)])).assert_clean("two of a name");
    verify(&[env.receiver_dir(0)]);
    assert!(env.slots(&env.ring_dir()).is_empty());
}

/// Logs 1 KiB records until one is refused, and returns the number accepted.
fn log_until_refused(client: &Client) -> u64 {
    let text = [b'x'; 1024];
    let is_refused = |_: &u64| match client.log(Severity::Info, text) {
        Ok(()) => false,
        Err(Code::RingFull | Code::SpoolFull) => true,
        Err(code) => panic!("{code}"),
    };
    (0..).find(is_refused).unwrap()
}

/// A process that cannot send fills the shared quota. The other continues in the two segments that
/// it is always allowed.
#[test]
fn process_keeps_logging_when_a_sibling_fills_the_quota() {
    const SHARED: &str = "name=shared&spool.bytes_max=64MiB&spool.full=block&codec=none\
        &ring.bytes_max=2MiB&ring.full=refuse";
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let offline = env.client(&["127.0.0.1:9"], SHARED);
    wait::until("the quota is full", || {
        let _refused_once = log_until_refused(&offline);
        bytes_below(env.disk()) + bytes_below(&env.ring_dir()) > 58 << 20
    });
    let delivering = env.client(&[receiver.address], SHARED);
    let mut logged = 0;
    wait::until("three segments full are admitted", || {
        logged += log_until_refused(&delivering);
        logged > 12 << 10
    });
    delivering.close(wait::TIMEOUT).unwrap();
    offline.close(Duration::ZERO).unwrap_err();
}

/// One program uses two URLs and no name. Records for one destination are reported but not
/// delivered to the other, unless the user requests it.
#[test]
fn spool_for_another_destination_is_delivered_only_on_request() {
    let env = TestEnv::new();
    let spool = format!("spool.dir={}", env.spool_dir().display());
    let audit = env.client(&[reserved_address()], &spool);
    audit.info("card 4000 charged");
    assert!(audit.close(Duration::from_millis(50)).is_err(), "the close must time out");
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let event_count = Arc::new(AtomicU64::new(0));
    let mut config = Config::from_url(&env.url(&[receiver.address], &spool)).unwrap();
    let count = event_count.clone();
    config.on_event(move |event| {
        let is_left = matches!(event, logdrive::Event::OrphanSkipped { .. });
        count.fetch_add(u64::from(is_left), Ordering::Relaxed);
    });
    let access = Client::start(&config).unwrap();
    access.info("GET /");
    wait::until("it is seen", || access.stats().slots_left == [("other_destination", 1)]);
    access.close(wait::TIMEOUT).unwrap();
    assert_eq!(event_count.load(Ordering::Relaxed), 1);
    assert_eq!(cat_lines(&[env.receiver_dir(0)]), [b"GET /"]);

    let rings = format!("ring.dir={}", env.ring_dir().display());
    let url = format!("receivers://{}/lines", receiver.address);
    let (code, _) = run("drain", &[env.spool_dir()], &["--to", &url, "--set", &rings]);
    assert_eq!((code, cat_lines(&[env.receiver_dir(0)]).len()), (Some(0), 2));
    assert!(env.slots(&env.spool_dir()).is_empty());
}
