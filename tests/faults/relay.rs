//! Fault 43: a relay loses its power, or its syncs fail. It must have every batch that it has
//! acknowledged, and count each batch once.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::thread;

use tempfile::TempDir;

use crate::mount::{Image, Kind, Mount};
use crate::row::Row;
use crate::support::oracle::OutcomeCounts;
use crate::support::test_env::{TestEnv, cat_lines};
use crate::support::{BatchSpec, Client, ReceiverProcess, process, reserved_address, wait};
use crate::syscalls::interceptor;

pub const CLIENTS: u8 = 20;
const BATCH_RECORDS: u32 = 10;
const KAFKA_STORAGE_ERROR: i16 = 56;

/// The options of a relay.
#[derive(Clone, Copy, Debug)]
pub struct Relay {
    pub next_hop: SocketAddr,
    pub acknowledge: &'static str,
    pub store: &'static str,
}

impl Relay {
    /// As the Helm chart starts it.
    pub fn to(next_hop: SocketAddr) -> Self {
        Self { next_hop, acknowledge: "stored", store: "mmap" }
    }

    pub fn start(&self, dir: &Path) -> ReceiverProcess {
        self.start_as(Command::new(env!("CARGO_BIN_EXE_logdrive")), dir)
    }

    /// `environment` has further variables of fail_calls.c, which then sees only syncs of data.
    pub fn start_intercepted(&self, dir: &Path, environment: &[(&str, &str)]) -> ReceiverProcess {
        let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
        command.env("LD_PRELOAD", interceptor()).env("FAIL_PREFIX", dir);
        command.env("FAIL_NAMES", " msync fdatasync ").envs(environment.iter().copied());
        self.start_as(command, dir)
    }

    fn start_as(&self, command: Command, dir: &Path) -> ReceiverProcess {
        let Self { next_hop, acknowledge, store } = self;
        // With `stored`, it is the default.
        let sync = if *acknowledge == "stored" { "" } else { "&spool.sync=batch" };
        let url = format!("receivers://{next_hop}?spool.store={store}&backoff.max=200ms{sync}");
        let arguments = ["--forward", &url, "--forward-ack", acknowledge];
        ReceiverProcess::start_as(command, reserved_address(), dir, &arguments)
    }
}

/// The batch that `client` sends in `turn`.
pub fn batch(client: u8, turn: u64) -> BatchSpec {
    let spec = BatchSpec::of(turn * u64::from(BATCH_RECORDS), BATCH_RECORDS);
    BatchSpec { instance: client + 1, producer_id: client.into(), ..spec }
}

fn lines(spec: &BatchSpec) -> impl Iterator<Item = Vec<u8>> {
    let numbers = spec.first_record..spec.first_record + u64::from(spec.record_count);
    numbers.map(|number| spec.value(number).into_bytes())
}

pub fn connect_all(relay: &ReceiverProcess) -> Vec<Client> {
    Vec::from_iter((0..CLIENTS).map(|_| Client::connect(relay.address)))
}

/// Each client sends a batch. The relay finds them all at once, as it finds those that have arrived
/// during a sync. Returns their error codes.
pub fn send_together(
    relay: &ReceiverProcess,
    clients: &mut [Client],
    batches: &[BatchSpec],
) -> Vec<i16> {
    process::signal(relay.id(), "STOP");
    for (client, spec) in clients.iter_mut().zip(batches) {
        client.send("lines", &spec.batch(), 1).unwrap();
    }
    process::signal(relay.id(), "CONT");

    Vec::from_iter(clients[..batches.len()].iter_mut().map(|client| client.receive().unwrap().1))
}

/// Compares what the next hop has stored with the `acknowledged` batches.
fn check(dir: &Path, acknowledged: &[BatchSpec]) -> OutcomeCounts {
    let found = BTreeSet::from_iter(cat_lines(&[dir.to_owned()]));
    let expected = Vec::from_iter(acknowledged.iter().flat_map(lines));
    let delivered = expected.iter().filter(|line| found.contains(*line)).count() as u64;

    let accepted = expected.len() as u64;
    OutcomeCounts { accepted, delivered, missing: accepted - delivered, ..OutcomeCounts::default() }
}

#[test]
fn a_relay_has_every_acknowledged_batch_after_a_power_cut() {
    let row = Row::begin_cases("43", "power cut of a relay", 10, 500, 2);
    let outer = Mount::new(Kind::Xfs);
    let mut counts = OutcomeCounts::default();
    for cut in 0..row.runs() {
        let (env, mounted) = (TestEnv::new(), TempDir::new().unwrap());
        let image = Image::new(&outer, mounted.path());
        let dir = mounted.path().join("relay");
        let store = ["mmap", "file"][cut as usize % 2];
        let relay = Relay { store, ..Relay::to(reserved_address()) };

        let batches = 1 + row.random(cut).below(1_500) as usize;
        let acknowledged = produce_until_cut(relay.start(&dir), &image, batches);
        image.restore();

        let _next_hop = ReceiverProcess::start_at(relay.next_hop, &env.receiver_dir(0), &[]);
        let _successor = relay.start(&dir);
        wait::until("the acknowledged batches have arrived", || {
            check(&env.receiver_dir(0), &acknowledged).missing == 0
        });
        counts += check(&env.receiver_dir(0), &acknowledged);
        row.complete(1);
    }
    row.finish("all acknowledged before the cut", &counts);
}

