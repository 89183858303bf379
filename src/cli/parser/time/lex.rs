//! Splits the digits, spaces and words of a timestamp.

/// Returns `text` without leading spaces and tabs. That includes U+00A0 and U+202F, the no-break
/// spaces that locale-aware formatters write.
#[inline]
pub(crate) fn skip_spaces(mut text: &[u8]) -> &[u8] {
    while let [b' ' | b'\t', rest @ ..] | [0xc2, 0xa0, rest @ ..] | [0xe2, 0x80, 0xaf, rest @ ..] =
        text
    {
        text = rest;
    }
    text
}

/// Whether a word ends before `rest`, rather than continuing as a name such as `EST-fw1`.
#[inline]
pub(super) fn ends_word(rest: &[u8]) -> bool {
    match rest {
        [b'-' | b'.' | b'_' | b'@' | b'=', next, ..] | [next, ..] => !next.is_ascii_alphanumeric(),
        [] => true,
    }
}

#[inline]
pub(crate) fn split_digits(text: &[u8]) -> (&[u8], &[u8]) {
    text.split_at(text.iter().take_while(|byte| byte.is_ascii_digit()).count())
}

/// Parses at most 19 digits, which cannot overflow.
#[inline]
pub(super) fn number(digits: &[u8]) -> Option<u64> {
    digits.iter().try_fold(0_u64, |sum, digit| {
        digit.is_ascii_digit().then(|| 10 * sum + u64::from(digit - b'0'))
    })
}

/// Skips `2026-12-23 10:00:00` and a fraction, without validating them.
#[inline(always)]
pub(crate) fn after_iso_time(line: &[u8]) -> Option<&[u8]> {
    let (time, rest) = line.split_first_chunk::<19>()?;
    if !matches!([time[0], time[4], time[7], time[13], time[16]], [b'2', b'-', b'-', b':', b':']) {
        return None;
    }
    Some(if let [b'.' | b',', rest @ ..] = rest { split_digits(rest).1 } else { rest })
}
