//! The spools that a pipeline cannot deliver, because they were written for its previous
//! destination.

use std::path::{Path, PathBuf};

use logdrive::InstanceId;
use logdrive::internals::cli::config::StoredUrl;
use logdrive::internals::cli::slots;
use logdrive::internals::cli::slots::{Contents, advice};
use logdrive::internals::cli::stats::{Problem, ProblemKind};
use logdrive::internals::cli::sys::Mutex;

/// The most spools that are tracked. Further ones are only logged.
const SPOOLS_MAX: usize = 256;

#[derive(Clone)]
pub(super) struct StrandedSpool {
    dir: PathBuf,
    pub records: u64,
    /// Says how to deliver the records.
    pub problem: Problem,
}

impl StrandedSpool {
    /// Reads the spool of `instance` below the spool directory `root`. `to` is the pipeline's URL.
    pub(super) fn read(root: &Path, instance: InstanceId, to: Option<&StoredUrl>) -> Option<Self> {
        let slots = slots::find(root).ok()?;
        let slot = slots.into_iter().find(|slot| slot.instance == instance)?;
        let records = Contents::of(&slot).records();

        let message = format!(
            "{records} records of run {instance} are still waiting for the previous destination \
             {}; deliver them with `{}`",
            slot.destination_name()?,
            advice::drain_from(advice::drain(Some(root), &slot.name), &slot, to)
        );
        let problem = Problem::new(ProblemKind::Exited, message);
        Some(Self { dir: slot.spool_dir, records, problem })
    }
}

#[derive(Default)]
pub(super) struct StrandedSpools(Mutex<Vec<StrandedSpool>>);

impl StrandedSpools {
    pub(super) fn add(&self, spool: StrandedSpool) {
        let mut spools = self.0.lock();
        spools.retain(|known| known.dir != spool.dir);
        if spool.records > 0 && spools.len() < SPOOLS_MAX {
            spools.push(spool);
        }
    }

    /// Returns the spools that have not been drained or deleted yet.
    pub(super) fn current(&self) -> Vec<StrandedSpool> {
        let mut spools = self.0.lock();
        spools.retain(|spool| spool.dir.exists());
        spools.clone()
    }
}
