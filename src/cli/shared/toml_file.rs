//! Reads the TOML files of the subcommands.
//!
//! Invariant: an error has a position, but no text of the file other than keys. Any line may hold a
//! secret, and the parser's own error has the whole file.

use std::path::Path;

use logdrive::config::ConfigError;
use logdrive::internals::cli::config::file::{position, read_text};

/// Reads a file or a pipe into a `T`. `hint` gets an error and the file's text, and returns what to
/// append to the message.
pub(crate) fn deserialize<T: serde::de::DeserializeOwned>(
    path: &Path,
    hint: fn(&toml::de::Error, &str) -> String,
) -> Result<T, ConfigError> {
    let at_path =
        |error| ConfigError::At { place: path.display().to_string(), source: Box::new(error) };
    let text = read_text(path).map_err(at_path)?;

    toml::from_str(&text).map_err(|mut error| {
        // Without the input, the error names its key instead of quoting its line.
        error.set_input(None);
        let cause = without_value(error.to_string().trim_end()).replace('\n', " ");
        let message = format!("{}{cause}{}", position(&error, &text), hint(&error, &text));
        at_path(ConfigError::File(message))
    })
}

/// Removes the value from one of serde's messages, such as `invalid type: string "a", expected b`.
fn without_value(message: &str) -> String {
    let starts = ["invalid type", "invalid value", "unknown variant"];
    if !starts.iter().any(|start| message.starts_with(start)) {
        return message.to_owned();
    }

    let (found, expected) = message.split_at(message.rfind(", expected ").unwrap_or(message.len()));
    let kind = found.split(['"', '`']).next().unwrap_or_default();
    format!("{}{expected}", kind.trim_end())
}
