//! Structured results: warnings, levels, health, flush reports and captured records.

use jni_sys::{JNIEnv, jbyteArray, jclass, jlong};
use logdrive::internals::bindings::client::{AdapterApi, ClientExt, take_resumptions};
use logdrive::internals::bindings::record::directives::{DirectivesExt, Threshold};
use logdrive::{Client, Code, Error, Severity};
use logdrive_bindings::client::timeout_from_ms;
use logdrive_bindings::guard;

use crate::arrays::Environment;
use crate::{handles, stats};

/// The encoded result of a native method, which is returned to Java as a `byte[]`. It is a sequence
/// of big-endian 64-bit integers and length-prefixed UTF-8 strings.
#[derive(Default)]
pub(crate) struct Reply(pub(crate) Vec<u8>);

impl Reply {
    pub(crate) fn long(&mut self, value: u64) -> &mut Self {
        self.0.extend_from_slice(&value.to_be_bytes());
        self
    }

    pub(crate) fn string(&mut self, value: &str) -> &mut Self {
        self.long(value.len() as u64).0.extend_from_slice(value.as_bytes());
        self
    }
}

/// Returns a `byte[]` with the values that `fill` writes for the client with the handle `client`.
/// The array is empty if the handle is invalid or was freed.
fn reply(
    environment: Environment,
    client: jlong,
    fill: impl FnOnce(&Client, &mut Reply),
) -> jbyteArray {
    let mut reply = Reply::default();
    if let Ok(open) = handles::client(client) {
        fill(&open.client, &mut reply);
    }
    environment.new_bytes(&reply.0)
}

/// Returns the kind, count and message of each pending warning. A line that is only for the default
/// channel has an empty kind.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_warnings(
    environment: *mut JNIEnv,
    _class: jclass,
    client: jlong,
) -> jbyteArray {
    guard::value(std::ptr::null_mut(), || {
        // SAFETY: promised by the caller.
        reply(unsafe { Environment::new(environment) }, client, |client, reply| {
            for warning in client.take_warnings() {
                reply.string(warning.kind.name()).long(warning.count).string(&warning.message);
            }
            for message in take_resumptions(client) {
                reply.string("").long(0).string(&message);
            }
        })
    })
}

/// Returns the client's level settings as four encoded values. The first is the lowest enabled
/// severity. The second says whether calls of that severity must also be checked by `Native.route`,
/// because of per-logger levels or a rate limit. The third is the application's default level. The
/// fourth is the override that was set with the `logdrive level` command, or an empty string.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_levels(
    environment: *mut JNIEnv,
    _class: jclass,
    client: jlong,
) -> jbyteArray {
    guard::value(std::ptr::null_mut(), || {
        // SAFETY: promised by the caller.
        reply(unsafe { Environment::new(environment) }, client, |client, reply| {
            let api = AdapterApi::of(client);
            let directives = api.levels().level_override().to_string();
            if !directives.is_empty() {
                // The background threads log and confirm the change. Starting them is safe, since a
                // JVM does not fork.
                api.levels().start_threads();
            }

            let lowest = Severity::ALL.into_iter().find(|it| client.is_enabled(*it));
            let lowest = lowest.unwrap_or(Severity::Fatal);
            let with_origin = Severity::ALL.into_iter().filter(|it| api.needs_origin(*it));
            let own = api.levels().directives().default_threshold().map_or(0, Threshold::number);

            reply.long(lowest as u64).long(with_origin.count() as u64).long(own.into());
            reply.string(&directives);
        })
    })
}

/// Returns the name, the serialized statistics and the problems of each destination.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_health(
    environment: *mut JNIEnv,
    _class: jclass,
    client: jlong,
) -> jbyteArray {
    guard::value(std::ptr::null_mut(), || {
        // SAFETY: promised by the caller.
        reply(unsafe { Environment::new(environment) }, client, |client, reply| {
            for destination in client.health() {
                reply.string(&destination.name).string(&stats::lines(&destination.stats));
                reply.long(destination.problems.len() as u64);
                for problem in &destination.problems {
                    reply.string(problem.kind).string(&problem.message);
                }
            }
        })
    })
}

/// Flushes the client, and returns three encoded values: the result code, and the numbers of
/// records dropped and refused since the previous successful call.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_flushChecked(
    environment: *mut JNIEnv,
    _class: jclass,
    client: jlong,
    deadline_ms: jlong,
) -> jbyteArray {
    guard::value(std::ptr::null_mut(), || {
        // SAFETY: promised by the caller.
        reply(unsafe { Environment::new(environment) }, client, |client, reply| {
            let outcome = client.flush_checked(timeout_from_ms(deadline_ms.max(0) as u64));
            let code = outcome.as_ref().map_or_else(Error::code, |_| Code::Ok);
            let report = outcome.unwrap_or_default();
            reply.long(code as u64).long(report.dropped).long(report.refused);
        })
    })
}

/// Removes and returns the records of a `memory://` client.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_records(
    environment: *mut JNIEnv,
    _class: jclass,
    client: jlong,
) -> jbyteArray {
    guard::value(std::ptr::null_mut(), || {
        // SAFETY: promised by the caller.
        reply(unsafe { Environment::new(environment) }, client, |client, reply| {
            for record in client.take_records() {
                reply.long(record.severity as u64).string(&record.topic);
                match &record.key {
                    Some(key) => reply.long(1).string(key),
                    None => reply.long(0),
                };
                reply.string(&record.text).long(record.attributes.len() as u64);
                for (name, value) in &record.attributes {
                    reply.string(name).string(value);
                }
            }
        })
    })
}
