//! Tests the creation, listing, adoption and removal of slots, including after a crash between two
//! steps.

use super::files::ARENA_FILE;
use super::inventory::Entry;
use super::*;

use std::fs;
use std::io::{Read, Write};
use std::process::{Command, Stdio};

use crate::config::Config;
use crate::primitives::ids::InstanceId;
use crate::storage::slots::files::{NO_OWNER, SLOT_FILE, UNFINISHED_EXTENSION, read_names};
use crate::storage::slots::inventory::found::find;
use crate::storage::slots::notes::{Notes, write_slot_file};
use crate::storage::slots::slot::unfinished_extension;
use crate::storage::spool;
use crate::sys::fs::file;
use crate::sys::fs::lock::{LOCK_FILE, SlotLock};
use crate::sys::process;

fn adopt_all(slot_dirs: &SlotDirs) -> Vec<Slot> {
    make_slots_of_lost_rings(&slot_dirs.scan());
    slot_dirs.adopt_orphans().collect()
}

/// Lists the slots that have a spool directory, including those of running processes.
fn instances(slot_dirs: &SlotDirs) -> Vec<InstanceId> {
    slot_dirs.scan().slots().filter(|slot| slot.is_slot()).map(|slot| slot.instance).collect()
}

fn orphans(slot_dirs: &SlotDirs) -> Vec<InstanceId> {
    slot_dirs.scan().orphans().iter().map(|slot| slot.instance).collect()
}

fn slot_dirs(dir: &Path) -> SlotDirs {
    SlotDirs::new(Some(&dir.join("ring")), Some(&dir.join("spool")), "test")
}

#[test]
fn an_interrupted_removal_has_removed_the_statistics_file_before_the_directory() {
    let dir = tempfile::tempdir().unwrap();
    let instance = slot_dirs(dir.path()).create().unwrap().instance().to_string();
    let slot_dir = dir.path().join(&instance);
    let stats_dir = dir.path().join(stats_file::STATS_DIR);
    fs::create_dir(&stats_dir).unwrap();
    fs::write(stats_dir.join(&instance), "{}").unwrap();
    // A directory in place of the lock file stops the removal at its last file.
    fs::create_dir_all(slot_dir.join(LOCK_FILE)).unwrap();

    cleanup::remove_empty(&slot_dir).unwrap_err();

    assert!(slot_dir.exists());
    assert!(!stats_dir.join(&instance).exists());
}

#[test]
fn a_slot_is_ours_until_dropped_then_adopted_and_removed() {
    let dir = tempfile::tempdir().unwrap();
    let slot_dirs = slot_dirs(dir.path());
    let slot = slot_dirs.create().unwrap();
    let instance = slot.instance();
    assert!(adopt_all(&slot_dirs).is_empty() && !slot_dirs.scan().has_orphans(), "its owner lives");
    fs::write(slot.arena_path(), b"arena").unwrap();
    drop(slot);
    assert!(slot_dirs.scan().has_orphans());
    let adopted = adopt_all(&slot_dirs);
    assert_eq!(adopted.len(), 1);
    assert_eq!(adopted[0].instance(), instance);
    assert!(adopt_all(&slot_dirs).is_empty(), "adopted once");
    let spool_dir = adopted[0].spool_dir().to_owned();
    adopted.into_iter().for_each(|slot| slot.remove().unwrap());
    assert!(!spool_dir.exists());
    assert!(adopt_all(&slot_dirs).is_empty());
}

/// Returns the slot directories of a client that sends to `url`.
fn roots_to(dir: &Path, url: &str) -> SlotDirs {
    let settings = Config::from_url(url).unwrap().settings().unwrap();
    slot_dirs(dir).of_destination(&settings)
}

