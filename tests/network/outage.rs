//! One of three receivers is black-holed, freezes or reads slowly, under load.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use crate::namespace::{Namespace, address, host_port, limit, receiver};
use crate::producer::{Producer, ProducerStats, check};
use crate::support::scale::scaled;
use crate::support::test_env::{TestEnv, cat_lines, verify};
use crate::support::{ReceiverProcess, timing, wait};

const RECEIVERS: usize = 3;
const RATE: u64 = 10_000;
/// At this rate, a receiver that acknowledges nothing for this long has batches in flight.
const MISSED: Duration = Duration::from_millis(300);
const DEADLINE: Duration = Duration::from_secs(2);
/// Options that rebind often, and reroute batches that are unacknowledged after two seconds.
const OPTIONS: &str = "acknowledgement.deadline=2s&heartbeat.interval=500ms&rebind.bytes=4MiB\
                       &rebind.interval=2s&batch.bytes=16KiB&lane.bytes_in_flight_max=1MiB&codec=none";
/// Anonymous memory of the producer, in KiB: buffers of lanes and workers, with room to spare.
const ANONYMOUS_KIB_MAX: u64 = 64 << 10;

/// Three receivers and a producer at a steady pace.
struct Fleet {
    env: TestEnv,
    namespace: Namespace,
    receivers: Vec<ReceiverProcess>,
    producer: Producer,
}

impl Fleet {
    fn start(records_per_second: u64) -> Self {
        let env = TestEnv::new();
        let namespace = Namespace::new();
        let receivers: Vec<_> = (0..RECEIVERS)
            .map(|number| receiver(&namespace, number, &env.receiver_dir(number)))
            .collect();
        let host_ports: Vec<String> = (0..RECEIVERS).map(host_port).collect();
        let url = env.url(&host_ports, OPTIONS);
        let mut producer = Producer::start(&namespace, 1, &url, records_per_second);
        wait::until("every receiver takes part", || {
            let report = producer.report();
            host_ports.iter().all(|host_port| report.bytes(host_port) > 0)
        });
        Self { env, namespace, receivers, producer }
    }

    /// Checks the limit that 90% of `rate` is delivered over at least `seconds`. Catching up can
    /// extend the measurement, which always counts from its start.
    fn assert_keeps_up(&mut self, rate: u64, seconds: u64) -> ProducerStats {
        let before = self.producer.report().value("delivered");
        let mut totals = Vec::new();
        for elapsed in 1..=limit(Duration::from_secs(seconds)).as_secs() {
            std::thread::sleep(Duration::from_secs(1));
            let report = self.producer.report();
            let delivered = report.value("delivered") - before;
            if elapsed >= seconds && delivered * 10 >= elapsed * rate * 9 {
                println!("{delivered} of {} records delivered in {elapsed} s", elapsed * rate);
                return report;
            }
            totals.push(delivered);
        }
        timing::assert_limit(false, &format!("behind {rate} records/s; by second: {totals:?}"));
        self.producer.report()
    }

    /// Injects the fault. The victim's batches in flight must be acknowledged by the others within
    /// the deadline plus a second, and the others must then carry the load.
    fn others_take_over(&mut self, name: &str, victim: usize, fault: impl FnOnce(&Self)) {
        self.producer.report();
        fault(self);
        wait::until("batches on their way to the victim are missed", || {
            let report = self.producer.report();
            report.receivers[&host_port(victim)].gap > MISSED
        });
        let took = MISSED + self.producer.flush();
        let bound = DEADLINE + limit(Duration::from_secs(1));
        timing::assert_limit(took <= bound, &format!("{name}: fail-over took {took:?}"));
        let report = self.assert_keeps_up(RATE, 3);
        let memory = self.producer.anonymous_kib();
        assert!(memory <= ANONYMOUS_KIB_MAX, "{name}: {memory} KiB of anonymous memory");
        let failures = report.receivers.get(&host_port(victim)).map_or(0, |victim| victim.failures);
        println!(
            "{name}: fail-over {took:?} (deadline {DEADLINE:?}), \
             {failures} failures of the lost one, {memory} KiB"
        );
    }

    /// Checks that every record was delivered once.
    fn end(self) {
        let report = self.producer.finish();
        let count = report.value("logged");
        let dirs: Vec<PathBuf> =
            (0..RECEIVERS).map(|number| self.env.receiver_dir(number)).collect();
        drop(self.receivers);
        assert_eq!((report.value("dropped"), report.value("panics")), (0, 0));
        verify(&dirs);
        check(&[(1, count)], &cat_lines(&dirs));
    }
}

fn signal(receiver: &ReceiverProcess, signal: &str) {
    crate::support::process::signal(receiver.id(), signal);
}

#[test]
fn timed_black_holed_receiver_causes_no_loss() {
    let mut fleet = Fleet::start(RATE);
    let victim: Ipv4Addr = address(1);
    fleet.others_take_over("black hole", 1, |fleet| fleet.namespace.black_hole(victim));
    fleet.namespace.heal();
    let before = fleet.producer.report().bytes(&host_port(1));
    wait::until("the lost one gets its share again", || {
        fleet.producer.report().bytes(&host_port(1)) > before + (1 << 20)
    });
    fleet.end();
}

/// The peer's kernel acknowledges data but its process does not read, so the window closes.
#[test]
fn timed_frozen_receiver_does_not_block_delivery() {
    let mut fleet = Fleet::start(RATE);
    fleet.others_take_over("frozen process", 2, |fleet| signal(&fleet.receivers[2], "-STOP"));
    signal(&fleet.receivers[2], "-CONT");
    let before = fleet.producer.report().bytes(&host_port(2));
    wait::until("the frozen one gets its share again", || {
        fleet.producer.report().bytes(&host_port(2)) > before + (1 << 20)
    });
    fleet.end();
}

#[test]
fn timed_slow_receiver_does_not_limit_throughput() {
    // The limit is below a third of the load, which is kept low for parallel tests.
    let kilobytes = scaled(100, 1_000) as u32;
    let rate = scaled(RATE, 3 * RATE);
    let mut fleet = Fleet::start(rate);
    fleet.namespace.slow_down(address(0), kilobytes);
    // Wait for the batches in flight, so that the load balancer notices the slow receiver.
    fleet.producer.flush();
    let before = fleet.producer.report().bytes(&host_port(0));
    let report = fleet.assert_keeps_up(rate, 5);
    let slow = report.bytes(&host_port(0)) - before;
    let memory = fleet.producer.anonymous_kib();
    println!("slow reader, {kilobytes} kB/s: {slow} bytes by the slow one, {memory} KiB");
    assert!(memory <= ANONYMOUS_KIB_MAX, "{memory} KiB of anonymous memory");
    fleet.namespace.heal();
    fleet.end();
}
