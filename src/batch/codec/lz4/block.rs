//! Blocks of LZ4, made for speed on log lines. Any decoder reads them.
//!
//! A sequence is a token, literals, and a match: its length, and how far back it stood before. A
//! match is looked for at every third byte, by the last place where the same eight bytes stood.
//! Then it grows to both sides.
//!
//! A [`Hint`] replaces the search: it is compared with the previous hint of the same key. Only long
//! gaps between hints are searched.
//!
//! Invariant: places in a block and in the output are taken modulo the lengths of their arrays,
//! which have [`SPARE_BYTES`] more. So no access is out of bounds, and none needs a check.

use crate::batch::codec::Hint;

/// Bytes behind a block that are read, and change nothing.
const SPARE_BYTES: usize = 64;

/// For blocks of 64 KiB. Its table of 16 KiB stays in the first-level cache.
pub(crate) type Narrow =
    Encoder<{ (64 << 10) + SPARE_BYTES }, { (128 << 10) + SPARE_BYTES }, { 1 << 13 }>;

/// For blocks of 256 KiB, in which most bytes have the format's full window of 64 KiB behind them.
/// It also finds matches of five bytes.
pub(crate) type Wide =
    Encoder<{ (256 << 10) + SPARE_BYTES }, { (512 << 10) + SPARE_BYTES }, { 1 << 15 }>;

/// The format's rules: a block ends with so many literals,
const LITERALS_AT_END: usize = 5;
/// its last match begins so many bytes before its end,
const MATCH_BEFORE_END: usize = 12;
/// a match has so many bytes,
const MATCH_BYTES_MIN: usize = 4;
/// and a length that a token cannot hold goes on behind it.
const TOKEN_LENGTH_MAX: usize = 15;

/// From one look to the next. After each 64 that found nothing it is one byte more.
const STEP_BYTES: usize = 3;
/// From the end of a match to the next look.
const LEAD_BYTES: usize = 2;
/// Shorter blocks are all literals.
const BLOCK_BYTES_MIN: usize = 128;
/// A shorter gap before a hint is not searched. It is mostly a number, which rarely repeats.
const GAP_BYTES_MIN: usize = 14;
/// The search of a gap ends this far before the hint.
const GAP_END_BYTES: usize = 6;
/// The size of the table of hints.
const KEYS: usize = 1 << 13;
/// Bytes that are compared at once after a hint.
const PIECE_BYTES: usize = 32;

/// `IN` and `OUT` are the lengths of the arrays, `PLACES` that of the hash table.
pub(crate) struct Encoder<const IN: usize, const OUT: usize, const PLACES: usize> {
    /// A copy of the last blocks, which lack the spare bytes.
    padded: Box<[u8; IN]>,
    places: Box<[u16; PLACES]>,
    /// By key: the position of the last hint.
    hinted: Box<[u16; KEYS]>,
    output: Box<[u8; OUT]>,
}

impl<const IN: usize, const OUT: usize, const PLACES: usize> Encoder<IN, OUT, PLACES> {
    /// Bytes of a block at most.
    pub(crate) const BLOCK_BYTES: usize = IN - SPARE_BYTES;

    /// An encoder that can be used block after block.
    pub(crate) fn new() -> Self {
        Self { padded: zeroed(), places: zeroed(), hinted: zeroed(), output: zeroed() }
    }

    /// Encodes the first `length` bytes of `input` as a block. The positions of the `hints` count
    /// from `origin` bytes before `input`.
    pub(crate) fn encode(
        &mut self,
        input: &[u8],
        length: usize,
        (hints, origin): (&[Hint], usize),
    ) -> &[u8] {
        let input = input.first_chunk().unwrap_or_else(|| {
            self.padded[..input.len()].copy_from_slice(input);
            &*self.padded
        });
        self.places.fill(0);
        let (output, places) = (Output { room: &mut self.output, written: 0 }, &mut *self.places);
        let mut block = Block { input, length, output, places: Places(places), done: 0 };
        if length >= BLOCK_BYTES_MIN {
            if !hints.is_empty() && !is_wide(IN) {
                self.hinted.fill(0);
                for hint in hints {
                    let at = (hint.at as usize).wrapping_sub(origin);
                    let last = &mut self.hinted[usize::from(hint.key) % KEYS];
                    block.follow(at, std::mem::replace(last, at as u16).into());
                }
            }
            block.search(length - MATCH_BEFORE_END);
        }
        block.output.push_literals(input, block.done, length, 0);
        let written = block.output.written;
        &self.output[..written]
    }
}