#[test]
fn slots_of_another_destination_are_not_adopted_or_counted_in_the_quota() {
    let dir = tempfile::tempdir().unwrap();
    let [audit, access] = ["receivers://audit/x", "receivers://access/x"].map(|url| {
        let slot_dirs = roots_to(dir.path(), url);
        let slot = slot_dirs.create().unwrap();
        fs::write(slot.spool_dir().join("00000000000000000001.seg"), vec![1; 1 << 16]).unwrap();
        (slot_dirs, slot)
    });
    assert_eq!(access.0.scan_quota().without(access.1.instance()).segment_bytes(), 0);
    let later = roots_to(dir.path(), "receivers://audit,another/x");
    assert_eq!(later.scan_quota().segment_bytes(), 1 << 16);
    drop(audit.1);
    assert!(!access.0.scan().has_orphans() && later.scan().has_orphans());
    let found = find(&dir.path().join("spool")).unwrap();
    let destinations: Vec<_> = found.iter().map(|slot| slot.destination.clone().unwrap()).collect();
    assert!(destinations.iter().any(|found| found.to_string() == "receivers://audit:9092"));
}

#[test]
fn rings_that_need_a_slot_of_their_own_keep_their_destination() {
    let dir = tempfile::tempdir().unwrap();
    let left = roots_to(dir.path(), "receivers://audit/x").create().unwrap();
    let new = roots_to(dir.path(), "kafka://new/x?adoption.former_hosts=audit");
    assert_eq!(new.create_beside_rings_of(&left).unwrap().destination, left.destination);
    fs::remove_dir_all(left.spool_dir()).unwrap();
    assert_eq!(
        Entry::new(&slot_dirs(dir.path()).location(), left.instance()).destination(),
        left.destination(),
        "by its rings"
    );
}

#[test]
fn first_release_slots_are_adopted_and_current_slots_are_hidden_from_that_release() {
    let dir = tempfile::tempdir().unwrap();
    let ours = roots_to(dir.path(), "kafka://a/x");
    let [_, first] = ours.location().in_both_layouts();
    let instance = InstanceId([1; 16]);
    let mut left = Slot::new(
        instance,
        first.ring_dir(instance),
        first.spool_dir(instance),
        None,
        Notes::default(),
    );
    assert!(left.maintain());
    let _own = ours.create().unwrap();
    assert_eq!(
        Vec::from_iter(listing::Listing::of(&first.folder(&first.spool)).instances()),
        [instance]
    );
    assert!(left.spool_dir().parent().is_some_and(|dir| dir.ends_with("test")));
    let bytes = vec![1; 1 << 16];
    fs::write(left.spool_dir().join("00000000000000000001.seg"), bytes).unwrap();
    assert_eq!(ours.scan_quota().segment_bytes(), 1 << 16);
    drop(left);
    assert!(ours.scan().has_orphans());
    let adopted = adopt_all(&ours);
    assert_eq!(adopted.len(), 1);
    assert!(adopted[0].lies_beside(&ours.create().unwrap()), "one quota");
}

/// A process loses its POSIX locks on a file when it closes any descriptor of that file, for
/// example while copying its own state directory.
#[test]
fn a_slot_whose_owner_runs_without_its_lock_is_left_alone() {
    let dir = tempfile::tempdir().unwrap();
    let slot_dirs = slot_dirs(dir.path());
    let slot = slot_dirs.create().unwrap();
    let (instance, spool_dir) = (slot.instance(), slot.spool_dir().to_owned());
    drop(slot);
    let mut owner =
        Command::new("cat").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    // Wait until the child has started, because its process token differs until then.
    owner.stdin.as_mut().unwrap().write_all(b"?").unwrap();
    owner.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    let ring_dir = slot_dirs.location().ring_dir(instance);
    write_slot_file(
        &spool_dir,
        &ring_dir,
        &process::token_of(owner.id()).unwrap(),
        &Notes::default(),
    )
    .unwrap();
    assert!(!SlotLock::probe(&spool_dir).unwrap() && !slot_dirs.scan().has_orphans());
    assert!(slot_dirs.adopt(&slot_dirs.location(), instance).is_none());
    assert_eq!(find(&slot_dirs.spool).unwrap()[0].owner, Owner::Alive);
    owner.kill().unwrap();
    owner.wait().unwrap();
    assert!(slot_dirs.adopt(&slot_dirs.location(), instance).is_some());
}

