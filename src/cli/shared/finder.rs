//! Finds the slots on this host, for `top`, `spool`, `drain` and the other tools.
//!
//! A ring directory leads to every slot that has its arena there. After a reboot it is gone, and
//! the default roots and pointers lead to the spool directories instead. No slot is locked or
//! changed.

use std::collections::BTreeSet;
use std::error::Error;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io, slice};

use logdrive::internals::cli::config::{option_in_url, writer_settings};
use logdrive::internals::cli::record::line;
use logdrive::internals::cli::slots;
use logdrive::internals::cli::slots::pointers::Pointer;
use logdrive::internals::cli::slots::{
    Base, Erased, FoundSlot, Owners, Scan, erased_in, fallback, marked_roots, pointers,
};
use logdrive::internals::cli::sys::file::effective_user;
use logdrive::internals::cli::util::{shell, sort};

/// The path of the shared-memory tmpfs, relative to the root directory of the host or a container.
const SHARED_MEMORY: &str = "dev/shm";
/// The name prefix of each user's default directories.
const USER_PREFIX: &str = "logdrive-";
/// Where systemd keeps the runtime directories of units, and the ring directory that is searched in
/// each. A unit with a dynamic user loses its files in `/dev/shm` at every stop.
const RUNTIME: &str = "/run";
const RUNTIME_RINGS: &str = "logdrive";
/// The slots of containers are reached through this directory.
pub(crate) const PROCESSES: &str = "/proc";
const URL_VARIABLE: &str = "LOGDRIVE_URL";
const STATE_VARIABLE: &str = "LOGDRIVE_STATE_DIR";
const RING_VARIABLE: &str = "LOGDRIVE_RING_DIR";
const SPOOL_VARIABLE: &str = "LOGDRIVE_SPOOL_DIR";
/// The most directories that a message lists.
const SHOWN_MAX: usize = 8;

/// A ring directory.
struct Place {
    root: PathBuf,
    /// The directory that its processes see as `/`, which differs in a container.
    seen_as_root: PathBuf,
}

impl Place {
    fn on_host(root: PathBuf) -> Self {
        Self { root, seen_as_root: PathBuf::from("/") }
    }
}

/// The directories in which slots are searched.
#[derive(Default)]
pub(crate) struct Finder {
    places: Vec<Place>,
    /// The directories that hold only spools.
    spool_roots: BTreeSet<PathBuf>,
    /// The slots of which only a backlog marker is left.
    erased: Vec<Erased>,
    /// The directories that the user has named, any of which may be a `state.dir`.
    named: Vec<PathBuf>,
}

impl Finder {
    /// Searches only the [roots](Base::roots) for `dirs`. Each is a `state.dir`, `ring.dir` or
    /// `spool.dir`.
    pub(crate) fn in_dirs(dirs: &[PathBuf]) -> Self {
        let mut finder = Self { named: dirs.to_owned(), ..Self::default() };
        for dir in dirs {
            finder.add(&Base::of_dir(dir));
        }
        finder
    }

    fn add(&mut self, base: &Base) {
        let has_only_spools = *base == Base::Default && !slots::may_have_rings_on_disk();
        let mut roots = base.roots().into_iter();
        self.places.extend(roots.next().map(Place::on_host));

        let others = roots.filter(|root| root.exists());
        if has_only_spools {
            self.spool_roots.extend(others);
        } else {
            self.places.extend(others.map(Place::on_host));
        }
    }

    /// Searches `dir`, and the spool directories of the clients that have it as their `ring.dir`.
    pub(crate) fn from_dir(dir: &Path) -> Self {
        let is_same = |ring: &Path| {
            ring == dir || ring.canonicalize().is_ok_and(|it| dir.canonicalize().ok() == Some(it))
        };
        let mut finder = Self::in_dirs(&[dir.to_owned()]);
        finder.spool_roots.extend(pointed_roots(&|pointer| is_same(&pointer.ring)));
        finder
    }

    /// Like [`Finder::for_service`], but also searches every ring directory that has a backlog.
    pub(crate) fn anywhere(name: &str) -> Self {
        let mut finder = Self::for_service(Some(name));
        if ring_variable().is_none() {
            finder.spool_roots.extend(dirs_of_pointers().iter().flat_map(|dir| marked_roots(dir)));
        }
        finder
    }

