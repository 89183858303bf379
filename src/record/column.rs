//! The width and alignment of a value in a line with a layout.

use std::iter::repeat_n;

use crate::record::line;

/// The width and alignment of a value, in characters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Column {
    pub(crate) alignment: Alignment,
    pub(crate) width_min: u16,
    pub(crate) width_max: Option<u16>,
    /// Whether the value is a path, of which only the file name is shown.
    pub(crate) is_file_name: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Alignment {
    #[default]
    Left,
    Centre,
    Right,
}

impl Column {
    /// Returns whether values are shown as they are.
    pub(crate) fn is_plain(&self) -> bool {
        *self == Self::default()
    }

    /// Appends `value`, escaped, cut and padded.
    pub(crate) fn append(&self, out: &mut String, value: &[u8]) {
        let start = out.len();
        line::append_plain(out, self.shown(value));
        self.fit(out, start);
    }

    /// Returns the part of `value` that is shown, unless it is cut.
    #[inline]
    pub(super) fn shown<'a>(&self, value: &'a [u8]) -> &'a [u8] {
        if self.is_file_name {
            value.rsplit(|byte| *byte == b'/').next().unwrap_or_default()
        } else {
            value
        }
    }

    /// Returns the number of characters beyond which a value is cut.
    #[inline]
    pub(super) fn characters_max(&self) -> usize {
        self.width_max.map_or(usize::MAX, usize::from)
    }

    /// Returns the numbers of spaces before and after a value of `characters`.
    #[inline]
    pub(super) fn padding(&self, characters: usize) -> (usize, usize) {
        let padding = usize::from(self.width_min).saturating_sub(characters);
        let before = match self.alignment {
            Alignment::Left => 0,
            Alignment::Centre => padding / 2,
            Alignment::Right => padding,
        };
        (before, padding - before)
    }

    /// Cuts and pads the value that begins at `start` and extends to the end of `out`.
    pub(crate) fn fit(&self, out: &mut String, start: usize) {
        let excess = self.width_max.and_then(|max| out[start..].char_indices().nth(max.into()));
        if let Some((end, _)) = excess {
            out.truncate(start + end);
            // A line break must keep the tab that follows it.
            out.truncate(out.trim_end_matches('\n').len().max(start));
        }

        if self.width_min == 0 {
            return;
        }
        let (before, after) = self.padding(out[start..].chars().count());
        if before > 0 {
            out.insert_str(start, &" ".repeat(before));
        }
        out.extend(repeat_n(' ', after));
    }
}