#[test]
fn find_lists_slots_with_their_owners_and_ignores_other_entries() {
    let dir = tempfile::tempdir().unwrap();
    let slot_dirs = slot_dirs(dir.path());
    let slot = slot_dirs.create().unwrap();
    fs::write(slot.arena_path(), b"arena").unwrap();
    fs::write(slot_dirs.spool.join("file"), b"").unwrap();
    fs::create_dir_all(slot_dirs.spool.join("test/no-instance")).unwrap();
    let found = find(&slot_dirs.spool).unwrap();
    assert_eq!(found.len(), 1, "{found:?}");
    assert_eq!((found[0].name.as_str(), found[0].instance), ("test", slot.instance()));
    assert_eq!((&found[0].owner, found[0].arena_bytes), (&Owner::Alive, Some(5)));
    drop(slot);
    assert_eq!(find(&slot_dirs.spool).unwrap()[0].owner, Owner::Dead);
    assert!(find(&dir.path().join("absent")).is_err());
}

#[test]
fn a_separate_ring_directory_is_not_a_slot_of_its_own() {
    let dir = tempfile::tempdir().unwrap();
    let slot = slot_dirs(dir.path()).create().unwrap();
    fs::write(slot.arena_path(), b"arena").unwrap();
    drop(slot);
    let beside = SlotDirs::new(Some(&dir.path().join("ring")), None, "test");
    assert!(adopt_all(&beside).is_empty(), "its spool would be thought empty");
    assert_eq!(find(&dir.path().join("ring")).unwrap(), []);
    assert_eq!(adopt_all(&slot_dirs(dir.path())).len(), 1);
}

#[test]
fn rings_are_adopted_if_their_spool_was_deleted_but_not_if_it_is_unmounted() {
    let dir = tempfile::tempdir().unwrap();
    let slot_dirs = slot_dirs(dir.path());
    let (gone, stays) = (slot_dirs.create().unwrap(), slot_dirs.create().unwrap());
    let (instance, spool_dir) = (gone.instance(), gone.spool_dir().to_owned());
    fs::write(gone.arena_path(), b"arena").unwrap();
    fs::remove_dir_all(&spool_dir).unwrap();
    assert!(adopt_all(&slot_dirs).is_empty(), "its owner lives");
    drop(gone);
    let away = slot_dirs.spool.with_extension("unmounted");
    fs::rename(&slot_dirs.spool, &away).unwrap();
    assert_eq!(orphans(&slot_dirs), [], "nobody knows what its spool holds");
    fs::rename(&away, &slot_dirs.spool).unwrap();
    let adopted = adopt_all(&slot_dirs);
    assert_eq!(adopted.iter().map(Slot::instance).collect::<Vec<_>>(), [instance]);
    adopted.into_iter().for_each(|slot| slot.remove().unwrap());
    assert_eq!(instances(&slot_dirs), [stays.instance()]);
    assert!(!slot_dirs.location().ring_dir(instance).exists());
}

#[test]
fn orphans_under_the_ring_root_are_found_when_spool_dir_is_set() {
    let dir = tempfile::tempdir().unwrap();
    let with = slot_dirs(dir.path());
    let left = SlotDirs::new(Some(&with.ring), None, "test").create().unwrap();
    let instance = left.instance();
    assert!(adopt_all(&with).is_empty() && !with.scan().has_orphans(), "its owner lives");
    drop(left);
    assert!(with.scan().has_orphans());
    let adopted = adopt_all(&with);
    assert_eq!(adopted.iter().map(Slot::instance).collect::<Vec<_>>(), [instance]);
}

#[test]
fn the_owner_is_overwritten_in_place_if_no_file_can_be_created() {
    let dir = tempfile::tempdir().unwrap();
    let ring_dir = dir.path().join("ring");
    write_slot_file(dir.path(), &ring_dir, "a long name of the first owner", &Notes::default())
        .unwrap();
    // No new file can be written.
    fs::create_dir(dir.path().join("slot.new")).unwrap();
    fs::write(dir.path().join("slot.new/in the way"), b"").unwrap();
    write_slot_file(dir.path(), &ring_dir, "adopter", &Notes::default()).unwrap();
    let slot_file = dir.path().join(SLOT_FILE);
    assert_eq!(read_names(&slot_file).unwrap(), (ring_dir.clone(), "adopter".to_owned()));
    fs::remove_file(slot_file).unwrap();
    let error = write_slot_file(dir.path(), &ring_dir, "adopter", &Notes::default()).unwrap_err();
    assert_ne!(error.kind(), io::ErrorKind::NotFound, "it would count as a disturbance");
}

