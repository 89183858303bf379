//! The severities and times of lines that real programs wrote.

use super::*;

/// Shortly after the programs ran.
const READ_AT: &str = "2026-12-25T21:00:00Z";

#[test]
fn each_line_gets_its_severity_and_its_time_or_none() {
    let (mut zone, mut wrong, mut count) = ("", Vec::new(), 0);
    for row in include_str!("programs.txt").lines() {
        if let Some(title) = row.strip_prefix("## ") {
            zone = title.rsplit_once(" | ").unwrap().1;
        }
        if row.is_empty() || row.starts_with('#') {
            continue;
        }
        let [severity, time, kind, line] = row.splitn(4, ' ').collect::<Vec<_>>()[..] else {
            panic!("{row}");
        };
        let time = (time != "-").then(|| nanos(time));
        let elsewhere = match kind {
            "zone" => Some(("Pacific/Auckland", time)),
            "abbr" => Some(("Pacific/Auckland", None)),
            _ => None,
        };
        for (zone, time) in [(zone, time)].into_iter().chain(elsewhere) {
            for mode in ["text", "json"] {
                let options = format!("parse = '{mode}'\ntimezone = '{zone}'");
                let out = read_at(READ_AT, &options, line);
                let found = (out.severities[0].name(), out.times[0]);
                if found != (severity, time) {
                    wrong.push(format!("{mode}, {zone}: {found:?} for {row}"));
                }
            }
        }
        count += 1;
    }
    assert!(wrong.is_empty() && count > 140, "{count} lines:\n{}", wrong.join("\n"));
}
