//! Call-site descriptors, for `logdrive_macros.h` and `logdrive.hpp`.

use std::ffi::c_char;

use logdrive_bindings::guard;
use logdrive_core::internals::record::site::{self, Dialect, Kind, SiteId, VALUES_MAX, Values};
use logdrive_core::internals::record::value::{FieldsBuf, Value};
use logdrive_core::internals::sys::{sanitizers, signal_stack};
use logdrive_core::statement::Argument;
use logdrive_core::{Code, Logger, Severity};

use crate::attributes::{self, CallSite, Passed};
use crate::handles::{self, LoggerHandle};
use crate::{arguments, codes, format};

/// Descriptor flag: format=text and format=json omit the source location.
pub const LOGDRIVE_TYPED_LOCATION: u32 = 1;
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
            is_flat.then(|| descriptor.register(kinds)).flatten().ok_or(Code::InvalidArgument)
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
        if let Some(id) = SiteId::from_bits(id)
            && (!id.has_decimal_point() || format::has_default_decimal_point())
            && let Some((shortcut, severity)) = handles::shortcut(logger, severity)
            // SAFETY: promised by the caller.
            && let Some(values) = unsafe { RawValues::new(values, id.count()) }
            && let Some(outcome) = shortcut.log_registered(severity, id, values)
        {
            return outcome;
        }
        std::hint::cold_path();
        // SAFETY: promised by the caller.
        unsafe { log_registered_slowly(logger, severity, id, values) }
    })
}

/// The slow path of `logdrive_log_registered`, for calls that its fast path has declined.
///
/// # Safety
/// As for [`logdrive_log_registered`].
#[inline(never)]
unsafe fn log_registered_slowly(
    handle: *mut LoggerHandle,
    severity: i32,
    id: u64,
    values: *const Raw,
) -> Result<(), Code> {
    // SAFETY: promised by the caller.
    let with_values = |id: SiteId| Some((id, unsafe { RawValues::new(values, id.count()) }?));
    log_values_slowly(handle, severity, SiteId::from_bits(id).and_then(with_values))
}

/// Logs a call with a registered descriptor, after the fast path has declined it. `call` holds the
/// descriptor's ID and the values, or is `None` if either is invalid.
///
/// The fast path declines every call while the thread has an open context scope, so this first
/// tries a variant that supports scopes. Only if that declines too does it look up the `Logger`.
#[inline(always)]
pub(crate) fn log_values_slowly(
    handle: *mut LoggerHandle,
    severity: i32,
    call: Option<(SiteId, impl Values)>,
) -> Result<(), Code> {
    if let Some((id, values)) = call
        && (!id.has_decimal_point() || format::has_default_decimal_point())
        && let Some((shortcut, severity)) = handles::shortcut(handle, severity)
        && let Some(outcome) = shortcut.log_registered_in_scope(severity, id, values)
    {
        return outcome;
    }
    handles::log(handle, severity, move |logger, severity| {
        let (id, values) = call.ok_or(Code::InvalidArgument)?;
        let point = format::decimal_point(id.has_decimal_point());
        Ok(logger.log_registered_slowly(severity, id, values, point))
    })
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
        // SAFETY: promised by the caller.
        handles::log(logger, severity, |logger, severity| unsafe {
            with_descriptor(descriptor, |descriptor, kinds| {
                let values = RawValues::new(values, kinds.len()).ok_or(Code::InvalidArgument)?;
                log_described(logger, severity, descriptor, kinds, values)
            })
        })
    })
}

fn log_described(
    logger: &Logger,
    severity: Severity,
    descriptor: &site::Descriptor<'_>,
    kinds: &[Kind],
    values: RawValues,
) -> Result<Result<(), Code>, Code> {
    let is_nested = |kind: &Kind| matches!(kind, Kind::Array | Kind::Map);
    let mut buffer = None::<FieldsBuf>;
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
            arguments[at] = match is_nested(kind).then(|| nested.next()) {
                None => kind.argument(word, || values.bytes(at)).ok_or(Code::InvalidArgument)?,
                Some(Some((_, Value::Array(members)))) => Argument::Array(members),
                Some(Some((_, Value::Map(members)))) => Argument::Map(members),
                Some(_out_of_memory) => Argument::Null,
            };
        }
        let point = format::decimal_point(descriptor.dialect == Dialect::Printf);
        Ok(logger.log_localized(severity, descriptor, arguments, point))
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
    let (count, arguments) = (given.fields_count as usize, given.arguments_count as usize);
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
    let (mut few, mut many) = ([fill; VALUES_MAX], Vec::new());
    then(few.get_mut(..count).unwrap_or_else(|| {
        many.resize(count, fill);
        &mut many
    }))
}
