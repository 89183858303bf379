//! Socket readiness and wake-ups: a thin layer over mio that keeps its types out of the stages.
//!
//! The application may close our descriptors at any time. The poller then opens new ones, and
//! reports the sockets that were closed as ready, so that their owner gets an error and reconnects.
//!
//! It calls the methods of `Source` instead of those of `Registry`, which only add a log record if
//! the application enables mio's `log` feature. A poller is also created and dropped during exit,
//! when the application's logger may have lost its thread-local state.

use std::io::{self, Read};
use std::mem::ManuallyDrop;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::{Arc, Weak};
use std::time::Duration;

use mio::event::Source;
use mio::net::{TcpStream, UnixStream};
use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};

use crate::outputs::transport::socket;
use crate::outputs::transport::socket::Socket;
use crate::sys::fs::descriptor;
use crate::sys::fs::descriptor::Descriptor;
use crate::sys::sync::mutex::Mutex;

const EVENTS_MAX: usize = 256;
const WAKER: Token = Token(usize::MAX);

/// One end of the socket pair through which a `Waker` wakes the poller.
///
/// An eventfd would not do, because the application may close our descriptors. A socket has its own
/// inode, which reveals that, and closing one end wakes the thread that waits on the other.
type End = Descriptor<socket2::Socket>;

/// Wakes a [`Poller`] from any thread, with two system calls. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Waker(Arc<Mutex<Option<Arc<End>>>>);

impl Waker {
    /// Makes the poller's current or next wait return.
    pub(crate) fn wake(&self) {
        // The poller may preempt this thread at once, and would then block on the lock.
        let Some(end) = self.0.lock().clone() else { return };
        // If the socket is full or closed, the wait returns anyway.
        let _pending = end.get().and_then(|end| end.send_with_flags(&[0], libc::MSG_NOSIGNAL));
    }

    fn is_lost(&self) -> bool {
        self.0.lock().as_ref().is_none_or(|end| end.is_lost())
    }

    /// Like [`Waker::is_lost`], but relies on the latest check, which each wake-up makes.
    fn is_known_lost(&self) -> bool {
        self.0.lock().as_ref().is_none_or(|end| end.as_last_checked().is_err())
    }
}

/// A socket that is ready.
#[derive(Clone, Copy, Debug)]
pub struct Ready {
    /// The index that the caller gave the socket when registering it.
    pub index: usize,
    /// Whether a read would return data, the end of the stream or an error.
    pub readable: bool,
}

/// The kernel's event queue, with the receiving end of the waker registered in it.
struct Queue {
    poll: ManuallyDrop<Poll>,
    woken: End,
}

impl Queue {
    /// Creates the event queue, and returns it with the sending end of its waker.
    fn open() -> io::Result<(Self, End)> {
        let ends: [_; 2] = UnixStream::pair()?.into();
        let [waker, woken] = ends.map(|end| Descriptor::new(OwnedFd::from(end).into()));
        let poll = Poll::new()?;
        SourceFd(&woken.number()).register(poll.registry(), WAKER, Interest::READABLE)?;
        Ok((Self { poll: ManuallyDrop::new(poll), woken }, waker))
    }

    /// Returns whether the application has closed the epoll file descriptor or the wake-up socket,
    /// as a daemon does when it closes all its file descriptors.
    ///
    /// `stat` cannot tell, because all epoll instances share one inode. Instead, this checks that
    /// the wake-up socket is still registered with the epoll instance.
    fn is_lost(&self) -> bool {
        let Ok(woken) = self.woken.get() else { return true };
        let registry = self.poll.registry();
        let found = SourceFd(&woken.as_raw_fd()).reregister(registry, WAKER, Interest::READABLE);
        found.is_err_and(|error| {
            matches!(error.raw_os_error(), Some(libc::EBADF | libc::EINVAL | libc::ENOENT))
        })
    }

    /// Closes the queue's descriptors, except any that the application has already closed and may
    /// have reused.
    fn close(self) {
        if !self.is_lost() {
            drop(ManuallyDrop::into_inner(self.poll));
        }
    }

    /// Returns whether there were any. The caller has just checked that `woken` is not lost.
    fn discard_wake_ups(&self) -> bool {
        let mut bytes = [0; 512];
        let mut read = || self.woken.as_last_checked().and_then(|mut end| end.read(&mut bytes));
        let first = read().unwrap_or(0);
        while first == 512 && read().is_ok_and(|count| count == 512) {}
        first > 0
    }
}

/// Waits for sockets and wake-ups. It belongs to one thread; its wakers may be shared.
pub struct Poller {
    /// The kernel's event queue. `None` after the application has closed its descriptors, until a
    /// new queue could be opened.
    queue: Option<Queue>,
    events: Events,
    waker: Waker,
    sockets: Vec<(Weak<Descriptor<TcpStream>>, usize)>,
    /// The indices of closed sockets, which the next wait reports.
    closed: Vec<usize>,
    is_reopened: bool,
}

impl Poller {
    /// Creates a poller, which uses three close-on-exec descriptors.
    pub fn new() -> io::Result<Self> {
        let (queue, waker) = Queue::open()?;
        let mut poller = Self::unopened();
        poller.queue = Some(queue);
        *poller.waker.0.lock() = Some(Arc::new(waker));
        Ok(poller)
    }

    /// Creates a poller that opens its descriptors when it is used. Each use fails until it can.
    pub(crate) fn unopened() -> Self {
        Self {
            queue: None,
            events: Events::with_capacity(EVENTS_MAX),
            waker: Waker(Arc::default()),
            sockets: Vec::new(),
            closed: Vec::new(),
            is_reopened: false,
        }
    }

    /// Returns a handle with which other threads end a wait.
    pub fn waker(&self) -> Waker {
        self.waker.clone()
    }

