//! Produces ends and watermarks to the topic that `watermarks.topic` names, for servers that have
//! no request for them. In Kafka, each is this record:
//!
//! ```text
//! key       the instance
//! value     the text of an `End`
//! time      when it was sent
//! headers   `topics`: the topics that the client logs to, separated by commas; absent if unknown
//! ```
//!
//! Ends give the same result in any order and number. So they need no producer ID, and go to any
//! partition whose leader is connected. The topic is never created, and log records do not depend
//! on it.
//!
//! An HTTP output gets each as a document whose message is a [`Marker`], on any idle connection.
//! Records cannot use that connection meanwhile, so only one such request is in flight.

use std::time::Duration;

use crate::batch::plain::PlainBatch;
use crate::config::Settings;
use crate::outputs::api::Paths;
use crate::outputs::session::{Answer, PostedEnds, RetryHint, Routing, Topic, TopicState};
use crate::pipeline::losses::ends::PeerSupport;
use crate::pipeline::sender::connections::hosts::broker_endpoint;
use crate::pipeline::sender::connections::pool::ConnectionPool;
use crate::primitives::end::{End, TOPICS_HEADER, UNTOLD_MAX, WATERMARK_INTERVAL};
use crate::primitives::ids::{EndpointId, LaneId, Moment};
use crate::primitives::marker::Marker;
use crate::primitives::names::SEVERITY_HEADER;
use crate::primitives::vec_map::VecSet;

/// A longer list of topics is omitted.
const TOPICS_BYTES_MAX: usize = 1024;
/// How long a leader may take to connect or to respond, before another partition is tried.
const LEADER_TIME: Duration = Duration::from_secs(5);
/// After this many temporary errors in a row, the topic counts as unusable.
const FAILURES_MAX: u32 = 4;

/// How long an HTTP server may take to respond.
pub(super) const POST_TIME: Duration = Duration::from_secs(10);
/// The pause after an HTTP request without a response. It quadruples up to the maximum.
const POST_PAUSE: Duration = Duration::from_secs(1);
const POST_PAUSE_MAX: Duration = Duration::from_secs(300);

struct LedPartition {
    index: i32,
    leader: EndpointId,
}

pub(crate) struct WatermarkTopic {
    pub(crate) name: String,
    routing: Routing,
    /// The value of [`TOPICS_HEADER`].
    log_topics: Option<String>,
    /// `None` until the first metadata.
    partitions: Option<Vec<LedPartition>>,
    /// Selects the partition that is tried first.
    turn: usize,
    /// Whether the metadata must be renewed before the next request.
    is_stale: bool,
    /// When to look for another leader, if none is connected, or to send the next HTTP request.
    search_at: Moment,
    /// The lane of the unanswered HTTP request.
    posted_on: Option<LaneId>,
    unanswered_since: Option<Moment>,
    failures: u32,
    has_stored: bool,
    has_refused: bool,
    warning: Option<String>,
}

impl WatermarkTopic {
    /// Returns `None` if the destination has no such topic.
    pub(crate) fn new(settings: &Settings, seed: u64, is_relay: bool) -> Option<Self> {
        Some(Self {
            name: settings.watermarks_topic()?.to_owned(),
            routing: settings.target.scheme.routing,
            // A relay does not know which of its producers uses which topic.
            log_topics: first_log_topics(settings).filter(|_| !is_relay),
            partitions: None,
            turn: seed as usize,
            is_stale: false,
            search_at: Moment(0),
            posted_on: None,
            unanswered_since: None,
            failures: 0,
            has_stored: false,
            has_refused: false,
            warning: None,
        })
    }

    /// Notes that the client has records for the topic `name`.
    pub(crate) fn add_log_topic(&mut self, name: &str) {
        if let Some(topics) = &mut self.log_topics
            && !topics.split(',').any(|known| known == name)
        {
            if !topics.is_empty() {
                topics.push(',');
            }
            topics.push_str(name);
        }
        self.log_topics.take_if(|topics| topics.len() > TOPICS_BYTES_MAX);
    }

    pub(crate) fn needs_metadata(&self) -> bool {
        self.is_stale
    }

