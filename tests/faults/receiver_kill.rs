//! Fault 20: `kill -9` of receivers under load. One of three is killed at a random moment and
//! restarted at its address.

use crate::delivered;
use crate::delivered::Delivered;
use crate::row::Row;
use crate::support::application::Application;
use crate::support::oracle::OutcomeCounts;
use crate::support::test_env::TestEnv;
use crate::support::{ReceiverProcess, reserved_address};

const OPTIONS: &str = "name=application&spool.full=block&ring.full=block&ring.bytes_max=4MiB";
const RECEIVERS: usize = 3;
const KILLS_PER_ENV: u64 = 10;

#[test]
fn kill_9_of_receivers_under_load() {
    let row = Row::begin("20", "kill -9 of a receiver under load", 30, 1_000);
    let (mut counts, mut duplicates, mut kills) = (OutcomeCounts::default(), 0, 0);
    for group in 0..row.runs().div_ceil(KILLS_PER_ENV) {
        let mut random = row.random(group);
        let env = TestEnv::new();
        let dirs: Vec<_> = (0..RECEIVERS).map(|number| env.receiver_dir(number)).collect();
        let addresses: Vec<_> = dirs.iter().map(|_| reserved_address()).collect();
        let start =
            |number: usize| ReceiverProcess::start_at(addresses[number], &dirs[number], &[]);
        let mut receivers: Vec<_> = (0..RECEIVERS).map(|number| Some(start(number))).collect();
        let url = env.url_of_topic("load", &addresses, OPTIONS);
        let mut application = Application::start(1, &url, &env.memory_file("counters"), None);
        let mut logged = 0;
        let last = row.runs().min((group + 1) * KILLS_PER_ENV);
        while kills < last {
            logged += 1 + random.below(1_000);
            application.wait_for(logged);
            let victim = random.below(RECEIVERS as u64) as usize;
            receivers[victim].take().into_iter().for_each(ReceiverProcess::kill);
            kills += 1;
            // In half of the cases it stays down for a while.
            if random.below(2) == 0 {
                logged += random.below(500);
                application.wait_for(logged);
            }
            receivers[victim] = Some(start(victim));
            row.complete(1);
        }
        let accepted = application.stop();
        drop(receivers);
        let verdict = Delivered::read(&dirs, "load").check(&[accepted], 0);
        verdict.assert_clean(&format!("group {group}"));
        delivered::assert_accounted(&dirs);
        duplicates += delivered::duplicates(&dirs);
        counts += verdict;
        env.assert_no_slots(&env.ring_dir());
    }
    row.finish(&format!("{duplicates} sent again and recognised"), &counts);
}
