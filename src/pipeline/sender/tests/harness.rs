//! The test harness: a real sender and spool on the simulated network, whose process can be
//! restarted.

use super::*;
use crate::pipeline::shared::adoption_state::Phase;

pub(super) struct Harness {
    pub(super) sender: Sender,
    pub(super) writer: spool::Writer,
    pub(super) network: SharedNetwork,
    pub(super) next_record: u64,
    next_batch: u64,
    compressor: Compressor,
    _poller: Poller,
    dir: tempfile::TempDir,
}

impl Harness {
    pub(super) fn new(seed: u64, scheme: &'static str, receivers: usize, options: &str) -> Self {
        let hosts: Vec<String> = (1..=receivers).map(|port| format!("127.0.0.1:{port}")).collect();
        let url = format!("{scheme}://{}/{TOPIC}?name=test{options}", hosts.join(","));
        let mut settings = Config::from_url(&url).unwrap().settings().unwrap();
        // Virtual time does not wait for encoder threads.
        settings.batch.workers = 0;
        let settings = Arc::new(settings);
        let network = SharedNetwork(Arc::new(std::sync::Mutex::new(Network {
            now: Moment(1),
            rng: Rng(seed),
            scheme,
            partitions: 1,
            link: None,
            link_busy_until: Moment(0),
            wake_at: Moment(u64::MAX),
            next_fault_at: Moment(2),
            connections: Vec::new(),
            live: Vec::new(),
            receivers: (0..receivers).map(|_| Receiver::new()).collect(),
            balancer: None,
            next_producer: 0,
            script: Default::default(),
        })));
        let harness = Self::start(tempfile::tempdir().unwrap(), settings, network);
        harness.sender.mailbox.adoption.advance_to(Phase::Done);
        harness
    }

    /// Creates a sender with one server that never fails. The link has a round-trip time of
    /// `rtt_ms` and carries `rate` bytes per second.
    pub(super) fn healthy(scheme: &'static str, rtt_ms: u64, rate: u64, options: &str) -> Self {
        let harness = Self::new(0, scheme, 1, options);
        harness.network.lock().link = Some((Duration::from_millis(rtt_ms), rate));
        harness.network.lock().next_fault_at = Moment(u64::MAX);
        harness
    }

    fn start(dir: tempfile::TempDir, settings: Arc<Settings>, network: SharedNetwork) -> Self {
        let slot = SlotDirs::new(Some(dir.path()), None, "test").create().unwrap();
        let options = spool_options(&settings);
        let (writer, reader) = spool::create(slot.spool_dir(), slot.instance(), &options).unwrap();
        let (poller, counters) = (Poller::new().unwrap(), Arc::<Counters>::default());
        let compressor = Compressor::new(settings.batch.codec, None).unwrap();
        let seed = network.lock().rng.below(u64::MAX);
        let mut sender = Sender::new(Parts {
            mailbox: Arc::new(Mailbox::new(slot.instance(), None)),
            own: SpoolHandle { reader, writer: None, slot },
            arena: None,
            topic_metadata: Arc::new(TopicMetadata::new(false)),
            credentials: CredentialReloader::start(&settings, poller.waker()).unwrap(),
            settings,
            seed,
            runtime: Box::new(network.clone()),
            waker: poller.waker(),
            flush_tracker: Arc::default(),
            notifier: Notifier::new(None, counters.clone()),
            counters,
            rejection_mode: RejectionMode::Split,
            in_flight_bytes_total: options.bytes_max / 4,
        });
        sender.cx.pool.start(network.now());
        Self {
            dir,
            _poller: poller,
            network,
            sender,
            writer,
            compressor,
            next_record: 0,
            next_batch: 0,
        }
    }

    /// Kills the process and starts the next one, which has not looked for spools yet.
    pub(super) fn restart(self) -> Self {
        let settings = self.sender.cx.settings.clone();
        drop((self.sender, self.writer));
        Self::start(self.dir, settings, self.network)
    }

