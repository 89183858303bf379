//! The numeric constants of the ABI: result codes, severities, value kinds and versions.
//!
//! They are not enums, because C may pass any number, which would be undefined behavior for a Rust
//! enum.

use std::ffi::{CStr, c_char};

use logdrive_bindings::guard;
use logdrive_core::internals::bindings::record::site::Kind;
use logdrive_core::{Code, Severity};

/// The header's release, for `#if`: major * 1000000 + minor * 1000 + patch, so 1.2.3 is 1002003.
/// Headers before 0.2.5 lack it, and `#if` then takes it as 0.
pub const LOGDRIVE_VERSION_NUMBER: u32 = 3000;

/// Incremented on incompatible changes, but not when functions are added.
pub const LOGDRIVE_ABI_VERSION: u32 = 1;

/// Success.
pub const LOGDRIVE_OK: i32 = 0;
/// The ring buffers are full for this severity.
pub const LOGDRIVE_RING_FULL: i32 = 1;
/// The record is larger than record.bytes_max.
pub const LOGDRIVE_RECORD_TOO_LARGE: i32 = 2;
/// The client was closed, or the handle was freed.
pub const LOGDRIVE_CLOSED: i32 = 3;
/// Logged while the same thread was inside a log call, or held a claim.
pub const LOGDRIVE_REENTRANT: i32 = 4;
/// An argument is NULL, malformed, out of range, or the wrong kind of handle.
pub const LOGDRIVE_INVALID_ARGUMENT: i32 = 5;
/// A configuration name, value or combination is wrong; the error text names it.
pub const LOGDRIVE_CONFIGURATION: i32 = 6;
/// The call timed out. The records remain in the spool.
pub const LOGDRIVE_DEADLINE_EXCEEDED: i32 = 7;
/// A system call failed. The error message has the details.
pub const LOGDRIVE_IO: i32 = 8;
/// The client already has 64 streams.
pub const LOGDRIVE_TOO_MANY_STREAMS: i32 = 9;
/// The number of logging threads exceeds ring.threads_max.
pub const LOGDRIVE_TOO_MANY_THREADS: i32 = 10;
/// An internal error was caught and counted.
pub const LOGDRIVE_INTERNAL: i32 = 11;
/// A file is corrupt or has an unknown format.
pub const LOGDRIVE_DAMAGED: i32 = 12;
/// Threads cannot be started now, or a forked child has no rings yet; the record was refused.
pub const LOGDRIVE_STARTING: i32 = 13;
/// The spool is full, or nearly full and the record is below WARN.
pub const LOGDRIVE_SPOOL_FULL: i32 = 14;

/// The most verbose level.
pub const LOGDRIVE_SEVERITY_TRACE: i32 = 0;
/// For debugging.
pub const LOGDRIVE_SEVERITY_DEBUG: i32 = 1;
/// Normal operation.
pub const LOGDRIVE_SEVERITY_INFO: i32 = 2;
/// A potential problem. Part of the ring buffers is reserved for this severity and above.
pub const LOGDRIVE_SEVERITY_WARN: i32 = 3;
/// An operation failed.
pub const LOGDRIVE_SEVERITY_ERROR: i32 = 4;
/// An unrecoverable error. Logging it does not terminate the program.
pub const LOGDRIVE_SEVERITY_FATAL: i32 = 5;

/// The attribute's value is `text`, `text_length` bytes of it.
pub const LOGDRIVE_KIND_TEXT: u32 = 0;
/// The attribute's value is `integer`.
pub const LOGDRIVE_KIND_SIGNED: u32 = 1;
/// The attribute's value is `integer`, read as an unsigned number.
pub const LOGDRIVE_KIND_UNSIGNED: u32 = 2;
/// The attribute's value is `real`.
pub const LOGDRIVE_KIND_REAL: u32 = 3;
/// The attribute's value is false if `integer` is 0, and true otherwise.
pub const LOGDRIVE_KIND_BOOLEAN: u32 = 4;
/// The attribute has no value.
pub const LOGDRIVE_KIND_NULL: u32 = 5;
/// The attribute's value is binary data: `text_length` bytes at `text`.
pub const LOGDRIVE_KIND_BYTES: u32 = 6;
/// `text` points to `text_length` attributes, whose names are ignored.
pub const LOGDRIVE_KIND_ARRAY: u32 = 7;
/// `text` points to `text_length` attributes.
pub const LOGDRIVE_KIND_MAP: u32 = 8;
/// The attribute's value is a float that was converted to the double `real`.
pub const LOGDRIVE_KIND_FLOAT: u32 = 9;
/// The attribute's value is the char in `integer`.
pub const LOGDRIVE_KIND_CHAR: u32 = 10;

