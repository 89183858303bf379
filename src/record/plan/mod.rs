//! Plans: precompiled output for all records of one call site, or of one *shape* (sequence of
//! attribute names and types). A plan consists of constant bytes and *slots*, which are typed
//! placeholders for a record's values.
//!
//! A plan is only an optimization. It writes exactly what the general encoders would write, or
//! declines the record, which the general encoders then write.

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
/// The maximum number of steps in a plan.
const STEPS_MAX: usize = 256;

/// A precompiled sequence of steps that writes a Kafka record's value, followed by its headers.
#[derive(Debug)]
pub(crate) struct Plan {
    steps: Box<[Step]>,
    /// The placeholder of each step, used for values that the step's `Shortcut` cannot convert. The
    /// last step has none.
    slots: Box<[Slot]>,
    /// For each step, a hash that identifies its constant to the compressor.
    keys: Box<[u16]>,
    /// The start and end of the message.
    message: [Mark; 2],
    /// The number of bytes that JSON escaping has added to the message's constant text.
    escape_bytes: usize,
    value_end: Mark,
    header_count: usize,
}

/// One step of a plan: constant bytes, followed by a placeholder for a value.
#[derive(Debug)]
struct Step {
    first: [u8; PIECE_BYTES],
    more: Box<[[u8; PIECE_BYTES]]>,
    constant_bytes: u16,
    /// The index of the placeholder's value among the record's values.
    at: u8,
    shortcut: Shortcut,
    framing: Framing,
}

/// How a placeholder's value is embedded in the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Framing {
    None,
    /// The value is escaped as the content of a JSON string. The quotes are in the constants.
    Escaped,
    /// Like `Escaped`, for a value inside the message.
    EscapedMessage,
    /// The value is that of a Kafka header. The last byte of the preceding constant is reserved for
    /// its length.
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
