//! Open log files, within a budget of descriptors.
//!
//! An open file can be read to its end even after it is deleted. Files beyond the budget are opened
//! for each read.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::{Arc, LazyLock};

use logdrive::internals::cli::sys::FileId;

/// Descriptors that the spool and the connections need at least.
const RESERVE: u64 = 64;

/// A limit on the number of open log files. Each open file holds a clone, so the reference count of
/// the `Arc` tracks the usage. The value inside is the limit.
#[derive(Clone)]
pub(crate) struct Budget(Arc<usize>);

impl Budget {
    pub(crate) fn new(files_max: usize) -> Self {
        Self(Arc::new(files_max))
    }

    /// Half of the descriptor limit, shared by all destinations.
    pub(crate) fn of_process() -> Self {
        static BUDGET: LazyLock<Budget> = LazyLock::new(|| {
            let limit = rlimit::Resource::NOFILE.get_soft().unwrap_or(0);
            Budget::new((limit.saturating_sub(RESERVE) / 2) as usize)
        });
        BUDGET.clone()
    }

    fn available(&self) -> usize {
        self.0.saturating_sub(Arc::strong_count(&self.0))
    }
}

pub(crate) struct Handles {
    open: HashMap<FileId, (Arc<File>, Budget)>,
    budget: Budget,
}

impl Handles {
    pub(crate) fn new(budget: Budget) -> Self {
        Self { open: HashMap::new(), budget }
    }

    pub(crate) fn get(&self, id: FileId) -> Option<&File> {
        self.open.get(&id).map(|(file, _)| &**file)
    }

    /// Returns the file `id`. Fails with `NotFound` if it is neither open nor at `path`.
    pub(crate) fn open(&self, id: FileId, path: &Path) -> io::Result<Arc<File>> {
        if let Some((file, _)) = self.open.get(&id) {
            return Ok(file.clone());
        }

        // A FIFO may have taken the path, and opening it would block.
        let file = File::options().read(true).custom_flags(libc::O_NONBLOCK).open(path)?;
        if FileId::of(&file.metadata()?) != id {
            return Err(io::ErrorKind::NotFound.into());
        }
        Ok(Arc::new(file))
    }

    /// Opens the file like [`Handles::open`], and caches the descriptor unless the limit on open
    /// files is reached.
    pub(crate) fn keep(&mut self, id: FileId, path: &Path) -> io::Result<Arc<File>> {
        let file = self.open(id, path)?;
        if self.budget.available() > 0 {
            self.open.entry(id).or_insert_with(|| (file.clone(), self.budget.clone()));
        }
        Ok(file)
    }

    pub(crate) fn close(&mut self, id: FileId) {
        self.open.remove(&id);
    }

    pub(crate) fn retain(&mut self, is_needed: impl Fn(&FileId) -> bool) {
        self.open.retain(|id, _| is_needed(id));
    }

    /// Returns whether at most an eighth of the allowed descriptors is free. Idle files should then
    /// not be kept open, to leave room for files that are being written.
    pub(crate) fn is_scarce(&self) -> bool {
        self.budget.available() <= *self.budget.0 / 8
    }
}
