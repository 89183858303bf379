//! Fault 9: a stopped owner keeps its slot. If it is killed, exactly one process adopts the slot.

use crate::delivered;
use crate::delivered::Delivered;
use crate::row::Row;
use crate::support::application::Application;
use crate::support::oracle::Tally;
use crate::support::site::Site;
use crate::support::{ReceiverProcess, lasting_address, wait};

/// The spool is small, because everything logged while waiting for the adoption must be delivered.
const OPTIONS: &str = "name=application&spool.full=block&ring.full=block&ring.bytes_max=2MiB\
    &spool.bytes_max=16MiB&codec=none";
const OTHERS: u32 = 8;
const RECORDS_OF_OTHERS: u64 = 20;

#[test]
fn a_stopped_owner_keeps_its_slot_and_a_dead_one_has_one_heir() {
    let row = Row::begin("9", "SIGSTOP of the owner, 8 others start", 20, 1_000);
    let (mut tally, mut deaths) = (Tally::default(), 0);
    for run in 0..row.runs() {
        let mut random = row.random(run);
        let site = Site::new();
        let dirs = [site.receiver_dir(0)];
        let address = lasting_address();
        let start_receiver = || ReceiverProcess::start_at(address, &dirs[0], &[]);
        let url = site.url_of_topic("paused", &[address], OPTIONS);
        let dies = run % 2 == 1;
        // An owner that will be killed has no receiver, so that it leaves a backlog.
        let early = (!dies).then(start_receiver);
        let mut owner = Application::start(0, &url, &site.memory_file("owner"), None);
        owner.wait_for(50 + random.below(500));
        owner.signal("STOP");
        let stopped_at = owner.accepted();
        let slot = site.slots(&site.ring_dir());
        assert_eq!(slot.len(), 1);
        let arena = slot[0].join("arena");
        let mut accepted = Vec::new();
        let sleeper = if dies {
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
                let witness = site.memory_file(&format!("other-{other}"));
                Application::start(other, &url, &witness, records)
            })
            .collect();
        if dies {
            wait::until("an heir has delivered everything", || !slot[0].exists());
            others.iter().for_each(Application::ask_to_stop);
        }
        let others: Vec<_> = others.into_iter().map(Application::finish_and_count).collect();
        let heirs = others.iter().filter(|(_, adopted)| *adopted > 0).count();
        assert_eq!(heirs, usize::from(dies), "heirs, run {run}");
        accepted.extend(others.into_iter().map(|(accepted, _)| accepted));
        if let Some(mut owner) = sleeper {
            assert!(arena.exists(), "the slot of a stopped process was taken");
            assert_eq!(owner.accepted(), stopped_at);
            owner.signal("CONT");
            owner.wait_for(stopped_at + 100);
            accepted.push(owner.stop());
        }
        site.drain(&url);
        let verdict = Delivered::read(&dirs, "paused").judge(&accepted, 0);
        verdict.assert_clean(&format!("run {run}"));
        delivered::assert_accounted(&dirs);
        assert_eq!(delivered::repeats(&dirs), 0, "a record was delivered by two");
        tally += verdict;
        row.complete(1);
    }
    let figures = format!("{deaths} of them killed in their sleep, one heir each");
    row.finish(&figures, &tally);
}
