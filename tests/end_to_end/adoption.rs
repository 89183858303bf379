//! Adoption of orphaned spools: by a live process of the same name, a bounded number at a time,
//! within a shared quota, and with evictions reported.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use logdrive::{Client, Severity};

use crate::support::application::Application;
use crate::support::scale::scaled;
use crate::support::scripted::{Fault, REQUEST_TIMED_OUT, ScriptedReceiver};
use crate::support::test_env::{TestEnv, bytes_below, cat_lines, refusal_reports, verify};
use crate::support::{ReceiverProcess, oracle, reserved_address, wait};

/// Leaves an orphaned spool with the records that `log` logs.
fn create_orphan(env: &TestEnv, options: &str, log: impl Fn(&Client)) {
    let url = env.url(&["127.0.0.1:1"], options);
    let client = Client::open(&url).unwrap();
    log(&client);
    assert!(client.close(Duration::from_millis(50)).is_err(), "the close must time out");
}

/// Returns whether this process has a file of `slot` open, such as its lock.
fn is_open(slot: &Path) -> bool {
    let descriptors = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
    descriptors.flat_map(|it| std::fs::read_link(it.path())).any(|file| file.starts_with(slot))
}

/// Of three processes with one name, one is killed. One of the others delivers its records, each
/// once.
#[test]
fn running_process_adopts_the_spool_of_a_killed_sibling() {
    const OPTIONS: &str = "spool.full=block&ring.full=block&adoption.interval=100ms";
    let env = TestEnv::new();
    let address = reserved_address();
    let url = env.url(&[address], OPTIONS);
    let siblings = [env.client(&[address], OPTIONS), env.client(&[address], OPTIONS)];
    // A client starts its threads only with its first record.
    siblings.iter().for_each(|sibling| sibling.stream("quiet").unwrap().info("alive"));
    let mut third = Application::start(9, &url, &env.file("counters-9"), None);
    let mut killed = Application::start(7, &url, &env.file("counters-7"), None);
    killed.wait_for(scaled(5_000, 5_000));
    third.wait_for(1);
    let accepted = [killed.kill(), third.kill()];
    let dirs = [env.receiver_dir(0)];
    let _receiver = ReceiverProcess::start_at(address, &dirs[0], &[]);
    let adopted = || siblings.iter().map(|one| one.stats().sender.adopted_delivered).sum::<u64>();
    let slot_count = || env.slots(&env.ring_dir()).len();
    wait::until("the slots of the dead are gone", || slot_count() == siblings.len());
    let alive = siblings.len() as u64;
    for sibling in siblings.clone() {
        sibling.close(wait::TIMEOUT).unwrap();
    }
    let lines = cat_lines(&dirs);
    let stored = lines.len() as u64 + refusal_reports(&dirs);
    assert_eq!(adopted() + alive, stored, "each was delivered by one of them");
    let logged: Vec<_> = lines.into_iter().filter(|line| line != b"alive").collect();
    oracle::check_lines(&accepted, &logged).assert_clean("two killed siblings");
    verify(&dirs);
}

/// A program that closes right after logging still delivers an orphaned spool.
#[test]
fn short_lived_process_delivers_an_orphaned_spool() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let text = "z".repeat(1_000);
    create_orphan(
        &env,
        "codec=none&ring.full=block&ring.full_deadline=1m&spool.full=block",
        |client| {
            (0..20_000).for_each(|_| client.log(Severity::Info, &text).unwrap());
            // The close would abandon a busy batcher, whose thread keeps the slot locked.
            wait::until("the rings are empty", || client.stats().bytes_in >= 20_000_000);
        },
    );
    let short = env.client(&[receiver.address], "");
    short.info("short");
    short.close(wait::TIMEOUT).unwrap();
    assert_eq!(cat_lines(&[env.receiver_dir(0)]).len(), 20_001);
    assert!(env.slots(&env.ring_dir()).is_empty());
}

const REPLACED_URL: &str = "REPLACED_URL";

