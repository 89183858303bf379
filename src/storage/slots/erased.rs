//! Finds the slots of which only a backlog marker is left, and restores them without records.

use std::io;
use std::path::{Path, PathBuf};

use crate::config::Destination;
use crate::primitives::ids::InstanceId;
use crate::storage::slots::backlog_markers::{may_have_owner, own_dir};
use crate::storage::slots::files::{NO_OWNER, application_dir, is_gone, read_names};
use crate::storage::slots::notes::Notes;
use crate::storage::slots::{FoundSlot, Owner, Slot, pointers, private_root};

/// A slot of which only the backlog marker is left.
#[derive(Clone)]
pub struct Erased {
    /// What is still known of the slot.
    pub slot: FoundSlot,
    marker: PathBuf,
}

impl Erased {
    /// Returns `None` if the slot exists or has a running owner, or if the backlog marker is
    /// unreadable.
    fn read(marker: &Path) -> Option<Self> {
        let (client, rest) = marker.file_name()?.to_str()?.split_once('@')?;
        let (dir, destination) = read_names(marker).ok()?;

        // The order matters: a slot that is being removed has already lost its backlog marker.
        if !is_gone(&dir) || may_have_owner(marker) || !marker.exists() {
            return None;
        }

        let instance = dir.file_name()?.to_str().filter(|instance| rest.ends_with(instance))?;
        let name = application_dir(&dir).file_name()?.to_str()?.to_owned();
        let slot = FoundSlot {
            client: (client != name).then(|| client.to_owned()),
            name,
            instance: InstanceId::parse(instance)?,
            spool_dir: dir.clone(),
            ring_dir: dir,
            owner_name: None,
            destination: Some(Destination::parse(&destination)?),
            arena_bytes: None,
            unreadable_arena_bytes: None,
            owner: Owner::Dead,
            notes: Notes { is_erased: true, ..Notes::read(marker) },
        };
        Some(Self { slot, marker: marker.to_owned() })
    }

    /// Creates the slot again, as an orphan without records.
    pub fn restore(&self) -> io::Result<()> {
        // Anybody can create these directories, and a backlog marker names a path and a server.
        if !self.marker.ancestors().skip(1).take(2).all(private_root::is_private) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }

        let found = self.slot.clone();
        let mut slot = Slot::new(
            found.instance,
            found.ring_dir,
            found.spool_dir,
            found.destination,
            found.notes,
        );
        slot.client = found.client;

        let made = slot.make_spool_dir();
        if made.is_err() {
            // Another process may have restored the slot, which dropping must then not release.
            NO_OWNER.clone_into(&mut slot.owner);
        }
        made
    }
}

/// Restores the erased slots of this user's client `name` under the `rings`, which are roots.
pub(crate) fn restore(name: &str, rings: &[PathBuf]) {
    let is_wanted = |erased: &Erased| rings.iter().any(|ring| ring == erased.slot.spool_root());
    for marker in pointers::paths_of(&own_dir(), name, rings) {
        if let Some(erased) = Erased::read(&marker).filter(is_wanted) {
            // The backlog marker stays, so the next process tries again.
            let _kept = erased.restore();
        }
    }
}

/// Lists the erased slots of the user whose directory of pointers is `dir`.
pub fn erased_in(dir: &Path) -> Vec<Erased> {
    let markers = pointers::paths_in(&dir.join(super::backlog_markers::MARKERS_DIR));
    markers.iter().filter_map(|marker| Erased::read(marker)).collect()
}

/// Lists the ring roots that the backlog markers of the same user name, whether or not their slots
/// are erased.
pub fn marked_roots(dir: &Path) -> Vec<PathBuf> {
    let markers = pointers::paths_in(&dir.join(super::backlog_markers::MARKERS_DIR));
    let slots = markers.iter().filter_map(|marker| read_names(marker).ok());
    slots.filter_map(|(slot, _)| Some(application_dir(&slot).parent()?.to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};

    use super::*;
    use crate::storage::slots::inventory::found::find;
    use crate::sys::fs::file;

    const INSTANCE: InstanceId = InstanceId([0xab; 16]);

    #[test]
    fn a_golden_marker_is_restored_once_and_only_without_its_slot() {
        let root = tempfile::tempdir().unwrap();
        let (rings, markers) = (root.path().join("rings"), root.path().join("user/shadows"));
        file::create_private_directory(&markers).unwrap();
        let marker = markers.join(format!("shop@0123abcd{INSTANCE}"));
        let dir = rings.join(format!("shop-central/@slots/{INSTANCE}"));
        let notes = "rings\npending 2 5\nsettings format=text\nurl receivers://a:1/app\n";
        fs::write(&marker, format!("{}\nreceivers://a:1\n{notes}boot 1\n", dir.display())).unwrap();

        let owner = File::open(&marker).unwrap();
        owner.lock().unwrap();
        assert!(Erased::read(&marker).is_none(), "its owner is in another container");
        owner.unlock().unwrap();
        let erased = Erased::read(&marker).unwrap();
        erased.restore().unwrap();
        assert!(Erased::read(&marker).is_none());
        erased.restore().unwrap_err();

        let [slot] = &find(&rings).unwrap()[..] else { panic!("not one slot") };
        assert_eq!(
            (slot.service(), &*slot.name, slot.instance),
            ("shop", "shop-central", INSTANCE)
        );
        assert_eq!(slot.destination, Destination::parse("receivers://a:1"));
        assert_eq!(slot.notes.to_string(), format!("erased\n{notes}"));
        assert!(slot.has_lost_spool());
    }
}
