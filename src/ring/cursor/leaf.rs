//! The *leaf*: writes a short statement through the thread's cursor, and calls nothing.
//!
//! The time of a log call follows the number of cache lines that its code fills. So the leaf serves
//! only the usual case, which needs no saved register and no loop, and declines any other.
//!
//! Invariants:
//!
//! * It writes the same frame as [`super::write`] does with `site::encode_record`.
//! * A read may pass the end of a string, but never the end of its page. The *surplus* that such a
//!   read copies is zeroed before the record is published.

use std::ptr;
use std::sync::atomic::{Ordering, compiler_fence};

use crate::record::site::{self, SiteId, Values};
use crate::record::{self, Severity};
use crate::ring::cursor::{AHEAD_BYTES, Busy, Cursor, LEAF_BYTES, Permit, TABLE};
use crate::ring::layout;
use crate::ring::position::SingleWriterAtomic;
use crate::sys::faults::{self, Canary};
use crate::sys::memory::prefetch;
use crate::sys::signal::stack_canary::StackCanary;
use crate::sys::time::tsc;

/// The offset of `Permit::heads` in a frame.
const HEADS_AT: usize = 4;
const SEVERITY_AT: usize = layout::FRAME_HEAD_BYTES;
/// The offset of the sizes of the key and the attributes, which a statement of the leaf lacks.
const PARTS_AT: usize = SEVERITY_AT + 4;
const TICKS_AT: usize = SEVERITY_AT + 8;
const SITE_AT: usize = layout::FRAME_HEAD_BYTES + record::HEAD_BYTES;
const WORDS_AT: usize = SITE_AT + 4;
/// The size of the block in which a short string is copied.
const BLOCK_BYTES: usize = 32;
/// Whether a short string is copied as a whole block. Miri and loom do not model such a read.
const COPIES_BLOCKS: bool = cfg!(all(target_arch = "x86_64", not(any(miri, loom))));

/// The part of a [`Statement`] that does not depend on its values.
#[repr(C)]
pub(crate) struct Head {
    /// In the call site's stack frame, it spares the leaf one of its own. As the first field, it
    /// needs no register for its address.
    canary: StackCanary,
    pub(crate) id: SiteId,
    pub(crate) severity: Severity,
    /// The bit of `severity` in `Grant::severities`. At most call sites it is a constant.
    severity_bit: u8,
}

impl Head {
    /// Call this before the general path. An abandoned call may have left its canary at the same
    /// address, and would seem to be still running.
    pub(crate) fn erase_canary(&self) {
        self.canary.erase();
    }
}

/// The values of a [`Statement`], in a form that the general path takes.
#[derive(Clone, Copy)]
pub(crate) struct SplitValues<'a> {
    pub(crate) id: SiteId,
    pub(crate) words: &'a [u64],
    pub(crate) texts: &'a [&'a [u8]],
}

impl Values for SplitValues<'_> {
    #[inline(always)]
    fn words(&self) -> impl ExactSizeIterator<Item = u64> {
        self.words.iter().copied()
    }

    #[inline(always)]
    fn bytes(&self, at: usize) -> Option<&[u8]> {
        let index = self.id.variable().position(|it| it == at)?;
        self.texts.get(index).copied()
    }
}

/// A call of a registered call site with `N` values, of which at most `S` have a variable length.
///
/// It is one structure, so that one register keeps all of it for the general path.
#[repr(C)]
pub(crate) struct Statement<'a, const N: usize, const S: usize> {
    pub(crate) head: Head,
    /// The bits of each fixed-size value, and the length of each other one.
    pub(crate) words: [u64; N],
    /// The variable-length values in their order. Any further elements are empty.
    pub(crate) texts: [&'a [u8]; S],
}

impl<'a, const N: usize, const S: usize> Statement<'a, N, S> {
    const TEXTS_AT: usize = WORDS_AT + N * size_of::<u64>();

