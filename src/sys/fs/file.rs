//! Private files and directories, directory syncs, and file system detection.
//!
//! Every function here may block on the disk.

use std::ffi::{CStr, CString};
use std::fs::{DirBuilder, File, Metadata, OpenOptions, Permissions};
use std::io::{self, Read};
use std::mem::MaybeUninit;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;
use std::time::Duration;

use crate::sys::fs::owner;
use crate::sys::os;

/// When written data is synced to the disk.
///
/// ```
/// # use logdrive::{Client, config::SpoolSync};
/// let builder = Client::builder().spool_sync(SpoolSync::Batch);
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Sync {
    /// Never. The data survives a process crash, but may not survive a power loss.
    #[default]
    None,
    /// Before each batch counts as stored, so that it survives a power loss.
    Batch,
    /// At this interval. A power loss can lose the data of one interval.
    Interval(Duration),
}

const PRIVATE_MODE: u32 = 0o700;
const STICKY_BIT: u32 = 0o1000;
/// The first buffer of [`read_short`], and its limit.
const SHORT_BYTES: usize = 4 << 10;
const SHORT_BYTES_MAX: usize = 1 << 20;

/// Creates the directory `path` and its missing parents with mode 0700, or checks the existing one.
///
/// Parents that root creates get the owner of the directory above them, because a server that
/// starts as root may switch to that user and then need to create sibling directories.
///
/// # Errors
///
/// `PermissionDenied` if the directory belongs to another user, because files that others can
/// modify are not safe to map. `NotADirectory` or a loop error if it is a file or a symbolic link.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    create_directory(path, PRIVATE_MODE)?;
    check_private_directory(path)
}

/// Checks that this user [owns](owner) the directory `path`, and removes any permissions of others.
/// Kubernetes grants a volume's group access (`fsGroup`) each time a pod starts.
///
/// # Errors
///
/// As for [`create_private_directory`], and `NotFound` if it does not exist.
pub(crate) fn check_private_directory(path: &Path) -> io::Result<()> {
    let is_private = |it: Metadata| {
        it.is_dir() && it.mode() & 0o777 == PRIVATE_MODE && it.uid() == effective_user()
    };
    if std::fs::symlink_metadata(path).is_ok_and(is_private) {
        return Ok(());
    }

    let directory = open_directory(path)?;
    let metadata = directory.metadata()?;
    if !owner::is_own(path, &metadata) {
        let owner = metadata.uid();
        return Err(denied(format!("{} belongs to user {owner}, not to us", path.display())));
    }

    if metadata.mode() & 0o077 != 0 {
        let closed = directory.set_permissions(Permissions::from_mode(PRIVATE_MODE));
        // A volume that forces the owner may force the permissions too.
        if metadata.uid() == effective_user() {
            closed?;
        }
    }
    Ok(())
}

/// Returns whether `metadata` has the sticky bit.
pub(crate) fn is_sticky(metadata: &Metadata) -> bool {
    metadata.mode() & STICKY_BIT != 0
}

/// Sets the sticky bit of the directory `path`, unless that could keep somebody from removing its
/// entries: another user who shares it, or ourselves, if it has a [forced owner](owner).
pub(crate) fn make_sticky(path: &Path) -> io::Result<()> {
    let directory = open_directory(path)?;
    let metadata = directory.metadata()?;
    let is_private = metadata.mode() & 0o777 == PRIVATE_MODE;
    let may_remove_entries = [0, metadata.uid()].contains(&effective_user());
    if is_sticky(&metadata) || !is_private || !may_remove_entries {
        return Ok(());
    }

    directory.set_permissions(Permissions::from_mode(metadata.mode() | STICKY_BIT))
}

