//! A global value that a forked child replaces with a fresh one.
//!
//! The child never touches the inherited value, so that value may contain a lock.

use once_cell::race::OnceBox;

use crate::sys::process::fork;

/// A lazily initialized global of which each process has its own value: a forked child creates a
/// new one instead of using its parent's.
///
/// It is a linked list of values, each tagged with the `fork::generation` of its process.
pub(crate) struct PerProcess<T>(OnceBox<(u64, T, Box<PerProcess<T>>)>);

impl<T> PerProcess<T> {
    pub(crate) const fn new() -> Self {
        Self(OnceBox::new())
    }

    /// Returns this process's value if it has one. Async-signal-safe.
    pub(crate) fn get(&self) -> Option<&T> {
        let mut link = self;
        loop {
            let (owner, value, next) = link.0.get()?;
            if *owner == fork::generation() {
                return Some(value);
            }
            link = next;
        }
    }

    /// Returns this process's value. Racing threads may each call `create`; one result is kept.
    pub(crate) fn get_or_init(&self, create: impl Fn() -> T) -> &T {
        let (generation, mut link) = (fork::generation(), self);
        loop {
            match link.0.get() {
                Some((owner, value, _)) if *owner == generation => return value,
                Some((_, _, next)) => link = next,
                None => drop(link.0.set(Box::new((generation, create(), Box::new(Self::new()))))),
            }
        }
    }
}