    #[inline(always)]
    pub(crate) fn new(
        id: SiteId,
        severity: Severity,
        words: [u64; N],
        texts: [&'a [u8]; S],
    ) -> Self {
        let severity_bit = 1 << severity as u8;
        let head = Head { canary: StackCanary::new(), id, severity, severity_bit };
        Self { head, words, texts }
    }

    /// Returns the size of the frame without its padding, unless it is too large for the leaf.
    #[inline(always)]
    fn frame_bytes(&self) -> Option<usize> {
        // A `u64` holds the sum also where a `usize` would overflow.
        let mut bytes = Self::TEXTS_AT as u64;
        for text in &self.texts {
            bytes += text.len() as u64;
        }
        (bytes <= (LEAF_BYTES - BLOCK_BYTES) as u64).then_some(bytes as usize)
    }

    /// Writes the frame up to the variable-length values. `bytes` is the result of `frame_bytes`.
    ///
    /// # Safety
    /// `frame_bytes` accepts this statement, and `frame` has room for `LEAF_BYTES`.
    #[inline(always)]
    unsafe fn write_fixed_part(&self, frame: *mut u8, bytes: usize, heads: u64, ticks: u64) {
        let payload_bytes = (bytes - layout::FRAME_HEAD_BYTES) as u32;
        // SAFETY: each store ends at or before `TEXTS_AT`, which `frame_bytes` has bounded.
        unsafe {
            put(frame, 0, payload_bytes.to_le_bytes());
            put(frame, TICKS_AT, ticks.to_le_bytes());
            put(frame, HEADS_AT, heads.to_le_bytes());
            put(frame, SEVERITY_AT, [self.head.severity as u8]);
            put(frame, PARTS_AT, [0; 4]);
            put(frame, SITE_AT, site::call_head(self.head.id, N).to_le_bytes());
        }

        #[expect(clippy::needless_range_loop, reason = "this loop is tuned by instructions")]
        for at in 0..N {
            // SAFETY: the pointer is a reference. The read is volatile so that it is not merged
            // with the next one: a wider load would wait for the caller's stores to retire.
            let word = unsafe { ptr::read_volatile(&self.words[at]) };
            // SAFETY: the last word ends at `TEXTS_AT`.
            unsafe { put(frame, WORDS_AT + at * size_of::<u64>(), word.to_le_bytes()) };
        }
    }

    /// Writes the variable-length values, and leaves no surplus behind them.
    ///
    /// # Safety
    /// As for `write_fixed_part`.
    #[inline(always)]
    unsafe fn write_texts(&self, frame: *mut u8) {
        let mut end = frame.wrapping_add(Self::TEXTS_AT);
        #[expect(clippy::needless_range_loop, reason = "this loop is tuned by instructions")]
        for at in 0..S {
            let text = self.texts[at];
            // SAFETY: `frame_bytes` has left room for a block after the last text.
            unsafe { copy_text(end, text) };
            end = end.wrapping_add(text.len());
        }

        if COPIES_BLOCKS && S > 0 {
            // SAFETY: as above. No block starts after `end`, so this covers all surplus.
            unsafe { put(end, 0, [0; BLOCK_BYTES]) };
        }
    }
}

/// A permit that cannot change, because its cursor is busy.
struct Held<'a> {
    permit: &'a Permit,
    busy: Busy<'a>,
}

impl<'a> Held<'a> {
    /// Holds the thread's permit for calls of the logger `key` with this severity, if it has one.
    #[inline(always)]
    fn find(key: u64, severity_bit: u8, canary: &'a StackCanary) -> Option<Self> {
        let table = TABLE.try_with(ptr::from_ref).ok()?;
        // SAFETY: the table has no destructor, so it outlives `canary`, a local of its thread.
        let pair = unsafe { &*table }.pair(key);
        let mut entry = &pair[0];
        if !serves(&entry.get(), key, severity_bit) {
            std::hint::cold_path();
            entry = &pair[1];
            if !serves(&entry.get(), key, severity_bit) {
                return None;
            }
        }

        let Some(cursor) = entry.get().cursor() else {
            std::hint::cold_path();
            return None;
        };
        if cursor.is_busy() {
            std::hint::cold_path();
            return None;
        }

        let busy = cursor.enter(canary);
        // SAFETY: only this thread changes the entry, and not while one of its cursors is busy.
        let permit = unsafe { &*entry.as_ptr() };
        // Until the cursor was marked, a signal handler could replace the entry.
        if !serves(permit, key, severity_bit) {
            std::hint::cold_path();
            return None;
        }
        Some(Self { permit, busy })
    }

    /// Returns whether the permit is valid, and is one to the busy cursor.
    #[inline(always)]
    fn is_valid(&self) -> bool {
        // SAFETY: a permit that serves a severity has the epoch's word, which is never unmapped.
        // Relaxed: see `Permit::is_valid`.
        let epoch = unsafe { &*self.permit.epoch }.load(Ordering::Relaxed);
        self.permit.stamp == self.busy.0.serial.get().wrapping_add(epoch)
    }
}

#[inline(always)]
fn serves(permit: &Permit, key: u64, severity_bit: u8) -> bool {
    permit.key == key && permit.grant.severities & severity_bit != 0
}

