//! Tells the NULs that a power failure leaves, a *hole*, from those that a program has logged.

use std::iter;
use std::ops::Range;

use memchr::memmem;

use crate::parser::Format;
use crate::parser::encoding::{Charset, PREFIX_BYTES};
use crate::sidecar::files::parse::Block;

/// The shortest run of NULs that counts as a hole. Shorter ones occur in UTF-16, and as string
/// terminators.
pub(super) const HOLE: &[u8] = &[0; 4];
/// The block size of common file systems. Within a line, so many NULs are always a hole.
const BLOCK_BYTES: usize = 4096;
/// Fewer NULs than this are a hole within a line only if they begin with a block.
const INNER_BYTES_MIN: usize = 64;

/// Returns the runs of NULs in `bytes` that are at least as long as [`HOLE`].
fn runs(bytes: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let mut end = 0;
    iter::from_fn(move || {
        let start = end + memmem::find(&bytes[end..], HOLE)?;
        end = start + bytes[start..].iter().take_while(|byte| **byte == 0).count();
        Some(start..end)
    })
}

/// Returns whether the file that starts with `prefix` has NULs regularly, as in padded fields.
pub(crate) fn is_padded(prefix: &[u8]) -> bool {
    runs(&prefix[..prefix.len().min(PREFIX_BYTES)]).nth(1).is_some()
}

/// Returns the index of the first hole in a file's `block`, other than one at its start.
pub(super) fn find(block: Block<'_>, format: &Format) -> Option<usize> {
    if block.offset >= block.holes_until {
        return None;
    }

    // In UTF-16LE, the first NUL may belong to the last character.
    let start_of = |run: &Range<usize>| {
        let charset = Charset::detect(block.prefix, block.bytes, format.encoding);
        run.start.next_multiple_of(charset.unit_bytes())
    };
    let is_hole = |run: &Range<usize>| {
        if block.bytes[..run.start].ends_with(b"\n") || run.len() >= BLOCK_BYTES {
            return true;
        }

        let may_be_padding = matches!(block.bytes.get(run.end), None | Some(b'\n' | b'\r'));
        if may_be_padding || is_padded(block.prefix) {
            return false;
        }
        let offset = block.offset + start_of(run) as u64;
        run.len() >= INNER_BYTES_MIN || offset.is_multiple_of(BLOCK_BYTES as u64)
    };

    let is_old = |run: &Range<usize>| block.offset + (run.start as u64) < block.holes_until;
    let hole = runs(block.bytes).take_while(is_old).filter(|run| run.start > 0).find(is_hole)?;
    Some(start_of(&hole))
}
