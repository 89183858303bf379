//! Parses the statistics file of a process, which may have an older or a newer version.

use std::collections::BTreeMap;
use std::time::Duration;

use logdrive::internals::cli::slots::StatsFileReader;
use logdrive::internals::cli::stats::{BlockedQueue, Condition, Losses, Problem, ProblemKind};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use crate::shared::figures::{Figures, deserialize_losses};
use crate::shared::sites::Site;

/// The content of a statistics file.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Published {
    pub owner: String,
    /// The name of the client if it has several destinations, and otherwise empty.
    pub client: String,
    pub written_ms: u64,
    /// `None` if the process has published nothing.
    #[serde(skip)]
    pub figures: Option<Figures>,
    /// All statistics, which `top --json` passes on.
    #[serde(rename = "figures")]
    pub figures_json: Value,
    #[serde(deserialize_with = "deserialize_losses")]
    losses: Losses,
    pub unread: Option<UnreadFiles>,
    /// `None` if the process has published nothing.
    pub control: Option<Control>,
    pub sites: Vec<Site>,
    pub suppressed: u64,
    #[serde(deserialize_with = "problems")]
    pub problems: Vec<Problem>,
    #[serde(deserialize_with = "conditions")]
    pub servers: BTreeMap<String, Condition>,
    /// When the oldest waiting record entered the spool.
    pub waiting_since_ms: u64,
}

/// A sidecar's unread input.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct UnreadFiles {
    pub files: u64,
    pub bytes: u64,
    pub largest: Vec<UnreadFile>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct UnreadFile {
    pub path: String,
    pub bytes: u64,
}

/// Whether a process follows its control file.
#[derive(Clone, Debug, Deserialize)]
#[serde(untagged)]
pub(crate) enum Control {
    On(Box<ControlStatus>),
    /// With `control=off`, the member is `false`.
    Off(serde::de::IgnoredAny),
}

/// A process's response to its control file.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct ControlStatus {
    /// The IDs of the requests in effect.
    pub applied: Vec<String>,
    /// Those requests as `key=value`.
    pub temporary: Vec<String>,
    /// Whether a flight recorder has followed the latest request for a dump.
    pub dumped: bool,
    /// Whether a logging framework has yet to follow.
    pub pending: bool,
    /// The filters that discard records before the level applies.
    pub hidden_by: Vec<String>,
    pub recorder_hidden_by: Vec<String>,
    /// The rules that match no logger.
    pub unmatched: Vec<String>,
    pub level: Option<String>,
    #[serde(rename = "site.rate_max")]
    pub rate_max: Option<String>,
    pub error: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PublishedProblem {
    kind: String,
    message: String,
    delay_ms: Option<u64>,
    topic: Option<String>,
    partition: Option<i32>,
    cause: String,
}

impl Published {
    /// A file that cannot be read or parsed counts as empty.
    pub(crate) fn read(reader: &StatsFileReader) -> Self {
        Self::parse(&reader.read().unwrap_or_default())
    }

    fn parse(text: &str) -> Self {
        let mut published: Self = serde_json::from_str(text).unwrap_or_default();
        if let Ok(figures) = Figures::deserialize(&published.figures_json) {
            published.figures = Some(figures.with_losses(std::mem::take(&mut published.losses)));
        }
        published
    }
}

impl From<PublishedProblem> for Problem {
    fn from(problem: PublishedProblem) -> Self {
        let kind = ProblemKind::ALL.into_iter().find(|kind| kind.name() == problem.kind);
        // A kind from a newer version is still a problem.
        let kind = kind.unwrap_or(ProblemKind::Errors);

        let delay = problem.delay_ms.map(Duration::from_millis);
        let queue = problem.topic.map(|topic| BlockedQueue {
            topic,
            partition: problem.partition,
            cause: problem.cause,
            blocked_for: delay.unwrap_or_default(),
            is_slow_leader: false,
        });
        Self { kind, message: problem.message, delay, queue }
    }
}

fn problems<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<Problem>, D::Error> {
    let problems = Vec::<PublishedProblem>::deserialize(input)?;
    Ok(problems.into_iter().map(Problem::from).collect())
}

/// Leaves out the conditions that only a newer version knows.
fn conditions<'de, D: Deserializer<'de>>(
    input: D,
) -> Result<BTreeMap<String, Condition>, D::Error> {
    let names = BTreeMap::<String, String>::deserialize(input)?.into_iter();
    Ok(names.filter_map(|(address, name)| Some((address, Condition::parse(&name)?))).collect())
}

#[cfg(test)]
mod tests {
    use logdrive::Snapshot;
    use logdrive::internals::cli::accounting::Moment;
    use logdrive::internals::cli::stats::{Counters, problems_to_json};
    use logdrive::internals::testing::stats::SenderSnapshot;
    use logdrive::stats::SenderStats;

    use super::*;

    #[test]
    fn tools_read_the_problems_that_the_process_found() {
        let (counters, mut stats) = (Counters::default(), Snapshot::default());
        (stats.refused, stats.arena_is_private) = (vec![("ring_full", 3)], true);
        let blocked = [None, Some(7)].map(|partition| BlockedQueue {
            topic: "a\"b".to_owned(),
            partition,
            cause: "denied\n\u{1b}".to_owned(),
            blocked_for: Duration::from_secs(12),
            is_slow_leader: false,
        });
        let (sender, blocked) = (SenderStats::default(), blocked.to_vec());
        counters.publish(SenderSnapshot {
            stats: sender,
            counts: Default::default(),
            blocked,
            delivery: Default::default(),
            taken_at: Moment(0),
        });
        let problems = counters.assess(stats, None, Moment(0)).problems;
        let text = format!(r#"{{"problems":{}}}"#, problems_to_json(&problems));
        assert_eq!(problems.len(), 4);
        assert_eq!(Published::parse(&text).problems, problems);
    }
}
