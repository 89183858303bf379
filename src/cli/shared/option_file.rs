//! The configuration file of `logdrive receive`, whose keys are the names of its flags.

use std::ffi::OsString;
use std::path::Path;

use clap::error::{ContextKind, ContextValue};
use toml::{Table, Value};

use crate::shared::toml_file;

const COMMAND: &str = "receive";
const OPTION: &str = "--config";

/// Inserts the options of the `--config` file before the other arguments, which therefore override
/// them.
///
/// # Errors
///
/// When the file cannot be read, is not TOML, or has a value of an unsupported type.
pub(crate) fn read_into(mut arguments: Vec<OsString>) -> Result<Vec<OsString>, String> {
    if arguments.get(1).is_none_or(|command| command != COMMAND) {
        return Ok(arguments);
    }
    let Some(path) = path_in(&arguments) else { return Ok(arguments) };

    let path = Path::new(&path);
    let table: Table =
        toml_file::deserialize(path, |_, _| String::new()).map_err(|error| error.to_string())?;

    let mut options = Vec::new();
    for (name, value) in table {
        // As an argument of its own, a value could be quoted as an unexpected one.
        match value {
            Value::Boolean(true) => options.push(format!("--{name}").into()),
            Value::Boolean(false) => {}
            Value::String(text) => options.push(format!("--{name}={text}").into()),
            Value::Integer(number) => options.push(format!("--{name}={number}").into()),
            Value::Float(_) | Value::Datetime(_) | Value::Array(_) | Value::Table(_) => {
                let path = path.display();
                return Err(format!("{path}: {name} must be a string, an integer or a boolean"));
            }
        }
    }

    arguments.splice(2..2, options);
    Ok(arguments)
}

/// Names the file in place of a value that `error` quotes from it, which may be a secret. `given`
/// is the command line, and `all` is what [`read_into`] has made of it.
pub(crate) fn hide_value(error: &mut clap::Error, given: &[OsString], all: &[OsString]) {
    let Some(path) = path_in(given) else { return };
    let Some(ContextValue::String(quoted)) = error.get(ContextKind::InvalidValue) else { return };

    let of_file = all.iter().filter(|argument| !given.contains(argument));
    let mut pairs = of_file.filter_map(|argument| argument.to_str()?.split_once('='));
    if pairs.any(|(_, value)| value == quoted) {
        let place = format!("(see {})", path.display());
        error.insert(ContextKind::InvalidValue, ContextValue::String(place));
    }
}

fn path_in(arguments: &[OsString]) -> Option<OsString> {
    let pairs = arguments.iter().zip(arguments.iter().skip(1));
    let apart = pairs.filter(|(name, _)| *name == OPTION).map(|(_, path)| path.clone());
    let joined = arguments.iter().filter_map(|argument| {
        let path = argument.to_str()?.strip_prefix(OPTION)?.strip_prefix('=')?;
        Some(path.into())
    });
    apart.chain(joined).last()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn read(arguments: &[&str]) -> Result<Vec<String>, String> {
        let read = read_into(arguments.iter().map(OsString::from).collect())?;
        Ok(read.into_iter().map(|argument| argument.into_string().unwrap()).collect())
    }

    #[test]
    fn options_of_the_file_come_before_those_of_the_command_line() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("receive.toml");
        fs::write(&path, "keep = \"30d\"\nconsumers = true\nconnections-max = 7\n").unwrap();
        let config = format!("--config={}", path.display());
        for given in [vec![config.as_str()], vec!["--config", path.to_str().unwrap()]] {
            let arguments = [vec!["logdrive", "receive"], given.clone(), vec!["--keep", "1h"]];
            let read = read(&arguments.concat()).unwrap();
            let of_file = ["--connections-max=7", "--consumers", "--keep=30d"];
            assert_eq!(read[2..5], of_file);
            assert_eq!(read[5..], [given, vec!["--keep", "1h"]].concat());
        }
        assert_eq!(read(&["logdrive", "sidecar", &config]).unwrap().len(), 3, "its own");
        fs::write(&path, "keep = 1.5").unwrap();
        assert!(read(&["logdrive", "receive", &config]).unwrap_err().contains("keep must be"));
    }
}
