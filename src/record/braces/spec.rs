//! Replacement fields: `{[index][:[[fill]align][sign][#][0][width][.precision][L][type]]}`.

use crate::record::argument::{Argument, Kind};
use crate::record::shortcut::{Radix, Shortcut};
use crate::record::text::Text;

/// The largest field width that a placeholder may request, such as the 8 in `{:8.2f}`. For a
/// floating-point number, it also limits the precision, which is the 2 in that example.
pub(super) const WIDTH_MAX: usize = 9999;

/// The C++ formatting library whose output is reproduced. The libraries differ in details of
/// floating-point output, such as when `{}` uses an exponent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Style {
    /// The {fmt} library, whose `{}` writes the double 100000.0 as `100000`.
    Fmt,
    /// The C++ standard library's `std::format`, whose `{}` writes the double 100000.0 as `1e+05`.
    Standard,
}

/// Resolves a format's replacement fields to arguments. A format may select arguments in order or
/// by index, but not both ways.
pub(super) struct Operands<'a> {
    arguments: &'a [Argument<'a>],
    next: usize,
    is_manual: bool,
}

impl<'a> Operands<'a> {
    pub(super) fn new(arguments: &'a [Argument<'a>]) -> Self {
        Self { arguments, next: 0, is_manual: false }
    }

    /// Returns the index of the argument for a `{}` without an index, which is the next one in
    /// order. Returns `None` if the format has already used an explicit index.
    pub(super) fn automatic(&mut self) -> Option<usize> {
        self.next += 1;
        (!self.is_manual).then_some(self.next - 1)
    }

    /// Consumes the optional argument index at the start of a placeholder, such as the 1 in `{1}`,
    /// and returns the index of the argument to use. Returns `None` if the format mixes `{}` with
    /// indexed placeholders.
    pub(super) fn select(&mut self, input: &mut &[u8]) -> Option<usize> {
        let Some(index) = number(input) else { return self.automatic() };
        self.is_manual = true;
        (self.next == 0).then_some(index)
    }

    /// Consumes a width or precision from `input` and returns its value. It is either digits, or a
    /// nested `{}` or `{1}` that takes the value from an integer argument. Returns `None` if it is
    /// invalid.
    fn count(&mut self, input: &mut &[u8]) -> Option<usize> {
        if one_of(input, b"{").is_none() {
            return number(input);
        }

        let argument = *self.arguments.get(self.select(input)?)?;
        one_of(input, b"}")?;
        match argument {
            Argument::Signed(count) => count.try_into().ok(),
            Argument::Unsigned(count) => count.try_into().ok(),
            _ => None,
        }
    }
}

/// The options of a placeholder in a C++ format string, such as `>8.2f` in `{:>8.2f}`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Spec {
    /// The fill character in UTF-8. Its first byte determines its length.
    fill: Option<[u8; 8]>,
    align: Option<u8>,
    pub(super) sign: Option<u8>,
    pub(super) is_alternate: bool,
    pub(super) pads_with_zeros: bool,
    width: usize,
    pub(super) precision: Option<usize>,
    pub(super) presentation: Option<u8>,
}

impl Spec {
    /// Parses the part of a `{...}` placeholder that follows the argument index, such as `:>8.2f}`,
    /// including the closing brace. Returns `None` if it is invalid. `operands` supplies the call's
    /// arguments for a width or precision that is itself a placeholder, as in `{:{}}`.
    pub(super) fn parse(input: &mut &[u8], operands: &mut Operands<'_>) -> Option<Self> {
        let mut spec = Self::default();
        if one_of(input, b":}")? == b'}' {
            return Some(spec);
        }

        let first = *input.first()?;
        let fill_bytes = character_bytes(first);
        if matches!(input.get(fill_bytes), Some(b'<' | b'>' | b'^')) && !b"{}".contains(&first) {
            let fill = input.split_off(..fill_bytes)?;
            spec.fill.insert([0; _])[..fill_bytes].copy_from_slice(fill);
        }

        spec.align = one_of(input, b"<>^");
        spec.sign = one_of(input, b"+- ");
        spec.is_alternate = one_of(input, b"#").is_some();
        spec.pads_with_zeros = one_of(input, b"0").is_some();
        if matches!(input.first()?, b'0'..=b'9' | b'{') {
            spec.width = operands.count(input).filter(|width| *width <= WIDTH_MAX)?;
        }
        if one_of(input, b".").is_some() {
            spec.precision = Some(operands.count(input)?);
        }

        // Only the classic locale is known here, and it does not group digits.
        one_of(input, b"L");
        spec.presentation = one_of(input, b"aAbBcdeEfFgGopsxX?");
        one_of(input, b"}")?;
        Some(spec)
    }

