//! Decodes arbitrary bytes as the Kafka requests that a client sends to a receiver. Decoding must
//! not panic, and no request frame may exceed the size limit. The record data of a Produce request
//! must not be larger than its frame, and every error response must be encodable.
//!
//! The first input byte selects the size of the reads that the stream is split into. The rest of
//! the input is the stream.

#![no_main]

use libfuzzer_sys::fuzz_target;
use logdrive::internals::testing::outputs::kafka::errors::ErrorCode;
use logdrive::internals::testing::outputs::kafka::server::Request;
use logdrive::internals::testing::outputs::kafka::wire::fetch::{PartitionFound, PartitionWanted};
use logdrive::internals::testing::outputs::kafka::wire::frame::FrameBuffer;
use logdrive::internals::testing::outputs::kafka::wire::{Writer, find_coordinator};

const FRAME_BYTES_MAX: u32 = 1 << 16;

fuzz_target!(|data: &[u8]| {
    // Use the bytes both as a stream, to test framing, and as a single frame, to test request
    // decoding. The fuzzer would rarely guess a valid length prefix and a valid request together.
    let Some((cut, stream)) = data.split_first() else { return };
    handle_frame(stream);
    let mut buffer = FrameBuffer::new(FRAME_BYTES_MAX);
    for chunk in stream.chunks(usize::from(*cut) + 1) {
        buffer.push(chunk);
        loop {
            match buffer.next_frame() {
                Ok(Some(frame)) => {
                    assert!(frame.len() <= FRAME_BYTES_MAX as usize);
                    handle_frame(frame);
                }
                Ok(None) => break,
                Err(_) => return,
            }
        }
    }
});

fn handle_frame(frame: &[u8]) {
    let Ok((header, request)) = Request::decode(frame) else { return };
    let mut out = Vec::new();
    let mut writer = Writer::frame(&mut out);
    match request {
        Request::Produce(request) => {
            let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
            let borrowed: usize = partitions.filter_map(|data| data.records).map(<[u8]>::len).sum();
            assert!(borrowed <= frame.len(), "the same bytes were read twice");
        }
        Request::Fetch(request) => {
            let refuse = |_: &str, wanted: &PartitionWanted| {
                PartitionFound::failed(wanted.index, ErrorCode::TopicAuthorizationFailed)
            };
            request.encode_answer(header.api_version, &mut writer, refuse);
        }
        Request::ListOffsets(request) => {
            let refuse = |_: &str, _, _| Err(ErrorCode::TopicAuthorizationFailed);
            request.encode_answer(header.api_version, &mut writer, refuse);
        }
        Request::FindCoordinator(_) => {
            let error = ErrorCode::CoordinatorNotAvailable;
            find_coordinator::encode_refusal(header.api_version, error, &mut writer);
        }
        Request::ApiVersions
        | Request::ApiVersionsUnsupported
        | Request::Ends(_)
        | Request::Evidence(_)
        | Request::InitProducerId(_)
        | Request::JoinGroup
        | Request::Metadata(_)
        | Request::SaslHandshake(_)
        | Request::SaslAuthenticate(_) => (),
    }
    writer.finish(0).expect("everything in an answer was expressible in the request");
}
