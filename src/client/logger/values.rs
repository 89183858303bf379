//! Recovers the type of an attribute that is known only as a `dyn Display`.

use std::fmt::{Display, Write as _};

use crate::record::text::Text;
use crate::record::value::Value;

/// Converts `value` to a typed attribute value by formatting it into `scratch`. The result is a
/// boolean or a number if the text looks like one and further checks show that `value` is not just
/// a string. Otherwise it is the text. If formatting fails, the partial output is used.
pub(super) fn typed<'a>(value: &dyn Display, scratch: &'a mut Text) -> Value<'a> {
    scratch.clear();
    let _partial = write!(scratch, "{value}");
    let length = scratch.as_bytes().len();

    let scalar = match scratch.as_bytes() {
        // No string type fits in one byte.
        text @ (b"true" | b"false") if size_of_val(value) == 1 => {
            Some(Value::Bool(text == b"true"))
        }
        [b'-' | b'0'..=b'9', ..] | b"NaN" | b"inf" => number(value, scratch),
        _ => None,
    };
    scalar.unwrap_or(Value::String(&scratch.as_bytes()[..length]))
}

/// Returns `value` as a number if its type is numeric, and `None` for a string such as `"42"`.
/// `scratch` must hold the result of formatting `value` with `{}`.
///
/// A `dyn Display` cannot be downcast, so its type is inferred from how it reacts to format
/// options. The value is formatted a second time, at the end of `scratch`, with zero padding and a
/// precision. Only numbers pad with zeros, and only floats then print a decimal point.
fn number(value: &dyn Display, scratch: &mut Text) -> Option<Value<'static>> {
    let text = str::from_utf8(scratch.as_bytes()).ok()?;
    let length = text.len();
    let double = text.parse::<f64>().ok()?;
    let integer = text.parse().map(Value::Signed).or_else(|_| text.parse().map(Value::Unsigned));

    let width = usize::from(u16::try_from(length + "0.0".len()).ok()?);
    write!(scratch, "{value:0width$.1}").ok()?;
    let padded = &scratch.as_bytes()[length..];

    if padded.len() != width || padded.contains(&b' ') {
        None
    } else if padded.contains(&b'.') || padded.last().is_some_and(u8::is_ascii_alphabetic) {
        // A larger type is a decimal, which a double would round.
        (size_of_val(value) <= size_of::<f64>()).then_some(Value::Double(double))
    } else {
        integer.ok()
    }
}

#[cfg(test)]
mod tests {
    use std::fmt;

    use proptest::prelude::*;

    use super::*;
    use crate::record::Severity;

    fn assert_typed(value: &dyn Display, expected: Value<'_>) {
        assert_eq!(typed(value, &mut Text::default()), expected);
    }

    #[test]
    fn type_does_not_depend_on_how_the_text_looks() {
        for text in ["7", "-7", "0", "007", "1.5", "1e3", "true", "NaN", "inf", ""] {
            assert_typed(&text, Value::String(text.as_bytes()));
            assert_typed(&format_args!("{text}"), Value::String(text.as_bytes()));
        }
        assert_typed(&'7', Value::String(b"7"));
        assert_typed(&false, Value::Bool(false));
        assert_typed(&7_f32, Value::Double(7.0));
        assert_typed(&f64::NEG_INFINITY, Value::Double(f64::NEG_INFINITY));
        assert_typed(&u64::MAX, Value::Unsigned(u64::MAX));
        assert_typed(&(1_u128 << 64), Value::String(b"18446744073709551616"));
    }

    #[test]
    fn failing_or_long_value_does_not_affect_the_others() {
        let half = fmt::from_fn(|f| f.write_str("half").and(Err(fmt::Error)));
        let long = "1".repeat(70_000);
        for url in ["memory://", "memory://?format=otel"] {
            let log = crate::Client::open(url).unwrap();
            log.log_values(Severity::Info, "", &[("a", &half), ("b", &long), ("c", &0.5)]).unwrap();
            let record = log.take_records().remove(0);
            let values = ["a", "b", "c"].map(|name| record.attribute(name).unwrap());
            assert_eq!(values, ["half", &long, "0.5"]);
        }
    }

    proptest! {
        #[test]
        fn numbers_keep_their_value(integer: i64, double: f64) {
            assert_typed(&integer, Value::Signed(integer));
            assert_typed(&double, Value::Double(double));
        }
    }
}
