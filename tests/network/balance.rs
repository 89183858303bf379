//! Load balancing of four long-lived producers over five receivers, directly and behind HAProxy,
//! while one receiver restarts and another joins.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use crate::namespace::{Namespace, Peer, host_port, receiver};
use crate::producer::{Producer, check};
use crate::support::peers::peer_dir;
use crate::support::test_env::{TestEnv, bytes_below, cat_lines, verify};
use crate::support::{REPOSITORY, ReceiverProcess, timing, wait};

const PRODUCERS: u64 = 4;
/// The last receiver joins later.
const RECEIVERS: usize = 6;
const RATE: u64 = 3_000;
/// Small batches make each share consist of many.
const OPTIONS: &str = "batch.bytes=8KiB&linger=5ms&codec=none&discovery.interval=200ms";
/// `rebind.interval` with its jitter, and a second for discovery, checks and reconnecting.
const PERIOD: Duration = Duration::from_millis(2 * 1_150 + 1_000);
const REBINDING: &str = "rebind.interval=2s&lanes=12";
/// Options for one long-lived connection that never rebinds.
const NO_REBINDING: &str = "rebind.interval=0&rebind.bytes=0&lanes=1";
/// How long shares are measured. Behind HAProxy they vary from one rebind to the next, so this
/// covers six.
const SPAN: Duration = Duration::from_secs(12);
const RATIO_MAX: f64 = 1.2;
const BALANCER_PORT: u16 = 9000;

struct Fleet {
    env: TestEnv,
    namespace: Namespace,
    receivers: Vec<Option<ReceiverProcess>>,
    producers: Vec<Producer>,
    _balancer: Option<Peer>,
}

/// How producers reach the receivers.
#[derive(Clone, Copy, Debug)]
enum Topology {
    /// Producers discover all receivers from a file.
    Direct,
    /// Producers connect to HAProxy, which uses this algorithm.
    Haproxy(&'static str),
}

impl Fleet {
    fn start(topology: Topology, options: &str) -> Self {
        let (env, namespace) = (TestEnv::new(), Namespace::new());
        let receivers = (0..RECEIVERS)
            .map(|n| (n + 1 < RECEIVERS).then(|| receiver(&namespace, n, &receiver_dir(&env, n))))
            .collect();
        let mut fleet = Self { env, namespace, receivers, producers: Vec::new(), _balancer: None };
        let (host, more) = match topology {
            Topology::Direct => {
                fleet.list(RECEIVERS - 1);
                let file = fleet.env.file("receivers");
                (host_port(0), format!("&discovery=file&discovery.file={}", file.display()))
            }
            Topology::Haproxy(algorithm) => {
                fleet._balancer = Some(haproxy(&fleet, algorithm));
                (format!("127.0.0.1:{BALANCER_PORT}"), String::new())
            }
        };
        for run in 0..PRODUCERS {
            let options = format!("{OPTIONS}&{options}{more}");
            let url = fleet.env.url(&[&host], &options);
            fleet.producers.push(Producer::start(&fleet.namespace, run, &url, RATE));
        }
        fleet
    }

    /// Lists the first receivers in the file that producers watch.
    fn list(&self, count: usize) {
        let lines: String = (0..count).map(|number| host_port(number) + "\n").collect();
        let (file, fresh) = (self.env.file("receivers"), self.env.file("receivers.new"));
        fs::write(&fresh, lines).unwrap();
        fs::rename(fresh, file).unwrap();
    }

    fn dirs(&self) -> Vec<PathBuf> {
        (0..RECEIVERS).map(|number| receiver_dir(&self.env, number)).collect()
    }

    /// Returns the KiB that each running receiver stores during [`SPAN`], after one period.
    fn shares(&self) -> Vec<u64> {
        // These sleeps are measurement intervals: the shares must be even after one period.
        std::thread::sleep(PERIOD);
        let before: Vec<u64> = self.dirs().iter().map(|dir| bytes_below(dir)).collect();
        std::thread::sleep(SPAN);
        let after: Vec<u64> = self.dirs().iter().map(|dir| bytes_below(dir)).collect();
        let running = (0..RECEIVERS).filter(|number| self.receivers[*number].is_some());
        running.map(|number| (after[number] - before[number]) >> 10).collect()
    }

    /// Waits until every receiver has stored more.
    fn wait_until_all_are_used(&self) {
        for dir in self.dirs() {
            let before = bytes_below(&dir);
            wait::until("every receiver gets records", || bytes_below(&dir) > before);
        }
    }

    fn restart(&mut self, number: usize) {
        if let Some(old) = self.receivers[number].take() {
            old.kill();
        }
        let dir = receiver_dir(&self.env, number);
        self.receivers[number] = Some(receiver(&self.namespace, number, &dir));
    }

