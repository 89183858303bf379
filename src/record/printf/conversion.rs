//! Parses and writes one conversion specification: `%[flags][width][.precision][length]letter`.

use std::ffi::c_long;
use std::fmt::{self, Write as _};

use crate::record::argument::{Argument, Kind};
use crate::record::shortcut::{Radix, Shortcut};
use crate::record::text::{POINT, Text};

/// The maximum number of digits in a width or precision.
const DIGITS_MAX: usize = 2;
/// The default precision of `%f`.
const PRECISION: usize = 6;

/// A conversion specification, such as `%-8d`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Conversion {
    is_left: bool,
    has_zeros: bool,
    width: usize,
    precision: Option<usize>,
    /// The size of an integer argument in bytes, according to the length modifier.
    bytes: usize,
    pub(super) letter: u8,
}

/// Parses a conversion specification, such as `-8d`, from `format`, which starts just after a `%`.
/// Returns it with the rest of the format, or `None` if it is not supported.
pub(super) fn read(format: &[u8]) -> Option<(Conversion, &[u8])> {
    let flags = format.iter().take_while(|byte| matches!(byte, b'-' | b'0')).count();
    let (flags, rest) = format.split_at(flags);

    let (width, rest) = read_number(rest)?;
    let (precision, rest) = match rest.strip_prefix(b".") {
        Some(rest) => read_number(rest).map(|(digits, rest)| (Some(digits), rest))?,
        None => (None, rest),
    };

    let length = rest.iter().take_while(|byte| matches!(byte, b'h' | b'l' | b'z' | b'j')).count();
    let (length, rest) = rest.split_at(length);
    let bytes = match length {
        b"" => 4,
        b"hh" => 1,
        b"h" => 2,
        b"l" => size_of::<c_long>(),
        b"z" => size_of::<usize>(),
        b"ll" | b"j" => 8,
        _unknown => return None,
    };

    let (letter, rest) = rest.split_first()?;
    let is_left = flags.contains(&b'-');
    let has_zeros = flags.contains(&b'0');
    let conversion = Conversion { is_left, has_zeros, width, precision, bytes, letter: *letter };

    let is_plain = length.is_empty() && precision.is_none();
    let is_known = match letter {
        b'd' | b'i' | b'u' | b'x' | b'X' => precision.is_none(),
        b'f' => length.is_empty(),
        b's' | b'c' => is_plain && !has_zeros,
        b'%' => is_plain && flags.is_empty() && width == 0,
        _other => false,
    };
    is_known.then_some((conversion, rest))
}

/// Parses a width or precision, which is 0 if absent. Returns `None` if it has too many digits.
fn read_number(format: &[u8]) -> Option<(usize, &[u8])> {
    let digits = format.iter().take_while(|byte| byte.is_ascii_digit()).count();
    if digits > DIGITS_MAX {
        return None;
    }

    let (digits, rest) = format.split_at(digits);
    let number = digits.iter().fold(0, |number, digit| number * 10 + usize::from(digit - b'0'));
    Some((number, rest))
}

impl Conversion {
    pub(in crate::record) fn shortcut(&self, kind: Kind) -> Shortcut {
        let bits = 8 * self.bytes as u32;
        let fill = if self.has_zeros { b'0' } else { b' ' };
        let integer = |bits, radix| Shortcut::integer(bits, radix, self.width, fill);

        match (kind, self.letter) {
            (Kind::Text | Kind::Float, _) if self.has_zeros && self.width > 0 => Shortcut::None,
            (Kind::Text, _) => Shortcut::text(self.width, self.is_left),
            (Kind::Float, _) if !self.is_left => {
                Shortcut::fixed(self.precision.unwrap_or(PRECISION), self.width)
            }
            _ if self.is_left || !matches!(kind, Kind::Signed | Kind::Unsigned) => Shortcut::None,
            (_, b'd' | b'i') => integer(bits - 1, Radix::Decimal).with_sign(kind),
            (_, b'u') => integer(bits, Radix::Decimal),
            (_, b'x') => integer(bits, Radix::LowerHex),
            (_, b'X') => integer(bits, Radix::UpperHex),
            _ => Shortcut::None,
        }
    }

    pub(in crate::record) fn write(
        &self,
        text: &mut Text,
        argument: Argument<'_>,
        point: &[u8],
    ) -> fmt::Result {
        let start = text.as_bytes().len();
        let mut has_zeros = self.has_zeros;

        match argument {
            Argument::Unsigned(number) => self.push_integer(text, number)?,
            Argument::Signed(number) => self.push_integer(text, number.cast_unsigned())?,
            Argument::Text(bytes) => text.push(bytes),
            Argument::Float(number) if number.is_finite() => {
                let precision = self.precision.unwrap_or(PRECISION);
                if point == POINT {
                    text.push_fixed(number, precision)?;
                } else {
                    write!(DecimalPointWriter { text, point }, "{number:.precision$}")?;
                }
            }
            Argument::Float(number) => {
                has_zeros = false;
                if number.is_sign_negative() {
                    text.push(b"-");
                }
                text.push(if number.is_nan() { b"nan" } else { b"inf" });
            }
            other => other.write_text(text)?,
        }

        self.pad(text, start, has_zeros);
        Ok(())
    }

    /// Appends `number`, first cast to the C integer type that the length modifier names, such as
    /// `short` for `%hd`. The argument that was passed may have had a different size.
    fn push_integer(&self, text: &mut Text, number: u64) -> fmt::Result {
        let unused = 64 - 8 * self.bytes as u32;
        let unsigned = number << unused >> unused;

        match self.letter {
            b'x' => write!(text, "{unsigned:x}"),
            b'X' => write!(text, "{unsigned:X}"),
            b'u' => Argument::Unsigned(unsigned).write_text(text),
            b'c' => {
                text.push(&[number as u8]);
                Ok(())
            }
            _signed => Argument::Signed(number.cast_signed() << unused >> unused).write_text(text),
        }
    }

    /// Pads the value in `text[start..]` to the conversion's width. A right-aligned value is padded
    /// with zeros if `has_zeros` is set. All other padding is spaces.
    fn pad(&self, text: &mut Text, start: usize, has_zeros: bool) {
        let missing = self.width.saturating_sub(text.as_bytes().len() - start);
        if missing == 0 {
            return;
        }

        let fill = if has_zeros && !self.is_left { b"0" } else { b" " };
        for _ in 0..missing {
            text.push(fill);
        }

        if !self.is_left {
            let padded = &mut text.as_mut_bytes()[start..];
            let sign = usize::from(has_zeros && padded.first() == Some(&b'-'));
            padded[sign..].rotate_right(missing);
        }
    }
}

/// A writer that replaces `.` with the locale's decimal point.
struct DecimalPointWriter<'a> {
    text: &'a mut Text,
    point: &'a [u8],
}

impl fmt::Write for DecimalPointWriter<'_> {
    fn write_str(&mut self, piece: &str) -> fmt::Result {
        for (at, part) in piece.split('.').enumerate() {
            if at > 0 {
                self.text.push(self.point);
            }
            self.text.push(part.as_bytes());
        }
        Ok(())
    }
}
