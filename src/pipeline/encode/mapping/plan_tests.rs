//! Plans write the same bytes as formatting in the call followed by the general encoders.

use fastrand::Rng;
use proptest::prelude::*;

use super::*;
use crate::batch::{Codec, Compressor, Header, RecordIter};
use crate::primitives::ids::{BatchIdentity, InstanceId, StreamId};
use crate::primitives::names::LINE_NAME;
use crate::record::context::{InContext, Section};
use crate::record::line::controls_terminal;
use crate::record::site::{Descriptor, Dialect, Kind, Location, Raw, SiteBody};
use crate::record::statement::{Argument, POINT};
use crate::record::text::Text;
use crate::record::{self, Structured};

pub(super) const CLOCK: Calibration =
    Calibration { ticks: 0, wall_nanos: 1 << 60, nanos_per_tick: 1 << 32 };
pub(super) const IDENTITY: BatchIdentity =
    BatchIdentity { instance: InstanceId([1; 16]), batch: 0, first_record: 0, record_count: 1 };
const SLICES: usize = 4;
const SLICE_RECORDS: usize = 16;
const NAMES: &str = "a b a.b path message host host.name service error thread.id trace_id \
    process.pid code.line.number template exception.type \"q\" é";
const KINDS: [Kind; 9] = {
    use Kind::*;
    [Signed, Unsigned, Float, Text, Bool, Null, Float32, Char, Bytes]
};

fn pick<T: Copy>(rng: &mut Rng, all: &[T]) -> T {
    all[rng.usize(..all.len())]
}

fn word(rng: &mut Rng, words: &'static str) -> &'static str {
    pick(rng, &Vec::from_iter(words.split(' ')))
}

fn integer(rng: &mut Rng) -> u64 {
    let near = [10_u64.pow(rng.u32(..20)), 1 << rng.u32(..64), rng.u64(..) >> rng.u32(..64), 0];
    let number = pick(rng, &near).wrapping_add_signed(rng.i64(-1..=1));
    pick(rng, &[number, number, number.wrapping_neg()])
}

fn double(rng: &mut Rng) -> f64 {
    let whole = integer(rng) as f64;
    let all = [
        whole,
        whole / 10_f64.powi(rng.i32(0..20)),
        whole / 1000.0,
        whole / 2_f64.powi(rng.i32(0..40)),
        rng.u32(..1_000_000) as f64 * 0.37,
        -whole / 100.0,
        f64::from_bits(rng.u64(..)),
    ];
    pick(rng, &all)
}

fn text(rng: &mut Rng) -> Vec<u8> {
    let odd: [&[u8]; 10] =
        [b"\"", b"\\", b"\n", b"\x7f", "é".as_bytes(), b"\xc3", b"\xa9", b"0", b"\t", b"/"];
    let characters = "é 日 本 🦀 a b c d e f g h / = \u{a0} \u{2028} \u{9b}";
    match rng.u8(..60) {
        0 => vec![b'x'; rng.usize(7_800..8_300)],
        1..8 => vec![b'y'; rng.usize(60..68)],
        8..20 => integer(rng).to_string().into_bytes(),
        20..28 => [pick(rng, &odd), b"ada", pick(rng, &odd)].concat(),
        28..36 => String::from_iter((0..rng.usize(..14)).map(|_| word(rng, characters))).into(),
        _ => Vec::from_iter((0..rng.usize(..40)).map(|_| rng.u8(b'a'..=b'z'))),
    }
}

/// Returns a random argument of type `kind` as a log call stores it: a 64-bit value and no bytes,
/// or for a string or byte array, its length and its bytes.
fn value(rng: &mut Rng, kind: Kind) -> (u64, Vec<u8>) {
    match kind {
        Kind::Text | Kind::Bytes => Some(text(rng)).map(|it| (it.len() as u64, it)).unwrap(),
        Kind::Float | Kind::Float32 => (double(rng).to_bits(), Vec::new()),
        _ => (integer(rng), Vec::new()),
    }
}

fn placeholder(rng: &mut Rng, dialect: Dialect, kind: Kind) -> &'static str {
    let is_float = matches!(kind, Kind::Float | Kind::Float32);
    let is_integer = matches!(kind, Kind::Signed | Kind::Unsigned);
    let choices = match dialect {
        Dialect::Rust => "{} {} {x} {:.0} {:.2} {:.9} {:.10}",
        Dialect::Printf if is_float => "%f %.0f %.3f %8.2f %.12f %-8.2f %08.2f %4.0f %33.1f",
        Dialect::Printf if is_integer => "%d %u %lld %zu %hhx %lX %5d %05d %-5d %020lx %40d %c",
        Dialect::Printf => "%s %s %9s %-9s %32s %33s %p",
        Dialect::Fmt | Dialect::StdFormat if is_float => {
            "{} {} {:} {:f} {:.0f} {:.2f} {:#.0f} {:.3} {:9} {:+} {:e} {:.2F} {:d} \
             {:9.2f} {:>4.0f} {:<9.2f} {:^9.2f} {:09.2f}"
        }
        Dialect::Fmt | Dialect::StdFormat if is_integer => {
            "{} {:d} {:x} {:X} {:#x} {:#X} {:#010x} {:#9x} {:04} {:>8} {:>08} {:<8} {:*>8} {:+} \
             {:32} {:33} {:b} {:c}"
        }
        Dialect::Fmt | Dialect::StdFormat => {
            "{} {} {} {:s} {:6} {:<32} {:>9} {:^9} {:06} {:é^9} {:.2} {:d} {:0} {x}"
        }
        _ => "{}",
    };
    word(rng, choices)
}

