//! Call-site descriptors, for `logdrive_macros.h` and `logdrive.hpp`.

use std::ffi::c_char;

use logdrive_bindings::guard;
use logdrive_core::internals::bindings::client::{AdapterApi, site as core_site};
use logdrive_core::internals::bindings::record::site;
use logdrive_core::internals::bindings::record::site::{Dialect, Kind, SiteId, VALUES_MAX, Values};
use logdrive_core::internals::bindings::record::value::{FieldsBuf, Value};
use logdrive_core::internals::bindings::sys::{sanitizers, signal_stack};
use logdrive_core::statement::Argument;
use logdrive_core::{Code, Logger, Severity};

use crate::attributes::{self, CallSite, Passed};
use crate::handles::{self, LoggerHandle};
use crate::{arguments, codes, format};

/// Descriptor flag: format=text omits the source location.
pub const LOGDRIVE_TYPED_LOCATION: u32 = 1;
/// Envelope flag: `time_ns` is set.
pub const LOGDRIVE_HAS_TIME: u32 = 1;
/// Envelope flag, beside LOGDRIVE_HAS_TIME: the application's levels in its framework would discard
/// the event. It is logged if `logdrive level` has enabled it, and otherwise at most recorded.
pub const LOGDRIVE_IS_HIDDEN: u32 = 2;
/// The maximum number of values of a descriptor.
pub const LOGDRIVE_FIELDS_MAX: usize = 1024;

/// The name and type of one value of a call site.
#[repr(C)]
pub struct Field {
    /// As in logdrive_attribute. Empty for an unnamed format argument.
    pub name: *const c_char,
    /// The length of `name` in bytes.
    pub name_length: u32,
    /// One of LOGDRIVE_KIND_*.
    pub kind: u32,
}

/// The constant part of a log call.
#[repr(C)]
pub struct Descriptor {
    /// sizeof(logdrive_descriptor) of the header the caller was compiled with.
    pub struct_size: u32,
    /// One of LOGDRIVE_FORMAT_*.
    pub dialect: i32,
    /// 0 or LOGDRIVE_TYPED_LOCATION.
    pub flags: u32,
    /// How many of the fields are format arguments.
    pub arguments_count: u32,
    /// The format string. No terminator needed.
    pub format: *const c_char,
    /// The length of `format` in bytes.
    pub format_length: u64,
    /// The format arguments, followed by the attributes.
    pub fields: *const Field,
    /// The number of fields.
    pub fields_count: u64,
    /// The source location, or NULL.
    pub location: *const CallSite,
}

/// One value of a call. Its type is in the descriptor.
#[repr(C)]
pub struct Raw {
    /// The integer, the bit pattern of the double, or the length of `data`.
    pub number: u64,
    /// Bytes, or the logdrive_attribute elements of an array or map. Not read for other kinds.
    pub data: *const std::ffi::c_void,
}

/// What a record has besides its values.
#[repr(C)]
pub struct Envelope {
    /// sizeof(logdrive_envelope) of the header the caller was compiled with.
    pub struct_size: u32,
    /// 0, or LOGDRIVE_HAS_TIME with or without LOGDRIVE_IS_HIDDEN.
    pub flags: u32,
    /// The time of another logging framework's event, as for logdrive_log_at.
    pub time_ns: u64,
    /// The record's key, as for logdrive_log_keyed, or NULL for none.
    pub key: *const std::ffi::c_void,
    /// The length of `key` in bytes.
    pub key_length: u64,
}

/// The array of values that a C caller passes to one log call.
///
/// Invariant: `first` points to `count` values, each of the type that the call's descriptor
/// declares for it.
#[derive(Clone, Copy)]
struct RawValues {
    first: *const Raw,
    count: usize,
}

impl RawValues {
    /// Wraps the caller's array. Returns `None` if `first` is NULL although `count` is not 0.
    ///
    /// # Safety
    /// Unless `first` is NULL, it points to `count` values of the types that the call's descriptor
    /// declares, for as long as the result is used.
    #[inline(always)]
    unsafe fn new(first: *const Raw, count: usize) -> Option<Self> {
        if first.is_null() {
            std::hint::cold_path();
            if count > 0 {
                return None;
            }
        }
        Some(Self { first, count })
    }
}

impl Values for RawValues {
    #[inline(always)]
    fn words(&self) -> impl ExactSizeIterator<Item = u64> {
        // SAFETY: in bounds by the invariant. `data`, which may be uninitialized, is not read.
        (0..self.count).map(|at| unsafe { (*self.first.add(at)).number })
    }

