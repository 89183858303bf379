//! Serializes statistics for Java: a line with the instance ID, then one line per statistic.

use std::fmt::Write as _;

use jni_sys::{JNIEnv, jbyteArray, jclass, jlong};
use logdrive::Snapshot;
use logdrive::stats::StatValue;
use logdrive_bindings::guard;

use crate::arrays::Environment;
use crate::handles;

/// Returns the serialized statistics, or null if the handle was freed or after a panic.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_stats(
    environment: *mut JNIEnv,
    _class: jclass,
    client: jlong,
) -> jbyteArray {
    guard::value(std::ptr::null_mut(), || {
        let Ok(open) = handles::client(client) else { return std::ptr::null_mut() };
        let mut snapshot = open.client.stats();
        snapshot.panics += guard::caught();
        let text = lines(&snapshot);
        // SAFETY: promised by the caller.
        unsafe { Environment::new(environment) }.new_bytes(text.as_bytes())
    })
}

/// Serializes `snapshot` as text: the instance ID, then one line per statistic.
///
/// A number is written as `name value` and a string as `name=value`. Statistics per reason or per
/// server have dotted names, such as `refused.ring_full` and `receiver.ADDRESS.records`.
pub(crate) fn lines(snapshot: &Snapshot) -> String {
    let mut text = format!("{}\n", snapshot.instance);
    number(&mut text, "refused", snapshot.refused_total());
    number(&mut text, "dropped", snapshot.dropped_total());
    let receivers = &snapshot.sender.receivers;
    let connected = receivers.iter().filter(|receiver| receiver.is_connected).count();
    number(&mut text, "receivers_connected", connected as u64);

    for (name, figure) in snapshot.figures() {
        line(&mut text, name, figure);
    }
    text
}

fn line(text: &mut String, name: &str, figure: StatValue<'_>) {
    match figure {
        StatValue::Number(value) => number(text, name, value),
        StatValue::Flag(value) => number(text, name, value.into()),
        StatValue::Text(value) => {
            let value = value.replace(char::is_control, " ");
            // Writing to a string cannot fail.
            let _infallible = writeln!(text, "{name}={value}");
        }
        StatValue::Reasons(reasons) => {
            for (reason, count) in reasons {
                number(text, &format!("{name}.{reason}"), *count);
            }
        }
        StatValue::Receivers(receivers) => {
            for receiver in receivers {
                for (name, figure) in receiver.figures() {
                    line(text, &format!("receiver.{}.{name}", receiver.address), figure);
                }
            }
        }
    }
}

fn number(text: &mut String, name: &str, value: u64) {
    // Writing to a string cannot fail.
    let _infallible = writeln!(text, "{name} {value}");
}

#[cfg(test)]
mod tests {
    use super::*;
    use logdrive::stats::ReceiverStats;

    #[test]
    fn each_statistic_is_serialized_as_one_line() {
        let mut snapshot = Snapshot::default();
        snapshot.instance = "00ff".repeat(8);
        snapshot.accepted = 7;
        snapshot.spool_memory_mode = true;
        snapshot.refused = vec![("ring_full", 2)];

        let mut receiver = ReceiverStats::default();
        receiver.address = "[::1]:9092".to_owned();
        receiver.is_connected = true;
        receiver.records = 5;
        receiver.last_failure = "a\nb".to_owned();
        snapshot.sender.receivers = vec![receiver];
        let text = lines(&snapshot);
        assert!(text.starts_with("00ff00ff00ff00ff00ff00ff00ff00ff\n"), "{text}");
        for expected in [
            "\naccepted 7\n",
            "\nrefused 2\n",
            "\nspool_memory_mode 1\n",
            "receivers_connected 1\n",
            "refused.ring_full 2\n",
            "receiver.[::1]:9092.records 5\n",
            "receiver.[::1]:9092.last_failure=a b\n",
        ] {
            assert!(text.contains(expected), "{expected} in {text}");
        }
    }
}