fn with_layout(rng: &mut Rng) -> (RecordMapper, bool) {
    const PARTS: &str = "{time} {time:%T%.6f} {time:%S%.f} {level:^7} {level:.1} {pid} {thread} \
        {file}:{line} {function:>3} {field:a} {field:b:<9.12} {field:path:>30} {field:host} \
        {fields} {fields} {fields} | é \t \t \u{202e} {time:%3f\u{2028}} {time:%9f|%z} {time:%T} \
        {time:%3f%6f} {time:%c%c} {field:a:^41.3} {field:b:.0} {field:error:>70} {thread:>15.15}";
    const MESSAGES: &str = "{message} {message} {message} {message} {message:<60} {message:9.70}";
    let mut parts = Vec::from_iter((0..rng.usize(..7)).map(|_| word(rng, PARTS)));
    parts.insert(rng.usize(..=parts.len()), word(rng, MESSAGES));
    let mut config = crate::config::Config::from_url("file:///app.log").unwrap();
    // An option's value is trimmed.
    let first = word(rng, "< < {field:none}");
    config.set("layout", &format!("{first}{}>", parts.join(pick(rng, &["", " ", " "])))).unwrap();
    config.set("template", word(rng, "none none id text")).unwrap();
    if rng.bool() {
        config.set("attributes", "service:shop, host:web 1").unwrap();
    }
    let settings = config.settings().unwrap();
    let mut mapping = RecordMapper::new(&settings.batch, Fields::default(), settings.target.scheme);
    mapping.use_lines_of(&settings, Some(7));
    // Another destination may need the types.
    (mapping, rng.bool())
}

fn settings(rng: &mut Rng) -> (RecordMapper, bool) {
    if rng.u8(..3) == 0 {
        return with_layout(rng);
    }
    let mut scheme = &KAFKA;
    let format = pick(rng, &[Format::Text, Format::Text, Format::Json, Format::Otel, Format::Ecs]);
    if format == Format::Text {
        scheme = pick(rng, &Vec::from_iter(crate::outputs::SCHEMES.iter()));
    }
    let settings = BatchSettings {
        format,
        template: pick(rng, &[Template::None, Template::None, Template::Id, Template::Text]),
        timestamps: pick(rng, &[BatchSettings::default().timestamps, Timestamps::Nanoseconds]),
        attributes: rng.bool().then(|| "service:shop, host.name:web1".to_owned()),
        aliases: rng.bool(),
        record_origin: rng.bool(),
        json_types: format == Format::Json && rng.bool(),
        ..BatchSettings::default()
    };
    let sends_types = scheme.makes_documents
        || settings.json_types
        || matches!(format, Format::Otel | Format::Ecs);
    (RecordMapper::new(&settings, Fields::default(), scheme), sends_types)
}

