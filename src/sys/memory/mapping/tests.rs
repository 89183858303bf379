//! Tests of `Mapping`: bounds, file contents and allocation failures.

use super::*;
use std::fs;
use std::os::unix::fs::MetadataExt;

#[test]
fn writes_reach_the_file_and_its_blocks_are_allocated() {
    // Unlike ZFS, a tmpfs counts a file's blocks at once.
    let dir = tempfile::tempdir_in("/dev/shm").unwrap();
    let path = dir.path().join("file");
    let mut mapping = Mapping::create(&path, 8192).unwrap();
    let metadata = fs::metadata(&path).unwrap();
    assert_eq!(metadata.len(), 8192);
    assert!(metadata.blocks() * 512 >= 8192, "a hole would be a SIGBUS on a full disk");
    assert_eq!(metadata.mode() & 0o777, 0o600);
    mapping.populate(0..8192).unwrap();
    mapping.write(4095, b"ab");
    mapping.atomic_u64(64).store(7, Ordering::Release);
    mapping.atomic_u64(8184).store(9, Ordering::Release);
    mapping.sync(0..8192).unwrap();
    drop(mapping);

    let bytes = fs::read(&path).unwrap();
    assert_eq!(&bytes[4095..4097], b"ab");
    assert_eq!(bytes[64], 7);
    let again = Mapping::open(&path).unwrap();
    assert_eq!(again.len(), 8192);
    assert_eq!(again.atomic_u64(8184).load(Ordering::Acquire), 9);
    let mut copy = [0; 2];
    again.read_into(4095, &mut copy);
    assert_eq!(&copy, b"ab");
    again.touch(0..8192);
    again.read_into(4095, &mut copy);
    assert_eq!(&copy, b"ab", "touching changes nothing");
}

#[test]
fn create_rejects_existing_files_and_open_rejects_links_and_empty_files() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("file");
    fs::write(&path, b"").unwrap();
    assert_eq!(Mapping::create(&path, 4096).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
    assert!(path.exists(), "a file that was there is not ours to remove");
    assert_eq!(Mapping::open(&path).unwrap_err().kind(), io::ErrorKind::InvalidInput);
    let link = dir.path().join("link");
    std::os::unix::fs::symlink(&path, &link).unwrap();
    assert!(Mapping::open(&link).is_err());
    assert!(Mapping::anonymous(0).is_err());
}

#[test]
fn a_failed_allocation_leaves_no_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("file");
    // More than any file can have: a smaller number would fill the disk first.
    assert!(Mapping::create(&path, u64::MAX).is_err());
    assert!(!path.exists());
}

#[test]
fn bounds_and_alignment_are_checked() {
    let mapping = Mapping::anonymous(4096).unwrap();
    let panics = |f: &dyn Fn()| {
        std::panic::catch_unwind(std::panic::AssertUnwindSafe(f)).unwrap_err();
    };
    mapping.atomic_u64(4088);
    panics(&|| {
        mapping.atomic_u64(4096);
    });
    panics(&|| {
        mapping.atomic_u64(4);
    });
    panics(&|| {
        mapping.atomic_u64(usize::MAX - 7);
    });
    panics(&|| mapping.read_into(4090, &mut [0; 7]));
    panics(&|| mapping.populate(0..4097).unwrap());
}

#[test]
fn a_detached_mapping_is_writable_zeros_and_leaves_the_file_alone() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("file");
    let mapping = Mapping::create(&path, 8200).unwrap();
    mapping.atomic_u64(8192).store(7, Ordering::Relaxed);
    mapping.detach();
    assert_eq!(mapping.atomic_u64(8192).swap(9, Ordering::Relaxed), 0);
    assert_eq!(fs::read(&path).unwrap()[8192], 7);
}

#[cfg(all(target_os = "linux", not(logdrive_posix), not(miri)))]
#[test]
fn both_ways_to_allocate_keep_the_bytes_and_report_a_missing_page() {
    for allocation in [Allocation::ByRange, Allocation::ByPage] {
        let dir = tempfile::tempdir_in("/dev/shm").unwrap();
        let (path, page) = (dir.path().join("file"), page_bytes());
        let mut mapping = Mapping::create_sparse(&path, 8 * page as u64).unwrap();
        mapping.allocation = allocation;
        mapping.atomic_u64(0).store(7, Ordering::Relaxed);
        mapping.allocate(0..3 * page - 1).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().blocks() * 512, 3 * page as u64);
        assert_eq!(mapping.atomic_u64(0).load(Ordering::Relaxed), 7);
        File::options().write(true).open(&path).unwrap().set_len(4 * page as u64).unwrap();
        let error = mapping.allocate(5 * page..6 * page).unwrap_err();
        assert_eq!(error.raw_os_error(), Some(libc::EFAULT), "{allocation:?}");
    }
}