/// The result of [`write()`].
pub(crate) enum Outcome<'a> {
    Logged,
    /// Nothing was written, and the general path must decide.
    Declined,
    Unconfirmed(Unconfirmed<'a>),
}

/// A record that was published while the epoch changed. Its cursor is still busy.
pub(crate) struct Unconfirmed<'a>(Busy<'a>);

impl Unconfirmed<'_> {
    /// Returns whether the record is logged. If not, the general path must decide.
    pub(crate) fn confirm(self) -> bool {
        let Self(busy) = self;
        // SAFETY: only `write` creates this value, after it has written through the busy cursor.
        unsafe { busy.0.confirm() }
    }
}

/// Writes and publishes one `statement` of the logger `key`, if its severity needs no routing.
#[inline(always)]
pub(crate) fn write<'a, const N: usize, const S: usize>(
    key: u64,
    statement: &'a Statement<'_, N, S>,
) -> Outcome<'a> {
    // The processor fetches the following code during this slow instruction. Unless the result is
    // opaque, its two halves keep a register each.
    let ticks = opaque(tsc::ticks());
    let Some(held) = Held::find(key, statement.head.severity_bit, &statement.head.canary) else {
        return declined();
    };
    let cursor = held.busy.0;
    if !held.is_valid() || statement.head.id.index() >= held.permit.leaf_sites {
        return declined();
    }

    let frame = cursor.next.get();
    if frame.addr() + LEAF_BYTES > cursor.end.get().addr() {
        return declined();
    }
    let Some(bytes) = statement.frame_bytes() else { return declined() };

    let next = frame.wrapping_add(layout::aligned(bytes));
    if faults::is_broken(Canary::ReleaseStore) {
        // SAFETY: the permit is valid, and its cursor is busy.
        unsafe { publish(cursor, next) };
    }
    // SAFETY: `LEAF_BYTES` from `frame` on are unpublished, in a chunk that the valid permit keeps
    // mapped and that only this cursor writes.
    unsafe {
        statement.write_fixed_part(frame, bytes, held.permit.heads, ticks);
        statement.write_texts(frame);
    }

    #[cfg(test)]
    interruption::run();

    cursor.next.set(next);
    // SAFETY: the permit was valid, and its cursor has been busy since.
    unsafe { publish(cursor, next) };
    prefetch::for_write(next.wrapping_add(AHEAD_BYTES));

    // SeqCst: the epoch is read again after the record is published.
    compiler_fence(Ordering::SeqCst);
    if held.is_valid() {
        return Outcome::Logged;
    }

    std::hint::cold_path();
    Outcome::Unconfirmed(Unconfirmed(held.busy))
}

#[inline(always)]
fn declined() -> Outcome<'static> {
    std::hint::cold_path();
    Outcome::Declined
}

/// # Safety
/// The caller has marked `cursor` busy, and has found a permit to it valid since.
#[inline(always)]
unsafe fn publish(cursor: &Cursor, end: *mut u8) {
    // SAFETY: the word is in the arena that the cursor's writer keeps mapped.
    let tail = unsafe { &*cursor.tail.get() };
    tail.store_release(cursor.origin.get().wrapping_add(end.addr() as u64));
}

/// # Safety
/// `to` has room for `at + BYTES`.
#[inline(always)]
unsafe fn put<const BYTES: usize>(to: *mut u8, at: usize, bytes: [u8; BYTES]) {
    // SAFETY: promised by the caller. An array of bytes needs no alignment.
    unsafe { to.add(at).cast::<[u8; BYTES]>().write(bytes) };
}

/// Copies `text`, and possibly surplus up to the size of a block.
///
/// # Safety
/// `to` has room for `text` and for a block, and does not overlap `text`.
#[inline(always)]
unsafe fn copy_text(to: *mut u8, text: &[u8]) {
    #[cfg(all(target_arch = "x86_64", not(any(miri, loom))))]
    if starts_readable_block(text) {
        // SAFETY: the block is in the page of the text's first byte, so it is readable. Rust code
        // may not read past an object, but assembly may, and no code uses the surplus.
        unsafe {
            std::arch::asm!(
                "movups {low}, [{from}]",
                "movups {high}, [{from} + 16]",
                "movups [{to}], {low}",
                "movups [{to} + 16], {high}",
                from = in(reg) text.as_ptr(),
                to = in(reg) to,
                low = out(xmm_reg) _,
                high = out(xmm_reg) _,
                options(nostack, preserves_flags),
            );
        }
        return;
    }
    // SAFETY: promised by the caller.
    unsafe { copy_exactly(to, text) };
}

