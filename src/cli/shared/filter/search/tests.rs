//! The search for required text drops no record that matches, and does drop others.

use logdrive::InstanceId;
use logdrive::internals::cli::accounting::BatchIdentity;
use logdrive::internals::cli::batch::{Builder, Compressor, Header, Record, RecordIter};
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;

use super::*;
use crate::scale::scaled;

/// Parts of text, separated by `|`. Most are spelled otherwise than they are stored.
const PIECES: &[u8] =
    b"imeout|Error|50010|ab|7| |:|,|=|.|\"|\\|/|\t|\n|\r|\x1b|\x7f|\xff|\xc2\x85|\
    \xe2\x80\xae|\xd0\x96\xd1\x83\xd0\xba|\xe2\x84\xaa";
/// The same within a JSON string.
const JSON_PIECES: &str = concat!(
    r#"imeout|Error|50010|7| |:|\t|\b|\f|\/|\"|\u001B|\u000a|"#,
    r#"\u0071|\u0416|\u212a|\ud800|{\"a\":\"\\u0071x\"}"#
);
/// Values in which `$` stands for such text. The last three are documents of logdrive's formats.
const DOCUMENTS: [&str; 5] = [
    r#"{"note": "$", "log.logger": "lib"}"#,
    r#"{"a": {"b": ["$", 12]}}"#,
    r#"{"time_ns":1,"severity":"ERROR","message":"$",
    "a":{"port": 50010, "b": [1, "$"]}}"#,
    r#"{"time_ns":1,"severity":"ERROR","message":"{\"a\":\"\u005cu0071x\"}","b":2.50}"#,
    r#"{"@timestamp":"2026-01-02T03:04:05Z","log.level":"ERROR",
    "event.severity":17,"message":"$","ecs.version":"1",
    "error":{"type":"$","stack_trace":"at"}}"#,
];
const NAMES: [&str; 5] = ["status", "trace.id", "service.name", "otel.scope.name", "a b"];

#[derive(Clone, Debug)]
struct Stored {
    timestamp_ms: i64,
    key: Option<Vec<u8>>,
    value: Vec<u8>,
    headers: Vec<(&'static str, Vec<u8>)>,
}

impl Stored {
    /// Calls `visit` with the parsed record and its bytes.
    fn visit<T>(&self, visit: impl FnOnce(&RecordView<'_>, &[u8]) -> T) -> T {
        let mut builder = Builder::default();
        let headers = self.headers.iter().map(|(name, value)| (name.as_bytes(), Some(&value[..])));
        let (key, value) = (self.key.as_deref(), Some(&self.value[..]));
        builder.push(&Record { timestamp_ms: self.timestamp_ms, key, value, headers });

        let instance = InstanceId([1; 16]);
        let identity = BatchIdentity { instance, batch: 0, first_record: 0, record_count: 1 };
        let mut body = Vec::new();
        let sealed = builder.seal(&identity, &mut Compressor::none(), &mut body).unwrap();
        let header = Header::decode_unchecked(&sealed.header).unwrap();
        visit(&RecordIter::new(&header, &body).next().unwrap().unwrap(), &body)
    }
}

fn text_of(pieces: &'static [u8]) -> impl Strategy<Value = Vec<u8>> {
    let pieces = Vec::from_iter(pieces.split(|byte| *byte == b'|'));
    proptest::collection::vec(select(pieces), 0..5).prop_map(|pieces| pieces.concat())
}

fn stored() -> impl Strategy<Value = Stored> {
    let document = (select(&DOCUMENTS[..]), text_of(JSON_PIECES.as_bytes()))
        .prop_map(|(it, text)| it.replace('$', str::from_utf8(&text).unwrap()).into_bytes());
    let attributes = proptest::collection::vec((select(&NAMES[..]), text_of(PIECES)), 0..3);
    let plain = (prop_oneof![text_of(PIECES), document], attributes);

    let utf16 = "wide text\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let encoded = select(vec![
        (utf16, vec![(LINE_NAME, b"verbatim".to_vec())]),
        (vec![], vec![(TYPES_HEADER, b"nd".to_vec()), ("a", vec![]), ("b", b"1e6".to_vec())]),
        (vec![], vec![(TYPED_NAME, b"a".to_vec()), ("a", b"[1e6]".to_vec())]),
    ]);

    let time = prop_oneof![0..1_i64 << 42, 0..1_i64 << 62];
    let key = proptest::option::weighted(0.2, text_of(PIECES));
    let contents = prop_oneof![9 => plain, 1 => encoded];
    (time, key, contents).prop_map(|(timestamp_ms, key, (value, mut headers))| {
        headers.insert(0, ("severity", b"ERROR".to_vec()));
        Stored { timestamp_ms, key, value, headers }
    })
}

/// Returns an expression that matches `text`, with operators chosen by `choices`.
fn expression(text: &[char], choices: &[u8]) -> String {
    let parts = text.iter().zip(choices).map(|(character, choice)| {
        let own = regex::escape(&character.to_string());
        match choice {
            0 => ".".to_owned(),
            1 => format!("{own}+"),
            2 => format!("{own}(absent)?"),
            3 => format!("(absent|{own})"),
            4 => format!("{own}x*"),
            5 if character.is_alphanumeric() => format!("[#{own}]"),
            6 => format!("(?i:{})", regex::escape(&character.to_ascii_uppercase().to_string())),
            _ => own,
        }
    });
    parts.collect()
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: scaled(1_000, 100_000) as u32,
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn no_matching_record_is_dropped(
        stored in stored(),
        start: Index,
        choices in proptest::collection::vec(0..60_u8, 1..12),
        outer in select(&["$", "$", "absent|$", "($){1,2}"][..]),
        ignores_case: bool,
    ) {
        stored.visit(|record, bytes| {
            let decoder = &mut Decoder::default();
            let mut speller = Search::new("", "", false).unwrap();
            speller.spell(record, decoder);
            let text = Vec::from_iter(String::from_utf8_lossy(&speller.spellings.text).chars());

            let pattern = expression(&text[start.index(text.len())..], &choices);
            let pattern = outer.replace('$', &pattern);
            let mut search = Search::new("", &pattern, ignores_case).unwrap();
            if search.matches_spelling(record, decoder) {
                assert!(search.may_match(record), "{pattern}");
                assert!(search.places(bytes).include(0..bytes.len()), "{pattern}");
            }
        });
    }
}

#[test]
fn a_number_with_an_exponent_may_match_its_digits() {
    let value = br#"{"latency":1.2e-6}"#.to_vec();
    let stored = Stored { timestamp_ms: 0, key: None, value, headers: Vec::new() };

    let search = Search::new("", r"latency=0\.0000012", false).unwrap();
    stored.visit(|record, _| assert!(search.may_match(record)));
}

#[test]
fn a_record_without_the_required_text_is_not_spelled() {
    let value = b"GET /cart status=200 from 10.0.0.1:443".to_vec();
    let stored = Stored { timestamp_ms: 0, key: None, value, headers: Vec::new() };
    for pattern in [
        "NoRouteToHost",
        "timeout|connection refused",
        "(?i)exception",
        "status: 4[0-9]+ len",
        "ERROR .*status=5..",
        r"\d+\.\d+\.\d+\.\d+:50010",
        "(POST|DELETE) /cart",
        "ошибка",
    ] {
        let search = Search::new("", pattern, false).unwrap();
        stored.visit(|record, bytes| {
            assert!(!search.may_match(record), "{pattern}");
            assert!(search.places(bytes) == Places::NONE, "{pattern}");
        });
    }
}
