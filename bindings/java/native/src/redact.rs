//! The native methods with which appenders apply `redact` around a formatter.

use std::borrow::Cow;

use jni_sys::{JNIEnv, jboolean, jbyteArray, jclass, jlong};
use logdrive::internals::client::AdapterApi;
use logdrive::internals::record::redact::remove_echoes;
use logdrive_bindings::guard;

use crate::arrays::Environment;
use crate::handles;

/// Returns whether the client's `redact` option lists `name`. After a failure, it counts as listed.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_isRedacted(
    environment: *mut JNIEnv,
    _class: jclass,
    client: jlong,
    name: jbyteArray,
) -> jboolean {
    guard::value(true, || {
        // SAFETY: promised by the caller.
        let name = unsafe { Environment::new(environment).bytes(name) };
        let (Ok(open), Ok(name)) = (handles::client(client), name) else { return true };
        let names = AdapterApi::of(&open.client).options().redacted.as_ref();
        names.is_some_and(|names| names.contains(&name))
    })
}

/// Returns `text` with each occurrence of a redacted field's `value` masked, or null on failure.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_withoutValue(
    environment: *mut JNIEnv,
    _class: jclass,
    text: jbyteArray,
    value: jbyteArray,
) -> jbyteArray {
    guard::value(std::ptr::null_mut(), || {
        // SAFETY: promised by the caller.
        let environment = unsafe { Environment::new(environment) };
        // SAFETY: promised by the caller.
        let arrays = unsafe { [environment.bytes(text), environment.bytes(value)] };
        let [Ok(text), Ok(value)] = arrays else { return std::ptr::null_mut() };

        let mut text = Cow::from(text);
        remove_echoes(&mut text, &value);
        environment.new_bytes(&text)
    })
}
