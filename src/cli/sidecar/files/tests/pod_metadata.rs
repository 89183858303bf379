//! How long lines wait for their pod's metadata, and how long that is kept.

use super::*;
use crate::sidecar::kubernetes::{PodKey, PodMetadata};

const LOG: &str = "shop_web_1/app/0.log";
const LINE: &str = "2026-01-01T00:00:00.0Z stdout F text\n";

/// A source that has just found a line of an unknown pod.
fn waiting() -> Rig {
    let mut rig = Rig::new("*/*/*.log", "");
    rig.start();
    rig.control.pods.set_node(Some("node-1"));
    rig.append(LOG, LINE);
    while rig.control.unread().files == 0 {
        rig.round(100);
    }
    rig.run(1);
    assert!(rig.shipped.is_empty());
    rig
}

/// Answers the requests for a list, without the unknown pod.
pub(super) fn list(rig: &Rig) {
    let refresh = rig.control.pods.begin_refresh();
    rig.control.pods.finish_refresh(refresh);
}

#[test]
fn an_unknown_pod_waits_only_once() {
    let mut rig = waiting();
    rig.run(1);
    list(&rig);
    rig.run(1);
    assert!(rig.shipped.is_empty());
    rig.run(5);
    assert_eq!(rig.shipped.len(), 1);
    rig.append(LOG, LINE);
    rig.run(2);
    assert_eq!(rig.shipped.len(), 2);
    assert_eq!(rig.control.metrics().unknown_pod_records, 2);
    assert_eq!(rig.warnings.matches("without pod metadata").count(), 1);
}

#[test]
fn an_unknown_pod_waits_as_long_as_the_server_does_not_answer() {
    let mut rig = waiting();
    rig.run(600);
    assert!(rig.shipped.is_empty());

    rig.control.pods.insert(PodKey::new("shop", "web", "1"), PodMetadata::excluded(), false);
    rig.run(1);
    assert_eq!((rig.shipped.len(), rig.control.filtered()), (0, 1));
}

#[test]
#[cfg(target_os = "linux")]
fn a_deleted_file_waits_only_for_the_answer() {
    let mut rig = waiting();
    rig.remove(LOG);
    rig.run(1);
    assert!(rig.shipped.is_empty());

    list(&rig);
    rig.run(1);
    assert_eq!(rig.shipped.len(), 1);
}

#[test]
fn a_shutdown_waits_only_for_the_answer() {
    let mut rig = waiting();
    rig.control.finish(false);
    rig.run(1);
    assert!(rig.shipped.is_empty());

    list(&rig);
    rig.run(1);
    assert_eq!(rig.shipped.len(), 1);
}

#[test]
fn a_deleted_pod_is_kept_until_its_files_are_read() {
    let mut rig = waiting();
    let deleted = PodKey::new("shop", "web", "1");
    let running = PodKey::new("shop", "web", "2");
    rig.control.pods.insert(deleted.clone(), PodMetadata::default(), true);
    rig.control.pods.insert(running.clone(), PodMetadata::default(), false);
    rig.is_spool_full = true;
    rig.remove(LOG);
    rig.run(200);
    rig.is_spool_full = false;
    rig.run(120);
    assert_eq!(rig.shipped.len(), 1);
    assert_eq!(rig.control.metrics().unknown_pod_records, 0);
    assert!(rig.control.pods.get(&deleted).is_none());
    assert!(rig.control.pods.get(&running).is_some());
}
