//! Assigns rings to threads. A thread claims its ring on first use and closes it when it exits.
//!
//! A thread-local table holds each thread's producers, which keep their arenas alive. The consumer
//! drains and frees closed rings later.
//!
//! Rings are closed only after the thread's other thread-local destructors have run, so that
//! records logged by those stay in order.
//!
//! A thread's flight recorder buffer is a second entry in its table, under the bitwise complement
//! of the registry's ID. It is bound to the complement of the client's key, so calls that go to the
//! flight recorder use the same fast path as other calls.

use std::cell::RefCell;
use std::mem::ManuallyDrop;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering, compiler_fence};

use crate::primitives::clock::Clock;
use crate::primitives::ids::StreamId;
use crate::record::context::Section;
use crate::record::site::label::Label;
use crate::record::site::{SiteId, Values};
use crate::record::{Body, Record, Severity};
use crate::ring::arena::Arena;
use crate::ring::producer::{FastPathCache, Producer};
use crate::ring::refusal::Refusal;
use crate::ring::registry::rate_limit::RateLimiter;
use crate::ring::registry::shared_ring::{SharedRing, SharedRingUser};
use crate::sys::set_once::SetOnce;
use crate::sys::{cancel, errno, local, thread_end};

mod rate_limit;
pub(crate) mod scope;
mod shared_ring;
#[cfg(all(test, not(loom)))]
mod tests;

/// The maximum number of clients in which a thread may hold a ring. Beyond that, the thread's
/// oldest ring is closed.
const CLIENTS_PER_THREAD_MAX: usize = 64;

static NEXT_ID: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// This thread's rings, one for each client that it logs to, each paired with the unique `id`
    /// of that client's `Registry`. The table has no destructor; [`close_thread_rings`] empties it
    /// when the thread exits.
    static THREAD_RINGS: ManuallyDrop<RefCell<Vec<(u64, ThreadRing)>>> =
        const { ManuallyDrop::new(RefCell::new(Vec::new())) };
}

/// Closes the thread's rings. Runs when the thread exits.
fn close_thread_rings() {
    scope::clear();
    // The rings are dropped after the borrow has ended.
    let _left = THREAD_RINGS.with(|thread_rings| {
        thread_rings.try_borrow_mut().map(|mut thread_rings| std::mem::take(&mut *thread_rings))
    });
}

fn set_in_scope(thread_rings: &mut [(u64, ThreadRing)], is_in_scope: bool) {
    for (_, thread_ring) in thread_rings {
        if let ThreadRing::Own(Producer { fast_path: Some(fast_path), .. }) = thread_ring {
            fast_path.direct_streams = if is_in_scope { 0 } else { fast_path.streams };
        }
    }
}

/// Tries to write `record` straight into the calling thread's ring (the fast path). The record gets
/// the current time in place of `record.ticks`, and no context attributes. `client` is the number
/// that identifies the client in the thread's table of rings.
///
/// Returns `Some(true)` if the record is accepted, and `Some(false)` if the client was closed
/// during the call. Returns `None` if nothing was logged and the caller must take the slow path.
#[inline(always)]
pub(crate) fn push_record<B: Body>(client: u64, record: Record<'_, B>) -> Option<bool> {
    with_bound::<false>(
        client,
        record.stream,
        #[inline(always)]
        move |producer, ticks| producer.push_at_once(&Record { ticks, ..record }),
    )
}

/// Logs a statement on the fast path, as the call-site ID `id` and its unformatted argument
/// `values`.
///
/// Returns `None` if nothing was logged and the caller must take the slow path, and `Some(false)`
/// if the client was closed during the call.
#[inline(always)]
pub(crate) fn push_site(
    client: u64,
    stream: StreamId,
    severity: Severity,
    id: SiteId,
    values: impl Values,
) -> Option<bool> {
    with_bound::<false>(
        client,
        stream,
        #[inline(always)]
        move |producer, ticks| {
            let head = (severity, stream, ticks);
            producer.push_site_at_once(head, Section::EMPTY, id, values).is_some()
        },
    )
}

/// Logs a statement on the fast path, as the call-site ID `id` and its unformatted `values`. Unlike
/// [`push_site`], it adds the attributes in `context`, which must include those of the thread's
/// open scopes.
///
/// Returns `Some(true)` if the record is accepted, and `Some(false)` if the client was closed
/// during the call. Returns `None` if nothing was logged and the caller must take the slow path.
#[inline(always)]
pub(crate) fn push_site_in_context(
    client: u64,
    (stream, severity): (StreamId, Severity),
    context: Section<'_>,
    id: SiteId,
    values: impl Values,
) -> Option<bool> {
    with_bound::<true>(
        client,
        stream,
        #[inline(always)]
        move |producer, ticks| {
            producer.push_site_at_once((severity, stream, ticks), context, id, values).is_some()
        },
    )
}

