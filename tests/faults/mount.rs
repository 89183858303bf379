//! Temporary file systems: loop images, tmpfs, overlays and read-only mounts. These need root.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::support::wait;

/// A mounted file system; unmounted and removed when dropped.
pub struct Mount {
    root: TempDir,
    name: &'static str,
}

/// The supported file system types.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    Tmpfs,
    Ext4,
    Xfs,
    Btrfs,
    /// ext4 behind FUSE.
    Fuse,
    /// An overlay of two directories.
    Overlay,
}

impl Kind {
    pub const fn name(self) -> &'static str {
        match self {
            Kind::Tmpfs => "tmpfs",
            Kind::Ext4 => "ext4",
            Kind::Xfs => "xfs",
            Kind::Btrfs => "btrfs",
            Kind::Fuse => "fuse",
            Kind::Overlay => "overlay",
        }
    }

    /// Returns the smallest size that its tools accept and that holds several segments.
    const fn megabytes(self) -> u64 {
        match self {
            Kind::Tmpfs | Kind::Ext4 | Kind::Fuse | Kind::Overlay => 64,
            Kind::Xfs => 320,
            Kind::Btrfs => 128,
        }
    }
}

impl Mount {
    /// Mounts a fresh file system, or fails the test.
    pub fn new(kind: Kind) -> Self {
        let root = TempDir::with_prefix_in("logdrive-mount-", "/dev/shm").unwrap();
        let mount = Self { root, name: kind.name() };
        for dir in ["at", "below", "above", "work"] {
            fs::create_dir(mount.root.path().join(dir)).unwrap();
        }
        let (image, at) = (mount.root.path().join("image"), mount.dir());
        let made = match kind {
            Kind::Tmpfs => {
                let size = format!("size={}m", kind.megabytes());
                run("mount", &["-t", "tmpfs", "-o", &size, "none", text(&at)])
            }
            Kind::Overlay => {
                let part = |name: &str| mount.root.path().join(name).display().to_string();
                let (below, above, work) = (part("below"), part("above"), part("work"));
                let options = format!("lowerdir={below},upperdir={above},workdir={work}");
                run("mount", &["-t", "overlay", "-o", &options, "none", text(&at)])
            }
            Kind::Ext4 | Kind::Xfs | Kind::Btrfs | Kind::Fuse => {
                let file = fs::File::create(&image).unwrap();
                file.set_len(kind.megabytes() << 20).unwrap();
                let (tool, options): (_, &[&str]) = match kind {
                    Kind::Xfs => ("mkfs.xfs", &["-q", "-f"]),
                    Kind::Btrfs => ("mkfs.btrfs", &["-q", "-f", "-M"]),
                    _ => ("mkfs.ext4", &["-q", "-F", "-m", "0"]),
                };
                let mounted = run(tool, &[options, &[text(&image)]].concat());
                mounted.and_then(|()| match kind {
                    Kind::Fuse => run("fuse2fs", &[text(&image), text(&at), "-o", "fakeroot,rw"]),
                    _ => run("mount", &["-o", "loop", text(&image), text(&at)]),
                })
            }
        };
        if let Err(reason) = made {
            panic!("cannot mount {} (needs root and `make setup`): {reason}", kind.name());
        }
        mount
    }

    /// Returns the mount point.
    pub fn dir(&self) -> PathBuf {
        self.root.path().join("at")
    }

    /// Mounts it again with other options.
    pub fn remount(&self, options: &str) {
        run("mount", &["-o", &format!("remount,{options}"), text(&self.dir())]).unwrap();
    }

    /// Returns the name of the file system type.
    pub fn name(&self) -> &'static str {
        self.name
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        // Unmount lazily, because a process that was just killed may still use it.
        let _unmounted = run("umount", &["-l", text(&self.dir())]);
    }
}

/// An ext4 image on XFS. An atomic clone of it has the contents that a power cut would leave.
pub struct Image<'a> {
    outer: &'a Mount,
    at: PathBuf,
}

impl<'a> Image<'a> {
    /// Creates an image and mounts it at `at`.
    pub fn new(outer: &'a Mount, at: &Path) -> Self {
        let image = Self { outer, at: at.to_owned() };
        let file = fs::File::create(image.file("disk")).unwrap();
        file.set_len(Kind::Ext4.megabytes() << 20).unwrap();
        run("mkfs.ext4", &["-q", "-F", text(&image.file("disk"))]).unwrap();
        image.mount("disk");
        image
    }

    /// Simulates a power cut: [`Image::restore`] discards all later writes.
    pub fn cut(&self) {
        let (disk, clone) = (self.file("disk"), self.file("clone"));
        run("cp", &["--reflink=always", text(&disk), text(&clone)]).unwrap();
    }

    /// Mounts the state at the time of the cut.
    pub fn restore(&self) {
        self.unmount();
        self.mount("clone");
    }

    fn file(&self, name: &str) -> PathBuf {
        self.outer.dir().join(name)
    }

    fn mount(&self, name: &str) {
        run("mount", &["-o", "loop", text(&self.file(name)), text(&self.at)]).unwrap();
    }

    fn unmount(&self) {
        // A process that another row has just forked may hold our files until its exec.
        wait::until("it is unmounted", || run("umount", &[text(&self.at)]).is_ok());
    }
}

impl Drop for Image<'_> {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.unmount();
        }
        for name in ["disk", "clone"] {
            let _absent = fs::remove_file(self.file(name));
        }
    }
}

/// Runs a tool, and returns its error output if it fails.
pub fn run(tool: &str, arguments: &[&str]) -> Result<(), String> {
    let output = Command::new(tool).args(arguments).output();
    let output = output.map_err(|error| format!("{tool}: {error}"))?;
    match output.status.success() {
        true => Ok(()),
        false => Err(format!("{tool}: {}", String::from_utf8_lossy(&output.stderr).trim())),
    }
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}
