//! Decides how much of a refused name or value an error may repeat, since it may hold a secret.

use crate::config::error::excerpt;
use crate::config::headers::is_credential;
use crate::config::value::Confidential;

/// What other formats put between a name and its value.
pub(super) const SEPARATORS: [char; 5] = ['=', ':', ' ', '\t', '\n'];

/// Hides a value that may include `user:password@`, or the name and value of a credential.
pub fn value(text: &str) -> String {
    let has_credential =
        text.rsplit_once(SEPARATORS).is_some_and(|(start, _)| is_credential(start));
    excerpt(if has_credential || text.contains('@') { Confidential::HIDDEN } else { text })
}

/// Removes the value that a wrong separator has made part of an option's name.
pub(super) fn name(text: &str) -> String {
    match text.trim().split_once(SEPARATORS) {
        Some((name, _value)) => format!("{}...", excerpt(name)),
        None => excerpt(text),
    }
}

/// Hides the name of a secret's variable unless it is in upper case. It may be the secret itself.
pub(crate) fn variable(name: &str) -> &str {
    let is_usual = name.starts_with(|first: char| first.is_ascii_uppercase())
        && !name.bytes().any(|byte| byte.is_ascii_lowercase());
    if is_usual { name } else { Confidential::HIDDEN }
}
