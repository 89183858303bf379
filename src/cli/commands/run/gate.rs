//! Holds the program between `fork` and `exec` until the client is open, so that a kill at any
//! later time leaves a trace. The client opens only after the fork. The program therefore inherits
//! nothing from it, and does not compete with it for a limit on processes.

use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

/// How long the program waits for the client, which a hung disk may hold up.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);

/// The logger's end. Dropping it lets the program start.
pub(super) struct Gate(UnixStream);

impl Gate {
    /// Also returns the program's end, for `child::spawn`.
    pub(super) fn new() -> io::Result<(Self, UnixStream)> {
        let (own, of_program) = UnixStream::pair()?;
        of_program.set_read_timeout(Some(OPEN_TIMEOUT))?;
        Ok((Self(own), of_program))
    }

    pub(super) fn await_fork(&self) {
        let _fork_has_failed = (&self.0).read_exact(&mut [0]);
    }
}

impl Drop for Gate {
    fn drop(&mut self) {
        // Closing would not do, because the child has a copy of this end.
        let _no_longer_awaited = self.0.write_all(&[0]);
    }
}