/// The subset of printf formats that logdrive_log_format documents.
pub const LOGDRIVE_FORMAT_PRINTF: i32 = 0;
/// A format in which each {} is a value.
pub const LOGDRIVE_FORMAT_BRACES: i32 = 1;
/// For descriptors: the format is the message.
pub const LOGDRIVE_FORMAT_LITERAL: i32 = 2;
/// For descriptors: the first argument is the message, and a non-empty format is its template.
pub const LOGDRIVE_FORMAT_MESSAGE: i32 = 3;
/// For descriptors: the syntax of {fmt}. An invalid format is logged with its arguments.
pub const LOGDRIVE_FORMAT_FMT: i32 = 4;
/// Like LOGDRIVE_FORMAT_FMT, with the floating-point notation of std::format.
pub const LOGDRIVE_FORMAT_STD: i32 = 5;

/// The maximum number of attributes per call.
pub const LOGDRIVE_ATTRIBUTES_MAX: usize = 32;

/// Converts a `LOGDRIVE_KIND_*` constant to the value type that it stands for.
#[inline]
pub(crate) fn kind(number: u32) -> Result<Kind, Code> {
    Ok(match number {
        LOGDRIVE_KIND_TEXT => Kind::Text,
        LOGDRIVE_KIND_SIGNED => Kind::Signed,
        LOGDRIVE_KIND_UNSIGNED => Kind::Unsigned,
        LOGDRIVE_KIND_REAL => Kind::Float,
        LOGDRIVE_KIND_BOOLEAN => Kind::Bool,
        LOGDRIVE_KIND_NULL => Kind::Null,
        LOGDRIVE_KIND_BYTES => Kind::Bytes,
        LOGDRIVE_KIND_ARRAY => Kind::Array,
        LOGDRIVE_KIND_MAP => Kind::Map,
        LOGDRIVE_KIND_FLOAT => Kind::Float32,
        LOGDRIVE_KIND_CHAR => Kind::Char,
        _unknown => return Err(Code::InvalidArgument),
    })
}

/// Converts a `LOGDRIVE_SEVERITY_*` constant to a `Severity`.
#[inline(always)]
pub(crate) fn severity(number: i32) -> Result<Severity, Code> {
    u8::try_from(number).ok().and_then(Severity::from_number).ok_or(Code::InvalidArgument)
}

/// Returns a static description of a result code. Never NULL. Async-signal-safe.
#[unsafe(no_mangle)]
pub extern "C" fn logdrive_strerror(code: i32) -> *const c_char {
    guard::value(c"unknown result code".as_ptr(), || {
        let text = usize::try_from(code).ok().and_then(|index| TEXTS.get(index));
        text.map_or(c"unknown result code", |text| *text).as_ptr()
    })
}

/// The library's version, such as "0.2.0". Static, never NULL.
#[unsafe(no_mangle)]
pub extern "C" fn logdrive_version() -> *const c_char {
    guard::value(c"".as_ptr(), || VERSION.as_ptr().cast())
}

/// Returns the loaded library's LOGDRIVE_ABI_VERSION, to compare with the header's.
#[unsafe(no_mangle)]
pub extern "C" fn logdrive_abi_version() -> u32 {
    guard::value(0, || LOGDRIVE_ABI_VERSION)
}

const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "\0");

/// The description of each [`Code`], in numeric order, as C strings.
static TEXTS: [&CStr; 15] = [
    c"success",
    c"the rings are full: raise ring.bytes_max, log less, or set ring.full=block",
    c"the record is larger than record.bytes_max",
    c"the client is closed",
    c"log call refused: this thread is already inside a log call",
    c"an argument is malformed",
    c"the configuration is invalid",
    c"the deadline passed; the records are still waiting",
    c"an operating system call failed",
    c"too many streams: the limit is 64 per client",
    c"too many threads log at once: raise ring.threads_max",
    c"an internal error was caught; please report it",
    c"a file is corrupt or has an unsupported format version",
    c"the client's threads or rings are not ready yet; retry the log call",
    c"the spool is full, or nearly full and the record is below WARN: raise spool.bytes_max",
];

#[cfg(test)]
mod tests {
    use super::*;

    /// The constants in this file and their descriptions match `Code` and `Severity`.
    #[test]
    fn constants_match_the_rust_codes_and_severities() {
        let source = include_str!("codes.rs");
        assert_eq!(TEXTS.len(), Code::ALL.len());
        for code in Code::ALL {
            let line = format!("pub const LOGDRIVE_{}: i32 = {};", code.name(), code.number());
            assert!(source.contains(&line), "{line}");
            assert_eq!(TEXTS[code.number() as usize].to_str().unwrap(), code.text());
        }
        for severity in Severity::ALL {
            let line = format!(
                "pub const LOGDRIVE_SEVERITY_{}: i32 = {};",
                severity.name(),
                severity as i32
            );
            assert!(source.contains(&line), "{line}");
        }
    }
}
