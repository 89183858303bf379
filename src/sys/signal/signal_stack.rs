//! Moves a call from a small signal stack to a temporary larger one.
//!
//! A crash handler often has 8 KiB, of which the kernel's signal frame can take 3.5. The slow paths
//! of a log call need more: they may format, start threads or wait for a flush.
//!
//! Only a system call can tell whether a thread is on its signal stack. So each thread remembers
//! the addresses around its latest call on another stack, and asks again only outside them.

use std::cell::Cell;
use std::ffi::c_void;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::ptr;

use memmap2::MmapOptions;

use crate::sys::errno;
use crate::sys::memory::page_bytes;
use crate::sys::signal::signals;

/// The size of the temporary stack. Only the pages that a call touches are allocated.
const STACK_BYTES: usize = 1 << 20;
/// How far below and above a frame on an ordinary stack the addresses count as part of that stack.
/// A signal stack can be the next mapping on either side.
const KNOWN_BYTES_BELOW: usize = 16 << 10;
const KNOWN_BYTES_ABOVE: usize = 4 << 10;
/// A frame that is further than this from the known addresses is taken to be on another stack, such
/// as a fiber's. The thread could later set a signal stack between the two.
const GAP_BYTES_MAX: usize = 256 << 10;

/// An inclusive range of addresses.
#[derive(Clone, Copy)]
struct Addresses {
    lowest: usize,
    highest: usize,
}

impl Addresses {
    /// Returns the ordinary addresses after a call from `frame`, which is not on `signal_stack`.
    fn with_frame(self, frame: usize, signal_stack: Range<usize>) -> Self {
        let mut lowest = frame.saturating_sub(KNOWN_BYTES_BELOW);
        let mut highest = frame.saturating_add(KNOWN_BYTES_ABOVE);

        let gap = self.lowest.saturating_sub(frame).max(frame.saturating_sub(self.highest));
        if gap <= GAP_BYTES_MAX {
            lowest = lowest.min(self.lowest);
            highest = highest.max(self.highest);
        }

        if signal_stack.end <= frame {
            lowest = lowest.max(signal_stack.end);
        } else if frame < signal_stack.start {
            highest = highest.min(signal_stack.start - 1);
        }
        Self { lowest, highest }
    }
}

thread_local! {
    /// The addresses that are taken to be outside this thread's signal stack. It starts empty.
    static ORDINARY: Cell<Addresses> =
        const { Cell::new(Addresses { lowest: usize::MAX, highest: 0 }) };
}

/// What happens to a signal that arrives while the thread is on the temporary stack.
#[derive(Clone, Copy, PartialEq)]
enum Signals {
    Handled,
    Deferred,
}

/// Runs `body`, on a temporary stack if the caller is on its signal stack. Async-signal-safe.
///
/// Signals wait while that stack is in use. A handler that left it with `siglongjmp` would leak it,
/// and the signal stack would stay disabled.
#[inline(always)]
pub fn with_room<T>(body: impl FnOnce() -> T) -> T {
    if is_on_ordinary_stack() { run(body) } else { check_and_run(body, Signals::Deferred) }
}

/// Runs `body` on a temporary stack, for a handler that the host does not know of. Its signal can
/// interrupt any thread or fiber, however little of that stack is left. Async-signal-safe. A panic
/// aborts the process.
pub(in crate::sys) fn on_temporary_stack(body: &mut dyn FnMut()) {
    let _errno = errno::save();
    switch_and_run(signal_stack(), Signals::Deferred, body);
}

/// Like [`with_room`], for a flush. Signals are handled during it, because it can take long.
#[inline(always)]
pub fn with_room_to_wait<T>(body: impl FnOnce() -> T) -> T {
    if is_on_ordinary_stack() { run(body) } else { check_and_run(body, Signals::Handled) }
}

#[inline(always)]
fn is_on_ordinary_stack() -> bool {
    let Addresses { lowest, highest } = ORDINARY.get();
    (lowest..=highest).contains(&stack_address())
}

#[inline(always)]
fn stack_address() -> usize {
    let local = 0u8;
    (&raw const local).addr()
}

/// Keeps the locals of `body` out of the caller's frame, which exists before the stack is checked.
#[inline(never)]
fn run<T>(body: impl FnOnce() -> T) -> T {
    body()
}

/// Not inlined for the same reason as [`run`].
#[cold]
#[inline(never)]
fn check_and_run<T>(body: impl FnOnce() -> T, signals: Signals) -> T {
    let mut body = Some(body);
    let mut outcome = None;
    run_where_it_fits(signals, &mut || {
        // Unwind safety: the panic continues below.
        outcome = body.take().map(|body| catch_unwind(AssertUnwindSafe(|| run(body))));
    });
    outcome.expect("the body runs once").unwrap_or_else(|payload| resume_unwind(payload))
}