/// Checks that directories can be created in `path`, and creates `path` if it is missing.
///
/// # Errors
///
/// Only permanent obstacles: a file in the way, a missing permission, or a pseudo file system.
/// Conditions that may pass, such as a full or read-only disk, are not errors.
pub fn check_creatable(path: &Path) -> io::Result<()> {
    let made = create_parents(path, PRIVATE_MODE);
    for dir in path.ancestors() {
        match std::fs::metadata(dir) {
            Ok(there) if !there.is_dir() => return Err(io::ErrorKind::NotADirectory.into()),
            Ok(_) if dir == path => return check_writable(dir),
            Ok(_) => {
                check_writable(dir)?;
                // Pseudo file systems such as /proc refuse a new directory with `NotFound`.
                return made.or_else(|error| match error.kind() {
                    io::ErrorKind::NotFound => Err(error),
                    _may_pass => Ok(()),
                });
            }
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Err(error),
            Err(_not_there) => {}
        }
    }
    Ok(())
}

/// Checks that the file `path` can be appended to, or else created with its directories. It creates
/// and opens nothing.
///
/// # Errors
///
/// Only permanent obstacles, as for [`check_creatable`].
pub(crate) fn check_appendable(path: &Path) -> io::Result<()> {
    for existing in path.ancestors() {
        match std::fs::metadata(existing) {
            Ok(_) if existing == path => return check_access(path, libc::R_OK | libc::W_OK),
            Ok(there) if !there.is_dir() => return Err(io::ErrorKind::NotADirectory.into()),
            Ok(_) => return check_writable(existing),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Err(error),
            Err(error) if error.kind() == io::ErrorKind::InvalidFilename => return Err(error),
            Err(_not_there) => {}
        }
    }
    Ok(())
}

/// Fails if we lack permission to create files in `dir`. A read-only file system may become
/// writable, so it passes.
fn check_writable(dir: &Path) -> io::Result<()> {
    check_access(dir, libc::W_OK | libc::X_OK)
}

/// Fails if we lack the permissions in `access`. Any other obstacle passes.
pub(crate) fn check_access(path: &Path, access: libc::c_int) -> io::Result<()> {
    match access_error(path, access)? {
        Some(error) if error.kind() == io::ErrorKind::PermissionDenied => Err(error),
        Some(_) | None => Ok(()),
    }
}

/// Returns whether `path` is on a mount that refuses all writes.
pub(crate) fn is_read_only(path: &Path) -> bool {
    let error = access_error(path, libc::W_OK).ok().flatten();
    error.is_some_and(|error| error.kind() == io::ErrorKind::ReadOnlyFilesystem)
}

/// Returns why the kernel would refuse `access` to `path`. Fails if that is no valid path.
fn access_error(path: &Path, access: libc::c_int) -> io::Result<Option<io::Error>> {
    let name = CString::new(path.as_os_str().as_bytes())?;
    // SAFETY: the name is NUL-terminated and outlives the call.
    let result =
        unsafe { libc::faccessat(libc::AT_FDCWD, name.as_ptr(), access, libc::AT_EACCESS) };
    Ok((result != 0).then(io::Error::last_os_error))
}

/// Creates the directory `path`, and its parents as [`create_parents`] does. Returns false if the
/// name already exists.
fn create_directory(path: &Path, mode: u32) -> io::Result<bool> {
    let create = || DirBuilder::new().mode(mode).create(path);
    let created = match (create(), path.parent()) {
        (Err(error), Some(above)) if error.kind() == io::ErrorKind::NotFound => {
            create_parents(above, mode)?;
            create()
        }
        (created, _) => created,
    };

    match created {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists || path.is_dir() => Ok(false),
        Err(error) => Err(error),
    }
}

/// Creates the directory `path` and its missing parents with `mode`. Those that root creates get
/// the owner of the directory above them.
pub(crate) fn create_parents(path: &Path, mode: u32) -> io::Result<()> {
    let Some(above) = path.parent() else { return Ok(()) };
    if !create_directory(path, mode)? {
        return Ok(());
    }

    // The group has no access to a private directory, so only its owner matters.
    let stays_roots =
        || mode == PRIVATE_MODE && std::fs::metadata(above).is_ok_and(|it| it.uid() == 0);
    // A descriptor is used because the parent's owner could replace the path with a symbolic link.
    if !stays_roots()
        && effective_user() == 0
        && let Ok(directory) = open_directory(path)
    {
        give_to_owner_of(&directory, above);
    }
    Ok(())
}

