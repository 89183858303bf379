//! The functions that the logging macros expand to, and formats without a call-site descriptor.

mod throttle;

use std::fmt::{self, Debug, Display, Write as _};
use std::sync::Arc;

pub use logdrive_macros::{arrange, attribute_name, normalize};

use crate::client::logger::{Logger, Route};
pub use crate::client::site::Site;
pub use crate::client::statement::throttle::Throttle;
use crate::client::to_value::{ToValue, ValueWriter};
use crate::primitives::error::Code;
use crate::record::Severity;
use crate::record::site::label::Label;
use crate::record::site::{Descriptor, Dialect, Kind, Location, Raw, SiteId, TYPED_LOCATION};
pub use crate::record::statement::Argument;
use crate::record::statement::POINT;
use crate::record::text::Text;
use crate::record::value::{FieldsBuf, Value};
use crate::sys::downcast::Erased;

/// The maximum number of arguments for which `Logger::log_format` leaves formatting to the batcher.
/// A call with more is formatted on the calling thread.
const ARGUMENTS_MAX: usize = 16;

/// Builds the call-site descriptor of a logging macro call. `arguments` has one entry per format
/// argument, and only its length is used. `names` holds the names of those arguments, followed by
/// the names of the call's attributes.
pub const fn descriptor(
    format: &'static str,
    arguments: &[&str],
    names: &'static [&'static str],
    (file, line): (&'static str, u32),
) -> Descriptor<'static> {
    // A message without attributes is treated as a format string even if it has no placeholders, so
    // that the `template` option sends it.
    let mut dialect = if names.is_empty() { Dialect::Rust } else { Dialect::Literal };
    let (format, mut at) = (format.as_bytes(), 0);
    while at < format.len() {
        if matches!(format[at], b'{' | b'}') {
            dialect = Dialect::Rust;
        }
        at += 1;
    }
    let location = Location { file: file.as_bytes(), line, function: b"" };
    Descriptor {
        dialect,
        format,
        arguments: arguments.len(),
        names,
        location,
        flags: TYPED_LOCATION,
    }
}

/// Discards the result of a log call, whose refusal is already counted in the statistics.
#[inline(always)]
pub fn ignore_counted(_result: Result<(), Code>) {}

/// Converts the argument of a `{}` placeholder.
#[inline]
pub fn displayed<'a, T: Display + ?Sized>(value: &'a &T) -> Argument<'a> {
    scalar(Erased::new(value)).unwrap_or(Argument::Other(value))
}

/// Converts a named format argument so that it can also be logged as an attribute. Its type need
/// not implement `Display`: anything but a number, boolean or string becomes null.
#[inline]
pub fn scalar_or_null<'a, T: ?Sized>(value: &&'a T) -> Argument<'a> {
    scalar(Erased::new(value)).unwrap_or(Argument::Null)
}

#[cfg_attr(not(debug_assertions), inline(always))]
fn scalar<'a>(value: Erased<'_, 'a>) -> Option<Argument<'a>> {
    macro_rules! return_if_one_of {
        ($($type:ty)+) => {$(
            if let Some(value) = value.get::<$type>() {
                return value.as_argument();
            }
        )+};
    }
    return_if_one_of!(str String i32 u64 usize u32 i64 f64 bool u16 u8 f32);
    return_if_one_of!(i16 i8 isize u128 i128 Box<str> Arc<str>);
    None
}

/// Temporary storage for the encoding of one macro attribute whose value is not a scalar.
#[derive(Debug)]
pub struct Buffer(Option<FieldsBuf>);

impl Buffer {
    /// Creates a buffer that costs nothing until it is used.
    #[inline(always)]
    pub fn empty() -> Self {
        Self(None)
    }

    /// Converts `name = value`.
    #[inline(always)]
    pub fn value<'a, T: ToValue + ?Sized>(&'a mut self, value: &'a T) -> Argument<'a> {
        match value.as_argument() {
            Some(scalar) => scalar,
            None => self.encode(&|writer| value.write_value(writer)),
        }
    }

