//! The library's side of `logdrive_cursor.h`, which writes records to the ring itself.

use std::cell::Cell;
use std::ffi::c_void;

use logdrive_bindings::guard;
use logdrive_core::Code;
use logdrive_core::internals::client::site::{BINDINGS, Binding, Cursor, VERSION, VERSION_MIN};
use logdrive_core::internals::ring::abandoned;

use crate::handles::{self, LoggerHandle};
use crate::site::{self, Raw, logdrive_log_registered};

/// For logdrive_cursor.h: like logdrive_log_registered, and then fills `bindings` so that the
/// calling thread's next records need no call. A `version` that this library does not have leaves
/// them as they are.
///
/// # Safety
/// As for logdrive_log_registered; `bindings` is the calling thread's table of that `version`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_log_and_bind(
    logger: *mut LoggerHandle,
    severity: i32,
    id: u64,
    values: *const Raw,
    bindings: *mut c_void,
    version: u32,
) -> i32 {
    guard::value(Code::Internal.number(), || {
        // This frame stays small, because the witness of an abandoned call could survive inside it.
        abandoned::recover();
        // SAFETY: promised by the caller.
        unsafe { log_and_bind(logger, severity, id, values, bindings, version) }
    })
}

/// # Safety
/// As for [`logdrive_log_and_bind`].
#[inline(never)]
unsafe fn log_and_bind(
    logger: *mut LoggerHandle,
    severity: i32,
    id: u64,
    values: *const Raw,
    bindings: *mut c_void,
    version: u32,
) -> i32 {
    // No binding would serve the next such call.
    if site::suppress(logger, severity, id) {
        return Code::Ok.number();
    }
    // SAFETY: promised by the caller.
    let code = unsafe { logdrive_log_registered(logger, severity, id, values) };
    if (VERSION_MIN..=VERSION).contains(&version)
            // SAFETY: promised by the caller.
            && let Some(table) = unsafe { bindings.cast::<[Cell<Binding>; BINDINGS]>().as_ref() }
    {
        handles::fast(logger).share_bindings(table);
    }
    code
}

/// For logdrive_cursor.h: checks a call during which something changed. Returns LOGDRIVE_CLOSED if
/// its ring was closed. The caller must then leave the record to logdrive_log_and_bind.
///
/// # Safety
/// The calling thread has just published a record through `cursor`, which is still busy.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_confirm(cursor: *const c_void) -> i32 {
    guard::code(|| {
        // SAFETY: promised by the caller.
        let cursor = unsafe { cursor.cast::<Cursor>().as_ref() }.ok_or(Code::InvalidArgument)?;
        // SAFETY: promised by the caller.
        if unsafe { cursor.confirm() } { Ok(()) } else { Err(Code::Closed) }
    })
}

/// For logdrive_cursor.h: returns 1 if the caller may write `bytes` through `cursor`, which moves
/// to a new chunk if necessary, and otherwise 0. A call that needs no new chunk prepares the next
/// move. A move that changes the caller's binding returns 0.
///
/// # Safety
/// The calling thread has marked `cursor` busy, and has found a binding to it valid since.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_make_room(cursor: *const c_void, bytes: u64) -> i32 {
    guard::value(0, || {
        // SAFETY: promised by the caller.
        let Some(cursor) = (unsafe { cursor.cast::<Cursor>().as_ref() }) else { return 0 };
        // SAFETY: promised by the caller.
        unsafe { cursor.make_room(bytes as usize) }.into()
    })
}

/// For logdrive_cursor.h: like logdrive_make_room, but a move keeps `binding` and others in its
/// table valid. The caller must then read from `binding` where its context is.
///
/// # Safety
/// The calling thread has marked `cursor` busy, and has found `binding` valid for it since.
/// `binding` is an entry of the thread's table.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_make_room_for(
    cursor: *const c_void,
    bytes: u64,
    binding: *mut c_void,
) -> i32 {
    guard::value(0, || {
        // SAFETY: promised by the caller.
        let Some(cursor) = (unsafe { cursor.cast::<Cursor>().as_ref() }) else { return 0 };
        if binding.is_null() {
            return 0;
        }
        // SAFETY: promised by the caller.
        unsafe { cursor.make_room_for_copy(bytes as usize, binding.cast()) }.into()
    })
}
