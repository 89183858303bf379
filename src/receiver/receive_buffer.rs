//! A connection's buffer of received bytes.
//!
//! It grows only when received bytes fill it, never because of a frame's declared size, and never
//! beyond its limit. A frame is contiguous, so a batch is written to its segment without a copy.
//!
//! Between requests a connection has no memory of its own. It reads into spares that all share.

/// The size of the first allocation.
const START_BYTES: usize = 64 << 10;

/// Up to this size the buffer doubles whenever it fills, so that fast clients need few reads. Above
/// it, the buffer grows only for a request that does not fit. 1 MiB fits in a core's cache.
const FAST_BYTES: usize = 1 << 20;

/// The most unused buffers that are kept for the next reads.
const SPARES_MAX: usize = 8;

pub(crate) struct ReceiveBuffer {
    bytes: Vec<u8>,
    start: usize,
    end: usize,
    bytes_max: usize,
}

impl ReceiveBuffer {
    /// An empty buffer that may grow to `bytes_max`.
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { bytes: Vec::new(), start: 0, end: 0, bytes_max }
    }

    /// Returns the received bytes that are not yet consumed.
    pub(crate) fn filled(&self) -> &[u8] {
        &self.bytes[self.start..self.end]
    }

    /// Returns the free space for the next read, and grows the buffer if necessary. The result is
    /// empty only if unconsumed bytes fill the buffer at its maximum size.
    pub(crate) fn room(&mut self) -> &mut [u8] {
        if self.start == self.end {
            self.start = 0;
            self.end = 0;
        }

        if self.end == self.bytes.len() {
            if self.start > 0 {
                self.bytes.copy_within(self.start..self.end, 0);
                self.end -= self.start;
                self.start = 0;
            }
            if self.end == self.bytes.len() || self.bytes.len() < FAST_BYTES {
                let doubled = (self.bytes.len() * 2).max(START_BYTES);
                self.bytes.resize(doubled.min(self.bytes_max), 0);
            }
        }
        &mut self.bytes[self.end..]
    }

    /// Records that a read put `count` bytes into [`ReceiveBuffer::room`].
    pub(crate) fn add(&mut self, count: usize) {
        self.end += count;
        assert!(self.end <= self.bytes.len(), "a read returns at most what it was given");
    }

    /// Discards the first `count` bytes.
    pub(crate) fn consume(&mut self, count: usize) {
        self.start += count;
        assert!(self.start <= self.end, "only what was filled is consumed");
    }

    /// Moves the buffer's contents into one of the `spares`, unless it has kept a long request.
    pub(crate) fn borrow(&mut self, spares: &mut Vec<Vec<u8>>) {
        let filled = self.filled();
        if filled.len() <= START_BYTES
            && let Some(mut spare) = spares.pop()
        {
            spare[..filled.len()].copy_from_slice(filled);
            self.end = filled.len();
            self.start = 0;
            self.bytes = spare;
        }
    }

    /// Adds the memory to the `spares`, and keeps a copy of the start of an incomplete request. If
    /// that start is too long to copy, the buffer stays as it is.
    pub(crate) fn give_back(&mut self, spares: &mut Vec<Vec<u8>>) {
        if self.filled().len() > START_BYTES {
            return;
        }

        let rest = self.filled().to_vec();
        self.start = 0;
        self.end = rest.len();
        let memory = std::mem::replace(&mut self.bytes, rest);
        if memory.len() >= START_BYTES && spares.len() < SPARES_MAX {
            spares.push(memory);
        }
    }

    /// Bytes of memory held.
    pub(crate) fn capacity(&self) -> usize {
        self.bytes.capacity()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(buffer: &mut ReceiveBuffer, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let room = buffer.room();
            let count = room.len().min(bytes.len());
            assert!(count > 0);
            room[..count].copy_from_slice(&bytes[..count]);
            buffer.add(count);
            bytes = &bytes[count..];
        }
    }

    #[test]
    fn buffer_preserves_the_byte_stream() {
        let stream: Vec<u8> = (0..1_000_000u32).map(|n| (n % 251) as u8).collect();
        let mut buffer = ReceiveBuffer::new(256 << 10);
        let mut out = Vec::new();
        for chunk in stream.chunks(70_001) {
            push(&mut buffer, chunk);
            let whole = buffer.filled().len() / 1_000 * 1_000;
            out.extend_from_slice(&buffer.filled()[..whole]);
            buffer.consume(whole);
        }
        assert_eq!(out, stream);
        assert!(buffer.capacity() <= 256 << 10);
    }

    #[test]
    fn buffer_grows_with_received_bytes_and_is_freed_when_empty() {
        let mut buffer = ReceiveBuffer::new(4 << 20);
        push(&mut buffer, &[0x7f, 0xff, 0xff, 0xff]);
        assert!(buffer.capacity() <= 64 << 10, "2 GiB announced, 4 bytes arrived");
        push(&mut buffer, &vec![0; 3 << 20]);
        assert!(buffer.capacity() <= 4 << 20);
        let mut spare = Vec::new();
        buffer.give_back(&mut spare);
        assert!(spare.is_empty(), "a long request is not copied");
        buffer.consume(3 << 20);
        buffer.give_back(&mut spare);
        assert_eq!((buffer.filled(), buffer.capacity(), spare[0].len()), (&[0; 4][..], 4, 4 << 20));
        buffer.borrow(&mut spare);
        push(&mut buffer, &[1]);
        assert_eq!(buffer.filled(), [0, 0, 0, 0, 1]);
        buffer.consume(5);
        buffer.give_back(&mut spare);
        assert_eq!((buffer.capacity(), spare[0].len()), (0, 4 << 20));
    }

    #[test]
    fn full_buffer_has_no_room_until_bytes_are_consumed() {
        let mut buffer = ReceiveBuffer::new(64 << 10);
        push(&mut buffer, &vec![0; 64 << 10]);
        assert!(buffer.room().is_empty());
        buffer.consume(1);
        assert_eq!(buffer.room().len(), 1);
    }
}