/// The block that is being encoded.
struct Block<'a, const IN: usize, const OUT: usize, const PLACES: usize> {
    input: &'a [u8; IN],
    length: usize,
    output: Output<'a, OUT>,
    places: Places<'a, PLACES>,
    /// The end of the last match.
    done: usize,
}

impl<const IN: usize, const OUT: usize, const PLACES: usize> Block<'_, IN, OUT, PLACES> {
    /// Writes a match if the bytes at `at` repeat those at `before`.
    #[inline(always)]
    fn follow(&mut self, at: usize, before: usize) {
        let (input, end) = (self.input, self.length - LITERALS_AT_END);
        let is_allowed = before < at && self.done <= at && at <= self.length - MATCH_BEFORE_END;
        if !is_allowed || (load(input, at) ^ load(input, before)) as u32 != 0 {
            return;
        }
        if at - self.done >= GAP_BYTES_MIN {
            self.search(at - GAP_END_BYTES);
            if at < self.done {
                return;
            }
        }
        // Constants are often long.
        let mut same = 0;
        while at + same < end && piece(input, at + same) == piece(input, before + same) {
            same += PIECE_BYTES;
        }
        self.push_match(at, before, same);
    }

    /// Writes the matches that start up to `last`.
    #[inline(always)]
    fn search(&mut self, last: usize) {
        let mut from = (self.done + LEAD_BYTES).max(MATCH_BYTES_MIN);
        while let Some((at, before)) = self.places.find(self.input, from, last) {
            self.push_match(at, before, seed_bytes(IN));
            // The next line is more likely to repeat this occurrence than the earlier one.
            for inside in [self.done - 2, self.done - 4, at + 1, at + 2] {
                self.places.note(self.input, inside);
            }
            from = self.done + LEAD_BYTES;
        }
    }

    /// Extends a match of `same` known bytes to both sides, and writes it.
    #[inline(always)]
    fn push_match(&mut self, at: usize, before: usize, same: usize) {
        let input = self.input;
        let start = at - same_before(input, at, before).min(at - self.done);
        let end = same_until(input, at + same, before + same, self.length - LITERALS_AT_END);
        let beyond = end - start - MATCH_BYTES_MIN;
        self.output.push_literals(input, self.done, start, beyond);
        self.output.push_match((at - before) as u16, beyond);
        self.done = end;
    }
}

/// An array that is not built on the stack.
fn zeroed<T: Clone + Default + std::fmt::Debug, const N: usize>() -> Box<[T; N]> {
    vec![T::default(); N].try_into().expect("the vector has N elements")
}

/// By the hash of eight bytes, where they stood last, modulo 64 KiB; 0 stands for none as well.
struct Places<'a, const PLACES: usize>(&'a mut [u16; PLACES]);

impl<const PLACES: usize> Places<'_, PLACES> {
    /// The next place up to `last` whose eight bytes stood somewhere before, and where.
    #[inline(always)]
    fn find<const IN: usize>(
        &mut self,
        input: &[u8; IN],
        from: usize,
        last: usize,
    ) -> Option<(usize, usize)> {
        let (mut at, mut step) = (from, STEP_BYTES << 6);
        while at <= last {
            let before = self.note(input, at);
            // What was stepped over is found all the same.
            self.note(input, at - 1);
            self.note(input, at - 2);
            if seed(input, before) == seed(input, at) {
                return Some((at, before));
            }
            at += step >> 6;
            step += 1;
        }
        None
    }

    /// Notes where the eight bytes at `at` stand; the place that was noted before.
    #[inline(always)]
    fn note<const IN: usize>(&mut self, input: &[u8; IN], at: usize) -> usize {
        let hash = seed(input, at).wrapping_mul(0x9e37_79b1_85eb_ca87);
        let place = &mut self.0[(hash >> (64 - PLACES.ilog2())) as usize % PLACES];
        let before = std::mem::replace(place, at as u16);
        match is_wide(IN) {
            // A distance of 0 stands for 64 KiB, which is out of reach: any other one will do.
            true => at.wrapping_sub((at as u16).wrapping_sub(before).max(1).into()),
            false => usize::from(before),
        }
    }
}

