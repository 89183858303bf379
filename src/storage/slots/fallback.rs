//! The directories in shared memory to which clients fall back if they cannot use `state.dir`.
//!
//! ```text
//! <default root>/@fallback-<checksum of state.dir>/<name>/@slots/<instance>/
//! ```
//!
//! Each `state.dir` has its own, because instances of one name may differ in their credentials.

use std::path::{Path, PathBuf};

use crate::primitives::checksum::crc32c;
use crate::storage::slots::inventory::Scan;
use crate::storage::slots::roots::default_root;
use crate::storage::slots::{FoundSlot, Owners, StatsFileReader, search};

/// No application's name starts with `@`.
const PREFIX: &str = "@fallback-";

/// Returns the root directory that takes the place of `state_dir`.
pub(crate) fn root_of(state_dir: &Path) -> PathBuf {
    let checksum = crc32c(normalized(state_dir).as_os_str().as_encoded_bytes());
    default_root().join(format!("{PREFIX}{checksum:08x}"))
}

/// Lists the fallback roots in `root`. Only a user's default root has any.
pub fn roots_in(scan: &Scan, root: &Path) -> Vec<PathBuf> {
    let listing = scan.listing(root);
    listing.texts().filter(|name| name.starts_with(PREFIX)).map(|name| root.join(name)).collect()
}

/// Lists the slots that release 0.2.5 has put into the default root itself, in place of
/// `state_dir`. Only their last statistics tell them from those of other instances.
pub fn find_in_default_root(state_dir: &Path) -> Vec<FoundSlot> {
    let root = default_root();
    if root == state_dir {
        return Vec::new();
    }

    let problem = format!("cannot use state.dir: {}", normalized(state_dir).display());
    let texts = [format!("{problem}: "), format!("{problem} has no space")];
    let mut slots = search(&Scan::default(), std::slice::from_ref(&root), None, Owners::Any);
    slots.retain(|slot| {
        let file = StatsFileReader::open(&slot.ring_dir, slot.instance).ok();
        let statistics = file.and_then(|file| file.read()).unwrap_or_default();
        slot.ring_root() == root && texts.iter().any(|it| statistics.contains(it))
    });
    slots
}

/// Links stay unresolved, because their targets may appear only with the volume.
fn normalized(dir: &Path) -> PathBuf {
    std::path::absolute(dir).as_deref().unwrap_or(dir).components().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_is_stable_for_each_spelling_of_a_directory() {
        for spelling in ["/var/lib/shop", "/var/lib/shop/", "/var//lib/./shop"] {
            let root = root_of(Path::new(spelling));
            assert_eq!(root, default_root().join("@fallback-78a13321"), "{spelling}");
        }
        assert_ne!(root_of(Path::new("/var/lib/shop")), root_of(Path::new("/var/lib/shop2")));
    }
}
