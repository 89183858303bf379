//! The statistics and problems of each destination, as applications read them.

use crate::record::json;
use crate::stats::{Health, Snapshot};

/// The state of one destination. See [`Client::health`](crate::Client::health).
///
/// ```
/// # let log = logdrive::Client::for_tests()?;
/// for destination in log.health() {
///     println!("{}: {} records are waiting", destination.name, destination.stats.sender.stored);
/// }
/// # Ok::<(), logdrive::Error>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DestinationHealth {
    /// `main` for the destination in the client's URL, and otherwise the `NAME` of the option
    /// `destination.NAME`.
    pub name: String,
    /// The destination's statistics. Refused calls are counted only for `main`.
    pub stats: Snapshot,
    /// What is wrong, the most serious first. It is empty if the destination is healthy.
    pub problems: Vec<Problem>,
}

/// A fault that affects delivery or durability.
///
/// ```
/// # let log = logdrive::Client::for_tests()?;
/// for problem in &log.health()[0].problems {
///     eprintln!("{}: {}", problem.kind, problem.message);
/// }
/// # Ok::<(), logdrive::Error>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Problem {
    /// The category, such as `offline` or `full`. docs/monitoring.md lists them.
    pub kind: &'static str,
    /// The cause, and the fix if one is known. It may contain a server's text.
    pub message: String,
}

impl DestinationHealth {
    pub(super) fn new(name: &str, health: Health) -> Self {
        let mut problems = Vec::new();
        for problem in &health.problems {
            problems.push(Problem { kind: problem.kind.name(), message: problem.sentence() });
        }
        Self { name: name.to_owned(), stats: health.stats, problems }
    }

    /// Returns a JSON object with the members `name`, `stats` and `problems`.
    pub fn to_json(&self) -> String {
        let mut out = b"{\"name\":".to_vec();
        json::write_string(&mut out, self.name.as_bytes());
        out.extend_from_slice(
            format!(",\"stats\":{},\"problems\":[", self.stats.to_json()).as_bytes(),
        );

        for (index, Problem { kind, message }) in self.problems.iter().enumerate() {
            let separator = if index == 0 { "" } else { "," };
            out.extend_from_slice(
                format!("{separator}{{\"kind\":\"{kind}\",\"message\":").as_bytes(),
            );
            json::write_string(&mut out, message.as_bytes());
            out.push(b'}');
        }

        out.extend_from_slice(b"]}");
        String::from_utf8_lossy(&out).into_owned()
    }
}
