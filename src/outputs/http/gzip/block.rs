//! One deflate block: literals and matches, in the fixed Huffman codes or in its own.

use super::bits::{Bits, Stream, Writer};
use super::huffman::{self, WORD_BITS_MAX};

const MATCH_BYTES_MIN: usize = 3;
/// The format allows 258, but this is a whole number of words.
pub(super) const MATCH_BYTES_MAX: usize = 256;
pub(super) const DISTANCE_MAX: usize = 32 << 10;

/// The symbols before this one are literals, and those after it are the lengths of matches.
const END_OF_BLOCK: usize = 256;
const LITERAL_SYMBOLS: usize = 288;
const DISTANCE_SYMBOLS: usize = 32;
/// The extra bits of a match's length and distance together.
const EXTRA_BITS_MAX: usize = 5 + 13;

const FIXED_CODES: Bits = Bits::new(1, 2);
const OWN_CODES: Bits = Bits::new(2, 2);

/// A length or distance: a symbol for its leading bits, and the other bits as they are.
#[derive(Clone, Copy)]
struct Number {
    symbol: u8,
    extra_bits: u8,
    extra: u16,
}

impl Number {
    /// Each power of two has `1 << precision` symbols (RFC 1951, section 3.2.5).
    #[inline(always)]
    const fn new(number: usize, precision: u32) -> Self {
        let extra_bits = (number | (1 << precision)).ilog2() - precision;
        let leading = number >> extra_bits;
        Self {
            symbol: (extra_bits << precision) as u8 + leading as u8,
            extra_bits: extra_bits as u8,
            extra: (number - (leading << extra_bits)) as u16,
        }
    }

    #[inline(always)]
    fn encode(self, words: &[Bits]) -> Bits {
        let extra = Bits::new(self.extra.into(), self.extra_bits.into());
        words[usize::from(self.symbol)].followed_by(extra)
    }
}

/// A match, and the literals before it.
struct Sequence {
    literals: u32,
    /// The length beyond [`MATCH_BYTES_MIN`].
    length: u8,
    distance: Number,
}

pub(super) struct Block {
    sequences: Vec<Sequence>,
    literal_counts: [u32; LITERAL_SYMBOLS],
    /// Indexed by [`Sequence::length`], so that a length's symbol is not computed for each match.
    length_counts: [u32; 256],
    distance_counts: [u32; DISTANCE_SYMBOLS],
}

impl Block {
    pub(super) fn new() -> Self {
        Self {
            sequences: Vec::new(),
            literal_counts: [0; _],
            length_counts: [0; _],
            distance_counts: [0; _],
        }
    }

    /// Adds `literals`, and a match of `length` bytes after them.
    #[inline(always)]
    pub(super) fn push(&mut self, literals: &[u8], length: usize, distance: usize) {
        let length = (length - MATCH_BYTES_MIN) as u8;
        let distance = Number::new(distance - 1, 1);
        self.count_literals(literals);
        self.length_counts[usize::from(length)] += 1;
        self.distance_counts[usize::from(distance.symbol)] += 1;
        self.sequences.push(Sequence { literals: literals.len() as u32, length, distance });
    }

    /// Adds the literals after the last match.
    pub(super) fn end(&mut self, literals: &[u8]) {
        self.count_literals(literals);
        self.literal_counts[END_OF_BLOCK] = 1;
        for (length, count) in used(&self.length_counts) {
            let symbol = usize::from(Number::new(length, 2).symbol);
            self.literal_counts[END_OF_BLOCK + 1 + symbol] += count;
        }
    }

    #[inline(always)]
    fn count_literals(&mut self, literals: &[u8]) {
        for byte in literals {
            self.literal_counts[usize::from(*byte)] += 1;
        }
    }

    /// Appends the block, which stands for `input`, in the codes that make it shorter.
    pub(super) fn write(&self, input: &[u8], is_last: bool, stream: &mut Stream) {
        let own = self.own_codes();
        let fixed = self.fixed_codes();
        let codes = if own.bits < fixed.bits { own } else { fixed };

        let literals: [Bits; LITERAL_SYMBOLS] = huffman::words(&codes.literals);
        let distances: [Bits; DISTANCE_SYMBOLS] = huffman::words(&codes.distances);
        let mut lengths = [Bits::default(); 256];
        for (length, _) in used(&self.length_counts) {
            lengths[length] = Number::new(length, 2).encode(&literals[END_OF_BLOCK + 1..]);
        }

        let head = Bits::new(is_last.into(), 1).followed_by(codes.kind);
        let bits_max = head.count + codes.bits + self.sequences.len() * EXTRA_BITS_MAX;
        stream.append(bits_max, |out| {
            out.put(head);
            for bits in &codes.description {
                out.put(*bits);
            }

            let mut rest = input;
            for sequence in &self.sequences {
                let (before, matched) = rest.split_at(sequence.literals as usize);
                let length = usize::from(sequence.length);
                put_literals(out, before, &literals);
                out.put(lengths[length].followed_by(sequence.distance.encode(&distances)));
                rest = &matched[MATCH_BYTES_MIN + length..];
            }
            put_literals(out, rest, &literals);
            out.put(literals[END_OF_BLOCK]);
        });
    }

    fn own_codes(&self) -> Codes {
        let literals = huffman::lengths(&self.literal_counts, WORD_BITS_MAX);
        let distances = huffman::lengths(&self.distance_counts, WORD_BITS_MAX);
        let description = huffman::describe(&literals, &distances);
        let description_bits: usize = description.iter().map(|bits| bits.count).sum();
        let bits = description_bits + self.symbol_bits(&literals, &distances);
        Codes { kind: OWN_CODES, description, literals, distances, bits }
    }

    /// The codes of section 3.2.6.
    fn fixed_codes(&self) -> Codes {
        let mut literals = vec![8; LITERAL_SYMBOLS];
        literals[144..256].fill(9);
        literals[256..280].fill(7);
        let distances = vec![5; DISTANCE_SYMBOLS];
        let bits = self.symbol_bits(&literals, &distances);
        Codes { kind: FIXED_CODES, description: Vec::new(), literals, distances, bits }
    }

    fn symbol_bits(&self, literals: &[u8], distances: &[u8]) -> usize {
        let bits = |(count, length): (&u32, &u8)| count * u32::from(*length);
        let literal_bits: u32 = self.literal_counts.iter().zip(literals).map(bits).sum();
        let distance_bits: u32 = self.distance_counts.iter().zip(distances).map(bits).sum();
        (literal_bits + distance_bits) as usize
    }
}

/// A block's two Huffman codes, as the lengths of their words.
struct Codes {
    kind: Bits,
    description: Vec<Bits>,
    literals: Vec<u8>,
    distances: Vec<u8>,
    /// The size of the description and of the block's symbols, without their extra bits.
    bits: usize,
}

/// Returns each count above zero, after its index.
fn used(counts: &[u32]) -> impl Iterator<Item = (usize, u32)> {
    counts.iter().copied().enumerate().filter(|(_, count)| *count > 0)
}

#[inline(always)]
fn put_literals(out: &mut Writer<'_>, mut bytes: &[u8], words: &[Bits; LITERAL_SYMBOLS]) {
    while let [first, second, rest @ ..] = bytes {
        out.put(words[usize::from(*first)].followed_by(words[usize::from(*second)]));
        bytes = rest;
    }
    if let [last] = bytes {
        out.put(words[usize::from(*last)]);
    }
}