    /// Returns the broker to connect to for this topic, unless one of the `leaders` will do.
    pub(crate) fn further_leader(&self, leaders: &VecSet<EndpointId>) -> Option<EndpointId> {
        if self.in_turn().any(|partition| leaders.contains(&partition.leader)) {
            return None;
        }
        self.in_turn().next().map(|partition| partition.leader)
    }

    pub(crate) fn handle_metadata(&mut self, now: Moment, topics: &[Topic]) {
        self.is_stale = false;
        let Some(topic) = topics.iter().find(|topic| topic.name == self.name) else { return };
        if self.partitions.is_none() {
            self.search_at = now.after(LEADER_TIME);
        }

        let partitions = self.partitions.insert(Vec::new());
        for partition in &topic.partitions {
            if let Some(leader) = partition.leader.map(broker_endpoint) {
                partitions.push(LedPartition { index: partition.index, leader });
            }
        }

        match &topic.state {
            TopicState::Open | TopicState::Creating => {}
            TopicState::Missing(_) => self.note_refusal("the topic does not exist; create it"),
            TopicState::Refused(cause) => self.note_refusal(cause),
        }
    }

    pub(super) fn handle_answer(&mut self, answer: &Answer) {
        self.unanswered_since = None;
        self.posted_on = None;
        let cause = answer.reason().unwrap_or("the server does not take its records");
        match answer {
            Answer::Delivered(_) => {
                self.has_stored = true;
                self.failures = 0;
            }
            Answer::Retriable(error) if error.hint == RetryHint::Denied => self.note_refusal(cause),
            Answer::Retriable(_) | Answer::Itemized(_) => {
                self.try_another_leader();
                self.note_failure(cause);
            }
            _ => self.note_refusal(cause),
        }
    }

    /// Returns whether the latest error may pass with new metadata, as after a change of leader.
    pub(super) fn is_worth_retrying(&self) -> bool {
        self.is_stale && (1..FAILURES_MAX).contains(&self.failures)
    }

    /// Once a verifier may have seen a watermark, it waits for the end, whatever has failed since.
    pub(super) fn support(&self) -> PeerSupport {
        if self.has_refused && !self.has_stored {
            PeerSupport::Refused
        } else if self.partitions.is_some() || !self.is_partitioned() {
            PeerSupport::Supported
        } else {
            PeerSupport::Unknown
        }
    }

    /// Returns the warning about the first refusal, once.
    pub(super) fn take_warning(&mut self) -> Option<String> {
        self.warning.take()
    }

    /// Notes if the connection of the HTTP request has closed without a response.
    pub(super) fn check_post(&mut self, pool: &mut ConnectionPool, now: Moment) {
        let is_lost =
            |lane: &mut LaneId| !pool.session(*lane).is_some_and(|it| it.is_posting_ends());
        if self.posted_on.take_if(is_lost).is_some() {
            let pause = POST_PAUSE.saturating_mul(4_u32.saturating_pow(self.failures));
            self.search_at = now.after(pause.min(POST_PAUSE_MAX));
            self.note_failure("the server does not respond");
        }
    }

    /// Returns whether the latest metadata shows no partition to write to, or HTTP requests pause
    /// for longer than a closing client waits.
    pub(super) fn is_unavailable(&self, now: Moment) -> bool {
        if !self.is_partitioned() {
            return self.search_at.since(now) > POST_PAUSE;
        }
        self.partitions.as_ref().is_some_and(Vec::is_empty)
    }

    /// Looks for a leader that takes the waiting ends. Without one, returns when to call again.
    pub(super) fn search(&mut self, pool: &mut ConnectionPool, now: Moment) -> Option<Moment> {
        if !self.is_partitioned() {
            return (now < self.search_at).then_some(self.search_at);
        }

        let is_silent = self.unanswered_since.is_some_and(|at| now.since(at) >= LEADER_TIME);
        if self.partitions.is_none() || (self.route(pool).is_some() && !is_silent) {
            return None;
        }
        if now < self.search_at {
            return Some(self.search_at);
        }

        self.try_another_leader();
        let pause = if self.is_unavailable(now) { WATERMARK_INTERVAL } else { LEADER_TIME };
        self.search_at = now.after(pause);
        Some(now)
    }

