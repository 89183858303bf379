//! Protobuf fields, read in place and written.

use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use thiserror::Error;

/// The bytes are not a protobuf message, or are nested too deeply.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("not a protobuf ExportLogsServiceRequest; for JSON, set Content-Type: application/json")]
pub(crate) struct Malformed;

/// The value of a field.
#[derive(Clone, Copy, Debug)]
pub(super) enum Field<'a> {
    /// A varint or a fixed-width number.
    Number(u64),
    /// A string, bytes or a message.
    Bytes(&'a [u8]),
}

/// The fields of `message` with their numbers. Callers stop at the first error.
pub(super) fn fields(
    mut message: &[u8],
) -> impl Iterator<Item = Result<(u32, Field<'_>), Malformed>> {
    std::iter::from_fn(move || {
        if message.is_empty() {
            return None;
        }
        Some(next_field(&mut message).ok_or(Malformed))
    })
}

/// The values of the length-delimited field `number`.
pub(super) fn repeated(
    message: &[u8],
    number: u32,
) -> impl Iterator<Item = Result<&[u8], Malformed>> {
    fields(message).filter_map(move |field| match field {
        Ok((other, _)) if other != number => None,
        Ok((_, Field::Bytes(bytes))) => Some(Ok(bytes)),
        _ => Some(Err(Malformed)),
    })
}

/// The last value of the length-delimited field `number`; empty if it is absent.
pub(super) fn single(message: &[u8], number: u32) -> Result<&[u8], Malformed> {
    repeated(message, number).try_fold(&[][..], |_, value| value)
}

/// Advances `rest` past the next value of the length-delimited field `number`, and returns that.
pub(super) fn take<'a>(rest: &mut &'a [u8], number: u32) -> Result<Option<&'a [u8]>, Malformed> {
    while !rest.is_empty() {
        match next_field(rest).ok_or(Malformed)? {
            (other, _) if other != number => {}
            (_, Field::Bytes(bytes)) => return Ok(Some(bytes)),
            (_, Field::Number(_)) => return Err(Malformed),
        }
    }
    Ok(None)
}

fn next_field<'a>(rest: &mut &'a [u8]) -> Option<(u32, Field<'a>)> {
    let (number, kind) = decode_key(rest).ok()?;
    let value = match kind {
        WireType::Varint => Field::Number(decode_varint(rest).ok()?),
        WireType::SixtyFourBit => {
            Field::Number(u64::from_le_bytes(*rest.split_off(..8)?.first_chunk()?))
        }
        WireType::ThirtyTwoBit => {
            Field::Number(u32::from_le_bytes(*rest.split_off(..4)?.first_chunk()?).into())
        }
        WireType::LengthDelimited => {
            let length = usize::try_from(decode_varint(rest).ok()?).ok()?;
            Field::Bytes(rest.split_off(..length)?)
        }
        WireType::StartGroup | WireType::EndGroup => return None,
    };
    Some((number, value))
}

pub(crate) fn put_varint(out: &mut Vec<u8>, number: u32, value: u64) {
    encode_key(number, WireType::Varint, out);
    encode_varint(value, out);
}

pub(crate) fn put_bytes(out: &mut Vec<u8>, number: u32, value: &[u8]) {
    encode_key(number, WireType::LengthDelimited, out);
    encode_varint(value.len() as u64, out);
    out.extend_from_slice(value);
}

/// Turns the bytes of `out` from `start` on into the field `number`.
pub(super) fn enclose(out: &mut Vec<u8>, start: usize, number: u32) {
    let end = out.len();
    encode_key(number, WireType::LengthDelimited, out);
    encode_varint((end - start) as u64, out);

    let head_bytes = out.len() - end;
    out[start..].rotate_right(head_bytes);
}
