//! The policy as a table. Sizes are in MiB, of a quota of 64 with segments of 4.

use super::*;
use crate::primitives::ids::StreamId;
use crate::storage::spool::QueueClass;

const MIB: u64 = 1 << 20;
const TOPICS: [&str; 4] = ["a", "b", "c", "d"];

/// Each row has a situation, in the words that [`inventory`] reads, and the decision for it.
const TABLE: &[(&str, &str)] = &[
    // Nothing happens while there is room, and compaction begins at half of the quota.
    ("evict a=10", ""),
    ("refuse a=10!", ""),
    ("evict a=40", "compact"),
    // The largest queues lose their oldest records, and errors go last.
    ("evict a=60 b=4 full", "compact; make room 1 from a"),
    ("evict a=40 b=20 c=4 full", "compact; make room 1 from a b"),
    ("evict a=64 a.errors=16 full", "compact; make room 1 from a"),
    ("evict a=64 a.errors=17 full", "compact; make room 1 from a+errors"),
    ("wait a=64 errors harmless full", "compact"),
    // DEBUG is refused only if it would displace better records, and if that harms nobody else.
    ("evict a=50 errors harmless offline", "refuse * below Info; compact"),
    ("evict a=50! errors harmless", "refuse a below Info; compact"),
    ("evict a=50 a.adopted=1 harmless", "refuse a below Info; compact"),
    ("evict a=50 harmless", "compact"),
    ("evict a=50 errors", "compact"),
    ("evict a=40 errors harmless", "compact"),
    ("evict a=1 others=60 errors harmless", "compact"),
    // Orphans that cannot be delivered pay for what a new process writes beyond the quota.
    ("evict a=70 a.adopted=68 offline measured", "compact"),
    ("evict a=76 a.adopted=70 offline measured", "compact; shrink adopted 4 from a"),
    ("evict a=99 a.adopted=95 offline measured", "compact; shrink adopted 3 from a"),
    ("evict a=76 a.adopted=70 measured", "compact"),
    ("evict a=70! a.adopted=66 b=9 b.adopted=7 measured", "compact; shrink adopted 5 from a"),
    ("evict a=76 a.adopted=70 offline", "compact"),
    ("evict orphans=70 opening", "compact; shrink orphans 6"),
    ("evict orphans=64 opening", "compact"),
    // The headroom is kept for the topics that flow.
    ("refuse b=39!", "compact"),
    ("refuse b=40!", "refuse b below Warn; compact urgently"),
    ("refuse b=46!", "refuse b; compact urgently"),
    ("refuse b=20! waiting=26", "refuse b; compact urgently"),
    ("refuse b=60!", "refuse b; refuse * below Warn; compact urgently"),
    ("refuse a=4 b=42! c=2!", "refuse b c; compact urgently"),
    ("refuse a=4 b=42! c=1!", "refuse b; compact urgently"),
    ("refuse a=20 b=30", "refuse b; compact urgently"),
    ("refuse a=50 b=1! c=1!", "refuse a; compact urgently"),
    ("refuse a=50 b=1! c=1! d=1!", "refuse b c d; compact urgently"),
    ("refuse a=44! b=2! c=2! d=2!", "compact urgently"),
    ("refuse a=50 offline", "compact"),
    ("refuse a=50 offline a.kept_out", "refuse a; compact urgently"),
    ("refuse a=5 a.kept_out", ""),
    // The reserve is kept for WARN and above, and nothing is evicted.
    ("refuse a=58 offline", "refuse * below Warn; compact"),
    ("refuse a=1 stalled", "refuse * below Warn"),
    ("refuse a=64 offline full", "refuse * below Warn; compact"),
    // A new process gets its two segments beside running processes, but not beside orphans.
    ("refuse others=70 offline", "compact"),
    ("refuse orphans=50 starting", "compact"),
    ("refuse orphans=60 starting", "refuse * below Warn; compact"),
    ("refuse orphans=64 starting", "refuse *; compact"),
    ("refuse orphans=70 opening starting", "refuse *; compact"),
    ("refuse a=64 a.adopted=61 offline", "refuse *; compact"),
    ("refuse a=64! a.adopted=64", "refuse a; compact urgently"),
];

fn key(topic: &str) -> QueueKey {
    QueueKey { topic: topic.into(), class: QueueClass::Plain }
}

