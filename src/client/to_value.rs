//! Converts Rust types to attribute values.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::fmt::{Display, Write as _};
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use crate::record::statement::Argument;
use crate::record::text::Text;
use crate::record::value::{FieldsBuf, Kind};

/// A type that can be the value of an attribute in [`log!`](crate::log!).
///
/// ```
/// use logdrive::{ToValue, ValueWriter};
///
/// struct User { id: u32, name: String }
///
/// impl ToValue for User {
///     fn write_value(&self, writer: ValueWriter<'_>) {
///         writer.map([("id", &self.id as &dyn ToValue), ("name", &self.name)]);
///     }
/// }
///
/// # let log = logdrive::Client::for_tests()?;
/// logdrive::info!(log, user = User { id: 7, name: "ada".into() }, "signed in");
/// assert_eq!(log.logged()[0].attribute("user"), Some(r#"{"id":7,"name":"ada"}"#));
/// # Ok::<(), logdrive::Error>(())
/// ```
#[diagnostic::on_unimplemented(
    note = "write `name = %value` to use `Display`, or `name = ?value` to use `Debug`"
)]
pub trait ToValue {
    /// Writes the value.
    fn write_value(&self, writer: ValueWriter<'_>);

    /// Returns the value if it is a scalar, which can be logged without a buffer.
    #[doc(hidden)]
    #[inline(always)]
    fn as_argument(&self) -> Option<Argument<'_>> {
        None
    }
}

/// Receives one value from [`ToValue`]. Very large, deep or cyclic values are truncated.
///
/// ```
/// struct Point(f64, f64);
///
/// impl logdrive::ToValue for Point {
///     fn write_value(&self, writer: logdrive::ValueWriter<'_>) {
///         writer.array([self.0, self.1]);
///     }
/// }
/// ```
#[derive(Debug)]
pub struct ValueWriter<'a> {
    pub(super) name: &'a str,
    pub(super) out: &'a mut FieldsBuf,
}

impl ValueWriter<'_> {
    /// Writes the `Display` text of `value` as a string.
    pub fn display(self, value: impl Display) {
        self.out.push_formatted(self.name, format_args!("{value}"));
    }

    /// Writes an array.
    pub fn array(self, items: impl IntoIterator<Item = impl ToValue>) {
        self.nested(Kind::Array, items, |item, out| {
            item.write_value(ValueWriter { name: "", out })
        });
    }

    /// Writes a map.
    pub fn map(self, entries: impl IntoIterator<Item = (impl Display, impl ToValue)>) {
        let mut text = Text::default();
        self.nested(Kind::Map, entries, |(key, value), out| {
            text.clear();
            let _partial = write!(text, "{key}");
            let name = str::from_utf8(text.as_bytes()).unwrap_or_default();
            value.write_value(ValueWriter { name, out });
        });
    }

    fn nested<T>(
        self,
        kind: Kind,
        members: impl IntoIterator<Item = T>,
        mut write: impl FnMut(T, &mut FieldsBuf),
    ) {
        if self.out.open(self.name, kind, 0) {
            for member in members {
                write(member, self.out);
                if self.out.is_full() {
                    break;
                }
            }
            self.out.close();
        }
    }

    fn scalar(self, value: Argument<'_>) {
        value.write_field(self.name, true, 0, self.out);
    }
}

/// Binary data as an attribute value. A plain `&[u8]` is an array of numbers.
///
/// ```
/// # let log = logdrive::Client::for_tests()?;
/// logdrive::info!(log, digest = logdrive::Bytes(&[0xca, 0xfe]), "upload finished");
/// # Ok::<(), logdrive::Error>(())
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Bytes<'a>(pub &'a [u8]);

