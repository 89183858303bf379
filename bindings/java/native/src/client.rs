//! The native methods that open, configure, flush and close a client.

use std::path::Path;

use jni_sys::{JNIEnv, jboolean, jbyteArray, jclass, jint, jlong};
use logdrive::internals::bindings::client::{AdapterApi, ClientExt};
use logdrive::internals::bindings::config::{expect_sigsegv, poll_warnings, set_local_zone};
use logdrive::internals::bindings::slots::program;
use logdrive::{Code, Config, Error};
use logdrive_bindings::client::{OpenClient, timeout_from_ms};
use logdrive_bindings::guard;

use crate::arrays::Environment;
use crate::handles;

/// Returns this library's version, which must match that of the Java classes.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_version(
    environment: *mut JNIEnv,
    _class: jclass,
) -> jbyteArray {
    guard::value(std::ptr::null_mut(), || {
        // SAFETY: promised by the caller.
        let environment = unsafe { Environment::new(environment) };
        environment.new_bytes(env!("CARGO_PKG_VERSION").as_bytes())
    })
}

/// Opens a client. Returns its handle, or a negated error code with the reason in `error`.
///
/// `options` holds NUL-terminated UTF-8 words: the name of the JVM's time zone, its offset in
/// seconds, the program's entry point, and then names and values, which override the environment.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_open(
    environment: *mut JNIEnv,
    _class: jclass,
    options: jbyteArray,
    error: jbyteArray,
) -> jlong {
    guard::handle(|| {
        // SAFETY: promised by the caller.
        let environment = unsafe { Environment::new(environment) };
        // SAFETY: promised by the caller.
        let options = unsafe { environment.bytes(options)? };
        open(&options).map_err(|reason| {
            // SAFETY: promised by the caller.
            unsafe { environment.put(error, reason.to_string().as_bytes()) };
            reason.code()
        })
    })
}

fn open(options: &[u8]) -> Result<i64, Error> {
    Ok(handles::add_client(OpenClient::start(&config_of(options)?)?))
}

/// Parses the `options` of `Native.open`, and adds those of the environment.
pub(crate) fn config_of(options: &[u8]) -> Result<Config, Error> {
    let malformed = || Error::new(Code::InvalidArgument, "options are not pairs of UTF-8");
    let text = std::str::from_utf8(options).map_err(|_| malformed())?;
    let mut words = text.split_terminator('\0');
    let mut config = Config::new();

    let zone = words.next().ok_or_else(malformed)?;
    let offset_seconds = words.next().and_then(|it| it.parse().ok()).ok_or_else(malformed)?;
    set_local_zone(&mut config, zone, offset_seconds);
    program::set_entry_point(Path::new(words.next().ok_or_else(malformed)?));

    while let Some(name) = words.next() {
        let value = words.next().ok_or_else(malformed)?;
        config.set(name, value)?;
    }
    config.load_environment(std::env::vars_os())?;

    // `io.logdrive.WarningPoller` polls on a timer.
    poll_warnings(&mut config, || ());
    expect_sigsegv(&mut config);
    Ok(config)
}

/// Sets the default level.
#[unsafe(no_mangle)]
pub extern "system" fn Java_io_logdrive_Native_setLevel(
    _environment: *mut JNIEnv,
    _class: jclass,
    client: jlong,
    severity: jint,
) -> jint {
    guard::code(|| {
        handles::client(client)?.client.set_level(crate::log::severity(severity)?);
        Ok(())
    })
}

/// Returns the client's `SENDS_TEMPLATES` and `SENDS_TYPES` flags, as `io.logdrive.Native` defines
/// them. They say whether records carry their format string, and whether the output preserves the
/// types of attributes. Returns 0 for an invalid handle.
#[unsafe(no_mangle)]
pub extern "system" fn Java_io_logdrive_Native_flags(
    _environment: *mut JNIEnv,
    _class: jclass,
    client: jlong,
) -> jint {
    guard::value(0, || {
        let Ok(OpenClient { client, .. }) = handles::client(client) else { return 0 };
        let api = AdapterApi::of(&client);
        let options = api.options();

        jint::from(options.sends_templates)
            | jint::from(options.sends_types) << 1
            | jint::from(options.redacted.is_some()) << 5
            | jint::from(options.shows_location) << 2
            | jint::from(options.shows_thread) << 3
            | jint::from(options.writes_lines) << 4
            | jint::from(options.sends_trace_ids) << 6
            | jint::from(api.levels().recorder_threshold().number()) << 8
    })
}

