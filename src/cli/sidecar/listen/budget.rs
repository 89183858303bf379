//! Bounds the memory of partly received input, across all connections of a destination.
//!
//! Memory is reserved as bytes arrive, so an idle upload costs nothing. When the budget is used up,
//! one request at a time may overdraw it. That prevents a deadlock among half-received requests and
//! lets fast senders pass stalled ones.
//!
//! A large request does not fit the budget. One of them at a time has memory of its own, so that
//! the small ones need not wait for it.

use tokio::sync::{Semaphore, SemaphorePermit};

pub(super) struct Budget {
    bytes: Semaphore,
    overdraft: Semaphore,
    large: Semaphore,
}

/// Memory held by one request or connection; released on drop.
pub(super) struct Reservation<'a> {
    budget: &'a Budget,
    bytes: Option<SemaphorePermit<'a>>,
    overdraft: Option<SemaphorePermit<'a>>,
    large: Option<SemaphorePermit<'a>>,
}

impl Budget {
    pub(crate) fn new(bytes: usize) -> Self {
        Self {
            bytes: Semaphore::new(bytes),
            overdraft: Semaphore::new(1),
            large: Semaphore::new(1),
        }
    }

    /// An empty reservation.
    pub(crate) fn reservation(&self) -> Reservation<'_> {
        Reservation { budget: self, bytes: None, overdraft: None, large: None }
    }
}

impl Reservation<'_> {
    /// Releases the reserved memory and tries to reserve `bytes` instead, without waiting. If it
    /// returns false, nothing is reserved.
    pub(crate) fn try_resize(&mut self, bytes: usize) -> bool {
        self.bytes = None;
        self.bytes = u32::try_from(bytes)
            .ok()
            .and_then(|bytes| self.budget.bytes.try_acquire_many(bytes).ok());
        self.bytes.is_some()
    }

    /// Waits until `bytes` more can be reserved, or until this request gets the overdraft: the
    /// permission, held by one request at a time, to exceed the memory budget.
    pub(crate) async fn grow(&mut self, bytes: u32) {
        if self.is_overdrawn() || self.is_large() {
            return;
        }
        tokio::select! {
            biased;
            Ok(mut more) = self.budget.bytes.acquire_many(bytes) => {
                if let Some(held) = self.bytes.take() {
                    more.merge(held);
                }
                self.bytes = Some(more);
            }
            overdraft = self.budget.overdraft.acquire() => self.overdraft = overdraft.ok(),
        }
    }

    /// Waits until this is the one large request, and releases its share of the budget.
    pub(crate) async fn grow_large(&mut self) {
        if self.is_large() {
            return;
        }

        self.large = self.budget.large.acquire().await.ok();
        self.bytes = None;
        self.overdraft = None;
    }

    pub(crate) fn is_large(&self) -> bool {
        self.large.is_some()
    }

    /// Returns whether this is the one request that is currently allowed to exceed the memory
    /// budget. Other requests may be waiting for that permission.
    pub(crate) fn is_overdrawn(&self) -> bool {
        self.overdraft.is_some()
    }
}
