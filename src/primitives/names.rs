//! Reserved attribute and header names, and the rules for topic and application names.
//!
//! A valid topic or application name is a plain file name, so it cannot escape a directory.

/// Attribute and header names with this prefix are reserved for logdrive.
pub(crate) const RESERVED_PREFIX: &str = "logdrive.";
/// The record header with the severity's name.
pub(crate) const SEVERITY_HEADER: &[u8] = b"severity";
/// The record header with the time in nanoseconds since 1970, decimal; only with `timestamps=ns`.
pub(crate) const TIME_HEADER: &[u8] = b"time_ns";
/// The attribute that holds a statement's format string; only with the `template` option.
pub(crate) const TEMPLATE_NAME: &str = "template";
/// In older rings and spools: the comma-separated names of the attributes whose values are JSON.
pub(crate) const TYPED_NAME: &str = "logdrive.typed";
/// The header that starts the attributes of a stored record: see `record::stored`.
pub(crate) const TYPES_HEADER: &str = "logdrive.types";
/// A map attribute that adds to the client's resource. In a stored record, the header that starts
/// the resource.
pub(crate) const RESOURCE_NAME: &str = "logdrive.resource";
/// A map attribute with the resource of another process. It replaces this host's name and pid.
pub(crate) const SENDER_RESOURCE_NAME: &str = "logdrive.sender";
/// The attribute with the host name.
pub(crate) const HOST_NAME: &str = "host.name";
/// The attribute with the process ID.
pub(crate) const PROCESS_ID: &str = "process.pid";
/// The attribute with the header of a relayed syslog message, separated by spaces: PRI, TIMESTAMP,
/// HOSTNAME, APP-NAME, PROCID, MSGID and the SD-IDs.
pub(crate) const SYSLOG_HEADER: &str = "logdrive.syslog";
/// The attribute with the service name.
pub(crate) const SERVICE_NAME: &str = "service.name";
/// The resource attributes that identify a process. A record's own attributes can replace them.
pub(crate) const ORIGIN: [&str; 3] = [SERVICE_NAME, HOST_NAME, PROCESS_ID];
/// Longest name of a topic: Kafka's `Topic.MAX_NAME_LENGTH`.
pub const TOPIC_BYTES_MAX: usize = 249;

/// Returns whether an attribute or header name has the [`RESERVED_PREFIX`].
#[inline]
pub(crate) fn is_reserved(name: &[u8]) -> bool {
    name.starts_with(RESERVED_PREFIX.as_bytes())
}

/// Returns whether the attribute `own` replaces the client-wide attribute `common`.
pub(crate) fn overrides(own: &[u8], common: &[u8]) -> bool {
    own == common || common == HOST_NAME.as_bytes() && own == b"host"
}

/// Whether Kafka accepts this topic name (`Topic.validate`).
pub fn is_topic(name: &str) -> bool {
    is_plain(name, TOPIC_BYTES_MAX)
}

/// Whether the name has 1 to `bytes_max` characters from `A-Z a-z 0-9 . _ -`, and is neither `.`
/// nor `..`.
pub(crate) fn is_plain(name: &str, bytes_max: usize) -> bool {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    (1..=bytes_max).contains(&name.len())
        && name.bytes().all(is_legal)
        && !matches!(name, "." | "..")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafka_s_rule_for_topic_names() {
        for good in ["a", "app-logs", "a.b_c-1", "...", &"x".repeat(249)] {
            assert!(is_topic(good), "{good}");
        }
        for bad in ["", ".", "..", "a/b", "../x", "a b", "a\0", "é", &"x".repeat(250)] {
            assert!(!is_topic(bad), "{bad}");
        }
    }
}
