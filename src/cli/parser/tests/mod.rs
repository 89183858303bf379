//! Parses the output of programs. The tests of `sidecar::files::parse` cover lines without times.

use logdrive::internals::cli::record::Structured;

use super::*;

mod captures;
mod exceptions;
mod filters;
mod pipes;
mod reports;
