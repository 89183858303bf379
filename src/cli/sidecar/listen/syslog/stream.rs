//! One syslog or RELP connection.
//!
//! Connections read into a shared buffer, in turn and only while the queue has room. Between turns
//! a connection keeps just its incomplete last message, so the backlog stays in the kernel.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use logdrive::internals::cli::accounting::DropReason;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::Encoder;
use super::framing::{Deframer, Incomplete};
use crate::sidecar::admission::{InputKind, Records, Refusal};
use crate::sidecar::listen::budget::Reservation;
use crate::sidecar::listen::listener::{Listener, Stream, TLS_RECORD};

/// The maximum number of bytes read from one connection before the next connection is served.
const TURN_BYTES: u64 = 128 << 10;
/// The bytes of an incomplete message that each connection may buffer without charging the shared
/// memory budget. Short messages thus stay whole even if other connections use up the budget.
const UNBUDGETED_BYTES: usize = 2 << 10;
/// The bytes of pending RELP responses that each connection may hold without charging the shared
/// memory budget. It is enough for rsyslog's default window of 128 messages.
const RESPONSE_BYTES: usize = 4 << 10;
/// A longer incomplete message is shipped in parts.
const PENDING_BYTES_MAX: usize = 1 << 20;
/// How long a sender may leave its responses unread.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// Reads syslog messages from a connection until it ends. Returns true if the client closed it and
/// all its messages are in the spool, or delivered if `ack = "delivered"`.
pub(in crate::sidecar::listen) async fn serve(
    stream: &mut dyn Stream,
    peer: IpAddr,
    listener: &Listener,
) -> bool {
    let mut connection = Connection {
        listener,
        deframer: Deframer::default(),
        encoder: Encoder::new(listener, Some(peer)),
        pending: Vec::new(),
        memory: listener.context.fragments.reservation(),
        last: 0,
    };

    let result = connection.run(stream).await;
    if let Err(error) = &result
        && error.kind() == io::ErrorKind::InvalidData
    {
        listener.source.refuse(Refusal::Malformed, peer, error);
    }

    connection.finish().await;
    if result.is_err() {
        return false;
    }
    listener.confirmation_of(connection.last).await;
    timeout(WRITE_TIMEOUT, stream.shutdown()).await.is_ok()
}

struct Connection<'a> {
    listener: &'a Listener,
    deframer: Deframer,
    encoder: Encoder<'a>,
    /// The incomplete last message.
    pending: Vec<u8>,
    memory: Reservation<'a>,
    /// The input queue's sequence number of this connection's newest record. Acknowledgements wait
    /// for it.
    last: u64,
}

impl Connection<'_> {
    async fn run(&mut self, stream: &mut dyn Stream) -> io::Result<()> {
        let mut is_new = true;
        while !self.deframer.is_closed() {
            let mut first = [0; 2];
            let read = self.listener.until_drained(stream.read(&mut first)).await;
            let count = read.ok_or(io::ErrorKind::Interrupted)??;
            if count == 0 {
                break;
            }
            if is_new && first == TLS_RECORD {
                return Err(invalid("the sender uses TLS; set `tls_certificate` and `tls_key`"));
            }
            is_new = false;

            self.pending.reserve_exact(count);
            self.pending.extend_from_slice(&first[..count]);
            self.read_turn(stream).await?;
            self.respond(stream).await?;
        }
        Ok(())
    }

    /// Waits for the shared read buffer and for room in the input queue. Then reads up to
    /// `TURN_BYTES` that have already arrived, and queues the complete messages.
    async fn read_turn(&mut self, stream: &mut dyn Stream) -> io::Result<()> {
        // The turn is shared with the sources of other topics, so it is taken afterwards.
        let source = &self.listener.source;
        source.queue.resumption_of(source.policy.stream).await;
        let mut buffer = self.listener.context.take_turn().await;

        buffer.clone_from(&self.pending);
        buffer.reserve(TURN_BYTES as usize);
        let mut available = stream.take(TURN_BYTES);
        // Read until the stream would block.
        let read = loop {
            tokio::select! {
                biased;
                read = available.read_buf(&mut *buffer) => if !matches!(read, Ok(1..)) {
                    break read.map(drop);
                },
                () = std::future::ready(()) => break Ok(()),
            }
        };

        let mut input = &buffer[..];
        self.queue(&mut input, Incomplete::Keep)?;
        if input.len() > PENDING_BYTES_MAX || !self.reserve(input.len()) {
            self.queue(&mut input, Incomplete::Split)?;
            self.reserve(0);
        }
        self.pending = input.to_vec();
        read
    }

    fn reserve(&mut self, bytes: usize) -> bool {
        self.memory.try_resize(bytes.saturating_sub(UNBUDGETED_BYTES))
    }

    fn queue(&mut self, input: &mut &[u8], incomplete: Incomplete) -> io::Result<()> {
        let mut records = Records::default();
        while let Some(frame) = self.deframer.next(input, incomplete).map_err(invalid)? {
            self.encoder.encode(frame, &mut records);
        }
        let kind = if self.deframer.is_relp() { InputKind::Request } else { InputKind::Stream };
        self.last = self.listener.source.push(records, kind);
        Ok(())
    }

    async fn respond(&mut self, stream: &mut dyn Stream) -> io::Result<()> {
        let responses = self.deframer.take_responses();
        if responses.is_empty() {
            return Ok(());
        }
        let mut memory = self.listener.context.fragments.reservation();
        if !memory.try_resize(responses.len().saturating_sub(RESPONSE_BYTES)) {
            return Err(invalid("too many unacknowledged RELP messages; lower `windowSize`"));
        }

        self.listener.confirmation_of(self.last).await;
        let write = async {
            stream.write_all(responses.as_bytes()).await?;
            stream.flush().await
        };
        timeout(WRITE_TIMEOUT, write).await?
    }

    /// Queues a last message that has no trailer.
    async fn finish(&mut self) {
        if !self.pending.is_empty() && !self.deframer.is_relp() {
            let _turn = self.listener.context.take_turn().await;
            let pending = std::mem::take(&mut self.pending);
            // Only RELP has invalid input.
            let _ = self.queue(&mut &pending[..], Incomplete::Finish);
        }
    }
}

impl Drop for Connection<'_> {
    fn drop(&mut self) {
        // Its task was cancelled. The number of unread messages is unknown, so this counts one.
        if !self.pending.is_empty() && !self.deframer.is_relp() {
            let cause = "a TCP connection still had unread input at shutdown, or when its CA was \
                         removed; RELP avoids this";
            self.listener.source.drop_records(DropReason::Overflow, 1, cause);
        }
    }
}

fn invalid(cause: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, cause)
}
