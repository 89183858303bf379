//! The log call.

use jni_sys::{JNIEnv, jbyteArray, jclass, jint, jlong};
use logdrive::internals::bindings::client::levels::Route;
use logdrive::internals::bindings::client::{AdapterApi, Call};
use logdrive::internals::bindings::record::directives::{Origin, Threshold};
use logdrive::internals::bindings::record::value::Fields;
use logdrive::internals::bindings::record::{SiteTag, Structured, Tag};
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
/// A flag in the `severity` argument of `Native.route`. See `Call::is_hidden`.
const HIDDEN: jint = 1 << 21;
/// The `logger` argument of `Native.log` has a result of `Native.registerCaption` from this bit up.
const SITE_SHIFT: u32 = 48;

/// The attributes after this one are not sent. They only identify the record's request.
const CONTEXT_NAME: &[u8] = b"logdrive.context";

/// Returns the `fields` before [`CONTEXT_NAME`], and adds the request of the others to `tag`.
fn take_context<'a>(fields: Fields<'a>, tag: &mut Tag) -> Fields<'a> {
    let mut rest = fields;
    loop {
        let sent_bytes = fields.as_bytes().len() - rest.as_bytes().len();
        match rest.next() {
            Some((CONTEXT_NAME, _)) => {
                *tag = tag.in_request(rest);
                return Fields::parse(&fields.as_bytes()[..sent_bytes]).unwrap_or_default();
            }
            Some(_) => {}
            None => return fields,
        }
    }
}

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
        let (severity, routed) = severity_and_route(severity)?;
        let length = total_length(offset, fields_length, text_length, key_length)?;
        let time = (epoch_nanos > 0).then_some(epoch_nanos as u64);
        let (logger, site) = logger_and_site(logger);

        handles::with_logger(logger, |logger| {
            let api = AdapterApi::of(logger);
            let has_context = is_adapter && api.levels().recorder_threshold() != Threshold::OFF;
            let log = |bytes: &[u8]| {
                let is_text = fields_length == 0 && key_length < 0 && time.is_none();
                if is_text && routed.is_none() && !is_adapter {
                    return logger.log(severity, bytes);
                }

                let (fields, rest) = bytes.split_at(fields_length as usize);
                let (text, key) = rest.split_at(text_length as usize);
                let Some(mut fields) = Fields::parse(fields) else {
                    return api.refuse_as_invalid();
                };
                let key = (key_length >= 0).then_some(key);

                let mut tag = Tag::from(site);
                if has_context {
                    fields = take_context(fields, &mut tag);
                }
                let body = Structured { fields, time, text };

                let Some(route) = routed.or_else(|| api.route_fields(severity, fields)) else {
                    return Ok(());
                };
                api.write_message(route, key, body, tag)
            };
            // SAFETY: promised by the caller.
            unsafe { Environment::new(environment).with_bytes(bytes, offset, length, log) }
        })
    })
}

/// Applies the per-logger levels and the rate limit to a call. Starting at `offset`, `bytes` holds
/// its logger name and then its format string.
///
/// Returns -1 if the record is filtered out. Otherwise, returns bits that the caller must combine
/// with the `severity` argument of `Native.log`, so that the checks are not repeated.
///
/// # Safety
/// Called by the JVM, for `io.logdrive.Logger`, which has checked that the array has these bytes.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_route(
    environment: *mut JNIEnv,
    _class: jclass,
    logger: jlong,
    severity: jint,
    bytes: jbyteArray,
    offset: jint,
    name_length: jint,
    length: jint,
) -> jint {
    guard::value(0, || {
        let bits = handles::with_logger(logger, |logger| {
            let route = |bytes: &[u8]| {
                let parts = bytes.split_at_checked(name_length as usize);
                let (name, template) = parts.ok_or(Code::InvalidArgument)?;
                let origin = Origin { logger: name, ..Origin::default() };

                let is_hidden = severity & HIDDEN != 0;
                let severity = self::severity(severity & !HIDDEN)?;
                let call = Call { origin, line: 0, template, is_hidden };
                let api = AdapterApi::of(logger);
                // A temporary level sets the framework's own, unless the application overrules it.
                let is_recorded = is_hidden && api.levels().recorder_threshold().allows(severity);
                let route = api.route(severity, call);
                let route = if is_recorded { route.map(Route::recorded) } else { route };
                Ok(route.map_or(-1, |it| ROUTED | jint::from(it.stream_bits()) << STREAM_SHIFT))
            };
            // SAFETY: promised by the caller.
            unsafe { Environment::new(environment).with_bytes(bytes, offset, length, route) }
        });
        // The log call reports the error.
        bits.unwrap_or(0)
    })
}

/// Counts a call with invalid arguments as refused.
#[unsafe(no_mangle)]
pub extern "system" fn Java_io_logdrive_Native_countInvalid(
    _environment: *mut JNIEnv,
    _class: jclass,
    logger: jlong,
) -> jint {
    guard::code(|| {
        handles::with_logger(logger, |logger| AdapterApi::of(logger).refuse_as_invalid())
    })
}

/// Returns the length of a record's two parts and its key. A negative `key` means that it has none.
#[inline(always)]
pub(crate) fn total_length(
    offset: jint,
    first: jint,
    second: jint,
    key: jint,
) -> Result<jint, Code> {
    if offset < 0 || first < 0 || second < 0 {
        return Err(Code::InvalidArgument);
    }

    let parts = first.checked_add(second).ok_or(Code::InvalidArgument)?;
    parts.checked_add(key.max(0)).ok_or(Code::InvalidArgument)
}

/// Splits the `logger` argument of `Native.log`.
#[inline(always)]
pub(crate) fn logger_and_site(bits: jlong) -> (jlong, SiteTag) {
    (bits & ((1 << SITE_SHIFT) - 1), SiteTag((bits >> SITE_SHIFT) as u16))
}

/// Splits the `severity` argument of `Native.log`. There is a route if the record has one already.
#[inline(always)]
pub(crate) fn severity_and_route(bits: jint) -> Result<(Severity, Option<Route>), Code> {
    let severity = severity(bits & (ROUTED - 1))?;
    let route = Route::from_parts(severity, (bits >> STREAM_SHIFT) as u16);
    Ok((severity, (bits & ROUTED != 0).then_some(route)))
}

/// Converts a severity number from Java, where 0 is TRACE and 5 is FATAL.
#[inline(always)]
pub(crate) fn severity(number: jint) -> Result<Severity, Code> {
    u8::try_from(number).ok().and_then(Severity::from_number).ok_or(Code::InvalidArgument)
}
