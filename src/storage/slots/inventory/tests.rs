//! Tests the answers of an inventory on slots that exist only as facts.

use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use super::entry::Facts;
use super::*;
use crate::config::{Config, writer_settings};
use crate::storage::slots::SlotDirs;
use crate::storage::slots::notes::Notes;

/// Returns the inventory of a client for `kafka://here` that has a `spool.dir`. `slots` describes
/// each slot with words, and separates them with commas. Their instances are numbered from 1.
///
/// Without a word, a slot is an orphan of that client, with no arena and no segment.
pub(crate) fn assumed(slots: &str) -> Inventory {
    let url = "kafka://here/t?name=shop&ring.dir=/absent/ring&spool.dir=/absent/spool";
    let slot_dirs = SlotDirs::of(&Config::from_url(url).unwrap().settings().unwrap());
    let described = slots.split(',').filter(|words| !words.is_empty()).zip(1..);
    Inventory {
        entries: described.map(|(words, number)| Rc::new(entry(words, number))).collect(),
        locations: slot_dirs.locations(),
        searcher: slot_dirs.searcher,
        listings: Vec::new(),
        index: Rc::default(),
        lost_rings: Vec::new(),
    }
}

fn entry(words: &str, instance: u8) -> Entry {
    let has = |word| words.split(' ').any(|it| it == word);
    let number = |prefix| {
        let text = words.split(' ').find_map(|it| it.strip_prefix(prefix));
        text.map_or(0, |text| text.parse::<u32>().unwrap())
    };
    let spool = if has("in-memory") { "/absent/ring" } else { "/absent/spool" };
    let server = if has("elsewhere") { "kafka://there:9092" } else { "kafka://here:9092" };
    let notes = Notes {
        settings: Some(writer_settings::with_worker("format=text&worker=0", number("worker="))),
        is_adopted: has("adopted"),
        is_discarded: has("discarded"),
        ..Notes::default()
    };
    let is_locked = has("running") || has("adopted");
    let facts = Facts {
        lock: Ok(is_locked).into(),
        names: Some(("/absent".into(), "owner".to_owned())).into(),
        may_be_adopted: (!is_locked && !has("lost-lock")).into(),
        is_slot: (!has("only-rings")).into(),
        destination: Destination::parse(server).into(),
        slot_notes: notes.clone().into(),
        notes: notes.into(),
        created: Some(UNIX_EPOCH + Duration::from_secs(number("created=").into())).into(),
        has_arena: has("arena").into(),
        segment_bytes: u64::from(number("bytes=")).into(),
    };
    let location = Location::new(Path::new("/absent/ring"), Path::new(spool), "shop");
    Entry { location, instance: InstanceId([instance; 16]), facts }
}

fn numbers(slots: Vec<&Entry>) -> Vec<u8> {
    slots.iter().map(|slot| slot.instance.0[0]).collect()
}

#[test]
fn a_slot_is_an_orphan_without_a_lock_and_an_owner_and_ours_by_its_destination() {
    // The slot, whether it is an orphan, and whether it is to be adopted.
    for (slot, is_orphan, is_adopted) in [
        ("arena", true, true),
        ("in-memory", true, true),
        ("running", false, false),
        ("adopted", false, false),
        ("lost-lock", false, false),
        ("in-memory only-rings", false, false),
        ("elsewhere", true, false),
        ("elsewhere discarded", true, true),
    ] {
        let inventory = assumed(slot);
        assert_eq!(inventory.orphans().len(), usize::from(is_orphan), "{slot}");
        assert_eq!(inventory.has_orphans(), is_adopted, "{slot}");
        assert!(!inventory.is_vacant(), "{slot}");
        assert!(inventory.without(InstanceId([1; 16])).is_vacant(), "{slot}");
    }
}

#[test]
fn the_quota_counts_our_slots_under_the_spool_root() {
    // The slot, what it adds to the quota, and how much of that is an orphan's.
    for (slot, bytes, orphan_bytes) in [
        ("bytes=5", 5, 5),
        ("bytes=5 adopted", 5, 5),
        ("bytes=5 running", 5, 0),
        ("bytes=5 elsewhere", 0, 0),
        ("bytes=5 in-memory", 0, 0),
    ] {
        let inventory = assumed(slot);
        assert_eq!(inventory.segment_bytes(), bytes, "{slot}");
        assert_eq!(inventory.orphan_bytes(), orphan_bytes, "{slot}");
    }
}

