//! Several destinations: of two clients with one name, and of one client.

use std::time::Duration;

use logdrive::Client;
use logdrive::internals::testing::sys::faults::Point;

use crate::delivered::Delivered;
use crate::file_output;
use crate::row::Row;
use crate::support::application::Application;
use crate::support::oracle::OutcomeCounts;
use crate::support::test_env::TestEnv;
use crate::support::{ReceiverProcess, reserved_address, wait};

/// Disabling compression limits how much is logged between two polls.
const OPTIONS: &str = "name=shop&spool.full=block&ring.full=block&ring.bytes_max=1MiB\
    &spool.bytes_max=16MiB&codec=none";
const TOPICS: [&str; 2] = ["audit", "access"];

#[test]
fn clients_with_one_name_deliver_only_to_their_own_destination() {
    let row = Row::begin("31", "two destinations of one name", 5, 500);
    let mut counts = OutcomeCounts::default();
    for run in 0..row.runs() as u32 {
        let (env, mut random) = (TestEnv::new(), row.random(u64::from(run)));
        let addresses = TOPICS.map(|_| reserved_address());
        let url = |index: usize| env.url_of_topic(TOPICS[index], &[addresses[index]], OPTIONS);
        let start = |index: usize| {
            ReceiverProcess::start_at(addresses[index], &env.receiver_dir(index), &[])
        };
        let mut receivers = [0, 1].map(|index| (random.below(2) == 0).then(|| start(index)));
        let mut applications = [0, 1].map(|index| {
            let counters = env.memory_file(TOPICS[index]);
            Application::start(2 * run + index as u32, &url(index), &counters, None)
        });
        applications.iter_mut().for_each(|one| one.wait_for(1 + random.below(300)));
        let accepted = applications.map(Application::kill);
        // Both receivers listen before recovery starts, so that misdirected records would show.
        for (index, receiver) in receivers.iter_mut().enumerate() {
            receiver.get_or_insert_with(|| start(index));
        }
        let first = random.below(2) as usize;
        for index in [first, 1 - first] {
            env.drain(&url(index));
        }
        for index in [0, 1] {
            let dirs = [env.receiver_dir(index)];
            let misdirected = Delivered::read(&dirs, TOPICS[1 - index]).check(&[], 0);
            assert_eq!(misdirected.delivered, 0, "run {run}: {} has them", TOPICS[index]);
            counts += Delivered::read(&dirs, TOPICS[index]).check(&accepted[index..=index], 0);
        }
        let remaining = env.remaining_slots(&env.spool_dir());
        assert!(remaining.is_empty(), "left behind: {remaining:?}");
        row.complete(1);
    }
    row.finish("each at its own", &counts);
}

/// Opens a client and waits until it has recovered the orphans of destination `name`.
fn recover(url: &str, name: Option<&str>) -> Client {
    let adopter = Client::open(url).unwrap();
    wait::until("the orphans are delivered", || {
        let sender =
            name.map_or(adopter.stats(), |it| adopter.destination_stats(it).unwrap()).sender;
        sender.adoption_done && sender.adopted_slots == 0 && sender.stored == 0
    });
    adopter
}

/// A file and a receiver take turns as the main destination. The file is checked without
/// deduplication, before the receiver starts.
#[test]
fn both_destinations_get_every_record_after_an_outage_and_kills() {
    const POINTS: [Point; 3] = [Point::GroupCommitted, Point::RingsReleased, Point::GroupPublished];
    let row = Row::begin_cases("38", "two destinations with one down, killed", 6, 1_000, 2);
    let mut counts = OutcomeCounts::default();
    for run in 0..row.runs() {
        let (env, mut random, address) = (TestEnv::new(), row.random(run), reserved_address());
        let (dir, is_file_main) = (env.memory_file("logs"), run % 2 == 0);
        let mut urls =
            [format!("file://{}/app.log", dir.display()), format!("receivers://{address}/t")];
        urls.rotate_left(usize::from(!is_file_main));
        let alone = format!(
            "{}?name=shop&ring.dir={}&ring.bytes_max=1MiB&ring.full=block&codec=none&linger=1ms\
             &warnings=false",
            urls[0],
            env.ring_dir().display()
        );
        let url = format!("{alone}&destination.second={}", urls[1]);
        let counters = env.memory_file("counters");
        // Both together stay below the quota, at which the oldest records would be dropped.
        let mut first = Application::start(0, &url, &counters, Some(100));
        first.wait_for(1 + random.below(400));
        let mut accepted = vec![first.kill()];
        let point = POINTS[random.below(3) as usize].name();
        let crash = format!("{point}:{}", 1 + random.below(3));
        let environment = [("LOGDRIVE_CRASH_AT", crash.as_str())];
        let mut second = Application::start_with(1, &url, &counters, Some(100), &environment);
        assert_eq!(second.ended_by_signal(), Some(9), "{crash}");
        accepted.push(second.kill());
        if is_file_main && random.below(2) == 0 {
            // A run without the second destination must leave its records alone.
            env.drain(&alone);
        }
        let adopter = recover(&url, (!is_file_main).then_some("second"));
        counts += file_output::check(&dir, &accepted);
        let _unreachable = adopter.close(Duration::ZERO);
        let _receiver = ReceiverProcess::start_at(address, &env.receiver_dir(0), &[]);
        recover(&url, is_file_main.then_some("second")).close(wait::TIMEOUT).unwrap();
        counts += Delivered::read(&[env.receiver_dir(0)], "t").check(&accepted, 0);
        assert_eq!(env.remaining_files(), [""; 0].map(std::path::PathBuf::from));
        row.complete(1);
    }
    row.finish("each record at both", &counts);
}
