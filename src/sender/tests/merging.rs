//! Merged batches arrive exactly once and in order, through failures, rejections and kills.

use super::*;

const PARTITIONS: u64 = 3;
const SEEDS: u64 = 24;

#[test]
fn keyed_records_arrive_once_and_in_order_through_kills_and_rejections() {
    let mut killed_in_flight = 0;
    for seed in 0..SEEDS {
        let options = ["&codec=none", "&spool.store=file"][seed as usize % 2];
        let (mut site, mut dice) = (Site::new(seed, "kafka", 1, options), Dice(!seed));
        site.outdoors.lock().partitions = PARTITIONS as i32;
        site.outdoors.lock().next_trouble = Moment(0).after(Duration::from_secs(1));
        let mut expected = Vec::new();
        for _ in 0..25 {
            let is_killed = dice.roll(5) == 0;
            if is_killed {
                let mut lanes = site.sender.cx.pool.balancer.lanes();
                killed_in_flight += u64::from(lanes.any(|lane| lane.in_flight_batches > 0));
                drop(lanes);
                site = site.restart();
            }
            for _ in 0..dice.roll(16) {
                let key = dice.roll(PARTITIONS);
                let mut lines = vec![format!("{key} {}", expected.len())];
                expected.extend(lines.clone());
                lines.extend((seed % 3 == 0 && dice.roll(20) == 0).then(|| POISON.to_owned()));
                // Sealed with or without knowing the partition count.
                let mark =
                    if dice.roll(2) == 0 { key as i32 } else { -1 - (key + PARTITIONS) as i32 };
                site.commit(TOPIC, mark, lines);
            }
            if is_killed {
                site.advance(Duration::from_millis(100));
                site.adopt();
            }
            let longest = [4, 4, 60, 400][dice.roll(4) as usize];
            site.advance(dice.pause(Duration::from_millis(longest)));
        }
        site.outdoors.lock().next_trouble = Moment(u64::MAX);
        site.drain();
        let mut received = site.received();
        for lines in [&mut received, &mut expected] {
            lines.sort_by_key(|line| line.as_bytes()[0]);
        }
        assert_eq!(received, expected, "seed {seed}");
    }
    assert!(killed_in_flight > SEEDS, "{killed_in_flight}");
}
