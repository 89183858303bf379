//! The three receivers. Each is a child process that embeds the server of `logdrive receive`.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use logdrive::receiver::{Options, Receiver};

use crate::Result;
use crate::child::Child;

/// The first argument that makes this executable run as a receiver.
pub const ROLE: &str = "--as-receiver";
pub const COUNT: usize = 3;
const STOP_DEADLINE: Duration = Duration::from_secs(5);

/// Runs a receiver until the end of standard input. It first prints its address.
pub fn run(address: &str, dir: &Path) -> Result<()> {
    // `verify` reads over the network, which a receiver allows only if it is told to.
    let options = Options { consumers: true, ..Options::new(address.parse()?, dir) };
    let receiver = Receiver::start(options)?;
    println!("{}", receiver.local_addr());

    io::copy(&mut io::stdin(), &mut io::sink())?;
    receiver.shutdown(STOP_DEADLINE)?;
    Ok(())
}

pub struct Receivers {
    all: [Process; COUNT],
}

struct Process {
    address: String,
    dir: PathBuf,
    child: Option<Child>,
}

impl Receivers {
    /// Starts the receivers on free ports, each with its own directory below `dir`.
    pub fn start(dir: &Path) -> Result<Self> {
        let all = std::array::from_fn(|index| Process {
            address: "127.0.0.1:0".to_owned(),
            dir: dir.join(format!("receiver-{}", index + 1)),
            child: None,
        });

        let mut receivers = Self { all };
        receivers.restart()?;
        Ok(receivers)
    }

    /// Starts each receiver that does not run, with the address and directory that it had.
    pub fn restart(&mut self) -> Result<()> {
        for process in self.all.iter_mut().filter(|it| it.child.is_none()) {
            let arguments = [ROLE.as_ref(), process.address.as_ref(), process.dir.as_os_str()];
            let mut child = Child::start("a receiver", &arguments)?;
            process.address = child.read_line()?;
            process.child = Some(child);
        }
        Ok(())
    }

    /// Sends SIGKILL, so that the receiver cannot shut down cleanly.
    pub fn kill(&mut self, index: usize) {
        self.all[index].child = None;
    }

    pub fn are_running(&self) -> [bool; COUNT] {
        self.all.each_ref().map(|it| it.child.is_some())
    }

    pub fn dirs(&self) -> [PathBuf; COUNT] {
        self.all.each_ref().map(|it| it.dir.clone())
    }

    /// Returns the URL with which a client balances its records over all receivers.
    pub fn url(&self) -> String {
        let addresses = self.all.each_ref().map(|it| it.address.as_str());
        format!("receivers://{}/demo", addresses.join(","))
    }
}

/// Returns the addresses of a [`Receivers::url`].
pub fn addresses_in(url: &str) -> impl Iterator<Item = &str> {
    url.split('/').nth(2).unwrap_or_default().split(',')
}