#[test]
fn rings_of_another_copy_of_the_library_are_not_taken_though_their_spool_was_never_made() {
    let dir = tempfile::tempdir().unwrap();
    let slot_dirs = slot_dirs(dir.path());
    let other = slot_dirs.create().unwrap();
    fs::remove_dir_all(other.spool_dir()).unwrap();
    let _own = slot_dirs.create().unwrap();
    assert_eq!(orphans(&slot_dirs), [], "the kernel would give us the lock that this process has");
    let instance = other.instance();
    drop(other);
    assert_eq!(orphans(&slot_dirs), [instance]);
}

#[test]
fn the_quota_counts_the_segments_of_all_other_slots() {
    let dir = tempfile::tempdir().unwrap();
    let slot_dirs = slot_dirs(dir.path());
    let (own, other) = (slot_dirs.create().unwrap(), slot_dirs.create().unwrap());
    for slot in [&own, &other] {
        fs::write(slot.spool_dir().join("00000000000000000001.seg"), vec![1; 1 << 16]).unwrap();
        fs::write(slot.spool_dir().join("notes.txt"), vec![1; 1 << 16]).unwrap();
    }
    assert_eq!(slot_dirs.scan_quota().without(own.instance()).segment_bytes(), 1 << 16);
    drop(other);
    assert_eq!(
        slot_dirs.scan_quota().without(own.instance()).segment_bytes(),
        1 << 16,
        "living or left"
    );
}

#[test]
fn removing_a_slot_keeps_unknown_files() {
    let dir = tempfile::tempdir().unwrap();
    let slot_dirs = slot_dirs(dir.path());
    let slot = slot_dirs.create().unwrap();
    let foreign = slot.spool_dir().join("notes.txt");
    fs::write(&foreign, b"mine").unwrap();
    slot.remove().unwrap();
    assert_eq!(fs::read(&foreign).unwrap(), b"mine");
}

#[test]
fn a_slot_with_only_unknown_or_quarantined_files_is_listed_but_not_adopted() {
    let dir = tempfile::tempdir().unwrap();
    let separate = slot_dirs(dir.path());
    let together = SlotDirs::new(Some(&dir.path().join("one")), None, "test");
    for slot_dirs in [&separate, &together] {
        for kept in ["notes.txt", spool::QUARANTINE_DIR] {
            let slot = slot_dirs.create().unwrap();
            fs::write(slot.spool_dir().join(kept), b"kept").unwrap();
            let (instance, spool_dir) = (slot.instance(), slot.spool_dir().to_owned());
            slot.remove().unwrap();
            assert!(!slot_dirs.scan().has_orphans() && adopt_all(slot_dirs).is_empty(), "{kept}");
            let found = find(&slot_dirs.spool).unwrap();
            assert!(found.iter().any(|slot| slot.instance == instance), "{kept}");
            for ours in ["00000000000000000001.seg", "ledger", "slot"] {
                fs::write(spool_dir.join(ours), b"").unwrap();
                assert!(slot_dirs.scan().has_orphans(), "{ours}");
                fs::remove_file(spool_dir.join(ours)).unwrap();
            }
            file::create_private_directory(&slot_dirs.location().ring_dir(instance)).unwrap();
            fs::write(slot_dirs.location().ring_dir(instance).join(ARENA_FILE), b"arena").unwrap();
            assert!(slot_dirs.scan().has_orphans(), "its rings may hold records");
            fs::remove_file(slot_dirs.location().ring_dir(instance).join(ARENA_FILE)).unwrap();
        }
    }
}

