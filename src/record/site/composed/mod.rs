//! Composed descriptors, into which adapters translate the formats of other frameworks.
//!
//! Such a descriptor lists the *parts* of a record's message and of each attribute: constant text,
//! and the call's values. It begins like any descriptor, with the template as its format and the
//! logger as its module. Strings have a u16 length.
//!
//! ```text
//! then   a string of the message's parts, a string of { name, string of parts } per attribute,
//!        u32 bytes and u8 factor that bound the size of a record (`Growth`)
//! part   1 and a string | 2 and the u16 index of a recurring text |
//!        3, u8 index of a value, u16 min, u16 max, u8 padding
//! ```
//!
//! Descriptors share a stack trace's frames as a *recurring text*, which is stored as the format of
//! a descriptor without values.
//!
//! An adapter makes a descriptor for each logger and level. It yields the record that the
//! framework's formatter would have made, so outputs, redaction and recovery treat both alike, and
//! a plan writes it. The time is a value that the framework has formatted, once per second or
//! millisecond, so zones and locales are the framework's.
//!
//! Beyond [`TABLE_BYTES_MAX`] of descriptors or [`TEXTS_BYTES_MAX`] of recurring texts, the adapter
//! passes text. A call whose record could exceed half of `record.bytes_max` puts it together
//! itself, and truncates it as usual.

mod program;
#[cfg(test)]
#[cfg(not(miri))]
pub(crate) mod sample;
#[cfg(test)]
#[cfg(not(miri))]
mod tests;

use std::io::{self, Write as _};

pub(crate) use program::{Growth, Parts, Program};

use crate::primitives::names::{LINE_END_NAME, is_reserved};
use crate::record::given_line;
use crate::record::site::label::LOGGER_NAME;
use crate::record::site::quota::Quota;
use crate::record::site::{
    DESCRIPTOR_BYTES_MAX, Descriptor, Dialect, Encoded, Entries, Kind, Location, SiteId,
    VALUES_MAX, write_string,
};
use crate::record::width::Width;

/// The stored dialect of a composed descriptor.
pub(super) const COMPOSED_DIALECT: u8 = 7;
/// The stored dialect of a recurring text.
pub(super) const TEXT_DIALECT: u8 = 8;

/// The space for all composed descriptors in the process-wide table.
const TABLE_BYTES_MAX: usize = 512 << 10;
/// The space for all recurring texts in the process-wide table.
const TEXTS_BYTES_MAX: usize = 256 << 10;
/// The longest recurring text.
const TEXT_BYTES_MAX: usize = 32 << 10;

const TEXT_PART: u8 = 1;
const RECURRING_PART: u8 = 2;
const VALUE_PART: u8 = 3;

static DESCRIPTORS: Quota = Quota::new(TABLE_BYTES_MAX);
static TEXTS: Quota = Quota::new(TEXTS_BYTES_MAX);

/// A piece of a message or of an attribute's value.
#[derive(Clone, Copy, Debug)]
pub enum Part<'a> {
    /// Constant text.
    Text(&'a [u8]),
    /// Constant text that is stored once for all descriptors.
    Recurring(RecurringText),
    /// The call's value at this index: a string, an integer, or a boolean without a width.
    Value(u8, Width),
}

/// An attribute of a composed record.
#[derive(Clone, Copy, Debug)]
pub struct Attribute<'a> {
    /// The name.
    pub name: &'a str,
    /// A single value without a width may have any type, and keeps it. Other parts make a string.
    pub parts: &'a [Part<'a>],
}

/// Describes how records are put together from constant text and the values of a call.
#[derive(Clone, Copy, Debug)]
pub struct Composed<'a> {
    /// The types of the values that a call passes.
    pub kinds: &'a [Kind],
    /// The message. For a translated format, it is the line without its terminator.
    pub message: &'a [Part<'a>],
    /// The line's terminator, if files and streams are to get exactly the message and this.
    pub end: Option<&'a [u8]>,
    /// The attributes, in order.
    pub attributes: &'a [Attribute<'a>],
    /// The format string for the options `template` and `redact`, or empty.
    pub template: &'a [u8],
    /// As in [`Descriptor::flags`].
    pub flags: u8,
}

