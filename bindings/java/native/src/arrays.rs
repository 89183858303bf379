//! Copies data from and to Java `byte[]` arrays.
//!
//! Arrays are not pinned with `GetPrimitiveArrayCritical`. Pinning blocks the garbage collector,
//! and copying is faster for a few hundred bytes.

use std::mem::MaybeUninit;

use jni_sys::{JNIEnv, jbyteArray, jint};
use logdrive::Code;

/// Up to this many bytes are copied to the stack, and more to the heap.
const STACK_BYTES: usize = 4096;

/// A thread's JNI environment, valid during one native call.
#[derive(Clone, Copy)]
pub(crate) struct Environment(*mut JNIEnv);

impl Environment {
    /// Wraps the JNI environment pointer of the current native call.
    ///
    /// # Safety
    /// `environment` is what the JVM passed to the native call that is running.
    #[inline(always)]
    pub(crate) unsafe fn new(environment: *mut JNIEnv) -> Self {
        Self(environment)
    }

    /// Runs `body` with a copy of `length` bytes of `array` from `offset` on.
    ///
    /// # Safety
    /// `array` is null or a live `byte[]` that contains this range. `io.logdrive.Logger` has
    /// checked that, and another check would cost as much as copying a short record.
    #[inline(always)]
    pub(crate) unsafe fn with_bytes<T>(
        self,
        array: jbyteArray,
        offset: jint,
        length: jint,
        body: impl FnOnce(&[u8]) -> Result<T, Code>,
    ) -> Result<T, Code> {
        let bytes = usize::try_from(length).map_err(|_| Code::InvalidArgument)?;
        if array.is_null() {
            return Err(Code::InvalidArgument);
        }

        let mut room = [const { MaybeUninit::<u8>::uninit() }; STACK_BYTES];
        let many;
        let copy = if bytes > STACK_BYTES {
            // SAFETY: promised by the caller.
            many = unsafe { self.many_bytes(array, offset, length) };
            &many[..]
        } else {
            // SAFETY: `room` has as many bytes, and the array is the caller's promise.
            unsafe { self.copy_out(array, offset, length, (&raw mut room).cast()) };
            // SAFETY: `copy_out` has initialized these bytes.
            unsafe { std::slice::from_raw_parts((&raw const room).cast(), bytes) }
        };
        // With a single call, `body` is inlined.
        body(copy)
    }

    /// Copies `length` bytes of `array`, starting at `offset`, to the heap.
    ///
    /// # Safety
    /// As [`Environment::with_bytes`]; `length` is not negative.
    #[cold]
    unsafe fn many_bytes(self, array: jbyteArray, offset: jint, length: jint) -> Vec<u8> {
        let mut room = vec![0; length as usize];
        // SAFETY: `room` has as many bytes, and the array is the caller's promise.
        unsafe { self.copy_out(array, offset, length, room.as_mut_ptr()) };
        room
    }

    /// Copies `length` bytes of `array`, starting at `offset`, to `to`.
    ///
    /// # Safety
    /// `array` is a live `byte[]` that has these bytes; `to` has room for them.
    #[inline(always)]
    unsafe fn copy_out(self, array: jbyteArray, offset: jint, length: jint, to: *mut u8) {
        // SAFETY: the environment is valid by `new`'s promise, the rest is the caller's.
        unsafe { ((**self.0).v1_1.GetByteArrayRegion)(self.0, array, offset, length, to.cast()) };
    }

    /// Returns the length of `array`.
    ///
    /// # Safety
    /// `array` is a live `byte[]`.
    pub(crate) unsafe fn length(self, array: jbyteArray) -> i64 {
        // SAFETY: promised by the caller.
        i64::from(unsafe { ((**self.0).v1_1.GetArrayLength)(self.0, array) })
    }

    /// Returns a copy of `array`, or `InvalidArgument` if it is null.
    ///
    /// # Safety
    /// `array` is null or a live `byte[]`.
    pub(crate) unsafe fn bytes(self, array: jbyteArray) -> Result<Vec<u8>, Code> {
        if array.is_null() {
            return Err(Code::InvalidArgument);
        }
        // SAFETY: not null, and promised by the caller.
        unsafe {
            let length = self.length(array) as jint;
            self.with_bytes(array, 0, length, |bytes| Ok(bytes.to_vec()))
        }
    }

    /// Writes as much of `text` as `array` has room for; null is allowed and gets nothing.
    ///
    /// # Safety
    /// `array` is null or a live `byte[]`.
    pub(crate) unsafe fn put(self, array: jbyteArray, text: &[u8]) {
        if array.is_null() {
            return;
        }
        // SAFETY: not null, and promised by the caller; the length is at most that of the array.
        unsafe {
            let length = (text.len() as i64).min(self.length(array)) as jint;
            let from = text.as_ptr().cast();
            ((**self.0).v1_1.SetByteArrayRegion)(self.0, array, 0, length, from);
        }
    }

    /// Creates a `byte[]` with `bytes`. If memory runs out, it returns null with an
    /// `OutOfMemoryError` pending.
    pub(crate) fn new_bytes(self, bytes: &[u8]) -> jbyteArray {
        let length = jint::try_from(bytes.len()).unwrap_or(jint::MAX);
        // SAFETY: the environment is valid by `new`'s promise.
        let array = unsafe { ((**self.0).v1_1.NewByteArray)(self.0, length) };
        // SAFETY: a live array, or null.
        unsafe { self.put(array, bytes) };
        array
    }
}
