//! Tests 32 places of a text against 16 patterns of four bytes at once, with AVX2 or NEON.
//!
//! A byte's two halves are looked up separately, so a place can pass without matching.

/// The length of a pattern.
pub(crate) const POSITIONS: usize = 4;
pub(crate) const PATTERNS: usize = 16;
pub(crate) const PLACES: usize = u32::BITS as usize;
/// The bytes that patterns at all places cover.
pub(crate) const WINDOW_BYTES: usize = PLACES + POSITIONS - 1;

/// For each value of four bits, which of eight patterns accept it.
type Table = [u8; 16];

#[derive(Clone, Copy, Debug, Default)]
struct Halves {
    low: Table,
    high: Table,
}

/// The tables of each position, for two groups of eight patterns. It exists only if the processor
/// is supported.
#[derive(Debug)]
pub(crate) struct Sieve(Tables);

type Tables = [[Halves; PATTERNS / 8]; POSITIONS];

impl Sieve {
    /// `accepting` returns a bit for each pattern that accepts a byte at a position. Returns `None`
    /// if the processor lacks the instructions.
    pub(crate) fn new(accepting: impl Fn(usize, u8) -> u16) -> Option<Self> {
        if !processor::is_supported() {
            return None;
        }

        let mut tables = Tables::default();
        for (position, groups) in tables.iter_mut().enumerate() {
            for byte in 0..=u8::MAX {
                for (group, bits) in groups.iter_mut().zip(accepting(position, byte).to_le_bytes())
                {
                    group.low[usize::from(byte & 0xf)] |= bits;
                    group.high[usize::from(byte >> 4)] |= bits;
                }
            }
        }
        Some(Self(tables))
    }

    /// Returns a bit for each offset in `window` at which a pattern may begin.
    #[inline]
    pub(crate) fn places(&self, window: &[u8; WINDOW_BYTES]) -> u32 {
        // SAFETY: `new` has found that the processor is supported.
        unsafe { places(&self.0, window) }
    }
}

/// # Safety
///
/// The processor must be supported.
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
#[cfg_attr(target_arch = "x86_64", target_feature(enable = "avx2"))]
#[cfg_attr(target_arch = "aarch64", target_feature(enable = "neon"))]
unsafe fn places(tables: &Tables, window: &[u8; WINDOW_BYTES]) -> u32 {
    use processor::{and, halves, look_up, nonzero, or, repeat};

    let mut passed = [repeat(u8::MAX); 2];
    for (position, groups) in tables.iter().enumerate() {
        let bytes = window[position..].first_chunk().expect("the window covers every position");
        let (low, high) = halves(bytes);

        for (passed, group) in passed.iter_mut().zip(groups) {
            *passed = and(*passed, look_up(&group.low, low));
            *passed = and(*passed, look_up(&group.high, high));
        }
    }

    nonzero(or(passed[0], passed[1]))
}

/// Operations on a vector with a byte for each place.
#[cfg(target_arch = "x86_64")]
mod processor {
    use std::arch::x86_64::{
        __m256i as Vector, _mm_loadu_si128, _mm256_broadcastsi128_si256, _mm256_cmpeq_epi8,
        _mm256_loadu_si256, _mm256_movemask_epi8, _mm256_set1_epi8, _mm256_shuffle_epi8,
        _mm256_srli_epi16,
    };
    pub(super) use std::arch::x86_64::{_mm256_and_si256 as and, _mm256_or_si256 as or};

    use super::{PLACES, Table};

    pub(super) fn is_supported() -> bool {
        is_x86_feature_detected!("avx2")
    }

    #[inline]
    #[target_feature(enable = "avx2")]
    pub(super) fn repeat(byte: u8) -> Vector {
        _mm256_set1_epi8(byte.cast_signed())
    }

    /// Returns the low and the high four bits of each byte.
    #[inline]
    #[target_feature(enable = "avx2")]
    pub(super) fn halves(bytes: &[u8; PLACES]) -> (Vector, Vector) {
        // SAFETY: `bytes` has the 32 bytes that are read, and they need no alignment.
        let bytes = unsafe { _mm256_loadu_si256(bytes.as_ptr().cast()) };
        (and(bytes, repeat(0xf)), and(_mm256_srli_epi16(bytes, 4), repeat(0xf)))
    }

    #[inline]
    #[target_feature(enable = "avx2")]
    pub(super) fn look_up(table: &Table, indexes: Vector) -> Vector {
        // SAFETY: `table` has the 16 bytes that are read, and they need no alignment.
        let table = unsafe { _mm_loadu_si128(table.as_ptr().cast()) };
        _mm256_shuffle_epi8(_mm256_broadcastsi128_si256(table), indexes)
    }

    /// Returns a bit for each byte that is not zero.
    #[inline]
    #[target_feature(enable = "avx2")]
    pub(super) fn nonzero(bytes: Vector) -> u32 {
        !_mm256_movemask_epi8(_mm256_cmpeq_epi8(bytes, repeat(0))).cast_unsigned()
    }
}

