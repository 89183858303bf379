//! Fuzz harnesses for the parsers of the network listeners.

use logdrive::internals::cli::record::Fields;

use crate::sidecar::admission::Model;
use crate::sidecar::listen::otlp;
use crate::sidecar::listen::syslog::framing::{Deframer, Incomplete};
use crate::sidecar::listen::syslog::header;

/// Nanoseconds since the Unix epoch.
const NOW: u64 = 1_800_000_000_000_000_000;

/// Any syslog stream is consumed completely, an octet-counted message arrives unchanged, and header
/// parsing only removes a prefix.
pub fn syslog_stream(input: &[u8]) {
    let message = [b"<13>", input].concat();
    let counted = [format!("{} ", message.len()).as_bytes(), &message].concat();
    for (read_bytes, incomplete) in read_patterns(input) {
        deframe(&mut Deframer::default(), input, read_bytes, incomplete);
        let messages = deframe(&mut Deframer::default(), &counted, read_bytes, incomplete);
        assert_eq!(messages, [&message[..]]);
    }
    for is_local in [false, true] {
        assert!(input.ends_with(header::parse(input, is_local).text));
    }
}

/// After `open`, a RELP session yields the same messages and responses however the stream is split
/// into reads, and never acknowledges a message that it did not yield.
pub fn relp_session(input: &[u8]) {
    let results = read_patterns(input).map(|(read_bytes, incomplete)| {
        let mut deframer = Deframer::default();
        deframe(&mut deframer, b"1 open 14 relp_version=0\n", usize::MAX, incomplete);
        assert!(deframer.is_relp());
        (deframe(&mut deframer, input, read_bytes, incomplete), deframer.take_responses())
    });
    let (messages, responses) = &results[0];
    assert!(responses.matches(" rsp 6 200 OK\n").count() <= messages.len());
    results.iter().for_each(|result| assert_eq!(*result, results[0]));
}

/// An OTLP request in protobuf or JSON decodes or fails, and its typed values are well-formed.
pub fn otlp_request(input: &[u8]) {
    for request in [input, &otlp::from_json(input).unwrap_or_default()] {
        for model in [Model::Strings, Model::Typed, Model::Otlp] {
            let context = otlp::RequestContext { now: NOW, model };
            let _may_be_malformed =
                otlp::Decoder::new(request, context).decode_section(|message| {
                    assert!(message.fields.iter().all(|it| Fields::parse(it.as_bytes()).is_some()));
                    Ok::<(), otlp::Malformed>(())
                });
        }
    }
}

/// Returns the ways in which the fuzzer feeds `input` to the deframer: each is a read size in
/// bytes, and what to do with an incomplete message after a read.
fn read_patterns(input: &[u8]) -> [(usize, Incomplete); 3] {
    [
        (usize::MAX, Incomplete::Keep),
        (1 + input.len() / 64, Incomplete::Keep),
        (16, Incomplete::Split),
    ]
}

/// The complete messages of `stream`, up to the first protocol error.
fn deframe(
    deframer: &mut Deframer,
    stream: &[u8],
    read_bytes: usize,
    incomplete: Incomplete,
) -> Vec<Vec<u8>> {
    let (mut messages, mut buffer, mut open) = (Vec::new(), Vec::new(), None::<Vec<u8>>);
    let reads = stream.chunks(read_bytes).map(|read| (read, incomplete));
    for (read, incomplete) in reads.chain([(&[][..], Incomplete::Finish)]) {
        buffer.extend_from_slice(read);
        let mut rest = &buffer[..];
        while let Some(result) = deframer.next(&mut rest, incomplete).transpose() {
            let Ok(frame) = result else { return messages };
            assert_eq!(frame.is_first, open.is_none());
            open.get_or_insert_default().extend_from_slice(frame.bytes);
            messages.extend(open.take_if(|_| frame.is_last));
        }
        buffer = rest.to_vec();
    }
    assert!(deframer.is_relp() || (buffer.is_empty() && open.is_none()));
    messages
}
