//! Builds a plan from constant bytes and slots, which are placeholders for a record's values.

use twox_hash::XxHash32;

use crate::record::json::write_string;
use crate::record::plan::renderer::OUTPUT_BYTES_MAX;
use crate::record::plan::{
    Framing, Mark, Outline, PIECE_BYTES, Plan, STEPS_MAX, Shortcut, Slot, Step,
};

/// A constant of at least this length has the same compression key at all call sites. A shorter one
/// is worth matching only together with the next value, so its key is specific to the call site.
const SHARED_BYTES_MIN: usize = 8;

/// Builds a `Plan`. An encoder first describes the Kafka record's value, and then its headers.
#[derive(Debug, Default)]
pub(crate) struct Compiler {
    /// The constant bytes since the last slot. Encoders append to it.
    pub(crate) constant: Vec<u8>,
    steps: Vec<Step>,
    slots: Vec<Slot>,
    keys: Vec<u16>,
    /// The hash of all constants so far.
    hash: u32,
    message: [Mark; 2],
    escape_bytes: usize,
    value_end: Mark,
    header_count: usize,
    /// Whether a constant is too long for any output.
    is_oversized: bool,
}

impl Compiler {
    pub(crate) fn slot(&mut self, slot: Slot) {
        self.framed(slot, Framing::None);
    }

    /// Appends a placeholder whose value is written as a quoted and escaped JSON string.
    pub(crate) fn string(&mut self, slot: Slot) {
        self.constant.push(b'"');
        self.framed(slot, Framing::Escaped);
        self.constant.push(b'"');
    }

    /// Appends the value of a Kafka header, with its length.
    pub(crate) fn header_value(&mut self, slot: Slot) {
        self.constant.push(0);
        self.framed(slot, Framing::Header);
    }

    /// Appends the message without quoting or escaping.
    pub(crate) fn message(&mut self, outline: &Outline) {
        self.message[0] = self.mark();
        for (constant, slot) in outline.message() {
            self.constant.extend_from_slice(constant);
            slot.into_iter().for_each(|slot| self.slot(slot));
        }
        self.message[1] = self.mark();
    }

    /// Appends the message as a JSON string. Returns `None` for a constant that is not UTF-8,
    /// because an argument could complete its last character.
    pub(crate) fn quoted_message(&mut self, outline: &Outline) -> Option<()> {
        self.constant.push(b'"');
        self.message[0] = self.mark();
        for (constant, slot) in outline.message() {
            let mut quoted = Vec::new();
            write_string(&mut quoted, str::from_utf8(constant).ok()?.as_bytes());
            let escaped = &quoted[1..quoted.len() - 1];
            self.escape_bytes += escaped.len() - constant.len();
            self.constant.extend_from_slice(escaped);
            slot.into_iter().for_each(|slot| self.framed(slot, Framing::EscapedMessage));
        }
        self.message[1] = self.mark();
        self.constant.push(b'"');
        Some(())
    }

    /// Marks the end of the Kafka record's value. The caller then appends the encoded
    /// `header_count` and the headers.
    pub(crate) fn end_value(&mut self, header_count: usize) {
        (self.value_end, self.header_count) = (self.mark(), header_count);
    }

    /// Returns the compiled plan, or `None` if it has too many steps or a constant is too long.
    pub(crate) fn finish(mut self) -> Option<Plan> {
        self.step(0, Shortcut::End, Framing::None);
        let Self { steps, slots, message, escape_bytes, value_end, header_count, .. } = self;
        let fits = steps.len() <= STEPS_MAX && !self.is_oversized;
        let (steps, slots, keys) = (steps.into(), slots.into(), self.keys.into());
        fits.then_some(Plan { steps, slots, keys, message, escape_bytes, value_end, header_count })
    }

    fn mark(&self) -> Mark {
        Mark { step: self.steps.len() as u8, offset: self.constant.len() }
    }

    fn framed(&mut self, slot: Slot, framing: Framing) {
        self.step(slot.position(), slot.shortcut(), framing);
        self.slots.push(slot);
    }

    fn step(&mut self, at: u8, shortcut: Shortcut, framing: Framing) {
        let mut constant = std::mem::take(&mut self.constant);
        self.is_oversized |= constant.len() > OUTPUT_BYTES_MAX;
        self.hash = XxHash32::oneshot(self.hash, &constant);
        let is_shared = constant.len() >= SHARED_BYTES_MIN;
        self.keys.push(if is_shared { XxHash32::oneshot(0, &constant) } else { self.hash } as u16);
        let constant_bytes = constant.len() as u16;
        constant.resize(constant.len().max(1).next_multiple_of(PIECE_BYTES), 0);
        let pieces = constant.as_chunks().0;
        let (first, more) = (pieces[0], pieces[1..].into());
        self.steps.push(Step { first, more, constant_bytes, at, shortcut, framing });
    }
}
