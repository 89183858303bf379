//! The value of `sasl.mechanism`.

use crate::config::choices::SaslMechanism;
use crate::config::value::{Kind, OptionValue, Value, is_word};

/// How a client logs in (`sasl.mechanism`).
///
/// ```
/// # use logdrive::{Client, config::LoginMechanism};
/// let builder = Client::builder().sasl_mechanism(LoginMechanism::Gssapi);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum LoginMechanism {
    /// With a password or a token, or not at all. The builder also takes this value directly.
    Secret(SaslMechanism),
    /// With a Kerberos ticket.
    Gssapi,
}

impl LoginMechanism {
    pub(crate) const NONE: Self = Self::Secret(SaslMechanism::None);
    pub(super) const NAMES: &'static [&'static str] =
        &["none", "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "GSSAPI"];

    /// The word that selects it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Secret(mechanism) => mechanism.name(),
            Self::Gssapi => "GSSAPI",
        }
    }

    pub(super) fn of_secret(self) -> SaslMechanism {
        match self {
            Self::Secret(mechanism) => mechanism,
            Self::Gssapi => SaslMechanism::None,
        }
    }
}

impl Value for LoginMechanism {
    fn parse(text: &str, kind: &Kind) -> Option<Self> {
        if is_word(text, Self::Gssapi.name()) {
            return Some(Self::Gssapi);
        }
        SaslMechanism::parse(text, kind).map(Self::Secret)
    }
}

impl OptionValue<LoginMechanism> for LoginMechanism {
    fn into_option_text(self) -> Option<String> {
        Some(self.name().to_owned())
    }
}

impl<T: OptionValue<SaslMechanism>> OptionValue<LoginMechanism> for T {
    fn into_option_text(self) -> Option<String> {
        OptionValue::<SaslMechanism>::into_option_text(self)
    }
}
