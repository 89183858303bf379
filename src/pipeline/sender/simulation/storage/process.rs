//! One run of the application: a real pipeline whose threads are stepped in turn.

use std::path::Path;
use std::sync::Arc;

use crate::config::{Config, Settings};
use crate::pipeline::sender::simulation::broker::HOST;
use crate::pipeline::sender::simulation::client::SimulatedRuntime;
use crate::pipeline::sender::simulation::cluster::topic_name;
use crate::pipeline::sender::simulation::network::Network;
use crate::pipeline::shared::context::DestinationContext;
use crate::pipeline::{Pipeline, Stepped};
use crate::primitives::clock::Clock;
use crate::primitives::ids::StreamId;
use crate::record::{Record, Severity};
use crate::ring::RingWriter;
use crate::sys::sync::mutex::Mutex;

pub(super) const SEGMENT_BYTES: u64 = 64 << 10;
pub(super) const QUOTA_BYTES: u64 = 8 * SEGMENT_BYTES;
/// The port of each network's first bootstrap address.
const PORT: u16 = 1_000;
/// The most steps of orphan recovery in one tick.
const ADOPTION_STEPS: usize = 8;

/// The threads of one destination.
struct Branch {
    threads: Stepped,
    network: Arc<Mutex<Network>>,
    /// When the sender's current wait ends at the latest; `None` for not waiting at all.
    deadline: Arc<Mutex<Option<u64>>>,
    flush: Option<u64>,
}

/// Dropping it simulates a kill.
pub(super) struct Process {
    ring_writer: RingWriter,
    branches: Vec<Branch>,
    /// All records have one timestamp, so that the sizes of batches do not depend on real time.
    ticks: u64,
}

impl Process {
    pub(super) fn start(settings: Arc<Settings>, networks: &[Arc<Mutex<Network>>]) -> Self {
        let clock = Clock::start();
        let (arena, stepped) = Pipeline::stepped(settings, clock);
        for topic in 0..2 {
            arena.add_stream(&topic_name(topic));
        }
        let branches = stepped.into_iter().zip(networks).map(|(it, to)| Branch::new(it, to));
        let branches = branches.collect();
        Self { ring_writer: RingWriter::obtain(arena).unwrap(), branches, ticks: clock.ticks() }
    }

    /// Logs a record of `bytes` that starts with `id`. Returns whether it was accepted.
    pub(super) fn log(&mut self, topic: u16, severity: Severity, id: u64, bytes: usize) -> bool {
        let mut body = format!("{id} ").into_bytes();
        body.resize(bytes, b'.');
        self.push(topic, severity, None, &body)
    }

    pub(super) fn log_keyed(&mut self, key: Option<u8>, id: u64) {
        let key = key.as_ref().map(std::slice::from_ref);
        assert!(self.push(0, Severity::Info, key, format!("{id} ").as_bytes()));
    }

    fn push(&mut self, topic: u16, severity: Severity, key: Option<&[u8]>, body: &[u8]) -> bool {
        let record = Record {
            severity,
            stream: StreamId(topic),
            ticks: self.ticks,
            key,
            attributes: &[],
            body,
        };
        let outcome = self.ring_writer.push(&record);
        outcome.map_err(|reason| self.ring_writer.count_refused(reason)).is_ok()
    }

    /// Runs every thread until the time `until_ms`.
    pub(super) fn step(&mut self, until_ms: u64) {
        for branch in &mut self.branches {
            branch.step(until_ms);
        }
    }

    /// Commits the logged records to the spools, and sends nothing.
    pub(super) fn commit(&mut self) {
        for branch in &mut self.branches {
            branch.threads.step_batcher();
        }
    }

    /// Returns whether every destination has recovered all orphans and then completed a flush.
    pub(super) fn is_flushed(&self) -> bool {
        self.branches.iter().all(|branch| {
            branch.flush.is_some_and(|it| branch.shared().flush_tracker.is_complete(it))
        })
    }

    /// Returns how many records the statistics of each destination count as dropped.
    pub(super) fn kill(mut self) -> Vec<u64> {
        let dropped = self.branches.iter_mut().map(|branch| {
            // The sender publishes its statistics before it waits, and reads responses afterwards.
            branch.step_sender(None);
            let stats = branch.shared().counters.sender();
            stats.dropped.iter().map(|(_, count)| count).sum::<u64>() + stats.adopted_dropped
        });
        dropped.collect()
    }
}

impl Branch {
    fn new(mut threads: Stepped, network: &Arc<Mutex<Network>>) -> Self {
        let deadline = Arc::<Mutex<Option<u64>>>::default();
        let runtime = SimulatedRuntime::new(network.clone(), deadline.clone());
        let cx = &mut threads.sender.cx;
        cx.pool.set_runtime(Box::new(runtime));
        let created_ms = cx.pool.wall_ms();
        cx.backlog.own().reader.send_log().set_created_ms(created_ms);
        cx.pool.start(cx.pool.now());
        Self { threads, network: network.clone(), deadline, flush: None }
    }

    fn shared(&self) -> &DestinationContext {
        &self.threads.shared
    }

    fn step(&mut self, until_ms: u64) {
        for _ in 0..ADOPTION_STEPS {
            if !self.threads.step_batcher() {
                break;
            }
        }
        self.step_sender(Some(until_ms));
        while self.network.lock().now < until_ms {
            self.step_sender(Some(until_ms));
        }
        let stats = self.shared().counters.sender().clone();
        let is_recovered = stats.adoption_done && stats.adopted_slots == 0 && stats.stored == 0;
        if is_recovered && self.flush.is_none() {
            self.flush = Some(self.shared().flush_tracker.request());
        }
    }

    fn step_sender(&mut self, deadline: Option<u64>) {
        *self.deadline.lock() = deadline;
        self.threads.sender.step().unwrap();
    }
}

pub(super) fn settings(
    dir: &Path,
    scheme: &str,
    policy: &str,
    destinations: usize,
) -> Arc<Settings> {
    let address = format!("{scheme}://{HOST}:{PORT}/{}", topic_name(0));
    let mut url = format!("{address}?name=app&warnings=false&control=off&ring.bytes_max=1MiB");
    url += &format!("&adoption.former_hosts={HOST}:{PORT}");
    if destinations > 1 {
        url += &format!("&destination.second={address}");
    }
    for prefix in ["", "destination.second."].into_iter().take(destinations) {
        url += &format!("&{prefix}spool.full={policy}&{prefix}codec=none&{prefix}linger=0ms");
        url += &format!("&{prefix}batch.bytes=4KiB&{prefix}adoption.slots_max=4");
    }
    let mut settings = Config::from_url(&url).unwrap().settings().unwrap();
    let shrink = |settings: &mut Settings| {
        settings.ring.dir = Some(dir.to_owned());
        settings.spool.segment_bytes = SEGMENT_BYTES;
        settings.spool.bytes_max = Some(QUOTA_BYTES);
    };
    shrink(&mut settings);
    for destination in &mut settings.destinations {
        shrink(Arc::make_mut(destination));
    }
    Arc::new(settings)
}
