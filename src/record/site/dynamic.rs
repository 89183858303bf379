//! Descriptors for formats that have no call site to cache their ID, as in `logdrive_logf`.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use crate::record::site::label::mix;
use crate::record::site::{Descriptor, Encoded, Kind, REGISTERED, SiteId};
use crate::sys::intern::UNIT_BYTES;

/// The number of bytes in the process-wide descriptor table that may be used for format strings
/// passed to a function such as `logdrive_logf`, instead of to a macro. Such strings can be built
/// at run time, so there may be any number of them.
const TABLE_BYTES_MAX: usize = 64 << 10;
/// The maximum encoded size of the descriptor for a format string that is passed to a function such
/// as `logdrive_logf`, instead of to a macro.
const DESCRIPTOR_BYTES_MAX: usize = 512;
const CACHE_ENTRIES: usize = 2048;

static USED_BYTES: AtomicUsize = AtomicUsize::new(0);
/// Recently registered descriptor IDs, indexed by a hash of the format string's address and the
/// line number. A hit must be compared with the descriptor, because hashes collide and the string
/// at an address can change.
static CACHE: [AtomicU64; CACHE_ENTRIES] = [const { AtomicU64::new(0) }; _];

impl Descriptor<'_> {
    /// Like [`Descriptor::register`], for callers that have nowhere to keep the ID and so register
    /// on every log call. A process-wide cache makes repeated calls cheap. The descriptor must have
    /// only unnamed format arguments, and no attributes.
    #[inline]
    pub(crate) fn register_dynamic(&self, kinds: &[Kind]) -> Option<SiteId> {
        let key = mix(self.location.line.into(), self.format.as_ptr().addr() as u64);
        let entry = &CACHE[key as usize % CACHE_ENTRIES];
        // Relaxed: `SiteId::encoded` acquires the descriptor, or finds none.
        let cached = SiteId::from_bits(entry.load(Ordering::Relaxed));
        cached.filter(|id| self.is_registered_as(*id, kinds)).or_else(|| {
            // Relaxed: as above.
            self.intern(kinds).inspect(|id| entry.store(id.to_bits(), Ordering::Relaxed))
        })
    }

    #[inline]
    fn is_registered_as(&self, id: SiteId, kinds: &[Kind]) -> bool {
        let Some(encoded) = id.encoded().and_then(Encoded::parse) else { return false };
        let (values, _) = encoded.rest.as_chunks();
        (encoded.dialect, encoded.flags) == (self.dialect as u8, self.flags)
            && encoded.values == kinds.len()
            && values.iter().zip(kinds).all(|(value, kind)| *value == [*kind as u8, 0, 0])
            && encoded.format == self.format
            && encoded.location == self.location
    }

    #[cold]
    fn intern(&self, kinds: &[Kind]) -> Option<SiteId> {
        let intern = |bytes: &[u8]| {
            REGISTERED.find(bytes).or_else(|| {
                let size = bytes.len().next_multiple_of(UNIT_BYTES);
                let add = |used: usize| Some(used + size).filter(|sum| *sum <= TABLE_BYTES_MAX);
                // Relaxed: a counter that publishes nothing.
                USED_BYTES.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add).ok()?;
                REGISTERED.intern(bytes)
            })
        };
        self.register_with(kinds, b"", &mut [0; DESCRIPTOR_BYTES_MAX], &intern)
    }
}

#[cfg(test)]
#[cfg(not(miri))]
mod tests {
    use super::*;
    use crate::record::site::{Dialect, Location};

    #[test]
    fn the_cache_notices_every_change_at_one_address() {
        let mut format = *b"cached %d";
        let (here, there) = (Location::NONE, Location { file: b"a.c", ..Location::NONE });
        for (last, dialect, kinds, location) in [
            (b'd', Dialect::Printf, &[Kind::Signed][..], here),
            (b'x', Dialect::Printf, &[Kind::Signed], here),
            (b'x', Dialect::Holes, &[Kind::Signed], here),
            (b'x', Dialect::Holes, &[Kind::Unsigned], here),
            (b'x', Dialect::Holes, &[Kind::Unsigned, Kind::Text], here),
            (b'x', Dialect::Holes, &[Kind::Unsigned], here),
            (b'x', Dialect::Holes, &[Kind::Unsigned], there),
        ] {
            format[8] = last;
            let (arguments, names) = (kinds.len(), &["", ""][..kinds.len()]);
            let site =
                Descriptor { dialect, format: &format, arguments, names, location, flags: 0 };
            let id = site.register_dynamic(kinds).unwrap();
            assert_eq!(Some(id), site.register(kinds));
            assert!(site.is_registered_as(id, kinds));
        }
    }
}