/// Returns whether the block at the start of `text` holds all of it, and lies in one mapped page.
#[cfg(all(target_arch = "x86_64", not(any(miri, loom))))]
#[inline(always)]
fn starts_readable_block(text: &[u8]) -> bool {
    /// The smallest page of x86-64.
    const PAGE_BYTES: usize = 4096;

    // An empty text may have an address that is not mapped.
    if text.is_empty() || text.len() > BLOCK_BYTES {
        std::hint::cold_path();
        return false;
    }

    let block_end = text.as_ptr().addr().wrapping_add(BLOCK_BYTES);
    if block_end % PAGE_BYTES < BLOCK_BYTES {
        std::hint::cold_path();
        return false;
    }
    true
}

/// Copies `text` in pieces that may overlap each other. A call of `memcpy` would make every call of
/// the leaf save registers.
///
/// # Safety
/// `to` has room for `text`, and does not overlap it.
#[inline(always)]
unsafe fn copy_exactly(to: *mut u8, text: &[u8]) {
    let length = text.len();
    // SAFETY: in each branch, no offset exceeds the length less the size of the piece.
    unsafe {
        if length >= 16 {
            let mut at = length;
            while at > 16 {
                // A plain loop would be unrolled or become `memcpy`, and need more registers.
                at = opaque(at as u64 - 16) as usize;
                copy_piece::<16>(to, text, at);
            }
            copy_piece::<16>(to, text, 0);
        } else if length >= 8 {
            copy_piece::<8>(to, text, 0);
            copy_piece::<8>(to, text, length - 8);
        } else if length >= 4 {
            copy_piece::<4>(to, text, 0);
            copy_piece::<4>(to, text, length - 4);
        } else if length >= 2 {
            copy_piece::<2>(to, text, 0);
            copy_piece::<2>(to, text, length - 2);
        } else if length == 1 {
            copy_piece::<1>(to, text, 0);
        }
    }
}

/// Returns `value`, but hides from the compiler where it comes from.
#[inline(always)]
fn opaque(value: u64) -> u64 {
    #[cfg(all(any(target_arch = "x86_64", target_arch = "aarch64"), not(miri)))]
    {
        let mut hidden = value;
        // SAFETY: the assembly is only a comment.
        unsafe {
            std::arch::asm!(
                "/* {} */",
                inout(reg) hidden,
                options(nomem, nostack, preserves_flags),
            );
        }
        hidden
    }
    #[cfg(not(all(any(target_arch = "x86_64", target_arch = "aarch64"), not(miri))))]
    value
}

/// # Safety
/// As for [`copy_exactly`], and `text` has at least `at + BYTES`.
#[inline(always)]
unsafe fn copy_piece<const BYTES: usize>(to: *mut u8, text: &[u8], at: usize) {
    // SAFETY: promised by the caller.
    unsafe { ptr::copy_nonoverlapping(text.as_ptr().add(at), to.add(at), BYTES) };
}

/// Lets a test act in the middle of a call, as a signal handler or another thread can.
#[cfg(test)]
pub(crate) mod interruption {
    use std::cell::Cell;

    thread_local! {
        /// Runs once, just before the thread's leaf next publishes a record.
        pub(crate) static NEXT: Cell<Option<Box<dyn FnOnce()>>> = const { Cell::new(None) };
    }

