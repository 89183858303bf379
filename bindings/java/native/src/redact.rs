//! The native methods with which appenders judge names and apply `redact` around a formatter.

use std::borrow::Cow;

use jni_sys::{JNIEnv, jbyteArray, jclass, jint, jlong};
use logdrive::internals::bindings::client::AdapterApi;
use logdrive::internals::bindings::record::redact::remove_echoes;
use logdrive::internals::bindings::record::{is_span_id, is_trace_id};
use logdrive_bindings::guard;

use crate::arrays::Environment;
use crate::handles;

/// The byte that follows each value in a list. UTF-8 does not use it.
const VALUE_END: u8 = 0xff;

/// The flag of a name that the client's `redact` option lists.
const REDACTED: jint = 1;

/// Returns the flags of an attribute's `name`, as `io.logdrive.AttributeNames` defines them. After
/// a failure, it counts as redacted.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_nameFlags(
    environment: *mut JNIEnv,
    _class: jclass,
    client: jlong,
    name: jbyteArray,
) -> jint {
    guard::value(REDACTED, || {
        // SAFETY: promised by the caller.
        let name = unsafe { Environment::new(environment).bytes(name) };
        let (Ok(open), Ok(name)) = (handles::client(client), name) else { return REDACTED };
        let names = AdapterApi::of(&open.client).options().redacted.as_ref();

        jint::from(names.is_some_and(|names| names.contains(&name)))
            | jint::from(is_trace_id(&name)) << 1
            | jint::from(is_span_id(&name)) << 2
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
