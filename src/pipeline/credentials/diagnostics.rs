//! What may be shown of a failed command's standard error, which can contain any secret.
//!
//! Statistics and warnings are stored and shipped, so they only get a well-known phrase. `doctor`
//! shows the last lines to the person who runs it, without whatever resembles a secret.

use super::redact::quote;
use crate::config::is_credential;
use crate::record::redact::REDACTED;

/// Errors of shells, Python, Node.js, curl, OAuth servers and AWS's tools, the most precise first.
const KNOWN_CAUSES: &[&str] = &[
    "ModuleNotFoundError",
    "Cannot find module",
    "Unable to locate credentials",
    "AccessDenied",
    "invalid_client",
    "invalid_scope",
    "The requested URL returned error: 400",
    "The requested URL returned error: 401",
    "The requested URL returned error: 403",
    "The requested URL returned error",
    "SSL certificate problem",
    "Could not resolve host",
    "Connection refused",
    "Failed to connect",
    "No such file or directory",
    "Permission denied",
    "not found",
    "timed out",
];
const LINES_MAX: usize = 3;
/// A sequence of this many letters and digits may be a key, if it has both.
const KEY_BYTES_MIN: usize = 7;

/// Returns the end of an error message about a command that has printed `errors`.
pub(super) fn summary(errors: &[u8]) -> String {
    let errors = String::from_utf8_lossy(errors);
    match KNOWN_CAUSES.iter().find(|cause| errors.contains(*cause)) {
        Some(cause) => format!(" ({cause})"),
        None if errors.trim().is_empty() => String::new(),
        None => "; `logdrive doctor` shows its error output".to_owned(),
    }
}

/// Returns the last lines of the `errors` of `command`, which has also printed `output`.
pub(super) fn last_lines(command: &str, output: &[u8], errors: &[u8]) -> Vec<String> {
    let errors = String::from_utf8_lossy(errors);
    let variables = std::env::vars_os().filter(|(name, _)| is_credential(&name.to_string_lossy()));
    let variables = Vec::from_iter(variables.map(|(_, value)| value.into_encoded_bytes()));

    let mut secrets = Vec::from_iter(output.split(u8::is_ascii_whitespace));
    secrets.extend(variables.iter().map(Vec::as_slice));
    secrets.extend(labelled_secrets(command).map(str::as_bytes));
    secrets.extend(labelled_secrets(&errors).map(str::as_bytes));

    // `sh -x` and `curl -v` mark the arguments and headers that they trace.
    let lines = errors.lines().filter(|it| !it.trim().is_empty() && !it.starts_with(['+', '>']));
    let lines = Vec::from_iter(lines);
    let last = &lines[lines.len().saturating_sub(LINES_MAX)..];
    last.iter().map(|line| without_keys(&quote(line, &secrets))).collect()
}

/// Returns the values in `--secret VALUE`, `token=VALUE`, `"key": "VALUE"`, `user:VALUE` and so on.
fn labelled_secrets(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|it: char| it.is_whitespace() || "\"'&,;@{}".contains(it));
    let mut previous = "";
    words.filter(|word| !matches!(*word, "" | ":" | "=")).filter_map(move |word| {
        let label = std::mem::replace(&mut previous, word).to_ascii_lowercase();
        let is_flag = label.starts_with('-') && !label.contains('=') && is_credential(&label);
        let endings = ["secret", "password", "_token", "_key", "bearer", "basic"];
        if is_flag || endings.iter().any(|it| label.trim_end_matches([':', '=']).ends_with(it)) {
            return Some(word);
        }

        let assigned = word.split_once('=').filter(|(name, _)| is_credential(name));
        let paired = word.rsplit_once(':').filter(|(_, value)| !value.contains('/'));
        assigned.or(paired).map(|(_, value)| value)
    })
}

fn without_keys(line: &str) -> String {
    let is_key = |sequence: &&str| {
        // A trailing digit is usually a version, as in `python3`.
        let stem = sequence.strip_suffix(char::is_numeric).unwrap_or(sequence);
        sequence.len() >= KEY_BYTES_MIN
            && stem.contains(char::is_numeric)
            && stem.contains(char::is_alphabetic)
    };
    let is_secret = |word: &str| word.split(|it: char| !it.is_alphanumeric()).any(|it| is_key(&it));
    let words = line.split(' ').map(|word| if is_secret(word) { REDACTED } else { word });
    Vec::from_iter(words).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_is_shown_without_secrets() {
        let cause = "ModuleNotFoundError: No module named 'aws_msk_iam_sasl_signer'";
        for (command, output, line) in [
            ("curl -u shop:made-up https://h/token", "", "made-up is wrong"),
            ("helper --client-secret made-up", "", "made-up is wrong"),
            ("helper", "made-up\n", "made-up is wrong"),
            ("helper", "", "+ login made-up"),
            ("helper", "", "sent a=b&client_secret=made-up"),
            ("helper", "", r#"got {"access_token": "made-up"}"#),
            ("helper", "", "Authorization: Bearer made-up"),
            ("helper", "", "cannot reach https://shop:made-up@h/token"),
            ("helper", "", "Zq7canary9X.made-up is wrong"),
        ] {
            let errors = format!("{line}\n{cause}\n");
            let shown = last_lines(command, output.as_bytes(), errors.as_bytes()).join("\n");
            assert!(shown.ends_with(cause) && !shown.contains("made-up"), "{shown}");
            assert_eq!(summary(errors.as_bytes()), " (ModuleNotFoundError)");
        }
    }
}
