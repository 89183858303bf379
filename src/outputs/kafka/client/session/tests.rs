//! Tests a session against scripted broker responses, which the `wire` module encodes.

use super::*;
use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::server;
use crate::outputs::kafka::wire::api_versions::ApiRange;
use crate::outputs::kafka::wire::frame::FrameError;
use crate::outputs::kafka::wire::{
    Reader, RequestHeader, Writer, api_versions, header, metadata, produce,
};

const TIMEOUT: Duration = Duration::from_secs(30);
const START: Moment = Moment(1_000_000_000);

fn options(acks: Acks) -> SessionOptions {
    SessionOptions {
        accepts_notices: false,
        client_id: "sdk".to_owned(),
        acks,
        request_timeout: TIMEOUT,
        frame_bytes_max: 4096,
        request_bytes_max: 1_000,
        small_requests_max: 5,
        uses_api_versions_v0: false,
        authentication: None,
    }
}

fn negotiating(acks: Acks) -> Session {
    Session::new(options(acks), START).unwrap()
}

/// A session that is ready and has nothing left to poll.
fn ready_with(acks: Acks, apis: &[ApiRange]) -> Session {
    let mut session = negotiating(acks);
    session.poll_transmit().unwrap();
    let response =
        api_versions::Response { error: ErrorCode::None, apis: apis.to_vec(), throttle_ms: 0 };
    let bytes = answer(ApiKey::ApiVersions, 3, 0, |writer| response.encode(3, writer));
    session.handle_bytes(START, &bytes).unwrap();
    assert_eq!(session.poll_event(), Some(Event::Ready));
    session
}

fn ready(acks: Acks) -> Session {
    ready_with(acks, &server::SUPPORTED)
}

