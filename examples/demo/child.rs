//! Runs this executable again in another role, so that the demo can kill it.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader, Write};
use std::process::{self, ChildStdin, ChildStdout, Command, Stdio};

use crate::Result;

/// A child process. Dropping it sends SIGKILL. It also ends by itself when its input does, and so
/// when the demo is killed.
pub struct Child {
    name: &'static str,
    process: process::Child,
    input: Option<ChildStdin>,
    output: BufReader<ChildStdout>,
}

impl Child {
    pub fn start(name: &'static str, arguments: &[&OsStr]) -> Result<Self> {
        let mut process = Command::new(std::env::current_exe()?)
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;

        let input = process.stdin.take();
        let output = BufReader::new(process.stdout.take().expect("it is piped"));
        Ok(Self { name, process, input, output })
    }

    /// Sends an empty line.
    pub fn write_line(&mut self) -> Result<()> {
        let input = self.input.as_mut().expect("only `stop` closes it");
        writeln!(input).map_err(|_| self.has_failed())
    }

    pub fn read_line(&mut self) -> Result<String> {
        let mut line = String::new();
        if self.output.read_line(&mut line)? == 0 {
            return Err(self.has_failed());
        }
        Ok(line.trim_end().to_owned())
    }

    /// Closes the child's input, and waits until it has exited.
    pub fn stop(mut self) -> Result<()> {
        self.input = None;
        if !self.process.wait()?.success() {
            return Err(self.has_failed());
        }
        Ok(())
    }

    /// The child has printed the cause itself.
    fn has_failed(&self) -> Box<dyn std::error::Error + Send + Sync> {
        format!("{} has failed", self.name).into()
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        // The process may have exited already.
        let _killed = self.process.kill();
        let _reaped = self.process.wait();
    }
}
