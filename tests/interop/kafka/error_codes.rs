//! kfake returns each Kafka error code. Each must have its documented effect, and every record must
//! be accounted for.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::Command;

use crate::kafka::peers::{Peer, consume_all};
use crate::kafka::records::{Arrived, text};

const RECORDS: u64 = 1_000;

/// Each code, and how often it is answered. The records are sent again, and arrive once.
const TABLE: &[(i16, u32)] = &[
    (-1, 4),
    (2, 1),
    // Divided from then on; both halves arrive.
    (2, 2),
    (3, 2),
    (5, 2),
    (6, 2),
    (7, 2),
    (10, 1),
    // Each refusal halves the size limit. A few more would reach a single record, and drop it.
    (10, 2),
    (13, 2),
    (14, 3),
    (15, 4),
    (17, 1),
    (18, 3),
    (19, 2),
    (20, 2),
    (21, 1),
    (29, 1),
    (31, 1),
    // Retried with other timestamps, then without, then bisected.
    (32, 1),
    (32, 2),
    (32, 4),
    (34, 1),
    (35, 1),
    (42, 4),
    // Retried with gzip, then uncompressed, then without idempotence.
    (43, 1),
    (43, 3),
    (44, 1),
    (45, 2),
    (46, 1),
    (47, 2),
    (49, 1),
    (54, 1),
    (56, 2),
    (59, 2),
    (72, 2),
    (74, 2),
    (75, 2),
    // gzip, then no compression, then after a pause.
    (76, 1),
    (76, 2),
    (76, 3),
    (87, 1),
    (87, 5),
    (89, 2),
    (90, 1),
    (100, 2),
    (120, 1),
];

#[test]
fn every_error_code_has_its_expected_effect() {
    let mut kfake = Peer::kfake(1, &[]);
    let dir = tempfile::tempdir().unwrap();
    let lines = dir.path().join("lines");
    let mut input = String::new();
    for number in 0..RECORDS {
        let _infallible = writeln!(input, "{}", text("ship", number));
    }
    fs::write(&lines, input).unwrap();
    let (mut hits, mut failures, mut shipped) = (0, Vec::new(), Vec::new());
    for (code, times) in TABLE {
        let topic = format!("code{code}x{times}");
        kfake.execute(&format!("create {topic} 1"));
        kfake.execute(&format!("fault {code} {times}"));
        let outcome = ship(&kfake.bootstrap, &topic, &lines);
        hits += u64::from(*times);
        if kfake.execute("hits").parse() != Ok(hits) {
            failures.push(format!("{code} x {times}: was not met"));
        }
        shipped.push((topic, outcome));
    }
    let topics: Vec<&str> = shipped.iter().map(|(topic, _)| topic.as_str()).collect();
    let consumed = consume_all(&kfake.bootstrap, &topics);
    for (((code, times), (_, outcome)), consumed) in TABLE.iter().zip(&shipped).zip(&consumed) {
        let [delivered, dropped, stored, reports] = *outcome;
        let arrived = Arrived::new(consumed);
        failures.extend(arrived.violation("ship", RECORDS));
        let is_right = delivered == RECORDS && dropped == 0 && arrived.count() == delivered;
        if !is_right || delivered + dropped != RECORDS + reports || stored != 0 {
            failures.push(format!(
                "{code} x {times}: delivered {delivered}, dropped {dropped}, \
                 stored {stored}, arrived {}",
                arrived.count()
            ));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

/// Returns the counts of delivered, dropped and stored records, and of loss reports, which also
/// count as delivered.
fn ship(bootstrap: &str, topic: &str, lines: &Path) -> [u64; 4] {
    let spool = tempfile::tempdir().unwrap();
    let shipped = Command::new(env!("CARGO_BIN_EXE_logdrive"))
        .args(["ship", "--json", "--deadline", "50s", "--set", "batch.bytes=4KiB", "--to"])
        .arg(format!("kafka://{bootstrap}/{topic}"))
        .arg("--spool")
        .arg(spool.path())
        .arg(lines)
        .output()
        .unwrap();
    let summary = String::from_utf8_lossy(&shipped.stdout).into_owned();
    let number = |after: &str| -> u64 {
        let rest = summary.split(after).nth(1);
        let digits = rest.and_then(|rest| rest.split([',', '}']).next());
        digits.and_then(|digits| digits.parse().ok()).unwrap_or(0)
    };
    let dropped = number("\"rejected\":") + number("\"too_large\":");
    let reports = number("\"loss_reports\":");
    [number("\"delivered\":"), dropped, number("\"stored\":"), reports]
}