    /// Searches the default directories, and those in the environment. For the root user, this
    /// covers all users and containers.
    pub(crate) fn on_host() -> Self {
        let mut finder = Self::default();
        finder.add(&Base::Default);
        finder.places.extend(ring_variable().map(Place::on_host));
        if effective_user() == 0 {
            finder.add_all_users();
        } else {
            finder.places.extend(state_dirs(&pointers::own_dir(), Path::new("/")));
        }

        let pointed = spool_roots(&|pointer| is_searched(&finder.places, &pointer.ring));
        finder.spool_roots.extend(pointed);
        finder
    }

    /// Adds the default directories of all users, units and containers.
    fn add_all_users(&mut self) {
        let of_units = entries(Path::new(RUNTIME)).into_iter().map(|unit| unit.join(RUNTIME_RINGS));
        let of_units = of_units.filter(|dir| is_directory(dir));
        self.places.extend(of_units.map(Place::on_host));

        let processes = entries(Path::new(PROCESSES)).into_iter().filter(|path| is_number(path));
        let roots = [PathBuf::from("/")].into_iter().chain(processes.map(|path| path.join("root")));
        let mut seen = BTreeSet::new();
        for root in roots {
            // Most processes share one mount, which is listed only once.
            let Ok(metadata) = fs::metadata(root.join(SHARED_MEMORY)) else { continue };
            if seen.insert((metadata.dev(), metadata.ino())) {
                self.add_users_below(&root);
            }
        }
    }

    /// Adds the default directories of the processes whose root directory is `root`.
    fn add_users_below(&mut self, root: &Path) {
        let place = |dir| Place { root: dir, seen_as_root: root.to_owned() };
        self.places.extend(dirs_of_users(&root.join(SHARED_MEMORY)).into_iter().map(place));

        // Only a container has rings on its disk.
        let may_have_rings = root != Path::new("/") || slots::may_have_rings_on_disk();
        let on_disk = dirs_of_users(&below(root, Path::new(pointers::PARENT)));
        for dir in on_disk.into_iter().filter(|dir| is_directory(dir)) {
            self.places.extend(state_dirs(&dir, root));
            if may_have_rings {
                self.places.push(place(dir));
            } else {
                self.spool_roots.insert(dir);
            }
        }
    }

    /// Searches for the spools of the service `name`, or of all. This is [`Finder::on_host`], but a
    /// ring directory in the environment keeps its clients apart from all others. It also finds the
    /// slots that a reboot has erased.
    pub(crate) fn for_service(name: Option<&str>) -> Self {
        if let Some(ring) = ring_variable() {
            let roots = Base::of_dir(&ring).roots();
            let is_own = |root: &Path| roots.iter().any(|own| own == root);
            let mut finder = Self::in_dirs(&[ring]);
            finder.spool_roots.extend(spool_roots(&|pointer| is_own(&pointer.ring)));
            finder.erased = erased(&|slot| is_own(slot.ring_root()));
            return finder;
        }

        let mut finder = Self::on_host();
        if let Some(name) = name {
            // The service may have a ring directory of its own.
            finder.spool_roots.extend(spool_roots(&|pointer| may_belong_to(name, &pointer.name)));
        }
        finder.erased = erased(&|slot| match name {
            Some(name) => has_name(slot, name),
            None => is_searched(&finder.places, slot.ring_root()),
        });
        finder
    }

    /// Returns the slots of which only a backlog marker is left. They are among the
    /// [`Finder::slots`].
    pub(crate) fn erased(&self) -> &[Erased] {
        &self.erased
    }

    pub(crate) fn ring_roots(&self) -> impl Iterator<Item = PathBuf> {
        let roots = self.places.iter().map(|place| place.root.clone());
        roots.clone().chain(roots.flat_map(|root| fallback::roots_in(&Scan::default(), &root)))
    }

    /// Returns every directory that is searched, each once.
    pub(crate) fn roots(&self) -> Vec<PathBuf> {
        let mut seen = BTreeSet::new();
        let roots = self.ring_roots().chain(self.spool_roots.iter().cloned());
        roots.filter(|root| seen.insert(root.clone())).collect()
    }

    /// Returns the slots, sorted by name and instance. Directories that cannot be listed are
    /// skipped.
    pub(crate) fn slots(&self) -> Vec<FoundSlot> {
        self.slots_of(&Scan::default())
    }