/// The block that is written.
struct Output<'a, const OUT: usize> {
    room: &'a mut [u8; OUT],
    written: usize,
}

impl<const OUT: usize> Output<'_, OUT> {
    /// Writes a token and the literals from `start` to `end`. `beyond` is what the match behind
    /// them has beyond the shortest one.
    #[inline(always)]
    fn push_literals<const IN: usize>(
        &mut self,
        input: &[u8; IN],
        start: usize,
        end: usize,
        beyond: usize,
    ) {
        let literals = end - start;
        let token = literals.min(TOKEN_LENGTH_MAX) << 4 | beyond.min(TOKEN_LENGTH_MAX);
        self.push([token as u8]);
        if literals < TOKEN_LENGTH_MAX {
            self.copy::<{ TOKEN_LENGTH_MAX + 1 }, IN>(input, start, literals);
        } else {
            self.push_length(literals);
            for at in (start..end).step_by(SPARE_BYTES) {
                self.copy::<SPARE_BYTES, IN>(input, at, SPARE_BYTES.min(end - at));
            }
        }
    }

    #[inline(always)]
    fn push_match(&mut self, offset: u16, beyond: usize) {
        self.push(offset.to_le_bytes());
        if beyond >= TOKEN_LENGTH_MAX {
            self.push_length(beyond);
        }
    }

    /// Writes what a token cannot hold of a length.
    #[inline(always)]
    fn push_length(&mut self, length: usize) {
        let mut rest = length - TOKEN_LENGTH_MAX;
        while rest >= 255 {
            self.push([255]);
            rest -= 255;
        }
        self.push([rest as u8]);
    }

    #[inline(always)]
    fn push<const N: usize>(&mut self, bytes: [u8; N]) {
        if let Some(room) = self.room[self.written % (OUT - SPARE_BYTES)..].first_chunk_mut() {
            *room = bytes;
        }
        self.written += N;
    }

    /// Copies `N` bytes, of which the first `count` are meant.
    #[inline(always)]
    fn copy<const N: usize, const IN: usize>(&mut self, input: &[u8; IN], at: usize, count: usize) {
        let room = self.room[self.written % (OUT - SPARE_BYTES)..].first_chunk_mut::<N>();
        if let (Some(room), Some(bytes)) = (room, input[at % (IN - SPARE_BYTES)..].first_chunk()) {
            *room = *bytes;
        }
        self.written += count;
    }
}

