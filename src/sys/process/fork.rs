//! Detects forks with a *generation*, a number that changes in a forked child.
//!
//! The number is in a private page that the kernel wipes in every child (`MADV_WIPEONFORK`, Linux
//! 4.14), whether it comes from `fork`, `_Fork` or a raw `clone`. A log call therefore detects a
//! fork without a system call. Other systems refuse that advice, and qemu-user accepts and ignores
//! it, so an atfork handler is always registered too. There, `_Fork` and `clone` go unnoticed.

use std::ptr;
use std::sync::atomic::{AtomicBool, AtomicPtr, AtomicU64, Ordering};

use memmap2::MmapOptions;

use crate::sys::faults;
use crate::sys::faults::Canary;
use crate::sys::os::{self, Advice};

/// The contents of a memory page that the kernel fills with zeros in a forked child
/// (`MADV_WIPEONFORK`).
#[repr(C)]
struct Page {
    /// This process's result of `generation`, or 0 if none is assigned yet.
    word: AtomicU64,
    /// The result of `wiped_word`.
    wiped: AtomicU64,
    /// Whether the `pthread_atfork` handler must reset `word` in a child. It starts as true, so it
    /// is false only if the kernel has already zeroed the page.
    needs_handler: AtomicBool,
}

/// The page that is used to detect forks. Null until the first call of `generation` maps it.
static PAGE: AtomicPtr<Page> = AtomicPtr::new(ptr::null_mut());
/// The highest fork generation that this process or an ancestor has assigned. A child inherits it,
/// and takes the next number as its own generation.
static HIGHEST: AtomicU64 = AtomicU64::new(0);

/// Returns this process's *fork generation*: a number that is never 0 and differs from that of
/// every ancestor process. Code saves it and compares it later to detect that it runs in a forked
/// child.
///
/// The first call maps a page. Later calls take two loads.
#[inline(always)]
pub fn generation() -> u64 {
    if faults::is_broken(Canary::ForkCheck) {
        return 1;
    }
    // Relaxed: within a process, the word changes only once, from 0 to its final value.
    match mapped_page().map(|page| page.word.load(Ordering::Relaxed)) {
        None | Some(0) => assign_generation(),
        Some(number) => number,
    }
}

/// Registers `handler` to run before each `fork`, in the parent.
pub(crate) fn call_before_each(handler: extern "C" fn()) {
    // SAFETY: the handler cannot unwind, and the C library forgets it when its library is unloaded.
    unsafe { libc::pthread_atfork(Some(handler), None, None) };
}

/// Returns a word that is 0 at first, and again in each forked child.
pub(crate) fn wiped_word() -> &'static AtomicU64 {
    &page().wiped
}

/// Returns the value of [`wiped_word`]. Unlike that function, this never maps the page.
#[inline(always)]
pub(crate) fn wiped_value() -> u64 {
    let Some(page) = mapped_page() else {
        std::hint::cold_path();
        return 0;
    };
    // Relaxed: a caller that needs an order loads the word itself.
    page.wiped.load(Ordering::Relaxed)
}

#[inline(always)]
fn mapped_page() -> Option<&'static Page> {
    // SAFETY: null, or a result of `map_page`, which is never freed.
    // Acquire: pairs with the exchange in `page`; the page is mapped before its address is seen.
    unsafe { PAGE.load(Ordering::Acquire).as_ref() }
}

#[cold]
fn assign_generation() -> u64 {
    let word = &page().word;
    // Relaxed throughout: the numbers publish no other data. `HIGHEST` is raised first, so that a
    // child forked in between gets a higher generation.
    let next = HIGHEST.fetch_add(1, Ordering::Relaxed) + 1;
    match word.compare_exchange(0, next, Ordering::Relaxed, Ordering::Relaxed) {
        Ok(_) => next,
        Err(assigned) => assigned,
    }
}

/// Returns the page that is used to detect forks. The first call maps it and registers the
/// `pthread_atfork` handler.
fn page() -> &'static Page {
    if let Some(known) = mapped_page() {
        return known;
    }

    let fresh = map_page();
    // SAFETY: the handler only accesses atomics, which is allowed in a forked child.
    unsafe { libc::pthread_atfork(None, None, Some(wipe)) };

    // A thread that loses this race leaks its page, and the handler runs twice without harm.
    // AcqRel/Acquire: pairs with the load in `mapped_page`.
    let known = PAGE.compare_exchange(ptr::null_mut(), fresh, Ordering::AcqRel, Ordering::Acquire);
    // SAFETY: both pointers are results of `map_page`, which are never freed.
    unsafe { &*known.err().unwrap_or(fresh) }
}

fn map_page() -> *mut Page {
    let contents = Page {
        word: AtomicU64::new(0),
        wiped: AtomicU64::new(0),
        needs_handler: AtomicBool::new(true),
    };
    let Ok(mut mapping) = MmapOptions::new().len(4096).map_anon() else {
        return Box::into_raw(Box::new(contents));
    };

    let start = mapping.as_mut_ptr();
    std::mem::forget(mapping);
    // SAFETY: the range is the whole page that was just mapped, and zeros are a valid `Page`.
    let _unreliable = unsafe { os::advise(start, 4096, Advice::WipeOnFork) };

    let page = start.cast::<Page>();
    // SAFETY: the mapping is aligned, larger than a `Page`, and not shared yet.
    unsafe { page.write(contents) };
    page
}

