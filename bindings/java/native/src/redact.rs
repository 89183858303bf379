//! The native methods with which appenders apply `redact` around a formatter.

use std::borrow::Cow;

use jni_sys::{JNIEnv, jboolean, jbyteArray, jclass, jlong};
use logdrive::internals::client::AdapterApi;
use logdrive::internals::record::redact::remove_echoes;
use logdrive_bindings::guard;

use crate::arrays::Environment;
use crate::handles;

/// The byte that follows each value in a list. UTF-8 does not use it.
const VALUE_END: u8 = 0xff;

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

/// Returns `text` with each occurrence of the redacted `values` masked, or null on failure.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_withoutValues(
    environment: *mut JNIEnv,
    _class: jclass,
    text: jbyteArray,
    values: jbyteArray,
) -> jbyteArray {
    guard::value(std::ptr::null_mut(), || {
        // SAFETY: promised by the caller.
        let environment = unsafe { Environment::new(environment) };
        // SAFETY: promised by the caller.
        let arrays = unsafe { [environment.bytes(text), environment.bytes(values)] };
        let [Ok(text), Ok(values)] = arrays else { return std::ptr::null_mut() };

        let mut text = Cow::from(text);
        remove_echoes(&mut text, values.split(|byte| *byte == VALUE_END));
        environment.new_bytes(&text)
    })
}
