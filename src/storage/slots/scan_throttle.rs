//! Limits orphan scans to about one per interval among processes that would find the same orphans.
//!
//! A marker file's modification time records the last scan. A process scans if that time has not
//! changed since its previous check, so a stopped or dead process never blocks the others. If the
//! file is missing, every process scans.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use crate::config::Destination;
use crate::primitives::checksum;
use crate::storage::slots::files::SCAN_MARK_PREFIX;
use crate::storage::slots::{FoundSlot, SlotDirs};
use crate::sys::fs::owner;

/// Decides whether this process performs its next periodic scan for orphaned spools, or skips it
/// because another process has just scanned.
pub(crate) struct ScanThrottle {
    mark: PathBuf,
    /// The modification time of the file `mark` when this process last checked it. Each process
    /// rewrites that file when it scans for orphans.
    seen: Option<SystemTime>,
}

impl ScanThrottle {
    /// Creates a throttle for the orphan scans of `slot_dirs`. It coordinates through a file with
    /// all processes that use the same directories and would adopt the same orphans.
    pub(crate) fn new(slot_dirs: &SlotDirs) -> Self {
        let SlotDirs { spool, searcher, ring, .. } = slot_dirs;
        let scope = format!("{} {:?} {:?}", spool.display(), searcher.adopter, searcher.program);
        let key = checksum::crc32c(scope.as_bytes());
        let mark = slot_dirs.location().folder(ring).join(format!("{SCAN_MARK_PREFIX}{key:08x}"));
        Self { mark, seen: None }
    }

    /// Returns true if no other process has scanned for orphans since the last call. Call it each
    /// time that a periodic scan is due.
    pub(crate) fn should_scan(&mut self) -> bool {
        let scanned_at = self.scanned_at();
        let has_changed = scanned_at.is_some() && scanned_at != self.seen;
        self.seen = scanned_at;
        !has_changed
    }

    /// Records that this process has scanned for orphans. Other processes that would find the same
    /// orphans then skip their next periodic scan.
    pub(crate) fn record_scan(&mut self) {
        // If the write fails, the others merely scan too. The content is not empty, so that the
        // file system updates the modification time.
        let _others_scan_too = fs::write(&self.mark, "looked\n");
        self.seen = self.scanned_at();
    }

    /// A scan by another user does not count, because it cannot adopt this user's orphans.
    fn scanned_at(&self) -> Option<SystemTime> {
        let mark = fs::metadata(&self.mark).ok().filter(|it| owner::is_own(&self.mark, it))?;
        mark.modified().ok()
    }
}

/// Returns whether this process is the one that issues a warning of some `kind` about the orphan
/// `slot` and others of its destination, because none has made this claim within `interval`.
pub(crate) fn claim_warning(slot: &FoundSlot, kind: &str, interval: Duration) -> bool {
    let destination = slot.destination.as_ref().map(Destination::id).unwrap_or_default();
    let key = checksum::crc32c(destination.as_bytes());
    let mark = slot.spool_dir.with_file_name(format!("{SCAN_MARK_PREFIX}{kind}-{key:08x}"));

    let claimed_at = fs::metadata(&mark).and_then(|mark| mark.modified());
    let age = claimed_at.ok().and_then(|at| at.elapsed().ok());
    if age.is_some_and(|age| age < interval) {
        return false;
    }

    let _others_warn_too = fs::write(&mark, "warned\n");
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_process_warns_in_each_interval() {
        let dir = tempfile::tempdir().unwrap();
        let slot = SlotDirs::new(Some(dir.path()), None, "test").create().unwrap();
        let found = crate::storage::slots::inventory::found::find(dir.path()).unwrap().remove(0);
        let claim =
            |kind, hours: u64| claim_warning(&found, kind, Duration::from_secs(hours * 3600));
        let claims = [claim("a", 1), claim("a", 1), claim("b", 1), claim("a", 0)];
        assert_eq!(claims, [true, false, true, true]);
        slot.remove().unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0, "the markers go with the slots");
    }

    /// Each round simulates one interval, in which the processes check one after the other.
    #[test]
    fn one_process_scans_and_another_takes_over_when_it_exits() {
        let dir = tempfile::tempdir().unwrap();
        let slot_dirs = SlotDirs::new(Some(dir.path()), None, "test");
        let _slot = slot_dirs.create().unwrap();
        let mut all: Vec<ScanThrottle> = (0..5).map(|_| ScanThrottle::new(&slot_dirs)).collect();
        let mut now = SystemTime::UNIX_EPOCH;
        let mut round = |all: &mut [ScanThrottle]| -> Vec<bool> {
            let turn = |one: &mut ScanThrottle| {
                let is_ours = one.should_scan();
                if is_ours {
                    one.record_scan();
                    // File times are too coarse to differ between scans, so the test sets them.
                    now += std::time::Duration::from_secs(1);
                    fs::File::open(&one.mark).unwrap().set_modified(now).unwrap();
                    one.seen = one.scanned_at();
                }
                is_ours
            };
            all.iter_mut().map(turn).collect()
        };
        assert_eq!(round(&mut all), [true, false, false, false, false]);
        assert_eq!(round(&mut all), [true, false, false, false, false]);
        all.remove(0);
        assert_eq!(round(&mut all), [true, false, false, false]);
        fs::remove_file(&all[0].mark).unwrap();
        assert_eq!(round(&mut all[..1]), [true]);
    }
}