    #[inline(always)]
    fn bytes(&self, at: usize) -> Option<&[u8]> {
        // SAFETY: in bounds. Only variable-length values are requested, and their `data` is set.
        let raw = (at < self.count).then(|| unsafe { self.first.add(at).read() })?;
        // SAFETY: by the invariant.
        unsafe { arguments::bytes(raw.data.cast(), raw.number as usize) }.ok()
    }
}

/// Copies a descriptor and returns its ID, which is above 255. Normally called by the macros.
///
/// The ID is valid for all clients, also in forked children. Registering the same descriptor again
/// uses no more space. Returns 0 if it is invalid, has an array or map, exceeds 40 fields or 2 KiB,
/// or the table is full: use logdrive_log_described then.
///
/// # Safety
/// `descriptor` is NULL or points to a descriptor with valid pointers.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_register(descriptor: *const Descriptor) -> u64 {
    guard::value(0, || {
        let _exempt = sanitizers::exempt();
        let register = |descriptor: &site::Descriptor<'_>, kinds: &[Kind]| {
            let is_flat = !kinds.iter().any(|kind| matches!(kind, Kind::Array | Kind::Map));
            if !is_flat {
                return Err(Code::InvalidArgument);
            }
            descriptor.register(kinds).ok_or(Code::InvalidArgument)
        };
        // SAFETY: promised by the caller.
        let id = signal_stack::with_room(|| unsafe { with_descriptor(descriptor, register) });
        id.map_or(0, SiteId::to_bits)
    })
}

/// Logs the values of a registered descriptor, with deferred formatting.
///
/// # Safety
/// `id` is a result of logdrive_register, and `values` has an element for each of its fields.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_log_registered(
    logger: *mut LoggerHandle,
    severity: i32,
    id: u64,
    values: *const Raw,
) -> i32 {
    guard::code(|| {
        // SAFETY: promised by the caller.
        let call = unsafe { call_of(id, values) };
        if let Some((id, values)) = call
            && id.is_registered()
            && (!id.has_decimal_point() || format::has_default_decimal_point())
            && let Ok(severity) = codes::severity(severity)
            && handles::fast(logger).log_registered(severity, id, values)
        {
            return Ok(());
        }

        std::hint::cold_path();
        log_routed(logger, severity, call, core_site::Envelope::default())
    })
}

/// For the macros: returns 1 if site.rate_max is known to suppress this call of the registered
/// descriptor `id`. The call is then counted, and must not be logged. Otherwise returns 0, and the
/// caller logs as usual, which may still suppress the call. Async-signal-safe.
#[unsafe(no_mangle)]
pub extern "C" fn logdrive_suppress(logger: *mut LoggerHandle, severity: i32, id: u64) -> i32 {
    guard::value(0, || suppress(logger, severity, id).into())
}

/// As [`logdrive_suppress`].
#[inline(always)]
pub(crate) fn suppress(logger: *mut LoggerHandle, severity: i32, id: u64) -> bool {
    let Ok(severity) = codes::severity(severity) else { return false };
    let Some(id) = SiteId::from_bits(id) else { return false };
    handles::fast(logger).suppress(severity, id)
}

/// # Safety
/// As for [`logdrive_log_registered`].
#[inline(always)]
unsafe fn call_of(id: u64, values: *const Raw) -> Option<(SiteId, RawValues)> {
    let id = SiteId::from_bits(id)?;
    // SAFETY: promised by the caller.
    Some((id, unsafe { RawValues::new(values, id.count()) }?))
}

/// Looks up the logger, and logs a call with a registered descriptor through it. `call` holds the
/// descriptor's ID and the values, or is `None` if either is invalid.
// Not inlined, so that its callers' fast attempts stay small.
#[inline(never)]
pub(crate) fn log_routed(
    handle: *mut LoggerHandle,
    severity: i32,
    call: Option<(SiteId, impl Values)>,
    envelope: core_site::Envelope<'_>,
) -> Result<(), Code> {
    // An event of another framework is limited by the logger that its values name.
    if let Some((id, _)) = call
        && envelope.time.is_none()
        && suppress(handle, severity, id.to_bits())
    {
        return Ok(());
    }

    handles::log(handle, severity, move |logger, severity| {
        let (id, values) = call.ok_or(Code::InvalidArgument)?;
        let route = match envelope.time {
            Some(_) => AdapterApi::of(logger).route_event(severity, id, values, envelope.is_hidden),
            None => AdapterApi::of(logger).route_site(severity, id),
        };
        let Some(route) = route else { return Ok(Ok(())) };

        let decimal_point = format::decimal_point(id.has_decimal_point());
        let envelope = core_site::Envelope { decimal_point, ..envelope };
        Ok(AdapterApi::of(logger).write_values(route, id, values, envelope))
    })
}

