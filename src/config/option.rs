//! One entry of the option table, and the macro that makes the typed settings from the table.
//!
//! Owns the shape of an entry. The entries themselves are in `table`.
//! Invariant: name, type, default, range, text and field of an option stand in one place.

use crate::config::environment::PREFIX;
use crate::config::error::ConfigError;
use crate::config::error::excerpt;
use crate::config::settings::Groups;
use crate::config::value::Accepts;
use crate::config::value::Confidential;
use crate::config::value::Value;
use crate::config::value::advice;

/// What there is to know about one option.
#[doc(hidden)]
#[derive(Debug)]
pub struct OptionSpec {
    /// The dotted name, as URL, setter and file spell it.
    pub name: &'static str,
    /// The group it is documented in.
    pub group: &'static str,
    /// The default, in the spelling of a value; empty where it is unset.
    pub default: &'static str,
    /// Type, range and the meaning of 0.
    pub accepts: Accepts,
    /// What it does, what it costs; Markdown.
    pub documentation: &'static str,
    /// Whether errors must omit its value.
    pub(super) is_confidential: bool,
    /// Reads the text and stores it in its field; `None` (and nothing stored) if not accepted.
    pub(super) store: fn(&mut Groups, &str) -> Option<()>,
    /// Says which part of a rejected text is wrong.
    pub(super) explain: fn(&str) -> Option<String>,
    /// The text of its field, where an output reads that by its name.
    pub(super) by_name: fn(&Groups) -> Option<&str>,
}

impl OptionSpec {
    /// The environment variable that sets it: `LOGDRIVE_` and the name, upper case, dots as `_`.
    pub fn environment_variable(&self) -> String {
        format!("{PREFIX}{}", self.name.replace('.', "_").to_ascii_uppercase())
    }

    /// Reads `text` into its field; nothing is changed when that fails.
    pub(super) fn apply(&self, groups: &mut Groups, text: &str) -> Result<(), ConfigError> {
        (self.store)(groups, text).ok_or_else(|| {
            let advice = advice(text, &self.accepts.kind).or_else(|| (self.explain)(text));
            let advice = advice.map_or(String::new(), |it| format!("; {it}"));
            ConfigError::InvalidValue {
                option: self.name,
                value: excerpt(if self.is_confidential { Confidential::HIDDEN } else { text }),
                allowed: format!("{}{advice}", self.accepts),
            }
        })
    }
}

/// The default of a table entry as its type.
pub(super) fn default_of<T: Value>(text: &str, accepts: &Accepts) -> T {
    T::parse(text, &accepts.kind).expect("every default of the table passes its own check (tested)")
}

/// Makes, from one list: a struct per group with a field per option, their defaults, and the
/// table [`OptionSpec`]s that leads from a name to a field.
///
/// Behind `and`, a group has fields that follow from its options once all are known.
macro_rules! options {
    ($(
        $(#[doc = $group_doc:literal])+
        $title:literal $group:ident: $Group:ident {$(
            $(#[doc = $doc:literal])+
            $field:ident: $type:ty = ($name:literal, $default:literal, $accepts:expr);
        )+}
        $(and {$(
            $(#[doc = $derived_doc:literal])+
            $derived:ident: $derived_type:ty = $initial:expr;
        )+})?
    )+) => {
        $(
            $(#[doc = $group_doc])+
            #[doc(hidden)]
            #[derive(Clone, Debug, PartialEq)]
            #[allow(unreachable_pub, reason = "not every group is exported")]
            pub struct $Group {
                $($(#[doc = $doc])+ pub $field: $type,)+
                $($($(#[doc = $derived_doc])+ pub $derived: $derived_type,)+)?
            }

            impl Default for $Group {
                fn default() -> Self {
                    Self {
                        $($field: $crate::config::option::default_of($default, &$accepts),)+
                        $($($derived: $initial,)+)?
                    }
                }
            }
        )+

        impl $crate::config::Builder {$($(
            logdrive_macros::named_after! { $name
                $(#[doc = $doc])+
                #[doc = concat!("\nSets the option `", $name, "`.")]
                pub fn NAME(self, value: impl $crate::config::OptionValue<$type>) -> Self {
                    self.set_typed($name, value.into_option_text())
                }
            }
        )+)+}

        /// Every option, in the order of the documentation.
        #[doc(hidden)]
        pub static OPTIONS: &[OptionSpec] = &[$($(
            OptionSpec {
                name: $name,
                group: $title,
                default: $default,
                accepts: $accepts,
                documentation: concat!($($doc, "\n"),+),
                is_confidential: <$type as Value>::IS_CONFIDENTIAL,
                store: |groups, text| {
                    groups.$group.$field = Value::parse(text, &$accepts.kind)?;
                    Some(())
                },
                explain: <$type as Value>::explain,
                by_name: |groups| groups.$group.$field.by_name(),
            },
        )+)+];
    };
}

pub(super) use options;