    /// Returns whether the poller has reopened its file descriptors since the last call. It does so
    /// if the application has closed them, as a daemon does when it closes all its files.
    pub(crate) fn take_reopened(&mut self) -> bool {
        std::mem::take(&mut self.is_reopened)
    }

    /// Registers `socket` for reading and writing under `index`. Readiness is edge-triggered, so
    /// the caller must read and write until the socket would block.
    pub(crate) fn register(&mut self, socket: &Socket, index: usize) -> io::Result<()> {
        socket::register(self.queue()?.poll.registry(), socket.source(), Token(index))?;
        self.sockets.retain(|(stream, _)| stream.strong_count() > 0);
        self.sockets.push((Arc::downgrade(socket.source()), index));
        Ok(())
    }

    /// Deregisters `socket`. Call it before dropping the socket.
    pub(crate) fn deregister(&mut self, socket: &Socket) -> io::Result<()> {
        let number = socket.source().get()?.as_raw_fd();
        SourceFd(&number).deregister(self.queue()?.poll.registry())
    }

    /// Waits for a socket event, a wake-up or `timeout`, then calls `handle` for each ready socket.
    /// It may return early.
    ///
    /// If the application closes the poller's descriptors while a forked child still has copies of
    /// them, the close goes unnoticed and the wait lasts until `timeout`.
    pub fn wait(
        &mut self,
        timeout: Option<Duration>,
        mut handle: impl FnMut(Ready),
    ) -> io::Result<()> {
        match self.collect(timeout) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(()),
            Err(error) => return Err(error),
        }

        for index in self.closed.drain(..) {
            handle(Ready { index, readable: true });
        }
        for event in &self.events {
            match event.token() {
                WAKER => {
                    // An event without a wake-up may be the close of the other end.
                    if !self.queue.as_ref().is_some_and(Queue::discard_wake_ups) {
                        let _known_to_the_next_wait = self.waker.is_lost();
                    }
                }
                Token(index) => handle(Ready {
                    index,
                    readable: event.is_readable() || event.is_read_closed() || event.is_error(),
                }),
            }
        }
        Ok(())
    }

    fn collect(&mut self, timeout: Option<Duration>) -> io::Result<()> {
        let timeout_ms = timeout.map_or(-1, |timeout| {
            timeout.as_nanos().div_ceil(1_000_000).try_into().unwrap_or(libc::c_int::MAX)
        });

        // `epoll_wait` would not notice a close, because epoll forgets a closed descriptor.
        if let Some(queue) = self.queue.as_ref()
            && timeout_ms != 0
        {
            descriptor::wait_readable([queue.woken.number(), queue.poll.as_raw_fd()], timeout_ms)?;
            // Without sockets, the kernel's queue can only report the wake-up.
            if self.sockets.is_empty() && !queue.woken.is_lost() && queue.discard_wake_ups() {
                self.events.clear();
                return Ok(());
            }
        }

        self.queue()?;
        let Some(queue) = &mut self.queue else { return Ok(()) };
        queue.poll.poll(&mut self.events, Some(Duration::ZERO))
    }

    /// Returns the event queue for immediate use, after replacing it if the application has closed
    /// its descriptors.
    fn queue(&mut self) -> io::Result<&Queue> {
        let queue = match self.queue.take() {
            Some(queue) if !queue.is_lost() && !self.waker.is_known_lost() => queue,
            Some(lost) => {
                lost.close();
                self.reopen()?
            }
            None => self.reopen()?,
        };
        Ok(self.queue.insert(queue))
    }

    fn reopen(&mut self) -> io::Result<Queue> {
        let (queue, waker) = Queue::open()?;
        *self.waker.0.lock() = Some(Arc::new(waker));
        // Replaces the wake-ups that were lost.
        self.waker.wake();
        self.is_reopened = true;

        for (stream, index) in &self.sockets {
            let Some(stream) = stream.upgrade() else { continue };
            if socket::register(queue.poll.registry(), &stream, Token(*index)).is_err() {
                self.closed.push(*index);
            }
        }
        Ok(queue)
    }
}

impl Drop for Poller {
    fn drop(&mut self) {
        if let Some(queue) = self.queue.take() {
            queue.close();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outputs::transport::SocketOptions;
    use crate::sys::fs::descriptor::tests::take_over;
    use std::io::Write;
    use std::net::TcpListener;

    const PATIENCE: Duration = Duration::from_secs(60);

    fn readable(poller: &mut Poller) -> Vec<usize> {
        let mut indices = Vec::new();
        let note = |ready: Ready| indices.extend(ready.readable.then_some(ready.index));
        poller.wait(Some(PATIENCE), note).unwrap();
        indices
    }

    #[test]
    fn after_a_close_lost_sockets_are_reported_and_the_others_are_still_watched() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let options = SocketOptions { user_timeout: PATIENCE };
        let connect = || Socket::connect(listener.local_addr().unwrap(), &options).unwrap();
        let (mut poller, kept) = (Poller::new().unwrap(), connect());
        let (mut peer, _) = listener.accept().unwrap();
        let mut lost = connect();
        poller.register(&kept, 0).unwrap();
        poller.register(&lost, 1).unwrap();
        let queue = poller.queue.as_ref().unwrap().poll.as_raw_fd();
        let hosts = [queue, lost.source().number()].map(take_over);
        assert_eq!(readable(&mut poller), [1]);
        assert!(poller.take_reopened() && lost.receive(&mut [0]).is_err());
        peer.write_all(b"x").unwrap();
        assert_eq!(readable(&mut poller), [0]);
        drop((poller, lost));
        assert!(hosts.iter().all(|file| file.metadata().unwrap().is_file()));
    }
}