/// Logs values with a key or an event time: like logdrive_log_registered, or if `id` is 0, like
/// logdrive_log_described. `descriptor` is read only in that case. Level directives apply to the
/// attribute "logger" of a record with an event time.
///
/// # Safety
/// As for those functions; `envelope` is NULL or points to an envelope with a valid key.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_log_enveloped(
    logger: *mut LoggerHandle,
    severity: i32,
    id: u64,
    descriptor: *const Descriptor,
    values: *const Raw,
    envelope: *const Envelope,
) -> i32 {
    guard::code(|| {
        // SAFETY: promised by the caller.
        unsafe {
            match open_envelope(envelope) {
                Ok(envelope) if id != 0 => {
                    let call = call_of(id, values);
                    if let Some((id, values)) = call
                        && id.is_registered()
                        && !id.has_decimal_point()
                        && let Ok(severity) = codes::severity(severity)
                        && handles::fast(logger).log_enveloped(severity, id, values, envelope)
                    {
                        return Ok(());
                    }
                    log_routed(logger, severity, call, envelope)
                }
                Ok(envelope) => log_unregistered(logger, severity, descriptor, values, envelope),
                Err(code) => handles::log(logger, severity, |_, _| Err(code)),
            }
        }
    })
}

/// # Safety
/// As for [`logdrive_log_enveloped`], for as long as `'a`.
unsafe fn open_envelope<'a>(envelope: *const Envelope) -> Result<core_site::Envelope<'a>, Code> {
    if envelope.is_null() {
        return Ok(core_site::Envelope::default());
    }
    // SAFETY: promised by the caller.
    let given = unsafe { arguments::sized(envelope)? };
    // SAFETY: promised by the caller.
    let key = unsafe { arguments::bytes(given.key.cast(), given.key_length as usize)? };

    let is_hidden = given.flags & LOGDRIVE_IS_HIDDEN != 0;
    let time = match given.flags & !LOGDRIVE_IS_HIDDEN {
        0 if !is_hidden => None,
        LOGDRIVE_HAS_TIME => Some(given.time_ns),
        _unknown => return Err(Code::InvalidArgument),
    };
    let key = (!given.key.is_null()).then_some(key);
    Ok(core_site::Envelope { key, time, is_hidden, ..Default::default() })
}

/// Logs the same record as logdrive_log_registered without registration, and formats in the call.
///
/// # Safety
/// `descriptor` is as for logdrive_register, and `values` has an element for each of its fields.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_log_described(
    logger: *mut LoggerHandle,
    severity: i32,
    descriptor: *const Descriptor,
    values: *const Raw,
) -> i32 {
    guard::code(|| {
        let envelope = core_site::Envelope::default();
        // SAFETY: promised by the caller.
        unsafe { log_unregistered(logger, severity, descriptor, values, envelope) }
    })
}

/// # Safety
/// As for [`logdrive_log_described`].
unsafe fn log_unregistered(
    handle: *mut LoggerHandle,
    severity: i32,
    descriptor: *const Descriptor,
    values: *const Raw,
    envelope: core_site::Envelope<'_>,
) -> Result<(), Code> {
    // SAFETY: promised by the caller.
    handles::log(handle, severity, |logger, severity| unsafe {
        with_descriptor(descriptor, |descriptor, kinds| {
            let values = RawValues::new(values, kinds.len()).ok_or(Code::InvalidArgument)?;
            log_described(logger, severity, descriptor, kinds, values, envelope)
        })
    })
}