macro_rules! scalars {
    ($($($type:ty),+ => |$value:ident| $argument:expr;)+) => {$($(
        impl ToValue for $type {
            fn write_value(&self, writer: ValueWriter<'_>) {
                let $value = self;
                writer.scalar($argument);
            }

            #[inline(always)]
            fn as_argument(&self) -> Option<Argument<'_>> {
                let $value = self;
                Some($argument)
            }
        }
    )+)+};
}

scalars! {
    () => |_unit| Argument::Null;
    bool => |flag| Argument::Bool(*flag);
    u64 => |number| Argument::Unsigned(*number);
    i64 => |number| Argument::Signed(*number);
    u8, u16, u32, usize => |number| Argument::Unsigned(*number as u64);
    i8, i16, i32, isize => |number| Argument::Signed(*number as i64);
    NonZero<u8>, NonZero<u16>, NonZero<u32> => |number| Argument::Unsigned(number.get().into());
    NonZero<i8>, NonZero<i16>, NonZero<i32> => |number| Argument::Signed(number.get().into());
    NonZero<u64> => |number| Argument::Unsigned(number.get());
    NonZero<i64> => |number| Argument::Signed(number.get());
    NonZero<usize> => |number| Argument::Unsigned(number.get() as u64);
    i128, u128 => |number| i64::try_from(*number)
        .map(Argument::Signed)
        .or_else(|_| u64::try_from(*number).map(Argument::Unsigned))
        .unwrap_or(Argument::Other(number));
    f32 => |number| Argument::Float32(*number);
    f64 => |number| Argument::Float(*number);
    char, std::fmt::Arguments<'_> => |text| Argument::Other(text);
    str, String => |text| Argument::Text(text.as_bytes());
    Path, PathBuf => |path| Argument::Text(path.as_os_str().as_encoded_bytes());
    Bytes<'_> => |bytes| Argument::Bytes(bytes.0);
}

macro_rules! pointers {
    ($($type:ty $(: $bound:ident)?),+) => {$(
        impl<T: ToValue + ?Sized $(+ $bound)?> ToValue for $type {
            fn write_value(&self, writer: ValueWriter<'_>) {
                T::write_value(self, writer);
            }

            #[inline(always)]
            fn as_argument(&self) -> Option<Argument<'_>> {
                T::as_argument(self)
            }
        }
    )+};
}

pointers!(&T, &mut T, Box<T>, Rc<T>, Arc<T>, Cow<'_, T>: ToOwned);

impl<T: ToValue> ToValue for Option<T> {
    fn write_value(&self, writer: ValueWriter<'_>) {
        match self {
            Some(value) => value.write_value(writer),
            None => writer.scalar(Argument::Null),
        }
    }

    #[inline(always)]
    fn as_argument(&self) -> Option<Argument<'_>> {
        self.as_ref().map_or(Some(Argument::Null), T::as_argument)
    }
}

macro_rules! collections {
    ($($method:ident [$($parameters:tt)*] $type:ty;)+) => {$(
        impl<T: ToValue, $($parameters)*> ToValue for $type {
            fn write_value(&self, writer: ValueWriter<'_>) {
                writer.$method(self);
            }
        }
    )+};
}

collections! {
    array [] [T];
    array [const N: usize] [T; N];
    array [] Vec<T>;
    array [] VecDeque<T>;
    array [] BTreeSet<T>;
    array [S] HashSet<T, S>;
    map [K: Display] BTreeMap<K, T>;
    map [K: Display, S] HashMap<K, T, S>;
}

#[cfg(feature = "http")]
impl ToValue for serde_json::Value {
    fn write_value(&self, writer: ValueWriter<'_>) {
        match self {
            Self::Null => writer.scalar(Argument::Null),
            Self::Bool(flag) => flag.write_value(writer),
            Self::Number(number) => match number.as_i128() {
                Some(integer) => integer.write_value(writer),
                None => number.as_f64().write_value(writer),
            },
            Self::String(text) => text.write_value(writer),
            Self::Array(items) => writer.array(items),
            Self::Object(entries) => writer.map(entries),
        }
    }
}
