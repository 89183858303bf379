//! The counters of processes that have exited, kept so that exported counters never decrease.
//!
//! An exporter creates `@ended` in each ring directory. From then on a process moves its statistics
//! file there instead of deleting it, and exporters add those files to `@ended/totals.json` under a
//! lock. Where the directory is not writable, the totals stay in memory.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, DirBuilder, File};
use std::io::{self, BufReader, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, fchown};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use logdrive::InstanceId;
use logdrive::internals::cli::slots::{ENDED_DIR, ENDED_MAX, StatsFileReader};
use logdrive::internals::cli::stats::{LossReason, Losses, Scope};
use logdrive::internals::cli::sys::file::{open_private, remove_if_exists};
use serde::{Deserialize, Deserializer, Serialize};

use crate::shared::client_kind::is_name_of_doctor;
use crate::shared::figures::{Counts, Figures, deserialize_losses};
use crate::shared::processes::Ended;

const FILE: &str = "totals.json";
const FILE_BYTES_MAX: u64 = 16 << 20;
/// The maximum number of process names per ring directory whose counters are kept.
const NAMES_MAX: usize = 1_000;
/// How many of the most recently added instance IDs are remembered, so that no exited process is
/// counted twice.
const ADDED_MAX: usize = 4 * ENDED_MAX;
const LOCK_ATTEMPTS: usize = 50;
const LOCK_RETRY: Duration = Duration::from_millis(10);

/// The summed counters of all exited processes that used one ring directory.
#[derive(Default, Deserialize, Serialize)]
pub(crate) struct Totals {
    /// The summed counters for each client name.
    #[serde(deserialize_with = "sums")]
    pub names: BTreeMap<String, Figures>,
    /// The client's name for each of `names` that is one of several destinations.
    #[serde(default)]
    pub clients: BTreeMap<String, String>,
    added: VecDeque<String>,
    /// The number of processes added so far. Comparing it shows whether `totals.json` or the copy
    /// in memory is newer.
    revision: u64,
}

impl Totals {
    /// Adds the counters of newly exited processes and saves the totals. It first adds the
    /// statistics files that processes have left in `root/@ended`, then the processes that
    /// `take_gone` returns.
    ///
    /// If `creates` is set, a missing `@ended` directory is created, so that processes leave their
    /// statistics there from then on.
    pub(crate) fn update(
        &mut self,
        root: &Path,
        creates: bool,
        take_gone: impl FnOnce() -> Vec<Ended>,
    ) -> io::Result<()> {
        let collected = Directory::lock(root, creates).and_then(|directory| {
            self.collect(&directory)?;
            Ok(directory)
        });

        // The processes that are gone count even if the directory cannot be used.
        let before = self.revision;
        for ended in take_gone() {
            self.add(ended);
        }

        let directory = collected?;
        if self.revision == before { Ok(()) } else { directory.save(self) }
    }

    fn collect(&mut self, directory: &Directory) -> io::Result<()> {
        let stored = directory.load().unwrap_or_default();
        let stored_revision = stored.revision;
        if stored_revision >= self.revision {
            *self = stored;
        }

        let files: Vec<_> = waiting(&path_of(&directory.handle)).collect();
        for (path, instance, name) in &files {
            if let Ok(reader) = StatsFileReader::open_path(path) {
                self.add(Ended::read(*instance, name, &reader));
            }
        }

        let saved = if self.revision == stored_revision { Ok(()) } else { directory.save(self) };
        // Remove the files even after an error, or they would count both here and as live
        // processes.
        for (path, ..) in &files {
            remove_if_exists(path)?;
        }
        saved
    }

    /// Adds the counters of an exited process, unless they were added before. This does not save
    /// the totals to disk.
    pub(crate) fn add(&mut self, Ended { instance, name, client, figures }: Ended) {
        let instance = instance.to_string();
        let has_room = self.names.len() < NAMES_MAX || self.names.contains_key(&name);
        // Each run of `doctor` has a new name, which would leave a permanent series.
        if has_room && !is_name_of_doctor(&name) && !self.added.contains(&instance) {
            self.clients.extend(client.map(|client| (name.clone(), client)));
            self.names.entry(name).or_default().add(&figures);
            self.added.truncate(ADDED_MAX - 1);
            self.added.push_front(instance);
            self.revision = self.revision.saturating_add(1);
        }
    }
}

#[derive(Deserialize)]
#[serde(transparent)]
struct StoredLosses(#[serde(deserialize_with = "deserialize_losses")] Losses);

/// The sums of one name in `totals.json`. Before 0.2.3, these counters stood for `losses`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct StoredSums {
    losses: Option<StoredLosses>,
    dropped: Counts,
    adopted_dropped: u64,
    lost_at_close: u64,
    #[serde(flatten)]
    figures: Figures,
}

impl From<StoredSums> for Figures {
    fn from(sums: StoredSums) -> Self {
        if let Some(StoredLosses(losses)) = sums.losses {
            return sums.figures.with_losses(losses);
        }

        let mut losses = Losses::default();
        for (reason, records) in &sums.dropped {
            losses.add(Scope::ThisRun, LossReason::parse(reason), *records);
        }
        losses.add(Scope::ThisRun, LossReason::Damaged, sums.figures.damaged);
        losses.add(Scope::ThisRun, LossReason::AtClose, sums.lost_at_close);
        losses.add(Scope::EarlierRun, LossReason::Unknown, sums.adopted_dropped);
        sums.figures.with_losses(losses)
    }
}

