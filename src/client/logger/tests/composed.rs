//! A client treats a composed record like the same line from a framework's formatter.

#![allow(clippy::unwrap_used, reason = "helpers of tests are tests")]

use std::time::Duration;

use fastrand::Rng;

use crate::client::logger::adapter_api::{AdapterApi, Call};
use crate::primitives::error::Code;
use crate::record::directives::Origin;
use crate::record::site::composed::sample::Sample;
use crate::record::site::composed::{Attribute, Composed, Part};
use crate::record::site::{Descriptor, Dialect, Kind, Location, Raw, SiteId, Values};
use crate::record::tag::{SiteTag, Tag};
use crate::record::width::Width;
use crate::record::{Severity, Structured};
use crate::{Client, Config};

const TIME: u64 = 1 << 60;

fn open(url: &str) -> Client {
    Client::start(&Config::from_url(url).unwrap()).unwrap()
}

fn pack(values: &[Raw<'_>]) -> Vec<u8> {
    let mut packed = Vec::from_iter(values.words().flat_map(u64::to_le_bytes));
    for at in 0..values.len() {
        packed.extend(values.bytes(at).unwrap_or_default());
    }
    packed
}

/// Packs the values, so that unusual calls pass both `write_packed` and what it falls back to.
fn log(client: &Client, severity: Severity, id: SiteId, values: &[Raw<'_>]) -> Result<(), Code> {
    let api = AdapterApi::of(client);
    let route = api.route(severity, Call::default()).unwrap();
    api.write_packed(route, id, &pack(values), None, TIME, Tag::default())
}

/// Logs the same records to the first client as values, and to the second as finished lines.
fn log_both(composed: &Client, formatted: &Client) {
    let rng = &mut Rng::with_seed(1);
    let options = AdapterApi::of(composed).options();
    let tag = Tag::from(SiteTag::new(Origin { logger: b"db", ..Origin::default() }, 0, b"site"));
    for number in 0..100 {
        let sample = Sample::new(number, options.writes_lines);
        for words_max in [4, 4, 4, 1500] {
            let values = sample.values(rng, words_max);
            let route = AdapterApi::of(composed).route(Severity::Info, Call::default()).unwrap();
            let raw = values.raw();
            let api = AdapterApi::of(composed);
            if number % 2 == 0 {
                api.write_composed(route, sample.id, &raw, None, TIME, tag).unwrap();
            } else {
                api.write_packed(route, sample.id, &pack(&raw), None, TIME, tag).unwrap();
            }
            let (text, fields) = sample.formatted(&values, options.sends_types);
            let body =
                Structured { fields: fields.fields(), time: Some(TIME), text: text.as_bytes() };
            AdapterApi::of(formatted).write_message(route, None, body, tag).unwrap();
        }
    }
}

#[test]
fn redaction_and_truncation_give_the_same_records() {
    for options in
        ["format=ecs", "redact=pin", "record.bytes_max=4KiB", "record.bytes_max=32KiB&redact=pin"]
    {
        let [composed, formatted] = [(); 2].map(|()| open(&format!("memory://?{options}")));
        log_both(&composed, &formatted);
        let records = composed.take_records();
        assert_eq!(records.len(), 400);
        assert!(records == formatted.take_records(), "{options}");
    }
}

#[test]
fn a_file_gets_the_same_bytes() {
    for options in ["redact=pin", "record.bytes_max=32KiB"] {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().display();
        let url = |name| format!("file://{path}/{name}.log?name={name}&ring.dir={path}&{options}");
        let clients = ["composed", "formatted"].map(|name| open(&url(name)));
        log_both(&clients[0], &clients[1]);
        for client in clients {
            client.close(Duration::from_secs(60)).unwrap();
        }
        let read = |name| std::fs::read(dir.path().join(name)).unwrap();
        assert!(read("composed.log").len() > 100_000);
        assert!(read("composed.log") == read("formatted.log"), "{options}");
    }
}

#[test]
fn a_value_that_occurs_many_times_cannot_exceed_the_record_limit() {
    let composed = Composed {
        kinds: &[Kind::Text],
        message: &[Part::Value(0, Width::ANY); 100],
        end: None,
        attributes: &[],
        template: b"",
        flags: 0,
    };
    let client = open("memory://?record.bytes_max=64KiB");
    log(&client, Severity::Info, composed.register().unwrap(), &[Raw::Bytes(&[b'x'; 1000])])
        .unwrap();
    assert_eq!(client.take_records()[0].attribute("truncated"), Some("true"));
}

#[test]
fn an_error_ships_the_recorded_calls_of_its_request() {
    let value = [Part::Value(0, Width::ANY)];
    let composed = Composed {
        kinds: &[Kind::Text],
        message: &[Part::Text(b"in "), value[0]],
        end: None,
        attributes: &[Attribute { name: "request_id", parts: &value }],
        template: b"",
        flags: 0,
    };
    let id = composed.register().unwrap();
    let client = open("memory://?level=info&recorder=debug");
    for (severity, request) in
        [(Severity::Debug, b"r1"), (Severity::Debug, b"r2"), (Severity::Error, b"r1")]
    {
        log(&client, severity, id, &[Raw::Bytes(request)]).unwrap();
    }
    let records = client.take_records();
    let recorded = records.iter().filter(|record| record.severity == Severity::Debug);
    assert_eq!(Vec::from_iter(recorded.map(|record| record.text.as_str())), ["in r1"]);
}

#[test]
fn other_descriptors_and_mismatching_values_are_refused() {
    let (dialect, location) = (Dialect::Literal, Location::NONE);
    let plain =
        Descriptor { dialect, format: b"plain", arguments: 0, names: &[], location, flags: 0 };
    let client = open("memory://");
    let unknown = SiteId::from_bits(u64::MAX).unwrap();
    for id in [plain.register(&[]).unwrap(), Sample::new(0, false).id, unknown] {
        assert_eq!(log(&client, Severity::Info, id, &[]), Err(Code::InvalidArgument));
    }
}
