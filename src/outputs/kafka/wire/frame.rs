//! Splits a byte stream into Kafka frames, each of which is one request or response.
//!
//! A frame is a 32-bit size followed by that many bytes. The size is checked as soon as it arrives,
//! and memory grows only with the bytes received, never with the announced size.

use thiserror::Error;

/// Why a byte stream is not a valid sequence of size-prefixed Kafka messages. The connection must
/// be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum FrameError {
    /// The peer announced a message that is larger than the limit.
    #[error(
        "the peer announced a frame of {announced} bytes, but the limit is {limit}; check that it \
         uses the Kafka protocol"
    )]
    TooLarge {
        /// The size in bytes that the peer announced.
        announced: u32,
        /// The size limit in bytes.
        limit: u32,
    },
    /// The first bytes belong to another protocol, such as TLS or HTTP. The string names it for the
    /// error message.
    #[error("the peer seems to speak {0}")]
    Foreign(&'static str),
    /// The peer announced a negative size, so it does not speak Kafka's protocol.
    #[error("the peer announced a frame of {0} bytes: it does not speak Kafka's protocol")]
    Negative(i32),
}

/// Buffers received bytes and returns complete Kafka messages (frames), without their size prefix.
#[derive(Debug)]
pub struct FrameBuffer {
    bytes: Vec<u8>,
    /// The offset of the first byte that has not been returned.
    start: usize,
    frame_bytes_max: u32,
}

impl FrameBuffer {
    /// Creates an empty buffer that rejects messages of more than `frame_bytes_max` bytes.
    pub fn new(frame_bytes_max: u32) -> Self {
        Self { bytes: Vec::new(), start: 0, frame_bytes_max }
    }

    /// Appends received bytes. Drain [`FrameBuffer::next_frame`] after every push, so that the
    /// buffer holds at most one message plus the last push.
    pub fn push(&mut self, bytes: &[u8]) {
        self.bytes.drain(..self.start);
        self.start = 0;
        self.bytes.extend_from_slice(bytes);
    }

    /// Returns the next complete Kafka message without its size prefix, if there is one.
    pub fn next_frame(&mut self) -> Result<Option<&[u8]>, FrameError> {
        let rest = &self.bytes[self.start..];
        let Some((size, body)) = rest.split_first_chunk::<4>() else { return Ok(None) };
        let size = frame_size(*size, self.frame_bytes_max)?;
        let Some(frame) = body.get(..size) else { return Ok(None) };
        self.start += 4 + size;
        Ok(Some(frame))
    }

    /// Returns the number of buffered bytes that `next_frame` has not consumed yet.
    #[cfg(test)]
    fn pending_bytes(&self) -> usize {
        self.bytes.len() - self.start
    }
}

/// Decodes the size of a Kafka message from its first four bytes, and checks it against
/// `frame_bytes_max`.
pub fn frame_size(prefix: [u8; 4], frame_bytes_max: u32) -> Result<usize, FrameError> {
    let size = i32::from_be_bytes(prefix);
    let announced = u32::try_from(size).map_err(|_| FrameError::Negative(size))?;
    if announced <= frame_bytes_max {
        return Ok(announced as usize);
    }
    let foreign = detect_protocol(prefix).map(FrameError::Foreign);
    Err(foreign.unwrap_or(FrameError::TooLarge { announced, limit: frame_bytes_max }))
}

/// Recognizes TLS, HTTP or SSH from the four bytes that should have been a Kafka message's size.
/// Returns a description for the error message.
fn detect_protocol(prefix: [u8; 4]) -> Option<&'static str> {
    match &prefix {
        // An alert or a handshake of version 3.x.
        [0x15 | 0x16, 3, ..] => Some("TLS; enable it on both sides (+tls in the URL scheme)"),
        b"HTTP" | b"GET " | b"POST" => Some("HTTP, not Kafka's protocol"),
        b"SSH-" => Some("SSH, not Kafka's protocol"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_of_other_protocols_are_named() {
        let message = |prefix: &[u8; 4]| frame_size(*prefix, 16 << 20).unwrap_err().to_string();
        let alert = message(&[0x15, 3, 3, 0]);
        assert!(alert.contains("seems to speak TLS") && alert.contains("+tls"), "{alert}");
        assert!(message(b"HTTP").contains("seems to speak HTTP"));
        assert!(message(b"nope").contains("the limit is"));
        assert_eq!(frame_size([0x15, 3, 3, 0], u32::MAX), Ok(0x1503_0300), "within the limit");
    }

    #[test]
    fn frames_come_out_whole_however_the_bytes_arrive() {
        let stream = [0, 0, 0, 2, 10, 11, 0, 0, 0, 0, 0, 0, 0, 1, 12];
        for chunk_bytes in 1..=stream.len() {
            let mut buffer = FrameBuffer::new(2);
            let mut frames = Vec::new();
            for chunk in stream.chunks(chunk_bytes) {
                buffer.push(chunk);
                while let Some(frame) = buffer.next_frame().unwrap() {
                    frames.push(frame.to_vec());
                }
            }
            assert_eq!(frames, [vec![10, 11], vec![], vec![12]], "chunks of {chunk_bytes}");
            assert_eq!(buffer.pending_bytes(), 0);
        }
    }

    #[test]
    fn an_announced_size_is_refused_before_its_bytes_arrive() {
        let mut buffer = FrameBuffer::new(1024);
        buffer.push(&[0, 0, 4, 1]);
        assert_eq!(buffer.next_frame(), Err(FrameError::TooLarge { announced: 1025, limit: 1024 }));
        let mut buffer = FrameBuffer::new(1024);
        buffer.push(b"\xff\xff\xff\xffGET /");
        assert_eq!(buffer.next_frame(), Err(FrameError::Negative(-1)));
    }

    #[test]
    fn memory_grows_with_what_arrived_not_with_what_was_announced() {
        let mut buffer = FrameBuffer::new(i32::MAX as u32);
        buffer.push(&[0x7f, 0xff, 0xff, 0xff, 1, 2, 3]);
        assert_eq!(buffer.next_frame(), Ok(None));
        assert!(buffer.bytes.capacity() < 64);
    }
}
