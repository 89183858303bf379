//! What reports may show for a template.
//!
//! A template that is built at run time can hold any data, and `redact` does not reach the reports.
//! So they show one only if it is known to be a constant. For any other, a binding can register a
//! *caption*, such as the class and line of the call.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::record::site::TABLE_BYTES_MAX;
use crate::record::tag::SiteTag;
use crate::sys::memory::intern::UNIT_BYTES;

const ENTRIES: usize = 16_384;
const PROBES_MAX: usize = 32;
const TAG_BITS: u64 = u16::MAX as u64;

/// A bit for each descriptor index, which is set if the format is a constant.
static CONSTANT: [AtomicU64; TABLE_BYTES_MAX / UNIT_BYTES / 64] = [const { AtomicU64::new(0) }; _];
/// The high bits of a site's hash, above the tag that has its caption. A free entry is 0.
static CAPTIONS: [AtomicU64; ENTRIES] = [const { AtomicU64::new(0) }; _];

/// Notes that the format of the descriptor at `index` is a constant.
pub(crate) fn mark_constant(index: u16) {
    // A generic call site can register at every call, and must not contend for the word.
    if !is_constant(index) {
        // Relaxed: a reader that misses the bit only leaves the format out.
        CONSTANT[usize::from(index / 64)].fetch_or(1 << (index % 64), Ordering::Relaxed);
    }
}

pub(super) fn is_constant(index: u16) -> bool {
    let Some(word) = CONSTANT.get(usize::from(index / 64)) else { return false };
    // Relaxed: see `mark_constant`.
    word.load(Ordering::Relaxed) >> (index % 64) & 1 != 0
}

/// Gives a site the caption in `tag`, unless it has one or there is no room.
pub(crate) fn insert(site_hash: u64, tag: SiteTag) {
    let key = site_hash & !TAG_BITS;
    let word = key | u64::from(tag.0);
    for entry in probes(key) {
        // Relaxed: an entry is self-contained, and the table of tags publishes its own content.
        let outcome = entry.compare_exchange(0, word, Ordering::Relaxed, Ordering::Relaxed);
        match outcome {
            Ok(_) => return,
            Err(other) if other & !TAG_BITS == key => return,
            Err(_) => {}
        }
    }
}

pub(super) fn get(site_hash: u64) -> Option<&'static [u8]> {
    let key = site_hash & !TAG_BITS;
    // Relaxed: see `insert`.
    let words = probes(key).map(|entry| entry.load(Ordering::Relaxed));
    let word = words.take_while(|word| *word != 0).find(|word| word & !TAG_BITS == key)?;
    Some(SiteTag(word as u16).label()?.template)
}

fn probes(key: u64) -> impl Iterator<Item = &'static AtomicU64> {
    (0..PROBES_MAX).map(move |at| &CAPTIONS[((key >> 40) as usize + at) % ENTRIES])
}
