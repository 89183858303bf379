//! The width of a value in another framework's format, such as Python's `%-8.8s`. It counts code
//! points. Unlike a layout's `Column`, it escapes nothing.

use std::fmt;

use crate::record::argument::Argument;
use crate::record::text::Text;

/// How a string or an integer is cut, and then padded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Width {
    /// The length up to which a value is padded.
    pub min: u16,
    /// The length at which a value is cut. `u16::MAX` means no limit.
    pub max: u16,
    /// Where the padding goes.
    pub padding: Padding,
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

/// The part of a value that is shown.
struct Shown<'a> {
    text: &'a [u8],
    units: usize,
}

impl Width {
    /// Leaves every value as it is.
    pub const ANY: Self = Self { min: 0, max: u16::MAX, padding: Padding::Before };

    /// Returns whether no value is changed.
    pub(super) fn is_any(self) -> bool {
        self.min == 0 && self.max == u16::MAX
    }

    pub(super) fn encode(self) -> [u8; 5] {
        let [a, b] = self.min.to_le_bytes();
        let [c, d] = self.max.to_le_bytes();
        [a, b, c, d, self.padding as u8]
    }

    pub(super) fn decode([a, b, c, d, padding]: [u8; 5]) -> Option<Self> {
        Some(Self {
            min: u16::from_le_bytes([a, b]),
            max: u16::from_le_bytes([c, d]),
            padding: *[Padding::Before, Padding::After, Padding::Zeros]
                .get(usize::from(padding))?,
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

        let (before, after) = self.padding(shown.units);
        pad(out, self.fill(), before);
        out.push(shown.text);
        pad(out, self.fill(), after);
        Ok(())
    }

    /// Returns the part of `text` that is shown, provided that this part is ASCII.
    #[inline]
    pub(super) fn cut_ascii(self, text: &[u8]) -> &[u8] {
        &text[..text.len().min(self.units_max())]
    }

    /// Returns the lengths of the padding before and after a value of `units`.
    #[inline]
    pub(super) fn padding(self, units: usize) -> (usize, usize) {
        let padding = usize::from(self.min).saturating_sub(units);
        if self.padding == Padding::After { (0, padding) } else { (padding, 0) }
    }

    pub(super) fn fill(self) -> u8 {
        if self.padding == Padding::Zeros { b'0' } else { b' ' }
    }

    #[inline]
    fn units_max(self) -> usize {
        if self.max == u16::MAX { usize::MAX } else { self.max.into() }
    }

    fn cut(self, text: &[u8]) -> Shown<'_> {
        let mut units = 0;
        for (at, byte) in text.iter().enumerate() {
            if matches!(byte, 0x80..=0xbf) {
                continue;
            }
            if units == self.units_max() {
                return Shown { text: &text[..at], units };
            }
            units += 1;
        }
        Shown { text, units }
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