/// The fast path of a log call. Calls `push` with the calling thread's producer and the current
/// time in clock ticks. `push` returns whether it published a record. `client` is the number that
/// identifies the client in the thread's table of rings.
///
/// Set `WRITES_CONTEXT` if `push` adds the attributes of the thread's open scopes to the record.
/// Without it, an open scope makes this function return `None`.
///
/// Returns `Some(true)` if the record is accepted, `Some(false)` if the client was closed during
/// the call, and `None` if nothing was published and the caller must take the slow path.
#[inline(always)]
pub(crate) fn with_bound<const WRITES_CONTEXT: bool>(
    client: u64,
    stream: StreamId,
    push: impl FnOnce(&mut Producer, u64) -> bool,
) -> Option<bool> {
    local::with(
        &THREAD_RINGS,
        #[inline(always)]
        move |thread_rings| {
            let mut thread_rings = thread_rings.try_borrow_mut().ok()?;
            // SeqCst: a signal handler must see the borrow before the ring changes.
            compiler_fence(Ordering::SeqCst);
            let ((_, first), others) = thread_rings.split_first_mut()?;
            // Most threads use one client.
            let producer = match first.bound_to(client) {
                Some(producer) => producer,
                None => find_bound(others, client)?,
            };
            let fast_path = producer.fast_path.as_ref()?;
            let streams = if WRITES_CONTEXT { fast_path.streams } else { fast_path.direct_streams };
            if streams.wrapping_shr(stream.0.into()) & 1 == 0 || producer.is_closed() {
                return None;
            }
            let ticks = fast_path.clock.ticks();
            if !push(producer, ticks) {
                return None;
            }
            // See `Registry::end_call`.
            Some(!producer.is_closed() || producer.result_after_close().is_ok())
        },
    )
}

#[cold]
#[inline(never)]
fn find_bound(thread_rings: &mut [(u64, ThreadRing)], client: u64) -> Option<&mut Producer> {
    thread_rings.iter_mut().find_map(|(_, thread_ring)| thread_ring.bound_to(client))
}

/// The ring that a thread writes to.
#[allow(clippy::large_enum_variant, reason = "a box would add a load to every log call")]
enum ThreadRing {
    /// The thread has a private ring.
    Own(Producer),
    /// The thread uses the shared ring.
    Shared(SharedRingUser),
}

impl ThreadRing {
    #[inline(always)]
    fn bound_to(&mut self, client: u64) -> Option<&mut Producer> {
        let ThreadRing::Own(producer) = self else { return None };
        (producer.fast_path.as_ref()?.client == client && producer.is_ours()).then_some(producer)
    }

    fn is_closed(&self) -> bool {
        matches!(self, ThreadRing::Own(producer) if producer.is_closed())
    }

    fn has_open_claim(&self) -> bool {
        matches!(self, ThreadRing::Own(producer) if producer.has_open_claim())
    }
}

/// An operation on the calling thread's ring.
type Call<'a> = &'a mut dyn FnMut(&mut Producer) -> Result<(), Refusal>;

/// Starts the background threads. Returns false if that is not possible now.
pub(crate) type Starter = Box<dyn Fn() -> bool + Send + Sync + UnwindSafe + RefUnwindSafe>;

/// Assigns one client's rings to threads, and gives each log call the producer of its thread's
/// ring.
pub(crate) struct Registry {
    id: u64,
    /// The original arena. Use [`Arena::current`], since it may have been replaced.
    arena: Arc<Arena>,
    /// Starts the client's background threads if they are not running yet. It is called before a
    /// thread gets a ring, so that they start only when something is logged.
    starter: Option<Starter>,
    shared_ring: SharedRing,
    /// The limiter for `site.rate_max`, with the clock for its summary records. The first
    /// rate-limited call creates it.
    rate_limiter: SetOnce<(RateLimiter, Clock)>,
}

impl Registry {
    pub(crate) fn new(arena: Arc<Arena>) -> Self {
        // Relaxed: only uniqueness matters.
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        Self {
            id,
            arena,
            starter: None,
            shared_ring: SharedRing::default(),
            rate_limiter: SetOnce::new(),
        }
    }

    /// Creates a registry that starts the client's background threads on demand, by calling
    /// `starter` before it gives a thread a ring.
    pub(crate) fn with_starter(arena: Arc<Arena>, starter: Starter) -> Self {
        Self { starter: Some(starter), ..Self::new(arena) }
    }