/// A server that reloads by `exec` keeps its PID and start time, but its old slot is orphaned.
#[test]
fn process_adopts_its_own_spool_after_exec() {
    let env = TestEnv::new();
    let dirs = [env.receiver_dir(0)];
    let receiver = ReceiverProcess::start(&dirs[0], &[]);
    let mut program = Command::new(std::env::current_exe().unwrap())
        .args(["adoption::child_process", "--exact"])
        .env(REPLACED_URL, env.url(&[receiver.address], "adoption.interval=100ms"))
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    wait::until("both lines are there", || cat_lines(&dirs).len() == 2);
    assert!(program.wait().unwrap().success());
    assert!(env.slots(&env.ring_dir()).is_empty());
}

/// Not a test: logs to an unreachable address, then execs a program that logs to the given URL.
#[test]
fn child_process() {
    use std::os::unix::process::CommandExt;
    let Ok(url) = std::env::var(REPLACED_URL) else { return };
    if let Some(url) = url.strip_prefix("again ") {
        let client = Client::open(url).unwrap();
        client.log(Severity::Info, "from the second").unwrap();
        wait::until("the first one's is adopted", || client.stats().sender.adopted_delivered == 1);
        client.close(wait::TIMEOUT).unwrap();
        return;
    }
    let (_, options) = url.split_once('?').unwrap();
    let client = Client::open(&format!("receivers://127.0.0.1:1/lines?{options}")).unwrap();
    client.log(Severity::Info, "from the first").unwrap();
    let mut again = Command::new(std::env::current_exe().unwrap());
    let refused =
        again.args(std::env::args().skip(1)).env(REPLACED_URL, format!("again {url}")).exec();
    panic!("{refused}");
}

/// Both the dead and the live process were denied access. Once the adopted records are accepted,
/// the live one continues too.
#[test]
fn delivery_resumes_after_a_topic_denied_adopted_records() {
    const FORBIDDEN: i16 = 29;
    let (env, cluster) = (TestEnv::new(), ScriptedReceiver::start(&[], FORBIDDEN));
    let url = env.url_with_scheme("kafka", &[cluster.address], "");
    let dead = Client::open(&url).unwrap();
    dead.info("of the dead");
    wait::until("it is refused", || cluster.seen().len() == 1);
    assert!(dead.close(Duration::from_millis(50)).is_err(), "the close must time out");
    let adopter = Client::open(&url).unwrap();
    wait::until("what the dead left is refused", || cluster.seen().len() == 2);
    adopter.info("of the adopter");
    cluster.accept_again();
    adopter.flush(wait::TIMEOUT).unwrap();
    let stats = adopter.close(wait::TIMEOUT).unwrap().sender;
    assert_eq!((stats.adopted_delivered, stats.delivered, stats.stored), (1, 1, 0));
    assert_eq!(cluster.stored(), [&b"of the dead"[..], b"of the adopter"]);
}

const TOO_LARGE: i16 = 10;

/// Logs exactly one batch, given a `linger` that outlasts any preemption.
fn log_ten(client: &Client, prefix: &str) {
    (0..10).for_each(|number| client.info(format!("{prefix} {number}")));
    let _pending = client.flush(Duration::ZERO);
}

/// The adopter has learned that the topic rejects batches of this size, but not whether the topic
/// already has this one. Parts would not be recognized as duplicates, so only a rejection of the
/// whole batch permits splitting it.
#[test]
fn batch_in_doubt_is_split_only_after_a_rejection() {
    let (env, cluster) = (TestEnv::new(), ScriptedReceiver::start(&[TOO_LARGE], 0));
    cluster.defer(Some(b"dead"));
    let options = "linger=10s&adoption.interval=100ms";
    let url = env.url_with_scheme("kafka", &[cluster.address], options);
    let dead = Client::open(&url).unwrap();
    log_ten(&dead, "dead");
    wait::until("it is deferred", || !cluster.seen().is_empty());
    let adopter = Client::open(&url).unwrap();
    log_ten(&adopter, "adopter");
    adopter.flush(wait::TIMEOUT).unwrap();
    assert!(dead.close(Duration::from_millis(50)).is_err(), "the close must time out");
    let before = cluster.seen().len();
    // One of them may be the dead process's last request, still in flight.
    wait::until("the adopter has sent it", || cluster.seen().len() > before + 2);
    cluster.set_script(&[TOO_LARGE], 0);
    cluster.defer(None);
    wait::until("it is delivered", || adopter.stats().sender.adopted_delivered == 10);
    adopter.close(wait::TIMEOUT).unwrap();
    let seen = cluster.seen();
    let of_dead = seen.iter().filter(|seen| seen.values[0].starts_with(b"dead"));
    let answered = of_dead.filter(|seen| seen.code != REQUEST_TIMED_OUT);
    let numbers: Vec<_> =
        answered.map(|seen| (seen.code, seen.header.base_sequence, seen.values.len())).collect();
    assert_eq!(numbers, [(TOO_LARGE, 0, 10), (0, 0, 5), (0, 5, 5)]);
}

