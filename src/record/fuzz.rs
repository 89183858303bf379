//! Fuzz harness for format strings.

use crate::record::argument::Argument;
use crate::record::braces;
use crate::record::message::Message;
use crate::record::site::{self, Descriptor, Dialect, Location};
use crate::record::text::{POINT, Text};

/// Fuzz harness that checks, for several format syntaxes, that deferred formatting gives the same
/// text as formatting in the log call, and stays within its size bound. The first eight bytes of
/// `input` supply the arguments, and the rest is the format string.
pub fn format_string(input: &[u8]) {
    let Some((number, format)) = input.split_first_chunk() else { return };
    let number = u64::from_le_bytes(*number);
    let mut arguments = [
        Argument::Signed(number.cast_signed()),
        Argument::Unsigned(number),
        Argument::Float(f64::from_bits(number)),
        Argument::Text("größe".as_bytes()),
        Argument::Text(&input[..8]),
    ];
    arguments.rotate_left(usize::from(input[0] % 5));
    let samples = arguments.map(|argument| {
        let kind = argument.to_raw().map(|(kind, _)| kind);
        kind.and_then(|kind| kind.argument(0, || Some(&[]))).unwrap_or(argument)
    });

    let cpp = braces::is_bounded(format).then_some(Dialect::StdFormat);
    for dialect in [Dialect::Rust, Dialect::Printf, Dialect::Holes].into_iter().chain(cpp) {
        let location = Location::NONE;
        let call = Descriptor { dialect, format, arguments: 5, names: &[], location, flags: 0 };
        let mut direct = Text::default();
        let mut deferred = Text::default();
        let expected = call.write_message(&arguments, POINT, &mut direct).ok();
        let message = Message::parse(&samples, |out| call.parse_format(out));
        let written = message.and_then(|message| message.write(&mut deferred, &arguments));

        assert_eq!(written.map(|()| deferred.as_bytes()), expected);
        assert!(deferred.as_bytes().len() < site::expanded_bytes_max(format.len()));
    }
}
