//! Checks the SDK's `outputs::kafka::wire` against the `kafka-protocol` crate, which is
//! generated from Kafka's message definitions.
//!
//! Messages that both can encode must be identical, and logdrive must decode the others. This
//! package is not a default member, so that normal builds skip that crate: run `cargo test -p
//! kafka-oracle`.

#[cfg(test)]
mod consumer;
#[cfg(test)]
mod requests;
#[cfg(test)]
mod responses;

#[cfg(test)]
mod bodies {
    use bytes::BytesMut;
    use kafka_protocol::protocol::{Encodable, StrBytes};
    use logdrive::internals::testing::outputs::kafka::wire::{Reader, WireError, Writer};

    /// A message as logdrive writes it, without the frame's size.
    pub fn ours(encode: impl FnOnce(&mut Writer<'_>)) -> Vec<u8> {
        let mut out = Vec::new();
        let mut writer = Writer::frame(&mut out);
        encode(&mut writer);
        writer.finish(0).unwrap();
        out.split_off(4)
    }

    /// A message as the other crate writes it.
    pub fn theirs(message: &impl Encodable, version: i16) -> Vec<u8> {
        let mut out = BytesMut::new();
        message.encode(&mut out, version).unwrap();
        out.to_vec()
    }

    /// Asserts that every truncated message fails to decode.
    pub fn every_prefix_fails<T>(
        bytes: &[u8],
        decode: impl Fn(&mut Reader<'_>) -> Result<T, WireError>,
    ) {
        for length in 0..bytes.len() {
            assert!(decode(&mut Reader::new(&bytes[..length])).is_err(), "{length} bytes");
        }
    }

    /// The other crate's string.
    pub fn text(text: &'static str) -> StrBytes {
        StrBytes::from_static_str(text)
    }
}
