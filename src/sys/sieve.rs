//! Tests 32 places of a text against 16 patterns of four bytes at once, with AVX2.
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
/// has AVX2.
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
        unsafe { processor::places(&self.0, window) }
    }
}

#[cfg(target_arch = "x86_64")]
mod processor {
    use std::arch::x86_64::{
        __m256i, _mm_loadu_si128, _mm256_and_si256, _mm256_broadcastsi128_si256, _mm256_cmpeq_epi8,
        _mm256_loadu_si256, _mm256_movemask_epi8, _mm256_or_si256, _mm256_set1_epi8,
        _mm256_shuffle_epi8, _mm256_srli_epi16,
    };

    use super::{PLACES, Table, Tables, WINDOW_BYTES};

    pub(super) fn is_supported() -> bool {
        is_x86_feature_detected!("avx2")
    }

    /// # Safety
    ///
    /// The processor must be supported.
    #[target_feature(enable = "avx2")]
    pub(super) unsafe fn places(tables: &Tables, window: &[u8; WINDOW_BYTES]) -> u32 {
        let half = _mm256_set1_epi8(0xf);
        let mut passed = [_mm256_set1_epi8(-1); 2];
        for (groups, bytes) in tables.iter().zip(window.windows(PLACES)) {
            // SAFETY: `bytes` has the 32 bytes that are read, and they need no alignment.
            let bytes = unsafe { _mm256_loadu_si256(bytes.as_ptr().cast()) };
            let low = _mm256_and_si256(bytes, half);
            let high = _mm256_and_si256(_mm256_srli_epi16(bytes, 4), half);

            for (passed, group) in passed.iter_mut().zip(groups) {
                *passed = _mm256_and_si256(*passed, look_up(&group.low, low));
                *passed = _mm256_and_si256(*passed, look_up(&group.high, high));
            }
        }

        let any = _mm256_or_si256(passed[0], passed[1]);
        !_mm256_movemask_epi8(_mm256_cmpeq_epi8(any, _mm256_set1_epi8(0))).cast_unsigned()
    }

    #[target_feature(enable = "avx2")]
    fn look_up(table: &Table, indexes: __m256i) -> __m256i {
        // SAFETY: `table` has the 16 bytes that are read, and they need no alignment.
        let table = unsafe { _mm_loadu_si128(table.as_ptr().cast()) };
        _mm256_shuffle_epi8(_mm256_broadcastsi128_si256(table), indexes)
    }
}

#[cfg(not(target_arch = "x86_64"))]
mod processor {
    use super::{Tables, WINDOW_BYTES};

    pub(super) fn is_supported() -> bool {
        false
    }

    /// # Safety
    ///
    /// There is no condition. The signature is that for x86-64.
    pub(super) unsafe fn places(_: &Tables, _: &[u8; WINDOW_BYTES]) -> u32 {
        u32::MAX
    }
}
