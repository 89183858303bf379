//! Formats the times of consecutive log lines, which mostly differ only in the fraction of a
//! second.

use std::ops::Range;

use crate::primitives::zone::Zone;

pub(crate) const NANOS_PER_SECOND: u64 = 1_000_000_000;
/// Two fractions that differ in every digit. The first one's digits also give their own positions.
const PROBES: [u32; 2] = [123_456_789, 987_612_345];

/// A `strftime` format and a zone, with the text of the latest second.
#[derive(Clone, Debug)]
pub(crate) struct TimeFormat {
    format: String,
    zone: Zone,
    /// The Unix time for which `text` and `fractions` hold.
    second: Option<i64>,
    text: Vec<u8>,
    /// Where `text` has the leading digits of the fraction. It is `None` if the length of the text
    /// depends on the fraction, as with `%.f`.
    fractions: Option<Vec<Range<usize>>>,
}

impl TimeFormat {
    /// `format` must be valid.
    pub(crate) fn new(format: &str, zone: &Zone) -> Self {
        let format = format.to_owned();
        let zone = zone.clone();
        Self { format, zone, second: None, text: Vec::new(), fractions: None }
    }

    /// Returns the text of the Unix time `second` plus `nanos`, which must be less than a second.
    #[inline]
    pub(crate) fn text(&mut self, second: i64, nanos: u32) -> &[u8] {
        if self.second != Some(second) {
            self.begin(second);
        }
        let Some(fractions) = &self.fractions else {
            self.text = self.render(second, nanos);
            return &self.text;
        };

        for fraction in fractions {
            let mut value = match fraction.len() {
                // Division by a constant is much faster.
                3 => nanos / 1_000_000,
                6 => nanos / 1000,
                9 => nanos,
                digits => nanos / 10_u32.pow(9 - digits as u32),
            };
            for digit in self.text[fraction.clone()].iter_mut().rev() {
                *digit = b'0' + (value % 10) as u8;
                value /= 10;
            }
        }
        &self.text
    }

    /// Returns the text of the Unix time `second`, and where it has the leading digits of the
    /// fraction. Returns `None` if it has them in several places, or a varying number of them.
    pub(crate) fn around_fraction(&mut self, second: i64) -> Option<(&[u8], Range<usize>)> {
        self.text(second, 0);
        match self.fractions.as_deref()? {
            [] => Some((&self.text, self.text.len()..self.text.len())),
            [fraction] => Some((&self.text, fraction.clone())),
            _ => None,
        }
    }

    #[cold]
    fn begin(&mut self, second: i64) {
        self.second = Some(second);
        self.text = self.render(second, 0);

        let [first, other] = PROBES.map(|nanos| self.render(second, nanos));
        self.fractions = None;
        if first.len() != self.text.len() || other.len() != self.text.len() {
            return;
        }

        let mut fractions = Vec::<Range<usize>>::new();
        for at in (0..first.len()).filter(|at| first[*at] != other[*at]) {
            match fractions.last_mut() {
                _ if first[at] == b'1' => fractions.push(at..at + 1),
                Some(last) if last.end == at && last.len() < 9 => last.end += 1,
                Some(_) | None => return,
            }
        }
        self.fractions = Some(fractions);
    }

    #[cold]
    fn render(&self, second: i64, nanos: u32) -> Vec<u8> {
        let mut text = String::new();
        let time = i128::from(second) * i128::from(NANOS_PER_SECOND) + i128::from(nanos);
        let _format_is_valid = self.zone.write(&mut text, &self.format, time);
        text.into_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reused_text_equals_a_new_one() {
        let rng = &mut fastrand::Rng::with_seed(1);
        for format in ["%FT%T%.3fZ", "%T", "%s%6f%2f", "%S%.f|", "%f", "%N %-d", "1%1f1", "%.9f%:z"]
        {
            let mut reused = TimeFormat::new(format, &Zone::default());
            for _ in 0..50 {
                let second = 1_797_609_599 + rng.i64(0..2);
                let nanos = rng.u32(..1000) * 10_u32.pow(rng.u32(..7));
                let expected = reused.render(second, nanos);
                assert_eq!(reused.text(second, nanos), expected, "{format} {nanos}");
            }
        }
    }
}
