//! Fuzz harness for HTTP responses, including the bodies that Elasticsearch and OTLP return.

use std::time::Duration;

use crate::batch::{Builder, Compressor, Record};
use crate::outputs::scheme::Scheme;
use crate::outputs::session::{
    Acks, Answer, ConnectionInfo, Event, Options, Outgoing, Portion, Session,
};
use crate::outputs::{elasticsearch, lines, otlp};
use crate::primitives::ids::{BatchIdentity, InstanceId, Moment};

const NOW: Moment = Moment(1);
const RECORDS: u32 = 2;

/// Feeds `input` to the HTTP outputs as a server's response. Checks that the batch in flight gets
/// at most one outcome, regardless of how the response is split into reads. `input` is tried both
/// as a whole response and as the body of a 200 response.
pub fn http_response(input: &[u8]) {
    let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", input.len());
    let wrapped = [head.as_bytes(), input].concat();
    for scheme in [&elasticsearch::ELASTICSEARCH, &otlp::OTLP] {
        assert_eq!(outcomes(scheme, &wrapped, usize::MAX).len(), 1);
    }
    let whole = outcomes(&lines::HTTP, input, usize::MAX);
    assert!(whole.len() <= 1);
    assert_eq!(outcomes(&lines::HTTP, input, 1 + input.len() / 64), whole);
}

fn outcomes(scheme: &Scheme, response: &[u8], read_bytes: usize) -> Vec<String> {
    let mut session = awaiting_response(scheme);
    let _closed_on_error =
        response.chunks(read_bytes).try_for_each(|read| session.handle_bytes(NOW, read));
    let mut outcomes = Vec::new();
    while let Some(event) = session.poll_event() {
        let Event::Answered { answer, .. } = event else { continue };
        if let Answer::Itemized(errors) = &answer {
            assert!(errors.iter().all(|error| error.index < RECORDS));
        }
        outcomes.push(format!("{answer:?}"));
    }
    outcomes
}

/// Returns a session that has sent one batch and is waiting for the response.
fn awaiting_response(scheme: &Scheme) -> Box<dyn Session> {
    let (mut builder, mut body) = (Builder::with_capacity(0), Vec::new());
    for _ in 0..RECORDS {
        builder.push(&Record {
            timestamp_ms: 0,
            key: None,
            value: Some(b"a"),
            headers: std::iter::empty(),
        });
    }
    let identity = BatchIdentity {
        instance: InstanceId([0; 16]),
        batch: 0,
        first_record: 0,
        record_count: RECORDS,
    };
    let sealed = builder.seal(&identity, &mut Compressor::none(), &mut body).expect("valid batch");
    let mut connect = (scheme.connect)(Options {
        client_id: String::new(),
        acks: Acks::All,
        request_timeout: Duration::from_secs(1),
        acknowledgement_deadline: scheme.acknowledgement_deadline,
        request_bytes_max: 1 << 20,
        host: None,
        syslog: Default::default(),
        bulk: Default::default(),
        id_field: None,
        line_bytes_max: usize::MAX,
        http: Default::default(),
    });
    let info = ConnectionInfo {
        now: NOW,
        host: "host",
        port: 1,
        credentials: None,
        headers: &[],
        nonce: Default::default(),
    };
    let mut session = connect(info).expect("only credentials can be invalid");
    let (header, body_bytes) = (sealed.header, sealed.body_bytes);
    session.send(
        NOW,
        Outgoing {
            topic: "logs",
            partition: 0,
            token: 0,
            header,
            body_bytes,
            batches_max: 1,
            flattening: Default::default(),
            style: Default::default(),
            portion: Portion { skipped: 0, records: RECORDS, request_bytes_max: usize::MAX },
            source: Default::default(),
        },
    );
    let batch = session.poll_transmit().and_then(|transmit| transmit.batch).expect("one batch");
    session.encode(&batch, &body);
    let events = Vec::from_iter(std::iter::from_fn(|| session.poll_event()));
    assert!(matches!(events[..], [Event::Ready, Event::Included { .. }]));
    session
}
