//! A reusable byte buffer for formatting, with inline storage for short texts.

use std::fmt;
use std::fmt::Write as _;

/// The default decimal point.
pub(crate) const POINT: &[u8] = b".";
/// The number of bytes that a `Text` holds without allocating.
const SHORT_BYTES: usize = 1024;
/// The longest string that [`copy_piece`] copies.
const PIECE_BYTES_MAX: usize = 32;
/// The maximum precision that [`round_fixed`] supports.
pub(super) const FIXED_PRECISION_MAX: usize = 9;

/// A growable byte buffer that allocates only beyond `SHORT_BYTES`. If an allocation fails, the
/// appended bytes are dropped instead of aborting the process, and `is_whole` returns `false`.
#[derive(Debug)]
pub struct Text {
    short: [u8; SHORT_BYTES],
    used: usize,
    /// Holds the whole text once it has outgrown `short`.
    long: Vec<u8>,
    /// Whether an allocation failed, so that part of the text is missing.
    is_cut: bool,
}

impl Default for Text {
    #[inline]
    fn default() -> Self {
        Self { short: [0; SHORT_BYTES], used: 0, long: Vec::new(), is_cut: false }
    }
}

impl Text {
    /// Empties the buffer and keeps its memory.
    pub(crate) fn clear(&mut self) {
        self.used = 0;
        self.long.clear();
        self.is_cut = false;
    }

    /// Keeps at most the first `bytes` bytes.
    #[inline]
    pub(crate) fn truncate(&mut self, bytes: usize) {
        self.used = self.used.min(bytes);
        self.long.truncate(bytes);
    }

    /// Returns the text so far.
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        if self.long.is_empty() { &self.short[..self.used] } else { &self.long }
    }

    /// Returns false if a failed allocation has cut the text.
    pub(crate) fn is_whole(&self) -> bool {
        !self.is_cut
    }

    pub(crate) fn as_mut_bytes(&mut self) -> &mut [u8] {
        if self.long.is_empty() { &mut self.short[..self.used] } else { &mut self.long }
    }

    #[inline]
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        let end = self.used + bytes.len();
        match self.short.get_mut(self.used..end) {
            Some(room) if self.long.is_empty() => {
                room.copy_from_slice(bytes);
                self.used = end;
            }
            _ => self.push_long(bytes),
        }
    }

    /// Appends three byte strings in order. For short strings, this is faster than three calls of
    /// `push`.
    #[inline(always)]
    pub(crate) fn push_all<const N: usize>(&mut self, first: [u8; N], second: &[u8], third: &[u8]) {
        if second.len() <= PIECE_BYTES_MAX
            && third.len() <= PIECE_BYTES_MAX
            && self.used <= SHORT_BYTES - (N + 2 * PIECE_BYTES_MAX)
            && self.long.is_empty()
        {
            // With room for the longest pieces, the copies need no bounds checks.
            let room = &mut self.short[self.used..][..N + 2 * PIECE_BYTES_MAX];
            room[..N].copy_from_slice(&first);
            copy_piece(&mut room[N..][..second.len()], second);
            copy_piece(&mut room[N + second.len()..][..third.len()], third);
            self.used += N + second.len() + third.len();
        } else {
            self.push_each(first, second, third);
        }
    }

    // Not inlined, so that each inlined `push_all` has only its fast path.
    #[inline(never)]
    fn push_each<const N: usize>(&mut self, first: [u8; N], second: &[u8], third: &[u8]) {
        self.push(&first);
        self.push(second);
        self.push(third);
    }

    #[cold]
    fn push_long(&mut self, bytes: &[u8]) {
        // A failed allocation must not abort the host.
        if self.long.try_reserve(self.used + bytes.len()).is_err() {
            self.is_cut = true;
            return;
        }

        if self.long.is_empty() {
            self.long.extend_from_slice(&self.short[..self.used]);
        }
        self.long.extend_from_slice(bytes);
    }

    /// Appends `number` with `precision` decimals, exactly rounded with ties to even.
    pub(crate) fn push_fixed(&mut self, number: f64, precision: usize) -> fmt::Result {
        let Some((whole, fraction)) = round_fixed(number.abs(), precision) else {
            return write!(self, "{number:.precision$}");
        };

        if number < 0.0 {
            self.push(b"-");
        }
        self.push(itoa::Buffer::new().format(whole).as_bytes());
        if precision > 0 {
            self.push(b".");
            // Adding the unit preserves the fraction's leading zeros.
            let unit = 10_u64.pow(precision as u32);
            self.push(&itoa::Buffer::new().format(unit + fraction).as_bytes()[1..]);
        }
        Ok(())
    }

    /// Appends a float as `{}` would, with a fast path for the common case of at most three
    /// decimals.
    ///
    /// `{}` prints the shortest decimal that parses back to `number`. The fast path rounds to three
    /// decimals, and checks that the result has at most 15 digits and converts back to `number`.
    /// Only one decimal of up to 15 digits can do so, so both ways give the same text.
    pub(super) fn push_float(&mut self, number: f64) -> fmt::Result {
        let thousandths = (number * 1000.0).round();
        let is_short = thousandths != 0.0 && thousandths.abs() < 1e15;
        if !is_short || thousandths / 1000.0 != number {
            return write!(self, "{number}");
        }

        if number < 0.0 {
            self.push(b"-");
        }
        let thousandths = thousandths.abs() as u64;
        self.push(itoa::Buffer::new().format(thousandths / 1000).as_bytes());

        let decimals = thousandths % 1000;
        if decimals > 0 {
            let digit = |value: u64| b'0' + (value % 10) as u8;
            let text = [b'.', digit(decimals / 100), digit(decimals / 10), digit(decimals)];
            let zeros = [10, 100].into_iter().filter(|unit| decimals.is_multiple_of(*unit)).count();
            self.push(&text[..text.len() - zeros]);
        }
        Ok(())
    }

    #[cfg(all(test, any(feature = "log", feature = "slog", feature = "tracing")))]
    pub(crate) fn heap_capacity(&self) -> usize {
        self.long.capacity()
    }
}

