//! Keeps a SIGBUS in one of our mappings from killing the application. A truncated file, a full
//! copy-on-write disk or an I/O error instead yields a page of zeros, and marks the mapping as
//! *dead*.
//!
//! Our [handler](crate::sys::signal::signal_handlers) looks the faulting address up in a table of
//! our mappings. That uses only atomics, `mmap` and `madvise`, which are safe in a signal handler.
//! A handler that the host installs later disables ours, unless it forwards unknown faults by a
//! call or by `raise`. The technique is from systemd-journald.
//!
//! Each table entry belongs to one [`Guarded`], and its range stays mapped while that exists.
//!
//! The table covers [`ENTRIES_MAX`] mappings, or 16 GiB of backlog in segments of the default size.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use crate::sys::errno;
use crate::sys::os::{self, Advice};

/// The maximum number of mappings that the SIGBUS handler protects. A fault in any further mapping
/// is handled as if it were the application's.
const ENTRIES_MAX: usize = 4096;

/// The address range of one mapping. `end` is 0 in an unused entry.
struct Entry {
    taken: AtomicBool,
    start: AtomicUsize,
    end: AtomicUsize,
    is_dead: AtomicBool,
}

#[allow(clippy::declare_interior_mutable_const, reason = "the initial value of a static table")]
const FREE: Entry = Entry {
    taken: AtomicBool::new(false),
    start: AtomicUsize::new(0),
    end: AtomicUsize::new(0),
    is_dead: AtomicBool::new(false),
};

static TABLE: [Entry; ENTRIES_MAX] = [FREE; ENTRIES_MAX];
/// The number of leading entries of `TABLE` that have ever been used. The SIGBUS handler searches
/// only those.
static USED: AtomicUsize = AtomicUsize::new(0);
static PAGE_BYTES: AtomicUsize = AtomicUsize::new(4096);

/// Looks up what the handler cannot. Call it before that is installed.
pub(in crate::sys) fn prepare() {
    // Relaxed: the handler that reads it is installed later, by a system call.
    PAGE_BYTES.store(super::page_bytes(), Ordering::Relaxed);
}

/// The registration of one mapping with the SIGBUS handler, which replaces faulting pages with
/// zeros. It must be dropped before the mapping is unmapped.
#[derive(Debug, Default)]
pub(crate) struct Guarded(Option<usize>);

impl Guarded {
    /// Registers an address range with the SIGBUS handler. If `ENTRIES_MAX` ranges are already
    /// registered, this one stays unprotected.
    pub(crate) fn new(start: *const u8, bytes: usize) -> Guarded {
        for (index, entry) in TABLE.iter().enumerate() {
            // Acquire: pairs with the store in `drop`, after which the previous owner is done.
            if entry.taken.swap(true, Ordering::Acquire) {
                continue;
            }

            // Relaxed, both: `end` publishes them.
            entry.is_dead.store(false, Ordering::Relaxed);
            entry.start.store(start as usize, Ordering::Relaxed);
            // Release: pairs with the load in `entry_of`, and publishes `start`.
            entry.end.store(start as usize + bytes, Ordering::Release);
            // Release: as above, for the bound of the search.
            USED.fetch_max(index + 1, Ordering::Release);
            return Guarded(Some(index));
        }
        Guarded(None)
    }

    /// Whether the mapping is registered with the SIGBUS handler. False for anonymous memory, or if
    /// the handler's table was full.
    pub(crate) fn is_registered(&self) -> bool {
        self.0.is_some()
    }

    /// Whether a fault has occurred. Some pages are then zeros, and writes may not reach the file.
    pub(crate) fn is_dead(&self) -> bool {
        // Acquire: pairs with the store in `absorbs`.
        self.0.is_some_and(|index| TABLE[index].is_dead.load(Ordering::Acquire))
    }
}

impl Drop for Guarded {
    fn drop(&mut self) {
        let Some(index) = self.0 else { return };
        // Relaxed: no thread uses the mapping any more, so none can fault in it.
        TABLE[index].end.store(0, Ordering::Relaxed);
        // Release: pairs with the swap in `new`.
        TABLE[index].taken.store(false, Ordering::Release);
    }
}

