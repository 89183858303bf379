//! Binds the sockets of listeners, and keeps them for as long as the configuration has them.
//!
//! A reload may replace a listener or its destination. The kernel then queues the connections and
//! datagrams that arrive before the successor has started, and counts those that do not fit.

use std::net::{TcpListener, UdpSocket};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io, mem};

use logdrive::internals::cli::sys::Mutex;
use socket2::{Domain, SockRef, Socket, TcpKeepalive, Type};

use super::config::Address;
use super::{Listen, Protocol};

const ACCEPT_BACKLOG: i32 = 4_096;
/// The TCP keepalive settings, which close the connections of peers that vanished.
const KEEPALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(60)).with_interval(Duration::from_secs(10));
/// The requested kernel buffer for UDP; `net.core.rmem_max` caps it.
const RECEIVE_BUFFER_BYTES: usize = 8 << 20;

/// The sockets of all destinations' listeners.
#[derive(Default)]
pub(crate) struct SocketPool(Mutex<Vec<Arc<Sockets>>>);

impl SocketPool {
    /// Returns the sockets that an earlier listener has left for `config`, or else binds them.
    pub(super) fn take(&self, config: &Listen) -> io::Result<Arc<Sockets>> {
        let mut all = self.0.lock();
        let is_free = |sockets: &&Arc<Sockets>| Arc::strong_count(sockets) == 1;
        if let Some(left) = all.iter().filter(is_free).find(|sockets| sockets.suit(config)) {
            return Ok(Arc::clone(left));
        }

        let sockets = Arc::new(Sockets::bind(config)?);
        all.push(Arc::clone(&sockets));
        Ok(sockets)
    }

    /// Gives up the sockets that none of `configs` needs. They close when their listeners stop.
    pub(crate) fn retain(&self, configs: &[&Listen]) {
        self.0.lock().retain(|sockets| configs.iter().any(|config| sockets.suit(config)));
    }
}

/// The bound, non-blocking sockets of one listener.
pub(super) struct Sockets {
    config: Listen,
    pub(super) tcp: Option<TcpListener>,
    pub(super) udp: Option<UdpSocket>,
    pub(super) unix: Option<UnixDatagram>,
    /// The kernel's count of dropped datagrams, as far as it is counted as lost.
    counted_drops: Mutex<u32>,
}

impl Sockets {
    fn bind(config: &Listen) -> io::Result<Self> {
        let mut sockets = Self {
            config: config.clone(),
            tcp: None,
            udp: None,
            unix: None,
            counted_drops: Mutex::default(),
        };
        let address = match config.address().map_err(io::Error::other)? {
            Address::Unix { path, mode } => {
                sockets.unix = Some(bind_unix(&path, mode)?);
                return Ok(sockets);
            }
            Address::Network(address) => address,
        };

        let tcp = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        tcp.set_nonblocking(true)?;
        tcp.set_reuse_address(true)?;
        // Accepted sockets inherit these options. A zero linger makes every close a reset, even
        // after a crash, so that the sender does not assume success. `server::serve` restores the
        // clean close once all input is confirmed.
        let _optional = tcp.set_tcp_nodelay(true);
        let _optional = tcp.set_tcp_keepalive(&KEEPALIVE);
        if config.protocol == Protocol::Syslog {
            tcp.set_linger(Some(Duration::ZERO))?;
        }

        tcp.bind(&address.into())?;
        if has_udp(config) {
            let udp = UdpSocket::bind(address)?;
            let _optional = SockRef::from(&udp).set_recv_buffer_size(RECEIVE_BUFFER_BYTES);
            udp.set_nonblocking(true)?;
            sockets.udp = Some(udp);
        }

        tcp.listen(ACCEPT_BACKLOG)?;
        sockets.tcp = Some(tcp.into());
        Ok(sockets)
    }

    /// Returns whether a listener with `config` would bind the same sockets.
    fn suit(&self, config: &Listen) -> bool {
        self.config.address() == config.address()
            && self.config.protocol == config.protocol
            && has_udp(&self.config) == has_udp(config)
    }

    /// Returns how many of the kernel's `total` drops are new since the last call.
    pub(super) fn take_new_drops(&self, total: u32) -> u32 {
        total.wrapping_sub(mem::replace(&mut self.counted_drops.lock(), total))
    }
}

/// Binds the sockets of a listener with `config`, and closes them again.
pub(crate) fn probe_address(config: &Listen) -> io::Result<()> {
    Sockets::bind(config).map(drop)
}

/// UDP would bypass the encryption and authentication of a TLS listener.
fn has_udp(config: &Listen) -> bool {
    config.protocol == Protocol::Syslog && config.tls_certificate.is_none()
}

/// Binds `path`. An existing file is replaced only if it is a socket that no process has bound.
fn bind_unix(path: &Path, mode: u32) -> io::Result<UnixDatagram> {
    if let Ok(metadata) = fs::symlink_metadata(path) {
        if !metadata.file_type().is_socket() {
            return Err(io::Error::other(
                "the path exists and is not a socket; remove it or choose another path",
            ));
        }
        if UnixDatagram::unbound()?
            .connect(path)
            .is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
        {
            fs::remove_file(path)?;
        }
    }

    let socket = UnixDatagram::bind(path)?;
    fs::set_permissions(path, fs::Permissions::from_mode(mode))?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}
