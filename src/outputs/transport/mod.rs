//! Non-blocking sockets, TLS, polling, name resolution and discovery, independent of any protocol.
//!
//! The principal type is [`Socket`]. This folder may use only `primitives` and `sys`.
//!
//! Every write to a socket goes through `nonblocking::send`, which never raises SIGPIPE.

#[cfg(feature = "http")]
pub(crate) mod blocking;
pub(crate) mod discovery;
pub(crate) mod host;
mod nonblocking;
pub(crate) mod poller;
pub(crate) mod private_file;
#[cfg(feature = "http")]
pub(crate) mod proxy;
pub(crate) mod resolver;
pub(crate) mod route;
pub(crate) mod socket;
pub(crate) mod tls;

pub(crate) use poller::{Poller, Waker};
pub(crate) use resolver::{NameKind, Resolved, Resolver};
pub(crate) use socket::{Socket, SocketOptions};
