//! The buffers and timeouts of one client connection.
//!
//! It does not interpret requests. The caller passes in the current time.

use std::io;
use std::io::IoSlice;
use std::net::IpAddr;
use std::time::Duration;

use crate::outputs::kafka::broker::Broker;
use crate::outputs::kafka::wire::frame;
use crate::outputs::kafka::wire::frame::FrameError;
use crate::outputs::transport::Socket;
use crate::primitives::ids::Moment;
use crate::receiver::options::Options;
use crate::receiver::receive_buffer::ReceiveBuffer;
use crate::receiver::replies::Replies;
use crate::receiver::stats::Refusal;

/// The minimum rate at which an incomplete request must arrive, averaged from its first byte.
const RATE_BYTES_PER_SECOND_MIN: u64 = 1 << 10;

/// How often a relay tells a waiting producer that it is still forwarding its batches.
const NOTICE_INTERVAL: Duration = Duration::from_millis(400);

const FRAME_PREFIX_BYTES: usize = 4;

/// The result of one read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Received {
    /// Bytes arrived; there may be more.
    Bytes,
    /// The read would block.
    Drained,
    /// The client closed its side.
    End,
}

/// A complete request frame without its size prefix, and the connection state needed to answer it.
pub(crate) struct Request<'a> {
    pub frame: &'a [u8],
    pub broker: &'a mut Broker,
    pub replies: &'a mut Replies,
}

/// An incomplete request in the receive buffer.
#[derive(Clone, Copy)]
struct OpenFrame {
    began: Moment,
    arrived_bytes: u64,
}

/// Decides which connection to close when there are too many. The lowest goes first: connections
/// that have not completed a request, then idle ones, then busy ones. Within each class, the least
/// recently active goes first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct EvictionRank {
    is_served: bool,
    is_busy: bool,
    last_moved: Moment,
}

pub(crate) struct Connection {
    pub socket: Socket,
    pub address: IpAddr,
    pub broker: Broker,
    pub replies: Replies,
    /// Whether the connection is in the event loop's ready queue.
    pub queued: bool,
    pub input: ReceiveBuffer,
    /// Whether the connection is established, including the TLS handshake if there is one.
    is_established: bool,
    accepted: Moment,
    /// When bytes last moved in either direction.
    last_moved: Moment,
    /// When a response was last sent, or none was owed.
    last_responded: Moment,
    /// Whether a request has been handled and the client is authenticated, if that is required.
    served: bool,
    /// Whether reading has stopped, because the client closed its side or the receiver is stopping.
    ended: bool,
    /// Whether the client closed its side.
    is_peer_closed: bool,
    /// It is used to disconnect clients that send too slowly.
    open_frame: Option<OpenFrame>,
}

impl Connection {
    pub(crate) fn new(
        socket: Socket,
        address: IpAddr,
        broker: Broker,
        bytes_max: usize,
        now: Moment,
    ) -> Self {
        Self {
            socket,
            address,
            is_established: false,
            broker,
            replies: Replies::default(),
            queued: false,
            input: ReceiveBuffer::new(bytes_max),
            accepted: now,
            last_moved: now,
            last_responded: now,
            served: false,
            ended: false,
            is_peer_closed: false,
            open_frame: None,
        }
    }

    /// Reads from the socket once.
    pub(crate) fn receive(&mut self, now: Moment) -> io::Result<Received> {
        self.is_established = self.is_established || self.socket.connected()?;
        if !self.is_established {
            return Ok(Received::Drained);
        }

        match self.socket.receive(self.input.room())? {
            Some(0) => Ok(Received::End),
            Some(count) => {
                self.input.add(count);
                self.last_moved = now;
                let frame =
                    self.open_frame.get_or_insert(OpenFrame { began: now, arrived_bytes: 0 });
                frame.arrived_bytes += count as u64;
                Ok(Received::Bytes)
            }
            None => Ok(Received::Drained),
        }
    }

    pub(crate) fn is_handshaking(&self) -> bool {
        self.socket.tls().is_some() && !self.is_established
    }

    /// Returns the first request in the receive buffer, or `None` if it has not fully arrived.
    /// Fails if its size prefix is invalid or exceeds `frame_bytes_max`.
    pub(crate) fn frame(
        &mut self,
        frame_bytes_max: u32,
    ) -> Result<Option<Request<'_>>, FrameError> {
        let filled = self.input.filled();
        let Some((prefix, rest)) = filled.split_first_chunk::<FRAME_PREFIX_BYTES>() else {
            return Ok(None);
        };

