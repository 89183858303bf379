//! Named loggers, bound fields and thread-local scopes.

use std::ffi::c_char;

use logdrive_bindings::guard;
use logdrive_core::internals::bindings::context;
use logdrive_core::{Code, Context};

use crate::arguments;
use crate::attributes::{Attribute, Passed};
use crate::children::Addition;
use crate::handles::{self, LoggerHandle};

/// Creates a child logger with a name, which level directives such as "db=debug" select.
///
/// Its records have the attribute `logger`. Names nest: "pool" below "db" is "db.pool". The child
/// is valid until logdrive_logger_free or until the client is closed, even if its parent is freed.
/// Equal calls may return the same handle, which each of them must free.
///
/// On failure, `*child` is the stream's own logger, so that its records lack the context but are
/// not lost. LOGDRIVE_IO means that LOGDRIVE_CHILD_LOGGERS_MAX exist.
///
/// # Safety
/// `name` is NUL-terminated; `child` is writable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_logger_named(
    parent: *const LoggerHandle,
    name: *const c_char,
    child: *mut *mut LoggerHandle,
) -> i32 {
    guard::blocking(|| {
        // SAFETY: promised by the caller.
        unsafe {
            arguments::store(child, handles::root_of(parent))?;
            let name = arguments::c_bytes(name, "name").map_err(|error| error.code())?;
            let name = String::from_utf8_lossy(name);
            let added = handles::add_child(parent, Addition::Name(&name), &|it| it.named(&name))?;
            arguments::store(child, added)
        }
    })
}

/// Like logdrive_logger_named, for a child that adds `count` attributes to each record.
///
/// The attributes are copied. They replace the parent's of the same name, and a call's own replace
/// them. A logger holds up to 64 in 4 KiB; a value that does not fit becomes "[truncated]".
///
/// # Safety
/// `attributes` points to `count` elements, at most LOGDRIVE_ATTRIBUTES_MAX; `child` is writable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_logger_with(
    parent: *const LoggerHandle,
    attributes: *const Attribute,
    count: usize,
    child: *mut *mut LoggerHandle,
) -> i32 {
    guard::blocking(|| {
        // SAFETY: promised by the caller.
        unsafe {
            arguments::store(child, handles::root_of(parent))?;
            let fields = Passed::members(attributes, count as u64).to_fields()?;
            let addition = Addition::Fields { bytes: fields.fields().as_bytes().len() };
            let context = context::from_fields(fields.fields());
            arguments::store(child, handles::add_child(parent, addition, &|it| it.with(&context))?)
        }
    })
}

/// Like logdrive_logger_with, with the attributes of the calling thread's scopes. Pass the child to
/// another thread or a coroutine that works on the same request.
///
/// # Safety
/// `child` is writable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_logger_with_scope(
    parent: *const LoggerHandle,
    child: *mut *mut LoggerHandle,
) -> i32 {
    guard::blocking(|| {
        let context = Context::current();
        let addition = Addition::Fields { bytes: context::encoded_bytes(&context) };
        // SAFETY: promised by the caller.
        unsafe {
            arguments::store(child, handles::root_of(parent))?;
            arguments::store(child, handles::add_child(parent, addition, &|it| it.with(&context))?)
        }
    })
}

/// Releases a child logger. NULL is ignored, and a second call returns LOGDRIVE_CLOSED.
///
/// Later records with this handle still go to its stream. They keep its name and attributes until
/// the library needs the room, and then cause a warning on standard error.
#[unsafe(no_mangle)]
pub extern "C" fn logdrive_logger_free(child: *mut LoggerHandle) -> i32 {
    guard::blocking(|| if child.is_null() { Ok(()) } else { handles::free_child(child) })
}

/// Adds `count` attributes to every record of the calling thread, until logdrive_scope_exit.
///
/// The attributes are copied, with the limits of logdrive_logger_with. They replace those of outer
/// scopes, and a logger's or a call's own replace them. A forked child keeps the thread's scopes.
/// On failure, `*scope` is 0; LOGDRIVE_REENTRANT means 256 nested scopes, or a call from inside a
/// log call.
///
/// # Safety
/// As for logdrive_logger_with; `scope` is writable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_scope_enter(
    attributes: *const Attribute,
    count: usize,
    scope: *mut u64,
) -> i32 {
    guard::blocking(|| {
        // SAFETY: promised by the caller.
        unsafe {
            arguments::store(scope, 0)?;
            let fields = Passed::members(attributes, count as u64).to_fields()?;
            arguments::store(scope, enter(&context::from_fields(fields.fields()))?)
        }
    })
}

/// Like logdrive_scope_enter, with the attributes `trace_id` and `span_id`, which typed outputs map
/// to their trace fields. An ID that is NULL or all zeros is not added.
///
/// # Safety
/// Unless NULL, `trace_id` points to 16 bytes and `span_id` to 8; `scope` is writable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_scope_enter_trace(
    trace_id: *const u8,
    span_id: *const u8,
    scope: *mut u64,
) -> i32 {
    guard::blocking(|| {
        // SAFETY: promised by the caller.
        unsafe {
            arguments::store(scope, 0)?;
            let trace_id = trace_id.cast::<[u8; 16]>().as_ref().copied().unwrap_or_default();
            let span_id = span_id.cast::<[u8; 8]>().as_ref().copied().unwrap_or_default();
            arguments::store(scope, enter(&Context::new().with_trace(trace_id, span_id))?)
        }
    })
}

/// Ends a scope and any that were entered after it. 0 is ignored.
///
/// Returns LOGDRIVE_INVALID_ARGUMENT if the scope has ended or belongs to another thread.
#[unsafe(no_mangle)]
pub extern "C" fn logdrive_scope_exit(scope: u64) -> i32 {
    guard::code(|| {
        let has_ended = scope == 0 || context::exit(scope);
        if has_ended { Ok(()) } else { Err(Code::InvalidArgument) }
    })
}

fn enter(context: &Context) -> Result<u64, Code> {
    context::into_token(context.enter()).ok_or(Code::Reentrant)
}
