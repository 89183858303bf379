//! Reads a composed descriptor, which is untrusted if it comes from an arena.

use std::fmt;

use crate::primitives::names::is_refused;
use crate::record::argument::Argument;
use crate::record::message::{Conversion, Writer};
use crate::record::site::composed::{
    COMPOSED_DIALECT, Part, RECURRING_PART, RecurringText, TEXT_PART, VALUE_PART,
};
use crate::record::site::{
    DESCRIPTOR_BYTES_MAX, DIALECT_AT, Encoded, Entries, Kind, SiteId, VALUES_MAX, take_string,
};
use crate::record::text::{POINT, Text};
use crate::record::value::{FIELD_HEAD_BYTES, FieldsBuf};
use crate::record::width::Width;

/// The limit on the constant text, padding and numbers of one record.
const FIXED_BYTES_MAX: usize = 128 << 10;
/// The longest text of a number, which is a double without an exponent.
const NUMBER_BYTES_MAX: usize = 330;

/// A valid composed descriptor.
pub(crate) struct Program<'a> {
    pub(crate) flags: u8,
    pub(crate) template: Option<&'a [u8]>,
    pub(crate) message: Parts<'a>,
    pub(crate) growth: Growth,
    kinds: [Kind; VALUES_MAX],
    count: usize,
    attributes: &'a [u8],
}

impl<'a> Program<'a> {
    /// Parses the descriptor at the start of `bytes`, whose recurring texts are among `entries`.
    /// Returns `None` if it is malformed or not composed.
    pub(crate) fn parse(bytes: &'a [u8], entries: Entries<'a>) -> Option<Self> {
        let mut encoded = Encoded::parse(&bytes[..bytes.len().min(DESCRIPTOR_BYTES_MAX)])?;
        if encoded.dialect != COMPOSED_DIALECT {
            return None;
        }

        let count = encoded.values;
        let mut kinds = [Kind::Null; VALUES_MAX];
        for kind in kinds.get_mut(..count)? {
            *kind = Kind::from_number(encoded.next_value()?.0)?;
        }

        let _logger = take_string(&mut encoded.rest)?;
        let mut program = Self {
            flags: encoded.flags,
            template: Some(encoded.format).filter(|it| !it.is_empty()),
            message: Parts { bytes: take_string(&mut encoded.rest)?, entries },
            attributes: take_string(&mut encoded.rest)?,
            growth: Growth::default(),
            kinds,
            count,
        };
        program.growth = program.measure()?;
        Some(program)
    }

    /// Returns the program of the registered descriptor `id`, if that is composed.
    pub(crate) fn of(id: SiteId) -> Option<Self> {
        Self::parse(id.encoded()?, Entries::OWN)
    }

    /// Returns the types of a call's values.
    pub(crate) fn kinds(&self) -> &[Kind] {
        &self.kinds[..self.count]
    }

    /// Iterates over the name and the parts of each attribute.
    pub(crate) fn attributes(&self) -> impl Iterator<Item = (&'a str, Parts<'a>)> {
        let mut rest = self.attributes;
        std::iter::from_fn(move || self.take_attribute(&mut rest))
    }

    /// Iterates over the table entries of the recurring texts.
    pub(crate) fn texts(&self) -> impl Iterator<Item = SiteId> {
        let parts = self.attributes().flat_map(|(_, parts)| parts).chain(self.message);
        parts.filter_map(|part| match part {
            Part::Recurring(text) => SiteId::at(text.0),
            Part::Text(_) | Part::Value(..) => None,
        })
    }