/// Reads [`Totals::names`]. Earlier releases saved a null for a name without statistics.
fn sums<'de, D: Deserializer<'de>>(input: D) -> Result<BTreeMap<String, Figures>, D::Error> {
    let names = BTreeMap::<String, Option<StoredSums>>::deserialize(input)?;
    Ok(names.into_iter().map(|(name, sums)| (name, sums.unwrap_or_default().into())).collect())
}

/// Returns whether exited processes have left statistics files in the ring directory `root` that
/// are not yet added to the totals.
pub(crate) fn has_waiting(root: &Path) -> bool {
    waiting(&root.join(ENDED_DIR)).next().is_some()
}

/// Lists the statistics files that exited processes have left in `directory`. Returns the path of
/// each, with the instance ID and client name from its file name, `INSTANCE.NAME`.
fn waiting(directory: &Path) -> impl Iterator<Item = (PathBuf, InstanceId, String)> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten().take(2 * ENDED_MAX);
    entries.filter_map(|entry| {
        let file_name = entry.file_name();
        let (instance, name) = file_name.to_str()?.split_once('.')?;
        Some((entry.path(), InstanceId::parse(instance)?, name.to_owned()))
    })
}

/// An open and locked `@ended` directory, where exited processes leave their final statistics.
///
/// An exporter that runs as root accesses directories that other users control. All access
/// therefore goes through open handles, no symbolic link is followed, and no existing file is
/// written to.
struct Directory {
    handle: File,
    owner: u32,
}

impl Directory {
    fn lock(root: &Path, creates: bool) -> io::Result<Self> {
        let root = open_private(root, File::options().read(true))?;
        let path = path_of(&root).join(ENDED_DIR);
        let owner = root.metadata()?.uid();
        let is_new = creates && fs::symlink_metadata(&path).is_err();
        if is_new {
            DirBuilder::new().mode(0o700).create(&path)?;
        }

        let handle = open_private(&path, File::options().read(true))?;
        if is_new && fs::read_dir(path_of(&handle))?.next().is_none() {
            // Only root can change the owner. Other users collect only their own processes anyway.
            let _ = fchown(&handle, Some(owner), None);
        }

        for _ in 0..LOCK_ATTEMPTS {
            if handle.try_lock().is_ok() {
                return Ok(Self { owner: handle.metadata()?.uid(), handle });
            }
            thread::sleep(LOCK_RETRY);
        }
        Err(io::Error::other("another process holds the lock"))
    }

    fn load(&self) -> Option<Totals> {
        let file =
            open_private(&path_of(&self.handle).join(FILE), File::options().read(true)).ok()?;
        serde_json::from_reader(BufReader::new(file.take(FILE_BYTES_MAX))).ok()
    }

    fn save(&self, totals: &Totals) -> io::Result<()> {
        let path = path_of(&self.handle).join(FILE);
        let temporary = path.with_extension("new");
        remove_if_exists(&temporary)?;
        let mut file = open_private(&temporary, File::options().write(true).create_new(true))?;
        fchown(&file, Some(self.owner), None)?;
        file.write_all(&serde_json::to_vec(totals)?)?;
        fs::rename(temporary, path)
    }
}

fn path_of(handle: &File) -> PathBuf {
    format!("/proc/self/fd/{}", handle.as_raw_fd()).into()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn job(id: u8) -> Ended {
        Ended {
            instance: InstanceId([id; 16]),
            name: "job".to_owned(),
            client: None,
            figures: serde_json::from_value(json!({ "accepted": 5 })).unwrap(),
        }
    }

    #[test]
    fn two_exporters_count_a_process_once() {
        let root = tempfile::tempdir().unwrap();
        let (mut first, mut second) = (Totals::default(), Totals::default());
        first.update(root.path(), true, || vec![job(1)]).unwrap();
        second.update(root.path(), true, || vec![job(1), job(2)]).unwrap();
        first.update(root.path(), true, Vec::new).unwrap();
        assert_eq!([first.names["job"].accepted, second.names["job"].accepted], [10, 10]);
    }

    #[test]
    fn the_losses_in_the_totals_of_an_older_exporter_are_kept() {
        let root = tempfile::tempdir().unwrap();
        let sums = json!({
            "instance": "00", "arena_used_percent": 700, "arena_is_lost": false,
            "dropped": { "quota": 1 }, "damaged": 2, "adopted_dropped": 4, "lost_at_close": 8,
        });
        // A process that had published nothing left a null.
        let saved = json!({ "names": { "job": sums, "idle": null }, "added": [], "revision": 9 });
        fs::create_dir(root.path().join(ENDED_DIR)).unwrap();
        fs::write(root.path().join(ENDED_DIR).join(FILE), saved.to_string()).unwrap();

        Totals::default().update(root.path(), true, || vec![job(1)]).unwrap();
        let mut restarted = Totals::default();
        restarted.update(root.path(), true, Vec::new).unwrap();

        assert_eq!(restarted.names["job"].accepted, 5);
        assert_eq!(restarted.names["job"].losses().total(), 15);
    }

    #[test]
    fn a_symbolic_link_is_not_followed_and_totals_stay_in_memory() {
        let [root, target] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        std::os::unix::fs::symlink(target.path(), root.path().join(ENDED_DIR)).unwrap();
        let mut totals = Totals::default();
        assert!(totals.update(root.path(), true, || vec![job(1)]).is_err());
        assert_eq!(totals.names["job"].accepted, 5);
        assert_eq!(fs::read_dir(target.path()).unwrap().count(), 0);
    }
}
