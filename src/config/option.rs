//! The type of an entry in the option table, and the macro that generates the settings from it.
//!
//! Each option's name, type, default, range, documentation and field are declared once, in `table`.

use crate::config::error::ConfigError;
use crate::config::headers::is_credential;
use crate::config::quoting;
use crate::config::value::{Accepts, Confidential, Value, advice};
use crate::primitives::vec_map::VecMap;

/// Whether an option was set explicitly. It does not take part in comparisons, because settings
/// that spell out a default equal those that omit it.
#[derive(Clone, Copy, Debug)]
pub struct IsSet(pub bool);

impl PartialEq for IsSet {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for IsSet {}

/// The prefix of logdrive's environment variables.
pub(super) const VARIABLE_PREFIX: &str = "LOGDRIVE_";
/// The prefix of every option of an additional destination.
pub(super) const DESTINATION_PREFIX: &str = "destination.";
/// A command may contain a secret, and no file of a slot may make a tool run one.
pub(super) const COMMAND: &str = "sasl.token_command";
pub(super) const RECORD_BYTES_MAX: &str = "record.bytes_max";

/// The options that differ from their defaults and are stored as they were given, by name.
pub(super) type Given = VecMap<&'static str, String>;

/// The definition of one option.
#[doc(hidden)]
#[derive(Debug)]
pub struct OptionSpec {
    /// The dotted name, as used in URLs, setters and files.
    pub name: &'static str,
    /// The group it is documented in.
    pub group: &'static str,
    /// The default as text, or empty if the option is unset by default.
    pub default: &'static str,
    /// Type, range and the meaning of 0.
    pub accepts: Accepts,
    /// Whether errors must omit its value.
    pub(super) is_confidential: bool,
    /// Given an invalid value, returns a description of the part that is wrong, if it can tell.
    pub(super) explain: fn(&str) -> Option<String>,
}

impl OptionSpec {
    /// The environment variable that sets it: `LOGDRIVE_` and the name, upper case, dots as `_`.
    pub fn environment_variable(&self) -> String {
        format!("{VARIABLE_PREFIX}{}", self.name.replace('.', "_").to_ascii_uppercase())
    }

    /// Returns whether a slot stores the option's value as it was given.
    pub(super) fn is_stored_as_given(&self) -> bool {
        match self.group {
            "Client" | "Spool" => false,
            "Ring" => self.name == RECORD_BYTES_MAX,
            "Batch" => {
                matches!(self.name, "codec" | "format" | "batch.bytes_max" | "record.origin")
            }
            _ => !self.is_confidential && self.name != COMMAND,
        }
    }

    /// Builds the error for `text`, which is not a valid value of this option.
    pub(super) fn invalid_value(&self, text: &str) -> ConfigError {
        let advice = advice(text, &self.accepts.kind).or_else(|| (self.explain)(text));
        let advice = advice.map_or(String::new(), |it| format!("; {it}"));

        // A user may pass the secret itself where its file or variable is expected.
        let is_hidden =
            self.is_confidential || self.name == "sasl.extensions" || is_credential(self.name);

        ConfigError::InvalidValue {
            option: self.name,
            value: quoting::value(if is_hidden { Confidential::HIDDEN } else { text }),
            allowed: format!("{}{advice}", self.accepts),
        }
    }
}

/// Parses the default of a table entry.
pub(super) fn default_of<T: Value>(text: &str, accepts: &Accepts) -> T {
    T::parse(text, &accepts.kind).expect("every default of the table passes its own check (tested)")
}

/// Generates a struct for each group with a field for each option, their defaults, the table of
/// [`OptionSpec`]s, their descriptions, and the accessors of their fields.
///
/// If it matters whether an option was set explicitly, even to its default value, its entry names
/// an [`IsSet`] field after `=>`. The fields after `and` are derived once all options are known.
macro_rules! options {
    ($(
        $(#[doc = $group_doc:literal])+
        $title:literal $group:ident: struct $Group:ident {$(
            $(#[doc = $doc:literal])+
            $field:ident: $type:ty = ($name:literal, $default:literal, $accepts:expr)
                $(=> $is_set:ident)?;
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
                $($(
                    #[doc = concat!("Whether `", $name, "` is set explicitly.")]
                    pub $is_set: IsSet,
                )?)+
                $($($(#[doc = $derived_doc])+ pub $derived: $derived_type,)+)?
            }

            impl Default for $Group {
                fn default() -> Self {
                    Self {
                        $($field: $crate::config::option::default_of($default, &$accepts),)+
                        $($($is_set: IsSet(false),)?)+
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
                is_confidential: <$type as Value>::IS_CONFIDENTIAL,
                explain: <$type as Value>::explain,
            },
        )+)+];

        /// Each option's name and its description in Markdown. Only tests read this. It is separate
        /// from `OPTIONS` so that the shipped libraries do not contain the text.
        #[doc(hidden)]
        pub const DESCRIPTIONS: &[(&str, &str)] = &[$($(($name, concat!($($doc, "\n"),+)),)+)+];

        /// The accessors of each option's field, in the order of `OPTIONS`.
        static ACCESSORS: &[Accessors] = &[$($(
            Accessors {
                store: |groups, text| {
                    groups.$group.$field = Value::parse(text, &$accepts.kind)?;
                    Some(())
                },
                mark_set: |_groups| {
                    $(_groups.$group.$is_set = IsSet(true);)?
                },
            },
        )+)+];
    };
}

pub(super) use options;
