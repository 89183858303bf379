//! The parsers for Rust format strings and for plain `{}` placeholders.

use std::fmt::{self, Display, Write as _};

use crate::record::argument::{Argument, Kind};
use crate::record::message::{Conversion, Writer};
use crate::record::shortcut::{Radix, Shortcut};
use crate::record::text::Text;

/// The maximum number of digits in a width or precision. More would let a record expand without
/// bound.
const DIGITS_MAX: usize = 2;

/// Writes a message to `out` by replacing each `{}` in `format` with the next of the arguments that
/// `out` holds. All other text is copied unchanged.
pub(super) fn write_holes(out: &mut Writer<'_>, mut format: &[u8]) -> fmt::Result {
    for position in 0..out.arguments().len() {
        let Some(at) = format.windows(2).position(|pair| pair == b"{}") else { break };
        out.constant(&format[..at]);
        out.argument(position, Conversion::Display)?;
        format = &format[at + 2..];
    }

    out.constant(format);
    Ok(())
}

/// Writes the message for a Rust format string to `out`. Only `{}`, a precision such as `{:.2}` and
/// what [`Padded`] describes are supported. Names and indexes in placeholders are ignored, because
/// the arguments are already in the order of their placeholders.
pub(super) fn write(out: &mut Writer<'_>, mut format: &str) -> fmt::Result {
    let mut position = 0;
    while let Some(at) = format.bytes().position(|byte| matches!(byte, b'{' | b'}')) {
        let (before, rest) = format.split_at(at);
        out.constant(before.as_bytes());
        if rest.starts_with("{{") || rest.starts_with("}}") {
            out.constant(&rest.as_bytes()[..1]);
            format = &rest[2..];
            continue;
        }

        let place = rest.strip_prefix('{').and_then(|rest| rest.split_once('}'));
        let (place, behind) = place.ok_or(fmt::Error)?;
        let conversion = match place.split_once(':') {
            None => Conversion::Display,
            Some((_name, spec)) => match spec.strip_prefix('.') {
                Some(precision) => Conversion::Precise(read_count(precision)?),
                None => Conversion::Padded(Padded::parse(spec)?),
            },
        };
        out.argument(position, conversion)?;
        format = behind;
        position += 1;
    }

    out.constant(format.as_bytes());
    Ok(())
}

/// Parses the digits of a width or precision.
fn read_count(digits: &str) -> Result<usize, fmt::Error> {
    if digits.len() > DIGITS_MAX {
        return Err(fmt::Error);
    }
    digits.parse().or(Err(fmt::Error))
}

/// A placeholder's options of the form `[<|>][0][width][.precision|x|X]`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Padded {
    /// Without an alignment, strings and booleans are on the left, and numbers on the right.
    is_left: Option<bool>,
    pads_with_zeros: bool,
    width: usize,
    precision: Option<usize>,
    radix: Radix,
}

impl Padded {
    fn parse(spec: &str) -> Result<Self, fmt::Error> {
        let is_left = spec.starts_with(['<', '>']).then(|| spec.starts_with('<'));
        let spec = &spec[usize::from(is_left.is_some())..];

        let pads_with_zeros = spec.starts_with('0');
        let spec = &spec[usize::from(pads_with_zeros)..];

        let (spec, radix) = match spec.split_at_checked(spec.len().saturating_sub(1)) {
            Some((rest, "x")) => (rest, Radix::LowerHex),
            Some((rest, "X")) => (rest, Radix::UpperHex),
            _ => (spec, Radix::Decimal),
        };

        let (width, precision) = match spec.split_once('.') {
            Some((width, precision)) => (width, Some(read_count(precision)?)),
            None => (spec, None),
        };
        let width = if width.is_empty() { 0 } else { read_count(width)? };
        Ok(Self { is_left, pads_with_zeros, width, precision, radix })
    }

    /// Formats `argument` with the standard library. Fails unless the options suit its type.
    pub(super) fn write(&self, text: &mut Text, argument: Argument<'_>) -> fmt::Result {
        match (argument, self.radix) {
            (Argument::Unsigned(number), Radix::LowerHex) => {
                self.pad(text, &fmt::from_fn(|out| fmt::LowerHex::fmt(&number, out)))
            }
            (Argument::Unsigned(number), Radix::UpperHex) => {
                self.pad(text, &fmt::from_fn(|out| fmt::UpperHex::fmt(&number, out)))
            }
            (Argument::Unsigned(number), Radix::Decimal) => self.pad(text, &number),
            (Argument::Signed(number), Radix::Decimal) => self.pad(text, &number),
            (Argument::Float(number), Radix::Decimal) => self.pad(text, &number),
            (Argument::Float32(number), Radix::Decimal) => self.pad(text, &number),
            (Argument::Bool(flag), Radix::Decimal) => self.pad(text, &flag),
            (Argument::Text(bytes), Radix::Decimal) => {
                self.pad(text, &String::from_utf8_lossy(bytes))
            }
            _ => Err(fmt::Error),
        }
    }

    fn pad(&self, text: &mut Text, value: &dyn Display) -> fmt::Result {
        let width = self.width;
        // Options other than numbers cannot be chosen at run time.
        macro_rules! write_with {
            ($plain:literal, $precise:literal) => {
                match self.precision {
                    None => write!(text, $plain, value, width),
                    Some(precision) => write!(text, $precise, value, width, precision),
                }
            };
        }

        match (self.is_left, self.pads_with_zeros) {
            (None, false) => write_with!("{:1$}", "{:1$.2$}"),
            (None, true) => write_with!("{:01$}", "{:01$.2$}"),
            (Some(true), false) => write_with!("{:<1$}", "{:<1$.2$}"),
            (Some(true), true) => write_with!("{:<01$}", "{:<01$.2$}"),
            (Some(false), false) => write_with!("{:>1$}", "{:>1$.2$}"),
            (Some(false), true) => write_with!("{:>01$}", "{:>01$.2$}"),
        }
    }

    pub(super) fn shortcut(&self, kind: Kind) -> Shortcut {
        let is_right = self.is_left != Some(true);
        match (kind, self.precision) {
            (Kind::Signed | Kind::Unsigned, None) if is_right || self.pads_with_zeros => {
                let fill = if self.pads_with_zeros { b'0' } else { b' ' };
                Shortcut::integer(u64::BITS, self.radix, self.width, fill).with_sign(kind)
            }
            (Kind::Float, Some(precision)) if is_right && !self.pads_with_zeros => {
                Shortcut::fixed(precision, self.width)
            }
            (Kind::Text, None) => Shortcut::text(self.width, self.is_left != Some(false)),
            _ => Shortcut::None,
        }
    }
}