/// Rounds `number` to `precision` decimals, with ties to even. Returns the whole part, and the
/// decimals as an integer: 1.25 with a precision of 3 gives `(1, 250)`. Returns `None` if `number`
/// is outside `1e-9..1e10` or `precision` exceeds `FIXED_PRECISION_MAX`.
#[inline(always)]
pub(super) fn round_fixed(number: f64, precision: usize) -> Option<(u64, u64)> {
    const FRACTION_BITS: u32 = f64::MANTISSA_DIGITS - 1;
    const UNITS: [u32; FIXED_PRECISION_MAX + 1] =
        [1, 10, 100, 1_000, 10_000, 100_000, 1_000_000, 10_000_000, 100_000_000, 1_000_000_000];

    let unit = u64::from(*UNITS.get(precision)?);
    // Within these bounds, the arithmetic below cannot overflow.
    if !(1e-9..1e10).contains(&number) {
        return None;
    }

    let bits = number.to_bits();
    let mantissa = bits & ((1 << FRACTION_BITS) - 1) | 1 << FRACTION_BITS;
    let shift = 1023 + FRACTION_BITS - (bits >> FRACTION_BITS) as u32;

    // The exact product is `scaled / 2^shift`. Adding its last kept bit sends a tie to even.
    let scaled = u128::from(mantissa) * u128::from(unit);
    let rounded = ((scaled + (1 << (shift - 1)) - 1 + (scaled >> shift & 1)) >> shift) as u64;
    Some((rounded / unit, rounded % unit))
}

/// Copies up to `PIECE_BYTES_MAX` bytes between slices of equal length. Overlapping stores are
/// faster for that than a call of `memcpy`.
#[inline(always)]
fn copy_piece(to: &mut [u8], from: &[u8]) {
    #[inline(always)]
    fn ends<const N: usize>(to: &mut [u8], from: &[u8]) -> Option<()> {
        *to.first_chunk_mut::<N>()? = *from.first_chunk()?;
        *to.last_chunk_mut::<N>()? = *from.last_chunk()?;
        Some(())
    }

    match from.len() {
        4..8 => ends::<4>(to, from),
        8..16 => ends::<8>(to, from),
        16.. => ends::<16>(to, from),
        2..4 => ends::<2>(to, from),
        0..2 => ends::<1>(to, from),
    };
}

impl fmt::Write for Text {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.push(text.as_bytes());
        Ok(())
    }
}