    pub(in crate::record) fn shortcut(&self, kind: Kind, style: Style) -> Shortcut {
        let is_bare = self.width == 0 && !self.is_alternate;
        let is_spaced = !self.is_alternate && !self.pads_with_zeros && self.align != Some(b'^');

        match (kind, self.presentation, self.precision) {
            _ if self.sign.is_some() || self.fill.is_some() => Shortcut::None,
            (Kind::Signed | Kind::Unsigned, _, None) => self.integer_shortcut().with_sign(kind),
            (Kind::Float, None, None) if is_bare && style == Style::Standard => {
                Shortcut::ShortestOfStdFormat
            }
            (_, None, None) if is_bare => Shortcut::display(kind),
            (Kind::Text, None, None) if is_spaced => {
                Shortcut::text(self.width, self.align != Some(b'>'))
            }
            (Kind::Float, Some(b'f'), Some(precision)) if is_spaced && self.align != Some(b'<') => {
                Shortcut::fixed(precision, self.width)
            }
            _ => Shortcut::None,
        }
    }

    fn integer_shortcut(&self) -> Shortcut {
        let has_zeros = self.pads_with_zeros && self.align.is_none();
        let radix = match (self.presentation, self.is_alternate) {
            _ if matches!(self.align, Some(b'<' | b'^')) => return Shortcut::None,
            (None | Some(b'd'), _) => Radix::Decimal,
            (Some(b'x'), false) => Radix::LowerHex,
            (Some(b'X'), false) => Radix::UpperHex,
            (Some(b'x'), true) if has_zeros || self.width == 0 => Radix::PrefixedHex,
            _ => return Shortcut::None,
        };
        Shortcut::integer(u64::BITS, radix, self.width, if has_zeros { b'0' } else { b' ' })
    }

    pub(super) fn write_sign(&self, text: &mut Text, is_negative: bool) {
        match self.sign {
            _ if is_negative => text.push(b"-"),
            Some(sign @ (b'+' | b' ')) => text.push(&[sign]),
            _ => {}
        }
    }

    /// Pads the number in `text[start..]` to the specified width. Zero padding is inserted at
    /// `digits_start`, which is the offset after any sign or prefix such as `0x`.
    pub(super) fn pad_number(&self, text: &mut Text, start: usize, digits_start: usize) {
        let columns = text.as_bytes().len() - start;
        if self.pads_with_zeros && self.align.is_none() {
            return insert(text, digits_start, b"0", self.width.saturating_sub(columns));
        }
        self.pad(text, start, columns, b'>');
    }

    /// Pads the `inf` or `nan` in `text[start..]` to the field width. `style` selects the C++
    /// library to imitate: the `fmt` library left-aligns these words by default, like strings, and
    /// never pads them with zeros.
    pub(super) fn pad_non_finite(&self, text: &mut Text, start: usize, style: Style) {
        let is_fmt = style == Style::Fmt;
        let columns = text.as_bytes().len() - start;
        let fill = self.fill.filter(|fill| !is_fmt || fill[0] != b'0');
        let default_align = if is_fmt && !self.pads_with_zeros { b'<' } else { b'>' };

        Self { fill, ..*self }.pad(text, start, columns, default_align);
    }

    /// Pads the formatted value in `text[start..]`, which is `columns` wide, to the field width.
    /// `default_align` is `b'<'` (left) or `b'>'` (right), and applies if the placeholder specifies
    /// no alignment.
    pub(super) fn pad(&self, text: &mut Text, start: usize, columns: usize, default_align: u8) {
        let Some(padding) = self.width.checked_sub(columns) else { return };
        let before = match self.align.unwrap_or(default_align) {
            b'>' => padding,
            b'^' => padding / 2,
            _ => 0,
        };

        let fill = self.fill.as_ref().map_or(&b" "[..], |fill| &fill[..character_bytes(fill[0])]);
        insert(text, start, fill, before);
        for _ in before..padding {
            text.push(fill);
        }
    }
}

fn character_bytes(first: u8) -> usize {
    first.leading_ones().max(1) as usize
}

fn insert(text: &mut Text, at: usize, fill: &[u8], count: usize) {
    let moved = text.as_bytes().len() - at;
    for _ in 0..count {
        text.push(fill);
    }
    text.as_mut_bytes()[at..].rotate_left(moved);
}

/// Consumes the next byte of `input` if it is among `expected`.
fn one_of(input: &mut &[u8], expected: &[u8]) -> Option<u8> {
    if !expected.contains(input.first()?) {
        return None;
    }
    input.split_off_first().copied()
}

pub(super) fn number(input: &mut &[u8]) -> Option<usize> {
    std::iter::from_fn(|| one_of(input, b"0123456789"))
        .map(|digit| usize::from(digit - b'0'))
        .reduce(|sum, digit| sum.saturating_mul(10).saturating_add(digit))
}