fn push_without_plan(mapping: &mut RecordMapper, builder: &mut Builder, record: &RecordView<'_>) {
    let fields = add_template(&mut mapping.with_template, mapping.template, record);
    mapping.layout.push(builder, record, fields, wall_nanos(record.time(), &CLOCK), false);
}

/// Returns the body of a batch, after checking that its finished lines can be written as they are.
fn sealed(mut builder: Builder) -> String {
    let mut out = Vec::new();
    let sealed = builder.seal(&IDENTITY, &mut Compressor::none(), &mut out).unwrap();
    let header = Header::decode(&sealed.header).unwrap();
    for record in RecordIter::new(&header, &out).map(Result::unwrap) {
        if record.headers().any(|(name, _)| name == LINE_NAME.as_bytes()) {
            let text = str::from_utf8(record.value.unwrap()).unwrap();
            for (index, line) in text.split('\n').enumerate() {
                assert_eq!(line.starts_with('\t'), index > 0, "{text:?}");
                assert!(!line.contains(|it| it != '\t' && controls_terminal(it)), "{text:?}");
            }
        }
    }
    out.escape_ascii().to_string()
}

/// Encodes records of one random call site in three ways and asserts that the bytes are equal: with
/// the plan for the call site, with the plan for the records' attribute names
/// and types, and with the general encoder.
///
/// Returns the fraction of the records that could use the call site's plan.
fn compare(seed: u64) -> f64 {
    const RECORDS: u32 = 24;
    let rng = &mut Rng::with_seed(seed);
    let [(mut planned, sends_types), (mut shaped, _), (mut general, _)] =
        [(); 3].map(|()| settings(&mut Rng::with_seed(!seed)));
    use Dialect::{Fmt, Holes, Literal, Message, Printf, Rust, StdFormat};
    let dialect = pick(rng, &[Rust, Printf, Fmt, StdFormat, Fmt, Holes, Literal, Message]);
    let kind = |rng: &mut Rng| KINDS[rng.usize(..KINDS.len()).min(rng.usize(..KINDS.len()))];
    let kinds = Vec::from_iter((0..rng.usize(..7)).map(|_| kind(rng)));
    let names = Vec::from_iter(kinds.iter().map(|_| word(rng, NAMES)));
    let (arguments, mut format) = (rng.usize(..=kinds.len()), Vec::new());
    for kind in &kinds[..arguments] {
        format.extend(word(rng, "order  \"took\" größe\n {{ %% 100 \t 订单").bytes());
        format.extend((dialect == Holes && rng.u8(..9) == 0).then_some(0xc3));
        format.extend(placeholder(rng, dialect, *kind).bytes());
    }
    let location = pick(rng, &[Location::NONE, Location { file: b"a.c", line: 7, function: b"f" }]);
    let (format, names, flags) = (&format, &names, rng.u8(..4));
    let site = Descriptor { dialect, format, arguments, names, location, flags };
    let mut table = Table::new(Some(site.stored(&kinds).into()), sends_types);
    let ([mut first, mut second, mut expected], mut accepted) = (<[Builder; 3]>::default(), 0);
    for _ in 0..RECORDS {
        let (severity, ticks) = (pick(rng, &[Severity::Info, Severity::Error]), rng.u64(..1 << 31));
        let values = Vec::from_iter(kinds.iter().map(|kind| value(rng, *kind)));
        let words = Vec::from_iter(values.iter().map(|(word, _)| word.to_le_bytes()));
        let bytes = &Vec::from_iter(values.iter().flat_map(|(_, bytes)| bytes).copied());
        let call = Call { severity, ..call_at(ticks, 0, &words, bytes) };
        let values = kinds
            .iter()
            .zip(&values)
            .map(|(kind, (word, bytes))| kind.argument(*word, || Some(bytes)).unwrap());
        let encoded = format_in_call(&site, &call, &Vec::from_iter(values), sends_types);
        let mut view = RecordView::parse(&encoded).unwrap();
        view.format = site.template();
        match planned.push_call(&mut first, &call, Shared::default(), &mut table, &CLOCK) {
            Some(message_bytes) => {
                assert_eq!(message_bytes, view.body.len());
                accepted += 1;
            }
            None => push_without_plan(&mut planned, &mut first, &view),
        }
        shaped.push(&mut second, &view, &CLOCK);
        push_without_plan(&mut general, &mut expected, &view);
    }
    let expected = sealed(expected);
    assert_eq!(sealed(first), expected);
    assert_eq!(sealed(second), expected);
    f64::from(accepted) / f64::from(RECORDS)
}

