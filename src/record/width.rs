//! The width of a value in another framework's format, such as Python's `%-8.8s` or Logback's
//! `%15.15thread`. Unlike a layout's `Column`, it escapes nothing.

use std::fmt;

use crate::record::argument::{Argument, Kind};
use crate::record::shortcut::{Radix, Shortcut};
use crate::record::text::Text;

/// What Java's UTF-8 encoder writes for half of a surrogate pair.
const HALF_PAIR: &[u8] = b"?";

/// How a string or an integer is cut, and then padded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Width {
    /// The length up to which a value is padded.
    pub min: u16,
    /// The length at which a value is cut. `u16::MAX` means no limit.
    pub max: u16,
    /// Where the padding goes.
    pub padding: Padding,
    /// Whether a cut removes the start of the value instead of its end.
    pub keeps_end: bool,
    /// What the lengths count.
    pub units: Units,
}

/// The padding of a short value. The numbers are part of the ring format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Padding {
    /// Spaces before the value.
    Before = 0,
    /// Spaces after the value.
    After = 1,
    /// Zeros before the value, and before its sign.
    Zeros = 2,
}

/// The units of a string's length. The numbers are part of the ring format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Units {
    /// Code points, as in Python.
    CodePoints = 0,
    /// UTF-16 code units, as in Java.
    Utf16 = 1,
}

/// The part of a value that is shown.
struct Shown<'a> {
    text: &'a [u8],
    /// Whether the cut has left half of a surrogate pair beside `text`.
    has_half_pair: bool,
    units: usize,
}

impl Width {
    /// Leaves every value as it is.
    pub const ANY: Self = Self {
        min: 0,
        max: u16::MAX,
        padding: Padding::Before,
        keeps_end: false,
        units: Units::CodePoints,
    };

    /// Returns whether no value is changed.
    pub(super) fn is_any(self) -> bool {
        self.min == 0 && self.max == u16::MAX
    }

    pub(super) fn encode(self) -> [u8; 7] {
        let [a, b] = self.min.to_le_bytes();
        let [c, d] = self.max.to_le_bytes();
        [a, b, c, d, self.padding as u8, self.keeps_end.into(), self.units as u8]
    }

    pub(super) fn decode([a, b, c, d, padding, keeps_end, units]: [u8; 7]) -> Option<Self> {
        Some(Self {
            min: u16::from_le_bytes([a, b]),
            max: u16::from_le_bytes([c, d]),
            padding: *[Padding::Before, Padding::After, Padding::Zeros]
                .get(usize::from(padding))?,
            keeps_end: keeps_end != 0,
            units: *[Units::CodePoints, Units::Utf16].get(usize::from(units))?,
        })
    }

    /// Appends `text`, for an adapter that has to put a line together itself.
    pub fn append(self, out: &mut Vec<u8>, text: &[u8]) {
        if self.is_any() {
            return out.extend_from_slice(text);
        }
        let mut fitted = Text::default();
        let _is_text = self.write(&mut fitted, Argument::Text(text));
        out.extend_from_slice(fitted.as_bytes());
    }

    /// Appends `argument`. Fails unless it is a string or an integer.
    pub(super) fn write(self, out: &mut Text, argument: Argument<'_>) -> fmt::Result {
        let mut digits = itoa::Buffer::new();
        let shown = self.cut(match argument {
            Argument::Text(text) => text,
            Argument::Signed(number) => digits.format(number).as_bytes(),
            Argument::Unsigned(number) => digits.format(number).as_bytes(),
            _ => return Err(fmt::Error),
        });
        let half = if shown.has_half_pair { HALF_PAIR } else { b"" };
        let (before, after) = self.padding(shown.units);
        pad(out, self.fill(), before);
        out.push_all(if self.keeps_end {
            [half, shown.text, b""]
        } else {
            [b"", shown.text, half]
        });
        pad(out, self.fill(), after);
        Ok(())
    }

    pub(super) fn shortcut(self, kind: Kind) -> Shortcut {
        let is_integer = matches!(kind, Kind::Signed | Kind::Unsigned);
        if kind == Kind::Text && self.padding != Padding::Zeros {
            Shortcut::FittedText(self)
        } else if is_integer && self.padding != Padding::After && self.max == u16::MAX {
            Shortcut::integer(u64::BITS, Radix::Decimal, self.min.into(), self.fill())
        } else {
            Shortcut::None
        }
    }

    /// Returns the part of `text` that is shown, provided that this part is ASCII.
    #[inline]
    pub(super) fn cut_ascii(self, text: &[u8]) -> &[u8] {
        let excess = text.len().saturating_sub(self.units_max());
        if self.keeps_end { &text[excess..] } else { &text[..text.len() - excess] }
    }

    /// Returns the lengths of the padding before and after a value of `units`.
    #[inline]
    pub(super) fn padding(self, units: usize) -> (usize, usize) {
        let padding = usize::from(self.min).saturating_sub(units);
        if self.padding == Padding::After { (0, padding) } else { (padding, 0) }
    }

    fn fill(self) -> u8 {
        if self.padding == Padding::Zeros { b'0' } else { b' ' }
    }

    #[inline]
    fn units_max(self) -> usize {
        if self.max == u16::MAX { usize::MAX } else { self.max.into() }
    }

    fn cut(self, text: &[u8]) -> Shown<'_> {
        let units_max = self.units_max();
        let mut units = 0;
        // Where the latest character that fits begins.
        let mut start = text.len();
        for step in 0..text.len() {
            let at = if self.keeps_end { text.len() - 1 - step } else { step };
            let more = match text[at] {
                0x80..=0xbf => continue,
                0xf0.. if self.units == Units::Utf16 => 2,
                _ => 1,
            };
            if units + more > units_max {
                let text = if self.keeps_end { &text[start..] } else { &text[..at] };
                return Shown { text, has_half_pair: units < units_max, units: units_max };
            }
            units += more;
            start = at;
        }
        Shown { text, has_half_pair: false, units }
    }
}

fn pad(out: &mut Text, fill: u8, mut count: usize) {
    let block = [fill; 32];
    while count > 0 {
        let piece = &block[..count.min(block.len())];
        out.push(piece);
        count -= piece.len();
    }
}