    pub(super) fn run() {
        if let Ok(Some(action)) = NEXT.try_with(Cell::take) {
            action();
        }
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;
    use crate::primitives::ids::StreamId;
    use crate::record::site::{Descriptor, Dialect, Kind, Location, Raw};

    const STREAM: StreamId = StreamId(0x0102);
    const TICKS: u64 = 0x1122_3344_5566_7788;
    /// What the ring holds before the leaf writes.
    const UNWRITTEN: u8 = 0xee;
    /// The byte that surrounds each text.
    const SURPLUS: u8 = 0xdd;

    fn register(values: &[Raw<'_>]) -> SiteId {
        let kind_of = |raw: &Raw<'_>| match raw {
            Raw::Word(_) => Kind::Unsigned,
            Raw::Bytes(_) => Kind::Text,
        };
        let descriptor = Descriptor {
            dialect: Dialect::Rust,
            format: b"leaf",
            arguments: 0,
            names: &["a", "b", "c", "d"][..values.len()],
            location: Location::NONE,
            flags: 0,
        };
        descriptor.register(&Vec::from_iter(values.iter().map(kind_of))).unwrap()
    }

    fn general_frame(id: SiteId, values: impl Values) -> Vec<u8> {
        let mut out = [0; 4 * LEAF_BYTES];
        let bytes = site::encode_record(&mut out, Severity::Warn, STREAM, TICKS, id, values);
        let bytes = bytes.unwrap();
        let head = layout::frame_head(layout::kind::WHOLE, bytes);
        [&head.to_le_bytes(), &out[..bytes]].concat()
    }

    /// Checks that the leaf writes the general encoder's frame and no surplus, or that the frame is
    /// too large for it.
    fn check<const N: usize, const S: usize>(values: [Raw<'_>; N]) {
        let values = &values[..];
        let id = register(values);
        let words = Vec::from_iter(values.words()).try_into().unwrap();
        let mut texts: [&[u8]; S] = [&[]; S];
        for (text, at) in texts.iter_mut().zip(id.variable()) {
            *text = values.bytes(at).unwrap();
        }
        let statement = Statement::<N, S>::new(id, Severity::Warn, words, texts);
        let expected = general_frame(id, values);
        assert_eq!(general_frame(id, SplitValues { id, words: &words, texts: &texts }), expected);
        let Some(bytes) = statement.frame_bytes() else {
            return assert!(expected.len() > LEAF_BYTES - BLOCK_BYTES);
        };
        let heads = u64::from(layout::kind::WHOLE) | u64::from(site::record_head(STREAM)) << 32;
        let mut ring = [UNWRITTEN; 2 * LEAF_BYTES];
        // SAFETY: `frame_bytes` has accepted the statement, and `ring` has the room.
        unsafe {
            statement.write_fixed_part(ring.as_mut_ptr(), bytes, heads, TICKS);
            statement.write_texts(ring.as_mut_ptr());
        }
        assert_eq!(ring[..bytes], expected);
        assert!(!ring[bytes..].contains(&SURPLUS), "{values:?}");
        assert_eq!(ring[LEAF_BYTES..], [UNWRITTEN; LEAF_BYTES]);
    }

    /// Returns `length` letters that are followed by a block of [`SURPLUS`].
    fn padded(length: usize) -> Vec<u8> {
        let letters = (b'a'..=b'z').cycle().skip(length).take(length);
        letters.chain([SURPLUS; BLOCK_BYTES]).collect()
    }

    fn text_of(padded: &[u8]) -> Raw<'_> {
        Raw::Bytes(&padded[..padded.len() - BLOCK_BYTES])
    }

    #[test]
    fn a_text_of_any_length_gives_the_general_frame_and_no_surplus() {
        let step = if cfg!(miri) { 37 } else { 1 };
        for length in (0..=LEAF_BYTES).step_by(step) {
            let text = padded(length);
            check::<1, 1>([text_of(&text)]);
            check::<3, 1>([Raw::Word(u64::MAX), text_of(&text), Raw::Word(7)]);
        }
    }

    #[test]
    fn any_mix_of_values_gives_the_general_frame_and_no_surplus() {
        check::<0, 0>([]);
        let texts = [0, 1, 2, 3, 7, 8, 16, 31, 32, 33, 150].map(padded);
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..if cfg!(miri) { 10 } else { 3000 } {
            let values = [(); 4].map(|()| match rng.bool() {
                true => Raw::Word(rng.u64(..)),
                false => text_of(rng.choice(&texts).unwrap()),
            });
            match values.iter().filter(|it| matches!(it, Raw::Bytes(_))).count() {
                0 => check::<4, 0>(values),
                1 => check::<4, 1>(values),
                2 => check::<4, 2>(values),
                _ => check::<4, 4>(values),
            }
        }
    }

    #[test]
    #[cfg(not(miri))]
    fn a_text_next_to_an_unreadable_page_is_copied() {
        // SAFETY: it has no preconditions.
        let page_bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) } as usize;
        let mut pages = memmap2::MmapMut::map_anon(3 * page_bytes).unwrap();
        let (before, rest) = pages.split_at_mut(page_bytes);
        let (page, after) = rest.split_at_mut(page_bytes);
        for guard in [before, after] {
            // SAFETY: the page belongs to this test, which does not use it again.
            let code =
                unsafe { libc::mprotect(guard.as_mut_ptr().cast(), page_bytes, libc::PROT_NONE) };
            assert_eq!(code, 0);
        }
        for (byte, letter) in page.iter_mut().zip((b'a'..=b'z').cycle()) {
            *byte = letter;
        }
        for length in 0..=2 * BLOCK_BYTES {
            for distance in 0..=BLOCK_BYTES {
                check::<1, 1>([Raw::Bytes(&page[distance..][..length])]);
                check::<1, 1>([Raw::Bytes(&page[page_bytes - distance - length..][..length])]);
            }
        }
    }
}