    /// Writes the message and the attributes of a call, which has one value of each of the kinds.
    pub(crate) fn write(
        &self,
        values: &[Argument<'_>],
        sends_types: bool,
        text: &mut Text,
        fields: &mut FieldsBuf,
    ) -> fmt::Result {
        let mut outcome = self.message.write(&mut Writer::new(text, values, POINT));
        for (name, parts) in self.attributes() {
            match parts.single_value() {
                Some(at) => values[at].write_field(name, sends_types, self.flags, fields),
                None => fields.push_string_with(name.as_bytes(), |out| {
                    outcome = outcome.and(parts.write(&mut Writer::new(out, values, POINT)));
                }),
            }
        }

        if text.is_whole() { outcome } else { Err(fmt::Error) }
    }

    fn take_attribute(&self, rest: &mut &'a [u8]) -> Option<(&'a str, Parts<'a>)> {
        let name = str::from_utf8(take_string(rest)?).ok()?;
        Some((name, Parts { bytes: take_string(rest)?, ..self.message }))
    }

    /// Validates all parts, and returns their bound.
    fn measure(&self) -> Option<Growth> {
        let mut uses = [0; VALUES_MAX];
        let mut bytes = self.template.map_or(0, <[u8]>::len);
        bytes += self.measure_parts(self.message, false, &mut uses)?;

        let mut rest = self.attributes;
        while !rest.is_empty() {
            let (name, parts) = self.take_attribute(&mut rest)?;
            if is_refused(name.as_bytes()) {
                return None;
            }
            bytes += FIELD_HEAD_BYTES + name.len();
            bytes += self.measure_parts(parts, parts.single_value().is_some(), &mut uses)?;
        }

        let factor = uses.into_iter().max()?;
        (bytes <= FIXED_BYTES_MAX).then_some(Growth { fixed_bytes: bytes as u32, factor })
    }

    /// Returns the most bytes that `parts` take besides the call's strings, and counts their `uses`
    /// of each value. `is_typed` says that the parts are one value, which is not turned into text.
    fn measure_parts(
        &self,
        mut parts: Parts<'_>,
        is_typed: bool,
        uses: &mut [u8; VALUES_MAX],
    ) -> Option<usize> {
        let mut bytes = 0;
        while !parts.bytes.is_empty() {
            bytes += match parts.next()? {
                Part::Text(text) => text.len(),
                Part::Recurring(text) => text.text(parts.entries)?.len(),
                Part::Value(at, width) => {
                    let kind = *self.kinds().get(usize::from(at))?;
                    let has_text = matches!(kind, Kind::Text | Kind::Signed | Kind::Unsigned)
                        || (kind == Kind::Bool && width.is_any());
                    if !has_text && !is_typed {
                        return None;
                    }

                    uses[usize::from(at)] = uses[usize::from(at)].checked_add(1)?;
                    usize::from(width.min) + if kind.is_variable() { 0 } else { NUMBER_BYTES_MAX }
                }
            };
        }
        Some(bytes)
    }
}

/// The encoded parts of a message or an attribute.
#[derive(Clone, Copy)]
pub(crate) struct Parts<'a> {
    bytes: &'a [u8],
    entries: Entries<'a>,
}

impl Parts<'_> {
    /// Returns the index of the call's value, if the parts are only that value as it is.
    pub(crate) fn single_value(mut self) -> Option<usize> {
        match self.next()? {
            Part::Value(at, width) if width.is_any() && self.bytes.is_empty() => Some(at.into()),
            Part::Text(_) | Part::Recurring(_) | Part::Value(..) => None,
        }
    }

    /// Passes the constant text and the placeholders to `out`.
    pub(crate) fn write(self, out: &mut Writer<'_>) -> fmt::Result {
        for part in self {
            match part {
                Part::Text(text) => out.constant(text),
                Part::Recurring(text) => out.constant(text.text(self.entries).ok_or(fmt::Error)?),
                Part::Value(at, width) if width.is_any() => {
                    out.argument(at.into(), Conversion::Display)?;
                }
                Part::Value(at, width) => out.argument(at.into(), Conversion::Fitted(width))?,
            }
        }
        Ok(())
    }
}

impl<'a> Iterator for Parts<'a> {
    type Item = Part<'a>;

    fn next(&mut self) -> Option<Part<'a>> {
        match *self.bytes.split_off_first()? {
            TEXT_PART => take_string(&mut self.bytes).map(Part::Text),
            RECURRING_PART => {
                let (index, rest) = self.bytes.split_first_chunk()?;
                self.bytes = rest;
                Some(Part::Recurring(RecurringText(u16::from_le_bytes(*index))))
            }
            VALUE_PART => {
                let (&[at, width @ ..], rest) = self.bytes.split_first_chunk::<6>()?;
                self.bytes = rest;
                Some(Part::Value(at, Width::decode(width)?))
            }
            _ => None,
        }
    }
}

/// Bounds the size of the message and attributes that a composed descriptor makes of a call.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Growth {
    fixed_bytes: u32,
    /// How often one value occurs at most.
    factor: u8,
}

impl Growth {
    /// Returns the bound of the registered descriptor `id`, if that is composed. It parses nothing.
    #[inline]
    pub(crate) fn of(id: SiteId) -> Option<Self> {
        let bytes = id.encoded()?;
        if bytes.get(DIALECT_AT) != Some(&COMPOSED_DIALECT) {
            return None;
        }

        let &[fixed_bytes @ .., factor] = bytes.last_chunk::<5>()?;
        Some(Self { fixed_bytes: u32::from_le_bytes(fixed_bytes), factor })
    }

    pub(super) fn encode(self) -> [u8; 5] {
        let [a, b, c, d] = self.fixed_bytes.to_le_bytes();
        [a, b, c, d, self.factor]
    }

    /// Returns the bound for a call whose values take `value_bytes`.
    #[inline]
    pub(crate) fn bytes_max(self, value_bytes: usize) -> usize {
        value_bytes.saturating_mul(self.factor.into()).saturating_add(self.fixed_bytes as usize)
    }
}
