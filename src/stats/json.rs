//! Serializes statistics and problems as JSON.

use std::collections::BTreeMap;

use crate::record::json::write_string;
use crate::stats::StatValue;
use crate::stats::delivery::Condition;
use crate::stats::losses::{Losses, Scope};
use crate::stats::problem::Problem;

/// Returns named statistics as a JSON object.
pub(super) fn object(members: &[(&'static str, StatValue<'_>)]) -> String {
    let mut out = Vec::new();
    write(&mut out, members);
    into_text(out)
}

/// Returns `problems` as a JSON array of objects.
pub fn problems_to_json(problems: &[Problem]) -> String {
    let mut out = vec![b'['];
    for (index, Problem { kind, message, delay, queue }) in problems.iter().enumerate() {
        if index > 0 {
            out.push(b',');
        }

        let mut members =
            vec![("kind", StatValue::Text(kind.name())), ("message", StatValue::Text(message))];
        if let Some(delay) = delay {
            members.push(("delay_ms", StatValue::Number(delay.as_millis() as u64)));
        }
        if let Some(queue) = queue {
            let partition = queue.partition.and_then(|number| number.try_into().ok());
            members.push(("topic", StatValue::Text(&queue.topic)));
            members.extend(partition.map(|number| ("partition", StatValue::Number(number))));
            members.push(("cause", StatValue::Text(&queue.cause)));
        }
        write(&mut out, &members);
    }
    out.push(b']');
    into_text(out)
}

/// Returns `losses` as a JSON object with the counts by reason for each scope.
pub fn losses_to_json(losses: &Losses) -> String {
    let scopes = Scope::ALL.into_iter().map(|scope| (scope.name(), scope));
    let mut out = Vec::new();
    write_members(&mut out, scopes, |out, scope| {
        let in_scope = losses.iter().filter(|(kind, _)| kind.scope == scope);
        let counts = in_scope.map(|(kind, records)| (kind.reason.name(), records));
        write_members(out, counts, |out, records| write_number(out, &records));
    });
    into_text(out)
}

/// Reads `lost_at_close` from a statistics file, without a JSON parser, which the library may lack.
/// No string can contain the pattern, because its quotes would be escaped.
pub(crate) fn lost_at_close(file: &str) -> Option<u64> {
    let (_, rest) = file.split_once("\"lost_at_close\":")?;
    let (digits, _) = rest.split_once([',', '}'])?;
    digits.parse().ok()
}

/// Returns the condition of each server as a JSON object.
pub(crate) fn conditions_to_json(servers: &BTreeMap<String, Condition>) -> String {
    let members = servers.iter().map(|(address, condition)| (address.as_str(), condition.name()));
    let mut out = Vec::new();
    write_members(&mut out, members, |out, name| write_string(out, name.as_bytes()));
    into_text(out)
}

fn into_text(json: Vec<u8>) -> String {
    String::from_utf8(json).expect("JSON that is written from strings is UTF-8")
}

fn write(out: &mut Vec<u8>, figures: &[(&'static str, StatValue<'_>)]) {
    write_members(out, figures.iter().map(|(name, figure)| (*name, figure)), |out, figure| {
        match figure {
            StatValue::Number(value) => write_number(out, value),
            StatValue::Flag(value) => {
                out.extend_from_slice(if *value { b"true" } else { b"false" })
            }
            StatValue::Text(value) => write_string(out, value.as_bytes()),
            StatValue::Reasons(reasons) => {
                let reasons = reasons.iter().map(|(reason, count)| (*reason, count));
                write_members(out, reasons, write_number);
            }
            StatValue::Receivers(receivers) => {
                out.push(b'[');
                for (place, receiver) in receivers.iter().enumerate() {
                    if place > 0 {
                        out.push(b',');
                    }
                    write(out, &receiver.figures());
                }
                out.push(b']');
            }
        }
    });
}

fn write_members<'a, T>(
    out: &mut Vec<u8>,
    members: impl Iterator<Item = (&'a str, T)>,
    write_value: impl Fn(&mut Vec<u8>, T),
) {
    out.push(b'{');
    for (place, (name, value)) in members.enumerate() {
        if place > 0 {
            out.push(b',');
        }
        write_string(out, name.as_bytes());
        out.push(b':');
        write_value(out, value);
    }
    out.push(b'}');
}

fn write_number(out: &mut Vec<u8>, value: &u64) {
    out.extend_from_slice(itoa::Buffer::new().format(*value).as_bytes());
}

#[cfg(test)]
mod tests {
    use crate::stats::{ReceiverStats, Snapshot};

    #[test]
    fn json_includes_reasons_and_receivers_and_escapes_strings() {
        let mut snapshot = Snapshot { accepted: 7, ..Snapshot::default() };
        snapshot.refused = vec![("ring_full", 2)];
        let address = "a\"b\\\n\u{1}".to_owned();
        snapshot.sender.receivers = vec![ReceiverStats { address, ..ReceiverStats::default() }];
        let json = snapshot.to_json();
        assert!(json.starts_with(r#"{"instance":"","accepted":7,"#), "{json}");
        assert!(json.contains(r#""refused":{"ring_full":2},"#), "{json}");
        assert!(json.contains(r#""dropped":{},"#), "{json}");
        assert!(json.contains(r#""spool_memory_mode":false,"#), "{json}");
        assert!(json.ends_with(r#""receivers":[{"address":"a\"b\\\n\u0001","is_connected":false,"batches":0,"records":0,"bytes":0,"failures":0,"last_failure":""}]}"#), "{json}");
    }
}
