//! Implements the subset of C's `printf` whose output can be reproduced byte for byte.
//!
//! That covers integers (`%d %i %u %x %X %c`), `%f`, `%s` and `%%`, with a width and the flags `-`
//! and `0`. The C library formats everything else, since it depends on the library's version or
//! accesses memory beyond the argument.

mod conversion;

use std::fmt;

pub(crate) use conversion::Conversion;

use crate::record::message::{self, Writer};

/// Appends the `printf` output for `format` and its arguments.
///
/// From the first unsupported conversion or missing argument on, the format is copied unchanged.
pub(super) fn write(out: &mut Writer<'_>, mut format: &[u8]) -> fmt::Result {
    let mut positions = 0..out.arguments().len();
    while let Some(at) = format.iter().position(|byte| *byte == b'%') {
        let Some((conversion, rest)) = conversion::read(&format[at + 1..]) else { break };
        if conversion.letter == b'%' {
            out.constant(&format[..=at]);
        } else {
            let Some(position) = positions.next() else { break };
            out.constant(&format[..at]);
            out.argument(position, message::Conversion::Printf(conversion))?;
        }
        format = rest;
    }

    out.constant(format);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::argument::Argument;
    use crate::record::text::Text;

    fn written(format: &str, arguments: &[Argument<'_>]) -> String {
        let mut text = Text::default();
        write(&mut Writer::new(&mut text, arguments, b","), format.as_bytes()).unwrap();
        String::from_utf8(text.as_bytes().to_vec()).unwrap()
    }

    /// `bindings/c/tests/c/formats.c` compares the supported conversions with the C library.
    #[test]
    fn unsupported_conversions_are_copied_unchanged() {
        let (number, text) = (Argument::Signed(-7), Argument::Text(b"ada"));
        let real = Argument::Float(-2.5);
        assert_eq!(
            written("%d of %5s: %08.2f, 100 %%", &[number, text, real]),
            "-7 of   ada: -0002,50, 100 %"
        );
        let long = format!("%{}d", "9".repeat(40));
        for format in
            ["%", "%5", "%*d", "%.3s", "%n", "%p", "%g", "%Lf", "%100d", &long, "%05s", "%+d"]
        {
            assert_eq!(
                written(&format!("7 %d {format} %d"), &[number; 3]),
                format!("7 -7 {format} %d")
            );
        }
        assert_eq!(written("%d %d", &[number]), "-7 %d");
        // Real log calls never pass arguments whose types differ from their conversions.
        assert_eq!(
            written("%0d|%s|%f|%d", &[Argument::Text(b""), number, text, real]),
            "|-7|ada|-2,500000"
        );
    }
}
