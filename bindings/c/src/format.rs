//! Logs a format string with its arguments, for `logdrive_macros.h` and `logdrive.hpp`.

use std::ffi::{CStr, c_char};
use std::mem::MaybeUninit;

use logdrive_bindings::guard;
use logdrive_core::internals::bindings::client::AdapterApi;
use logdrive_core::internals::bindings::record::site::{Dialect, Location};
use logdrive_core::statement::Argument;
use logdrive_core::{Code, Logger, Severity};

use crate::attributes::CallSite;
use crate::handles::LoggerHandle;
use crate::{arguments, attributes, codes, handles};

/// Up to this many arguments are converted on the stack, which covers nearly all calls.
const FEW: usize = 16;

/// An argument of logdrive_log_format.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Value {
    /// LOGDRIVE_KIND_TEXT, LOGDRIVE_KIND_SIGNED, LOGDRIVE_KIND_UNSIGNED or LOGDRIVE_KIND_REAL.
    pub kind: u32,
    /// The length of `text` in bytes.
    pub text_length: u32,
    /// Any bytes.
    pub text: *const c_char,
    /// The integer, or the bit pattern of the double.
    pub number: u64,
}

impl Value {
    /// Converts this C value to a format argument, which borrows any string.
    ///
    /// # Safety
    /// `text` points to `text_length` bytes, for as long as `'a`.
    #[inline(always)]
    unsafe fn argument<'a>(&self) -> Result<Argument<'a>, Code> {
        match self.kind {
            codes::LOGDRIVE_KIND_TEXT => {
                // SAFETY: promised by the caller.
                let text = unsafe { arguments::bytes(self.text, self.text_length as usize) };
                text.map(Argument::Text)
            }
            codes::LOGDRIVE_KIND_SIGNED => Ok(Argument::Signed(self.number.cast_signed())),
            codes::LOGDRIVE_KIND_UNSIGNED => Ok(Argument::Unsigned(self.number)),
            codes::LOGDRIVE_KIND_REAL => Ok(Argument::Float(f64::from_bits(self.number))),
            _unknown => Err(Code::InvalidArgument),
        }
    }
}

/// Logs with deferred formatting. `values[0]` is the format string, followed by its arguments.
/// Normally called through logdrive_macros.h or logdrive.hpp.
///
/// LOGDRIVE_FORMAT_PRINTF supports %d %i %u %x %X %c %s %f %%, the flags - and 0, two-digit widths,
/// the modifiers hh h l ll z j, and a precision for %f. LOGDRIVE_FORMAT_BRACES replaces each {}.
/// From the first unsupported or unmatched placeholder on, the format is copied verbatim.
///
/// # Safety
/// `values` points to `count` elements with valid strings; `site` is NULL or points to a call site.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_log_format(
    logger: *mut LoggerHandle,
    severity: i32,
    dialect: i32,
    values: *const Value,
    count: usize,
    site: *const CallSite,
) -> i32 {
    guard::code(|| {
        handles::log(logger, severity, |logger, severity| {
            if values.is_null() || count > isize::MAX as usize / size_of::<Value>() {
                return Err(Code::InvalidArgument);
            }
            // SAFETY: `values` is not NULL; the rest is promised by the caller.
            unsafe {
                let values = std::slice::from_raw_parts(values, count);
                log(logger, severity, attributes::location(site)?, dialect, values)
            }
        })
    })
}

/// Logs the format string `values[0]` with the remaining values as its arguments. The outer error
/// reports invalid arguments. The inner result is that of the log call itself.
///
/// # Safety
/// As [`logdrive_log_format`].
unsafe fn log(
    logger: &Logger,
    severity: Severity,
    location: Location<'_>,
    dialect: i32,
    values: &[Value],
) -> Result<Result<(), Code>, Code> {
    let (format, values) = values.split_first().ok_or(Code::InvalidArgument)?;
    // SAFETY: promised by the caller.
    let Argument::Text(format) = (unsafe { format.argument()? }) else {
        return Err(Code::InvalidArgument);
    };

    let has_real = values.iter().any(|value| value.kind == codes::LOGDRIVE_KIND_REAL);
    let format = match dialect {
        codes::LOGDRIVE_FORMAT_PRINTF => (Dialect::Printf, format, decimal_point(has_real)),
        codes::LOGDRIVE_FORMAT_BRACES => (Dialect::Holes, format, decimal_point(false)),
        _unknown => return Err(Code::InvalidArgument),
    };

    // SAFETY: promised by the caller.
    let arguments = values.iter().map(|value| unsafe { value.argument() });
    let mut few;
    let many;
    let arguments = if values.len() > FEW {
        many = arguments.collect::<Result<Vec<_>, _>>()?;
        &many
    } else {
        few = [const { MaybeUninit::uninit() }; FEW];
        for (place, argument) in few.iter_mut().zip(arguments) {
            place.write(argument?);
        }
        // SAFETY: as many were written as there are values.
        unsafe { std::slice::from_raw_parts(few.as_ptr().cast(), values.len()) }
    };

    Ok(AdapterApi::of(logger).log_format(severity, format, location, arguments))
}

/// Returns whether the calling thread's locale writes "." as the decimal point.
#[inline(always)]
pub(crate) fn has_default_decimal_point() -> bool {
    // SAFETY: `nl_langinfo` returns a NUL-terminated string, which has at least one byte.
    unsafe { *libc::nl_langinfo(libc::RADIXCHAR).cast::<u8>() == b'.' }
}

/// Returns the decimal point of the calling thread's locale, or "." without consulting the locale
/// if `is_needed` is `false`. Use the result only during the current log call, because a change of
/// locale invalidates it.
pub(crate) fn decimal_point<'a>(is_needed: bool) -> &'a [u8] {
    if !is_needed {
        return b".";
    }
    // SAFETY: `nl_langinfo` may be called from any thread.
    let point = unsafe { libc::nl_langinfo(libc::RADIXCHAR) };
    // SAFETY: the string is NUL-terminated and valid until the locale changes, which `printf` also
    // assumes.
    unsafe { CStr::from_ptr(point) }.to_bytes()
}
