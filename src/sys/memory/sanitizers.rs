//! Keeps ThreadSanitizer and LeakSanitizer from reporting this library in an instrumented host.
//!
//! The library is not instrumented. ThreadSanitizer therefore sees its calls of `malloc`, `memcpy`
//! and `close`, but not the atomics that order them. In a forked child, LeakSanitizer sees the
//! memory of the parent's background threads, but not the stacks that point to it.
//!
//! So our threads, and the host's threads outside the fast path, are *exempt* from both checks. The
//! fast path writes only to the rings, which are exempt as a whole. The sanitizers' functions are
//! weak symbols, so without a sanitizer an exemption costs one load.

use std::cell::Cell;
use std::ffi::{c_char, c_int, c_void};
use std::marker::PhantomData;

use crate::sys::process::fork;
use crate::sys::weak::weak;

/// An annotation that takes the caller's file and line.
type Annotation = extern "C" fn(*const c_char, c_int);
type RangeAnnotation = extern "C" fn(*const c_char, c_int, *const c_void, usize, *const c_char);

/// The address on which the host's calls into the library are ordered before later callbacks.
static CALLS: u8 = 0;
/// The address on which callbacks are ordered before what follows a later call, such as a close.
static CALLBACKS: u8 = 0;

thread_local! {
    /// The number of this thread's [`Exempt`] guards.
    static DEPTH: Cell<u32> = const { Cell::new(0) };
}

/// A guard that exempts the calling thread's memory accesses and allocations from the checks.
#[must_use = "the exemption ends when this is dropped"]
pub struct Exempt(PhantomData<*const ()>);

/// Exempts the calling thread until the result is dropped. May be nested.
#[inline(always)]
pub fn exempt() -> Exempt {
    if has_sanitizer() {
        enter();
    }
    Exempt(PhantomData)
}

impl Drop for Exempt {
    #[inline(always)]
    fn drop(&mut self) {
        if has_sanitizer() {
            leave();
        }
    }
}

/// Runs a callback of the host with all checks enabled.
pub fn call_host(callback: impl FnOnce()) {
    let depth = DEPTH.replace(0);
    for _ in 0..depth {
        enable_checks();
    }

    acquire(&CALLS);
    acquire(&CALLBACKS);
    callback();
    release(&CALLBACKS);

    for _ in 0..depth {
        disable_checks();
    }
    DEPTH.set(depth);
}

/// Exempts a range of memory from ThreadSanitizer's checks, for the rest of the process's life.
pub(crate) fn exempt_range(start: *const u8, bytes: usize) {
    if let Some(annotate) = weak!("AnnotateBenignRaceSized", RangeAnnotation) {
        annotate(c"".as_ptr(), 0, start.cast(), bytes, c"logdrive's rings".as_ptr());
    }
}

/// Exempts the heap block at `block` from LeakSanitizer's check.
pub fn exempt_block(block: *const u8) {
    if let Some(ignore) = weak!("__lsan_ignore_object", extern "C" fn(*const u8)) {
        ignore(block);
    }
}

/// Returns how much larger the stack of a new thread must be. glibc would otherwise give a forked
/// child the stack, and so the ID, of one of its parent's threads, which ThreadSanitizer rejects.
pub(in crate::sys) fn extra_stack_bytes() -> usize {
    const BYTES_PER_FORK: usize = 64 << 10;
    if has_sanitizer() { fork::generation() as usize * BYTES_PER_FORK } else { 0 }
}

/// Returns whether the process runs under Valgrind's Memcheck, on a processor where a log call
/// would otherwise read past the end of a string.
pub(crate) fn has_memcheck() -> bool {
    /// `VG_USERREQ__CHECK_MEM_IS_ADDRESSABLE`. Memcheck answers 0 for an empty range.
    const IS_ADDRESSABLE: u64 = 0x4d43_0004;
    valgrind_request(IS_ADDRESSABLE) == 0
}

/// Makes a client request whose arguments are 0. Returns `u64::MAX` if no tool answers it.
#[cfg(all(target_arch = "x86_64", not(miri)))]
fn valgrind_request(code: u64) -> u64 {
    let request = [code, 0, 0, 0, 0, 0];
    let mut answer = u64::MAX;
    // SAFETY: the rotations add up to 128 bits, so a processor changes only its flags. Valgrind
    // reads the request and sets `rdx`.
    unsafe {
        std::arch::asm!(
            "rol rdi, 3",
            "rol rdi, 13",
            "rol rdi, 61",
            "rol rdi, 51",
            "xchg rbx, rbx",
            in("rax") request.as_ptr(),
            inout("rdx") answer,
            out("rdi") _,
            options(nostack, readonly),
        );
    }
    answer
}

#[cfg(not(all(target_arch = "x86_64", not(miri))))]
fn valgrind_request(_code: u64) -> u64 {
    u64::MAX
}

#[inline(always)]
pub(in crate::sys) fn has_sanitizer() -> bool {
    weak!("__sanitizer_set_report_path", unsafe extern "C" fn(*const c_char)).is_some()
}

#[cold]
fn enter() {
    release(&CALLS);
    disable_checks();
    DEPTH.set(DEPTH.get() + 1);
}

#[cold]
fn leave() {
    DEPTH.set(DEPTH.get() - 1);
    enable_checks();
    acquire(&CALLBACKS);
}

fn disable_checks() {
    // Despite its name, this also covers writes.
    if let Some(begin) = weak!("AnnotateIgnoreReadsBegin", Annotation) {
        begin(c"".as_ptr(), 0);
    }
    if let Some(disable) = weak!("__lsan_disable", extern "C" fn()) {
        disable();
    }
}

fn enable_checks() {
    if let Some(end) = weak!("AnnotateIgnoreReadsEnd", Annotation) {
        end(c"".as_ptr(), 0);
    }
    if let Some(enable) = weak!("__lsan_enable", extern "C" fn()) {
        enable();
    }
}

fn acquire(address: &'static u8) {
    if let Some(acquire) = weak!("__tsan_acquire", extern "C" fn(*const u8)) {
        acquire(address);
    }
}

fn release(address: &'static u8) {
    if let Some(release) = weak!("__tsan_release", extern "C" fn(*const u8)) {
        release(address);
    }
}
