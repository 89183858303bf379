//! Every output stores a composed record as it stores the same line from a framework's formatter.

use fastrand::Rng;

use super::plan_tests::{CLOCK, IDENTITY, push_planned};
use super::*;
use crate::batch::Compressor;
use crate::primitives::ids::StreamId;
use crate::record::site::SiteBody;
use crate::record::site::composed::sample::Sample;
use crate::record::{self, Body, Reader, Structured};

pub(super) const URLS: [&str; 12] = [
    "file:///app.log?",
    "file:///app.log?template=id&",
    "file:///app.log?format=json&",
    "file:///app.log?layout={level}%20{message}%20{fields}&",
    "kafka://localhost/app?",
    "kafka://localhost/app?format=json&",
    "kafka://localhost/app?format=otel&template=text&",
    "kafka://localhost/app?format=ecs&template=id&",
    "receivers://localhost/app?timestamps=ns&",
    "otlp://localhost?",
    "elasticsearch://localhost/app?",
    "syslog://localhost/app?",
];

/// An encoder's state for one destination.
pub(super) struct Output {
    pub(super) mapping: RecordMapper,
    pub(super) reader: Reader,
    pub(super) builder: Builder,
}

impl Output {
    pub(super) fn new(settings: &Settings) -> Self {
        let scheme = settings.target.scheme;
        let mut mapping = RecordMapper::new(&settings.batch, Fields::default(), scheme);
        mapping.use_lines_of(settings, Some(7));
        let reader = Reader::new(settings.batch.redacted());
        let reader = reader.with_sites(None, settings.sends_types());
        Self { mapping, reader, builder: Builder::default() }
    }

    pub(super) fn sealed(mut self) -> String {
        let mut out = Vec::new();
        self.builder.seal(&IDENTITY, &mut Compressor::none(), &mut out).unwrap();
        out.escape_ascii().to_string()
    }
}

fn encoded(key: Option<&[u8]>, body: impl Body) -> Vec<u8> {
    let (severity, stream) = (Severity::Warn, StreamId(0));
    record::Record { severity, stream, ticks: 5, key, attributes: &[], body }.encoded()
}

/// Returns how many of 16 records a plan has written.
fn compare(settings: &Settings, number: u8) -> usize {
    let rng = &mut Rng::with_seed(number.into());
    // Another destination of the client may write lines.
    let sample = Sample::new(number, settings.writes_adapter_lines() || rng.bool());
    let mut composed = Output::new(settings);
    let mut formatted = Output::new(settings);
    let mut planned = 0;
    let mut context = FieldsBuf::default();
    if rng.u8(..4) == 0 {
        context.push(if rng.bool() { "pin" } else { "user" }, Value::String(b"main"));
    }
    let context = Shared { number: 1, fields: context.fields().as_bytes() };
    for _ in 0..16 {
        let values = sample.values(rng, 4);
        let time = Some(rng.u64(1 << 60..(1 << 60) + (1 << 31)));
        let key = (rng.u8(..8) == 0).then_some(&b"key"[..]);
        let raw = values.raw();
        let call = encoded(key, SiteBody::new(sample.id, &raw[..]).unwrap().with_time(time));
        let Output { mapping, reader, builder } = &mut composed;
        planned += usize::from(push_planned(mapping, builder, reader, (&call, context)));
        let (text, fields) = sample.formatted(&values, settings.sends_types());
        let line =
            encoded(key, Structured { fields: fields.fields(), time, text: text.as_bytes() });
        let view = formatted.reader.read_in(&line, context.fields).unwrap();
        formatted.mapping.push(&mut formatted.builder, &view, &CLOCK);
    }
    assert_eq!(composed.sealed(), formatted.sealed(), "sample {number}");
    planned
}

#[test]
fn a_composed_record_is_stored_like_a_formatters_line() {
    for url in URLS {
        for redact in ["name=app", "redact=pin,token"] {
            let url = format!("{url}{redact}");
            let settings = crate::config::Config::from_url(&url).unwrap().settings().unwrap();
            println!("{url}");
            let planned: usize = (0..100).map(|number| compare(&settings, number)).sum();
            let is_plain_file = url == "file:///app.log?name=app";
            assert!(planned > if is_plain_file { 1400 } else { 100 }, "{planned} plans");
        }
    }
}