    /// Like [`Finder::slots`], but without those that `scan` skips.
    pub(crate) fn slots_of(&self, scan: &Scan) -> Vec<FoundSlot> {
        let mut slots = Vec::new();
        for Place { root, seen_as_root } in &self.places {
            let scan = scan.again_below(seen_as_root);
            slots.extend(slots::search(&scan, slice::from_ref(root), None, Owners::Any));
        }
        slots.extend(self.spool_roots.iter().flat_map(|root| slots::find_by(scan, root)));
        slots.extend(self.named.iter().flat_map(|dir| fallback::find_in_default_root(dir)));
        slots.extend(self.erased.iter().map(|erased| erased.slot.clone()));

        sort::by(&mut slots, |a, b| (&a.name, a.instance).cmp(&(&b.name, b.instance)));
        slots.dedup_by_key(|slot| slot.instance);
        slots
    }

    /// Says where nothing was found, and what that does not prove.
    pub(crate) fn explain_nothing(&self, name: Option<&str>) -> String {
        let roots = self.roots();
        let shown = roots.iter().take(SHOWN_MAX).map(|root| shown(root));
        let more = (roots.len() > SHOWN_MAX).then(|| format!("{} more", roots.len() - SHOWN_MAX));
        let name = name.map(|name| shell::flag("--name", name) + " ").unwrap_or_default();
        format!(
            "Searched {}.\n\
             If the service has another spool.dir, pass it. If it has another user, be that user.\n\
             This does not show that nothing was lost: a reboot erases the rings, and any spool \
             in shared memory.\n\
             To check what receivers have, run `logdrive verify {name}DIR`.",
            Vec::from_iter(shown.chain(more)).join(", "),
        )
    }
}

/// Returns the spool directory in the environment, and those of the pointers that are wanted.
fn spool_roots(is_wanted: &dyn Fn(&Pointer) -> bool) -> BTreeSet<PathBuf> {
    let mut roots = pointed_roots(is_wanted);
    roots.extend(spool_variable());
    roots.extend(dir_in_url_variable("spool.dir"));
    roots
}

fn pointed_roots(is_wanted: &dyn Fn(&Pointer) -> bool) -> BTreeSet<PathBuf> {
    let wanted =
        dirs_of_pointers().into_iter().flat_map(|dir| pointers::list(&dir)).filter(is_wanted);
    // One that is inaccessible may still have records.
    wanted.map(|pointer| pointer.spool).filter(|root| root.try_exists().unwrap_or(true)).collect()
}

fn erased(is_wanted: &dyn Fn(&FoundSlot) -> bool) -> Vec<Erased> {
    let all = dirs_of_pointers().into_iter().flat_map(|dir| erased_in(&dir));
    all.filter(|erased| is_wanted(&erased.slot)).collect()
}

fn dirs_of_pointers() -> Vec<PathBuf> {
    match effective_user() {
        0 => dirs_of_users(Path::new(pointers::PARENT)),
        _ => vec![pointers::own_dir()],
    }
}

/// Returns whether the `ring` root is one of `places`, or was searched before a reboot.
fn is_searched(places: &[Place], ring: &Path) -> bool {
    let shared_memory = Path::new("/").join(SHARED_MEMORY);
    let is_default = |root: &Path| is_of_user(root) && root.parent() == Some(&shared_memory);
    // A default root is the parent of its fallback roots.
    ring.ancestors().take(2).any(is_default) || places.iter().any(|place| place.root == ring)
}

/// Returns whether `name` is that of `service`, or looks like that of one of its destinations.
pub(crate) fn may_belong_to(name: &str, service: &str) -> bool {
    name.strip_prefix(service).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
}

/// Lists the slots whose spool is under one of the [roots](Base::roots) for `dir`. If it looks like
/// the wrong directory, the error suggests the right one.
pub(crate) fn slots_in(dir: &Path) -> Result<Vec<FoundSlot>, Box<dyn Error>> {
    let mut slots_found = fallback::find_in_default_root(dir);
    slots_found.retain(|slot| slot.spool_dir == slot.ring_dir);

    let others = Base::of_dir(dir).roots().split_off(1);
    slots_found.extend(others.iter().flat_map(|root| slots::find(root)).flatten());
    let has_others = others.iter().any(|root| root.exists());

    match slots::find(dir) {
        Ok(own) => slots_found.extend(own),
        // Neither a `state.dir` without its volume, nor shared memory after a reboot, need exist.
        Err(error) if error.kind() == io::ErrorKind::NotFound && has_others => {}
        Err(error) => return Err(format!("{}: {error}", dir.display()).into()),
    }

    let dir = std::path::absolute(dir)?;
    match slots::root_above(&dir) {
        Some(root) if slots_found.is_empty() => Err(inside_root(&dir, root).into()),
        Some(_) | None => Ok(slots_found),
    }
}

