//! The native methods for composed descriptors. Java keeps their IDs, and passes only values.

use jni_sys::{JNIEnv, jbyteArray, jclass, jint, jlong};
use logdrive::Code;
use logdrive::internals::bindings::client::AdapterApi;
use logdrive::internals::bindings::record::Tag;
use logdrive::internals::bindings::record::composed::{
    Attribute, Composed, Part, RecurringText, Width,
};
use logdrive::internals::bindings::record::site::{Kind, SiteId, VALUES_MAX};
use logdrive::internals::bindings::record::value::{Fields, Value};
use logdrive_bindings::guard;

use crate::arrays::Environment;
use crate::handles;
use crate::log::{logger_and_site, severity_and_route, total_length};

/// Registers a descriptor, and returns its ID or 0. It has `count` values, of which those with a
/// bit in `integers` are integers and the others strings. `end` may be null.
///
/// `parts` holds the fields that `io.logdrive.Composition` has encoded.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_registerComposed(
    environment: *mut JNIEnv,
    _class: jclass,
    count: jint,
    integers: jlong,
    parts: jbyteArray,
    end: jbyteArray,
) -> jlong {
    guard::value(0, || {
        // SAFETY: promised by the caller.
        let bytes = |array| unsafe { Environment::new(environment).bytes(array).ok() };
        let Some(parts) = bytes(parts) else { return 0 };
        let id = register(count, integers, &parts, bytes(end).as_deref());
        id.map_or(0, |id| id.to_bits().cast_signed())
    })
}

fn register(count: jint, integers: jlong, parts: &[u8], end: Option<&[u8]>) -> Option<SiteId> {
    let kind = |at: usize| if (integers >> at) & 1 == 1 { Kind::Signed } else { Kind::Text };
    let kinds: [Kind; VALUES_MAX] = std::array::from_fn(kind);

    let mut message = Vec::new();
    let mut named: Vec<(&str, Vec<Part<'_>>)> = Vec::new();
    for (name, value) in Fields::parse(parts)? {
        let part = match value {
            Value::Null => {
                named.push((str::from_utf8(name).ok()?, Vec::new()));
                continue;
            }
            Value::String(text) => Part::Text(text),
            Value::Signed(index) => Part::Value(index.try_into().ok()?, Width::ANY),
            Value::Unsigned(bits) => Part::Recurring(RecurringText::from_bits(bits)?),
            Value::Double(_)
            | Value::Bool(_)
            | Value::Bytes(_)
            | Value::Array(_)
            | Value::Map(_) => return None,
        };
        named.last_mut().map_or(&mut message, |(_, parts)| parts).push(part);
    }

    let attributes: Vec<_> = named.iter().map(|(name, parts)| Attribute { name, parts }).collect();
    let kinds = kinds.get(..usize::try_from(count).ok()?)?;
    Composed { kinds, message: &message, end, attributes: &attributes, template: b"", flags: 0 }
        .register()
}

/// Registers a text that descriptors can share, and returns its ID or 0.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_registerText(
    environment: *mut JNIEnv,
    _class: jclass,
    text: jbyteArray,
) -> jlong {
    guard::value(0, || {
        // SAFETY: promised by the caller.
        let Ok(text) = (unsafe { Environment::new(environment).bytes(text) }) else { return 0 };
        RecurringText::register(&text).map_or(0, |id| id.to_bits().cast_signed())
    })
}

/// Logs an adapter's record. Starting at `offset`, `bytes` holds the packed values of `descriptor`,
/// the fields that identify the request, and the key. The other arguments are as for `Native.log`.
///
/// # Safety
/// Called by the JVM, for `io.logdrive.Logger`, which has checked that the array has these bytes.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_logComposed(
    environment: *mut JNIEnv,
    _class: jclass,
    logger: jlong,
    severity: jint,
    epoch_nanos: jlong,
    descriptor: jlong,
    bytes: jbyteArray,
    offset: jint,
    values_length: jint,
    context_length: jint,
    key_length: jint,
) -> jint {
    guard::code(|| {
        let (severity, routed) = severity_and_route(severity)?;
        let (logger, site) = logger_and_site(logger);
        let id = SiteId::from_bits(descriptor.cast_unsigned()).ok_or(Code::InvalidArgument)?;
        let length = total_length(offset, values_length, context_length, key_length)?;

        handles::with_logger(logger, |logger| {
            let api = AdapterApi::of(logger);
            let log = |bytes: &[u8]| {
                let (packed, rest) = bytes.split_at(values_length as usize);
                let (context, key) = rest.split_at(context_length as usize);

                let route = match routed {
                    None if logger.is_enabled(severity) => api.route_site(severity, id),
                    routed => routed,
                };
                let Some(route) = route else { return Ok(()) };

                let mut tag = Tag::from(site);
                if !context.is_empty() {
                    tag = tag.in_request(Fields::parse(context).unwrap_or_default());
                }
                let key = (key_length >= 0).then_some(key);
                api.write_packed(route, id, packed, key, epoch_nanos.cast_unsigned(), tag)
            };
            // SAFETY: promised by the caller.
            unsafe { Environment::new(environment).with_bytes(bytes, offset, length, log) }
        })
    })
}
