//! A gzip encoder for request bodies (RFC 1951 and 1952).
//!
//! Encoded records consist mostly of long repetitions, and a quiet service sends a few at a time.
//! General encoders spend most of their time there on each repeated byte, and on their set-up.
//! This one compares words in place, and its only large state is a hash table.

mod bits;
mod block;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz;
mod huffman;
mod search;
#[cfg(test)]
#[cfg(not(miri))]
mod tests;

use flate2::Crc;

use crate::batch::codec::gzip::MEMBER_HEADER;
use bits::Stream;
use block::Block;
use search::Search;

/// Input is collected up to this size, because no match refers to input that is already compressed.
const PENDING_BYTES_MIN: usize = 256 << 10;

/// One gzip member under construction.
pub(super) struct Gzip {
    stream: Stream,
    crc: Crc,
    pending: Vec<u8>,
}

impl Gzip {
    pub(super) fn new() -> Self {
        Self { stream: Stream::after(&MEMBER_HEADER), crc: Crc::new(), pending: Vec::new() }
    }

    pub(super) fn append(&mut self, bytes: Vec<u8>) {
        if self.pending.len() >= PENDING_BYTES_MIN {
            self.compress_pending(false);
        }

        if self.pending.is_empty() {
            self.pending = bytes;
        } else {
            self.pending.extend_from_slice(&bytes);
        }
    }

    pub(super) fn finish(mut self) -> Vec<u8> {
        self.compress_pending(true);

        let mut member = self.stream.into_bytes();
        member.extend_from_slice(&self.crc.sum().to_le_bytes());
        member.extend_from_slice(&self.crc.amount().to_le_bytes());
        member
    }

    fn compress_pending(&mut self, is_last: bool) {
        self.crc.update(&self.pending);
        let mut search = Search::new(std::mem::take(&mut self.pending));
        loop {
            let mut block = Block::new();
            let range = search.fill(&mut block);
            let is_done = range.end == search.input().len();
            block.write(&search.input()[range], is_last && is_done, &mut self.stream);
            if is_done {
                return;
            }
        }
    }
}