/// Returns the size in bytes at which Java should truncate a map or array attribute. Returns 0 if
/// such attributes need not be encoded with their structure, because the output does not preserve
/// types and the `redact` option is not set.
#[unsafe(no_mangle)]
pub extern "system" fn Java_io_logdrive_Native_nestedBytesMax(
    _environment: *mut JNIEnv,
    _class: jclass,
    client: jlong,
) -> jint {
    guard::value(0, || {
        let Ok(open) = handles::client(client) else { return 0 };
        let options = AdapterApi::of(&open.client).options();
        let is_nested = options.sends_types || options.redacted.is_some();
        if is_nested { (open.record_bytes_max / 4 * 3) as jint } else { 0 }
    })
}

/// Returns a stream's logger handle, or a negated error code. A null `name` is the URL's topic.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_stream(
    environment: *mut JNIEnv,
    _class: jclass,
    client: jlong,
    name: jbyteArray,
) -> jlong {
    guard::handle(|| {
        let open = handles::client(client)?.client;
        if name.is_null() {
            return handles::add_logger(client, (*open).clone());
        }

        // SAFETY: promised by the caller.
        let name = unsafe { Environment::new(environment).bytes(name)? };
        let name = std::str::from_utf8(&name).map_err(|_| Code::InvalidArgument)?;
        let logger = open.stream(name).map_err(|error| error.code())?;
        handles::add_logger(client, logger)
    })
}

/// Waits until all records accepted before the call are acknowledged or counted as lost.
#[unsafe(no_mangle)]
pub extern "system" fn Java_io_logdrive_Native_flush(
    _environment: *mut JNIEnv,
    _class: jclass,
    client: jlong,
    deadline_ms: jlong,
) -> jint {
    guard::code(|| {
        let open = handles::client(client)?;
        open.client.flush(timeout_from_ms(deadline_ms.max(0) as u64)).map_err(|error| error.code())
    })
}

/// Gives the client a new instance ID. Each copy of a process that was restored from a snapshot
/// needs one, or readers would discard the copies' records as duplicates of each other.
#[unsafe(no_mangle)]
pub extern "system" fn Java_io_logdrive_Native_renewIdentity(
    _environment: *mut JNIEnv,
    _class: jclass,
    client: jlong,
) -> jint {
    guard::code(|| handles::client(client)?.client.renew_identity().map_err(|error| error.code()))
}

/// Closes the client. A negative deadline means `close.deadline`. The handle stays valid, so that
/// Java can fetch the final warnings.
#[unsafe(no_mangle)]
pub extern "system" fn Java_io_logdrive_Native_close(
    _environment: *mut JNIEnv,
    _class: jclass,
    client: jlong,
    deadline_ms: jlong,
) -> jint {
    guard::code(|| {
        let open = handles::client(client)?;
        let deadline = u64::try_from(deadline_ms).ok().map(timeout_from_ms);
        open.client.close_checked(deadline).map_err(|error| error.code())
    })
}

/// Returns whether the client is closed and has issued its final warnings.
#[unsafe(no_mangle)]
pub extern "system" fn Java_io_logdrive_Native_hasStopped(
    _environment: *mut JNIEnv,
    _class: jclass,
    client: jlong,
) -> jboolean {
    guard::value(false, || handles::client(client).is_ok_and(|open| open.client.has_stopped()))
}

/// Invalidates the handles of a closed client.
#[unsafe(no_mangle)]
pub extern "system" fn Java_io_logdrive_Native_free(
    _environment: *mut JNIEnv,
    _class: jclass,
    client: jlong,
) -> jint {
    guard::code(|| handles::remove_client(client).map(drop))
}
