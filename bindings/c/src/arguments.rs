//! Converts C arguments: strings with a length or a NUL terminator, output buffers and versioned
//! structs.
//!
//! Pointers are checked for NULL and lengths for Rust's limits. The caller must guarantee only that
//! a non-NULL pointer refers to the stated number of bytes.

use std::ffi::{CStr, c_char};

use logdrive_core::{Code, Error};

/// Returns the bytes at `at`. If `length` is 0, `at` is ignored.
///
/// # Safety
/// Unless NULL, `at` points to `length` readable bytes, for as long as `'a`.
#[inline(always)]
pub(crate) unsafe fn bytes<'a>(at: *const c_char, length: usize) -> Result<&'a [u8], Code> {
    if length == 0 {
        return Ok(&[]);
    }
    if at.is_null() {
        return Err(Code::InvalidArgument);
    }
    if length > isize::MAX as usize {
        return Err(Code::RecordTooLarge);
    }

    // SAFETY: not NULL, not longer than a slice may be, and readable by the caller's promise.
    Ok(unsafe { std::slice::from_raw_parts(at.cast(), length) })
}

/// Returns the NUL-terminated bytes at `at`. `what` names the argument in the error.
///
/// # Safety
/// Unless NULL, `at` points to bytes that end with a NUL, readable for as long as `'a`.
pub(crate) unsafe fn c_bytes<'a>(at: *const c_char, what: &str) -> Result<&'a [u8], Error> {
    if at.is_null() {
        return Err(Error::new(Code::InvalidArgument, format!("{what} is NULL")));
    }
    // SAFETY: not NULL, and terminated by the caller's promise.
    Ok(unsafe { CStr::from_ptr(at) }.to_bytes())
}

/// Like [`c_bytes`], and also validates UTF-8.
///
/// # Safety
/// As [`c_bytes`].
pub(crate) unsafe fn c_text<'a>(at: *const c_char, what: &str) -> Result<&'a str, Error> {
    // SAFETY: promised by the caller.
    let bytes = unsafe { c_bytes(at, what) }?;
    std::str::from_utf8(bytes)
        .map_err(|error| Error::new(Code::InvalidArgument, format!("{what} is not UTF-8: {error}")))
}

/// The caller's buffer for an output string. It is NULL or empty if the caller does not want one.
#[derive(Clone, Copy)]
pub(crate) struct TextBuffer {
    at: *mut c_char,
    size: usize,
}

impl TextBuffer {
    /// # Safety
    /// Unless NULL, `at` points to `size` writable bytes during the call.
    pub(crate) unsafe fn new(at: *mut c_char, size: usize) -> Self {
        Self { at, size }
    }

    /// Writes as much of `text` as fits, truncated at a character boundary and NUL-terminated.
    pub(crate) fn put(&self, text: &str) {
        if self.at.is_null() || self.size == 0 {
            return;
        }

        let mut length = text.len().min(self.size - 1);
        while !text.is_char_boundary(length) {
            length -= 1;
        }

        // SAFETY: `length` bytes and a NUL are at most `size`, writable by the promise of `new`.
        unsafe {
            std::ptr::copy_nonoverlapping(text.as_ptr().cast(), self.at, length);
            *self.at.add(length) = 0;
        }
    }

    /// Writes the error message, or an empty string on success, and returns the error's code.
    pub(crate) fn report(&self, outcome: Result<(), Error>) -> Result<(), Code> {
        match outcome {
            Ok(()) => {
                self.put("");
                Ok(())
            }
            Err(error) => {
                self.put(&error.to_string());
                Err(error.code())
            }
        }
    }
}

/// Writes `value` to an output parameter.
///
/// # Safety
/// Unless NULL, `at` points to a writable `T`.
pub(crate) unsafe fn store<T>(at: *mut T, value: T) -> Result<(), Code> {
    if at.is_null() {
        return Err(Code::InvalidArgument);
    }
    // SAFETY: not NULL, and writable by the caller's promise.
    unsafe { at.write(value) };
    Ok(())
}

/// Checks that every byte of the caller's `size`-byte struct beyond the end of `T` is zero.
///
/// A caller that was compiled with a newer header may pass a larger struct. A nonzero extra member
/// requests a feature that this library lacks, so the call fails with `InvalidArgument`. Linux's
/// `copy_struct_from_user` applies the same rule.
///
/// # Safety
/// `at` points to `size` readable bytes.
#[inline(always)]
pub(crate) unsafe fn rest_is_zero<T>(at: *const T, size: usize) -> Result<(), Code> {
    let known = size_of::<T>();
    if size <= known {
        return Ok(());
    }
    if size > STRUCT_BYTES_MAX {
        return Err(Code::InvalidArgument);
    }

    // SAFETY: within the `size` bytes of the caller's promise.
    let rest = unsafe { std::slice::from_raw_parts(at.cast::<u8>().add(known), size - known) };
    if rest.iter().all(|byte| *byte == 0) { Ok(()) } else { Err(Code::InvalidArgument) }
}

/// The largest `struct_size` that a caller may pass. No version of any struct is this large, so a
/// greater value means that the caller did not initialize the member.
pub(crate) const STRUCT_BYTES_MAX: usize = 4096;

/// Copies a struct from the caller. Its first member is its size in bytes, which may exceed the
/// size of `T` if the caller was compiled with a newer header. Returns `InvalidArgument` if `at` is
/// NULL, the struct is too small, or a member that `T` lacks is not zero.
///
/// # Safety
/// `at` is NULL or points to as many bytes as its first `u32` says.
#[inline(always)]
pub(crate) unsafe fn sized<T>(at: *const T) -> Result<T, Code> {
    // SAFETY: not NULL, and readable by the caller's promise.
    let size = if at.is_null() { 0 } else { unsafe { at.cast::<u32>().read_unaligned() as usize } };
    if size < size_of::<T>() {
        return Err(Code::InvalidArgument);
    }
    // SAFETY: it has `size` bytes, which is enough for a `T`.
    unsafe { rest_is_zero(at, size).map(|()| at.read_unaligned()) }
}

/// Appends a NUL to `text`, and returns it as a C string.
pub(crate) fn terminate(text: &mut String) -> *const c_char {
    text.push('\0');
    text.as_ptr().cast()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_truncated_at_a_character_boundary_and_nul_terminated() {
        for (size, expected) in [(1, ""), (2, "a"), (3, "a"), (4, "aé"), (9, "aéz")] {
            let mut buffer = [b'#' as c_char; 10];
            // SAFETY: the buffer has at least `size` bytes.
            unsafe { TextBuffer::new(buffer.as_mut_ptr(), size) }.put("aéz");
            // SAFETY: `put` ends the text.
            let written = unsafe { CStr::from_ptr(buffer.as_ptr()) };
            assert_eq!(written.to_str().unwrap(), expected);
            assert_eq!(buffer[size] as u8, b'#', "size {size}");
        }
        // SAFETY: NULL is allowed.
        unsafe { TextBuffer::new(std::ptr::null_mut(), 9) }.put("nowhere");
    }
}
