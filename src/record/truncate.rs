//! Shrinks an oversized record by shortening its longest values.

use std::borrow::Cow;

use crate::record::value::{FIELD_HEAD_BYTES, Fields, FieldsBuf, Value};

/// The attribute that is added to a truncated record.
const FLAG: (&[u8], Value<'_>) = (b"truncated", Value::String(b"true"));
/// The text that replaces the bytes removed from a value.
const MARKER: &[u8] = b"...[truncated]...";
/// Values are not shortened below this length. Attributes that still do not fit are omitted.
const VALUE_BYTES_MIN: usize = 64;

/// The message and attributes of a truncated record.
pub(crate) struct Truncated<'a> {
    pub(crate) body: Cow<'a, [u8]>,
    pub(crate) attributes: FieldsBuf,
}

/// Fits a message and its attributes into `budget` bytes, or returns `None` if that is too few.
///
/// If `keeps_end` is set, a shortened value keeps its end as well as its start, because the end of
/// a stack trace has the root cause.
pub(crate) fn fit<'a>(
    body: &'a [u8],
    attributes: Fields<'_>,
    budget: usize,
    keeps_end: bool,
) -> Option<Truncated<'a>> {
    let budget = budget.checked_sub(size(&FLAG, usize::MAX))?;
    let mut spare = budget.checked_sub(body.len().min(VALUE_BYTES_MIN))?;
    let mut kept = Vec::from_iter(attributes);
    kept.retain(|pair| {
        spare.checked_sub(size(pair, VALUE_BYTES_MIN)).inspect(|rest| spare = *rest).is_some()
    });
    // Binary search for the largest length limit at which everything fits.
    let (mut limit, mut too_large) = (VALUE_BYTES_MIN, budget + 1);
    while limit + 1 < too_large {
        let middle = limit.midpoint(too_large);
        let bytes = body.len().min(middle) + kept.iter().map(|it| size(it, middle)).sum::<usize>();
        if bytes <= budget {
            limit = middle;
        } else {
            too_large = middle;
        }
    }
    kept.push(FLAG);
    let mut attributes = FieldsBuf::unbounded();
    kept.into_iter().for_each(|field| copy(&mut attributes, field, limit, keeps_end));
    Some(Truncated { body: shorten(body, limit, keeps_end), attributes })
}

fn size((name, value): &(&[u8], Value<'_>), limit: usize) -> usize {
    FIELD_HEAD_BYTES + name.len() + value.with_encoded(<[u8]>::len).min(limit)
}

/// Appends a field to `out`, with its value shortened to at most `limit` bytes. An array or map
/// keeps its first members. If `keeps_end` is set, a string loses its middle instead of its end.
fn copy(out: &mut FieldsBuf, (name, value): (&[u8], Value<'_>), limit: usize, keeps_end: bool) {
    match value {
        Value::String(text) => out.push(name, Value::String(&shorten(text, limit, keeps_end))),
        Value::Bytes(bytes) => out.push(name, Value::Bytes(&shorten(bytes, limit, keeps_end))),
        Value::Array(members) | Value::Map(members) => {
            if out.open(name, value.kind(), 0) {
                let mut room = limit;
                for member in members {
                    if size(&member, VALUE_BYTES_MIN) > room {
                        break;
                    }
                    let limit = room - size(&member, 0);
                    copy(out, member, limit, keeps_end);
                    room -= size(&member, limit);
                }
                out.close();
            }
        }
        _ => out.push(name, value),
    }
}

fn shorten(value: &[u8], limit: usize, keeps_end: bool) -> Cow<'_, [u8]> {
    if value.len() <= limit {
        return value.into();
    }
    let room = limit - MARKER.len();
    let tail_bytes = if keeps_end { room / 4 } else { 0 };
    let (head, tail) = (room - tail_bytes, value.len() - tail_bytes);
    let is_boundary = |at: &usize| value.get(*at).is_none_or(|byte| byte & 0xc0 != 0x80);
    let head = (head - 3..=head).rfind(is_boundary).unwrap_or(head);
    let tail = (tail..=tail + 3).find(is_boundary).unwrap_or(tail);
    [&value[..head], MARKER, &value[tail..]].concat().into()
}

#[cfg(test)]
#[cfg(not(miri))]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_result_fits_and_stays_utf8(
            lengths in prop::collection::vec(0..400_usize, 1..40),
            budget in 100..4000_usize,
            keeps_end: bool,
        ) {
            let values: Vec<_> = lengths.iter().map(|length| "a€😀".repeat(*length)).collect();
            let mut given = FieldsBuf::unbounded();
            for (index, value) in values[1..].iter().enumerate() {
                match index % 3 {
                    0 => assert!(given.push_json("map", format!(r#"{{"a":[1,"{value}"],"b":2}}"#).as_bytes())),
                    _ => given.push("name", Value::String(value.as_bytes())),
                }
            }
            let Truncated { body, attributes } =
                fit(values[0].as_bytes(), given.fields(), budget, keeps_end).unwrap();
            let bytes = str::from_utf8(&body).unwrap().len() + attributes.fields().as_bytes().len();
            prop_assert!(bytes <= budget);
            for (name, value) in attributes.fields() {
                prop_assert!(crate::record::json::is_lossless(value));
                prop_assert_eq!(name == b"map", value.kind().is_nested());
            }
        }
    }

    #[test]
    fn only_the_longest_values_are_shortened() {
        let trace = format!("start{}root cause", "x".repeat(5000));
        let mut given = FieldsBuf::default();
        given.push("trace", Value::String(trace.as_bytes()));
        given.push("id", Value::Signed(7));
        let record = fit(b"failed", given.fields(), 1024, true).unwrap();
        let attributes = Vec::from_iter(record.attributes.fields());
        let Value::String(trace) = attributes[0].1 else { panic!("{attributes:?}") };
        assert!(trace.starts_with(b"start") && trace.ends_with(b"root cause") && trace.len() > 950);
        assert_eq!(&*record.body, b"failed");
        assert_eq!(attributes[1..], [(&b"id"[..], Value::Signed(7)), FLAG]);
    }
}