fn answer(
    api: ApiKey,
    version: i16,
    correlation_id: i32,
    body: impl FnOnce(&mut Writer<'_>),
) -> Vec<u8> {
    let mut out = Vec::new();
    let mut writer = Writer::frame(&mut out);
    header::encode_response_header(&mut writer, api, version, correlation_id);
    body(&mut writer);
    writer.finish(0).unwrap();
    out
}

fn produced(correlation_id: i32, error: ErrorCode, throttle_ms: i32) -> Vec<u8> {
    produced_in("logs", correlation_id, error, throttle_ms)
}

fn produced_in(topic: &str, correlation_id: i32, error: ErrorCode, throttle_ms: i32) -> Vec<u8> {
    let partition = produce::PartitionOutcome {
        base_offset: 42,
        ..produce::PartitionOutcome::failed(3, error)
    };
    let response = produce::Response {
        topics: vec![produce::TopicOutcome { name: topic, partitions: vec![partition] }],
        throttle_ms,
        node_endpoints: Vec::new(),
    };
    answer(ApiKey::Produce, 8, correlation_id, |writer| response.encode(8, writer))
}

fn produce(session: &mut Session, now: Moment, token: u64) {
    let header = [token as u8; HEADER_BYTES];
    let batch = ProduceRequest { topic: "logs", partition: 3, token, header, body_bytes: 31 };
    session.produce(now, batch).unwrap();
}

fn token_of(event: Option<Event>) -> u64 {
    match event {
        Some(Event::Produced(produced)) => produced.token,
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_first_request_is_api_versions_and_commands_wait_for_its_answer() {
    let mut session = negotiating(Acks::All);
    assert_eq!(session.request_heartbeat(START), Err(CommandError::NotReady));
    let transmit = session.poll_transmit().unwrap();
    assert_eq!(transmit.head[4..8], [0, 18, 0, 3]);
    assert_eq!((transmit.batch, transmit.tail), (None, &[][..]));
    assert_eq!(session.poll_timeout(), Some(START.after(TIMEOUT)));
}

#[test]
fn api_versions_is_retried_as_version_0_after_unsupported_version() {
    let mut session = negotiating(Acks::All);
    session.poll_transmit().unwrap();
    let refusal = server::api_versions_unsupported();
    let bytes = answer(ApiKey::ApiVersions, 0, 0, |writer| refusal.encode(0, writer));
    session.handle_bytes(START, &bytes).unwrap();
    let again = session.poll_transmit().unwrap();
    assert_eq!(server::Request::decode(&again.head[4..]).unwrap().1, server::Request::ApiVersions);
    assert_eq!(again.head[6..8], [0, 0]);
    let offer = server::api_versions_response(false);
    let bytes = answer(ApiKey::ApiVersions, 0, 1, |writer| offer.encode(0, writer));
    session.handle_bytes(START, &bytes).unwrap();
    assert_eq!(session.poll_event(), Some(Event::Ready));
    assert_eq!(session.versions().unwrap().produce, 8);
}

#[test]
fn a_broker_that_refuses_version_0_as_well_ends_the_session() {
    let mut session = negotiating(Acks::All);
    for correlation_id in 0..2 {
        session.poll_transmit().unwrap();
        let refusal = server::api_versions_unsupported();
        let bytes = answer(ApiKey::ApiVersions, 0, correlation_id, |w| refusal.encode(0, w));
        let outcome = session.handle_bytes(START, &bytes);
        match correlation_id {
            0 => outcome.unwrap(),
            _ => assert_eq!(outcome, Err(SessionError::Refused(ErrorCode::UnsupportedVersion))),
        }
    }
    assert_eq!(session.request_heartbeat(START), Err(CommandError::Ended));
}

#[test]
fn pipelined_batches_are_answered_in_order_however_the_bytes_are_cut() {
    let mut session = ready(Acks::All);
    for token in 10..15 {
        produce(&mut session, START, token);
    }
    assert_eq!(session.in_flight(), 5);
    for token in 10..15 {
        let transmit = session.poll_transmit().unwrap();
        let batch = transmit.batch.unwrap();
        assert_eq!((batch.token, batch.header[0], batch.body_bytes), (token, token as u8, 31));
        assert_eq!(transmit.head[transmit.head.len() - 4..], [0, 0, 0, 92]);
    }
    let stream: Vec<u8> = (1..6).flat_map(|id| produced(id, ErrorCode::None, 0)).collect();
    for byte in stream {
        session.handle_bytes(START, &[byte]).unwrap();
    }
    for token in 10..15 {
        let Some(Event::Produced(produced)) = session.poll_event() else { panic!() };
        let Outcome::Answered(answer) = produced.outcome else { panic!() };
        assert_eq!(
            (produced.token, answer.error, answer.base_offset),
            (token, ErrorCode::None, 42)
        );
    }
    assert_eq!((session.in_flight(), session.poll_timeout()), (0, None));
}

#[test]
fn an_out_of_order_or_unsolicited_response_ends_the_session_without_outcomes() {
    let mut session = ready(Acks::All);
    produce(&mut session, START, 10);
    produce(&mut session, START, 11);
    session.poll_transmit().unwrap();
    let unexpected = SessionError::UnexpectedResponse { received: 2, expected: Some(1) };
    let bytes = produced(2, ErrorCode::None, 0);
    assert_eq!(session.handle_bytes(START, &bytes), Err(unexpected.clone()));
    assert_eq!(session.handle_bytes(START, &[]), Err(unexpected), "it stays ended");
    assert_eq!((session.poll_transmit(), session.poll_timeout()), (None, None));
    assert_eq!(session.in_flight(), 2);

    let nothing = SessionError::UnexpectedResponse { received: 7, expected: None };
    let bytes = produced(7, ErrorCode::None, 0);
    assert_eq!(ready(Acks::All).handle_bytes(START, &bytes), Err(nothing));
}

#[test]
fn a_response_to_an_unsent_request_is_an_error() {
    let mut session = ready(Acks::All);
    produce(&mut session, START, 10);
    let bytes = produced(1, ErrorCode::None, 0);
    let lie = SessionError::UnexpectedResponse { received: 1, expected: Some(1) };
    assert_eq!(session.handle_bytes(START, &bytes), Err(lie));
    assert_eq!(session.poll_event(), None, "no space is released by it");
}

#[test]
fn a_response_for_another_partition_is_an_error() {
    let mut session = ready(Acks::All);
    produce(&mut session, START, 10);
    session.poll_transmit().unwrap();
    let bytes = produced_in("other", 1, ErrorCode::None, 0);
    let outcome = session.handle_bytes(START, &bytes);
    let api = ApiKey::Produce;
    assert!(matches!(outcome, Err(SessionError::InvalidResponse { api: of, .. }) if of == api));
    assert_eq!((session.poll_event(), session.in_flight()), (None, 1), "it is in doubt");
}

#[test]
fn a_throttle_pauses_sending_and_extends_deadlines() {
    let mut session = ready(Acks::All);
    produce(&mut session, START, 10);
    produce(&mut session, START, 11);
    session.poll_transmit().unwrap();
    session.poll_transmit().unwrap();
    session.handle_bytes(START, &produced(1, ErrorCode::None, 5_000)).unwrap();
    let Some(Event::Produced(event)) = session.poll_event() else { panic!() };
    assert_eq!(event.throttle, Duration::from_secs(5));
    let silence_ends = START.after(Duration::from_secs(5));
    assert_eq!(session.poll_timeout(), Some(silence_ends), "the end is news for the driver");
    produce(&mut session, START, 12);
    assert_eq!(session.poll_transmit(), None);
    assert_eq!(session.poll_timeout(), Some(silence_ends));
    session.handle_timeout(Moment(silence_ends.0 - 1)).unwrap();
    assert_eq!(session.poll_transmit(), None);
    session.handle_timeout(silence_ends).unwrap();
    assert!(session.poll_transmit().is_some());
    assert_eq!(session.poll_timeout(), Some(silence_ends.after(TIMEOUT)));
}

#[test]
fn a_throttle_is_bounded_and_a_negative_one_is_ignored() {
    for (throttle_ms, silence) in [(i32::MAX, THROTTLE_MAX), (-5, Duration::ZERO)] {
        let mut session = ready(Acks::All);
        produce(&mut session, START, 10);
        session.poll_transmit().unwrap();
        session.handle_bytes(START, &produced(1, ErrorCode::None, throttle_ms)).unwrap();
        produce(&mut session, START.after(silence), 11);
        assert!(session.poll_transmit().is_some(), "{throttle_ms}");
    }
}

#[test]
fn a_response_that_is_overdue_ends_the_session() {
    let mut session = ready(Acks::All);
    produce(&mut session, START, 10);
    session.poll_transmit().unwrap();
    let due = session.poll_timeout().unwrap();
    session.handle_timeout(Moment(due.0 - 1)).unwrap();
    let timed_out = SessionError::RequestTimedOut { api: ApiKey::Produce, timeout: TIMEOUT };
    assert_eq!(session.handle_timeout(due), Err(timed_out));
    assert_eq!(session.in_flight(), 1);
}

#[test]
fn without_acks_a_batch_is_unconfirmed_once_it_is_written() {
    let mut session = ready(Acks::None);
    produce(&mut session, START, 10);
    session.request_heartbeat(START).unwrap();
    session.poll_transmit().unwrap();
    session.poll_transmit().unwrap();
    assert_eq!((session.poll_event(), session.in_flight()), (None, 1));
    session.handle_written(10);
    let Some(Event::Produced(produced)) = session.poll_event() else { panic!() };
    assert_eq!((produced.token, produced.outcome), (10, Outcome::Unconfirmed));
    assert_eq!(session.in_flight(), 0);
    // The batch has consumed a correlation ID, so the heartbeat's response has the next one.
    session.handle_bytes(START, &empty_metadata(2)).unwrap();
    assert_eq!(session.poll_event(), Some(Event::HeartbeatAnswered));
}

#[test]
fn a_batch_that_cannot_be_written_in_time_ends_the_session_without_acks_too() {
    let mut session = ready(Acks::None);
    produce(&mut session, START, 10);
    session.poll_transmit().unwrap();
    let due = session.poll_timeout().unwrap();
    let timed_out = SessionError::RequestTimedOut { api: ApiKey::Produce, timeout: TIMEOUT };
    assert_eq!(session.handle_timeout(due), Err(timed_out));
}

#[test]
fn with_acks_a_written_batch_still_waits_for_its_response() {
    let mut session = ready(Acks::Leader);
    produce(&mut session, START, 10);
    session.poll_transmit().unwrap();
    session.handle_written(10);
    assert_eq!(session.poll_event(), None);
    session.handle_bytes(START, &produced(1, ErrorCode::NotEnoughReplicas, 0)).unwrap();
    assert_eq!(token_of(session.poll_event()), 10);
}

#[test]
fn an_oversized_frame_and_another_protocol_end_the_session_before_their_bytes_arrive() {
    let announced = 4097u32;
    let mut session = ready(Acks::All);
    let too_large = FrameError::TooLarge { announced, limit: 4096 };
    assert_eq!(
        session.handle_bytes(START, &announced.to_be_bytes()),
        Err(SessionError::Frame(too_large))
    );
    let outcome = ready(Acks::All).handle_bytes(START, b"HTTP/1.1 400 Bad Request\r\n");
    assert!(matches!(outcome, Err(SessionError::Frame(FrameError::Foreign(_)))));
}

#[test]
fn a_producer_id_or_its_refusal_is_reported() {
    for (error, id, event) in [
        (ErrorCode::None, 77, Event::ProducerId { producer_id: 77, producer_epoch: 0 }),
        (
            ErrorCode::ClusterAuthorizationFailed,
            -1,
            Event::ProducerIdFailed(ErrorCode::ClusterAuthorizationFailed),
        ),
    ] {
        let mut session = ready(Acks::All);
        session.request_producer_id(START).unwrap();
        session.poll_transmit().unwrap();
        let response = init_producer_id::Response {
            throttle_ms: 0,
            error,
            producer_id: id,
            producer_epoch: 0,
        };
        let bytes = answer(ApiKey::InitProducerId, 1, 1, |w| response.encode(1, w));
        session.handle_bytes(START, &bytes).unwrap();
        assert_eq!(session.poll_event(), Some(event));
    }
    let mut session = ready_with(Acks::All, &server::SUPPORTED[..4]);
    let refused = CommandError::NotOffered(ApiKey::InitProducerId);
    assert_eq!(session.request_producer_id(START), Err(refused));
}

fn partition(index: i32, leader_id: i32) -> metadata::Partition {
    metadata::Partition {
        error: ErrorCode::None,
        index,
        leader_id,
        leader_epoch: 4,
        replicas: vec![],
        in_sync_replicas: vec![],
        offline_replicas: vec![],
    }
}

fn metadata_answer(port: i32, partitions: Vec<metadata::Partition>) -> Vec<u8> {
    let response = metadata::Response {
        error: ErrorCode::None,
        throttle_ms: 0,
        brokers: vec![metadata::Broker { node_id: 1, host: "b1", port, rack: None }],
        cluster_id: None,
        controller_id: 1,
        topics: vec![metadata::Topic {
            error: ErrorCode::None,
            name: "logs",
            id: metadata::NO_TOPIC_ID,
            is_internal: false,
            partitions,
        }],
    };
    answer(ApiKey::Metadata, 8, 1, |writer| response.encode(8, writer))
}

fn empty_metadata(correlation_id: i32) -> Vec<u8> {
    let response = metadata::Response {
        error: ErrorCode::None,
        throttle_ms: 0,
        brokers: vec![],
        cluster_id: None,
        controller_id: -1,
        topics: vec![],
    };
    answer(ApiKey::Metadata, 8, correlation_id, |writer| response.encode(8, writer))
}

#[test]
fn metadata_is_sorted_by_partition_or_rejected_as_invalid() {
    let queue_request = |bytes: &[u8]| {
        let mut session = ready(Acks::All);
        session.request_metadata(START, &["logs"], true).unwrap();
        session.poll_transmit().unwrap();
        session.handle_bytes(START, bytes).map(|()| session.poll_event())
    };
    let view = match queue_request(&metadata_answer(9092, vec![partition(1, -1), partition(0, 1)]))
    {
        Ok(Some(Event::Metadata(view))) => view,
        other => panic!("{other:?}"),
    };
    assert_eq!((view.brokers[0].host.as_str(), view.brokers[0].port), ("b1", 9092));
    let leaders: Vec<_> = view.topics[0].partitions.iter().map(|p| (p.index, p.leader)).collect();
    assert_eq!(leaders, [(0, Some(1)), (1, None)]);
    for impossible in [
        metadata_answer(70_000, vec![]),
        metadata_answer(9092, vec![partition(-1, 1)]),
        metadata_answer(9092, vec![partition(0, 1), partition(0, 1)]),
    ] {
        assert!(matches!(queue_request(&impossible), Err(SessionError::InvalidResponse { .. })));
    }
}

#[test]
fn a_request_to_bootstrap_again_ends_the_session() {
    let apis = server::SUPPORTED.map(|api| match api.api_key == ApiKey::Metadata as i16 {
        true => ApiRange { version_max: 13, ..api },
        false => api,
    });
    let mut session = ready_with(Acks::All, &apis);
    session.request_metadata(START, &["logs"], true).unwrap();
    session.poll_transmit().unwrap();
    let (error, brokers, topics) = (ErrorCode::RebootstrapRequired, vec![], vec![]);
    let response = metadata::Response {
        throttle_ms: 0,
        brokers,
        cluster_id: None,
        controller_id: -1,
        topics,
        error,
    };
    let bytes = answer(ApiKey::Metadata, 13, 1, |writer| response.encode(13, writer));
    assert_eq!(session.handle_bytes(START, &bytes), Err(SessionError::MetadataRefused(error)));
}

#[test]
fn a_batch_that_cannot_be_encoded_is_refused_and_consumes_no_correlation_id() {
    let mut session = ready(Acks::All);
    let header = [0; HEADER_BYTES];
    let huge =
        ProduceRequest { topic: "logs", partition: 0, token: 1, header, body_bytes: u32::MAX };
    assert!(matches!(session.produce(START, huge), Err(CommandError::Encode(_))));
    assert_eq!((session.in_flight(), session.poll_transmit()), (0, None));
    produce(&mut session, START, 2);
    let transmit = session.poll_transmit().unwrap();
    let header = RequestHeader::decode(&mut Reader::new(&transmit.head[4..])).unwrap();
    assert_eq!(header.correlation_id, 1);
}

#[test]
fn requests_without_answers_are_bounded() {
    let mut session = ready(Acks::All);
    for _ in 0..REQUESTS_MAX {
        session.request_heartbeat(START).unwrap();
    }
    let refused = CommandError::TooManyRequests(REQUESTS_MAX);
    assert_eq!(session.request_heartbeat(START), Err(refused));
}

proptest::proptest! {
    #[test]
    fn a_garbage_response_ends_the_session_without_an_outcome(
        bytes in proptest::collection::vec(proptest::num::u8::ANY, 0..200),
        correlation_id in 0i32..3,
    ) {
        let mut session = ready(Acks::All);
        produce(&mut session, START, 10);
        session.poll_transmit().unwrap();
        let frame = answer(ApiKey::Produce, 8, correlation_id, |writer| writer.raw(&bytes));
        let ended = session.handle_bytes(START, &frame).is_err();
        proptest::prop_assert!(ended);
        proptest::prop_assert_eq!(session.poll_event(), None);
        // Raw bytes may be read as the size of a frame that is still incomplete.
        let _ = ready(Acks::All).handle_bytes(START, &bytes);
    }
}

#[test]
fn partitions_and_topics_share_a_request_and_get_their_own_outcomes() {
    let places = [("logs", 3), ("audit", 0), ("logs", 1)];
    for (answered, is_valid) in
        [(&[2, 0, 1][..], true), (&[0, 1], true), (&[], false), (&[0, 1, 1], false)]
    {
        let mut session = ready(Acks::All);
        for (token, (topic, partition)) in (0..).zip(places) {
            let header = [0; HEADER_BYTES];
            let batch = ProduceRequest { topic, partition, token, header, body_bytes: 1 };
            session.produce(START, batch).unwrap();
        }
        assert_eq!(std::iter::from_fn(|| session.poll_transmit()).count(), 3);
        let topics = answered.iter().map(|index| {
            let (name, partition) = places[*index];
            let error = ErrorCode::from(*index as i16);
            produce::TopicOutcome {
                name,
                partitions: vec![produce::PartitionOutcome::failed(partition, error)],
            }
        });
        let response = produce::Response {
            topics: topics.collect(),
            throttle_ms: 0,
            node_endpoints: Vec::new(),
        };
        let bytes = answer(ApiKey::Produce, 8, 1, |writer| response.encode(8, writer));
        assert_eq!(session.handle_bytes(START, &bytes).is_ok(), is_valid);
        for token in (0..3).filter(|_| is_valid) {
            let Some(Event::Produced(produced)) = session.poll_event() else { panic!() };
            if token as usize >= answered.len() {
                assert_eq!(produced.outcome, Outcome::Omitted);
                continue;
            }
            let Outcome::Answered(answer) = produced.outcome else { panic!() };
            assert_eq!((produced.token, answer.error.number() as u64), (token, token));
        }
        assert_eq!(session.poll_event(), None);
    }
}
