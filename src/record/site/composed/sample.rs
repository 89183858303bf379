//! Random composed descriptors for tests, and the records that a framework's formatter would make.

use fastrand::Rng;

use super::{Attribute, Composed, Part, RecurringText};
use crate::record::argument::{Kind, Raw};
use crate::record::given_line::push_line;
use crate::record::site::SiteId;
use crate::record::value::{FieldsBuf, Value};
use crate::record::width::{Padding, Width};

const FRAMES: &str = "\n\tat a.B.c(B.java:1)\n\tat a.B.main(B.java:9)";
const CONSTANTS: [&str; 9] = [" ", " INFO ", "] größe: ", "\"", "\n", "{pin}", "pin=", "to", "\t"];
const WORDS: [&str; 14] = [
    "main",
    "pool-1-thread-12",
    "x",
    "é",
    "日本",
    "🦀",
    "\"",
    "\n",
    "\x7f",
    "\r",
    "ken=abcd",
    "4711",
    "pin=4711 ",
    "a-thread-with-a-rather-long-name-of-its-own",
];
const NAMES: [&str; 7] =
    ["logger", "thread", "pin", "a.b", "exception.stacktrace", "template", "é"];

/// A registered descriptor, with its parts.
pub(crate) struct Sample {
    pub(crate) id: SiteId,
    kinds: Vec<Kind>,
    message: Vec<Part<'static>>,
    attributes: Vec<(&'static str, Vec<Part<'static>>)>,
    end: Option<&'static [u8]>,
}

/// The values of one call, each as a number and as its text.
pub(crate) struct SampleValues(Vec<(Kind, i64, String)>);

impl Sample {
    /// There are few different samples, because the process-wide table never frees one.
    pub(crate) fn new(number: u8, writes_lines: bool) -> Self {
        let rng = &mut Rng::with_seed(number.into());
        let kind = |rng: &mut Rng| pick(rng, &[Kind::Text, Kind::Text, Kind::Signed]);
        let kinds = Vec::from_iter((0..rng.usize(1..5)).map(|_| kind(rng)));

        let parts = |rng: &mut Rng, count| Vec::from_iter((0..count).map(|_| part(rng, &kinds)));
        let count = rng.usize(..8);
        let message = parts(rng, count);

        let mut attributes = Vec::new();
        for _ in 0..rng.usize(..3) {
            let count = pick(rng, &[1, 1, 1, 3]);
            attributes.push((pick(rng, &NAMES), parts(rng, count)));
        }
        let end = writes_lines.then_some(pick(rng, &[&b"\n"[..], b"\n", b"\r\n", b""]));

        let borrowed =
            Vec::from_iter(attributes.iter().map(|(name, parts)| Attribute { name, parts }));
        let composed = Composed {
            kinds: &kinds,
            message: &message,
            end,
            attributes: &borrowed,
            template: b"",
            flags: 0,
        };
        Self { id: composed.register().unwrap(), kinds, message, attributes, end }
    }

    /// Returns random values, whose strings have fewer than `words_max` words.
    pub(crate) fn values(&self, rng: &mut Rng, words_max: usize) -> SampleValues {
        let value = |kind: &Kind| {
            let number = rng.i64(..) >> rng.u32(..64);
            let text = match kind {
                Kind::Text => (0..rng.usize(..words_max)).map(|_| pick(rng, &WORDS)).collect(),
                _ => number.to_string(),
            };
            (*kind, number, text)
        };
        SampleValues(self.kinds.iter().map(value).collect())
    }

    /// Returns the message and attributes that an adapter passes for its formatter's line.
    pub(crate) fn formatted(
        &self,
        values: &SampleValues,
        sends_types: bool,
    ) -> (String, FieldsBuf) {
        let message = values.join(&self.message);
        let mut fields = FieldsBuf::default();
        for (name, parts) in &self.attributes {
            if let [Part::Value(at, Width::ANY)] = parts[..]
                && let (Kind::Signed, number, _) = values.0[usize::from(at)]
                && sends_types
            {
                fields.push(name, Value::Signed(number));
            } else {
                fields.push(name, Value::String(values.join(parts).as_bytes()));
            }
        }
        if let Some(end) = self.end {
            push_line(&mut fields, message.as_bytes(), &[message.as_bytes(), end].concat());
        }
        (message, fields)
    }
}

impl SampleValues {
    pub(crate) fn raw(&self) -> Vec<Raw<'_>> {
        let raw = self.0.iter().map(|(kind, number, text)| match kind {
            Kind::Text => Raw::Bytes(text.as_bytes()),
            _ => Raw::Word(number.cast_unsigned()),
        });
        raw.collect()
    }

    fn join(&self, parts: &[Part<'_>]) -> String {
        let text = |part: &Part<'_>| match *part {
            Part::Text(text) => str::from_utf8(text).unwrap().to_owned(),
            Part::Recurring(_) => FRAMES.to_owned(),
            Part::Value(at, width) => fitted(&self.0[usize::from(at)].2, width),
        };
        parts.iter().map(text).collect()
    }
}

/// Cuts and pads `text` as Python does.
fn fitted(text: &str, width: Width) -> String {
    let max = if width.max == u16::MAX { usize::MAX } else { width.max.into() };
    let shown = String::from_iter(text.chars().take(max));
    let count = usize::from(width.min).saturating_sub(shown.chars().count());
    match width.padding {
        Padding::Before => " ".repeat(count) + &shown,
        Padding::After => shown + &" ".repeat(count),
        Padding::Zeros => "0".repeat(count) + &shown,
    }
}

fn part(rng: &mut Rng, kinds: &[Kind]) -> Part<'static> {
    let at = rng.u8(..kinds.len() as u8);
    let width = Width {
        min: pick(rng, &[0, 3, 15, 40]),
        max: pick(rng, &[0, 1, 2, 5, 15, 40, u16::MAX, u16::MAX]),
        padding: pick(rng, &[Padding::Before, Padding::After, Padding::Zeros]),
    };
    match rng.u8(..12) {
        0 => Part::Recurring(RecurringText::register(FRAMES.as_bytes()).unwrap()),
        1..5 => Part::Text(pick(rng, &CONSTANTS).as_bytes()),
        5..9 if !width.is_any() => Part::Value(at, width),
        _ => Part::Value(at, Width::ANY),
    }
}

fn pick<T: Copy>(rng: &mut Rng, all: &[T]) -> T {
    all[rng.usize(..all.len())]
}