    fn end(self) {
        let dirs = self.dirs();
        let finished = self.producers.into_iter().map(|producer| producer.finish().value("logged"));
        let runs: Vec<(u64, u64)> = (0..).zip(finished).collect();
        drop(self.receivers);
        verify(&dirs);
        check(&runs, &cat_lines(&dirs));
    }
}

/// The receivers store in memory, because one whose disk stalls rightly gets a smaller share.
fn receiver_dir(env: &TestEnv, number: usize) -> PathBuf {
    env.memory_file(&format!("receiver-{number}"))
}

fn haproxy(fleet: &Fleet, algorithm: &str) -> Peer {
    let servers: String = (0..RECEIVERS)
        .map(|number| {
            format!("  server r{number} {} check inter 200ms fall 1 rise 1\n", host_port(number))
        })
        .collect();
    let text = format!(
        "defaults\n  mode tcp\n  timeout connect 1s\n  timeout client 10m\n  timeout server 10m\n\
         frontend in\n  bind 127.0.0.1:{BALANCER_PORT}\n  default_backend receivers\n\
         backend receivers\n  balance {algorithm}\n{servers}"
    );
    let file = fleet.env.file("haproxy.cfg");
    fs::write(&file, text).unwrap();
    peer_dir("haproxy");
    let mut command = fleet.namespace.command("haproxy");
    Peer::start(&fleet.namespace, command.arg("-db").arg("-f").arg(file), BALANCER_PORT)
}

fn ratio(shares: &[u64]) -> f64 {
    let (least, most) = (shares.iter().min().unwrap(), shares.iter().max().unwrap());
    if *least == 0 { f64::INFINITY } else { *most as f64 / *least as f64 }
}

/// Returns the shares at the start, after a restart, and after a receiver is added.
fn shares_of(topology: Topology, options: &str) -> Vec<Vec<u64>> {
    let mut fleet = Fleet::start(topology, options);
    let mut shares = vec![fleet.shares()];
    fleet.restart(1);
    shares.push(fleet.shares());
    fleet.restart(RECEIVERS - 1);
    fleet.list(RECEIVERS);
    shares.push(fleet.shares());
    if options != NO_REBINDING {
        fleet.wait_until_all_are_used();
    }
    fleet.end();
    for (what, shares) in ["at first", "one restarted", "one added"].iter().zip(&shares) {
        let ratio = ratio(shares);
        println!("{topology:?}, {options}, {what}: {shares:?} KiB in {SPAN:?}, max/min {ratio:.2}");
    }
    shares
}

#[test]
fn timed_receivers_known_directly_get_equal_shares_after_each_change() {
    let shares = shares_of(Topology::Direct, "rebind.interval=2s");
    let are_even = shares.iter().all(|shares| ratio(shares) <= RATIO_MAX);
    timing::assert_limit(are_even, &format!("{shares:?}"));
}

/// The baseline: without rebinding, a load balancer keeps long-lived connections where they are.
#[test]
fn without_rebinding_a_balancer_leaves_receivers_idle() {
    let shares = shares_of(Topology::Haproxy("roundrobin"), NO_REBINDING);
    assert!(shares.iter().all(|shares| ratio(shares).is_infinite()), "{shares:?}");
}

#[test]
fn timed_rebinding_behind_haproxy_gives_equal_shares_after_each_change() {
    for algorithm in ["roundrobin", "leastconn"] {
        let shares = shares_of(Topology::Haproxy(algorithm), REBINDING);
        let are_even = shares.iter().all(|shares| ratio(shares) <= RATIO_MAX);
        timing::assert_limit(are_even, &format!("{shares:?}"));
    }
}

/// Runs the HAProxy example, checks that nothing is missing, and returns what it printed.
fn run_example(arguments: &[&str]) -> String {
    let (env, namespace) = (TestEnv::new(), Namespace::new());
    peer_dir("haproxy");
    let example = &format!("{REPOSITORY}/examples/integrations/haproxy/run.py");
    let plot = env.file("plot.svg");
    let output = namespace
        .command("python3")
        .args([example, "--rate", "500", "--logdrive", env!("CARGO_BIN_EXE_logdrive")])
        .args(arguments)
        .arg("--plot")
        .arg(&plot)
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{output:?}");
    assert!(text.contains("\ncomplete: "), "{text}");
    assert!(fs::read_to_string(plot).unwrap().contains("</svg>"));
    text
}

#[test]
fn the_example_behind_haproxy_runs() {
    run_example(&["--rebind", "on", "--seconds", "9"]);
}

#[test]
fn the_example_behind_haproxy_runs_with_fewer_samples_than_parts() {
    run_example(&["--seconds", "1"]);
}

#[test]
fn timed_a_full_disk_behind_haproxy_degrades_the_producers_and_loses_nothing() {
    let text = run_example(&["--full-disk", "--seconds", "36"]);
    timing::assert_limit(text.contains("degraded from"), &text);
}