#[test]
fn only_our_orphans_are_reclaimed_and_the_oldest_first() {
    let inventory = assumed(
        "created=9, created=3, arena, arena in-memory, in-memory, arena running, running, \
         arena elsewhere, elsewhere discarded",
    );
    assert_eq!(numbers(inventory.reclaimable_with_arena()), [3, 4]);
    let without_arena = inventory.reclaimable_without_arena();
    assert_eq!(Vec::from_iter(without_arena.iter().map(|(instance, _)| instance.0[0])), [2, 1]);
}

/// Leaves `count` settled orphans of the client with `url`, and writes their index.
fn pile_up(url: &str, count: usize) -> SlotDirs {
    let slot_dirs = SlotDirs::of(&Config::from_url(url).unwrap().settings().unwrap());
    for _ in 0..count {
        let mut slot = slot_dirs.create().unwrap();
        std::fs::write(slot.spool_dir().join("1.seg"), "records").unwrap();
        slot.close_rings();
    }
    slot_dirs.scan().write_index(&[]).unwrap();
    slot_dirs
}

#[test]
fn the_index_bounds_a_scan_and_changes_no_sum() {
    let dir = tempfile::tempdir().unwrap();
    let url = |server| format!("kafka://{server}/t?name=shop&ring.dir={}", dir.path().display());
    let slot_dirs = pile_up(&url("here"), 100);
    let sums = |it: &Inventory| {
        let reclaimable = std::collections::BTreeSet::from_iter(it.reclaimable_without_arena());
        (it.segment_bytes(), it.orphan_bytes(), it.orphan_overhead_bytes(), reclaimable)
    };

    let (brief, whole) = (slot_dirs.scan(), slot_dirs.clone().without_index().scan());
    assert_eq!((brief.orphans().len(), whole.orphans().len()), (16, 100));
    assert_eq!(sums(&brief), sums(&whole));
    assert_eq!(pile_up(&url("there"), 0).scan().orphans().len(), 100, "another destination");

    let newest = whole.reclaimable_without_arena().pop().unwrap().0;
    std::fs::remove_dir_all(slot_dirs.location().spool_dir(newest)).unwrap();
    assert_eq!(slot_dirs.scan().segment_bytes(), whole.segment_bytes() / 100 * 99);

    let path = brief.index_path().unwrap();
    let text = std::fs::read_to_string(&path).unwrap();
    std::fs::write(&path, &text[..text.len() / 2]).unwrap();
    assert_eq!(slot_dirs.scan().orphans().len(), 99, "a damaged index");
}

#[test]
fn the_index_hides_no_slot_from_its_ancestor() {
    let dir = tempfile::tempdir().unwrap();
    let slot_dirs = pile_up(&format!("kafka://a/t?ring.dir={}", dir.path().display()), 100);
    let newest = slot_dirs.scan().reclaimable_without_arena().pop().unwrap().0;
    let mut slot = slot_dirs.adopt(&slot_dirs.location(), newest).unwrap();
    slot.notes.ancestors = vec![process::token()];
    drop(slot);

    // The first write drops the slot's row, and the second adds it again.
    slot_dirs.scan().write_index(&[newest]).unwrap();
    slot_dirs.scan().write_index(&[]).unwrap();
    let inventory = slot_dirs.scan();
    assert!(inventory.has_skipped());
    assert_eq!(Vec::from_iter(inventory.inherited().map(|slot| slot.instance)), [newest]);
}

#[test]
fn a_directory_that_cannot_be_listed_is_not_vacant() {
    let dir = tempfile::tempdir().unwrap();
    let slot_dirs = SlotDirs::new(Some(dir.path()), None, "shop");
    assert!(slot_dirs.scan().is_vacant());
    std::fs::write(dir.path().join("shop"), "").unwrap();
    assert!(!slot_dirs.scan().is_vacant());
}

#[test]
fn rings_without_a_spool_root_are_found_in_the_same_scan_once_a_slot_has_created_it() {
    let dir = tempfile::tempdir().unwrap();
    let spool = dir.path().join("spool");
    let slot_dirs = SlotDirs::new(Some(&dir.path().join("ring")), Some(&spool), "shop");
    drop(slot_dirs.create().unwrap());
    std::fs::remove_dir_all(&spool).unwrap();
    let scan = Scan::default();
    assert!(!slot_dirs.inventory(&scan).has_orphans(), "the disk may be unmounted");
    let _own = slot_dirs.create().unwrap();
    assert!(slot_dirs.inventory(&scan).has_orphans());
}
