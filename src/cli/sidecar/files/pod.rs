//! The names that the paths of a container's log file imply.
//!
//! ```text
//! /var/log/containers/POD_NAMESPACE_CONTAINER-ID.log       a link to
//! /var/log/pods/NAMESPACE_POD_UID/CONTAINER/RESTART.log    with Docker, a link to
//! /var/lib/docker/containers/ID/ID-json.log
//! ```

use std::path::{Path, PathBuf};

use crate::sidecar::kubernetes::PodKey;

const ID_BYTES: usize = 64;

type Attribute<'a> = (&'static str, &'a str);

/// The attributes of the matched `path` and of the `links` that it leads through.
pub(super) fn attributes<'a>(path: &'a Path, links: &'a [PathBuf]) -> Vec<Attribute<'a>> {
    let mut attributes: Vec<Attribute<'a>> = Vec::new();
    // The runtime's own paths come last, and are more reliable than a link that anyone may name.
    for (name, value) in links.iter().rev().map(PathBuf::as_path).chain([path]).flat_map(of_path) {
        if attributes.iter().all(|(known, _)| *known != name) {
            attributes.push((name, value));
        }
    }
    attributes
}

/// Returns the pod that `path` or its `links` belong to.
pub(crate) fn key(path: &Path, links: &[PathBuf]) -> Option<PodKey> {
    let attributes = attributes(path, links);
    let value = |name| attributes.iter().find(|(known, _)| *known == name).map(|(_, value)| *value);
    Some(PodKey::new(value("namespace")?, value("pod")?, value("pod_uid")?))
}

pub(crate) fn is_container_path(path: &Path) -> bool {
    !of_path(path).is_empty()
}

/// Returns whether the container has the name that the chart and the examples give to logdrive's.
pub(crate) fn is_of_logdrive(path: &Path) -> bool {
    of_path(path).contains(&("container", "logdrive"))
}

/// Recognizes a container path by its last components, since the directories may be mounted
/// anywhere.
fn of_path(path: &Path) -> Vec<Attribute<'_>> {
    let mut parts = path.iter().rev().map(|part| part.to_str().unwrap_or_default());
    let [file, parent, grandparent, root] = [(); 4].map(|()| parts.next().unwrap_or_default());

    let (restart, extension) = file.split_once('.').unwrap_or((file, ""));
    let uid = grandparent.splitn(3, '_').nth(2).unwrap_or_default();
    let is_pod = !uid.is_empty()
        && uid.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-')
        && restart.parse::<u32>().is_ok()
        && extension.starts_with("log");
    if is_pod || root == "pods" {
        let names = ["namespace", "pod", "pod_uid"].into_iter().zip(grandparent.splitn(3, '_'));
        return names.chain([("container", parent), ("restart", restart)]).collect();
    }

    if let Some((names, id)) = file.strip_suffix(".log").and_then(|stem| stem.rsplit_once('-'))
        && is_id(id)
        && names.split('_').count() == 3
    {
        let names = ["pod", "namespace", "container"].into_iter().zip(names.split('_'));
        return names.chain([("container_id", id)]).collect();
    }

    if grandparent == "containers" || is_id(parent) {
        return vec![("container_id", parent)];
    }
    Vec::new()
}

fn is_id(text: &str) -> bool {
    text.len() == ID_BYTES && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}