        let size = frame::frame_size(*prefix, frame_bytes_max)?;
        let Self { broker, replies, .. } = self;
        Ok(rest.get(..size).map(|frame| Request { frame, broker, replies }))
    }

    /// Removes a handled request from the receive buffer. `size` is its length in bytes, without
    /// the size prefix.
    pub(crate) fn frame_handled(&mut self, size: usize, now: Moment) {
        self.input.consume(FRAME_PREFIX_BYTES + size);
        self.served = self.broker.is_authenticated();

        let arrived_bytes = self.input.filled().len() as u64;
        self.open_frame = (arrived_bytes > 0).then_some(OpenFrame { began: now, arrived_bytes });
    }

    /// Writes ready responses until the socket would block.
    pub(crate) fn flush(&mut self, now: Moment) -> io::Result<()> {
        if !self.replies.is_holding() || !self.replies.sendable().is_empty() {
            self.last_responded = now;
        }

        while !self.replies.sendable().is_empty() {
            match self.socket.send(&[IoSlice::new(self.replies.sendable())])? {
                Some(count) => {
                    self.replies.sent(count);
                    self.last_moved = now;
                }
                None => return Ok(()),
            }
        }

        if self.is_established { self.socket.flush() } else { Ok(()) }
    }

    /// Whether the client has waited for a relay's next hop for so long that it needs a notice.
    pub(crate) fn needs_notice(&self, now: Moment) -> bool {
        self.broker.accepts_notices()
            && self.replies.is_holding()
            && self.replies.sendable().is_empty()
            && now.since(self.last_responded) >= NOTICE_INTERVAL
    }

    /// Whether the connection has work that waits only for its held responses, so that no event
    /// will announce it: requests that were left unread, or its close.
    pub(crate) fn awaits_release(&self) -> bool {
        self.replies.is_backed_up() || self.ended
    }

    /// Returns the memory that the connection's buffers take.
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.input.capacity() + self.replies.buffered_bytes()
    }

    /// Discards all further input after failed authentication. The connection closes once its
    /// response is sent.
    pub(crate) fn discard_input(&mut self) {
        self.ended = true;
        let rest = self.input.filled().len();
        self.input.consume(rest);
        self.open_frame = None;
    }

    /// Stops reading. The connection stays open until its responses are sent.
    pub(crate) fn end(&mut self) {
        self.ended = true;
    }

    /// Records that the client closed its side, which may be a half-close.
    pub(crate) fn on_peer_closed(&mut self) {
        self.is_peer_closed = true;
        self.end();
    }

    /// Returns whether the client closed its side while responses still wait for a disk sync or for
    /// the server that a relay forwards to.
    pub(crate) fn closed_while_holding(&self) -> bool {
        self.is_peer_closed && self.replies.is_holding()
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.ended
    }

    /// Returns the reason to close the connection if a timeout has expired.
    pub(crate) fn overdue(&self, options: &Options, now: Moment) -> Option<Refusal> {
        let quiet = now.since(self.last_moved);
        if self.replies.is_holding() {
            return None;
        }

        if !self.replies.sendable().is_empty() {
            return (quiet >= options.progress_timeout).then_some(Refusal::TooSlow);
        }
        if self.replies.reading.is_some() {
            return None;
        }

        if !self.served && now.since(self.accepted) >= options.first_frame_timeout {
            return Some(Refusal::FirstFrameTimeout);
        }

        if let Some(frame) = self.open_frame {
            let open = now.since(frame.began);
            let slow = open >= options.progress_timeout && frame.arrived_bytes < bytes_due(open);
            return (slow || quiet >= options.progress_timeout).then_some(Refusal::TooSlow);
        }

        (quiet >= options.idle_timeout).then_some(Refusal::Idle)
    }

    /// Returns whether this connection's timeouts must be checked often. That is the case until it
    /// has authenticated and made its first request, and while a request or response is pending.
    pub(crate) fn is_watched(&self) -> bool {
        !self.served || self.is_busy()
    }

    fn is_busy(&self) -> bool {
        self.open_frame.is_some() || !self.replies.is_empty()
    }

    pub(crate) fn eviction_rank(&self) -> EvictionRank {
        EvictionRank {
            is_served: self.served,
            is_busy: self.is_busy(),
            last_moved: self.last_moved,
        }
    }
}

fn bytes_due(open: Duration) -> u64 {
    open.as_secs().saturating_mul(RATE_BYTES_PER_SECOND_MIN)
}