/// Cuts the power while all clients are sending, after at least `batches` acknowledgements. Returns
/// the batches that were acknowledged before the cut.
fn produce_until_cut(relay: ReceiverProcess, image: &Image<'_>, batches: usize) -> Vec<BatchSpec> {
    let acknowledged = &Mutex::new(Vec::new());
    thread::scope(|scope| {
        for (number, mut client) in (0..).zip(connect_all(&relay)) {
            scope.spawn(move || {
                for spec in (0..).map(|turn| batch(number, turn)) {
                    match client.produce("lines", &spec.batch()) {
                        Ok((0, _)) => acknowledged.lock().unwrap().push(spec),
                        Ok(_) | Err(_) => return,
                    }
                }
            });
        }
        wait::until("batches are acknowledged", || acknowledged.lock().unwrap().len() >= batches);

        // A stopped relay cannot catch up with its responses before the disk is cloned.
        process::signal(relay.id(), "STOP");
        let before_cut = acknowledged.lock().unwrap().clone();
        image.cut();
        relay.kill();
        before_cut
    })
}

#[test]
fn a_relay_refuses_the_batches_of_a_failed_sync_and_counts_each_once() {
    const TURNS: u64 = 8;
    let row = Row::begin_cases("43", "a relay's sync fails", 40, 400, 8);
    let (mut counts, mut refused_total) = (OutcomeCounts::default(), 0);
    for run in 0..row.runs() {
        let env = TestEnv::new();
        let next_hop = ReceiverProcess::start(&env.receiver_dir(0), &[]);
        let store = ["mmap", "file"][run as usize % 2];
        let options = Relay { store, ..Relay::to(next_hop.address) };
        // A commit has two syncs, so either of them fails.
        let at = (6 + run / 2 % 2 + 2 * row.random(run).below(4)).to_string();
        let failure = [("FAIL_AT", at.as_str()), ("FAIL_ERRNO", "5")];
        let relay = options.start_intercepted(&env.file("relay"), &failure);

        let mut clients = connect_all(&relay);
        let (mut acknowledged, mut refused) = (Vec::new(), 0);
        for turn in 0..TURNS {
            let mut unsent = Vec::from_iter((0..CLIENTS).map(|client| batch(client, turn)));
            acknowledged.extend(&unsent);
            while !unsent.is_empty() {
                let mut codes = send_together(&relay, &mut clients, &unsent).into_iter();
                unsent.retain(|_| match codes.next().unwrap() {
                    0 => false,
                    KAFKA_STORAGE_ERROR => true,
                    code => panic!("error {code}"),
                });
                refused += unsent.len();
            }
        }

        let (_, summary) = relay.terminate();
        let (batches, records) = (acknowledged.len(), acknowledged.len() * BATCH_RECORDS as usize);
        let received = format!("received {records} records in {batches} batches");
        assert!(summary.contains(&received) && summary.contains(", 0 repeats"), "{summary}");
        assert!(summary.contains(&format!("forwarded {records}, waiting 0,")), "{summary}");
        let refusals = format!("refused storage: {refused}; storage errors: {refused}\n");
        assert_eq!(summary.contains(&refusals), refused > 0, "sync {at}: {summary}");
        let (_, summary) = next_hop.terminate();
        assert!(summary.contains(&format!("received {records} records")), "{summary}");

        counts += check(&env.receiver_dir(0), &acknowledged);
        refused_total += refused;
        row.complete(1);
    }
    assert!(refused_total as u64 >= row.runs(), "only {refused_total} batches were refused");
    row.finish(&format!("{refused_total} batches refused"), &counts);
}

#[test]
fn a_relay_acknowledges_nothing_while_every_sync_fails() {
    let env = TestEnv::new();
    // The first sync is that of the new spool's ledger.
    let failure = [("FAIL_AT", "2"), ("FAIL_ERRNO", "5"), ("FAIL_FOREVER", "1")];
    let relay = Relay::to(reserved_address()).start_intercepted(&env.file("relay"), &failure);

    // Two of the clients send the same batch.
    let batches = Vec::from_iter((0..CLIENTS).map(|client| batch(client.max(1), 0)));
    let codes = send_together(&relay, &mut connect_all(&relay), &batches);

    assert_eq!(codes, [KAFKA_STORAGE_ERROR; CLIENTS as usize]);
    let (_, summary) = relay.terminate();
    assert!(summary.contains("received 0 records in 0 batches, 0 bytes, 0 repeats"), "{summary}");
    assert!(summary.contains(&format!("refused storage: {CLIENTS};")), "{summary}");
}

#[test]
fn a_batch_and_its_duplicate_in_one_commit_are_forwarded_once() {
    for acknowledge in ["stored", "delivered"] {
        let env = TestEnv::new();
        let next_hop = ReceiverProcess::start(&env.receiver_dir(0), &[]);
        let relay = Relay { acknowledge, ..Relay::to(next_hop.address) }.start(&env.file("relay"));
        let mut clients = connect_all(&relay);

        let batches = [batch(0, 0), batch(0, 0), batch(1, 0)];
        for _ in 0..2 {
            assert_eq!(send_together(&relay, &mut clients, &batches), [0; 3]);
        }

        let (_, summary) = relay.terminate();
        assert!(summary.contains("received 20 records in 2 batches"), "{summary}");
        assert!(summary.contains("4 repeats") && summary.contains("forwarded 20,"), "{summary}");
    }
}
