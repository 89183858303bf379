//! Runs a command and captures its output, for `sasl.token_command`.
//!
//! It blocks the calling thread, with limits on time and output. The child inherits only its output
//! pipes, has no input and no blocked signals, and runs in its own process group, which is killed
//! as a whole.

use std::io::{self, Read};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use mio::unix::pipe::Receiver;
use thiserror::Error;
use zeroize::Zeroizing;

use super::diagnostics;
use crate::outputs::sasl::Secret;
use crate::sys::fs::descriptor::Descriptor;
use crate::sys::process::group;

/// The limit on a command's output, which is the capacity of a pipe. A command that prints more
/// blocks, and is killed at the timeout.
const OUTPUT_BYTES_MAX: usize = 64 << 10;
/// How much of the end of a command's standard error is kept.
const ERRORS_BYTES_MAX: usize = 8 << 10;
/// The characters that only a shell can interpret.
const SHELL_SYNTAX: &str = "|&;<>()$`\\\"'*\n";
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How many times to check whether the command has exited, `POLL_INTERVAL` apart, before
/// killing it. This amounts to a timeout of 30 s.
const POLLS_MAX: u32 = 1_500;

/// Why a command failed. The message never contains its output.
#[derive(Debug, Error)]
pub enum CommandError {
    /// The command could not be started or waited for.
    #[error("the command could not be run: {0}")]
    Io(#[from] io::Error),
    #[error("the command has shell syntax, but `sh` could not be run: {0}")]
    NoShell(io::Error),
    #[error("the command failed: {status}{}", diagnostics::summary(.errors.expose()))]
    Failed { status: ExitStatus, output: Secret, errors: Secret },
    /// A shell pipeline succeeds even if one of its earlier commands fails.
    #[error("the command printed no token{}", diagnostics::summary(.errors.expose()))]
    NoOutput { errors: Secret },
    /// The command did not exit in time, or printed more than 64 KiB.
    #[error("the command was killed after 30 s")]
    TooLong,
}

impl CommandError {
    /// Returns the end of the standard error of `command`, which must not be stored.
    pub fn last_lines(&self, command: &str) -> Vec<String> {
        match self {
            Self::Failed { output, errors, .. } => {
                diagnostics::last_lines(command, output.expose(), errors.expose())
            }
            Self::NoOutput { errors } => diagnostics::last_lines(command, &[], errors.expose()),
            Self::Io(_) | Self::NoShell(_) | Self::TooLong => Vec::new(),
        }
    }
}

/// Returns the standard output of `command`.
///
/// After a timeout, every process in the command's process group is killed.
pub(super) fn output(command: &str) -> Result<Zeroizing<Vec<u8>>, CommandError> {
    output_within(POLLS_MAX, command)
}

fn output_within(polls_max: u32, command: &str) -> Result<Zeroizing<Vec<u8>>, CommandError> {
    let mut child = start(command)?;
    let mut output = Capture::new(child.stdout.take().map(Receiver::from), OUTPUT_BYTES_MAX);
    let mut errors = Capture::new(child.stderr.take().map(Receiver::from), ERRORS_BYTES_MAX);

    let status = wait(polls_max, &mut child, &mut errors)?;
    output.read();
    errors.read();

    let errors = Secret::new(errors.bytes);
    if !status.success() {
        return Err(CommandError::Failed { status, output: Secret::new(output.bytes), errors });
    }
    if output.bytes.trim_ascii().is_empty() {
        return Err(CommandError::NoOutput { errors });
    }
    Ok(output.bytes)
}

/// The shell comes first, because plain words may be a builtin or a script without a `#!` line.
fn start(command: &str) -> Result<Child, CommandError> {
    let no_shell = match spawn(Command::new("sh").args(["-c", command])) {
        Ok(child) => return Ok(child),
        Err(error) => error,
    };

    let mut words = command.split_ascii_whitespace();
    let program = words.next().unwrap_or_default();
    if program.contains(['=', '~']) || command.trim().contains(|it| SHELL_SYNTAX.contains(it)) {
        return Err(CommandError::NoShell(no_shell));
    }
    Ok(spawn(Command::new(program).args(words))?)
}

fn spawn(command: &mut Command) -> io::Result<Child> {
    // The input is a pipe without a writer, because a bare root has no /dev/null.
    let (input, _) = io::pipe()?;
    command.stdin(input).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.process_group(0).spawn()
}

fn wait(
    polls_max: u32,
    child: &mut Child,
    errors: &mut Capture,
) -> Result<ExitStatus, CommandError> {
    for _ in 0..polls_max {
        match child.try_wait() {
            Ok(Some(status)) => return Ok(status),
            Ok(None) => std::thread::sleep(POLL_INTERVAL),
            // The application reaps children itself, so the exit status is lost and the output must
            // suffice.
            Err(error) if error.raw_os_error() == Some(libc::ECHILD) => {
                return Ok(ExitStatus::from_raw(0));
            }
            Err(error) => return Err(error.into()),
        }
        errors.read();
    }

    // Otherwise each timeout could leave a hanging shell pipeline behind.
    group::kill(child);
    // Both calls fail only if the child has exited meanwhile.
    let _ended = child.kill();
    let _reaped = child.wait();
    Err(CommandError::TooLong)
}

/// The latest bytes of one of a child's outputs.
struct Capture {
    pipe: Option<Descriptor<Receiver>>,
    bytes: Zeroizing<Vec<u8>>,
    bytes_max: usize,
}

impl Capture {
    fn new(pipe: Option<Receiver>, bytes_max: usize) -> Self {
        let pipe = pipe.filter(|pipe| pipe.set_nonblocking(true).is_ok());
        // A reallocation would leave copies behind.
        let bytes = Zeroizing::new(Vec::with_capacity(bytes_max + OUTPUT_BYTES_MAX));
        Self { pipe: pipe.map(Descriptor::new), bytes, bytes_max }
    }

