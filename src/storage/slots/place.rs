//! Chooses where a client with a server keeps its records, if no option names a directory.
//! [`choose`] is the whole policy, and is pure.
//!
//! | The first that applies | Spool | Rings |
//! |---|---|---|
//! | `$STATE_DIRECTORY` is set | `$STATE_DIRECTORY/logdrive` | Shared memory |
//! | `/var/tmp` is unusable, or would not last longer | Shared memory | Shared memory |
//! | A container | `/var/tmp/logdrive-UID` | The same |
//! | A host | `/var/tmp/logdrive-UID` | Shared memory |
//!
//! If the disk fills up or fails later, the process [gives it up](give_up_disk), and its clients
//! continue with new runs in shared memory.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use crate::storage::slots::environment::{Environment, Platform};
use crate::storage::slots::{pointers, private_root};
use crate::sys::fs::file::{self, FileSystem};

/// The space that a default spool leaves free on its disk. A disk with less could not hold twice
/// what shared memory does, and other programs need the rest more.
const DISK_FREE_BYTES_MIN: u64 = 128 << 20;

/// Whether a default disk has failed or filled up, in this process or in one that has forked it.
static HAS_DISK_FAILED: AtomicBool = AtomicBool::new(false);

/// A row of the table above.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// The directory that systemd gives the service.
    StateDirectory,
    /// Shared memory, for want of a disk.
    SharedMemory(Reason),
    /// `/var/tmp` in a container.
    Container,
    /// `/var/tmp` on a host.
    Host,
}

/// Why the spool is not on a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The container's file system ends with it, but its shared memory does not.
    OutlivesContainer,
    /// systemd removes `/var/tmp` when the unit stops.
    PrivateTmp,
    Tmpfs,
    /// The directory cannot be created, or another user could have prepared it.
    Unusable,
    ReadOnly,
    Full,
    Failed,
}

impl Reason {
    pub fn text(self) -> &'static str {
        match self {
            Self::OutlivesContainer => "that outlasts this container's own file system",
            Self::PrivateTmp => "systemd removes this unit's /var/tmp at each stop",
            Self::Tmpfs => "/var/tmp is a tmpfs",
            Self::Unusable => "this user can have no private directory in /var/tmp",
            Self::ReadOnly => "/var/tmp is read-only",
            Self::Full => "/var/tmp is nearly full",
            Self::Failed => "the disk has failed",
        }
    }
}

/// What the choice depends on.
#[derive(Clone, Copy, Debug)]
struct Facts {
    platform: Platform,
    has_disk_failed: bool,
    /// Whether `$STATE_DIRECTORY` is set, and can hold a spool.
    has_state_directory: bool,
    /// Why `/var/tmp` cannot hold one.
    var_tmp_obstacle: Option<Reason>,
}

fn choose(facts: Facts) -> Place {
    if facts.has_disk_failed {
        return Place::SharedMemory(Reason::Failed);
    }
    if facts.has_state_directory {
        return Place::StateDirectory;
    }

    match (facts.platform, facts.var_tmp_obstacle) {
        (Platform::ContainerWithOuterMemory, _) => Place::SharedMemory(Reason::OutlivesContainer),
        (Platform::PrivateUnit, _) => Place::SharedMemory(Reason::PrivateTmp),
        (Platform::Container | Platform::Host, Some(reason)) => Place::SharedMemory(reason),
        (Platform::Container, None) => Place::Container,
        (Platform::Host, None) => Place::Host,
    }
}

impl Place {
    /// Returns the place for the present user, and creates its root directory on the disk.
    pub(crate) fn current() -> Self {
        let environment = Environment::get();
        let state_root = environment.state_root.as_deref();

        choose(Facts {
            platform: environment.platform,
            has_disk_failed: has_given_up_disk(),
            has_state_directory: state_root.is_some_and(|root| obstacle(root).is_none()),
            var_tmp_obstacle: obstacle(&pointers::own_dir()),
        })
    }

    /// Returns the spool root, unless that is in shared memory.
    pub(crate) fn disk_root(self) -> Option<PathBuf> {
        match self {
            Self::StateDirectory => Environment::get().state_root.clone(),
            Self::SharedMemory(_) => None,
            Self::Container | Self::Host => Some(pointers::own_dir()),
        }
    }
}

/// Makes shared memory the place of all later runs of this process.
pub(crate) fn give_up_disk() {
    // Relaxed: it guards no data.
    HAS_DISK_FAILED.store(true, Ordering::Relaxed);
}

pub(crate) fn has_given_up_disk() -> bool {
    // Relaxed: it guards no data.
    HAS_DISK_FAILED.load(Ordering::Relaxed)
}

pub(super) fn is_nearly_full(system: &FileSystem) -> bool {
    system.free_bytes < DISK_FREE_BYTES_MIN
}

/// Returns whether the default root on the disk may hold rings too.
pub fn may_have_rings_on_disk() -> bool {
    Environment::get().platform == Platform::Container
}

/// Returns where a client of this user that starts now has its rings, if it sets no directory.
/// That depends on whether it has a server.
pub fn default_ring_roots() -> Vec<PathBuf> {
    let is_on_disk = may_have_rings_on_disk() && Place::current() == Place::Container;
    std::iter::once(super::default_root()).chain(is_on_disk.then(pointers::own_dir)).collect()
}

/// Returns why `root` cannot hold a spool that survives a reboot. Otherwise it exists afterwards.
fn obstacle(root: &Path) -> Option<Reason> {
    let Some(system) = root.parent().and_then(|parent| FileSystem::of(parent).ok()) else {
        return Some(Reason::Unusable);
    };

    if system.is_tmpfs() {
        Some(Reason::Tmpfs)
    } else if is_nearly_full(&system) {
        Some(Reason::Full)
    } else if !private_root::has_safe_parent(root) || private_root::create(root).is_err() {
        Some(Reason::Unusable)
    } else if file::is_read_only(root) {
        Some(Reason::ReadOnly)
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_row_that_applies_is_chosen() {
        use Platform::{Container, ContainerWithOuterMemory, Host, PrivateUnit};
        use Reason::{Failed, Full, OutlivesContainer, PrivateTmp, Tmpfs, Unusable};

        for (platform, has_state_directory, var_tmp_obstacle, expected) in [
            (Host, true, None, Place::StateDirectory),
            (PrivateUnit, true, Some(Tmpfs), Place::StateDirectory),
            (Container, true, None, Place::StateDirectory),
            (ContainerWithOuterMemory, false, None, Place::SharedMemory(OutlivesContainer)),
            (PrivateUnit, false, None, Place::SharedMemory(PrivateTmp)),
            (Host, false, Some(Tmpfs), Place::SharedMemory(Tmpfs)),
            (Host, false, Some(Full), Place::SharedMemory(Full)),
            (Container, false, Some(Unusable), Place::SharedMemory(Unusable)),
            (Container, false, None, Place::Container),
            (Host, false, None, Place::Host),
        ] {
            let facts =
                Facts { platform, has_disk_failed: false, has_state_directory, var_tmp_obstacle };
            assert_eq!(choose(facts), expected, "{facts:?}");

            let failed = Facts { has_disk_failed: true, ..facts };
            assert_eq!(choose(failed), Place::SharedMemory(Failed), "{failed:?}");
        }
    }
}