/// Calls `body`, which must not unwind, exactly once.
fn run_where_it_fits(signals: Signals, body: &mut dyn FnMut()) {
    let _errno = errno::save();
    let signal_stack = signal_stack();
    if !is_active(&signal_stack) {
        ORDINARY.set(ORDINARY.get().with_frame(stack_address(), addresses_of(&signal_stack)));
        return body();
    }

    switch_and_run(signal_stack, signals, body);
}

/// Calls `body`, which must not unwind, on a temporary stack, or in place if there is no memory.
fn switch_and_run(signal_stack: libc::stack_t, signals: Signals, body: &mut dyn FnMut()) {
    // Once the thread has left its signal stack, the kernel would start the next handler at the top
    // of it, over the frames of this one. So signals stay blocked unless that stack is disabled.
    let mut blocked = Some(signals::block_all());
    let Ok(mut stack) = MmapOptions::new().len(STACK_BYTES).stack().map_anon() else {
        return body();
    };
    // SAFETY: the page is the first of our mapping, and only serves as a guard.
    unsafe { libc::mprotect(stack.as_mut_ptr().cast(), page_bytes(), libc::PROT_NONE) };

    let mut on_new_stack = || {
        set_signal_stack(libc::stack_t { ss_flags: libc::SS_DISABLE, ..signal_stack });
        if signals == Signals::Handled {
            blocked = None;
        }
        // Nested calls must not take the temporary stack for an ordinary one.
        let ordinary = ORDINARY.replace(Addresses { lowest: 0, highest: usize::MAX });
        body();
        ORDINARY.set(ordinary);
        blocked.get_or_insert_with(signals::block_all);
        let ss_flags = signal_stack.ss_flags & !libc::SS_ONSTACK;
        set_signal_stack(libc::stack_t { ss_flags, ..signal_stack });
    };

    let mut on_new_stack: &mut dyn FnMut() = &mut on_new_stack;
    // SAFETY: the end of a mapping is aligned, the mapping outlives the call, and `enter` gets the
    // argument that it expects.
    unsafe { call_on_stack((&raw mut on_new_stack).cast(), enter, stack.as_mut_ptr_range().end) };
}

/// Returns the thread's signal stack, if the thread is running on it.
fn active_signal_stack() -> Option<libc::stack_t> {
    Some(signal_stack()).filter(is_active)
}

fn is_active(stack: &libc::stack_t) -> bool {
    stack.ss_flags & libc::SS_ONSTACK != 0
}

/// Returns the unused bytes of the thread's signal stack, if the thread is running on it.
pub(in crate::sys) fn room() -> Option<usize> {
    Some(stack_address().saturating_sub(active_signal_stack()?.ss_sp.addr()))
}

/// Returns the addresses of the thread's signal stack, which are none if it is disabled.
pub(in crate::sys) fn addresses() -> Range<usize> {
    addresses_of(&signal_stack())
}

fn addresses_of(stack: &libc::stack_t) -> Range<usize> {
    let libc::stack_t { ss_sp, ss_flags, ss_size } = *stack;
    if ss_flags & libc::SS_DISABLE == 0 { ss_sp.addr()..ss_sp.addr() + ss_size } else { 0..0 }
}

fn signal_stack() -> libc::stack_t {
    let mut current = libc::stack_t { ss_sp: ptr::null_mut(), ss_flags: 0, ss_size: 0 };
    if !cfg!(miri) {
        // SAFETY: it only writes to `current`, which stays unchanged after a failure.
        unsafe { libc::sigaltstack(ptr::null(), &raw mut current) };
    }
    current
}

fn set_signal_stack(stack: libc::stack_t) {
    // SAFETY: the memory is the signal stack that the host has given this thread, if any.
    unsafe { libc::sigaltstack(&raw const stack, ptr::null_mut()) };
}

/// # Safety
/// `body` points to a `&mut dyn FnMut()`.
unsafe extern "C" fn enter(body: *mut c_void) {
    // SAFETY: promised by the caller.
    unsafe { (*body.cast::<&mut dyn FnMut()>())() };
}