impl Composed<'_> {
    /// Copies the descriptor to the process-wide table, unless it is already there, and returns its
    /// ID. Returns `None` if it is invalid or too large, or if there is no room.
    pub fn register(&self) -> Option<SiteId> {
        let is_valid = self.kinds.len() <= VALUES_MAX
            && self.end.is_none_or(given_line::is_end)
            && !self.attributes.iter().any(|it| is_reserved(it.name.as_bytes()));
        if !is_valid {
            return None;
        }

        let shape = SiteId::without_index(Dialect::Holes, self.kinds, 0);
        let mut buffer = [0; DESCRIPTOR_BYTES_MAX];
        let mut rest = &mut buffer[..];
        self.encode(shape, &mut rest).ok()?;
        let length = DESCRIPTOR_BYTES_MAX - rest.len();

        // The bound is measured on the encoded parts, and is stored after them.
        let growth = Program::parse(&buffer, Entries::OWN)?.growth.encode();
        buffer.get_mut(length..length + growth.len())?.copy_from_slice(&growth);

        let index = DESCRIPTORS.intern(&buffer[..length + growth.len()])?;
        SiteId::from_bits(shape | u64::from(index))
    }

    fn encode(&self, shape: u64, out: &mut &mut [u8]) -> io::Result<()> {
        // The flight recorder finds a call's request by the names of its values.
        let mut names = [""; VALUES_MAX];
        let mut logger = &b""[..];
        for attribute in self.attributes {
            match attribute.parts {
                [Part::Text(name)] if attribute.name == LOGGER_NAME => logger = name,
                [Part::Value(at, width)] if width.is_any() => {
                    let name =
                        names.get_mut(usize::from(*at)).ok_or(io::ErrorKind::InvalidInput)?;
                    *name = attribute.name;
                }
                _ => {}
            }
        }

        head(self.template, &names, self.flags).encode(shape, COMPOSED_DIALECT, self.kinds, out)?;
        write_string(out, logger)?;
        write_nested(out, &|out| write_parts(out, self.message))?;

        let end = self.end.map(Part::Text);
        let end = end.as_slice().chunks(1).map(|parts| Attribute { name: LINE_END_NAME, parts });
        write_nested(out, &|out| {
            for Attribute { name, parts } in self.attributes.iter().copied().chain(end.clone()) {
                write_string(out, name.as_bytes())?;
                write_nested(out, &|out| write_parts(out, parts))?;
            }
            Ok(())
        })
    }
}

fn head<'a>(format: &'a [u8], names: &'a [&'a str], flags: u8) -> Descriptor<'a> {
    let location = Location::NONE;
    Descriptor { dialect: Dialect::Holes, format, arguments: 0, names, location, flags }
}

/// Writes the output of `write` as a string.
fn write_nested(
    out: &mut &mut [u8],
    write: &dyn Fn(&mut &mut [u8]) -> io::Result<()>,
) -> io::Result<()> {
    let (length, rest) =
        std::mem::take(out).split_first_chunk_mut().ok_or(io::ErrorKind::WriteZero)?;
    let room = rest.len();
    *out = rest;
    write(out)?;
    *length = ((room - out.len()) as u16).to_le_bytes();
    Ok(())
}

fn write_parts(out: &mut &mut [u8], parts: &[Part<'_>]) -> io::Result<()> {
    for part in parts {
        match *part {
            Part::Text(text) => {
                out.write_all(&[TEXT_PART])?;
                write_string(out, text)?;
            }
            Part::Recurring(text) => {
                out.write_all(&[RECURRING_PART])?;
                out.write_all(&text.0.to_le_bytes())?;
            }
            Part::Value(at, width) => {
                out.write_all(&[VALUE_PART, at])?;
                out.write_all(&width.encode())?;
            }
        }
    }
    Ok(())
}

/// Identifies a long constant text that descriptors share, such as the frames of a stack trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecurringText(u16);

impl RecurringText {
    /// Copies `text` to the process-wide table, unless it is already there. Returns `None` if it is
    /// too long, or if there is no room.
    pub fn register(text: &[u8]) -> Option<Self> {
        /// More than a descriptor needs besides its format.
        const HEAD_BYTES_MAX: usize = 32;

        if text.len() > TEXT_BYTES_MAX {
            return None;
        }

        let shape = SiteId::without_index(Dialect::Holes, &[], 0);
        let mut buffer = vec![0; HEAD_BYTES_MAX + text.len()];
        let mut rest = &mut buffer[..];
        head(text, &[], 0).encode(shape, TEXT_DIALECT, &[], &mut rest).ok()?;

        let unused = rest.len();
        TEXTS.intern(&buffer[..buffer.len() - unused]).map(Self)
    }

    /// Returns the ID as an integer, which is never 0, for callers in other languages.
    pub fn to_bits(self) -> u64 {
        u64::from(self.0) + 1
    }

    /// Restores the result of [`RecurringText::to_bits`]. Returns `None` for any other integer.
    pub fn from_bits(bits: u64) -> Option<Self> {
        let id = Self(bits.checked_sub(1)?.try_into().ok()?);
        id.text(Entries::OWN).map(|_| id)
    }

    fn text(self, entries: Entries<'_>) -> Option<&[u8]> {
        let encoded = Encoded::parse(entries.get(self.0)?)?;
        (encoded.dialect == TEXT_DIALECT).then_some(encoded.format)
    }
}
