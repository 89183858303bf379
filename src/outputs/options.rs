//! The values of the options that belong to one protocol.

/// The `syslog.*` options.
#[derive(Clone, Copy, Debug)]
pub struct SyslogOptions {
    pub format: SyslogFormat,
    pub framing: SyslogFraming,
    pub facility: u8,
    pub message_bytes_max: usize,
}

#[cfg(any(test, fuzzing))]
impl Default for SyslogOptions {
    fn default() -> Self {
        Self {
            format: SyslogFormat::Rfc5424,
            framing: SyslogFraming::Octets,
            facility: 1,
            message_bytes_max: usize::MAX,
        }
    }
}

/// The syntax of a syslog message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyslogFormat {
    Rfc5424,
    Rfc3164,
}

/// Whether a syslog message follows its length, or ends with a newline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyslogFraming {
    Octets,
    Lines,
}

/// The `elasticsearch.*` options.
#[derive(Clone, Copy, Debug, Default)]
pub struct BulkOptions {
    pub index: IndexName,
    /// Whether the server assigns the IDs of documents.
    pub omits_ids: bool,
}

/// How much of a record's date follows the topic in the name of its index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IndexName {
    #[default]
    Topic,
    Daily,
    Monthly,
}