/// The dead process had started to send a batch in parts. The adopter sends the rest without
/// acknowledgements.
#[test]
fn adopted_split_batch_is_completed_with_acks_none() {
    for scheme in ["receivers", "kafka"] {
        let (env, receiver) =
            (TestEnv::new(), ScriptedReceiver::start(&[TOO_LARGE], REQUEST_TIMED_OUT));
        let url = env.url_with_scheme(scheme, &[receiver.address], "linger=10s");
        let dead = Client::open(&url).unwrap();
        log_ten(&dead, "dead");
        wait::until("its first part is deferred", || receiver.seen().len() > 1);
        assert!(dead.close(Duration::from_millis(50)).is_err(), "the close must time out");
        receiver.accept_again();
        let adopter = Client::open(&format!("{url}&idempotence=false&acks=none")).unwrap();
        wait::until("it is written", || adopter.stats().sender.adopted_delivered == 10);
        adopter.close(wait::TIMEOUT).unwrap();
        wait::until(&format!("{scheme}: all is there"), || {
            receiver.stored().into_iter().collect::<BTreeSet<_>>().len() == 10
        });
    }
}

/// The peer violates the protocol right after a valid response. Only that connection's batches are
/// resent. If it got more, it would fail each in turn until the whole backlog was in memory.
#[test]
fn failed_connection_gets_no_more_batches() {
    const IN_FLIGHT_MAX: u64 = 5;
    let (env, receiver) = (TestEnv::new(), ScriptedReceiver::start(&[], 0));
    receiver.inject_faults(&[Fault::Twice]);
    let text = "z".repeat(1_000);
    create_orphan(&env, "batch.bytes=4KiB&codec=none", |client| {
        (0..200).for_each(|_| client.log(Severity::Info, &text).unwrap());
    });
    let adopter = env.client(&[receiver.address], "");
    wait::until("all is delivered", || adopter.stats().sender.adopted_delivered == 200);
    let stats = adopter.close(wait::TIMEOUT).unwrap().sender;
    assert!(receiver.seen().len() > 40, "many batches");
    assert!(stats.receivers[0].failures > 0, "{stats:?}");
    assert!(stats.retries <= IN_FLIGHT_MAX, "{stats:?}");
}

#[test]
fn adoption_respects_slots_max() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    for number in 0..6 {
        // Give each its own name, so that none adopts another, and rename them afterwards.
        let name = format!("name=dead-{number}");
        create_orphan(&env, &name, |client| client.info(format!("left by {number}")));
    }
    let dead = env.slots(&env.ring_dir());
    let adopters = env.ring_dir().join("adopter/@slots");
    std::fs::create_dir_all(&adopters).unwrap();
    let mut orphans = Vec::new();
    for slot in dead {
        let orphan = adopters.join(slot.file_name().unwrap());
        std::fs::rename(&slot, &orphan).unwrap();
        orphans.push(orphan);
    }
    let offline = env.client(&["127.0.0.1:1"], "name=adopter&adoption.slots_max=2");
    wait::until("all are indexed", || {
        let sender = offline.stats().sender;
        sender.adoption_done && sender.adopted_slots == 6
    });
    wait::until("only two are open", || orphans.iter().filter(|it| is_open(it)).count() == 2);
    offline.flush(wait::TIMEOUT).unwrap();
    offline.close(wait::TIMEOUT).unwrap();
    let url = env.url(&[receiver.address], "name=adopter&adoption.slots_max=2");
    assert_eq!(env.drain(&url).sender.adopted_delivered, 6);
    assert_eq!(cat_lines(&[env.receiver_dir(0)]).len(), 6);
    assert!(env.slots(&env.ring_dir()).is_empty());
}

