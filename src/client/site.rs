//! The two handles of a log call's fast path: a call site with its cached descriptor ID, and the
//! shortcut to the calling thread's ring.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::primitives::error::Code;
use crate::primitives::ids::StreamId;
use crate::record::site::{Descriptor, Kind, SiteId, VALUES_MAX, Values};
use crate::record::value::Fields;
use crate::record::{Record, Severity};
use crate::ring::registry;

const KINDS_PER_WORD: usize = 16;

/// The static state of one logging macro call: its descriptor (format string, argument names and
/// source location), and the cached ID under which that is registered.
///
/// An ID also fixes the argument types, so the cache serves only calls with the same types as the
/// first. Types can differ, because all instances of a generic function share its statics.
#[derive(Debug)]
#[repr(C)]
pub struct Site {
    id: AtomicU64,
    /// The argument types for which the cached ID is valid, packed at four bits per argument. An
    /// element of the array never changes once it is nonzero.
    kinds: [AtomicU64; VALUES_MAX.div_ceil(KINDS_PER_WORD)],
    pub(super) descriptor: Descriptor<'static>,
    pub(super) module: &'static str,
}

impl Site {
    /// Creates a call site, which registers itself on first use.
    pub const fn new(descriptor: Descriptor<'static>) -> Self {
        Self::in_module(descriptor, "")
    }

    /// Like [`Site::new`], with the module path that level directives match.
    pub const fn in_module(descriptor: Descriptor<'static>, module: &'static str) -> Self {
        Self { id: AtomicU64::new(0), kinds: [const { AtomicU64::new(0) }; _], descriptor, module }
    }

    #[inline(always)]
    pub(super) fn cached(&self, kinds: &[Kind]) -> Option<SiteId> {
        // Acquire: pairs with `register`.
        let id = SiteId::from_bits(self.id.load(Ordering::Acquire))?;
        let mut words = self.kinds.iter().zip(kinds.chunks(KINDS_PER_WORD));
        // Relaxed: published by the ID.
        words.all(|(word, kinds)| word.load(Ordering::Relaxed) == pack(kinds)).then_some(id)
    }

    /// Registers `descriptor` for arguments of the types `kinds`, and returns its ID, or `None` if
    /// it cannot be registered.
    ///
    /// The call site caches one ID, which is the one for the argument types of its first call.
    /// Later calls reuse that ID if their types match, without comparing descriptors. For the same
    /// `kinds`, the caller must therefore always pass the same `descriptor`.
    pub(super) fn register(&self, descriptor: &Descriptor<'_>, kinds: &[Kind]) -> Option<SiteId> {
        let id = descriptor.register_in_module(kinds, self.module.as_bytes())?;
        let is_first = self.kinds.iter().zip(kinds.chunks(KINDS_PER_WORD)).all(|(word, kinds)| {
            let set = |old| (old == 0 || old == pack(kinds)).then(|| pack(kinds));
            // Relaxed: published by the ID.
            word.fetch_update(Ordering::Relaxed, Ordering::Relaxed, set).is_ok()
        });
        if is_first {
            // Release: pairs with `cached`.
            self.id.store(id.to_bits(), Ordering::Release);
        }
        Some(id)
    }
}

#[inline(always)]
fn pack(kinds: &[Kind]) -> u64 {
    kinds.iter().fold(0, |word, kind| word << 4 | *kind as u64)
}

/// A handle for the fast path of a log call. It reaches the calling thread's ring with one
/// thread-local lookup and needs no `Logger`.
///
/// A shortcut does not check levels. The caller must first ask the client's `Thresholds` whether
/// the severity may take the fast path: `is_direct` for the ring, or `is_recorded` for the flight
/// recorder.
///
/// The methods return `None` without logging if the call must go through a `Logger` instead, which
/// is the slow path. That is so, for example, if the thread has not logged to the stream before,
/// has an open context scope, or has no room in its ring.
#[derive(Clone, Copy, Debug)]
pub struct Shortcut {
    /// A number that identifies the client. A thread has one ring for each client that it logs to,
    /// and this number selects the ring. Numbers are never reused. The library assigns those below
    /// 2^48, and a language binding may choose a higher one with `Logger::set_shortcut_key`.
    pub client: u64,
    /// The ID of the stream to log to.
    pub stream: u16,
}

impl Shortcut {
    /// Logs `text` as a record without a key or attributes. Returns `None` without logging if the
    /// caller must use a `Logger` instead, for example because the ring is full.
    #[inline(always)]
    pub fn log(self, severity: Severity, text: &[u8]) -> Option<Result<(), Code>> {
        let (stream, attributes) = (StreamId(self.stream), &[]);
        let record = Record { severity, stream, ticks: 0, key: None, attributes, body: text };
        registry::push_record(self.client, record).map(outcome_of)
    }

    /// Logs a statement as the ID of its registered call site and its unformatted argument
    /// `values`. Returns `None` without logging if the call needs the slow path.
    #[inline(always)]
    pub fn log_registered(
        self,
        severity: Severity,
        id: SiteId,
        values: impl Values,
    ) -> Option<Result<(), Code>> {
        registry::push_site(self.client, StreamId(self.stream), severity, id, values)
            .map(outcome_of)
    }

    /// Logs the unformatted argument `values` of the registered call site `id`, with the attributes
    /// of the thread's open context scopes. Unlike [`Shortcut::log_registered`], it works while a
    /// scope is open.
    ///
    /// Returns the result of the log call, or `None` without logging if the caller must use a
    /// `Logger` instead.
    #[inline(always)]
    pub fn log_registered_in_scope(
        self,
        severity: Severity,
        id: SiteId,
        values: impl Values,
    ) -> Option<Result<(), Code>> {
        let head = (StreamId(self.stream), severity);
        let is_open = registry::scope::with_context(
            Fields::default(),
            false,
            #[inline(always)]
            |context| registry::push_site_in_context(self.client, head, context, id, values),
        );
        is_open.map(outcome_of)
    }
}

/// Returns the result of a log call that has written its record on the fast path: `Ok` if the
/// client is still open, and `Closed` if it was closed during the call.
#[inline(always)]
pub(super) fn outcome_of(is_open: bool) -> Result<(), Code> {
    if is_open { Ok(()) } else { Err(Code::Closed) }
}