fn entry_of(address: usize) -> Option<&'static Entry> {
    // Acquire: pairs with the stores in `Guarded::new`.
    let used = USED.load(Ordering::Acquire);
    TABLE[..used].iter().find(|entry| {
        // Acquire: pairs with the store of `end`, which publishes `start`.
        let end = entry.end.load(Ordering::Acquire);
        // Relaxed: see `end`.
        entry.start.load(Ordering::Relaxed) <= address && address < end
    })
}

/// Handles a SIGBUS that one of our mappings has caused. Returns false for any other.
pub(in crate::sys) fn absorbs(info: &libc::siginfo_t) -> bool {
    if !os::is_fault(info.si_code) {
        // SAFETY: a signal that a process sent has that process's ID.
        let is_raised = unsafe { info.si_pid() == libc::getpid() };
        // Python's faulthandler restores our handler and re-raises the signal. Returning repeats
        // the faulting access, which then arrives here with its address.
        return is_raised && is_any_unreadable();
    }

    // SAFETY: a fault has an address.
    let address = unsafe { info.si_addr() }.addr();
    let Some(entry) = entry_of(address) else { return false };

    // The flag is set first, so that a thread that sees the zeros also sees it. Release: pairs with
    // the load in `Guarded::is_dead`.
    entry.is_dead.store(true, Ordering::Release);
    replace_page(address)
}

/// Whether reading any of our mappings would fault. Always false before Linux 5.14, which cannot
/// check it.
fn is_any_unreadable() -> bool {
    let _errno = errno::save();
    // Acquire: pairs with the stores in `Guarded::new`.
    let used = USED.load(Ordering::Acquire);
    TABLE[..used].iter().any(|entry| {
        // Acquire: pairs with the store of `end`, which publishes `start`.
        let end = entry.end.load(Ordering::Acquire);
        // Relaxed: see `end`.
        let start = entry.start.load(Ordering::Relaxed);
        // SAFETY: populating changes no byte, and merely fails for a range that is no longer
        // mapped.
        unsafe { os::advise(start as *mut _, end.saturating_sub(start), Advice::PopulateRead) }
            .is_err_and(|error| error.raw_os_error().is_some_and(|it| os::UNREADABLE.contains(&it)))
    })
}

/// Replaces the page that contains `address` with a private page of zeros. Returns false if that
/// fails.
fn replace_page(address: usize) -> bool {
    // Relaxed: set before the handler was installed.
    let page_bytes = PAGE_BYTES.load(Ordering::Relaxed);
    let page = address - address % page_bytes;

    let _errno = errno::save();
    // SAFETY: the table shows that the page is in one of our page-aligned mappings, and its
    // contents are already unreadable. The mapping's owner later unmaps the whole range.
    let mapped = unsafe {
        libc::mmap(
            page as *mut libc::c_void,
            page_bytes,
            libc::PROT_READ | libc::PROT_WRITE,
            libc::MAP_FIXED | libc::MAP_PRIVATE | libc::MAP_ANONYMOUS,
            -1,
            0,
        )
    };
    mapped != libc::MAP_FAILED
}

#[cfg(test)]
mod tests {
    use std::fs::OpenOptions;
    use std::process::Command;
    use std::ptr;

    use crate::sys::memory::mapping::Mapping;
    use crate::sys::signal::signal_handlers::install_guard;
    use once_cell::race::OnceBox;

    #[test]
    fn a_truncated_mapping_reads_as_zeros_and_is_marked_dead() {
        install_guard();
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let mut mapping = Mapping::create(&path, 64 << 10).unwrap();
        let other = Mapping::create(&dir.path().join("other"), 4096).unwrap();
        mapping.write(40_000, b"lost");
        OpenOptions::new().write(true).open(&path).unwrap().set_len(0).unwrap();
        assert!(!mapping.is_dead(), "nobody has looked");
        let mut read = [1; 4];
        mapping.read_into(40_000, &mut read);
        assert_eq!(read, [0; 4]);
        mapping.write(0, b"goes nowhere");
        assert!(mapping.is_dead() && !other.is_dead());
        drop(mapping);
        let place_of_a_dead_one = Mapping::anonymous(4096).unwrap();
        assert!(!place_of_a_dead_one.is_dead());
    }

