//! Reads a loss report from its message, since a document has none of its headers.

use std::ops::Range;

use logdrive::InstanceId;
use logdrive::internals::cli::accounting::{Cause, LostTotal, Refused};

/// The cause of a loss whose name only a newer version knows.
const UNKNOWN_CAUSE: Cause = Cause::Unknown(u32::MAX);

pub(super) enum Report {
    /// `records` is empty unless the message states them exactly.
    Lost {
        lost: LostTotal,
        records: Range<u64>,
    },
    Refused(Refused),
}

impl Report {
    /// Parses the `message` of a record of `reporter`.
    pub(super) fn parse(message: &str, reporter: InstanceId) -> Option<Self> {
        let (what, rest) = message.strip_prefix("logdrive: ")?.split_once(" (")?;
        let (reason, rest) = rest.split_once(')')?;
        let cause = Cause::from_name(reason).unwrap_or(UNKNOWN_CAUSE);

        match Vec::from_iter(what.split(' '))[..] {
            [instance, "has", "refused", total, _records, "in", "total"] => {
                Refused::parse(format!("{instance} {reason} {total}").as_bytes()).map(Self::Refused)
            }
            ["the", "sidecar", "dropped", total, "input", "records", "in", "total"] => {
                let instance = instance_of_drops(rest, reporter, cause);
                let total = total.parse().ok()?;
                let lost = LostTotal { instance, cause, total, end: 0 };
                Some(Self::Lost { lost, records: 0..total })
            }
            [ref which @ .., "of", instance, "were", "lost"] => {
                let (count, records, end) = parse_records(which)?;
                let total = rest.strip_prefix(", ").and_then(|it| it.strip_suffix(" in total"));
                let total = total.and_then(|total| total.parse().ok()).unwrap_or(count);
                let lost = LostTotal { instance: InstanceId::parse(instance)?, cause, total, end };
                Some(Self::Lost { lost, records })
            }
            _ => None,
        }
    }
}

/// Returns the number of records in `words`, their range if it is stated, and otherwise their end.
fn parse_records(words: &[&str]) -> Option<(u64, Range<u64>, u64)> {
    let number = |word: &str| word.parse::<u64>().ok();
    Some(match *words {
        [count, "records", "from", "number", first] => {
            let (count, first) = (number(count)?, number(first)?);
            (count, first..first.checked_add(count)?, 0)
        }
        [count, "records", "from", "number", _first, "to", last] => {
            (number(count)?, 0..0, number(last)?.checked_add(1)?)
        }
        ["records", "up", "to", "number", last] => (0, 0..0, number(last)?.checked_add(1)?),
        ["records"] => (0, 0..0, 0),
        _ => return None,
    })
}

/// Returns the instance under which a sidecar counts its dropped input. The stored reports of
/// earlier releases name none, so each of their causes gets one that follows from the reporter.
fn instance_of_drops(rest: &str, mut reporter: InstanceId, cause: Cause) -> InstanceId {
    let named = rest.strip_prefix(" as ").and_then(|it| it.split(';').next());
    named.and_then(InstanceId::parse).unwrap_or_else(|| {
        reporter.0[15] ^= !(cause.number() as u8);
        reporter
    })
}
