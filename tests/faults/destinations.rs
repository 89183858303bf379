//! Several destinations: of two clients with one name, and of one client.

use std::time::Duration;

use logdrive::Client;
use logdrive::internals::sys::faults::Point;

use crate::delivered::Delivered;
use crate::file_output;
use crate::row::Row;
use crate::support::application::Application;
use crate::support::oracle::Tally;
use crate::support::site::Site;
use crate::support::{ReceiverProcess, lasting_address, wait};

/// Disabling compression limits how much is logged between two polls.
const OPTIONS: &str = "name=shop&spool.full=block&ring.full=block&ring.bytes_max=1MiB\
    &spool.bytes_max=16MiB&codec=none";
const TOPICS: [&str; 2] = ["audit", "access"];

#[test]
fn two_destinations_of_one_name() {
    let row = Row::begin("31", "two destinations of one name", 5, 500);
    let mut tally = Tally::default();
    for run in 0..row.runs() as u32 {
        let (site, mut random) = (Site::new(), row.random(u64::from(run)));
        let addresses = TOPICS.map(|_| lasting_address());
        let url = |place: usize| site.url_of_topic(TOPICS[place], &[addresses[place]], OPTIONS);
        let start = |place: usize| {
            ReceiverProcess::start_at(addresses[place], &site.receiver_dir(place), &[])
        };
        let mut receivers = [0, 1].map(|place| (random.below(2) == 0).then(|| start(place)));
        let mut applications = [0, 1].map(|place| {
            let witness = site.memory_file(TOPICS[place]);
            Application::start(2 * run + place as u32, &url(place), &witness, None)
        });
        applications.iter_mut().for_each(|one| one.wait_for(1 + random.below(300)));
        let accepted = applications.map(Application::kill);
        // Both receivers listen before recovery starts, so that misdirected records would show.
        for (place, receiver) in receivers.iter_mut().enumerate() {
            receiver.get_or_insert_with(|| start(place));
        }
        let first = random.below(2) as usize;
        for place in [first, 1 - first] {
            site.drain(&url(place));
        }
        for place in [0, 1] {
            let dirs = [site.receiver_dir(place)];
            let strangers = Delivered::read(&dirs, TOPICS[1 - place]).judge(&[], 0);
            assert_eq!(strangers.delivered, 0, "run {run}: {} has them", TOPICS[place]);
            tally += Delivered::read(&dirs, TOPICS[place]).judge(&accepted[place..=place], 0);
        }
        let left = site.slots_left(&site.spool_dir());
        assert!(left.is_empty(), "left behind: {left:?}");
        row.complete(1);
    }
    row.finish("each at its own", &tally);
}

/// Opens a client and waits until it has recovered the orphans of destination `name`.
fn recover(url: &str, name: Option<&str>) -> Client {
    let heir = Client::open(url).unwrap();
    wait::until("the orphans are delivered", || {
        let sender = name.map_or(heir.stats(), |it| heir.destination_stats(it).unwrap()).sender;
        sender.adoption_done && sender.adopted_slots == 0 && sender.stored == 0
    });
    heir
}

/// A file and a receiver take turns as the main destination. The file is checked without
/// deduplication, before the receiver starts.
#[test]
fn two_destinations_with_one_down() {
    const POINTS: [Point; 3] = [Point::GroupCommitted, Point::RingsReleased, Point::GroupPublished];
    let row = Row::begin("38", "two destinations with one down, killed", 6, 1_000);
    let mut tally = Tally::default();
    for run in 0..row.runs() {
        let (site, mut random, address) = (Site::new(), row.random(run), lasting_address());
        let (dir, is_file_main) = (site.memory_file("logs"), run % 2 == 0);
        let mut urls =
            [format!("file://{}/app.log", dir.display()), format!("receivers://{address}/t")];
        urls.rotate_left(usize::from(!is_file_main));
        let alone = format!(
            "{}?name=shop&ring.dir={}&ring.bytes_max=1MiB&ring.full=block&codec=none&linger=1ms\
             &warnings=false",
            urls[0],
            site.ring_dir().display()
        );
        let url = format!("{alone}&destination.second={}", urls[1]);
        let witness = site.memory_file("witness");
        // Both together stay below the quota, at which the oldest records would be dropped.
        let mut first = Application::start(0, &url, &witness, Some(100));
        first.wait_for(1 + random.below(400));
        let mut accepted = vec![first.kill()];
        let point = POINTS[random.below(3) as usize].name();
        let crash = format!("{point}:{}", 1 + random.below(3));
        let environment = [("LOGDRIVE_CRASH_AT", crash.as_str())];
        let mut second = Application::start_with(1, &url, &witness, Some(100), &environment);
        assert_eq!(second.ended_by_signal(), Some(9), "{crash}");
        accepted.push(second.kill());
        if is_file_main && random.below(2) == 0 {
            // A run without the second destination must leave its records alone.
            site.drain(&alone);
        }
        let heir = recover(&url, (!is_file_main).then_some("second"));
        tally += file_output::judge(&dir, &accepted);
        let _unreachable = heir.close(Duration::ZERO);
        let _receiver = ReceiverProcess::start_at(address, &site.receiver_dir(0), &[]);
        recover(&url, is_file_main.then_some("second")).close(wait::PATIENCE).unwrap();
        tally += Delivered::read(&[site.receiver_dir(0)], "t").judge(&accepted, 0);
        assert_eq!(site.files_left(), [""; 0].map(std::path::PathBuf::from));
        row.complete(1);
    }
    row.finish("each record at both", &tally);
}