#[test]
fn slot_creation_survives_concurrent_removal_and_cleanup() {
    let dir = tempfile::tempdir().unwrap();
    let slot_dirs = slot_dirs(dir.path());
    let closing = || {
        for _ in 0..300 {
            let slot = slot_dirs.create().unwrap();
            assert!(slot.spool_dir().join(SLOT_FILE).exists() && slot.ring_lock.is_some());
            assert!(SlotLock::acquire(slot.spool_dir()).unwrap().is_none(), "it is locked");
            slot.remove().unwrap();
        }
    };
    let cleaning = || (0..300).for_each(|_| remove_unfinished(&slot_dirs.scan()));
    std::thread::scope(|scope| {
        let closers = [scope.spawn(closing), scope.spawn(closing), scope.spawn(cleaning)];
        closers.into_iter().for_each(|thread| thread.join().unwrap());
    });
    assert!(!dir.path().join("spool/test").exists(), "nothing is left");
}

#[test]
fn unfinished_directories_are_removed_unless_they_are_still_being_created() {
    let dir = tempfile::tempdir().unwrap();
    let slot_dirs = slot_dirs(dir.path());
    let made =
        slot_dirs.location().spool_dir(InstanceId([1; 16])).with_extension(UNFINISHED_EXTENSION);
    let left =
        slot_dirs.location().spool_dir(InstanceId([2; 16])).with_extension(UNFINISHED_EXTENSION);
    // This directory belongs to another copy of the library in this process, so a lock cannot
    // protect it.
    let beside = unfinished_extension(&process::token());
    let beside = slot_dirs.location().spool_dir(InstanceId([3; 16])).with_extension(beside);
    for dir in [&made, &left, &beside] {
        file::create_private_directory(dir).unwrap();
        write_slot_file(dir, dir, NO_OWNER, &Notes::default()).unwrap();
    }
    let _maker = SlotLock::acquire(&made).unwrap().unwrap();
    remove_unfinished(&slot_dirs.scan());
    assert!(made.join(SLOT_FILE).exists() && beside.join(SLOT_FILE).exists() && !left.exists());
    assert_eq!(instances(&slot_dirs), []);
}

#[test]
fn partly_removed_slots_are_cleaned_up_unless_they_are_locked() {
    let dir = tempfile::tempdir().unwrap();
    let slot_dirs = slot_dirs(dir.path());
    let [empty, locked, in_hand] =
        [1, 2, 3].map(|byte| slot_dirs.location().spool_dir(InstanceId([byte; 16])));
    let foreign = slot_dirs.location().spool_dir(InstanceId([4; 16]));
    for dir in [&empty, &locked, &in_hand, &foreign] {
        file::create_private_directory(dir).unwrap();
    }
    fs::write(locked.join(LOCK_FILE), b"").unwrap();
    fs::write(foreign.join("notes.txt"), b"mine").unwrap();
    let adopter = SlotLock::acquire(&in_hand).unwrap().unwrap();
    remove_unfinished(&slot_dirs.scan());
    assert!(!empty.exists() && !locked.exists() && in_hand.exists());
    assert_eq!(fs::read(foreign.join("notes.txt")).unwrap(), b"mine");
    drop(adopter);
    remove_unfinished(&slot_dirs.scan());
    assert!(!in_hand.exists());
}

#[test]
fn the_client_of_a_slot_is_the_marked_start_of_its_name() {
    let dir = tempfile::tempdir().unwrap();
    let client = |name| files::marked_client(dir.path(), name);
    assert_eq!(client("web-shop-central"), None);
    fs::write(files::client_mark(dir.path(), "web-shop"), "").unwrap();
    for name in ["web-shop", "web-shop-central", "web-shop-eu-west"] {
        assert_eq!(client(name).as_deref(), Some("web-shop"), "{name}");
    }
}

#[test]
fn the_ring_directory_of_a_waiting_run_gets_no_share_of_the_memory() {
    let dir = tempfile::tempdir().unwrap();
    let slot_dirs = slot_dirs(dir.path());
    let [own, _starting, closed, recovered] = [(); 4].map(|()| slot_dirs.create().unwrap());
    drop(closed);
    fs::write(recovered.spool_dir().join("ledger"), b"").unwrap();

    assert_eq!(arenas_beside(own.arena_path().parent().unwrap()).len(), 2);
}
