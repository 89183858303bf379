//! The sender's view of its servers and its lag.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use crate::stats::OBSTACLES_MAX;
use crate::stats::losses::Losses;

/// The health of one server, best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Condition {
    /// The server is connected, and nothing fails.
    Up,
    /// The client has no need for a connection to the server, as beyond `lanes.max`, and knows of
    /// no failure.
    Idle,
    /// Some connections fail while others deliver, as behind a load balancer with a bad backend.
    Degraded,
    /// The server cannot be reached, refuses all records, or is a relay that waits for its next
    /// hop.
    Down,
    /// The server is not one of the destination's: discovery has removed it, it is a standby that
    /// is no longer needed, or its host serves only the other address family. It has no metric
    /// `receiver_up`.
    Removed,
}

impl Condition {
    /// The stable name in statistics files and JSON output.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Idle => "idle",
            Self::Degraded => "degraded",
            Self::Down => "down",
            Self::Removed => "removed",
        }
    }

    /// The opposite of [`Condition::name`].
    pub fn parse(name: &str) -> Option<Self> {
        let all = [Self::Up, Self::Idle, Self::Degraded, Self::Down, Self::Removed];
        all.into_iter().find(|condition| condition.name() == name)
    }
}

/// What kind of event a `ServerFailure` describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureCause {
    /// The server could not be reached, or the connection has failed.
    Connection,
    /// The server has answered a topic's request with an error.
    ErrorResponse,
    /// The server has answered records with a success status and a web page, which suggests that
    /// the URL does not lead to a log endpoint.
    WebPage,
    /// Nobody reads the standard stream any longer.
    ClosedPipe,
}

/// The latest failure of one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerFailure {
    pub address: String,
    pub cause: FailureCause,
    pub message: String,
}

impl fmt::Display for ServerFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.address, self.message)
    }
}

/// What the sender publishes beside [`SenderStats`](crate::stats::SenderStats), to which no field
/// can be added.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Delivery {
    /// The condition of each server, by its address in the statistics.
    pub servers: BTreeMap<String, Condition>,
    /// The servers whose latest failure is not one of the connection.
    pub failures: Vec<ServerFailure>,
    /// The reasons of `adopted_dropped`.
    pub earlier_losses: Losses,
    pub is_on_standby: bool,
    /// How long the oldest pending record has been in the spool, whatever its timestamp. `None`
    /// without a backlog.
    ///
    /// The spool does not store that time, so for records of an earlier process it is estimated
    /// from their timestamps, within the lifetime of their spool.
    pub lag: Option<Duration>,
}

impl Delivery {
    /// Returns the first server whose latest failure has this `cause`.
    pub fn failure(&self, cause: FailureCause) -> Option<&ServerFailure> {
        self.failures.iter().find(|failure| failure.cause == cause)
    }

    /// Lists the servers whose latest failure is an error response, each with that error.
    pub(super) fn error_responses(&self) -> Option<String> {
        let responses = self.failures.iter().filter(|it| it.cause == FailureCause::ErrorResponse);
        let texts = responses.take(OBSTACLES_MAX).map(ServerFailure::to_string);
        texts.reduce(|all, next| format!("{all}, {next}"))
    }

    pub fn web_page_warning(&self) -> Option<String> {
        let ServerFailure { address, message, .. } = self.failure(FailureCause::WebPage)?;
        Some(format!("{address}, {message}"))
    }

    /// Returns when the oldest pending record entered the spool in Unix milliseconds, or 0.
    pub fn waiting_since_ms(&self, now_ms: u64) -> u64 {
        self.lag.map_or(0, |lag| now_ms.saturating_sub(lag.as_millis() as u64))
    }
}