/// Returns the error message for a `dir` that was passed in place of the spool `root` above it.
pub(crate) fn inside_root(dir: &Path, root: &Path) -> String {
    format!("{} is inside a spool directory; use {}", dir.display(), root.display())
}

/// Returns whether `name` is that of the slot, of the client whose destination it belongs to, or
/// the [`reported_name`].
pub(crate) fn has_name(slot: &FoundSlot, name: &str) -> bool {
    slot.name == name || slot.service() == name || reported_name(slot) == name
}

/// Returns the name under which receivers know the run of `slot`.
pub(crate) fn reported_name(slot: &FoundSlot) -> String {
    let program = slot.notes.settings.as_deref().and_then(writer_settings::program);
    program.unwrap_or_else(|| slot.service().to_owned())
}

/// Lists the names of `slots`, which `--name` has excluded, since it may be misspelled.
pub(crate) fn other_names<'a>(slots: impl IntoIterator<Item = &'a FoundSlot>) -> Option<String> {
    let names = slots.into_iter().map(|slot| line::plain(slot.name.as_bytes()));
    let names = Vec::from_iter(BTreeSet::from_iter(names));
    (!names.is_empty()).then(|| format!("there are some of {}", names.join(", ")))
}

/// Returns a path that another process has chosen, without control characters.
pub(crate) fn shown(path: &Path) -> String {
    line::plain(path.as_os_str().as_encoded_bytes())
}

/// Returns the ring directory that the environment names.
pub(crate) fn ring_variable() -> Option<PathBuf> {
    variable(RING_VARIABLE).or_else(state_variable)
}

/// Returns the spool directory that the environment names.
pub(crate) fn spool_variable() -> Option<PathBuf> {
    variable(SPOOL_VARIABLE).or_else(state_variable)
}

pub(crate) fn state_variable() -> Option<PathBuf> {
    variable(STATE_VARIABLE).or_else(|| dir_in_url_variable("state.dir"))
}

/// A new container has no pointers, so the URL may be all that leads to its volume.
fn dir_in_url_variable(option: &str) -> Option<PathBuf> {
    let url = std::env::var(URL_VARIABLE).ok()?;
    std::path::absolute(option_in_url(&url, option)?).ok()
}

fn variable(name: &str) -> Option<PathBuf> {
    std::path::absolute(crate::shared::target::variable(name)?).ok()
}

/// Returns each `state.dir` to which the pointers in `dir` lead.
fn state_dirs(dir: &Path, seen_as_root: &Path) -> Vec<Place> {
    let owner = |dir: &Path| dir.symlink_metadata().ok().map(|it| it.uid());
    let mut roots = BTreeSet::new();
    for pointer in pointers::list(dir).iter().filter(|pointer| pointer.ring == pointer.spool) {
        // `logdrive level` writes there, so nobody may lead it to another user's directory.
        let root = below(seen_as_root, &pointer.ring);
        if owner(&root.join(&pointer.name)) == owner(dir) {
            roots.insert(root);
        }
    }
    roots.into_iter().map(|root| Place { root, seen_as_root: seen_as_root.to_owned() }).collect()
}

/// Returns our path to the absolute `path` of a process whose root directory is `root`.
fn below(root: &Path, path: &Path) -> PathBuf {
    root.join(path.strip_prefix("/").unwrap_or(path))
}

fn dirs_of_users(parent: &Path) -> Vec<PathBuf> {
    entries(parent).into_iter().filter(|path| is_of_user(path) && path.is_dir()).collect()
}

/// Returns false for a link, which another user may have made.
fn is_directory(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|it| it.is_dir())
}

fn entries(dir: &Path) -> Vec<PathBuf> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

fn is_number(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str());
    name.is_some_and(|name| name.bytes().all(|byte| byte.is_ascii_digit()))
}

fn is_of_user(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str());
    let user = name.and_then(|name| name.strip_prefix(USER_PREFIX));
    user.is_some_and(|user| user.starts_with(|first: char| first.is_ascii_digit()))
}
