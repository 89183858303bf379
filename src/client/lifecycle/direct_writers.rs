//! The local outputs that a client has opened for its next pipeline, in each process.

use std::sync::Arc;

use once_cell::race::OnceBox;

use crate::pipeline::DirectWriter;
use crate::sys::process::fork;

/// A list with at most one writer for each fork generation. It takes no lock, because a forked
/// child could inherit one in its locked state.
#[derive(Default)]
pub(super) struct DirectWriters(OnceBox<Entry>);

struct Entry {
    generation: u64,
    writer: Arc<DirectWriter>,
    next: DirectWriters,
}

impl DirectWriters {
    /// Returns this process's writer.
    pub(super) fn get(&self) -> Option<&Arc<DirectWriter>> {
        let mut entries = std::iter::successors(self.0.get(), |entry| entry.next.0.get());
        let own = entries.find(|entry| entry.generation == fork::generation())?;
        Some(&own.writer)
    }

    pub(super) fn get_or_create(
        &self,
        create: impl Fn() -> Arc<DirectWriter>,
    ) -> &Arc<DirectWriter> {
        let generation = fork::generation();
        let mut list = self;
        loop {
            match list.0.get() {
                Some(entry) if entry.generation == generation => return &entry.writer,
                Some(entry) => list = &entry.next,
                None => {
                    let entry = Entry { generation, writer: create(), next: Self::default() };
                    let _set_by_another_thread = list.0.set(Box::new(entry));
                }
            }
        }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        if self.generation != fork::generation() {
            // Its descriptors and locks belong to an ancestor.
            std::mem::forget(self.writer.clone());
        }
    }
}