/// A dead process has used up the 16 MiB quota. The adopter evicts its oldest records and reports
/// them, and both spools together stay within the quota.
#[test]
fn quota_includes_orphaned_spools_and_evictions_are_reported() {
    const OPTIONS: &str = "spool.bytes_max=16MiB&codec=none&ring.bytes_max=1MiB&ring.full=block\
        &ring.full_deadline=1m";
    const QUOTA: u64 = 16 << 20;
    const ARENA_BYTES: u64 = 4 << 20;
    let env = TestEnv::new();
    let address = reserved_address();
    let text = "z".repeat(1_000);
    let log = |client: &Client, bytes: u64| {
        for _ in 0..bytes / 1_000 {
            client.log(Severity::Info, &text).unwrap();
        }
    };
    create_orphan(&env, OPTIONS, |client| log(client, 12 << 20));
    let before = bytes_below(&env.ring_dir());
    assert!(before > 12 << 20, "{before}");
    let client = env.client(&[address], OPTIONS);
    wait::until("the slot is adopted", || client.stats().sender.adopted_slots == 1);
    log(&client, 12 << 20);
    wait::until("all is committed", || {
        client.stats().sender.adopted_dropped > 0 && client.stats().arena_used_percent < 20
    });
    let together = bytes_below(&env.ring_dir());
    assert!(together <= QUOTA + ARENA_BYTES, "{together}");
    let receiver = ReceiverProcess::start_at(address, &env.receiver_dir(0), &[]);
    let stats = {
        wait::until("all is delivered", || {
            client.flush(wait::TIMEOUT).is_ok() && client.stats().sender.adopted_slots == 0
        });
        client.close(wait::TIMEOUT).unwrap()
    };
    drop(receiver);
    let lost = stats.sender.adopted_dropped + stats.dropped_total();
    let delivered = cat_lines(&[env.receiver_dir(0)]).len() as u64;
    assert_eq!(delivered + lost, 2 * ((12 << 20) / 1_000), "{stats:?}");
    verify(&[env.receiver_dir(0)]);
}

#[test]
fn a_loss_report_survives_the_eviction_of_the_spool_that_holds_it() {
    const OPTIONS: &str = "spool.bytes_max=16MiB&codec=none&ring.bytes_max=1MiB&ring.full=block\
        &ring.full_deadline=1m";
    let (env, address, text) = (TestEnv::new(), reserved_address(), "z".repeat(50_000));
    let mut instances = Vec::new();
    // Each run evicts the whole spool of the previous one, and reports that.
    for is_last in [false, false, true] {
        let earlier = env.slots(&env.ring_dir());
        let is_earlier_data = |path: &std::path::PathBuf| {
            let holds_records =
                path.ends_with("arena") || path.extension().is_some_and(|it| it == "seg");
            holds_records && earlier.iter().any(|slot| path.starts_with(slot))
        };
        let client = env.client(&[address], OPTIONS);
        instances.extend(env.slots(&env.ring_dir()));
        wait::until("the previous spool is evicted", || {
            (0..20).for_each(|_| client.log(Severity::Info, &text).unwrap());
            client.stats().sender.adoption_done
                && !env.remaining_files().iter().any(is_earlier_data)
        });
        let dir = env.receiver_dir(0);
        let _receiver = is_last.then(|| ReceiverProcess::start_at(address, &dir, &[]));
        let deadline = if is_last { wait::TIMEOUT } else { Duration::from_millis(50) };
        assert_eq!(client.close(deadline).is_ok(), is_last);
    }
    let account = verify(&[env.receiver_dir(0)]);
    assert!(account.contains(instances[0].file_name().unwrap().to_str().unwrap()), "{account}");
}