fn format_in_call(
    site: &Descriptor<'_>,
    call: &Call<'_>,
    values: &[Argument<'_>],
    sends_types: bool,
) -> Vec<u8> {
    let (mut text, mut fields) = (Text::default(), FieldsBuf::default());
    site.write_location(sends_types, &mut fields);
    for (at, name) in site.attributes(sends_types) {
        values[at].write_field(name, sends_types, site.flags, &mut fields);
    }
    let text = site.write_message(values, POINT, &mut text).unwrap();
    let body = Structured { fields: fields.fields(), time: None, text };
    let Call { severity, stream, time: Time::Ticks(ticks), .. } = *call else { panic!("{call:?}") };
    record::Record { severity, stream, ticks, key: None, attributes: &[], body }.encoded()
}

fn call_at<'a>(ticks: u64, index: u16, words: &'a [[u8; 8]], bytes: &'a [u8]) -> Call<'a> {
    let (severity, stream, context) = (Severity::Info, StreamId(0), Fields::default());
    let site = record::tag::SiteTag::default();
    Call {
        severity,
        stream,
        time: Time::Ticks(ticks),
        key: None,
        context,
        index,
        site,
        words,
        bytes,
    }
}

proptest! {
    #[test]
    fn plans_write_what_the_general_encoders_write(seed: u64) {
        compare(seed);
    }
}

/// Appends `encoded` by a plan, as the encoder does. Returns whether one has applied.
pub(super) fn push_planned(
    mapping: &mut RecordMapper,
    builder: &mut Builder,
    reader: &mut record::Reader,
    (encoded, context): (&[u8], Shared<'_>),
) -> bool {
    let is_planned = match (Call::parse(encoded), RecordView::parse(encoded)) {
        (Some(call), _) => {
            mapping.push_call(builder, &call, context, reader.sites(), &CLOCK).is_some()
        }
        (None, Ok(view)) => mapping.push_in_context(builder, &view, context, &CLOCK).is_some(),
        (None, Err(_)) => false,
    };
    if !is_planned {
        mapping.push(builder, &reader.read_in(encoded, context.fields).unwrap(), &CLOCK);
    }
    is_planned
}

/// Encodes a record that holds the attributes `context` itself.
pub(super) fn holding(context: &[u8], key: Option<&[u8]>, body: impl record::Body) -> Vec<u8> {
    let body = InContext { context: Section([context, b"", b""]), body };
    let (severity, stream) = (Severity::Info, StreamId(0));
    record::Record { severity, stream, ticks: 5, key, attributes: &[], body }.encoded()
}

/// Encodes calls of one site and formatted records with random contexts, keys and event times, both
/// with plans and with the general encoder, and asserts that the bytes are equal. Returns how many
/// of the records could use a plan.
fn compare_in_context(seed: u64) -> usize {
    let rng = &mut Rng::with_seed(seed);
    let [(mut planned, sends_types), (mut general, _)] =
        [(); 2].map(|()| settings(&mut Rng::with_seed(!seed)));
    let location = Location { file: b"a.c", line: 7, function: b"" };
    let (dialect, format, names) = (Dialect::Holes, b"in context {}", &["", "a"]);
    let site = Descriptor { dialect, format, arguments: 1, names, location, flags: 0 };
    let id = site.register(&[Kind::Text, Kind::Signed]).unwrap();
    let mut reader = record::Reader::default().with_sites(None, sends_types);
    let field = |rng: &mut Rng| (word(rng, NAMES), pick(rng, &KINDS));
    let shape = |rng: &mut Rng| Vec::from_iter((0..rng.usize(1..5)).map(|_| field(rng)));
    let shapes = Vec::from_iter((0..pick(rng, &[1, 2, 2, 12])).map(|_| shape(rng)));
    let fields = |rng: &mut Rng, shape: &[(&str, Kind)]| {
        let mut fields = FieldsBuf::default();
        for (name, kind) in shape {
            let (word, bytes) = value(rng, *kind);
            let argument = kind.argument(word, || Some(&bytes[..bytes.len().min(99)])).unwrap();
            argument.write_field(name, true, 0, &mut fields);
        }
        fields
    };
    let own_shape = shape(rng);
    let ([mut actual, mut expected], mut accepted) = (<[Builder; 2]>::default(), 0);
    for _slice in 0..SLICES {
        planned.begin_slice();
        let contexts = [(); 4].map(|()| {
            let shape = &shapes[rng.usize(..shapes.len())];
            fields(rng, shape)
        });
        for _ in 0..SLICE_RECORDS {
            let number = rng.u32(1..=4);
            let context = contexts[number as usize - 1].fields().as_bytes();
            let argument = text(rng);
            let own = if rng.bool() { fields(rng, &own_shape) } else { FieldsBuf::default() };
            let values = &[Raw::Bytes(&argument), Raw::Word(integer(rng))][..];
            let time = pick(rng, &[None, None, Some(1 << 60), Some(7_000_000)]);
            let key = (rng.u8(..8) == 0).then_some(&b"key"[..]);
            let is_call = rng.u8(..3) > 0;
            let severity = pick(rng, &[Severity::Info, Severity::Info, Severity::Error]);
            let encode = |held| {
                let call = SiteBody::new(id, values).unwrap().with_time(time);
                let message = Structured { fields: own.fields(), time, text: &argument };
                let mut encoded =
                    if is_call { holding(held, key, call) } else { holding(held, key, message) };
                encoded[0] = severity as u8;
                encoded
            };
            let (encoded, shared) = match rng.u8(..5) {
                0 => (encode(context), Shared::default()),
                _ => (encode(b""), Shared { number, fields: context }),
            };
            let is_planned =
                push_planned(&mut planned, &mut actual, &mut reader, (&encoded, shared));
            accepted += usize::from(is_planned);
            push_without_plan(&mut general, &mut expected, &reader.read(&encode(context)).unwrap());
        }
    }
    assert_eq!(sealed(actual), sealed(expected), "seed {seed}");
    accepted
}

#[test]
fn records_with_context_use_plans_that_write_the_same() {
    let accepted: usize = (0..200).map(compare_in_context).sum();
    assert!(accepted > 200 * SLICES * SLICE_RECORDS * 2 / 5, "{accepted}");
}

#[test]
fn columns_and_text_in_any_script_stay_on_the_plan() {
    let mut config = crate::config::Config::from_url("file:///app.log").unwrap();
    config.set("layout", "[{thread:>6.4}] {logger:<5}|{message:<12}|{fields}").unwrap();
    let settings = config.settings().unwrap();
    let mut mapping = RecordMapper::new(&settings.batch, Fields::default(), settings.target.scheme);
    mapping.use_lines_of(&settings, None);
    let (dialect, format, location) = (Dialect::Holes, "订单 {}".as_bytes(), Location::NONE);
    let site = Descriptor { dialect, format, arguments: 1, names: &[""], location, flags: 0 };
    let values = &[Raw::Bytes("café".as_bytes())][..];
    let encoded =
        holding(b"", None, SiteBody::new(site.register(&[Kind::Text]).unwrap(), values).unwrap());
    let mut fields = FieldsBuf::default();
    for (name, value) in [("thread", "工作线程一"), ("logger", "dé"), ("user", "Zoé")] {
        fields.push(name, Value::String(value.as_bytes()));
    }
    let context = Shared { number: 1, fields: fields.fields().as_bytes() };
    let mut reader = record::Reader::default();
    let mut builders = <[Builder; 3]>::default();
    let are_planned = builders
        .each_mut()
        .map(|it| push_planned(&mut mapping, it, &mut reader, (&encoded, context)));
    assert_eq!(are_planned, [false, false, true]);
    let line = "[  工作线程] dé   |订单 café     |user=Zoé".as_bytes().escape_ascii().to_string();
    assert!(builders.map(sealed).iter().all(|body| body.contains(&line)));
}

#[test]
fn plans_accept_most_records() {
    let share = (0..100).map(compare).sum::<f64>() / 100.0;
    assert!(share > 0.6, "{share}");
}

#[test]
fn hints_keep_the_compression_of_many_call_sites() {
    let sites = Vec::from_iter((0..20).map(|number| {
        let format = format!("order {{}} of shop {number} took {{}} us at {{}}");
        let (dialect, format, location) = (Dialect::Holes, format.as_bytes(), Location::NONE);
        let site =
            Descriptor { dialect, format, arguments: 3, names: &[""; 3], location, flags: 0 };
        site.register(&[Kind::Unsigned, Kind::Unsigned, Kind::Text]).unwrap().to_bits() as u16
    }));
    for format in [Format::Text, Format::Ecs] {
        let settings = BatchSettings { format, ..BatchSettings::default() };
        let mut mapping = RecordMapper::new(&settings, Fields::default(), &KAFKA);
        let (mut table, mut builder) = (Table::new(None, true), Builder::default());
        let rng = &mut Rng::with_seed(1);
        for number in 0..4_000 {
            let bytes = word(rng, "/api/v1/cart/items /api/v1/orders/checkout /healthz").as_bytes();
            let words =
                &[1_000_000 + number, rng.u64(..999), bytes.len() as u64].map(u64::to_le_bytes);
            let call = call_at(90 * number, pick(rng, &sites), words, bytes);
            mapping.push_call(&mut builder, &call, Shared::default(), &mut table, &CLOCK);
        }
        let lz4 = &mut Compressor::new(Codec::Lz4, None).unwrap();
        let (raw_bytes, [mut hinted, mut raw, mut searched]) =
            (builder.raw_bytes(), [(); 3].map(|()| vec![]));
        builder.seal(&IDENTITY, lz4, &mut hinted).unwrap();
        crate::batch::decompress(Codec::Lz4, &hinted, raw_bytes, &mut raw).unwrap();
        lz4.compress(&raw, &mut searched).unwrap();
        assert_eq!(raw.len(), raw_bytes);
        let sizes = [hinted.len(), searched.len()];
        assert!(hinted != searched && 10 * sizes[0] <= 11 * sizes[1], "{format:?}: {sizes:?}");
    }
}

#[test]
fn a_plan_of_a_shape_keeps_keys_and_event_times() {
    for seed in 0..40 {
        let [(mut shaped, _), (mut general, _)] =
            [(); 2].map(|()| settings(&mut Rng::with_seed(seed)));
        let [mut actual, mut expected] = <[Builder; 2]>::default();
        for number in 0..12_u64 {
            let mut fields = FieldsBuf::default();
            fields.push("number", Value::Unsigned(number));
            let time = [None, Some(1 << 60), Some(7_000_000)][number as usize % 3];
            let body = Structured { fields: fields.fields(), time, text: b"text" };
            let (severity, stream) = (Severity::Info, StreamId(0));
            let key = (number % 2 == 0).then_some(&b"key"[..]);
            let bytes =
                record::Record { severity, stream, ticks: 5, key, attributes: &[], body }.encoded();
            shaped.push(&mut actual, &RecordView::parse(&bytes).unwrap(), &CLOCK);
            push_without_plan(&mut general, &mut expected, &RecordView::parse(&bytes).unwrap());
        }
        assert_eq!(sealed(actual), sealed(expected));
    }
}

#[test]
fn a_plan_declines_a_call_that_does_not_match_its_descriptor() {
    let (dialect, format, location) = (Dialect::Holes, b"user {}", Location::NONE);
    let site = Descriptor { dialect, format, arguments: 1, names: &[""], location, flags: 0 };
    let mut table = Table::new(Some(site.stored(&[Kind::Text]).into()), false);
    let mut mapping = RecordMapper::new(&BatchSettings::default(), Fields::default(), &KAFKA);
    let mut push = |index, lengths: &[u64]| {
        let words = &Vec::from_iter(lengths.iter().map(|length| length.to_le_bytes()));
        let call = call_at(0, index, words, b"ada");
        mapping.push_call(&mut Builder::default(), &call, Shared::default(), &mut table, &CLOCK)
    };
    assert_eq!([push(0, &[3]), push(0, &[3])], [None, Some("user ada".len())]);
    for lengths in [&[][..], &[2], &[4], &[3, 0], &[3 | 1 << 32], &[u64::MAX]] {
        assert_eq!(push(0, lengths), None, "{lengths:?}");
    }
    assert_eq!([push(1, &[3]), push(1, &[3])], [None, None]);
}

#[test]
fn with_redaction_a_plan_writes_only_the_calls_that_have_no_secret() {
    let register = |format: &[u8], attribute| {
        let (dialect, location, names) = (Dialect::Rust, Location::NONE, &["", attribute]);
        let site = Descriptor { dialect, format, arguments: 1, names, location, flags: 0 };
        site.register(&[Kind::Text, Kind::Text]).unwrap()
    };
    let sites = [
        register(b"got {}", "user"),
        register(b"got {}", "user.Token"),
        register(b"got {token}", "user"),
        register(b"to{}=1234", "user"),
    ];
    let texts = ["ada", "ken", "token=1234", r#"{"\u0074oken":1234}"#, "pin: 1234"];
    for format in [Format::Text, Format::Json, Format::Ecs, Format::Otel] {
        let redact = Some("token".to_owned());
        let settings = BatchSettings { format, redact, ..BatchSettings::default() };
        let [mut planned, mut general] =
            [(); 2].map(|()| RecordMapper::new(&settings, Fields::default(), &KAFKA));
        let mut reader = record::Reader::new(settings.redacted()).with_sites(None, true);
        let [mut actual, mut expected] = <[Builder; 2]>::default();
        let rng = &mut Rng::with_seed(1);
        let mut accepted = 0;
        for _ in 0..2000 {
            let mut fields = FieldsBuf::default();
            let inherited = Value::String(pick(rng, &texts).as_bytes());
            fields.push(pick(rng, &["request", "user", "token"]), inherited);
            let context = if rng.bool() { fields.fields().as_bytes() } else { b"" };
            let values = [(); 2].map(|()| Raw::Bytes(pick(rng, &texts).as_bytes()));
            let call = SiteBody::new(pick(rng, &sites), &values[..]).unwrap();
            let mut own = FieldsBuf::default();
            own.push(pick(rng, &["path", "token"]), Value::String(pick(rng, &texts).as_bytes()));
            let text = pick(rng, &texts).as_bytes();
            let is_call = rng.bool();
            let encode = |held| match is_call {
                true => holding(held, None, call),
                false => holding(held, None, Structured { fields: own.fields(), time: None, text }),
            };
            let (encoded, shared) = match rng.bool() {
                true => (encode(context), Shared::default()),
                false => (encode(b""), Shared { number: 1, fields: context }),
            };
            planned.begin_slice();
            let is_planned =
                push_planned(&mut planned, &mut actual, &mut reader, (&encoded, shared));
            accepted += usize::from(is_planned);
            push_without_plan(&mut general, &mut expected, &reader.read(&encode(context)).unwrap());
        }
        assert_eq!(sealed(actual), sealed(expected), "{format:?}");
        assert!(accepted > 100, "{format:?}: {accepted}");
    }
}
