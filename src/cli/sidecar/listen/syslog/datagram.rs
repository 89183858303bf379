//! Syslog over UDP and Unix datagram sockets. Senders cannot wait, so overload drops and counts.

use std::net::IpAddr;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;
use std::{fs, io};

use logdrive::internals::cli::accounting::DropReason;
use tokio::net::{UdpSocket, UnixDatagram};
use tokio::time::{MissedTickBehavior, interval};

use super::framing::Frame;
use super::{Encoder, proxy};
use crate::sidecar::admission::{InputKind, Records};
use crate::sidecar::listen::listener::Listener;
use crate::sidecar::listen::sockets::Sockets;

/// The largest datagram. Only Unix sockets can exceed 64 KiB.
const DATAGRAM_BYTES_MAX: usize = 1 << 20;
/// How often the kernel's drop counter is read while datagrams arrive.
const DROPS_INTERVAL: Duration = Duration::from_secs(1);

pub(in crate::sidecar::listen) enum Datagrams {
    Udp(UdpSocket),
    Unix(UnixDatagram),
}

impl Datagrams {
    /// Registers the datagram socket among `sockets` with the current runtime, if there is one.
    pub(crate) fn of(sockets: &Sockets) -> io::Result<Option<Self>> {
        if let Some(udp) = &sockets.udp {
            return Ok(Some(Self::Udp(UdpSocket::from_std(udp.try_clone()?)?)));
        }
        let Some(unix) = &sockets.unix else { return Ok(None) };
        Ok(Some(Self::Unix(UnixDatagram::from_std(unix.try_clone()?)?)))
    }

    /// Receives until the listener stops and the socket is drained.
    pub(crate) async fn serve(self, listener: &Listener, sockets: &Sockets) {
        let mut buffer = vec![0; DATAGRAM_BYTES_MAX + 1];
        let mut is_active = false;
        let mut timer = interval(DROPS_INTERVAL);
        timer.set_missed_tick_behavior(MissedTickBehavior::Delay);

        loop {
            tokio::select! {
                biased;
                _ = timer.tick(), if is_active => {
                    is_active = false;
                    self.count_kernel_drops(sockets, listener);
                }
                received = listener.until_drained(self.receive(&mut buffer)) => match received {
                    Some(Ok((length, peer))) => {
                        is_active = true;
                        admit(&buffer[..length], peer, listener);
                    }
                    Some(Err(error)) => {
                        listener.source.warn("receive", format_args!("cannot receive: {error}"));
                    }
                    None => {
                        self.count_kernel_drops(sockets, listener);
                        return;
                    }
                },
            }
        }
    }

    async fn receive(&self, buffer: &mut [u8]) -> io::Result<(usize, Option<IpAddr>)> {
        match self {
            Self::Udp(socket) => socket
                .recv_from(buffer)
                .await
                .map(|(length, peer)| (length, Some(peer.ip().to_canonical()))),
            Self::Unix(socket) => socket.recv(buffer).await.map(|length| (length, None)),
        }
    }

    fn count_kernel_drops(&self, sockets: &Sockets, listener: &Listener) {
        if let Self::Udp(socket) = self
            && let Some(total) = kernel_drops(socket)
        {
            let new = sockets.take_new_drops(total);
            let cause = "the kernel's UDP receive buffer overflowed; raise net.core.rmem_max";
            listener.source.drop_records(DropReason::Overflow, new.into(), cause);
        }
    }
}

fn admit(bytes: &[u8], peer: Option<IpAddr>, listener: &Listener) {
    if bytes.len() > DATAGRAM_BYTES_MAX {
        listener.source.drop_records(DropReason::TooLarge, 1, "a datagram exceeds 1 MiB; use TCP");
        return;
    }

    let (peer, bytes) = match peer {
        Some(peer) => {
            let (sender, message) = proxy::unwrap_datagram(bytes, peer, listener);
            (Some(sender), message)
        }
        None => (None, bytes),
    };

    let mut encoder = Encoder::new(listener, peer);
    let mut records = Records::default();
    encoder.encode(Frame { bytes, is_first: true, is_last: true }, &mut records);
    listener.source.push(records, InputKind::Datagram(encoder.severity));
}

/// The socket's `drops` column in `/proc/net/udp`, whose tenth column is the inode.
fn kernel_drops(socket: &UdpSocket) -> Option<u32> {
    let inode =
        fs::metadata(format!("/proc/self/fd/{}", socket.as_raw_fd())).ok()?.ino().to_string();
    let table =
        if socket.local_addr().ok()?.is_ipv4() { "/proc/net/udp" } else { "/proc/net/udp6" };
    let table = fs::read_to_string(table).ok()?;
    let row = table.lines().find(|row| row.split_whitespace().nth(9) == Some(&inode))?;
    row.split_whitespace().last()?.parse().ok()
}
