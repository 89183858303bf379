//! The `logdrive` command, with which the demo reads back what the receivers have.

use std::process::Command;

use crate::Result;

/// Returns the command that `make demo` has built, in the directory above this executable's.
pub fn logdrive(subcommand: &str) -> Result<Command> {
    let executable = std::env::current_exe()?;
    let path = executable.with_file_name("../logdrive");
    if !path.is_file() {
        return Err(format!("{} is missing; run `make demo`", path.display()).into());
    }

    let mut command = Command::new(path);
    command.arg(subcommand);
    Ok(command)
}
