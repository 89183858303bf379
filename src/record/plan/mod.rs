//! Plans: precompiled output for all records of one call site, or of one *shape* (sequence of
//! attribute names and types). A plan consists of constant bytes and typed *placeholders* for a
//! record's values.
//!
//! A plan is only an optimization. It writes exactly what the general encoders would write, or
//! declines the record, which the general encoders then write.

mod compiler;
mod digits;
mod outline;
mod placeholder;
mod renderer;

pub(crate) use compiler::Compiler;
pub(crate) use outline::Outline;
pub(crate) use placeholder::{Form, Placeholder, Variable};
pub(crate) use renderer::{Rendered, Renderer};

use crate::record::shortcut::Shortcut;

/// Constants are copied in pieces of this size, because a fixed size needs no call of `memcpy`.
const PIECE_BYTES: usize = 32;
/// The maximum number of steps in a plan. Each step writes constant bytes and at most one value.
const STEPS_MAX: usize = 256;
/// The maximum number of bytes that a plan can write for one record. It is small enough that the
/// length of any header value fits in a two-byte varint.
const OUTPUT_BYTES_MAX: usize = WINDOW_BYTES - 1;
/// The size of the buffer that a `Renderer` writes to.
const WINDOW_BYTES: usize = 8 << 10;

/// A precompiled template for all records of one call site, or with the same attribute names and
/// types. It is a sequence of steps that write a Kafka record's value, followed by its headers.
#[derive(Debug)]
pub(crate) struct Plan {
    steps: Box<[Step]>,
    /// The full description of each step's placeholder, which is needed when the step's fast path
    /// (`Shortcut`) cannot write a value. The last step has no placeholder.
    placeholders: Box<[Placeholder]>,
    /// For each step, a hash of its constant bytes. The LZ4 compressor uses it to find their
    /// previous occurrence without searching.
    keys: Box<[u16]>,
    /// The positions at which the log message starts and ends in the output. They are used to
    /// report the message's length.
    message: [Mark; 2],
    /// The number of bytes that JSON escaping has added to the constant text of the log message. It
    /// is subtracted to report the message's unescaped length.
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
    /// Which of the record's values (format arguments and attributes) fills the placeholder, as an
    /// index.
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
    /// Like `Escaped`, for a value that is part of the log message. The bytes that escaping adds
    /// are counted, so that the message's unescaped length can be reported.
    EscapedMessage,
    /// The value becomes the value of a Kafka header, which needs a length prefix. The last byte of
    /// the constant text before the value is reserved for that prefix.
    Header,
}

/// A position in a plan's output, as a step index and a byte offset from the start of that step's
/// output. Absolute positions differ between records, because their values differ in length.
#[derive(Clone, Copy, Debug, Default)]
struct Mark {
    step: u8,
    offset: usize,
}

impl Plan {
    /// Returns the approximate size in memory.
    pub(crate) fn bytes(&self) -> usize {
        let constants: usize = self.steps.iter().map(|step| size_of_val(&*step.more)).sum();
        size_of::<Self>() + size_of_val(&*self.steps) + size_of_val(&*self.placeholders) + constants
    }
}
