//! The time of a line, as the constant text of one second around the digits of the fraction.

use crate::primitives::time_format::{NANOS_PER_SECOND, TimeFormat};

/// A block of fixed size, and the length of the text at its start.
type Block<const N: usize> = ([u8; N], usize);

#[derive(Debug)]
pub(super) struct LineTime {
    format: TimeFormat,
    /// The second for which `parts` holds.
    second: u64,
    /// It is `None` if the text is long, or has several fractions or one of varying length.
    parts: Option<Parts>,
}

#[derive(Debug)]
pub(super) struct Parts {
    pub(super) before: Block<32>,
    /// The number of the fraction's digits, up to 9.
    pub(super) digits: usize,
    pub(super) after: Block<16>,
}

impl LineTime {
    pub(super) fn new(format: TimeFormat) -> Self {
        Self { format, second: u64::MAX, parts: None }
    }

    /// Returns the text of the Unix time `second`, if a plan's shortcut can write it.
    #[inline(always)]
    pub(super) fn parts(&mut self, second: u64) -> Option<&Parts> {
        if second != self.second {
            self.second = second;
            self.parts = self.split(second);
        }
        self.parts.as_ref()
    }

    /// Returns the text of the Unix time `nanos`.
    pub(super) fn text(&mut self, nanos: u64) -> &[u8] {
        self.format
            .text((nanos / NANOS_PER_SECOND).cast_signed(), (nanos % NANOS_PER_SECOND) as u32)
    }

    #[cold]
    fn split(&mut self, second: u64) -> Option<Parts> {
        let (text, fraction) = self.format.around_fraction(second.cast_signed())?;
        Some(Parts {
            before: block(&text[..fraction.start])?,
            digits: fraction.len(),
            after: block(&text[fraction.end..])?,
        })
    }
}

fn block<const N: usize>(text: &[u8]) -> Option<Block<N>> {
    let mut bytes = [0; N];
    bytes.get_mut(..text.len())?.copy_from_slice(text);
    Some((bytes, text.len()))
}
