//! The native methods through which appenders share a client.

use jni_sys::{JNIEnv, jboolean, jbyteArray, jclass, jint, jlong};
use logdrive::internals::bindings::client::{AdapterApi, ClientExt, Start};
use logdrive::internals::bindings::config::expect_margins;
use logdrive::internals::bindings::record::Margins;
use logdrive::{Client, Code, Error};
use logdrive_bindings::client::OpenClient;
use logdrive_bindings::guard;

use crate::arrays::Environment;
use crate::{client, handles};

/// Like `Native.open`, but shares the client that has these options and room for `stream`, which
/// may be null. Returns the handle of the lease.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_lease(
    environment: *mut JNIEnv,
    _class: jclass,
    options: jbyteArray,
    stream: jbyteArray,
    awaits_secrets: jboolean,
    has_formatter: jboolean,
    header: jbyteArray,
    footer: jbyteArray,
    error: jbyteArray,
) -> jlong {
    guard::handle(|| {
        // SAFETY: promised by the caller.
        let environment = unsafe { Environment::new(environment) };
        // SAFETY: promised by the caller.
        let bytes = |array| unsafe { environment.bytes(array) };

        let stream = if stream.is_null() { None } else { Some(bytes(stream)?) };
        let stream = stream.as_deref().map(String::from_utf8_lossy);
        let margins =
            Margins { header: bytes(header)?, footer: bytes(footer)?, repeats_header: false };
        let formatter = has_formatter.then_some(margins);
        let start = if awaits_secrets { Start::NowAwaitingSecrets } else { Start::Now };

        take(&bytes(options)?, start, stream.as_deref(), formatter).map_err(|reason| {
            // SAFETY: promised by the caller.
            unsafe { environment.put(error, reason.to_string().as_bytes()) };
            reason.code()
        })
    })
}

fn take(
    options: &[u8],
    start: Start,
    stream: Option<&str>,
    formatter: Option<Margins>,
) -> Result<i64, Error> {
    let mut config = client::config_of(options)?;
    let has_formatter = formatter.is_some();
    expect_margins(&mut config, formatter.unwrap_or_default());

    let lease = Client::lease(&config, start, stream)?;
    if has_formatter {
        AdapterApi::of(lease.client()).formatter().announce();
    }
    let open = OpenClient::over(lease.client().clone(), &config)?;
    Ok(handles::add_lease(lease, open))
}

/// Returns the handle of a lease's client, which all its leases have in common, or a negated code.
#[unsafe(no_mangle)]
pub extern "system" fn Java_io_logdrive_Native_leasedClient(
    _environment: *mut JNIEnv,
    _class: jclass,
    lease: jlong,
) -> jlong {
    guard::handle(|| handles::client_of_lease(lease))
}

/// Waits for each destination of a lease's client while it makes progress.
#[unsafe(no_mangle)]
pub extern "system" fn Java_io_logdrive_Native_flushUnlessStalled(
    _environment: *mut JNIEnv,
    _class: jclass,
    lease: jlong,
) -> jint {
    guard::code(|| {
        let open = handles::client(handles::client_of_lease(lease)?)?;
        flushed(open.client.flush_unless_stalled(|| true))
    })
}

/// Ends a lease and invalidates its handle. If `flushes` is set, flushes first.
#[unsafe(no_mangle)]
pub extern "system" fn Java_io_logdrive_Native_release(
    _environment: *mut JNIEnv,
    _class: jclass,
    lease: jlong,
    flushes: jboolean,
) -> jint {
    guard::code(|| {
        let lease = handles::remove_lease(lease)?;
        if flushes { flushed(lease.release(|| true)) } else { Ok(()) }
    })
}

fn flushed(is_flushed: bool) -> Result<(), Code> {
    if is_flushed { Ok(()) } else { Err(Code::DeadlineExceeded) }
}
