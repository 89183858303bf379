//! The native methods for levels, call sites and the flight recorder.

use jni_sys::{JNIEnv, jbyteArray, jclass, jint, jlong};
use logdrive::Client;
use logdrive::internals::bindings::client::levels::Reach;
use logdrive::internals::bindings::client::{AdapterApi, ClientExt};
use logdrive::internals::bindings::record::SiteTag;
use logdrive::internals::bindings::record::directives::Origin;
use logdrive_bindings::guard;

use crate::arrays::Environment;
use crate::handles;

/// Replaces the level directives. On failure, `error` receives the reason.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_setLevels(
    environment: *mut JNIEnv,
    _class: jclass,
    client: jlong,
    directives: jbyteArray,
    error: jbyteArray,
) -> jint {
    guard::code(|| {
        // SAFETY: promised by the caller.
        let environment = unsafe { Environment::new(environment) };
        // SAFETY: promised by the caller.
        let directives = unsafe { environment.bytes(directives)? };
        let outcome =
            handles::client(client)?.client.set_levels(&String::from_utf8_lossy(&directives));
        outcome.map_err(|reason| {
            // SAFETY: promised by the caller.
            unsafe { environment.put(error, reason.to_string().as_bytes()) };
            reason.code()
        })
    })
}

/// Notes that the frameworks have applied `directives`. Unless it is empty, `obstacle` says which
/// filter still hides them.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_report(
    environment: *mut JNIEnv,
    _class: jclass,
    client: jlong,
    directives: jbyteArray,
    obstacle: jbyteArray,
) -> jint {
    guard::code(|| {
        // SAFETY: promised by the caller.
        let bytes = |array| unsafe { Environment::new(environment).bytes(array) };
        let directives = String::from_utf8_lossy(&bytes(directives)?).parse().unwrap_or_default();
        let obstacle = String::from_utf8_lossy(&bytes(obstacle)?).into_owned();
        let reach = if obstacle.is_empty() { Reach::Complete } else { Reach::Hidden(obstacle) };

        handles::client(client)?.framework.report(directives, reach);
        Ok(())
    })
}

/// Notes that a framework has a logger of this name.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_noteLogger(
    environment: *mut JNIEnv,
    _class: jclass,
    client: jlong,
    name: jbyteArray,
) -> jint {
    guard::code(|| {
        // SAFETY: promised by the caller.
        let name = unsafe { Environment::new(environment).bytes(name)? };
        let open = handles::client(client)?;
        let levels = AdapterApi::of(&open.client).levels();
        levels.note_origin(Origin { logger: &name, ..Origin::default() });
        Ok(())
    })
}

/// Returns the tag of a call site, or 0 if there is no room for it. Reports show its `caption`.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_registerCaption(
    environment: *mut JNIEnv,
    _class: jclass,
    name: jbyteArray,
    template: jbyteArray,
    caption: jbyteArray,
) -> jint {
    guard::value(0, || {
        // SAFETY: promised by the caller.
        let bytes = |array| unsafe { Environment::new(environment).bytes(array) };
        let (Ok(name), Ok(template)) = (bytes(name), bytes(template)) else { return 0 };
        let Ok(caption) = bytes(caption) else { return 0 };

        let origin = Origin { logger: &name, ..Origin::default() };
        SiteTag::with_caption(origin, &template, &caption).0.into()
    })
}

/// Ships the client's flight recorder.
#[unsafe(no_mangle)]
pub extern "system" fn Java_io_logdrive_Native_dump(
    _environment: *mut JNIEnv,
    _class: jclass,
    client: jlong,
) -> jint {
    guard::code(|| handles::client(client).map(|open| open.client.dump()))
}

/// Ships the flight recorders of all clients.
#[unsafe(no_mangle)]
pub extern "system" fn Java_io_logdrive_Native_dumpForException(
    _environment: *mut JNIEnv,
    _class: jclass,
) {
    guard::value((), Client::dump_all_for_exception);
}
