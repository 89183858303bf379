//! Finds repetitions. A hash table has the latest offset of each *seed*, which is the first few
//! bytes at an offset. The first match is taken, and extended in both directions.

use std::ops::Range;

use super::block::{Block, DISTANCE_MAX, MATCH_BYTES_MAX};

/// The input that shares one pair of Huffman codes.
const BLOCK_BYTES_MAX: usize = 512 << 10;
const SLOTS: usize = 1 << 13;
const WORD_BYTES: usize = size_of::<u64>();
/// The multiplier that mixes the bits of a hash: 2^64 divided by the golden ratio.
const HASH_FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;

pub(super) struct Search {
    /// The input and [`MATCH_BYTES_MAX`] zeros, so that comparisons need not look for its end.
    padded: Vec<u8>,
    table: Box<[u32; SLOTS]>,
    /// The offset at which the next block starts.
    start: usize,
}

impl Search {
    pub(super) fn new(mut input: Vec<u8>) -> Self {
        input.reserve_exact(MATCH_BYTES_MAX);
        input.extend_from_slice(&[0; MATCH_BYTES_MAX]);
        let table = vec![0; SLOTS].try_into().expect("the vector has that length");
        Self { padded: input, table, start: 0 }
    }

    pub(super) fn input(&self) -> &[u8] {
        &self.padded[..self.padded.len() - MATCH_BYTES_MAX]
    }

    /// Adds the next part of the input to the empty `block`, and returns the range of that part.
    pub(super) fn fill(&mut self, block: &mut Block) -> Range<usize> {
        // The more input there is, the more often a short match would hide a long one.
        match self.input().len() {
            ..1024 => self.fill_with::<3, 1>(block),
            1024..16_384 => self.fill_with::<5, 1>(block),
            _ => self.fill_with::<6, 2>(block),
        }
    }

    /// Looks up a seed of `SEED_BYTES` at every `STEP` bytes.
    ///
    /// It is not inlined, so that its three instances are optimized and profiled separately.
    #[inline(never)]
    fn fill_with<const SEED_BYTES: usize, const STEP: usize>(
        &mut self,
        block: &mut Block,
    ) -> Range<usize> {
        let start = self.start;
        let end = self.input().len().min(start + BLOCK_BYTES_MAX);
        let padded = self.padded.as_slice();
        let input = &padded[..end];
        // `find` reads ahead. With this much more, its last seed ends where the block does.
        let searched = &padded[..=end + WORD_BYTES + STEP - SEED_BYTES];

        let mut done = start;
        while let Some((mut at, mut before)) =
            find::<SEED_BYTES, STEP>(&mut self.table, searched, done + STEP - 1)
        {
            // The match must include its seed, or the same input would be searched again.
            let earliest = done.max(at.saturating_sub(MATCH_BYTES_MAX - SEED_BYTES));
            while at > earliest && input.get(before.wrapping_sub(1)) == Some(&input[at - 1]) {
                at -= 1;
                before -= 1;
            }
            let length = common_bytes(&padded[at..], &padded[before..]).min(end - at);
            block.push(&input[done..at], length, at - before);
            done = at + length;
        }
        block.end(&input[done..]);

        self.start = end;
        start..end
    }
}

/// Returns the next offset from `at` on whose seed has occurred before, and that earlier offset.
#[inline(always)]
fn find<const SEED_BYTES: usize, const STEP: usize>(
    table: &mut [u32; SLOTS],
    input: &[u8],
    mut at: usize,
) -> Option<(usize, usize)> {
    let seed = |word: u64| word << (8 * (WORD_BYTES - SEED_BYTES));
    let slot = |word: u64| (seed(word).wrapping_mul(HASH_FACTOR) >> (64 - SLOTS.ilog2())) as usize;
    let end = input.len().checked_sub(WORD_BYTES + STEP)?;
    while at < end {
        let ahead = &input[at..at + WORD_BYTES + STEP];
        let word = word_at(ahead, 0)?;
        let before = table[slot(word)] as usize;
        for skipped in 0..STEP {
            table[slot(word_at(ahead, skipped)?)] = (at + skipped) as u32;
        }

        let is_same = seed(word ^ word_at(input, before)?) == 0;
        if is_same && (1..=DISTANCE_MAX).contains(&at.wrapping_sub(before)) {
            return Some((at, before));
        }
        at += STEP;
    }
    None
}

#[inline(always)]
fn word_at(input: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(input.get(at..at + WORD_BYTES)?.try_into().ok()?))
}

/// Returns how many of the first [`MATCH_BYTES_MAX`] bytes precede a difference.
#[inline(always)]
fn common_bytes(first: &[u8], second: &[u8]) -> usize {
    let (first, _) = first[..MATCH_BYTES_MAX].as_chunks();
    let (second, _) = second[..MATCH_BYTES_MAX].as_chunks();
    for (index, (first, second)) in first.iter().zip(second).enumerate() {
        let difference = u64::from_le_bytes(*first) ^ u64::from_le_bytes(*second);
        if difference != 0 {
            return index * WORD_BYTES + difference.trailing_zeros() as usize / 8;
        }
    }
    MATCH_BYTES_MAX
}
