//! The log call.

use jni_sys::{JNIEnv, jbyteArray, jclass, jint, jlong};
use logdrive::internals::client::levels::Route;
use logdrive::internals::record::Structured;
use logdrive::internals::record::directives::Origin;
use logdrive::internals::record::value::Fields;
use logdrive::{Code, Severity};
use logdrive_bindings::guard;

use crate::arrays::Environment;
use crate::handles;

/// A flag in the `severity` argument of `Native.log`. It says that the record has already passed
/// the level and rate checks of `Native.route`, and that the bits from `STREAM_SHIFT` up hold the
/// stream ID that this method returned.
const ROUTED: jint = 1 << 3;
const STREAM_SHIFT: jint = 4;
/// A flag in the same argument, above the stream ID: the record comes from a logging framework.
const FROM_ADAPTER: jint = 1 << 20;

/// Logs one record. Starting at `offset`, `bytes` holds its encoded attributes, its message and its
/// key, in that order.
///
/// A negative `key_length` means that there is no key. If `epoch_nanos` is not positive, the record
/// gets the current time.
///
/// # Safety
/// Called by the JVM, for `io.logdrive.Logger`, which has checked that the array has these bytes.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_log(
    environment: *mut JNIEnv,
    _class: jclass,
    logger: jlong,
    severity: jint,
    epoch_nanos: jlong,
    bytes: jbyteArray,
    offset: jint,
    fields_length: jint,
    text_length: jint,
    key_length: jint,
) -> jint {
    guard::code(|| {
        let is_adapter = severity & FROM_ADAPTER != 0;
        let stream = (severity & ROUTED != 0).then_some((severity >> STREAM_SHIFT) as u16);
        let severity = self::severity(severity & (ROUTED - 1))?;
        let length = fields_length
            .checked_add(text_length)
            .and_then(|length| length.checked_add(key_length.max(0)))
            .filter(|_| offset | fields_length | text_length >= 0)
            .ok_or(Code::InvalidArgument)?;
        let time = (epoch_nanos > 0).then_some(epoch_nanos as u64);
        handles::with_logger(logger, |logger| {
            let log = |bytes: &[u8]| {
                let is_text = fields_length == 0 && key_length < 0 && time.is_none();
                if is_text && stream.is_none() && !is_adapter {
                    return logger.log(severity, bytes);
                }
                let (fields, rest) = bytes.split_at(fields_length as usize);
                let (text, key) = rest.split_at(text_length as usize);
                let Some(fields) = Fields::parse(fields) else { return logger.refuse_as_invalid() };
                let key = (key_length >= 0).then_some(key);
                let body = Structured { fields, time, text };
                match stream.map(|stream| Route::from_parts(severity, stream)) {
                    Some(route) => logger.log_routed(route, key, body, is_adapter),
                    None => logger.log_fields(severity, key, body, is_adapter),
                }
            };
            // SAFETY: promised by the caller.
            unsafe { Environment::new(environment).with_bytes(bytes, offset, length, log) }
        })
    })
}

/// Applies the per-logger levels and the rate limit to a call from the logger `name` with the
/// format string `template`.
///
/// Returns -1 if the record is filtered out. Otherwise, returns bits that the caller must combine
/// with the `severity` argument of `Native.log`, so that the checks are not repeated.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_route(
    environment: *mut JNIEnv,
    _class: jclass,
    logger: jlong,
    severity: jint,
    name: jbyteArray,
    template: jbyteArray,
) -> jint {
    guard::value(0, || {
        let route = |logger: &logdrive::Logger| {
            // SAFETY: promised by the caller.
            let bytes = |array| unsafe { Environment::new(environment).bytes(array) };
            let (name, template) = (bytes(name)?, bytes(template)?);
            let origin = Origin { logger: &name, ..Origin::default() };
            let route = logger.route_from(self::severity(severity)?, origin, (0, &template));
            Ok(route.map_or(-1, |it| ROUTED | jint::from(it.stream_bits()) << STREAM_SHIFT))
        };
        // The log call reports the error.
        handles::with_logger(logger, route).unwrap_or(0)
    })
}

/// Counts a call with invalid arguments as refused.
#[unsafe(no_mangle)]
pub extern "system" fn Java_io_logdrive_Native_countInvalid(
    _environment: *mut JNIEnv,
    _class: jclass,
    logger: jlong,
) -> jint {
    guard::code(|| handles::with_logger(logger, logdrive::Logger::refuse_as_invalid))
}

/// Converts a severity number from Java, where 0 is TRACE and 5 is FATAL.
#[inline(always)]
pub(crate) fn severity(number: jint) -> Result<Severity, Code> {
    u8::try_from(number).ok().and_then(Severity::from_number).ok_or(Code::InvalidArgument)
}