/// Gives `file`, which root has just created in the directory `above`, to that directory's owner.
/// Does nothing for any other user.
pub(crate) fn give_to_owner_of(file: &File, above: &Path) {
    if effective_user() == 0
        && let Ok(above) = std::fs::metadata(above)
    {
        // This fails if the owner is not mapped in our user namespace. Root then keeps the file.
        let _ours = fchown(file, Some(above.uid()), Some(above.gid()));
    }
}

/// Makes creations, renames and removals in the directory `path` durable.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    open_directory(path)?.sync_all()
}

/// Syncs all ancestors of `path` on the same file system, since this process or another may have
/// just created any of them. Syncing an unchanged directory is cheap.
///
/// An unreadable ancestor is skipped, because logdrive cannot have created it.
pub(crate) fn sync_parents(path: &Path) -> io::Result<()> {
    for_each_parent(path, &mut File::sync_all)
}

fn for_each_parent(path: &Path, visit: &mut dyn FnMut(&File) -> io::Result<()>) -> io::Result<()> {
    let file_system = std::fs::metadata(path)?.dev();
    for parent in path.ancestors().skip(1).filter(|parent| !parent.as_os_str().is_empty()) {
        match File::open(parent) {
            Ok(directory) if directory.metadata()?.dev() != file_system => break,
            Ok(directory) => visit(&directory)?,
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// The file system types that matter for mappings and durability.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileSystemKind {
    /// tmpfs, which has no writeback stalls, counts towards the memory limit, and is lost at a
    /// reboot.
    Tmpfs,
    /// ext2, ext3 or ext4: preallocation guarantees that later writes have space.
    Ext,
    /// XFS: preallocation guarantees that later writes have space, unless the file shares blocks
    /// with a reflink copy.
    Xfs,
    /// Btrfs, which is copy-on-write, so even overwriting preallocated space can fail on a full
    /// disk.
    Btrfs,
    /// overlayfs, as in most containers. It behaves like the unknown file system below it.
    Overlay,
    /// Any other type, with its `statfs(2)` magic number.
    Other(u64),
}

/// Whether `error` means that the file system, or the user's quota, has no free block or inode.
#[cfg(feature = "receiver")]
pub(crate) fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// The result of `statfs(2)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileSystem {
    /// Its type.
    pub kind: FileSystemKind,
    /// The space available to this user. A file system without a limit reports 0 for both sizes.
    pub free_bytes: u64,
    /// Its size.
    pub total_bytes: u64,
}

impl FileSystem {
    /// Returns the file system of the existing directory `path`.
    pub fn of(path: &Path) -> io::Result<FileSystem> {
        Self::at(&CString::new(path.as_os_str().as_bytes())?)
    }

    /// Like [`FileSystem::of`], without an allocation.
    pub(crate) fn at(name: &CStr) -> io::Result<FileSystem> {
        // SAFETY: the name ends with a zero, and `status` has room for the result.
        Self::query(|status| unsafe { libc::statfs(name.as_ptr(), status) })
    }

    /// Returns the file system of an open file or directory.
    pub fn of_file(file: &File) -> io::Result<FileSystem> {
        // SAFETY: the descriptor is open for the whole call and `status` has room for the result.
        Self::query(|status| unsafe { libc::fstatfs(file.as_raw_fd(), status) })
    }

    fn query(statfs: impl FnOnce(*mut libc::statfs) -> libc::c_int) -> io::Result<FileSystem> {
        let mut status = MaybeUninit::<libc::statfs>::uninit();
        if statfs(status.as_mut_ptr()) != 0 {
            return Err(io::Error::last_os_error());
        }

        // SAFETY: the call returned 0, so it filled in the structure.
        let status = unsafe { status.assume_init() };
        let block_bytes = os::block_bytes(&status);
        Ok(FileSystem {
            kind: FileSystemKind::from_magic(status.f_type as u64),
            free_bytes: block_bytes.saturating_mul(status.f_bavail),
            total_bytes: block_bytes.saturating_mul(status.f_blocks),
        })
    }

    /// Whether a server or a user-space process serves the files, and so may stop to answer.
    pub fn is_remote(&self) -> bool {
        // NFS, CIFS, SMB2, FUSE, Ceph, 9p and Lustre.
        const MAGIC_NUMBERS: [u64; 7] =
            [0x6969, 0xff53_4d42, 0xfe53_4d42, 0x6573_5546, 0x00c3_6400, 0x0102_1997, 0x0bd0_0bd0];
        matches!(self.kind, FileSystemKind::Other(magic) if MAGIC_NUMBERS.contains(&magic))
    }

    /// Whether the files live in memory.
    pub fn is_tmpfs(&self) -> bool {
        self.kind == FileSystemKind::Tmpfs
    }
}

impl FileSystemKind {
    fn from_magic(magic: u64) -> Self {
        match magic & 0xffff_ffff {
            0x0102_1994 => FileSystemKind::Tmpfs,
            0xef53 => FileSystemKind::Ext,
            0x5846_5342 => FileSystemKind::Xfs,
            0x9123_683e => FileSystemKind::Btrfs,
            0x794c_7630 => FileSystemKind::Overlay,
            other => FileSystemKind::Other(other),
        }
    }
}

/// The effective user id of this process.
pub fn effective_user() -> u32 {
    // SAFETY: geteuid has no arguments, touches no memory and cannot fail.
    unsafe { libc::geteuid() }
}

/// Opens a file that only logdrive uses. A new file gets mode 0600.
///
/// It does not follow symbolic links or block on a FIFO, and the descriptor is close-on-exec.
pub fn open_private(path: &Path, options: &mut OpenOptions) -> io::Result<File> {
    let flags = libc::O_NOFOLLOW | libc::O_CLOEXEC | libc::O_NONBLOCK;
    options.mode(0o600).custom_flags(flags).open(path)
}

/// Reads a small system file, usually with one call. It must be a file whose reads come short only
/// at its end, as a regular one or one that the kernel formats in one piece.
pub(crate) fn read_short(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let mut bytes = vec![0; SHORT_BYTES];
    let length = (&file).read(&mut bytes)?;
    bytes.truncate(length);

    if length == SHORT_BYTES {
        file.take(SHORT_BYTES_MAX as u64).read_to_end(&mut bytes)?;
    }
    Ok(bytes)
}

/// Like [`read_short`], for text. Returns `None` after any error.
pub(crate) fn read_short_text(path: impl AsRef<Path>) -> Option<String> {
    String::from_utf8(read_short(path).ok()?).ok()
}

/// Removes a file if it exists.
pub fn remove_if_exists(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _removed_or_absent => Ok(()),
    }
}

