//! Finds out what a process runs in, as far as that decides how long its directories last.

use std::fs;
use std::path::{Path, PathBuf};

use once_cell::race::OnceBox;

/// The directory of the spools in `$STATE_DIRECTORY`. It has no user ID, because that of a dynamic
/// user can change between two runs.
const STATE_SUBDIRECTORY: &str = "logdrive";

/// What the process runs in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Platform {
    Host,
    /// A systemd unit with `PrivateTmp=`.
    PrivateUnit,
    /// A restart keeps its file system, and erases its shared memory.
    Container,
    /// Its shared memory is that of a pod or of the host, and outlasts its file system.
    ContainerWithOuterMemory,
}

impl Platform {
    /// Returns the platform, or `None` for what only seems to be a host. Sandboxes that leave no
    /// marker do not have a whole disk as their root.
    pub(crate) fn if_certain() -> Option<Self> {
        let Environment { platform, has_disk_root, .. } = *Environment::get();
        (has_disk_root || platform.is_container()).then_some(platform)
    }

    pub(super) fn is_container(self) -> bool {
        matches!(self, Self::Container | Self::ContainerWithOuterMemory)
    }
}

/// What is read only once, when the first client opens. A background thread must not read the
/// variables, and a daemon may clear them.
pub(super) struct Environment {
    pub(super) platform: Platform,
    has_disk_root: bool,
    /// The spool root in `$STATE_DIRECTORY`.
    pub(super) state_root: Option<PathBuf>,
}

impl Environment {
    pub(super) fn get() -> &'static Self {
        static ENVIRONMENT: OnceBox<Environment> = OnceBox::new();
        ENVIRONMENT.get_or_init(|| Box::new(Self::read()))
    }

    fn read() -> Self {
        let markers = Markers {
            has_pod_variable: std::env::var_os("KUBERNETES_SERVICE_HOST").is_some(),
            has_docker_file: Path::new("/.dockerenv").exists(),
            has_podman_file: Path::new("/run/.containerenv").exists(),
        };
        let mounts = fs::read("/proc/self/mountinfo").unwrap_or_default();

        let mounts = String::from_utf8_lossy(&mounts);
        Self {
            platform: platform(markers, &mounts),
            has_disk_root: Mount::at(&mounts, "/").is_some_and(|it| it.is_whole_disk()),
            state_root: state_directory().map(|dir| dir.join(STATE_SUBDIRECTORY)),
        }
    }
}

/// Returns the directory that systemd has made for `StateDirectory=`, or the first of several.
pub fn state_directory() -> Option<PathBuf> {
    let dirs = std::env::var_os("STATE_DIRECTORY")?;
    std::env::split_paths(&dirs).next().filter(|dir| dir.is_absolute())
}

/// What container runtimes leave for a program to see.
#[derive(Clone, Copy, Default)]
struct Markers {
    has_pod_variable: bool,
    has_docker_file: bool,
    has_podman_file: bool,
}

/// A line of `/proc/self/mountinfo` (see proc_pid_mountinfo(5)).
struct Mount<'a> {
    /// The directory of the file system that is mounted.
    root: &'a str,
    point: &'a str,
    kind: &'a str,
    source: &'a str,
}

impl<'a> Mount<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let (of_mount, of_file_system) = line.split_once(" - ")?;
        let mut paths = of_mount.split(' ').skip(3);
        let mut names = of_file_system.split(' ');
        let (root, point) = (paths.next()?, paths.next()?);
        Some(Self { root, point, kind: names.next()?, source: names.next()? })
    }

    fn at(mountinfo: &'a str, point: &str) -> Option<Self> {
        // A later mount hides an earlier one.
        mountinfo.lines().rev().filter_map(Self::parse).find(|it| it.point == point)
    }

    fn is_whole_disk(&self) -> bool {
        self.root == "/" && self.source.starts_with("/dev/")
    }
}

fn platform(markers: Markers, mountinfo: &str) -> Platform {
    let at = |point| Mount::at(mountinfo, point);

    // The variable is missing below a program that clears the environment, as nginx does.
    let has_pod_hosts = at("/etc/hosts").is_some_and(|it| it.root.ends_with("/etc-hosts"));
    if markers.has_pod_variable || has_pod_hosts {
        return Platform::ContainerWithOuterMemory;
    }
    if at("/var/tmp").is_some_and(|it| it.root.contains("/systemd-private-")) {
        return Platform::PrivateUnit;
    }

    // A virtual machine that was made from Docker's image still has Docker's file.
    let root = at("/");
    let is_disk = root.as_ref().is_some_and(Mount::is_whole_disk);
    let is_overlay = root.is_some_and(|it| it.kind == "overlay");
    let is_container = is_overlay || markers.has_podman_file || markers.has_docker_file && !is_disk;
    if !is_container {
        return Platform::Host;
    }

    // That is how Docker, Podman and containerd mount a container's own, unlike with `--ipc=host`.
    let has_outer_memory = at("/dev/shm").is_some_and(|it| it.source != "shm" || it.root != "/");
    if has_outer_memory { Platform::ContainerWithOuterMemory } else { Platform::Container }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DISK: &str = "29 1 254:0 / / rw shared:1 - ext4 /dev/vda rw";
    const OVERLAY: &str = "90 50 0:44 / / rw - overlay overlay rw,lowerdir=/a";
    const SUBVOLUME: &str = "90 50 0:30 /docker/btrfs/subvolumes/1f / rw - btrfs /dev/vda rw";
    const OWN_MEMORY: &str = "95 92 0:50 / /dev/shm rw,nosuid - tmpfs shm rw,size=65536k";
    const HOST_MEMORY: &str = "31 25 0:26 / /dev/shm rw shared:3 - tmpfs tmpfs rw";
    const POD_HOSTS: &str =
        "97 90 254:0 /var/lib/kubelet/pods/7c/etc-hosts /etc/hosts rw - ext4 /dev/vda rw";
    const PRIVATE_TMP: &str =
        "70 29 254:0 /var/tmp/systemd-private-01-shop.service-x/tmp /var/tmp rw - ext4 /dev/vda rw";

    #[test]
    fn the_platform_follows_from_markers_and_mounts() {
        use Platform::{Container, ContainerWithOuterMemory, Host, PrivateUnit};

        let none = Markers::default();
        let docker = Markers { has_docker_file: true, ..none };
        let podman = Markers { has_podman_file: true, ..none };
        let pod = Markers { has_pod_variable: true, ..none };
        for (markers, mounts, expected) in [
            (none, &[DISK, HOST_MEMORY][..], Host),
            (none, &["not a mount"], Host),
            (docker, &[DISK, HOST_MEMORY], Host),
            (none, &[DISK, HOST_MEMORY, PRIVATE_TMP], PrivateUnit),
            (none, &[OVERLAY, OWN_MEMORY], Container),
            (docker, &[SUBVOLUME, OWN_MEMORY], Container),
            (podman, &[DISK, OWN_MEMORY], Container),
            (docker, &[OVERLAY, OWN_MEMORY, HOST_MEMORY], ContainerWithOuterMemory),
            (pod, &[OVERLAY, OWN_MEMORY], ContainerWithOuterMemory),
            (none, &[OVERLAY, OWN_MEMORY, POD_HOSTS], ContainerWithOuterMemory),
        ] {
            assert_eq!(platform(markers, &mounts.join("\n")), expected, "{mounts:?}");
        }
    }
}