/// `a=10!` is a blocked queue of 10 MiB. `others` and `orphans` are spools that are not adopted.
fn inventory(words: &str) -> (Inventory, Occasion) {
    let mut usage = Usage { quota_bytes: 64 * MIB, segment_bytes: 4 * MIB, ..Usage::default() };
    let mut loads = Loads { is_online: true, is_complete: true, ..Loads::default() };
    let mut kept_out = StreamSet::NONE;
    let mut occasion = Occasion::Routine;
    for word in words.split(' ') {
        let (name, value) = word.split_once('=').unwrap_or((word, "0"));
        let bytes = value.trim_end_matches('!').parse::<u64>().unwrap() * MIB;
        let (topic, field) = name.split_once('.').unwrap_or((name, ""));
        if TOPICS.contains(&topic) {
            let load = loads.queues.entry(key(topic)).or_default();
            match field {
                "adopted" => load.adopted_bytes = bytes,
                "errors" => load.error_bytes = bytes,
                "kept_out" => kept_out = StreamSet::matching(1, |_| true),
                _ => *load = QueueLoad { bytes, is_blocked: word.ends_with('!'), ..*load },
            }
            continue;
        }
        match name {
            "evict" => usage.policy = Policy::Evict,
            "refuse" => usage.policy = Policy::Refuse,
            "wait" => usage.policy = Policy::Wait,
            "others" => usage.other_bytes = bytes,
            "orphans" => usage.orphan_bytes = bytes,
            "waiting" => usage.waiting_bytes = bytes,
            "errors" => usage.has_errors = true,
            "harmless" => usage.is_refusal_harmless = true,
            "stalled" => usage.is_stalled = true,
            "offline" => loads.is_online = false,
            "starting" => loads.is_complete = false,
            "full" => occasion = Occasion::Full,
            "measured" => occasion = Occasion::Measured,
            "opening" => occasion = Occasion::Opening,
            unknown => panic!("{unknown}"),
        }
    }
    for load in loads.queues.values() {
        usage.orphan_bytes += load.adopted_bytes;
        usage.own_bytes += load.bytes - load.adopted_bytes;
    }
    usage.filled_bytes = usage.own_bytes;
    usage.other_bytes += usage.orphan_bytes;
    usage.allowed_bytes = usage.quota_bytes.saturating_sub(usage.other_bytes).max(8 * MIB);
    usage.room_bytes = usage.allowed_bytes.saturating_sub(usage.own_bytes);
    loads.is_crowded = usage.own_bytes + usage.other_bytes > 32 * MIB;
    let streams = TOPICS.map(str::to_owned).to_vec();
    (Inventory { usage, streams, kept_out, loads }, occasion)
}

fn describe(decision: &Decision) -> String {
    let mut parts = Vec::new();
    let Admission { limited, from, closed } = decision.admission;
    let names = |set: StreamSet| {
        let topics = (0..).zip(TOPICS).filter(|(id, _)| set.contains(StreamId(*id)));
        let topics = Vec::from_iter(topics.map(|(_, topic)| topic)).join(" ");
        if set == StreamSet::ALL { "*".to_owned() } else { topics }
    };
    if closed != StreamSet::NONE {
        parts.push(format!("refuse {}", names(closed)));
    }
    if limited != closed {
        parts.push(format!("refuse {} below {from:?}", names(limited)));
    }
    match decision.compaction {
        Compaction::None => {}
        Compaction::Background => parts.push("compact".to_owned()),
        Compaction::Urgent => parts.push("compact urgently".to_owned()),
    }
    let list = |victims: &[Victim]| {
        let errors = |it: &Victim| if it.spares_errors { "" } else { "+errors" };
        Vec::from_iter(victims.iter().map(|it| format!("{}{}", it.queue.topic, errors(it))))
            .join(" ")
    };
    match &decision.eviction {
        Eviction::None => {}
        Eviction::MakeRoom { victims, bytes } => {
            parts.push(format!("make room {} from {}", bytes / MIB, list(victims)));
        }
        Eviction::ShrinkAdopted { victims, bytes } => {
            parts.push(format!("shrink adopted {} from {}", bytes / MIB, list(victims)));
        }
        Eviction::ShrinkOrphans { bytes } => parts.push(format!("shrink orphans {}", bytes / MIB)),
    }
    parts.join("; ")
}

#[test]
fn every_situation_gets_its_decision() {
    let mut wrong = Vec::new();
    for (situation, expected) in TABLE {
        let (inventory, occasion) = inventory(situation);
        let found = describe(&decide(&inventory, occasion));
        if found != *expected {
            wrong.push(format!("{situation}: {found:?} instead of {expected:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