    pub(super) fn adopt(&mut self) {
        let slot_dirs = SlotDirs::new(Some(self.dir.path()), None, "test");
        for slot in slot_dirs.adopt_orphans() {
            let found =
                spool::recover(slot.spool_dir(), &spool_options(&self.sender.cx.settings)).unwrap();
            self.sender.mailbox.adoption.give(SpoolHandle {
                reader: found.reader,
                writer: Some(found.writer),
                slot,
            });
        }
        self.sender.mailbox.adoption.advance_to(Phase::Done);
    }

    /// Commits one batch. If the spool is full, the sender must make room at once. For
    /// `MIXED_KEYS`, the key of each record is its first word.
    pub(super) fn commit(
        &mut self,
        topic: &str,
        partition: i32,
        lines: impl IntoIterator<Item = String>,
    ) {
        let now_ms = self.network.wall_ms();
        self.commit_dated(topic, partition, lines.into_iter().map(|line| (now_ms, line)));
    }

    /// Like `commit`, with a timestamp for each line.
    pub(super) fn commit_dated(
        &mut self,
        topic: &str,
        partition: i32,
        lines: impl IntoIterator<Item = (i64, String)>,
    ) {
        let mut builder = Builder::default();
        for (timestamp_ms, line) in lines {
            let (value, headers) = (Some(line.as_bytes()), std::iter::empty());
            let word = line.split(' ').next().map(str::as_bytes);
            let key = word.filter(|_| partition == spool::MIXED_KEYS);
            builder.push(&Record { timestamp_ms, key, value, headers });
        }
        let (first_record, record_count) = (self.next_record, builder.record_count());
        let instance = InstanceId([7; 16]);
        let identity =
            BatchIdentity { instance, batch: self.next_batch, first_record, record_count };
        let mut body = Vec::new();
        let sealed = builder.seal(&identity, &mut self.compressor, &mut body).unwrap();
        let batch = spool::Batch {
            topic,
            partition,
            severity_max: 0,
            batch_number: self.next_batch,
            first_record,
            record_count,
            max_timestamp: sealed.max_timestamp,
            header: &sealed.header,
            body: &body,
            body_crc: sealed.body_crc,
        };
        let group = spool::Group { first_record, positions: &[], batches: &[batch] };
        let is_committed = (0..100).any(|_| {
            self.writer.commit(&group).is_ok() || {
                self.sender.cx.backlog.refresh(self.network.now());
                self.sender.mailbox.request_eviction();
                self.sender.maintenance.evict(&mut self.sender.cx, &mut self.sender.router);
                false
            }
        });
        assert!(is_committed, "old records make room for new ones");
        self.writer.publish();
        self.next_record += u64::from(record_count);
        self.next_batch += 1;
    }

    /// Returns the highest batch number in this process's spool up to which every batch has a final
    /// outcome.
    pub(super) fn resolved_through(&mut self) -> Option<u64> {
        self.sender.cx.backlog.own().reader.batch_watermarks().resolved
    }

    pub(super) fn advance(&mut self, time: Duration) {
        let until = self.network.now().after(time);
        self.network.lock().wake_at = until;
        while self.network.now() < until {
            self.sender.step().unwrap();
        }
    }

    /// Runs until the spools are empty, and returns how long that took.
    pub(super) fn drain(&mut self) -> Duration {
        let start = self.network.now();
        loop {
            let elapsed = self.network.now().since(start);
            assert!(
                elapsed < RECOVERY_TIME_MAX,
                "not drained: {:?}",
                self.sender.counters.sender()
            );
            self.advance(Duration::from_millis(2) + elapsed / 20);
            if self.sender.counters.sender().stored == 0 {
                return self.network.now().since(start);
            }
        }
    }

    pub(super) fn received(&self) -> Vec<String> {
        self.network.lock().receivers[0].lines.clone()
    }
}

fn spool_options(settings: &Settings) -> spool::Options {
    spool::Options {
        segment_bytes: settings.spool.bytes_max.map_or(256 << 10, |quota| quota / 8),
        bytes_max: settings.spool.bytes_max.unwrap_or(64 << 20),
        store: (settings.spool.store == crate::config::SpoolStore::File)
            .then_some(spool::StoreKind::File),
        ..spool::Options::default()
    }
}
