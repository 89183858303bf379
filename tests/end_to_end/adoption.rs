//! Adoption of orphaned spools: by a live process of the same name, a bounded number at a time,
//! within a shared quota, and with evictions reported.

use std::collections::BTreeSet;
use std::process::{Command, Stdio};
use std::time::Duration;

use logdrive::{Client, Severity};

use crate::support::application::Application;
use crate::support::scripted::{LATER, Lie, ScriptedReceiver};
use crate::support::site::{Site, bytes_below, cat_lines, refusal_reports, verify};
use crate::support::{ReceiverProcess, lasting_address, oracle, wait};

/// Leaves an orphaned spool with the records that `log` logs.
fn leave(site: &Site, options: &str, log: impl Fn(&Client)) {
    let url = site.url(&["127.0.0.1:1"], options);
    let client = Client::open(&url).unwrap();
    log(&client);
    assert!(client.close(Duration::from_millis(50)).is_err(), "nobody takes it");
}

/// Of three processes with one name, one is killed. One of the others delivers its records, each
/// once.
#[test]
fn a_living_sibling_delivers_what_a_killed_one_left() {
    const OPTIONS: &str = "spool.full=block&ring.full=block&adoption.interval=100ms";
    let site = Site::new();
    let address = lasting_address();
    let url = site.url(&[address], OPTIONS);
    let siblings = [site.client(&[address], OPTIONS), site.client(&[address], OPTIONS)];
    // A client starts its threads only with its first record.
    siblings.iter().for_each(|sibling| sibling.stream("quiet").unwrap().info("alive"));
    let third = Application::start(9, &url, &site.file("witness-9"), None);
    let mut killed = Application::start(7, &url, &site.file("witness-7"), None);
    killed.wait_for(5_000);
    let accepted = [killed.kill(), third.kill()];
    let dirs = [site.receiver_dir(0)];
    let _receiver = ReceiverProcess::start_at(address, &dirs[0], &[]);
    let adopted = || siblings.iter().map(|one| one.stats().sender.adopted_delivered).sum::<u64>();
    let left = || site.slots(&site.ring_dir()).len();
    wait::until("the slots of the dead are gone", || left() == siblings.len());
    let alive = siblings.len() as u64;
    for sibling in siblings.clone() {
        sibling.close(wait::PATIENCE).unwrap();
    }
    let lines = cat_lines(&dirs);
    let stored = lines.len() as u64 + refusal_reports(&dirs);
    assert_eq!(adopted() + alive, stored, "each was delivered by one of them");
    let logged: Vec<_> = lines.into_iter().filter(|line| line != b"alive").collect();
    oracle::judge_lines(&accepted, &logged).assert_clean("two killed siblings");
    verify(&dirs);
}

/// A program that closes right after logging still delivers an orphaned spool.
#[test]
fn a_short_program_delivers_what_a_dead_one_left() {
    let site = Site::new();
    let receiver = ReceiverProcess::start(&site.receiver_dir(0), &[]);
    let text = "z".repeat(1_000);
    leave(&site, "codec=none&ring.full=block&ring.full_deadline=1m&spool.full=block", |client| {
        (0..20_000).for_each(|_| client.log(Severity::Info, &text).unwrap());
    });
    let short = site.client(&[receiver.address], "");
    short.info("short");
    short.close(wait::PATIENCE).unwrap();
    assert_eq!(cat_lines(&[site.receiver_dir(0)]).len(), 20_001);
    assert!(site.slots(&site.ring_dir()).is_empty());
}

const REPLACED_URL: &str = "REPLACED_URL";