/// The `pthread_atfork` handler that resets the fork generation in a child, for systems where the
/// kernel does not zero the page.
///
/// It does nothing if the kernel has zeroed the page: an earlier fork handler of the application
/// may already have logged, and the generation that was assigned then must not change.
extern "C" fn wipe() {
    // Relaxed: the child has one thread.
    if let Some(page) = mapped_page().filter(|page| page.needs_handler.load(Ordering::Relaxed)) {
        page.word.store(0, Ordering::Relaxed);
        page.wiped.store(0, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sys::weak::weak;

    #[test]
    fn parent_child_and_grandchild_have_different_generations() {
        let mine = generation();
        assert_eq!(generation(), mine);
        // SAFETY: the child only calls what is allowed after a fork: loads, stores, fork and _exit.
        let child = unsafe { libc::fork() };
        if child == 0 {
            let childs = generation();
            let differs = childs != mine && childs == generation();
            // SAFETY: as above.
            let grandchild = unsafe { libc::fork() };
            if grandchild == 0 {
                let differs = differs && generation() != childs && generation() != mine;
                // SAFETY: ends this process at once.
                unsafe { libc::_exit(i32::from(!differs)) };
            }
            // SAFETY: `wait` collects the grandchild; ends this process at once.
            unsafe { libc::_exit(status_of(grandchild) | i32::from(!differs)) };
        }
        assert_eq!(status_of(child), 0);
        assert_eq!(generation(), mine);
    }

    /// `_Fork` and a raw `clone` run no atfork handlers, so only the zeroed page detects them.
    #[test]
    fn a_fork_without_atfork_handlers_changes_the_generation() {
        let raw_clone = || {
            let no_flags = libc::c_long::from(libc::SIGCHLD);
            // SAFETY: as `fork`: without a stack the child goes on here, on a copy of this one.
            unsafe { libc::syscall(libc::SYS_clone, no_flags, 0, 0, 0, 0) as libc::pid_t }
        };
        // glibc has it from 2.34 on.
        let without_handlers =
            weak!("_Fork", extern "C" fn() -> libc::pid_t).map(|it| move || it());
        let mut ways: Vec<&dyn Fn() -> libc::pid_t> = vec![&raw_clone];
        if let Some(fork) = &without_handlers {
            ways.push(fork);
        }

        for (way, fork) in ways.iter().enumerate() {
            let mine = generation();
            let child = fork();
            assert!(child >= 0, "way {way}");
            if child == 0 {
                let differs = generation() != mine;
                // SAFETY: ends this process at once.
                unsafe { libc::_exit(i32::from(!differs)) };
            }
            assert_eq!(status_of(child), 0, "way {way}");
            assert_eq!(generation(), mine);
        }
    }

    /// qemu-user accepts `MADV_WIPEONFORK` and ignores it.
    #[cfg(target_os = "linux")]
    #[test]
    fn a_fork_is_detected_if_the_kernel_only_pretends_to_wipe_the_page() {
        assert!(holds_in_child(|| {
            let parent = generation_in_a_new_page();
            // SAFETY: the advice only changes what a child sees.
            unsafe { libc::madvise(PAGE.load(Ordering::Acquire).cast(), 1, libc::MADV_KEEPONFORK) };
            holds_in_child(|| {
                let child = generation();
                child != parent && holds_in_child(|| ![parent, child].contains(&generation()))
            })
        }));
    }

    /// A second generation would abandon the pipeline that the handler's record has started.
    #[cfg(all(target_os = "linux", not(logdrive_posix)))]
    #[test]
    fn a_child_keeps_the_generation_that_an_earlier_fork_handler_saw() {
        static SEEN: AtomicU64 = AtomicU64::new(0);
        extern "C" fn handler() {
            SEEN.store(generation(), Ordering::Relaxed);
        }
        assert!(holds_in_child(|| {
            // SAFETY: the handler only uses atomics once the page is mapped.
            unsafe { libc::pthread_atfork(None, None, Some(handler)) };
            let parent = generation_in_a_new_page();
            holds_in_child(|| {
                generation() != parent && generation() == SEEN.load(Ordering::Relaxed)
            })
        }));
    }

    /// Repeats the first call of a process.
    fn generation_in_a_new_page() -> u64 {
        PAGE.store(ptr::null_mut(), Ordering::Release);
        generation()
    }

    fn holds_in_child(check: impl FnOnce() -> bool) -> bool {
        // SAFETY: the checks take no lock that another thread of the parent could hold.
        let child = unsafe { libc::fork() };
        if child == 0 {
            let holds = check();
            // SAFETY: ends this process at once.
            unsafe { libc::_exit(i32::from(!holds)) };
        }
        status_of(child) == 0
    }

    fn status_of(process: libc::pid_t) -> i32 {
        let mut status = 0;
        // SAFETY: the process is a child of ours and `status` has room.
        unsafe { libc::waitpid(process, &raw mut status, 0) };
        i32::from(status != 0)
    }
}