    /// Reads only what is there, because a grandchild may keep the pipe open.
    fn read(&mut self) {
        let Some(Ok(pipe)) = self.pipe.as_ref().map(Descriptor::get) else { return };
        let _would_block = pipe.take(OUTPUT_BYTES_MAX as u64).read_to_end(&mut self.bytes);

        let excess = self.bytes.len().saturating_sub(self.bytes_max);
        self.bytes.drain(..excess);
    }
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn output_is_captured_and_never_appears_in_errors() {
        assert_eq!(&output("printf abc").unwrap()[..], b"abc");
        let text = output("printf canary; exit 3").unwrap_err().to_string();
        assert!(text.contains('3') && !text.contains("canary"), "{text}");
        // A grandchild that holds the output open is not waited for.
        assert_eq!(&output("sleep 5 & printf x").unwrap()[..], b"x");
    }

    #[test]
    fn builtins_plain_scripts_and_verbose_commands_work() {
        let dir = tempfile::tempdir().unwrap();
        let script = format!("{}/script", dir.path().display());
        output(&format!("echo printf x >{script}; echo done")).unwrap();
        std::fs::set_permissions(&script, Permissions::from_mode(0o700)).unwrap();

        let verbose = "head -c 300000 /dev/zero >&2; printf x";
        for command in [&script, &format!(". {script}"), "eval printf x", "cat; printf x", verbose]
        {
            assert_eq!(&output(command).unwrap()[..], b"x", "{command}");
        }
    }

    #[test]
    fn a_timeout_kills_the_whole_process_group() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("number");
        let command = format!("sleep 300 & echo $! > {}; wait", path.display());
        // Long enough for the shell to write its child's number.
        let number = (1..).map(|tenths| {
            let late = output_within(5 * tenths, &command).unwrap_err();
            assert!(matches!(late, CommandError::TooLong), "{late}");
            std::fs::read_to_string(&path).unwrap_or_default().trim().to_owned()
        });
        let number = number.into_iter().find(|number| !number.is_empty()).unwrap();
        let is_over = || {
            let status = std::fs::read_to_string(format!("/proc/{number}/status"));
            status.map_or(true, |status| status.contains("State:\tZ"))
        };
        assert!((0..3_000).any(|_| is_over() || {
            std::thread::sleep(POLL_INTERVAL);
            false
        }));
    }
}
