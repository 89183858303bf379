//! Rate-limited, human-readable reports of outages and losses.

use std::fmt;

use crate::primitives::event::Callback;

/// Ends the description of records that wait in a spool which is in shared memory.
pub(crate) const REBOOT_ERASES: &str = "; without spool.dir, a reboot would erase them, \
    and so would a container's stop (set state.dir to a volume)";

/// A problem that needs attention. See [`Config::on_warning`](crate::Config::on_warning).
///
/// A client checks for problems every second, and reports each cause at most once a minute. A close
/// or exit reports the remaining losses. At exit, they go to standard error even if there is a
/// callback.
///
/// ```
/// let builder = logdrive::Client::builder().on_warning(|warning| eprintln!("logs: {warning}"));
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Warning {
    /// The category.
    pub kind: WarningKind,
    /// The number of records affected, or 0 if not applicable. For losses, it counts the records
    /// since the previous warning with the same cause.
    pub count: u64,
    /// A description of the problem and its cause.
    pub message: String,
}

/// The category of a [`Warning`].
///
/// ```
/// let builder = logdrive::Client::builder().on_warning(|warning| {
///     if warning.kind == logdrive::WarningKind::Dropped {
///         eprintln!("{} records were lost", warning.count);
///     }
/// });
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WarningKind {
    /// The destination, or one of its topics, is not accepting records. They wait in the spool.
    ///
    /// No server is reachable, or delivery has been delayed for 10 to 15 seconds. A blocked topic
    /// or partition is named, with the cause.
    Outage,
    /// Accepted records were lost: rejected by the destination, evicted from a full spool,
    /// corrupted, or meant for a closed pipe. It also covers an earlier run's rings or spool that
    /// were lost in a reboot.
    Dropped,
    /// Log calls refused records.
    Refused,
    /// Records remain in the spool at close or exit, or an earlier run left some for another URL.
    Undelivered,
    /// A crash or restart would now lose records.
    CrashSafety,
    /// Part of the configuration was ignored or is probably a mistake.
    ///
    /// This covers an unknown `LOGDRIVE_*` variable, an option of a replaced URL, a Kafka URL that
    /// has begun to lead to another cluster, and a Kafka cluster that denies idempotence. An `http`
    /// server that responds with a web page is reported once.
    Configuration,
    /// A topic that an [`Outage`](Self::Outage) warning named is no longer blocked, or an outage
    /// has ended before its warning could be delivered.
    Resumed,
    /// Records flow, but a margin has been gone for 10 seconds: some servers fail, the standby is
    /// in use, discovery or a credential file is broken, or the lag keeps growing.
    Degraded,
}

impl WarningKind {
    /// Returns the name that all languages use, such as `crash_safety`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Outage => "outage",
            Self::Dropped => "dropped",
            Self::Refused => "refused",
            Self::Undelivered => "undelivered",
            Self::CrashSafety => "crash_safety",
            Self::Configuration => "configuration",
            Self::Resumed => "resumed",
            Self::Degraded => "degraded",
        }
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// Where a client's warnings go.
#[derive(Clone, Debug, PartialEq)]
pub enum WarningSink {
    /// To standard error.
    Stderr,
    /// To the application's callback.
    Callback(Callback<Warning>),
    /// To a queue that a language binding polls. The callback only signals that warnings are
    /// waiting, and must not block.
    Polled(Callback<()>),
}
