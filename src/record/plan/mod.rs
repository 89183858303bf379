//! Plans: the output of all records of one call site or shape, as constant bytes and typed slots.
//!
//! A plan is only an optimization. It writes exactly what the general encoders write, or declines
//! the record, which then goes to them.

mod compiler;
mod outline;
mod renderer;
mod shortcut;
mod slot;

pub(crate) use compiler::Compiler;
pub(crate) use outline::Outline;
pub(crate) use renderer::{Rendered, Renderer};
pub(crate) use shortcut::{Radix, Shortcut};
pub(crate) use slot::{Form, Slot, Variable};

/// Constants are copied in pieces of this size, because a fixed size needs no call of `memcpy`.
const PIECE_BYTES: usize = 32;
/// The most steps of a plan.
const STEPS_MAX: usize = 256;

/// Writes a record's value, followed by its headers.
#[derive(Debug)]
pub(crate) struct Plan {
    steps: Box<[Step]>,
    /// The slot of each step, used for values that its shortcut declines. The last step has none.
    slots: Box<[Slot]>,
    /// For each step, a hash that identifies its constant to the compressor.
    keys: Box<[u16]>,
    /// The start and end of the message.
    message: [Mark; 2],
    /// What escaping has added to the constants of the message.
    escape_bytes: usize,
    value_end: Mark,
    header_count: usize,
}

/// A constant, followed by a slot.
#[derive(Debug)]
struct Step {
    first: [u8; PIECE_BYTES],
    more: Box<[[u8; PIECE_BYTES]]>,
    constant_bytes: u16,
    /// The position of the slot's value.
    at: u8,
    shortcut: Shortcut,
    framing: Framing,
}

/// What surrounds a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Framing {
    None,
    /// A JSON string, whose quotes are constants.
    Escaped,
    /// As `Escaped`, within the message.
    EscapedMessage,
    /// The value of a header. The last byte of the constant is reserved for its length.
    Header,
}

/// A position in the output, relative to the start of a step.
#[derive(Clone, Copy, Debug, Default)]
struct Mark {
    step: u8,
    offset: usize,
}

impl Plan {
    /// Returns the approximate size in memory.
    pub(crate) fn bytes(&self) -> usize {
        let constants: usize = self.steps.iter().map(|step| size_of_val(&*step.more)).sum();
        size_of::<Self>() + size_of_val(&*self.steps) + size_of_val(&*self.slots) + constants
    }
}
