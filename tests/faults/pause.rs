//! Fault 9: a stopped owner keeps its slot. If it is killed, exactly one process adopts the slot.

use crate::delivered;
use crate::delivered::Delivered;
use crate::row::Row;
use crate::support::application::Application;
use crate::support::oracle::OutcomeCounts;
use crate::support::test_env::TestEnv;
use crate::support::{ReceiverProcess, reserved_address, wait};

/// The spool is small, because everything logged while waiting for the adoption must be delivered.
const OPTIONS: &str = "name=application&spool.full=block&ring.full=block&ring.bytes_max=2MiB\
    &spool.bytes_max=16MiB&codec=none";
const OTHERS: u32 = 8;
const RECORDS_OF_OTHERS: u64 = 20;

#[test]
fn stopped_owner_keeps_its_slot_and_an_orphan_is_adopted_once() {
    let row = Row::begin_cases("9", "SIGSTOP of the owner, 8 others start", 20, 1_000, 2);
    let (mut counts, mut deaths) = (OutcomeCounts::default(), 0);
    for run in 0..row.runs() {
        let mut random = row.random(run);
        let env = TestEnv::new();
        let dirs = [env.receiver_dir(0)];
        let address = reserved_address();
        let start_receiver = || ReceiverProcess::start_at(address, &dirs[0], &[]);
        let url = env.url_of_topic("paused", &[address], OPTIONS);
        let dies = run % 2 == 1;
        // An owner that will be killed has no receiver, so that it leaves a backlog.
        let early = (!dies).then(start_receiver);
        let mut owner = Application::start(0, &url, &env.memory_file("owner"), None);
        owner.wait_for(50 + random.below(500));
        owner.signal("STOP");
        let stopped_at = owner.accepted();
        let slot = env.slots(&env.ring_dir());
        assert_eq!(slot.len(), 1);
        let arena = slot[0].join("arena");
        let mut accepted = Vec::new();
        let stopped_owner = if dies {
            deaths += 1;
            accepted.push(owner.kill());
            None
        } else {
            Some(owner)
        };
        let _receiver = early.unwrap_or_else(start_receiver);
        // If the owner died, the others run until its slot is gone, so that one process adopts all
        // of it.
        let records = (!dies).then_some(RECORDS_OF_OTHERS);
        let others: Vec<_> = (1..=OTHERS)
            .map(|other| {
                let counters = env.memory_file(&format!("other-{other}"));
                Application::start(other, &url, &counters, records)
            })
            .collect();
        if dies {
            wait::until("an adopter has delivered everything", || !slot[0].exists());
            others.iter().for_each(Application::ask_to_stop);
        }
        let others: Vec<_> = others.into_iter().map(Application::finish_and_count).collect();
        let adopters = others.iter().filter(|(_, adopted)| *adopted > 0).count();
        assert_eq!(adopters, usize::from(dies), "adopters, run {run}");
        accepted.extend(others.into_iter().map(|(accepted, _)| accepted));
        if let Some(mut owner) = stopped_owner {
            assert!(arena.exists(), "the slot of a stopped process was taken");
            assert_eq!(owner.accepted(), stopped_at);
            owner.signal("CONT");
            owner.wait_for(stopped_at + 100);
            accepted.push(owner.stop());
        }
        env.drain(&url);
        let verdict = Delivered::read(&dirs, "paused").check(&accepted, 0);
        verdict.assert_clean(&format!("run {run}"));
        delivered::assert_accounted(&dirs);
        assert_eq!(delivered::duplicates(&dirs), 0, "a record was delivered by two");
        counts += verdict;
        row.complete(1);
    }
    let summary = format!("{deaths} of them killed while stopped, one adopter each");
    row.finish(&summary, &counts);
}