/// The same operations, on two registers of 16 bytes.
#[cfg(target_arch = "aarch64")]
mod processor {
    use std::arch::aarch64::{
        uint8x16_t, vandq_u8, vdupq_n_u8, vdupq_n_u64, vgetq_lane_u32, vld1q_u8, vld1q_u8_x2,
        vorrq_u8, vpaddq_u8, vqtbl1q_u8, vreinterpretq_u8_u64, vreinterpretq_u32_u8, vshrq_n_u8,
        vtstq_u8,
    };
    use std::arch::is_aarch64_feature_detected;

    use super::{PLACES, Table};

    type Vector = [uint8x16_t; 2];

    pub(super) fn is_supported() -> bool {
        // `nonzero` reads four bytes as one number.
        cfg!(target_endian = "little") && is_aarch64_feature_detected!("neon")
    }

    #[inline]
    #[target_feature(enable = "neon")]
    pub(super) fn repeat(byte: u8) -> Vector {
        [vdupq_n_u8(byte); 2]
    }

    #[inline]
    #[target_feature(enable = "neon")]
    pub(super) fn and(left: Vector, right: Vector) -> Vector {
        [vandq_u8(left[0], right[0]), vandq_u8(left[1], right[1])]
    }

    #[inline]
    #[target_feature(enable = "neon")]
    pub(super) fn or(left: Vector, right: Vector) -> Vector {
        [vorrq_u8(left[0], right[0]), vorrq_u8(left[1], right[1])]
    }

    #[inline]
    #[target_feature(enable = "neon")]
    pub(super) fn halves(bytes: &[u8; PLACES]) -> (Vector, Vector) {
        // SAFETY: `bytes` has the 32 bytes that are read, and they need no alignment.
        let bytes = unsafe { vld1q_u8_x2(bytes.as_ptr()) };
        let low = and([bytes.0, bytes.1], repeat(0xf));
        (low, [vshrq_n_u8(bytes.0, 4), vshrq_n_u8(bytes.1, 4)])
    }

    #[inline]
    #[target_feature(enable = "neon")]
    pub(super) fn look_up(table: &Table, indexes: Vector) -> Vector {
        // SAFETY: `table` has the 16 bytes that are read, and they need no alignment.
        let table = unsafe { vld1q_u8(table.as_ptr()) };
        [vqtbl1q_u8(table, indexes[0]), vqtbl1q_u8(table, indexes[1])]
    }

    #[inline]
    #[target_feature(enable = "neon")]
    pub(super) fn nonzero(bytes: Vector) -> u32 {
        // No instruction collects a bit from each byte. Each of eight neighbours therefore keeps a
        // different bit, and three additions of pairs put those into one byte.
        let bits = vreinterpretq_u8_u64(vdupq_n_u64(0x8040_2010_0804_0201));
        let kept = and([vtstq_u8(bytes[0], bytes[0]), vtstq_u8(bytes[1], bytes[1])], [bits; 2]);

        let twos = vpaddq_u8(kept[0], kept[1]);
        let fours = vpaddq_u8(twos, twos);
        let eights = vpaddq_u8(fours, fours);
        vgetq_lane_u32(vreinterpretq_u32_u8(eights), 0)
    }
}

#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
mod processor {
    use super::{Tables, WINDOW_BYTES};

    pub(super) fn is_supported() -> bool {
        false
    }

    /// # Safety
    ///
    /// There is no condition. The signature is that for the supported processors.
    pub(super) unsafe fn places(_: &Tables, _: &[u8; WINDOW_BYTES]) -> u32 {
        u32::MAX
    }
}

#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
use processor::places;

#[cfg(test)]
mod tests {
    use std::array;

    use super::*;

    #[test]
    fn a_pattern_of_single_bytes_passes_exactly_where_it_stands() {
        let rng = &mut fastrand::Rng::with_seed(1);
        for _ in 0..100 {
            let patterns: [[u8; POSITIONS]; PATTERNS] =
                array::from_fn(|_| rng.u32(..).to_le_bytes());
            let accepting = |position: usize, byte| {
                let indexes = (0..PATTERNS).filter(|index| patterns[*index][position] == byte);
                indexes.map(|index| 1 << index).sum()
            };
            let Some(sieve) = Sieve::new(accepting) else {
                assert_ne!(std::env::consts::ARCH, "aarch64", "NEON is always there");
                return;
            };

            // Later patterns overwrite parts of earlier ones, which then must not pass.
            let mut window = array::from_fn(|_| rng.u8(..));
            for pattern in &patterns {
                window[rng.usize(..PLACES)..][..POSITIONS].copy_from_slice(pattern);
            }

            let has_pattern = |at: &usize| patterns.iter().any(|it| window[*at..].starts_with(it));
            let expected: u32 = (0..PLACES).filter(has_pattern).map(|at| 1 << at).sum();
            assert_eq!(sieve.places(&window), expected);
        }
    }
}