/// A server that reloads by `exec` keeps its PID and start time, but its old slot is orphaned.
#[test]
fn a_program_delivers_what_the_one_left_whose_process_it_took_over() {
    let site = Site::new();
    let dirs = [site.receiver_dir(0)];
    let receiver = ReceiverProcess::start(&dirs[0], &[]);
    let mut program = Command::new(std::env::current_exe().unwrap())
        .args(["adoption::child_process", "--exact"])
        .env(REPLACED_URL, site.url(&[receiver.address], "adoption.interval=100ms"))
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    wait::until("both lines are there", || cat_lines(&dirs).len() == 2);
    assert!(program.wait().unwrap().success());
    assert!(site.slots(&site.ring_dir()).is_empty());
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
        client.close(wait::PATIENCE).unwrap();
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
fn a_topic_that_refused_what_the_dead_left_is_written_to_again() {
    const FORBIDDEN: i16 = 29;
    let (site, cluster) = (Site::new(), ScriptedReceiver::start(&[], FORBIDDEN));
    let url = site.url_with_scheme("kafka", &[cluster.address], "");
    let dead = Client::open(&url).unwrap();
    dead.info("of the dead");
    wait::until("it is refused", || cluster.seen().len() == 1);
    assert!(dead.close(Duration::from_millis(50)).is_err(), "nobody takes it");
    let adopter = Client::open(&url).unwrap();
    wait::until("what the dead left is refused", || cluster.seen().len() == 2);
    adopter.info("of the heir");
    cluster.relent();
    adopter.flush(wait::PATIENCE).unwrap();
    let stats = adopter.close(wait::PATIENCE).unwrap().sender;
    assert_eq!((stats.adopted_delivered, stats.delivered, stats.stored), (1, 1, 0));
    assert_eq!(cluster.stored(), [&b"of the dead"[..], b"of the heir"]);
}

const TOO_LARGE: i16 = 10;

/// Logs exactly one batch, given a `linger` that outlasts any preemption.
fn log_ten(client: &Client, whose: &str) {
    (0..10).for_each(|number| client.info(format!("{whose} {number}")));
    let _pending = client.flush(Duration::ZERO);
}

/// The adopter has learned that the topic rejects batches of this size, but not whether the topic
/// already has this one. Parts would not be recognized as duplicates, so only a rejection of the
/// whole batch permits splitting it.
#[test]
fn a_batch_in_doubt_is_not_divided_before_it_is_refused() {
    let (site, cluster) = (Site::new(), ScriptedReceiver::start(&[TOO_LARGE], 0));
    cluster.put_off(Some(b"dead"));
    let options = "linger=10s&adoption.interval=100ms";
    let url = site.url_with_scheme("kafka", &[cluster.address], options);
    let dead = Client::open(&url).unwrap();
    log_ten(&dead, "dead");
    wait::until("it is put off", || !cluster.seen().is_empty());
    let adopter = Client::open(&url).unwrap();
    log_ten(&adopter, "heir");
    adopter.flush(wait::PATIENCE).unwrap();
    assert!(dead.close(Duration::from_millis(50)).is_err(), "nobody takes it");
    let before = cluster.seen().len();
    // One of them may be the dead process's last request, still in flight.
    wait::until("the heir has tried it", || cluster.seen().len() > before + 2);
    cluster.follow(&[TOO_LARGE], 0);
    cluster.put_off(None);
    wait::until("it is delivered", || adopter.stats().sender.adopted_delivered == 10);
    adopter.close(wait::PATIENCE).unwrap();
    let seen = cluster.seen();
    let of_dead = seen.iter().filter(|seen| seen.values[0].starts_with(b"dead"));
    let answered = of_dead.filter(|seen| seen.code != LATER);
    let numbers: Vec<_> =
        answered.map(|seen| (seen.code, seen.header.base_sequence, seen.values.len())).collect();
    assert_eq!(numbers, [(TOO_LARGE, 0, 10), (0, 0, 5), (0, 5, 5)]);
}

/// The dead process had started to send a batch in parts. The adopter sends the rest without
/// acknowledgements.
#[test]
fn parts_are_sent_to_the_last_one_also_without_acknowledgements() {
    for scheme in ["receivers", "kafka"] {
        let (site, receiver) = (Site::new(), ScriptedReceiver::start(&[TOO_LARGE], LATER));
        let url = site.url_with_scheme(scheme, &[receiver.address], "linger=10s");
        let dead = Client::open(&url).unwrap();
        log_ten(&dead, "dead");
        wait::until("its first part is put off", || receiver.seen().len() > 1);
        assert!(dead.close(Duration::from_millis(50)).is_err(), "nobody takes it");
        receiver.relent();
        let adopter = Client::open(&format!("{url}&idempotence=false&acks=none")).unwrap();
        wait::until("it is written", || adopter.stats().sender.adopted_delivered == 10);
        adopter.close(wait::PATIENCE).unwrap();
        wait::until(&format!("{scheme}: all is there"), || {
            receiver.stored().into_iter().collect::<BTreeSet<_>>().len() == 10
        });
    }
}

/// The peer violates the protocol right after a valid response. Only that connection's batches are
/// resent. If it got more, it would fail each in turn until the whole backlog was in memory.
#[test]
fn a_connection_that_has_failed_is_given_nothing_more() {
    const IN_FLIGHT_MAX: u64 = 5;
    let (site, receiver) = (Site::new(), ScriptedReceiver::start(&[], 0));
    receiver.lie(&[Lie::Twice]);
    let text = "z".repeat(1_000);
    leave(&site, "batch.bytes=4KiB&codec=none", |client| {
        (0..200).for_each(|_| client.log(Severity::Info, &text).unwrap());
    });
    let adopter = site.client(&[receiver.address], "");
    wait::until("all is delivered", || adopter.stats().sender.adopted_delivered == 200);
    let stats = adopter.close(wait::PATIENCE).unwrap().sender;
    assert!(receiver.seen().len() > 40, "many batches");
    assert!(stats.receivers[0].failures > 0, "{stats:?}");
    assert!(stats.retries <= IN_FLIGHT_MAX, "{stats:?}");
}

#[test]
fn no_more_slots_are_open_at_a_time_than_allowed() {
    let site = Site::new();
    let receiver = ReceiverProcess::start(&site.receiver_dir(0), &[]);
    for number in 0..6 {
        // Give each its own name, so that none adopts another, and rename them afterwards.
        let name = format!("name=dead-{number}");
        leave(&site, &name, |client| client.info(format!("left by {number}")));
    }
    let dead = site.slots(&site.ring_dir());
    let adopters = site.ring_dir().join("heir/@slots");
    std::fs::create_dir_all(&adopters).unwrap();
    for slot in dead {
        std::fs::rename(&slot, adopters.join(slot.file_name().unwrap())).unwrap();
    }
    let nobody = site.client(&["127.0.0.1:1"], "name=heir&adoption.slots_max=2");
    wait::until("two slots are open", || nobody.stats().sender.adopted_slots == 2);
    nobody.flush(wait::PATIENCE).unwrap();
    assert_eq!(nobody.stats().sender.adopted_slots, 2, "the others wait");
    assert!(!nobody.adoption_done());
    nobody.close(wait::PATIENCE).unwrap();
    let url = site.url(&[receiver.address], "name=heir&adoption.slots_max=2");
    assert_eq!(site.drain(&url).sender.adopted_delivered, 6);
    assert_eq!(cat_lines(&[site.receiver_dir(0)]).len(), 6);
    assert!(site.slots(&site.ring_dir()).is_empty());
}

/// A dead process has used up the 16 MiB quota. The adopter evicts its oldest records and reports
/// them, and both spools together stay within the quota.
#[test]
fn the_quota_spans_the_dead_and_what_gives_way_is_reported() {
    const OPTIONS: &str = "spool.bytes_max=16MiB&codec=none&ring.bytes_max=1MiB&ring.full=block\
        &ring.full_deadline=1m";
    const QUOTA: u64 = 16 << 20;
    const ARENA_BYTES: u64 = 4 << 20;
    let site = Site::new();
    let address = lasting_address();
    let text = "z".repeat(1_000);
    let log = |client: &Client, bytes: u64| {
        for _ in 0..bytes / 1_000 {
            client.log(Severity::Info, &text).unwrap();
        }
    };
    leave(&site, OPTIONS, |client| log(client, 12 << 20));
    let before = bytes_below(&site.ring_dir());
    assert!(before > 12 << 20, "{before}");
    let client = site.client(&[address], OPTIONS);
    wait::until("the slot is adopted", || client.stats().sender.adopted_slots == 1);
    log(&client, 12 << 20);
    wait::until("all is committed", || {
        client.stats().sender.adopted_dropped > 0 && client.stats().arena_used_percent < 20
    });
    let together = bytes_below(&site.ring_dir());
    assert!(together <= QUOTA + ARENA_BYTES, "{together}");
    let receiver = ReceiverProcess::start_at(address, &site.receiver_dir(0), &[]);
    let stats = {
        wait::until("all is delivered", || {
            client.flush(wait::PATIENCE).is_ok() && client.stats().sender.adopted_slots == 0
        });
        client.close(wait::PATIENCE).unwrap()
    };
    drop(receiver);
    let lost = stats.sender.adopted_dropped + stats.dropped_total();
    let delivered = cat_lines(&[site.receiver_dir(0)]).len() as u64;
    assert_eq!(delivered + lost, 2 * ((12 << 20) / 1_000), "{stats:?}");
    verify(&[site.receiver_dir(0)]);
}

#[test]
fn a_loss_report_survives_the_eviction_of_the_spool_that_holds_it() {
    const OPTIONS: &str = "spool.bytes_max=16MiB&codec=none&ring.bytes_max=1MiB&ring.full=block\
        &ring.full_deadline=1m";
    let (site, address, text) = (Site::new(), lasting_address(), "z".repeat(50_000));
    let mut instances = Vec::new();
    // Each run evicts the whole spool of the previous one, and reports that.
    for is_last in [false, false, true] {
        let earlier = site.slots(&site.ring_dir());
        let is_earlier_data = |path: &std::path::PathBuf| {
            let holds_records =
                path.ends_with("arena") || path.extension().is_some_and(|it| it == "seg");
            holds_records && earlier.iter().any(|slot| path.starts_with(slot))
        };
        let client = site.client(&[address], OPTIONS);
        instances.extend(site.slots(&site.ring_dir()));
        wait::until("the previous spool is evicted", || {
            (0..20).for_each(|_| client.log(Severity::Info, &text).unwrap());
            client.stats().sender.adoption_done && !site.files_left().iter().any(is_earlier_data)
        });
        let dir = site.receiver_dir(0);
        let _receiver = is_last.then(|| ReceiverProcess::start_at(address, &dir, &[]));
        let deadline = if is_last { wait::PATIENCE } else { Duration::from_millis(50) };
        assert_eq!(client.close(deadline).is_ok(), is_last);
    }
    let account = verify(&[site.receiver_dir(0)]);
    assert!(account.contains(instances[0].file_name().unwrap().to_str().unwrap()), "{account}");
}