    /// Returns a partition that can be written now, after the lane of its leader.
    pub(super) fn route(&self, pool: &mut ConnectionPool) -> Option<(LaneId, i32)> {
        if !self.is_partitioned() {
            if self.posted_on.is_some() || pool.now() < self.search_at {
                return None;
            }
            let mut lanes = pool.ids();
            let is_idle = |lane: &LaneId| pool.session(*lane).is_some_and(|it| it.can_post_ends());
            return Some((lanes.find(is_idle)?, 0));
        }
        if self.is_stale {
            return None;
        }
        self.in_turn().find_map(|partition| {
            let is_to_leader = |lane: &LaneId| {
                let connection = pool.connection(*lane);
                connection.is_some_and(|it| it.is_open && it.target.endpoint == partition.leader)
            };
            Some((pool.ids().find(is_to_leader)?, partition.index))
        })
    }

    /// Sends `ends` in one batch. Returns the lane whose response will have `token`.
    pub(super) fn send(
        &mut self,
        pool: &mut ConnectionPool,
        now: Moment,
        token: u64,
        ends: &[End],
    ) -> Option<LaneId> {
        let (lane, partition) = self.route(pool)?;

        let batch = self.batch_of(ends, pool.wall_ms());
        let is_sent = if self.is_partitioned() {
            pool.cluster(lane)?.produce_ends(now, token, &self.name, partition, &batch)
        } else {
            let style = pool.settings.batch.document_style();
            let deadline = now.after(POST_TIME);
            let ends = PostedEnds { token, topic: &self.name, batch: &batch, style, deadline };
            pool.session(lane)?.post_ends(ends)
        };
        if !is_sent {
            return None;
        }

        self.posted_on = (!self.is_partitioned()).then_some(lane);
        self.unanswered_since.get_or_insert(now);
        Some(lane)
    }

    /// Returns how many ends a request may have, given the limit for a broker. An HTTP
    /// connection takes one request at a time, so that must have all.
    pub(super) fn request_ends_max(&self, for_broker: usize) -> usize {
        if self.is_partitioned() { for_broker } else { UNTOLD_MAX }
    }

    fn batch_of(&self, ends: &[End], time_ms: i64) -> Vec<u8> {
        let topics = self.log_topics.as_deref().filter(|topics| !topics.is_empty());
        let mut batch = PlainBatch::default();
        for end in ends {
            let key = end.instance.to_string();
            if self.is_partitioned() {
                let header = topics.map(|it| (TOPICS_HEADER, Some(it.as_bytes())));
                batch.push(key.as_bytes(), end.to_string().as_bytes(), header.as_slice());
            } else {
                let text = Marker { topics, end: end.clone() }.to_string();
                batch.push(key.as_bytes(), text.as_bytes(), &[(SEVERITY_HEADER, Some(b"INFO"))]);
            }
        }
        batch.finish(0, ends.len() as i32, time_ms)
    }

    pub(super) fn is_partitioned(&self) -> bool {
        self.routing == Routing::Partitions
    }

    fn in_turn(&self) -> impl Iterator<Item = &LedPartition> {
        let partitions = self.partitions.as_deref().unwrap_or_default();
        let first = self.turn.checked_rem(partitions.len()).unwrap_or(0);
        partitions[first..].iter().chain(&partitions[..first])
    }

    fn try_another_leader(&mut self) {
        self.turn = self.turn.wrapping_add(1);
        self.is_stale = self.is_partitioned();
        self.unanswered_since = None;
    }

    fn note_failure(&mut self, cause: &str) {
        self.failures = self.failures.saturating_add(1);
        if self.failures >= FAILURES_MAX {
            self.note_refusal(cause);
        }
    }

    fn note_refusal(&mut self, cause: &str) {
        if self.has_refused {
            return;
        }
        self.has_refused = true;
        self.warning = Some(format!(
            "cannot write to watermarks.topic {}: {cause}. No record is affected, but `logdrive \
             verify` cannot tell whether the latest ones have arrived",
            self.name
        ));
    }
}

/// Returns the list of topics before any record, or `None` if the server keeps all in one place.
fn first_log_topics(settings: &Settings) -> Option<String> {
    let Some(api) = settings.target.scheme.api else { return Some(settings.topic.clone()) };
    let separates_topics = match api.paths {
        Paths::Whole => settings.http.request.path.is_none(),
        Paths::Base(_) => false,
        Paths::BaseAndIndex(_) => true,
    };
    separates_topics.then(String::new)
}
