//! Lists the root directories that may hold a client's slots. Adoption, the warnings and the tools
//! all take them from [`Base::roots`].

use std::path::{Path, PathBuf};

use crate::config::Settings;
use crate::storage::slots::environment::Environment;
use crate::storage::slots::roots::{default_root, ring_dir_of, roots_below};
use crate::storage::slots::{fallback, pointers, private_root};

/// The directory from which a client's roots follow, apart from a `spool.dir`. Clients with
/// different bases keep their slots apart, even if they have the same name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Base {
    /// Each run chooses a [`Place`](super::Place).
    Default,
    /// `ring.dir`, or shared memory for a client that has no use for the other default roots.
    RingDir(PathBuf),
    /// `state.dir`.
    StateDir(PathBuf),
}

impl Base {
    pub(crate) fn of(settings: &Settings) -> Self {
        // A temporary client must not take more than it was given.
        let is_directed =
            !settings.client.behaviour.searches_whole_service && settings.spool.dir.is_some();

        match ring_dir_of(settings) {
            Some(dir) if settings.has_rings_in_state_dir() => Self::StateDir(absolute(dir)),
            Some(dir) => Self::RingDir(absolute(dir)),
            None if has_server(settings) && !is_directed => Self::Default,
            None => Self::RingDir(default_root()),
        }
    }

    /// Returns the base for a directory that the user has passed to a tool.
    pub fn of_dir(dir: &Path) -> Self {
        if dir == default_root() { Self::Default } else { Self::StateDir(dir.to_owned()) }
    }

    /// Lists the roots in which any run with this base may have left a spool, because circumstances
    /// change between runs. The first is the usual root of the rings.
    pub fn roots(&self) -> Vec<PathBuf> {
        match self {
            Self::Default => {
                let on_disks = [Some(pointers::own_dir()), Environment::get().state_root.clone()];
                let trusted = on_disks.into_iter().flatten().filter(|root| {
                    private_root::is_private(root) && private_root::has_safe_parent(root)
                });
                std::iter::once(default_root()).chain(trusted).collect()
            }
            Self::RingDir(dir) => vec![dir.clone()],
            Self::StateDir(dir) => vec![dir.clone(), fallback::root_of(dir)],
        }
    }

    /// Lists the roots that earlier runs may have had as their base, or fallen back to. Pointers
    /// and backlog markers are filed under them.
    pub(crate) fn ring_roots(&self) -> Vec<PathBuf> {
        match self {
            Self::Default => vec![default_root()],
            Self::RingDir(_) => self.roots(),
            // The runs before `state.dir`, and the fallbacks of 0.2.5, had rings in the last one.
            Self::StateDir(_) => [self.roots(), vec![default_root()]].concat(),
        }
    }
}

/// Lists the spool roots that earlier runs with other options have had. A client warns of their
/// backlogs, but does not adopt them.
pub fn former_roots(settings: &Settings) -> Vec<PathBuf> {
    let base = Base::of(settings);
    let is_state_dir = matches!(base, Base::StateDir(_));
    if !has_server(settings) {
        return Vec::from_iter(is_state_dir.then(default_root));
    }

    let name = &settings.service.name;
    let mut roots = if is_state_dir { Base::Default.roots() } else { Vec::new() };
    roots.extend(pointers::spool_roots(name, &base.ring_roots()));
    if let Base::StateDir(dir) = &base {
        // A new container has no pointers, but its volume may have been `spool.dir`'s parent.
        roots.extend(roots_below(dir, name));
    }
    roots
}

/// Returns false for a client that has only local outputs. It starts faster without `/var/tmp`.
pub(crate) fn has_server(settings: &Settings) -> bool {
    let members = &settings.service.members;
    !settings.client.is_in_memory && members.iter().any(|it| !it.adopter.destination().is_local())
}

/// The host may change its working directory later, so paths are made absolute if possible.
pub(super) fn absolute(dir: &Path) -> PathBuf {
    std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned())
}
