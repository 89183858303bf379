//! Chooses where to cut a text that is too long for one record.
//!
//! The parts are redacted separately, so a cut between a secret and its name would let it pass. A
//! place is tried by redacting both sides, which works for every rule.

use std::ops::Range;

use crate::record::redact::detect::Mask;
use crate::record::redact::{Names, fields};

/// How far a cut can move. A private key or a token with certificates is shorter.
pub const REACH_BYTES: usize = 8 << 10;
/// A secret that begins before a cut is recognized within so many bytes after it.
const LOOKAHEAD_BYTES: usize = 256;
/// The distance between the places that are tried. It is less than that between two secrets.
const STEP_BYTES: usize = 4;
/// It bounds the time for one cut.
const TRIES_MAX: usize = 64;

/// Returns the length of the first part of `text`, which is at most `limit` and at least half of
/// that. The text may continue beyond what has been read.
pub fn first_part_bytes(names: &Names, text: &[u8], limit: usize) -> usize {
    let earliest = limit.saturating_sub(REACH_BYTES).max(limit.div_ceil(2));
    let latest = limit.min(text.len().saturating_sub(LOOKAHEAD_BYTES)).max(earliest);

    let window = earliest.saturating_sub(REACH_BYTES)..text.len().min(latest + LOOKAHEAD_BYTES);
    let places = (earliest..=latest).rev().step_by(STEP_BYTES);
    first_safe_place(names, text, window, places).unwrap_or(limit)
}

/// Returns the first offset from `earliest` on at which the end of `text` can be cut off and kept.
pub fn last_part_start(names: &Names, text: &[u8], earliest: usize) -> usize {
    let places = (earliest..text.len()).step_by(STEP_BYTES);
    first_safe_place(names, text, 0..text.len(), places).unwrap_or(text.len())
}

/// Returns the first of the `places` at which a cut uncovers nothing of `text[window]`.
fn first_safe_place(
    names: &Names,
    text: &[u8],
    window: Range<usize>,
    places: impl Iterator<Item = usize>,
) -> Option<usize> {
    let masked = |part: Range<usize>| {
        let masks = fields::masks(&names.scanner, b"", &text[part.clone()]).into_iter();
        masks.map(move |Mask { value, .. }| part.start + value.start..part.start + value.end)
    };
    let whole = Vec::from_iter(masked(window.clone()));

    let is_outside = |at: &usize| !whole.iter().any(|mask| mask.start < *at && *at < mask.end);
    let starts_character = |at: &usize| text.get(*at).is_none_or(|byte| byte & 0xc0 != 0x80);
    places.filter(starts_character).filter(is_outside).take(TRIES_MAX).find(|at| {
        let parts = Vec::from_iter(masked(window.start..*at).chain(masked(*at..window.end)));
        whole.iter().all(|mask| parts.iter().any(|it| it.start <= mask.start && mask.end <= it.end))
    })
}

#[cfg(test)]
#[cfg(not(miri))]
mod tests {
    use fastrand::Rng;

    use super::*;
    use crate::record::redact::detect::samples::{self, Sample};

    /// Returns a line with many secrets that redaction hides, and those secrets.
    fn line(names: &Names, rng: &mut Rng) -> (Vec<u8>, Vec<String>) {
        let samples = Vec::from_iter((0..30).map(|_| Sample::random(rng)));
        let line = String::from_iter(samples.iter().map(|it| format!("{}\n", it.line)));

        let masked = samples::redact(names, &line);
        let secrets = samples.into_iter().map(|it| it.secret).filter(|it| !masked.contains(it));
        (line.into_bytes(), secrets.collect())
    }

    fn assert_hidden(names: &Names, part: &[u8], secrets: &[String]) {
        let masked = samples::redact(names, &String::from_utf8_lossy(part));
        for secret in secrets {
            let (start, end) = (&secret[..8], &secret[secret.len() - 8..]);
            assert!(!masked.contains(start) && !masked.contains(end), "{secret} in {masked}");
        }
    }

    #[test]
    fn no_secret_passes_at_a_cut() {
        let (names, rng) = (samples::names("", samples::ALL), &mut Rng::with_seed(1));
        for _ in 0..300 {
            let (line, secrets) = line(&names, rng);
            let limit = rng.usize(900..1200);

            // A reader may have only one byte beyond the limit.
            let read = rng.usize(limit + 1..=line.len().min(limit + 400));
            let length = first_part_bytes(&names, &line[..read], limit);
            assert!((limit / 2..=limit).contains(&length));
            assert_hidden(&names, &line[..length], &secrets);
            assert_hidden(&names, &line[length..], &secrets);

            let start = last_part_start(&names, &line, limit);
            assert!((limit..limit + 200).contains(&start));
            assert_hidden(&names, &line[start..], &secrets);
        }
    }

    #[test]
    fn a_text_without_secrets_is_cut_at_the_limit() {
        let names = samples::names("", samples::ALL);
        assert_eq!(first_part_bytes(&names, &[b'a'; 2000], 1000), 1000);
        assert_eq!(last_part_start(&names, &[b'a'; 2000], 1000), 1000);
    }
}
