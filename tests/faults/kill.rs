//! Faults 1 and 14: `kill -9` of the application at random moments, with the receiver up, down or
//! just killed. A second kill often comes before recovery from the first.

use std::path::PathBuf;

use crate::arena::ArenaFile;
use crate::delivered;
use crate::delivered::Delivered;
use crate::row::Row;
use crate::support::application::Application;
use crate::support::oracle::{Accepted, OutcomeCounts};
use crate::support::random::Random;
use crate::support::test_env::TestEnv;
use crate::support::{ReceiverProcess, reserved_address, timing};

/// The number of kills before the directories are replaced, which bounds their size.
const KILLS_PER_ENV: u64 = 25;

/// These options block instead of dropping, so a kill may interrupt a blocked call.
const OPTIONS: [&str; 4] = [
    "spool.full=block&ring.full=block&ring.bytes_max=16MiB",
    "spool.full=block&ring.full=block&ring.bytes_max=16MiB&spool.dir=SPOOL&workers=2&codec=zstd",
    "spool.full=block&ring.full=block&ring.bytes_max=16MiB&codec=none&linger=0",
    "spool.full=block&ring.full=block&ring.bytes_max=16MiB&spool.order=fresh_first",
];

/// The state of one group of kills.
struct Fixture {
    env: TestEnv,
    options: &'static str,
    address: std::net::SocketAddr,
    receiver: Option<ReceiverProcess>,
    dirs: [PathBuf; 1],
    /// Runs that have not been checked yet.
    open: Vec<Accepted>,
    counts: OutcomeCounts,
    torn: u64,
}

impl Fixture {
    fn new(options: &'static str) -> Self {
        let env = TestEnv::new();
        let dirs = [env.receiver_dir(0)];
        Self {
            address: reserved_address(),
            env,
            options,
            receiver: None,
            dirs,
            open: Vec::new(),
            counts: OutcomeCounts::default(),
            torn: 0,
        }
    }

    fn url(&self, topic: &str) -> String {
        let spool = self.env.spool_dir();
        let options = self.options.replace("SPOOL", &spool.to_string_lossy());
        self.env.url_of_topic(topic, &[self.address], &format!("name=application&{options}"))
    }

    /// Starts an application, kills it, and checks its arena for a torn record.
    fn kill_once(&mut self, run: u32, random: &mut Random) {
        match random.below(4) {
            0 => self.receiver.take().into_iter().for_each(ReceiverProcess::kill),
            1 | 2 => self.receive(),
            _as_it_is => {}
        }
        let counters = self.env.memory_file("counters");
        let mut application = Application::start(run, &self.url(&topic(run)), &counters, None);
        // Spin, because the write that the kill should interrupt takes microseconds.
        let kill_at = 1 + random.below(1_500);
        while application.accepted() < kill_at && application.is_running() {
            std::hint::spin_loop();
        }
        let accepted = application.kill();
        let arenas = ArenaFile::below(&self.env.ring_dir());
        let is_torn = arenas.iter().any(|arena| arena.torn(run, &accepted.by_thread) > 0);
        self.torn += u64::from(is_torn);
        self.open.push(accepted);
    }

    fn receive(&mut self) {
        let start = || ReceiverProcess::start_at(self.address, &self.dirs[0], &[]);
        self.receiver.get_or_insert_with(start);
    }

    /// Drains all spools, and checks each run separately.
    fn drain_all(&mut self) {
        self.receive();
        let stats = self.env.drain(&self.url("drain"));
        assert_eq!((stats.panics, stats.spool_errors), (0, 0), "{stats:?}");
        for accepted in self.open.drain(..) {
            let found = Delivered::read(&self.dirs, &topic(accepted.run));
            assert_eq!(found.reported_lost(), 0, "nothing is ever dropped here");
            let counts = found.check(std::slice::from_ref(&accepted), 0);
            // List the remaining files, to distinguish undelivered records from lost ones.
            let remaining = self.env.remaining_slots(&self.env.spool_dir());
            counts.assert_clean(&format!("run {}, left {remaining:?}, {stats:?}", accepted.run));
            self.counts += counts;
        }
        let remaining = self.env.remaining_slots(&self.env.spool_dir());
        assert!(remaining.is_empty(), "left behind: {remaining:?}, {stats:?}");
    }
}

fn topic(run: u32) -> String {
    format!("run-{run}")
}

#[test]
fn timed_kill_9_of_the_application() {
    let row = Row::begin_cases("1+14", "kill -9 of the application", 300, 10_000, OPTIONS.len());
    let (mut counts, mut torn, mut settled) = (OutcomeCounts::default(), 0, 0);
    let mut kills = 0u32;
    // Smaller groups let a low count use all options.
    let group_kills = KILLS_PER_ENV.min(row.runs() / OPTIONS.len() as u64);
    for group in 0..row.runs().div_ceil(group_kills) {
        let mut random = row.random(group);
        let options = OPTIONS[group as usize % OPTIONS.len()];
        let mut fixture = Fixture::new(options);
        let last = row.runs().min((group + 1) * group_kills) as u32;
        while kills < last {
            fixture.kill_once(kills, &mut random);
            kills += 1;
            if kills == last || random.below(2) == 0 {
                fixture.drain_all();
                settled += 1;
            }
            row.complete(1);
        }
        delivered::assert_accounted(&fixture.dirs);
        counts += fixture.counts;
        torn += fixture.torn;
    }
    let percent = 100 * torn / u64::from(kills);
    let summary = format!("{percent} % with a torn record, {settled} restarts to the end");
    row.finish(&summary, &counts);
    timing::assert_limit(kills < 100 || percent >= 30, &summary);
}