/// Calls `function(argument)` with the stack pointer at `top`. The call frame information lets
/// debuggers and backtraces continue on the old stack.
///
/// # Safety
/// `top` is the 16-byte aligned end of enough unused memory, and `function` accepts `argument`.
#[cfg(all(any(target_arch = "x86_64", target_arch = "aarch64"), not(miri)))]
#[unsafe(naked)]
unsafe extern "C" fn call_on_stack(
    argument: *mut c_void,
    function: unsafe extern "C" fn(*mut c_void),
    top: *mut u8,
) {
    #[cfg(target_arch = "x86_64")]
    std::arch::naked_asm!(
        ".cfi_startproc",
        "push rbp",
        ".cfi_def_cfa_offset 16",
        ".cfi_offset rbp, -16",
        "mov rbp, rsp",
        ".cfi_def_cfa_register rbp",
        "mov rsp, rdx",
        "call rsi",
        "leave",
        ".cfi_def_cfa rsp, 8",
        "ret",
        ".cfi_endproc",
    );
    #[cfg(target_arch = "aarch64")]
    std::arch::naked_asm!(
        ".cfi_startproc",
        "stp x29, x30, [sp, #-16]!",
        "mov x29, sp",
        ".cfi_def_cfa x29, 16",
        ".cfi_offset x30, -8",
        ".cfi_offset x29, -16",
        "mov sp, x2",
        "blr x1",
        "mov sp, x29",
        "ldp x29, x30, [sp], #16",
        ".cfi_def_cfa sp, 0",
        "ret",
        ".cfi_endproc",
    );
}

/// Other processors stay on the signal stack, which the kernel then refuses to disable.
///
/// # Safety
/// `function` accepts `argument`.
#[cfg(not(all(any(target_arch = "x86_64", target_arch = "aarch64"), not(miri))))]
unsafe fn call_on_stack(
    argument: *mut c_void,
    function: unsafe extern "C" fn(*mut c_void),
    _top: *mut u8,
) {
    // SAFETY: promised by the caller.
    unsafe { function(argument) };
}

#[cfg(all(test, not(miri)))]
mod tests {
    use super::*;

    use std::hint::black_box;

    thread_local! {
        static NESTED_SIGNALS: Cell<u32> = const { Cell::new(0) };
        static IS_INTACT: Cell<bool> = const { Cell::new(false) };
    }

    extern "C" fn nested_handler(_signal: libc::c_int) {
        black_box([0xffu8; 2048]);
        NESTED_SIGNALS.set(NESTED_SIGNALS.get() + 1);
    }

    extern "C" fn handler(_signal: libc::c_int) {
        let local = black_box([7u8; 256]);
        let length = with_room_to_wait(|| {
            // SAFETY: the signal has a handler.
            unsafe { libc::raise(libc::SIGRTMAX() - 1) };
            let large = black_box([1u8; 100_000]);
            black_box(&large).len()
        });
        let is_restored = active_signal_stack().is_some();
        IS_INTACT.set(length == 100_000 && is_restored && *black_box(&local) == [7; 256]);
    }

    fn handle(signal: libc::c_int, handler: extern "C" fn(libc::c_int)) {
        // SAFETY: all zeros is a valid action, and no other test uses these signals.
        unsafe {
            let mut action: libc::sigaction = std::mem::zeroed();
            action.sa_sigaction = handler as usize;
            action.sa_flags = libc::SA_ONSTACK;
            assert_eq!(libc::sigaction(signal, &raw const action, ptr::null_mut()), 0);
        }
    }

    #[test]
    fn the_ordinary_addresses_span_neither_a_signal_stack_nor_a_large_gap() {
        const KIB: usize = 1 << 10;
        let known = Addresses { lowest: 1000 * KIB, highest: 1020 * KIB };
        let after = |frame: usize, signal_stack: Range<usize>| {
            let signal_stack = signal_stack.start * KIB..signal_stack.end * KIB;
            let Addresses { lowest, highest } = known.with_frame(frame * KIB, signal_stack);
            lowest..=highest
        };
        assert_eq!(after(900, 0..0), 884 * KIB..=1020 * KIB);
        assert_eq!(after(1100, 2000..2008), 1000 * KIB..=1104 * KIB);
        assert_eq!(after(500, 0..0), 484 * KIB..=504 * KIB);
        assert_eq!(after(1500, 0..0), 1484 * KIB..=1504 * KIB);
        assert_eq!(after(900, 950..958), 884 * KIB..=950 * KIB - 1);
        assert_eq!(after(1100, 1090..1098), 1098 * KIB..=1104 * KIB);
    }

    #[test]
    fn a_handler_gets_room_and_survives_a_nested_signal() {
        let memory = vec![0u8; 16 << 10].leak();
        let ss_sp = memory.as_mut_ptr().cast();
        set_signal_stack(libc::stack_t { ss_sp, ss_flags: 0, ss_size: memory.len() });
        handle(libc::SIGRTMAX(), handler);
        handle(libc::SIGRTMAX() - 1, nested_handler);
        assert_eq!(with_room(|| 5), 5);
        // SAFETY: the signal has a handler.
        unsafe { libc::raise(libc::SIGRTMAX()) };
        assert!(IS_INTACT.get());
        assert_eq!(NESTED_SIGNALS.get(), 1);
    }
}
