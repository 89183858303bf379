//! The floating-point presentations: shortest, `a`, `e`, `f` and `g`.

use std::fmt::{self, Write as _};

use crate::record::braces::spec::{Spec, Style, WIDTH_MAX};
use crate::record::text::Text;

const DEFAULT_PRECISION: usize = 6;
/// Hexadecimal digits in the fraction of a double.
const FRACTION_DIGITS: usize = 13;

/// Appends `number` to `text`, formatted with the placeholder options in `spec`. `style` selects
/// the C++ library to imitate. Returns `None` if the options are invalid for a floating-point
/// number, as in `{:x}`.
pub(super) fn write(
    text: &mut Text,
    number: impl zmij::Float + Into<f64>,
    spec: &Spec,
    style: Style,
) -> Option<()> {
    let start = text.as_bytes().len();
    let double: f64 = number.into();
    let magnitude = double.abs();
    let precision = spec.precision.unwrap_or(DEFAULT_PRECISION);
    let presentation = spec.presentation.map(|letter| letter.to_ascii_lowercase());
    if precision > WIDTH_MAX || !matches!(presentation, None | Some(b'a' | b'e'..=b'g')) {
        return None;
    }

    spec.write_sign(text, double.is_sign_negative());
    let digits_start = text.as_bytes().len();
    let point = if spec.is_alternate { "." } else { "" };
    let written = match presentation {
        _ if double.is_nan() => text.write_str("nan"),
        _ if double.is_infinite() => text.write_str("inf"),
        None if spec.precision.is_none() => {
            let mut buffer = zmij::Buffer::new();
            let digits = buffer.format_finite(number).trim_start_matches('-');
            write_shortest(text, magnitude, digits, point, style)
        }
        Some(b'a') => write_hexadecimal(text, magnitude, spec, style),
        Some(b'e') => Decimal::rounded(magnitude, precision)?.write_scientific(text, point),
        Some(b'f') if precision == 0 => write!(text, "{magnitude:.0}{point}"),
        Some(b'f') => text.push_fixed(magnitude, precision),
        // `g`, or a precision without a presentation.
        _ => {
            let decimals = precision.saturating_sub(1);
            let decimal = Decimal::rounded(magnitude, decimals)?;
            let keeps_zeros = spec.is_alternate && (presentation.is_some() || style == Style::Fmt);
            let decimal = if keeps_zeros { decimal } else { decimal.trimmed() };
            if (-4..=decimals as i32).contains(&decimal.exponent) {
                decimal.write_fixed(text, point)
            } else {
                decimal.write_scientific(text, point)
            }
        }
    };

    let is_upper_case = presentation != spec.presentation;
    if is_upper_case {
        text.as_mut_bytes()[start..].make_ascii_uppercase();
    }

    if double.is_finite() {
        spec.pad_number(text, start, digits_start);
    } else {
        spec.pad_non_finite(text, start, style);
    }
    written.ok()
}

/// Appends the non-negative `magnitude` for a plain `{}` placeholder. `style` selects the C++
/// library to imitate, which decides when an exponent is used.
///
/// `digits` must be the shortest text that parses back to `magnitude`. Pass `.` as `point` to write
/// a decimal point even without a fraction, and an empty string otherwise.
fn write_shortest(
    text: &mut Text,
    magnitude: f64,
    digits: &str,
    point: &str,
    style: Style,
) -> fmt::Result {
    let plain = digits.strip_suffix(".0").unwrap_or(digits);
    // The common range, in which no style uses an exponent.
    let is_common = (1e-3..1e12).contains(&magnitude) && (magnitude < 1e5 || plain == digits);
    if is_common && point.is_empty() {
        return text.write_str(plain);
    }

    let decimal = Decimal::parse(digits).ok_or(fmt::Error)?.trimmed();
    let count = decimal.digits.len() as i32;
    // `std::to_chars` takes the shorter notation, and prints whole numbers exactly.
    let zeros_max = if count > 1 { 5 } else { 4 };

    match style {
        Style::Fmt if (-4..16).contains(&decimal.exponent) => decimal.write_fixed(text, point),
        Style::Standard if (count..count + zeros_max).contains(&decimal.exponent) => {
            write!(text, "{magnitude:.0}{point}")
        }
        Style::Standard if (1 - zeros_max..count).contains(&decimal.exponent) => {
            decimal.write_fixed(text, point)
        }
        _ => decimal.write_scientific(text, point),
    }
}

fn write_hexadecimal(text: &mut Text, magnitude: f64, spec: &Spec, style: Style) -> fmt::Result {
    let biased = magnitude.to_bits() >> 52;
    let fraction = magnitude.to_bits() & ((1 << 52) - 1);
    let exponent = if magnitude == 0.0 { 0 } else { biased.max(1).cast_signed() - 1023 };

    let needed = FRACTION_DIGITS.saturating_sub(fraction.trailing_zeros() as usize / 4);
    let precision = spec.precision.unwrap_or(needed);
    let kept = precision.min(FRACTION_DIGITS);
    // Zero and subnormal numbers have no implicit leading bit.
    let significand = (fraction | biased.min(1) << 52) as f64;
    let rounded = (significand / 16_f64.powi((FRACTION_DIGITS - kept) as i32)).round_ties_even();

    let digits = format!("{:01$x}", rounded as u64, kept + 1);
    let (first, rest) = digits.split_at(1);
    let prefix = if style == Style::Fmt { "0x" } else { "" };
    let point = if precision > 0 || spec.is_alternate { "." } else { "" };
    write!(text, "{prefix}{first}{point}{rest:0<precision$}p{exponent:+}")
}

/// A decimal number: at least one digit, and the power of ten of the first digit.
struct Decimal {
    digits: String,
    exponent: i32,
}

impl Decimal {
    fn rounded(magnitude: f64, decimals: usize) -> Option<Self> {
        Self::parse(&format!("{magnitude:.decimals$e}"))
    }

    fn parse(number: &str) -> Option<Self> {
        let (mantissa, exponent) = number.split_once('e').unwrap_or((number, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));

        let mut digits = [whole, fraction].concat();
        let zeros = digits.find(|digit| digit != '0').unwrap_or(0);
        digits.drain(..zeros);

        let exponent = exponent.parse::<i32>().ok()? + whole.len() as i32 - 1 - zeros as i32;
        Some(Self { digits, exponent })
    }

    fn trimmed(mut self) -> Self {
        self.digits.truncate(self.digits.trim_end_matches('0').len().max(1));
        self
    }

    /// Writes the number without an exponent, and appends `point` if it has no fraction.
    fn write_fixed(&self, text: &mut Text, point: &str) -> fmt::Result {
        let digits = &self.digits;
        let shift = self.exponent.unsigned_abs() as usize;
        if self.exponent < 0 {
            write!(text, "0.{digits:0>0$}", digits.len() + shift - 1)
        } else if digits.len() > shift + 1 {
            write!(text, "{}.{}", &digits[..=shift], &digits[shift + 1..])
        } else {
            write!(text, "{digits:0<0$}{point}", shift + 1)
        }
    }

    fn write_scientific(&self, text: &mut Text, point: &str) -> fmt::Result {
        let (first, rest) = self.digits.split_at(1);
        let point = if rest.is_empty() { point } else { "." };
        write!(text, "{first}{point}{rest}e{:+03}", self.exponent)
    }
}
