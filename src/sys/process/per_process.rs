//! A global value that a forked child replaces with a fresh one.
//!
//! The child never touches the inherited value, so that value may contain a lock.

use once_cell::race::OnceBox;

use crate::sys::process::fork;

/// A lazily initialized global of which each process has its own value: a forked child creates a
/// new one instead of using its parent's.
///
/// It is a linked list of values, each tagged with the `fork::generation` of its process.
pub(crate) struct PerProcess<T>(OnceBox<Node<T>>);

struct Node<T> {
    generation: u64,
    value: T,
    next: Box<PerProcess<T>>,
}

impl<T> PerProcess<T> {
    pub(crate) const fn new() -> Self {
        Self(OnceBox::new())
    }

    /// Returns this process's value if it has one. Async-signal-safe.
    pub(crate) fn get(&self) -> Option<&T> {
        let mut link = self;
        loop {
            let node = link.0.get()?;
            if node.generation == fork::generation() {
                return Some(&node.value);
            }
            link = &node.next;
        }
    }

    /// Returns this process's value. Racing threads may each call `create`; one result is kept.
    pub(crate) fn get_or_init(&self, create: impl Fn() -> T) -> &T {
        let generation = fork::generation();
        let mut link = self;
        loop {
            match link.0.get() {
                Some(node) if node.generation == generation => return &node.value,
                Some(node) => link = &node.next,
                None => {
                    let node = Node { generation, value: create(), next: Box::new(Self::new()) };
                    let _lost_race = link.0.set(Box::new(node));
                }
            }
        }
    }
}