#[inline(always)]
fn load<const IN: usize>(input: &[u8; IN], at: usize) -> u64 {
    input[at % (IN - SPARE_BYTES)..].first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

#[inline(always)]
fn piece<const IN: usize>(input: &[u8; IN], at: usize) -> Option<&[u8; PIECE_BYTES]> {
    input[at % (IN - SPARE_BYTES)..].first_chunk()
}

const fn is_wide(input_bytes: usize) -> bool {
    input_bytes - SPARE_BYTES > 1 << 16
}

/// Bytes that must be the same for a match.
const fn seed_bytes(input_bytes: usize) -> usize {
    if is_wide(input_bytes) { 5 } else { 8 }
}

#[inline(always)]
fn seed<const IN: usize>(input: &[u8; IN], at: usize) -> u64 {
    load(input, at) << (64 - 8 * seed_bytes(IN))
}

/// How many bytes in front of the two places are the same; eight at most.
#[inline(always)]
fn same_before<const IN: usize>(input: &[u8; IN], at: usize, before: usize) -> usize {
    if before < 8 {
        return 0;
    }
    (load(input, at - 8) ^ load(input, before - 8)).leading_zeros() as usize / 8
}

/// Where the bytes that follow the two places cease to be the same; `end` at most.
#[inline(always)]
fn same_until<const IN: usize>(input: &[u8; IN], at: usize, before: usize, end: usize) -> usize {
    let mut same = 0;
    while at + same < end {
        let differ = load(input, at + same) ^ load(input, before + same);
        if differ != 0 {
            return end.min(at + same + differ.trailing_zeros() as usize / 8);
        }
        same += 8;
    }
    end
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Decodes a block as the most exact of decoders would: it holds the rules for the end, too.
    fn decode(block: &[u8]) -> Vec<u8> {
        let (mut out, mut rest, mut last_match) = (Vec::new(), block, None);
        let length = |in_token: u8, rest: &mut &[u8]| {
            let mut length = usize::from(in_token);
            let mut more = length == TOKEN_LENGTH_MAX;
            while more {
                let byte = *rest.split_off_first().unwrap();
                length += usize::from(byte);
                more = byte == 255;
            }
            length
        };
        loop {
            let token = *rest.split_off_first().unwrap();
            let literals = length(token >> 4, &mut rest);
            out.extend_from_slice(rest.split_off(..literals).unwrap());
            if rest.is_empty() {
                assert!(last_match.is_none_or(|at| at + MATCH_BEFORE_END <= out.len()));
                assert!(last_match.is_none() || literals >= LITERALS_AT_END);
                return out;
            }
            let (offset, behind) = rest.split_first_chunk().unwrap();
            rest = behind;
            last_match = Some(out.len());
            let from = out.len() - usize::from(u16::from_le_bytes(*offset));
            for at in from..from + length(token & 15, &mut rest) + MATCH_BYTES_MIN {
                out.push(out[at]);
            }
        }
    }

    /// Pieces that come again, as in log lines, and the length of the block.
    fn lines() -> impl Strategy<Value = Vec<u8>> {
        let pieces = vec(vec(b'a'..b'e', 1..40), 1..12);
        let text = (pieces, vec(any::<prop::sample::Index>(), 0..6_000));
        let text = text.prop_map(|(pieces, order)| {
            let texts: Vec<_> = order.iter().map(|at| at.get(&pieces).as_slice()).collect();
            texts.concat()
        });
        prop_oneof![
            text,
            vec(any::<u8>(), 0..400),
            (0..Narrow::BLOCK_BYTES + 1).prop_map(|n| vec![7; n])
        ]
    }

    proptest! {
        #[test]
        fn blocks_hold_the_rules_and_what_lies_behind_them_changes_nothing(
            mut text in lines(),
            behind: u8,
        ) {
            text.truncate(Narrow::BLOCK_BYTES);
            check(Narrow::new(), &text, &[], behind);
        }

        #[test]
        fn no_hint_corrupts_a_block(
            mut text in lines(),
            mut hints in vec((0..70_000_u32, 0..4_u16), 0..3_000),
            is_sorted: bool,
        ) {
            text.truncate(Narrow::BLOCK_BYTES);
            if is_sorted {
                hints.iter_mut().for_each(|(at, _)| *at %= text.len() as u32 + 20);
                hints.sort_unstable();
            }
            let hints = Vec::from_iter(hints.into_iter().map(|(at, key)| Hint { at, key }));
            check(Narrow::new(), &text, &hints, 0);
        }
    }

    fn check<const I: usize, const O: usize, const P: usize>(
        mut encoder: Encoder<I, O, P>,
        text: &[u8],
        hints: &[Hint],
        behind: u8,
    ) -> usize {
        let mut encode = |behind| {
            let mut input = vec![behind; I];
            input[..text.len()].copy_from_slice(text);
            encoder.encode(&input, text.len(), (hints, 0)).to_vec()
        };
        let block = encode(behind);
        assert!(decode(&block) == text);
        assert!(lz4_flex::block::decompress(&block, text.len()).unwrap() == text);
        assert!(encode(!behind) == block);
        block.len()
    }

    #[test]
    fn wide_blocks_refer_back_as_far_as_the_format_allows() {
        for period in [1, 1_000, 40_000, 65_535, 65_536, 65_537] {
            let lines = (0u64..).map(|it| format!("request {}\n", it.pow(3) % 1_000_003));
            let text = lines.flat_map(String::into_bytes).take(period).collect::<Vec<_>>();
            let text: Vec<u8> = text.into_iter().cycle().take(Wide::BLOCK_BYTES).collect();
            let bytes = check(Wide::new(), &text, &[], 0);
            assert!(period > 65_535 || bytes < period + 2_000, "{period}: {bytes}");
        }
    }
}
