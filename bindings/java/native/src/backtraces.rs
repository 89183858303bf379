//! Reads the JVM's own record of a throwable's frames, which Java code cannot.
//!
//! `getStackTrace` turns that record into objects, at a cost of some microseconds. Recognising a
//! recurring trace needs only the record.

use std::ffi::CStr;
use std::ptr::null_mut;

use jni_sys::{JNIEnv, jclass, jfieldID, jlong, jobject};
use logdrive_bindings::guard;

/// Returns the ID of the field `backtrace` of the class `throwable`, or 0 if it has none.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_backtraceField(
    environment: *mut JNIEnv,
    _class: jclass,
    throwable: jclass,
) -> jlong {
    guard::value(0, || {
        // SAFETY: promised by the caller.
        unsafe { field(environment, throwable, c"backtrace", c"Ljava/lang/Object;") }
    })
}

/// Returns the ID of the field `stackTrace` of the class `throwable`, or 0 if it has none.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_stackTraceField(
    environment: *mut JNIEnv,
    _class: jclass,
    throwable: jclass,
) -> jlong {
    guard::value(0, || {
        // SAFETY: promised by the caller.
        unsafe { field(environment, throwable, c"stackTrace", c"[Ljava/lang/StackTraceElement;") }
    })
}

/// # Safety
/// `environment` is the current thread's, and `class` is a live class.
unsafe fn field(environment: *mut JNIEnv, class: jclass, name: &CStr, kind: &CStr) -> jlong {
    // SAFETY: promised by the caller.
    unsafe {
        let functions = &(**environment).v1_1;
        let id = (functions.GetFieldID)(environment, class, name.as_ptr(), kind.as_ptr());
        // An absent field has raised `NoSuchFieldError`.
        (functions.ExceptionClear)(environment);
        id as jlong
    }
}

/// Returns the value of a throwable's `field`.
///
/// # Safety
/// Called by the JVM. `field` is a result of the methods above other than 0.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_readField(
    environment: *mut JNIEnv,
    _class: jclass,
    thrown: jobject,
    field: jlong,
) -> jobject {
    guard::value(null_mut(), || {
        if thrown.is_null() {
            return null_mut();
        }
        // SAFETY: not null, and promised by the caller.
        unsafe { ((**environment).v1_1.GetObjectField)(environment, thrown, field as jfieldID) }
    })
}