    /// Converts `name = %value`.
    pub fn display<T: Display + ?Sized>(&mut self, value: &T) -> Argument<'_> {
        self.encode(&|writer| writer.display(value))
    }

    /// Converts `name = ?value`.
    pub fn debug<T: Debug + ?Sized>(&mut self, value: &T) -> Argument<'_> {
        self.encode(&|writer| writer.display(format_args!("{value:?}")))
    }

    fn encode(&mut self, write: &dyn Fn(ValueWriter<'_>)) -> Argument<'_> {
        let out = self.0.get_or_insert_default();
        write(ValueWriter { name: "", out });
        match out.fields().get("").unwrap_or(Value::Null) {
            Value::String(text) => Argument::Text(text),
            Value::Null => Argument::Null,
            Value::Bool(flag) => Argument::Bool(flag),
            Value::Signed(number) => Argument::Signed(number),
            Value::Unsigned(number) => Argument::Unsigned(number),
            Value::Double(number) => Argument::Float(number),
            Value::Bytes(bytes) => Argument::Bytes(bytes),
            Value::Array(items) => Argument::Array(items),
            Value::Map(entries) => Argument::Map(entries),
        }
    }
}

/// Calls `then` with a copy of the descriptor `site` for a message that is already formatted. The
/// names of format arguments whose value is null are blanked, so that these do not become
/// attributes.
fn with_message_descriptor<const N: usize, T>(
    site: &Descriptor<'_>,
    values: &[Argument<'_>; N],
    then: impl FnOnce(&Descriptor<'_>) -> T,
) -> T {
    let names: [&str; N] = std::array::from_fn(|at| match values[at] {
        Argument::Null if at < site.arguments => "",
        _ => site.names[at],
    });
    then(&Descriptor { dialect: Dialect::Message, names: &names, ..*site })
}

impl Logger {
    /// Logs a macro call whose formatting cannot be deferred, such as one with a `{:?}`
    /// placeholder. `message` is formatted on the calling thread. `values[0]` is a placeholder for
    /// the resulting text, and the other values are the call's named arguments and attributes.
    #[doc(hidden)]
    pub fn log_site_formatted<const N: usize>(
        &self,
        severity: Severity,
        site: &Site,
        message: fmt::Arguments<'_>,
        values: [Argument<'_>; N],
    ) -> Result<(), Code> {
        let (mut kinds, mut raw) = ([Kind::Text; N], [Raw::Word(0); N]);
        let is_split = (1..N)
            .all(|at| values[at].to_raw().map(|split| (kinds[at], raw[at]) = split).is_some());
        let register =
            || with_message_descriptor(&site.descriptor, &values, |it| site.register(it, &kinds));
        let Some(id) = is_split.then(|| site.cached(&kinds).or_else(register)).flatten() else {
            let Some(route) = self.route_described(severity, site) else { return Ok(()) };
            return self.expand_formatted(route, &site.descriptor, message, values);
        };
        let Some(route) = self.route_site(severity, id) else { return Ok(()) };
        let mut text = Text::default();
        if text.write_fmt(message).is_err() || !text.is_whole() {
            return self.refuse_as_invalid();
        }
        raw[0] = Raw::Bytes(text.as_bytes());
        self.push_formatted(route, id, &raw)
    }

    #[inline(never)]
    fn push_formatted(&self, route: Route, id: SiteId, values: &[Raw<'_>]) -> Result<(), Code> {
        self.push_site(route, id, values, POINT)
    }

    /// Like [`Logger::log_site_formatted`], without registering the descriptor.
    #[doc(hidden)]
    pub fn log_formatted<const N: usize>(
        &self,
        severity: Severity,
        site: &Descriptor<'_>,
        message: fmt::Arguments<'_>,
        values: [Argument<'_>; N],
    ) -> Result<(), Code> {
        let route = self.route(severity, &|| Label::of_descriptor(site, b""));
        route.map_or(Ok(()), |route| self.expand_formatted(route, site, message, values))
    }

    fn expand_formatted<const N: usize>(
        &self,
        route: Route,
        site: &Descriptor<'_>,
        message: fmt::Arguments<'_>,
        values: [Argument<'_>; N],
    ) -> Result<(), Code> {
        let mut values = values;
        values[0] = Argument::Other(&message);
        with_message_descriptor(site, &values, |it| self.expand(route, it, &values, POINT))
    }

    /// For language bindings: logs a format string that is known only at run time, with its
    /// arguments `values`. `dialect` is the syntax of the format, and `decimal_point` the decimal
    /// separator for `printf` formats. Formatting is left to the batcher if possible.
    #[doc(hidden)]
    pub fn log_format(
        &self,
        severity: Severity,
        (dialect, format, decimal_point): (Dialect, &[u8], &[u8]),
        location: Location<'_>,
        values: &[Argument<'_>],
    ) -> Result<(), Code> {
        static UNNAMED: [&str; ARGUMENTS_MAX] = [""; _];
        let arguments = values.len();
        let names = match UNNAMED.get(..arguments) {
            Some(names) => names,
            None => &vec![""; arguments],
        };
        let descriptor = Descriptor { dialect, format, arguments, names, location, flags: 0 };
        let (mut kinds, mut raw) = ([Kind::Null; ARGUMENTS_MAX], [Raw::Word(0); ARGUMENTS_MAX]);
        let is_split = arguments <= ARGUMENTS_MAX
            && values.iter().enumerate().all(|(at, value)| {
                value.to_raw().map(|split| (kinds[at], raw[at]) = split).is_some()
            });
        match is_split.then(|| descriptor.register_dynamic(&kinds[..arguments])).flatten() {
            Some(id) if decimal_point == POINT => {
                self.log_registered(severity, id, &raw[..arguments])
            }
            Some(id) => self.log_registered_slowly(severity, id, &raw[..arguments], decimal_point),
            None => self.log_localized(severity, &descriptor, values, decimal_point),
        }
    }
}