    /// Returns the arena that accepts records now.
    pub(crate) fn arena(&self) -> &Arc<Arena> {
        self.arena.current()
    }

    /// Refuses all further calls as closed. Calls in progress may still succeed.
    pub(crate) fn close(&self) {
        self.summarize_suppressed(true);
        self.arena.close();
    }

    /// Applies the rate limit per call site to one log call. Returns whether the call is among the
    /// first `rate_max` from its call site in the current one-second window.
    ///
    /// `site` is a hash that identifies the call site. `label` describes the site for the record
    /// that reports suppressed calls. Once the client is closed this returns `true`, so that the
    /// call is refused instead of suppressed.
    #[inline(always)]
    pub(crate) fn is_within_rate<'a>(
        &self,
        (rate_max, clock): (u32, &Clock),
        site: u64,
        label: &dyn Fn() -> Label<'a>,
    ) -> bool {
        let limiter = self.rate_limiter.get().or_else(|| self.add_rate_limiter(clock));
        self.arena.is_closed() && self.arena().is_closed()
            || limiter.is_none_or(|(limiter, _)| limiter.admits(rate_max.into(), site, label))
    }

    #[cold]
    fn add_rate_limiter(&self, clock: &Clock) -> Option<&(RateLimiter, Clock)> {
        let _errno = errno::save();
        let _lost_race =
            self.rate_limiter.set(Box::new((RateLimiter::new(clock.moment()), *clock)));
        self.rate_limiter.get()
    }

    /// The number of calls that the rate limit has suppressed.
    pub(crate) fn suppressed(&self) -> u64 {
        self.rate_limiter.get().map_or(0, |(limiter, _)| limiter.suppressed())
    }

    /// Once a second, starts the next window of the rate limit and logs how many calls were
    /// suppressed in the previous window.
    pub(crate) fn maintain_rate_limit(&self) {
        if self.rate_limiter.get().is_some_and(|(limiter, clock)| limiter.is_due(clock.moment())) {
            self.summarize_suppressed(false);
        }
    }

    /// Ends the current window of the rate limit. For each call site with suppressed calls, logs a
    /// summary record with their number.
    ///
    /// If a summary cannot be logged, its count carries over to the next window. Set `is_last` if
    /// there will be none; the summary is then counted as refused.
    pub(crate) fn summarize_suppressed(&self, is_last: bool) {
        let Some((limiter, clock)) = self.rate_limiter.get() else { return };
        if self.arena().is_closed() {
            return;
        }
        limiter.end_window(clock.ticks(), &mut |summary| {
            let mut pushed = Err(Refusal::RingFull);
            let called = self.with(|producer| {
                pushed = producer.push(summary);
                if is_last { pushed } else { Ok(()) }
            });
            called.and(pushed).is_ok()
        });
    }

    /// Lets the calling thread's later log calls to `stream` take the fast path, [`with_bound`].
    /// `client` is the key by which those calls identify the client. Does nothing if the thread has
    /// no ring of its own.
    pub(crate) fn bind(&self, client: u64, stream: StreamId, clock: Clock) {
        let (id, client) = (stream.key(self.id), stream.key(client));
        THREAD_RINGS.with(|thread_rings| {
            if let Ok(mut thread_rings) = thread_rings.try_borrow_mut()
                && let Some((_, ThreadRing::Own(producer))) =
                    thread_rings.iter_mut().find(|it| it.0 == id)
            {
                let streams = producer.fast_path.as_ref().map_or(0, |it| it.streams)
                    | 1_u64.wrapping_shl(stream.0.into());
                let direct_streams = if scope::is_active() { 0 } else { streams };
                producer.fast_path = Some(FastPathCache { client, streams, direct_streams, clock });
            }
        });
    }

    /// Discards the space at `room` that this thread reserved for a record before the client was
    /// closed. An open reservation would keep the arena mapped.
    #[cold]
    pub(crate) fn forget_claim(&self, room: *const u8) {
        THREAD_RINGS.with(|thread_rings| {
            let Ok(mut thread_rings) = thread_rings.try_borrow_mut() else { return };
            for (id, thread_ring) in &mut *thread_rings {
                if *id == self.id
                    && let ThreadRing::Own(producer) = thread_ring
                {
                    // If `room` is not this ring's claim, the claim stays open.
                    let _kept = producer.finish(room, None);
                }
            }
        });
    }

    /// Runs `use_producer` with the calling thread's producer. If it fails, the refusal is counted.
    ///
    /// This blocks only on the shared ring's lock, while another thread writes a record. A call
    /// nested in another log call, as from a signal handler or a formatter, is refused as
    /// reentrant.
    #[inline]
    pub(crate) fn with(
        &self,
        use_producer: impl FnOnce(&mut Producer) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        if self.arena.is_closed() {
            self.leave_closed_ring()?;
        }
        THREAD_RINGS.with(|thread_rings| {
            let Ok(mut thread_rings) = thread_rings.try_borrow_mut() else {
                return self.refuse(Refusal::Reentrant);
            };
            // SeqCst: as in `with_bound`.
            compiler_fence(Ordering::SeqCst);
            let index = match thread_rings.iter().position(|(id, _)| *id == self.id) {
                Some(index) => index,
                None => self.register_thread(&mut thread_rings)?,
            };
            let thread_ring = &mut thread_rings[index].1;
            if let ThreadRing::Shared(user) = thread_ring
                && let Some(own) = self.shared_ring.leave(self.arena(), user)
            {
                *thread_ring = ThreadRing::Own(own);
            }
            match thread_ring {
                ThreadRing::Own(producer) => self.run(producer, use_producer),
                ThreadRing::Shared(user) => self.run_shared(user, &mut once(use_producer)),
            }
        })
    }

    #[cold]
    fn run_shared(&self, user: &mut SharedRingUser, call: Call<'_>) -> Result<(), Refusal> {
        let run = |producer: &mut Producer| self.run(producer, call);
        self.shared_ring
            .with(self.arena(), user, run)
            .unwrap_or_else(|| self.refuse(Refusal::TooManyThreads))
    }

    /// Handles a log call that found `self.arena` closed, which has two possible causes. If the
    /// client was closed, this fails. If a new arena has taken over because the file was truncated
    /// or deleted, this drops the thread's old ring, so that the thread claims one in the new
    /// arena.
    #[cold]
    fn leave_closed_ring(&self) -> Result<(), Refusal> {
        if self.arena().is_closed() {
            return self.refuse(Refusal::Closed);
        }
        // The ring is kept during a nested call, and while the application writes to a claim.
        let _left = THREAD_RINGS.with(|thread_rings| {
            let is_left = |(id, thread_ring): &(u64, ThreadRing)| {
                *id == self.id && thread_ring.is_closed() && !thread_ring.has_open_claim()
            };
            thread_rings
                .try_borrow_mut()
                .map(|mut thread_rings| thread_rings.retain(|it| !is_left(it)))
        });
        Ok(())
    }

    fn start(&self) -> Result<(), Refusal> {
        match &self.starter {
            Some(start) if !start() => self.refuse(Refusal::Starting),
            _ => Ok(()),
        }
    }

    #[cold]
    fn register_thread(&self, thread_rings: &mut Vec<(u64, ThreadRing)>) -> Result<usize, Refusal> {
        let _held = cancel::hold_off();
        self.start()?;
        let user = SharedRingUser::of(self.arena());
        let own = Producer::claim(self.arena().clone());
        Ok(Self::add_thread_ring(
            thread_rings,
            (self.id, own.map_or(ThreadRing::Shared(user), ThreadRing::Own)),
        ))
    }

    /// Adds `thread_ring`, a ring paired with the ID of its `Registry`, to the calling thread's
    /// list `thread_rings`, and returns its index there. Closed rings are removed first, and so is
    /// the oldest ring if the list is full.
    fn add_thread_ring(
        thread_rings: &mut Vec<(u64, ThreadRing)>,
        thread_ring: (u64, ThreadRing),
    ) -> usize {
        thread_end::call_at_end(close_thread_rings);
        // Dropping the producers of closed clients lets their arenas be unmapped. An arena must
        // stay mapped while the application holds a pointer into it.
        thread_rings
            .retain(|(_, thread_ring)| !thread_ring.is_closed() || thread_ring.has_open_claim());
        if thread_rings.len() >= CLIENTS_PER_THREAD_MAX {
            // A ring with an open claim is evicted only if all rings have one.
            let oldest =
                thread_rings.iter().position(|(_, thread_ring)| !thread_ring.has_open_claim());
            thread_rings.remove(oldest.unwrap_or(0));
        }
        // The fast path tries the first entry first, so rings go before flight recorder buffers.
        let is_buffer = |(id, _): &(u64, ThreadRing)| id.cast_signed() < 0;
        let index = thread_rings.iter().position(is_buffer).filter(|_| !is_buffer(&thread_ring));
        let index = index.unwrap_or(thread_rings.len());
        thread_rings.insert(index, thread_ring);
        index
    }

    #[cold]
    fn refuse(&self, reason: Refusal) -> Result<(), Refusal> {
        self.arena().count_refused_without_ring(reason);
        Err(reason)
    }

    #[inline(always)]
    fn run(
        &self,
        producer: &mut Producer,
        use_producer: impl FnOnce(&mut Producer) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        match use_producer(producer) {
            Ok(()) => self.end_call(producer),
            Err(reason) => Err(producer.count_refused(reason)),
        }
    }

    /// Returns the result of a call that has published its record.
    ///
    /// Closing sets the arena's closed flag and later drains the rings one last time. A record
    /// published after that drain must not count as accepted, so a call that sees the flag is
    /// refused. Its record may still be delivered.
    #[inline(always)]
    fn end_call(&self, producer: &mut Producer) -> Result<(), Refusal> {
        if self.arena.is_closed() { producer.result_after_close() } else { Ok(()) }
    }

    /// Runs `call` with the producer of the calling thread's flight recorder buffer. Returns
    /// `false` if the thread cannot get a buffer, or if `call` refuses its record.
    pub(crate) fn record(&self, call: Call<'_>) -> bool {
        let (id, arena) = (!self.id, self.arena());
        THREAD_RINGS.with(|thread_rings| {
            let Ok(mut thread_rings) = thread_rings.try_borrow_mut() else { return false };
            // SeqCst: a signal handler must see the borrow before the buffer changes.
            compiler_fence(Ordering::SeqCst);
            let is_outdated = |thread_ring: &ThreadRing| match thread_ring {
                ThreadRing::Own(producer) => producer.is_closed() && !producer.has_open_claim(),
                ThreadRing::Shared(user) => user.freed != arena.rings_freed(),
            };
            thread_rings.retain(|(other, thread_ring)| *other != id || !is_outdated(thread_ring));
            if thread_rings.iter().all(|(other, _)| *other != id) {
                let (_errno, _held) = (errno::save(), cancel::hold_off());
                if arena.is_closed() || self.starter.as_ref().is_some_and(|start| !start()) {
                    return false;
                }
                let none = SharedRingUser::of(arena);
                let own = Producer::claim_buffer(arena.clone());
                Self::add_thread_ring(
                    &mut thread_rings,
                    (id, own.map_or(ThreadRing::Shared(none), ThreadRing::Own)),
                );
            }
            match thread_rings.iter_mut().find(|(other, _)| *other == id) {
                Some((_, ThreadRing::Own(producer))) => call(producer).is_ok(),
                _ => false,
            }
        })
    }

    /// Completes a record that the application has written at `room`, in space reserved in the
    /// calling thread's flight recorder buffer. `bytes` is the length of its message, or `None` to
    /// discard it, as in [`Producer::finish`].
    ///
    /// Returns `false` if the buffer has no such reservation or `bytes` exceeds it.
    pub(crate) fn finish_recorded(&self, room: *const u8, bytes: Option<usize>) -> bool {
        self.with_buffer(&mut |producer| producer.finish(room, bytes).is_ok(), false)
    }

    /// Hands the calling thread's flight recorder buffer to the batcher for delivery. The thread
    /// takes another buffer when it next needs one.
    #[cold]
    pub(crate) fn dump_thread(&self, cause: Severity) {
        self.with_buffer(&mut |producer| producer.dump_on_drop(cause), true);
    }

    /// Runs `call` with the `Producer` that writes to the calling thread's flight recorder buffer.
    /// Returns the result of `call`, or `false` if the thread has no buffer.
    ///
    /// If `gives_up_buffer` is set and `call` returns `true`, the thread then gives up the buffer.
    fn with_buffer(
        &self,
        call: &mut dyn FnMut(&mut Producer) -> bool,
        gives_up_buffer: bool,
    ) -> bool {
        THREAD_RINGS.with(|thread_rings| {
            let Ok(mut thread_rings) = thread_rings.try_borrow_mut() else { return false };
            // SeqCst: as in `record`.
            compiler_fence(Ordering::SeqCst);
            let Some(index) = thread_rings.iter().position(|(id, _)| *id == !self.id) else {
                return false;
            };
            let ThreadRing::Own(producer) = &mut thread_rings[index].1 else { return false };
            let is_done = call(producer);
            if is_done && gives_up_buffer {
                thread_rings.remove(index);
            }
            is_done
        })
    }
}

/// Wraps a `FnOnce` in a `FnMut` that runs it at most once. The result can be passed as a `dyn`
/// [`Call`], so rarely used paths are compiled once instead of per closure type.
fn once(
    call: impl FnOnce(&mut Producer) -> Result<(), Refusal>,
) -> impl FnMut(&mut Producer) -> Result<(), Refusal> {
    let mut call = Some(call);
    move |producer| call.take().map_or(Ok(()), |call| call(producer))
}
