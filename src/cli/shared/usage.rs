//! Tips for usage errors that clap cannot derive from similar spelling.

use std::ffi::OsString;

use clap::Error;
use clap::error::{ContextKind, ContextValue, ErrorKind};

const GLOB_FLAGS: [&str; 3] = ["--tail", "--exclude", "--archives"];

/// Adds a tip to an "unexpected argument" error, if there is a likely cause.
pub(crate) fn with_tip(mut error: Error, arguments: &[OsString]) -> Error {
    if error.kind() == ErrorKind::UnknownArgument
        && let Some(ContextValue::String(unexpected)) = error.get(ContextKind::InvalidArg)
        && let Some(tip) = tip(unexpected, arguments)
    {
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

fn tip(unexpected: &str, arguments: &[OsString]) -> Option<&'static str> {
    let follows_glob = arguments
        .windows(3)
        .any(|words| words[2] == unexpected && GLOB_FLAGS.iter().any(|flag| words[0] == *flag));
    match arguments.get(1)?.to_str()? {
        "receive" if unexpected.starts_with("--retention") => {
            Some("set retention with '--keep' or '--keep-bytes'")
        }
        "sidecar" if unexpected.starts_with("--multiline") => {
            Some("join multiline records with '--records'")
        }
        "sidecar" if follows_glob && !unexpected.starts_with('-') => {
            Some("quote the glob so that the shell does not expand it, as in 'logs/*.log'")
        }
        _ => None,
    }
}
