//! Runs the demo's three receivers. Two are embedded in this process, and the third runs in a child
//! process so that it can be killed.

use std::error::Error;
use std::io;
use std::io::{BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use logdrive::receiver::{Options, Receiver};

/// The first argument that makes this executable run as the third receiver.
pub const CHILD: &str = "--as-receiver";
const STOP_DEADLINE: Duration = Duration::from_secs(5);

/// The three receivers. Each stores its files in its own subdirectory of a temporary directory.
pub struct Receivers {
    embedded: Vec<Receiver>,
    child: Option<Child>,
    addresses: Vec<SocketAddr>,
    root: tempfile::TempDir,
}

impl Receivers {
    pub fn start() -> Result<Self, Box<dyn Error>> {
        let root = tempfile::tempdir()?;
        let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
        let embedded = [1, 2]
            .map(|number| Receiver::start(options(any_port, &dir(root.path(), number))))
            .into_iter()
            .collect::<Result<Vec<_>, _>>()?;
        let (child, address) = start_child(any_port, &dir(root.path(), 3))?;
        let mut addresses: Vec<_> = embedded.iter().map(Receiver::local_addr).collect();
        addresses.push(address);
        Ok(Self { embedded, child: Some(child), addresses, root })
    }

    /// Returns a client URL that lists all three receivers.
    pub fn url(&self) -> String {
        let addresses: Vec<_> = self.addresses.iter().map(SocketAddr::to_string).collect();
        format!("receivers://{}/demo", addresses.join(","))
    }

    /// Returns each receiver's address and whether it is running.
    pub fn states(&self) -> impl Iterator<Item = (SocketAddr, bool)> {
        let is_running = [true, true, self.child.is_some()];
        self.addresses.iter().copied().zip(is_running)
    }

    /// Kills the third receiver with SIGKILL, so that it cannot shut down cleanly.
    pub fn kill(&mut self) -> io::Result<()> {
        if let Some(mut child) = self.child.take() {
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }

    /// Restarts the third receiver with the same address and directory, unless it runs.
    pub fn restart(&mut self) -> Result<(), Box<dyn Error>> {
        if self.child.is_some() {
            return Ok(());
        }
        let (child, _) = start_child(self.addresses[2], &dir(self.root.path(), 3))?;
        self.child = Some(child);
        Ok(())
    }

    /// Stops all receivers and returns their directories.
    pub fn stop(&mut self) -> Result<Vec<PathBuf>, Box<dyn Error>> {
        for receiver in self.embedded.drain(..) {
            receiver.shutdown(STOP_DEADLINE)?;
        }
        if let Some(mut child) = self.child.take() {
            drop(child.stdin.take());
            child.wait()?;
        }
        Ok([1, 2, 3].map(|number| dir(self.root.path(), number)).to_vec())
    }
}

/// The verifier reads over the network, which a receiver allows only if it is told to.
fn options(address: SocketAddr, dir: &Path) -> Options {
    Options { consumers: true, ..Options::new(address, dir) }
}

fn dir(root: &Path, number: u32) -> PathBuf {
    root.join(format!("receiver-{number}"))
}

/// Starts this program again as a receiver, and waits until it listens.
fn start_child(address: SocketAddr, dir: &Path) -> Result<(Child, SocketAddr), Box<dyn Error>> {
    let mut child = Command::new(std::env::current_exe()?)
        .args([CHILD, &address.to_string()])
        .arg(dir)
        // A separate process group keeps Ctrl-C from reaching the child. The demo handles the
        // signal and then stops its receivers.
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut line = String::new();
    if let Some(stdout) = &mut child.stdout {
        BufReader::new(stdout).read_line(&mut line)?;
    }
    let address = line.trim().parse().map_err(|_| "receiver 3 does not start")?;
    Ok((child, address))
}

/// Runs the receiver in the child process until standard input is closed, which also happens if the
/// parent dies.
pub fn run_child(address: &str, dir: &str) -> Result<(), Box<dyn Error>> {
    let receiver = Receiver::start(options(address.parse()?, Path::new(dir)))?;
    println!("{}", receiver.local_addr());
    io::stdin().read_to_end(&mut Vec::new())?;
    receiver.shutdown(STOP_DEADLINE)?;
    Ok(())
}