    /// The SIGBUS action that the application's handler replaced when it was installed after ours.
    static FOUND: OnceBox<libc::sigaction> = OnceBox::new();

    /// Restores the previous handler and raises the signal again, as Python's faulthandler does.
    extern "C" fn put_back_and_raise(signal: libc::c_int) {
        // SAFETY: restores what was there.
        unsafe { libc::sigaction(signal, FOUND.get().unwrap(), ptr::null_mut()) };
        // SAFETY: sends a signal to this thread.
        unsafe { libc::raise(signal) };
    }

    fn fault_under_a_later_handler() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let mapping = Mapping::create(&path, 64 << 10).unwrap();
        // SAFETY: all-zero is a valid `sigaction`, and so is what is found.
        let (mut action, mut found) = unsafe { std::mem::zeroed::<[libc::sigaction; 2]>().into() };
        action.sa_sigaction = put_back_and_raise as *const () as usize;
        // SAFETY: the handler calls only what a handler may; `found` has room.
        unsafe { libc::sigaction(libc::SIGBUS, &raw const action, &raw mut found) };
        assert!(FOUND.set(Box::new(found)).is_ok());
        OpenOptions::new().write(true).open(&path).unwrap().set_len(0).unwrap();
        let mut read = [1; 4];
        mapping.read_into(40_000, &mut read);
        assert!(read == [0; 4] && mapping.is_dead());
        drop(mapping);
        eprintln!("{ALIVE}");
        // SAFETY: sends a signal to this thread, which stands for no fault of ours.
        unsafe { libc::raise(libc::SIGBUS) };
    }

    /// Printed by a child process that has survived a fault.
    const ALIVE: &str = "the host lives";
    const CHILD: &str = "LOGDRIVE_TEST_GUARD_CHILD";

    /// Runs only as a child process of the tests below, and causes a SIGBUS.
    #[test]
    fn child_process() {
        let Ok(kind) = std::env::var(CHILD) else { return };
        extern "C" fn host(_signal: libc::c_int) {
            // SAFETY: ends the process without any clean-up, as a handler may.
            unsafe { libc::_exit(77) };
        }
        if kind != "default" {
            // SAFETY: the handler calls only what a handler may.
            unsafe { libc::signal(libc::SIGBUS, host as *const () as usize) };
        }
        install_guard();
        if kind == "later" {
            return fault_under_a_later_handler();
        }
        let path = std::env::temp_dir().join(format!("logdrive-guard-{}", std::process::id()));
        std::fs::write(&path, [1; 4096]).unwrap();
        let file = OpenOptions::new().read(true).write(true).open(&path).unwrap();
        let foreign = memmap2::MmapRaw::map_raw(&file).unwrap();
        file.set_len(0).unwrap();
        std::fs::remove_file(&path).unwrap();
        // SAFETY: the page is mapped; that reading it raises SIGBUS is what is tested.
        let byte = unsafe { foreign.as_ptr().read_volatile() };
        panic!("read {byte} without a signal");
    }

    #[test]
    fn faults_outside_our_mappings_are_forwarded_to_the_application() {
        use std::os::unix::process::ExitStatusExt;
        let run = |kind: &str| {
            let mut command = Command::new(std::env::current_exe().unwrap());
            command.args(["--exact", "sys::memory::guard::tests::child_process"]).env(CHILD, kind);
            command.output().unwrap().status
        };
        assert_eq!(run("handler").code(), Some(77));
        assert_eq!(run("default").signal(), Some(libc::SIGBUS));
    }

    #[test]
    fn our_fault_is_handled_when_a_later_handler_raises_it_again() {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", "sys::memory::guard::tests::child_process", "--nocapture"]);
        let output = command.env(CHILD, "later").output().unwrap();
        assert!(String::from_utf8_lossy(&output.stderr).contains(ALIVE), "{output:?}");
        assert_eq!(output.status.code(), Some(77), "the last signal was the host's");
    }
}
