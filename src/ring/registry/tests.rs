//! Tests the assignment of rings to threads.
#![allow(clippy::unwrap_used, reason = "helpers of tests are tests")]

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Barrier, mpsc};
use std::thread;
use std::time::Duration;

use crate::primitives::ids::RingId;
use crate::record::Severity;
use crate::ring::consumer::Limits;
use crate::ring::tests::{arena, drain_all, info, record};
use crate::ring::{Consumer, Refusal, Registry, Slice};

/// Drains and releases all rings, as the batcher does, and returns the record bodies.
fn commit_all(consumer: &mut Consumer) -> Vec<Vec<u8>> {
    let (found, positions) = drain_all(consumer);
    consumer.release(&positions);
    consumer.reclaim_closed();
    found
}

/// Logs `body`, and returns the ring that it was written to.
fn log(registry: &Registry, body: &[u8]) -> Result<RingId, Refusal> {
    let mut ring = None;
    registry.with(|writer| {
        ring = Some(writer.ring());
        writer.push(&info(body))
    })?;
    Ok(ring.unwrap())
}

#[test]
fn all_threads_can_log_when_they_outnumber_the_chunks() {
    const THREADS: usize = 300;
    const RECORDS: usize = 100;
    // 64 chunks, so none for most of the threads, each of which fills more than one.
    let arena = arena(1 << 20, 4096, 10);
    let registry = Registry::new(arena.clone());
    let (all_logged, done) = (Barrier::new(THREADS), AtomicUsize::new(0));
    let mut arrived = BTreeMap::<u32, Vec<u32>>::new();
    thread::scope(|scope| {
        for thread in 0..THREADS as u32 {
            let (registry, all_logged, done) = (&registry, &all_logged, &done);
            scope.spawn(move || {
                for number in 0..RECORDS as u32 {
                    let mut body = [b'x'; 200];
                    body[..4].copy_from_slice(&thread.to_le_bytes());
                    body[4..8].copy_from_slice(&number.to_le_bytes());
                    // Retries for up to a minute, until the consumer has freed space.
                    let is_logged = (0..60_000).any(|_| {
                        let refused = log(registry, &body).is_err();
                        if refused {
                            thread::sleep(Duration::from_millis(1));
                        }
                        !refused
                    });
                    if !is_logged {
                        break;
                    }
                }
                // Release: pairs with the load below, after which one more drain finds every
                // record.
                done.fetch_add(1, Ordering::Release);
                all_logged.wait();
            });
        }
        let mut consumer = Consumer::new(arena.clone());
        loop {
            // Acquire: see above.
            let is_last = done.load(Ordering::Acquire) == THREADS;
            for body in commit_all(&mut consumer) {
                let word = |at: usize| u32::from_le_bytes(body[at..at + 4].try_into().unwrap());
                arrived.entry(word(0)).or_default().push(word(4));
            }
            if is_last {
                break;
            }
        }
    });
    assert_eq!(arrived.len(), THREADS);
    assert!(arrived.values().all(|numbers| numbers.iter().copied().eq(0..RECORDS as u32)));
}

#[test]
fn a_thread_leaves_the_shared_ring_once_a_ring_is_free_and_its_records_are_committed() {
    // Two chunks allow one private ring and the shared ring.
    let arena = arena(1, 4, 0);
    let registry = Registry::new(arena.clone());
    let mut consumer = Consumer::new(arena);
    thread::scope(|scope| {
        let (ended, may_end) = mpsc::channel::<()>();
        let (say, first) = mpsc::channel();
        let registry = &registry;
        let holder = scope.spawn(move || {
            say.send(log(registry, b"holder")).unwrap();
            may_end.recv().unwrap();
        });
        let own = first.recv().unwrap().unwrap();
        let shared = log(registry, b"guest 1").unwrap();
        assert_ne!(shared, own);
        // The shared ring refuses claims, because the application could block while it holds the
        // ring's lock.
        let claimed = registry.with(|writer| {
            assert_eq!(writer.begin(&info(b""), 10), Err(Refusal::TooLarge));
            Ok(())
        });
        assert_eq!(claimed, Ok(()));
        ended.send(()).unwrap();
        holder.join().unwrap();
        // A private ring is free now, but this thread's record in the shared ring is not committed
        // yet.
        let mut slice = Slice::default();
        consumer.drain(&mut slice, Limits { bytes: usize::MAX, records: 1 });
        consumer.seal(&mut slice);
        consumer.release(slice.positions());
        consumer.reclaim_closed();
        assert_eq!(log(registry, b"guest 2"), Ok(shared));
        assert_eq!(commit_all(&mut consumer), [b"guest 1", b"guest 2"]);
        assert_eq!(log(registry, b"guest 3"), Ok(own));
        assert_eq!(commit_all(&mut consumer), [b"guest 3"]);
    });
}

#[test]
fn a_claim_that_ends_after_close_does_not_keep_the_arena_alive() {
    let fresh = || arena(1 << 20, 4, 0);
    let lost = fresh();
    let gone = Arc::downgrade(&lost);
    let closed = Registry::new(lost);
    let mut room = std::ptr::null_mut();
    let begun = closed.with(|writer| {
        room = writer.begin(&record(Severity::Info, b""), 10)?;
        Ok(())
    });
    assert_eq!(begun, Ok(()));
    closed.close();
    let next = Registry::new(fresh());
    log(&next, b"while the application writes to the claim").unwrap();
    assert_eq!(closed.with(|writer| writer.finish(room, None)), Err(Refusal::Closed));
    closed.forget_claim(room);
    drop(closed);
    assert!(gone.upgrade().is_some(), "the thread still has it");
    log(&Registry::new(fresh()), b"").unwrap();
    assert!(gone.upgrade().is_none());
}

/// Logs when its thread's locals are destroyed.
struct LastWord(Arc<Registry>, mpsc::Sender<Result<RingId, Refusal>>);

impl Drop for LastWord {
    fn drop(&mut self) {
        self.1.send(log(&self.0, b"last")).unwrap();
    }
}

thread_local! {
    static LAST_WORD: RefCell<Option<LastWord>> = const { RefCell::new(None) };
}

#[allow(clippy::disallowed_methods, reason = "a thread of the host's, whose end is waited for")]
#[test]
fn records_from_thread_local_destructors_follow_the_threads_earlier_records() {
    let arena = arena(1 << 20, 8, 0);
    let registry = Arc::new(Registry::new(arena.clone()));
    let mut consumer = Consumer::new(arena);
    let (say, last) = mpsc::channel();
    let logger = registry.clone();
    let thread = thread::spawn(move || {
        LAST_WORD.set(Some(LastWord(logger.clone(), say)));
        log(&logger, b"first")
    });
    let own = thread.join().unwrap();
    assert!(own.is_ok());
    assert_eq!(last.recv().unwrap(), own, "another ring may be read before it");
    assert_eq!(commit_all(&mut consumer), [b"first".as_slice(), b"last"]);
    assert_eq!(log(&registry, b""), own, "it was given back");
}
