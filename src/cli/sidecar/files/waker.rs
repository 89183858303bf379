//! Wakes the batcher when a file is written. The batcher sleeps by parking, and so cannot wait for
//! a descriptor itself.
//!
//! This inotify instance watches no directories, whose other files would cause wake-ups too.

use std::io::{self, PipeReader, PipeWriter};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::thread::{self, Thread};

use inotify::{Inotify, WatchDescriptor, WatchMask, Watches};
use logdrive::internals::cli::sys::descriptor::wait_readable;

/// The size of the buffer for the events, which are discarded.
const EVENT_BYTES: usize = 4 << 10;

pub(super) struct Waker {
    watches: Watches,
    /// Closing it ends the thread.
    _stop: PipeWriter,
}

impl Waker {
    /// Starts a thread that unparks the calling one.
    pub(super) fn start() -> io::Result<Self> {
        let inotify = Inotify::init()?;
        let watches = inotify.watches();
        let (stopped, stop) = io::pipe()?;

        let sleeper = thread::current();
        let body = move || run(inotify, &stopped, &sleeper);
        let _detached = thread::Builder::new().name("logdrive-files".to_owned()).spawn(body)?;
        Ok(Self { watches, _stop: stop })
    }

    pub(super) fn add(&self, path: &Path) -> Option<WatchDescriptor> {
        self.watches.clone().add(path, WatchMask::MODIFY).ok()
    }

    pub(super) fn remove(&self, descriptor: WatchDescriptor) {
        // This fails if the file was deleted, which has already removed the watch.
        let _gone = self.watches.clone().remove(descriptor);
    }
}

fn run(mut inotify: Inotify, stopped: &PipeReader, sleeper: &Thread) {
    let mut events = [0; EVENT_BYTES];
    loop {
        match wait_readable([inotify.as_raw_fd(), stopped.as_raw_fd()], -1) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(_) => return,
        }

        // If there are no events, the pipe has ended the wait.
        if inotify.read_events(&mut events).is_err() {
            return;
        }
        sleeper.unpark();
    }
}
