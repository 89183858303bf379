//! Merged batches arrive exactly once and in order, through failures, rejections and kills.

use super::*;

const PARTITIONS: u64 = 3;
const SEEDS: u64 = 24;

#[test]
fn slow_keyed_records_arrive_once_and_in_order_through_kills_and_rejections() {
    let mut killed_in_flight = 0;
    for seed in 0..SEEDS {
        let options = ["&codec=none", "&spool.store=file"][seed as usize % 2];
        let (mut harness, mut rng) = (Harness::new(seed, "kafka", 1, options), Rng(!seed));
        harness.network.lock().partitions = PARTITIONS as i32;
        harness.network.lock().next_fault_at = Moment(0).after(Duration::from_secs(1));
        let mut expected = Vec::new();
        for _ in 0..25 {
            let is_killed = rng.below(5) == 0;
            if is_killed {
                let mut lanes = harness.sender.cx.pool.balancer.lanes();
                killed_in_flight += u64::from(lanes.any(|lane| lane.in_flight_batches > 0));
                drop(lanes);
                harness = harness.restart();
            }
            for _ in 0..rng.below(16) {
                let key = rng.below(PARTITIONS);
                let mut lines = vec![format!("{key} {}", expected.len())];
                expected.extend(lines.clone());
                lines.extend((seed % 3 == 0 && rng.below(20) == 0).then(|| POISON.to_owned()));
                // A frame stores its partition index, or a key hash if the count was unknown.
                let mark =
                    if rng.below(2) == 0 { key as i32 } else { -1 - (key + PARTITIONS) as i32 };
                harness.commit(TOPIC, mark, lines);
            }
            if is_killed {
                harness.advance(Duration::from_millis(100));
                harness.adopt();
            }
            let longest = [4, 4, 60, 400][rng.below(4) as usize];
            harness.advance(rng.duration_up_to(Duration::from_millis(longest)));
        }
        harness.network.lock().next_fault_at = Moment(u64::MAX);
        harness.drain();
        let mut received = harness.received();
        for lines in [&mut received, &mut expected] {
            lines.sort_by_key(|line| line.as_bytes()[0]);
        }
        assert_eq!(received, expected, "seed {seed}");
    }
    assert!(killed_in_flight > SEEDS, "{killed_in_flight}");
}

#[test]
fn a_backlog_is_merged_only_if_its_frames_are_small_or_the_broker_is_far() {
    const FRAMES: u64 = 100;
    for (frame_bytes, rtt_ms, is_merged) in
        [(50_000, 1, false), (50_000, 30, true), (15_000, 1, true)]
    {
        let mut harness = Harness::healthy("kafka", rtt_ms, 1 << 30, "&codec=none");
        harness.network.lock().partitions = 6;
        for _ in 0..FRAMES {
            harness.commit(TOPIC, -1, ["x".repeat(frame_bytes)]);
        }

        harness.drain();

        let batches = harness.sender.counters.sender().receivers[0].batches;
        assert_eq!(harness.received().len() as u64, FRAMES);
        assert_eq!(batches < FRAMES, is_merged, "{frame_bytes} bytes, {rtt_ms} ms: {batches}");
    }
}

#[test]
fn one_slow_response_does_not_make_a_near_broker_get_a_merged_backlog() {
    const FRAMES: u64 = 100;
    let mut harness = Harness::healthy("kafka", 1, 1 << 30, "&codec=none");
    harness.network.lock().partitions = 6;
    harness.network.lock().receivers[0].delay = Duration::from_millis(30);
    for _ in 0..FRAMES {
        harness.commit(TOPIC, -1, ["x".repeat(50_000)]);
    }

    while harness.received().is_empty() {
        harness.advance(Duration::from_millis(1));
    }
    harness.network.lock().receivers[0].delay = Duration::ZERO;
    harness.drain();

    assert_eq!(harness.received().len() as u64, FRAMES);
    assert_eq!(harness.sender.counters.sender().receivers[0].batches, FRAMES);
}
