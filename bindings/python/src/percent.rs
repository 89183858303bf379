//! The commonest cases of Python's `%` operator, without its temporary strings. It runs no Python
//! code.

use logdrive_core::internals::bindings::record::value::Value;
use pyo3::prelude::*;
use pyo3::types::PyTuple;

use crate::values::{common_scalar, prints_without_exponent};

/// The expected size of a message.
pub(crate) const MESSAGE_BYTES: usize = 128;
/// Below this, the rounding error of a product is less than [`TIE_DISTANCE_MIN`].
const SCALED_MAX: f64 = 1e12;
const TIE_DISTANCE_MIN: f64 = 1e-3;

/// A part of a template.
pub(crate) enum Piece<'a> {
    Text(&'a [u8]),
    /// A placeholder, from its `%` to its conversion or to the end of the template.
    Positional(&'a [u8]),
    /// A placeholder with a name. `format` is what follows that.
    Named {
        name: &'a [u8],
        format: &'a [u8],
    },
}

/// Splits a template, whether it is valid or not.
#[inline]
pub(crate) fn pieces(template: &[u8]) -> impl Iterator<Item = Piece<'_>> {
    let mut rest = template;
    std::iter::from_fn(move || {
        let (piece, length) = first_piece(rest)?;
        rest = &rest[length..];
        Some(piece)
    })
}

#[inline]
fn first_piece(template: &[u8]) -> Option<(Piece<'_>, usize)> {
    let find = |wanted| template.iter().position(|byte| *byte == wanted);
    let end_of_format = |start: usize| {
        let is_last = |byte: &u8| {
            !matches!(
                byte,
                b'0'..=b'9' | b'-' | b'+' | b' ' | b'#' | b'.' | b'*' | b'h' | b'l' | b'L'
            )
        };
        template[start..].iter().position(is_last).map_or(template.len(), |at| start + at + 1)
    };

    Some(match template {
        [] => return None,
        [b'%', b'%', ..] => (Piece::Text(b"%"), 2),
        [b'%', b'(', ..] if template.contains(&b')') => {
            let close = find(b')')?;
            let end = end_of_format(close + 1);
            (Piece::Named { name: &template[2..close], format: &template[close + 1..end] }, end)
        }
        [b'%', ..] => {
            let end = end_of_format(1);
            (Piece::Positional(&template[..end]), end)
        }
        _ => {
            let end = find(b'%').unwrap_or(template.len());
            (Piece::Text(&template[..end]), end)
        }
    })
}

/// Returns `template % arguments` as UTF-8, or `None` unless [`push`] supports each placeholder.
#[inline]
pub(crate) fn format(
    template: &Bound<'_, PyAny>,
    arguments: &Bound<'_, PyTuple>,
) -> Option<Vec<u8>> {
    let Value::String(template) = common_scalar(template)? else { return None };
    let mut out = Vec::with_capacity(MESSAGE_BYTES);
    let mut rest = arguments.iter_borrowed();
    for piece in pieces(template) {
        match piece {
            Piece::Text(text) => out.extend_from_slice(text),
            Piece::Positional(format) if push(&mut out, format, &*rest.next()?) => {}
            Piece::Positional(_) | Piece::Named { .. } => return None,
        }
    }
    rest.next().is_none().then_some(out)
}

/// Appends `format % value` for a common scalar with `%s`, `%d` or a format such as `%.2f`. Returns
/// `false`, and appends nothing, for anything else.
#[inline]
pub(crate) fn push(out: &mut Vec<u8>, format: &[u8], value: &Bound<'_, PyAny>) -> bool {
    match (format, common_scalar(value)) {
        (b"%s", Some(Value::String(text))) => out.extend_from_slice(text),
        (b"%s" | b"%d", Some(Value::Signed(number))) => {
            out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
        }
        (b"%s", Some(Value::Null)) => out.extend_from_slice(b"None"),
        (b"%s", Some(Value::Double(number))) if prints_without_exponent(number) => {
            out.extend_from_slice(ryu::Buffer::new().format_finite(number).as_bytes());
        }
        ([b'%', b'.', digit @ b'1'..=b'6', b'f'], Some(Value::Double(number))) => {
            return push_fixed(out, number, digit - b'0');
        }
        _ => return false,
    }
    true
}

/// Appends a number with this many decimals, unless it is negative, large or nearly a tie.
#[inline]
fn push_fixed(out: &mut Vec<u8>, number: f64, decimals: u8) -> bool {
    let unit = 10_u32.pow(decimals.into());
    let scaled = number * f64::from(unit);
    let whole = scaled as u64;
    let fraction = scaled - whole as f64;
    let is_clear = scaled < SCALED_MAX && (fraction - 0.5).abs() > TIE_DISTANCE_MIN;
    if number.is_sign_negative() || !is_clear {
        return false;
    }

    let rounded = whole + u64::from(fraction > 0.5);
    let unit = u64::from(unit);
    let mut digits = itoa::Buffer::new();
    out.extend_from_slice(digits.format(rounded / unit).as_bytes());
    out.push(b'.');
    // The leading 1 keeps the zeros.
    out.extend_from_slice(&digits.format(unit + rounded % unit).as_bytes()[1..]);
    true
}
