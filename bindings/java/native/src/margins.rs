//! The native methods that write the header and footer of a framework's formatter.

use std::io;

use jni_sys::{JNIEnv, jboolean, jbyteArray, jclass, jlong};
use logdrive::Client;
use logdrive::internals::bindings::client::{AdapterApi, ClientExt};
use logdrive::internals::bindings::record::Margins;
use logdrive_bindings::guard;

use crate::arrays::Environment;
use crate::handles;

/// Writes the header to the client's files and streams. Returns null, or the reason for a failure.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_beginLines(
    environment: *mut JNIEnv,
    _class: jclass,
    client: jlong,
    header: jbyteArray,
    footer: jbyteArray,
    repeats_header: jboolean,
) -> jbyteArray {
    guard::value(std::ptr::null_mut(), || {
        // SAFETY: promised by the caller.
        let environment = unsafe { Environment::new(environment) };
        // SAFETY: promised by the caller.
        let bytes = |array| unsafe { environment.bytes(array) }.unwrap_or_default();
        let margins = Margins { header: bytes(header), footer: bytes(footer), repeats_header };
        after_records(environment, client, |client| {
            AdapterApi::of(client).formatter().begin(&margins)
        })
    })
}

/// Like `Native.beginLines`, for the footer.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_endLines(
    environment: *mut JNIEnv,
    _class: jclass,
    client: jlong,
    footer: jbyteArray,
) -> jbyteArray {
    guard::value(std::ptr::null_mut(), || {
        // SAFETY: promised by the caller.
        let environment = unsafe { Environment::new(environment) };
        // SAFETY: promised by the caller.
        let footer = unsafe { environment.bytes(footer) }.unwrap_or_default();
        after_records(environment, client, |client| AdapterApi::of(client).formatter().end(&footer))
    })
}

/// Calls `write` once the earlier records are written, or their output has stalled.
fn after_records(
    environment: Environment,
    client: jlong,
    write: impl FnOnce(&Client) -> io::Result<()>,
) -> jbyteArray {
    let Ok(open) = handles::client(client) else { return std::ptr::null_mut() };
    let _the_client_warns_of_a_stall = open.client.flush_local();
    match write(&open.client) {
        Ok(()) => std::ptr::null_mut(),
        Err(error) => environment.new_bytes(error.to_string().as_bytes()),
    }
}
