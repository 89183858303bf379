//! The functions that create and modify a configuration.

use std::ffi::{OsStr, c_char};
use std::os::unix::ffi::OsStrExt;

use logdrive_bindings::guard;
use logdrive_core::internals::bindings::sys::sanitizers;
use logdrive_core::{Config, Error};

use crate::arguments::TextBuffer;
use crate::handles::ConfigHandle;
use crate::{arguments, handles};

/// Creates a configuration with default values. Set "url" or load one before opening a client.
///
/// Free it with logdrive_config_free. Returns NULL only after an internal error.
#[unsafe(no_mangle)]
pub extern "C" fn logdrive_config_new() -> *mut ConfigHandle {
    guard::value(std::ptr::null_mut(), || {
        let _exempt = sanitizers::exempt();
        handles::add_config(Config::new()).unwrap_or(std::ptr::null_mut())
    })
}

/// Sets an option from docs/configuration.md, or a whole URL with the name "url".
///
/// An invalid value changes nothing. `error` (optional) receives the reason, or an empty string on
/// success, truncated to `error_size` bytes including the NUL.
///
/// # Safety
/// `name` and `value` are NUL-terminated; `error` has `error_size` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_config_set(
    config: *mut ConfigHandle,
    name: *const c_char,
    value: *const c_char,
    error: *mut c_char,
    error_size: usize,
) -> i32 {
    guard::blocking(|| {
        // SAFETY: promised by the caller.
        let report = unsafe { TextBuffer::new(error, error_size) };
        let set = || {
            // SAFETY: promised by the caller.
            let name = unsafe { arguments::c_text(name, "name")? };
            // SAFETY: promised by the caller.
            let value = unsafe { arguments::c_text(value, "value")? };
            handles::change_config(config, |config| config.set(name, value))?.map_err(Error::from)
        };
        report.report(set())
    })
}

/// Loads options from a TOML file of at most 1 MiB.
///
/// # Safety
/// `path` is NUL-terminated; `error` has `error_size` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_config_load_file(
    config: *mut ConfigHandle,
    path: *const c_char,
    error: *mut c_char,
    error_size: usize,
) -> i32 {
    guard::blocking(|| {
        // SAFETY: promised by the caller.
        let report = unsafe { TextBuffer::new(error, error_size) };
        let load = || {
            // SAFETY: promised by the caller.
            let path = OsStr::from_bytes(unsafe { arguments::c_bytes(path, "path")? });
            handles::change_config(config, |config| config.load_file(path))?.map_err(Error::from)
        };
        report.report(load())
    })
}

/// Loads options from LOGDRIVE_URL, LOGDRIVE_RING_BYTES_MAX and the other environment variables.
///
/// # Safety
/// No other thread modifies the environment; `error` has `error_size` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_config_load_environment(
    config: *mut ConfigHandle,
    error: *mut c_char,
    error_size: usize,
) -> i32 {
    guard::blocking(|| {
        // SAFETY: promised by the caller.
        let report = unsafe { TextBuffer::new(error, error_size) };
        let load = || {
            handles::change_config(config, |config| config.load_environment(std::env::vars_os()))?
                .map_err(Error::from)
        };
        report.report(load())
    })
}

/// Frees a configuration without affecting its clients. NULL is ignored, and a second call returns
/// LOGDRIVE_CLOSED.
#[unsafe(no_mangle)]
pub extern "C" fn logdrive_config_free(config: *mut ConfigHandle) -> i32 {
    guard::blocking(|| if config.is_null() { Ok(()) } else { handles::remove_config(config) })
}