/// Renames a file, and fails with `AlreadyExists` instead of replacing another.
pub(crate) fn rename_to_unused(from: &Path, to: &Path) -> io::Result<()> {
    let names = [from, to].map(|path| CString::new(path.as_os_str().as_bytes()));
    if let [Ok(from), Ok(to)] = &names
        && os::rename_to_unused(from, to).is_ok()
    {
        return Ok(());
    }

    // Not every kernel, file system or sandbox has the atomic form.
    match std::fs::symlink_metadata(to) {
        Ok(_) => Err(io::ErrorKind::AlreadyExists.into()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => std::fs::rename(from, to),
        Err(error) => Err(error),
    }
}

/// Opens an existing regular file of this user for reading and writing.
///
/// # Errors
///
/// As [`open_private`]; `PermissionDenied` for a special file or another user's.
pub(crate) fn open_own_file(path: &Path) -> io::Result<File> {
    let file = open_private(path, OpenOptions::new().read(true).write(true))?;
    check_own_file(&file.metadata()?, path)?;
    Ok(file)
}

/// Fails unless the file at `path`, which has `metadata`, is a regular one that this user owns.
pub(in crate::sys) fn check_own_file(metadata: &Metadata, path: &Path) -> io::Result<()> {
    if !metadata.is_file() || !owner::is_own(path, metadata) {
        return Err(denied(format!("{} is not a regular file of ours", path.display())));
    }
    Ok(())
}

fn open_directory(path: &Path) -> io::Result<File> {
    OpenOptions::new()
        .read(true)
        .custom_flags(libc::O_DIRECTORY | libc::O_NOFOLLOW | libc::O_CLOEXEC)
        .open(path)
}

fn denied(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn a_private_directory_is_made_once_and_checked_every_time() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("a/b");
        create_private_directory(&path).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o700);
        create_private_directory(&path).unwrap();

        fs::set_permissions(&path, fs::Permissions::from_mode(0o2770)).unwrap();
        create_private_directory(&path).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o700, "closed to others again");
    }

    #[test]
    fn a_link_in_place_of_the_directory_is_refused() {
        let root = tempfile::tempdir().unwrap();
        let target = root.path().join("target");
        create_private_directory(&target).unwrap();
        let link = root.path().join("link");
        std::os::unix::fs::symlink(&target, &link).unwrap();
        assert!(create_private_directory(&link).is_err());
        assert!(sync_directory(&link).is_err());
        sync_directory(&target).unwrap();
    }

    #[test]
    fn parents_are_synced_through_links_and_from_relative_paths() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("a/b");
        create_private_directory(&path).unwrap();
        let link = root.path().join("link");
        std::os::unix::fs::symlink(root.path().join("a"), &link).unwrap();
        let inode = |path: &Path| std::fs::metadata(path).unwrap().ino();
        let synced = |path: &Path| {
            let mut inodes = Vec::new();
            let mut visit = |dir: &File| dir.metadata().map(|it| inodes.push(it.ino()));
            for_each_parent(path, &mut visit).unwrap();
            inodes
        };
        assert_eq!(synced(&link.join("b"))[..2], [inode(&link), inode(root.path())]);
        assert_eq!(synced(Path::new("src/sys")), [inode(Path::new("src"))]);
        sync_parents(&link.join("b")).unwrap();
        assert!(sync_parents(&path.join("absent")).is_err());
    }

    /// procfs refuses `fsync`, so its error shows that the call is made.
    #[cfg(target_os = "linux")]
    #[test]
    fn syncs_reach_the_kernel_and_stop_at_a_mount_point() {
        let errno = |result: io::Result<()>| result.unwrap_err().raw_os_error();
        assert_eq!(errno(sync_directory(Path::new("/proc"))), Some(libc::EINVAL));
        assert_eq!(errno(sync_parents(Path::new("/proc/self"))), Some(libc::EINVAL));
        for_each_parent(Path::new("/proc"), &mut |_| panic!("another file system")).unwrap();
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn sizes_do_not_depend_on_the_preferred_transfer_size() {
        let as_on_virtiofs = FileSystem::query(|status| {
            // SAFETY: `status` has room for the structure, for which zeros are valid.
            let status = unsafe {
                status.write_bytes(0, 1);
                &mut *status
            };
            (status.f_bsize, status.f_frsize) = (1 << 20, 4096);
            (status.f_blocks, status.f_bavail) = (65_536, 256);
            0
        });
        let FileSystem { free_bytes, total_bytes, .. } = as_on_virtiofs.unwrap();
        assert_eq!((free_bytes, total_bytes), (1 << 20, 256 << 20));
    }

    #[test]
    fn the_file_system_is_recognised() {
        let root = tempfile::tempdir().unwrap();
        let file_system = FileSystem::of(root.path()).unwrap();
        assert!(file_system.total_bytes >= file_system.free_bytes);
        if Path::new("/dev/shm").is_dir() {
            assert!(FileSystem::of(Path::new("/dev/shm")).unwrap().is_tmpfs());
        }
    }
}
