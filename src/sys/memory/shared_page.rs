//! One page of the process that a command can change from outside.
//!
//! The page is a private, read-only mapping of a memory file. So it shows what a command writes to
//! that file, also in forked children, until the process writes to the page itself. That write
//! gives the process a copy of its own, which it then puts in a new file. A process thus never
//! changes the page of its parent or its children.

use std::ffi::CStr;
use std::fs::File;
use std::mem::ManuallyDrop;
use std::os::fd::{FromRawFd, IntoRawFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::sync::MutexGuard;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicPtr, AtomicU8, AtomicU64, Ordering};
use std::{io, ptr};

use memmap2::MmapOptions;

use crate::sys::process::per_process::PerProcess;
use crate::sys::signal::signals;
use crate::sys::sync::mutex::Mutex;
use crate::sys::thread::cancel;
use crate::sys::{errno, os};

pub(crate) const BYTES: usize = 4096;
/// The page is copied in pieces of this size, because a signal handler may have a small stack.
const PIECE_BYTES: usize = 512;
const NO_DESCRIPTOR: i32 = -1;

pub(crate) type Page = [AtomicU8; BYTES];

static PAGE: AtomicPtr<Page> = AtomicPtr::new(ptr::null_mut());
/// Takes the place of the page if no memory can be mapped. It is never shared.
static FALLBACK: Page = [const { AtomicU8::new(0) }; _];
/// Guards the writes to the page, and the following statics.
static LOCK: PerProcess<Mutex<()>> = PerProcess::new();
/// Whether the page is a mapping of a file.
static IS_MAPPED_FILE: AtomicBool = AtomicBool::new(false);
/// The descriptor through which a command opens that file, and the file's device and inode.
static DESCRIPTOR: AtomicI32 = AtomicI32::new(NO_DESCRIPTOR);
static FILE_ID: [AtomicU64; 2] = [const { AtomicU64::new(0) }; _];

/// Returns the page, which starts as zeros. Store to it only while a [`Writer`] exists.
/// Async-signal-safe.
pub(crate) fn page() -> &'static Page {
    // Acquire: pairs with the exchange below.
    let mut page = PAGE.load(Ordering::Acquire);
    if page.is_null() {
        let fresh = map_page();
        // AcqRel, Acquire: as above. A thread that loses this race leaks its page.
        let known = PAGE.compare_exchange(page, fresh, Ordering::AcqRel, Ordering::Acquire);
        page = known.err().unwrap_or(fresh);
    }
    // SAFETY: it is a result of `map_page`, which stays mapped, and any bytes are a valid `Page`.
    unsafe { &*page }
}

fn map_page() -> *mut Page {
    match MmapOptions::new().len(BYTES).map_anon() {
        Ok(mapping) => ManuallyDrop::new(mapping).as_mut_ptr().cast(),
        Err(_no_memory) => ptr::from_ref(&FALLBACK).cast_mut(),
    }
}

/// The exclusive right to store to the page. Creating it cuts the page off from commands.
pub(crate) struct Writer {
    _lock: MutexGuard<'static, ()>,
    /// A signal handler may log, which can take the lock.
    _blocked: signals::Blocked,
}

impl Writer {
    /// Returns `None` if the system refuses the memory for a writable page.
    pub(crate) fn new() -> Option<Self> {
        let _errno = errno::save();
        let _held = cancel::hold_off();
        let blocked = signals::block_all();
        let lock = LOCK.get_or_init(Mutex::default).lock();

        if is_mapped_file() {
            let start = ptr::from_ref(page()).cast_mut().cast();
            // SAFETY: the range is our own private mapping, and only gains a permission.
            if unsafe { libc::mprotect(start, BYTES, libc::PROT_READ | libc::PROT_WRITE) } != 0 {
                return None;
            }
            close_descriptor();
        }
        Some(Self { _lock: lock, _blocked: blocked })
    }

    /// Moves the page to a new memory file, which `/proc` lists under `name`.
    ///
    /// After a failure the page keeps its content, and commands cannot reach it.
    pub(crate) fn share(self, name: &CStr) -> io::Result<()> {
        if ptr::eq(page(), &FALLBACK) {
            return Err(io::ErrorKind::OutOfMemory.into());
        }

        let _errno = errno::save();
        let _held = cancel::hold_off();
        let file = map_copy(name)?;
        let metadata = file.metadata()?;

        // Relaxed, all: the lock orders them.
        FILE_ID[0].store(metadata.dev(), Ordering::Relaxed);
        FILE_ID[1].store(metadata.ino(), Ordering::Relaxed);
        DESCRIPTOR.store(file.into_raw_fd(), Ordering::Relaxed);
        Ok(())
    }

    /// Leaves the page out of reach of commands, and replaces the name under which `/proc` lists
    /// it with `name`.
    pub(crate) fn conceal(self, name: &CStr) {
        if is_mapped_file() {
            let _errno = errno::save();
            let _held = cancel::hold_off();
            let _keeps_the_old_name = map_copy(name);
        }
    }
}

fn is_mapped_file() -> bool {
    // Relaxed: the lock orders it.
    IS_MAPPED_FILE.load(Ordering::Relaxed)
}

/// Replaces the page with a mapping of a new file that has the same content.
fn map_copy(name: &CStr) -> io::Result<File> {
    let _held_back = signals::block_file_size_signal();
    let file = os::memory_file(name)?;
    for (index, piece) in page().as_chunks::<PIECE_BYTES>().0.iter().enumerate() {
        // Relaxed: the lock orders the stores of this process.
        let bytes = piece.each_ref().map(|byte| byte.load(Ordering::Relaxed));
        file.write_all_at(&bytes, (index * PIECE_BYTES) as u64)?;
    }

    // Relaxed: the lock orders it. It comes first, for a child that is forked meanwhile.
    IS_MAPPED_FILE.store(true, Ordering::Relaxed);
    // SAFETY: the page is our own mapping, its content stays the same, and the next store comes
    // after `Writer::new`.
    unsafe { os::map_sealed(ptr::from_ref(page()).cast_mut().cast(), BYTES, &file)? };
    Ok(file)
}

fn close_descriptor() {
    // Relaxed, here and below: the lock orders them.
    let number = DESCRIPTOR.swap(NO_DESCRIPTOR, Ordering::Relaxed);
    if number == NO_DESCRIPTOR {
        return;
    }

    // SAFETY: the application may have closed or reused the number, so it is only examined.
    let file = ManuallyDrop::new(unsafe { File::from_raw_fd(number) });
    // Relaxed: as above.
    let ours = FILE_ID.each_ref().map(|part| part.load(Ordering::Relaxed));
    if file.metadata().is_ok_and(|metadata| [metadata.dev(), metadata.ino()] == ours) {
        drop(ManuallyDrop::into_inner(file));
    }
}