fn log_described(
    logger: &Logger,
    severity: Severity,
    descriptor: &site::Descriptor<'_>,
    kinds: &[Kind],
    values: RawValues,
    envelope: core_site::Envelope<'_>,
) -> Result<Result<(), Code>, Code> {
    let is_nested = |kind: &Kind| matches!(kind, Kind::Array | Kind::Map);

    // Arrays and maps are encoded first, because the arguments borrow from their buffer.
    let mut buffer: Option<FieldsBuf> = None;
    for (at, kind) in kinds.iter().enumerate().filter(|(_, kind)| is_nested(kind)) {
        // SAFETY: by the invariant of `values`, this one points to its members.
        unsafe {
            let Raw { number, data } = values.first.add(at).read();
            let members = Passed::members(data.cast(), number);
            members.write_nested("", *kind, buffer.get_or_insert_default())?;
        }
    }

    let mut nested = buffer.as_ref().map(FieldsBuf::fields).unwrap_or_default();
    with_scratch(kinds.len(), Argument::Null, |arguments| {
        for (at, (kind, word)) in kinds.iter().zip(values.words()).enumerate() {
            arguments[at] = if is_nested(kind) {
                match nested.next() {
                    Some((_, Value::Array(members))) => Argument::Array(members),
                    Some((_, Value::Map(members))) => Argument::Map(members),
                    _out_of_memory => Argument::Null,
                }
            } else {
                kind.argument(word, || values.bytes(at)).ok_or(Code::InvalidArgument)?
            };
        }

        let decimal_point = format::decimal_point(descriptor.dialect == Dialect::Printf);
        let envelope = core_site::Envelope { decimal_point, ..envelope };
        Ok(AdapterApi::of(logger).log_described(severity, descriptor, arguments, envelope))
    })
}

/// Validates a C descriptor, converts it to the Rust type, and calls `then` with the result and the
/// types of its values.
///
/// # Safety
/// As for [`logdrive_register`].
unsafe fn with_descriptor<T>(
    descriptor: *const Descriptor,
    then: impl FnOnce(&site::Descriptor<'_>, &[Kind]) -> Result<T, Code>,
) -> Result<T, Code> {
    // SAFETY: promised by the caller.
    let given = unsafe { arguments::sized(descriptor)? };
    let count = given.fields_count as usize;
    let arguments = given.arguments_count as usize;
    if count > LOGDRIVE_FIELDS_MAX || (given.fields.is_null() && count > 0) {
        return Err(Code::InvalidArgument);
    }

    let flags = match given.flags {
        0 => site::C_DOUBLES,
        LOGDRIVE_TYPED_LOCATION => site::C_DOUBLES | site::TYPED_LOCATION,
        _unknown => return Err(Code::InvalidArgument),
    };
    let dialect = dialect(given.dialect)?;
    // SAFETY: promised by the caller.
    let format = unsafe { arguments::bytes(given.format, given.format_length as usize)? };
    // SAFETY: promised by the caller.
    let location = unsafe { attributes::location(given.location)? };

    with_scratch(count, "", |names| {
        with_scratch(count, Kind::Null, |kinds| {
            for at in 0..count {
                // SAFETY: the caller promises `count` fields.
                let field = unsafe { given.fields.add(at).read() };
                kinds[at] = codes::kind(field.kind)?;
                if at >= arguments || field.name_length > 0 {
                    // SAFETY: promised by the caller.
                    names[at] = unsafe { attributes::name(field.name, field.name_length.into())? };
                }
            }
            then(&site::Descriptor { dialect, format, arguments, names, location, flags }, kinds)
        })
    })
}

fn dialect(number: i32) -> Result<Dialect, Code> {
    Ok(match number {
        codes::LOGDRIVE_FORMAT_PRINTF => Dialect::Printf,
        codes::LOGDRIVE_FORMAT_BRACES => Dialect::Holes,
        codes::LOGDRIVE_FORMAT_LITERAL => Dialect::Literal,
        codes::LOGDRIVE_FORMAT_MESSAGE => Dialect::Message,
        codes::LOGDRIVE_FORMAT_FMT => Dialect::Fmt,
        codes::LOGDRIVE_FORMAT_STD => Dialect::StdFormat,
        _unknown => return Err(Code::InvalidArgument),
    })
}

/// Calls `then` with a temporary slice of `count` copies of `fill`. The slice is on the stack
/// unless `count` exceeds `VALUES_MAX`.
fn with_scratch<E: Copy, T>(count: usize, fill: E, then: impl FnOnce(&mut [E]) -> T) -> T {
    let mut few = [fill; VALUES_MAX];
    let mut many = Vec::new();
    let scratch = if count <= VALUES_MAX {
        &mut few[..count]
    } else {
        many.resize(count, fill);
        &mut many[..]
    };
    then(scratch)
}
