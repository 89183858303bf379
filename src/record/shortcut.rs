//! Fast conversions for a placeholder's common values: short text, and numbers of moderate size.
//!
//! The formatters choose a placeholder's shortcut, and a plan's renderer executes it.

use crate::record::argument::Kind;
use crate::record::text;

/// Numbers of this many bits have at most 16 decimal digits.
const DECIMAL_BITS_MAX: u32 = 53;
/// The largest width that a shortcut pads to.
pub(super) const WIDTH_MAX: usize = 32;

/// The fast path with which a plan writes the common values of one placeholder, such as small
/// integers or text that needs no escaping. Other values take the slow path, `Form::write`.
#[derive(Clone, Copy, Debug)]
#[repr(u8)]
pub(crate) enum Shortcut {
    /// Writes nothing. This marks the plan's last step, which has no placeholder.
    End,
    None,
    Nanos,
    Timestamp,
    Message,
    Text,
    /// ASCII text, padded with spaces.
    PaddedText {
        width: u8,
        is_left: bool,
    },
    /// A string of 1 to 18 decimal digits without a leading zero, which can be copied as a JSON
    /// integer.
    Digits,
    Bool,
    /// A non-negative integer in decimal, which fits in this many bits.
    Decimal(u8),
    /// A signed integer in decimal, whose absolute value fits in this many bits.
    Signed(u8),
    Integer(Integer),
    /// A double with `precision` decimals, right-aligned with spaces.
    Fixed {
        precision: u8,
        width: u8,
    },
    /// A double with the fewest digits that parse back to the same value. A whole number has no
    /// decimal point.
    Shortest,
    /// Like `Shortest`, but a whole number ends in `.0`.
    ShortestWithPoint,
    /// Like `Shortest`, for C++'s `std::format`. Whole numbers from 100000 on are left to the slow
    /// path, because `std::format` may write them with an exponent.
    ShortestOfStdFormat,
}

/// A right-aligned integer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Integer {
    /// The fast path applies to values that fit in this many bits. Larger values and negative ones
    /// are formatted by the slow path.
    pub(super) bits: u8,
    pub(super) radix: Radix,
    pub(super) width: u8,
    pub(super) fill: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Radix {
    Decimal,
    LowerHex,
    UpperHex,
    /// Lower case, with `0x` before the padding.
    PrefixedHex,
}

impl Shortcut {
    /// Returns the shortcut for Rust's `{}`.
    pub(super) fn display(kind: Kind) -> Self {
        match kind {
            Kind::Signed => Self::Signed(DECIMAL_BITS_MAX as u8),
            Kind::Unsigned => Self::Decimal(DECIMAL_BITS_MAX as u8),
            Kind::Float => Self::Shortest,
            Kind::Bool => Self::Bool,
            Kind::Text | Kind::Bytes => Self::Text,
            Kind::Null | Kind::Float32 | Kind::Char | Kind::Array | Kind::Map => Self::None,
        }
    }

    pub(super) fn text(width: usize, is_left: bool) -> Self {
        match width {
            0 => Self::Text,
            1..=WIDTH_MAX => Self::PaddedText { width: width as u8, is_left },
            _ => Self::None,
        }
    }

    pub(super) fn fixed(precision: usize, width: usize) -> Self {
        if precision <= text::FIXED_PRECISION_MAX && width <= WIDTH_MAX {
            Self::Fixed { precision: precision as u8, width: width as u8 }
        } else {
            Self::None
        }
    }

    /// Turns `Decimal` into `Signed` if `kind` is a signed integer, so that negative values take
    /// the fast path too. Returns any other shortcut unchanged.
    pub(super) fn with_sign(self, kind: Kind) -> Self {
        match (self, kind) {
            (Self::Decimal(bits), Kind::Signed) => Self::Signed(bits),
            _ => self,
        }
    }

    pub(super) fn integer(bits: u32, radix: Radix, width: usize, fill: u8) -> Self {
        let bits = bits.min(if radix == Radix::Decimal { DECIMAL_BITS_MAX } else { 63 }) as u8;
        match (radix, width) {
            (Radix::Decimal, 0) => Self::Decimal(bits),
            (_, ..=WIDTH_MAX) => Self::Integer(Integer { bits, radix, width: width as u8, fill }),
            _ => Self::None,
        }
    }
}
