//! The receiver's listening socket, which is non-blocking and close-on-exec.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use mio::net::TcpListener;
use socket2::{Domain, Protocol, Socket, Type};

/// The accept backlog. The kernel caps it at `somaxconn`.
const BACKLOG: i32 = 1024;

/// Listens on `address`; port 0 takes a free one.
pub(crate) fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    // `Socket::new` sets close-on-exec.
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(TcpListener::from_std(socket.into()))
}

/// Returns whether connecting to `host` and `port` would reach the listener at `local`. No name
/// other than `localhost` is resolved.
pub(crate) fn is_reached_by(local: SocketAddr, host: &str, port: u16) -> bool {
    let ip: Result<IpAddr, _> = match host {
        "localhost" => Ok(Ipv4Addr::LOCALHOST.into()),
        _ => host.parse(),
    };
    let Ok(ip) = ip else { return false };
    if port != local.port() {
        return false;
    }

    let is_ours = || ip.is_loopback() || ip.is_unspecified() || source_of(ip).ok() == Some(ip);
    ip == local.ip() || (local.ip().is_unspecified() && is_ours())
}

/// Returns the source address for packets to `ip`, which equals `ip` if it is a local address. This
/// only consults the routing table and sends nothing.
fn source_of(ip: IpAddr) -> io::Result<IpAddr> {
    let any: IpAddr =
        if ip.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect((ip, 9))?;
    Ok(socket.local_addr()?.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_address_is_recognized_in_every_form() {
        let reached = |local: &str, host| is_reached_by(local.parse().unwrap(), host, 9092);
        for host in ["127.0.0.1", "localhost", "0.0.0.0", "127.0.0.2"] {
            assert!(reached("0.0.0.0:9092", host), "{host}");
            assert!(!reached("0.0.0.0:9093", host), "{host}");
        }
        assert!(reached("127.0.0.1:9092", "127.0.0.1") && reached("[::1]:9092", "::1"));
        assert!(!reached("127.0.0.1:9092", "127.0.0.2") && !reached("0.0.0.0:9092", "next"));
    }
}
