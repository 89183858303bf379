//! Checks a broker or receiver: handshake, authentication, topic metadata and producer ID.

use logdrive::internals::cli::connection::session::{Event, Routing, Topic, TopicState};

use super::verdict::Verdict;
use crate::connection::{Connection, Probe, Result};

pub(super) fn check(probe: &Probe<'_>, connection: &mut Connection) -> Result<Verdict> {
    let settings = probe.settings;
    let mut session = settings.connect()(probe.connection_info(connection)?)?;
    let mut names = vec![settings.topic.as_str()];
    names.extend(settings.session.watermarks_topic.as_deref());

    let cluster = loop {
        match probe.next_event(connection, &mut *session)? {
            Event::Ready => {
                let cluster = session.cluster().ok_or("the protocol has no metadata")?;
                // Responses come in order, so the metadata is the last one.
                if settings.session.idempotence && cluster.lacks_producers().is_none() {
                    cluster.request_producer_id(connection.now());
                }
                cluster.request_metadata(connection.now(), &names, false);
            }
            Event::Producer(Err(cause)) => {
                return Err(format!("{cause}; grant write access to the topic").into());
            }
            Event::Metadata(cluster) => break cluster,
            _ => {}
        }
    };

    let mut verdict = Verdict::default();
    if settings.target.scheme.routing == Routing::AnyServer {
        return Ok(verdict);
    }

    let name = &settings.topic;
    let topic = find(&cluster.topics, name)?;
    match &topic.state {
        TopicState::Open if topic.partitions.iter().all(|it| it.leader.is_none()) => {
            return Err(format!("no partition of topic {name} has a leader").into());
        }
        TopicState::Open | TopicState::Creating => {}
        TopicState::Missing(_) if settings.session.topic_auto_create => {
            verdict.note = Some(format!(
                "topic {name} does not exist; the broker must create it automatically"
            ));
        }
        TopicState::Missing(cause) | TopicState::Refused(cause) => {
            return Err(format!("topic {name}: {cause}").into());
        }
    }

    if let Some(name) = &settings.session.watermarks_topic {
        check_watermarks(find(&cluster.topics, name)?)?;
    }
    verdict.brokers = cluster.brokers.into_iter().map(|it| (it.host, it.port)).collect();
    Ok(verdict)
}

fn find<'a>(topics: &'a [Topic], name: &str) -> Result<&'a Topic> {
    let topic = topics.iter().find(|topic| topic.name == name);
    Ok(topic.ok_or("the metadata response omits the topic")?)
}

fn check_watermarks(topic: &Topic) -> Result<()> {
    let cause = match &topic.state {
        TopicState::Open if topic.partitions.iter().all(|it| it.leader.is_none()) => {
            "no partition has a leader"
        }
        TopicState::Open | TopicState::Creating => return Ok(()),
        TopicState::Missing(_) => "the topic does not exist; create it, since clients never do",
        TopicState::Refused(cause) => cause,
    };
    Err(format!("watermarks.topic {}: {cause}", topic.name).into())
}
