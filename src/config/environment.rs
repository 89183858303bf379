//! Interprets the values of environment variables, and distinguishes logdrive's variables from
//! others with the same prefix.
//!
//! Invariant: a mistyped logdrive variable is never mistaken for an unrelated one.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

use crate::config::error::{excerpt, nearest};
use crate::config::option::{DESTINATION_PREFIX, VARIABLE_PREFIX};

/// The prefix of every variable of an additional destination.
const DESTINATION_VARIABLE_PREFIX: &str = "LOGDRIVE_DESTINATION_";

/// An environment variable, without the artifacts of container templates. Compose turns an unset
/// `${NAME}` into an empty value, and Docker's env files keep quotes.
pub struct Variable {
    /// The value without enclosing quotes. `None` if it is blank, which counts as unset.
    pub value: Option<OsString>,
    /// Set if the value was in quotes. It omits the value, which may be a secret.
    pub warning: Option<String>,
}

impl Variable {
    /// Interprets the value `given` of the environment variable `name`.
    pub fn new(name: &str, given: &OsStr) -> Self {
        let unquoted = without_quotes(given.as_bytes().trim_ascii());
        let value = unquoted.unwrap_or(given.as_bytes());
        let is_set = !value.trim_ascii().is_empty();

        let warning = unquoted.map(|_| {
            let name = excerpt(name);
            format!("the value of {name} is in quotes, and is used without them; remove the quotes")
        });
        Self { value: is_set.then(|| OsStr::from_bytes(value).to_owned()), warning }
    }
}

/// Returns the text inside a pair of quotes. In `"a" "b"`, the outer quotes are not a pair.
fn without_quotes(text: &[u8]) -> Option<&[u8]> {
    let [first @ (b'"' | b'\''), inner @ .., last] = text else { return None };
    (first == last && !inner.contains(first)).then_some(inner)
}

/// Splits the name of an environment variable into the option prefix of the additional destination
/// that it configures, and the variable that sets the same option for the main destination.
///
/// For example, `LOGDRIVE_DESTINATION_A_LEVEL` yields `destination.a.` and `LOGDRIVE_LEVEL`. Other
/// variables yield an empty prefix and their own name.
pub(super) fn split_destination(variable: &str) -> (String, String) {
    let Some(rest) = variable.strip_prefix(DESTINATION_VARIABLE_PREFIX) else {
        return (String::new(), variable.to_owned());
    };

    let (name, option) = rest.split_once('_').unwrap_or((rest, "URL"));
    (
        format!("{}{}.", DESTINATION_PREFIX, name.to_ascii_lowercase()),
        format!("{VARIABLE_PREFIX}{option}"),
    )
}

/// Returns whether an unknown variable resembles a security option, so ignoring it is unsafe.
pub(super) fn resembles_security_option<'a>(
    variable: &str,
    known: impl Iterator<Item = &'a str>,
) -> bool {
    let is_security = |name: &str| ["TLS", "SASL", "REDACT"].iter().any(|it| name.starts_with(it));
    // The common prefix would make unrelated names look similar.
    let name = variable.trim_start_matches(VARIABLE_PREFIX).to_ascii_uppercase();
    let known = known.map(|known| known.trim_start_matches(VARIABLE_PREFIX));
    is_security(&name) || nearest(&name, known).is_some_and(|nearest| is_security(&nearest))
}

/// Returns whether Kubernetes generated this variable for a Service whose name starts with
/// `logdrive`. The patterns are from the Kubernetes documentation, under "Service", "Environment
/// variables".
pub(super) fn is_of_a_service(variable: &str, value: &str) -> bool {
    let names_port = |rest: &str| {
        let mut words = rest.split('_');
        let is_number = words.next().is_some_and(|word| word.parse::<u16>().is_ok());
        is_number && matches!(words.next(), Some("TCP" | "UDP" | "SCTP"))
    };

    let is_service_variable = variable.ends_with("_SERVICE_HOST")
        || variable.ends_with("_SERVICE_PORT")
        || variable.contains("_SERVICE_PORT_");
    // As in Docker's links: `NAME_PORT=tcp://10.0.0.11:6379` and `NAME_PORT_6379_TCP_ADDR`.
    let is_link_url = variable.ends_with("_PORT") && value.contains("://");
    let is_link_of_port = variable.split("_PORT_").skip(1).any(names_port);
    is_service_variable || is_link_url || is_link_of_port
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kubernetes_service_variables_are_distinguished_from_typos() {
        for (variable, value) in [
            ("LOGDRIVE_SERVICE_HOST", "10.0.0.7"),
            ("LOGDRIVE_SERVICE_PORT", "9092"),
            ("LOGDRIVE_SERVICE_PORT_KAFKA", "9092"),
            ("LOGDRIVE_PORT", "tcp://10.0.0.7:9092"),
            ("LOGDRIVE_PORT_9092_TCP", "tcp://10.0.0.7:9092"),
            ("LOGDRIVE_PORT_9092_TCP_PROTO", "tcp"),
            ("LOGDRIVE_PORT_9092_TCP_PORT", "9092"),
            ("LOGDRIVE_PORT_9092_UDP_ADDR", "10.0.0.7"),
            ("LOGDRIVE_RECEIVERS_PORT_9092_TCP_ADDR", "10.0.0.7"),
        ] {
            assert!(is_of_a_service(variable, value), "{variable}={value}");
        }
        for (variable, value) in [
            ("LOGDRIVE_PORT", "9092"),
            ("LOGDRIVE_PORT_9092", "tcp"),
            ("LOGDRIVE_HOST", "10.0.0.7"),
            ("LOGDRIVE_LINGR", "5ms"),
        ] {
            assert!(!is_of_a_service(variable, value), "{variable}={value}");
        }
    }
}
