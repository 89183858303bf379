//! The outputs: their protocols, as state machines without I/O, and the I/O that carries them.
//!
//! An output implements [`Session`](session::Session) and has a [`Scheme`] in [`SCHEMES`]. The HTTP
//! outputs share the client in `http`. `kafka` also has the server side, which the receiver uses.
//!
//! No protocol opens a socket or file, starts a thread or reads a clock, so tests run in virtual
//! time. Responses are untrusted. Protocols may use `batch`, `record` and `primitives`.
//!
//! The I/O is in two folders that no protocol may use: `transport` for the network, and `local` for
//! files and standard streams.

pub(crate) mod api;
#[cfg(all(feature = "http", feature = "tls"))]
pub(crate) mod aws;
#[cfg(feature = "http")]
pub(crate) mod decoder;
#[cfg(feature = "http")]
pub(crate) mod documents;
#[cfg(feature = "http")]
pub(crate) mod elasticsearch;
#[cfg(all(feature = "http", any(test, fuzzing)))]
pub(crate) mod fuzz;
#[cfg(feature = "http")]
pub(crate) mod http;
#[cfg(feature = "http")]
mod id_field;
pub(crate) mod kafka;
#[cfg(feature = "http")]
mod line_limit;
#[cfg(feature = "http")]
pub(crate) mod lines;
pub(crate) mod local;
pub(crate) mod options;
#[cfg(feature = "http")]
pub(crate) mod otlp;
mod records;
pub(crate) mod request;
pub(crate) mod sasl;
pub(crate) mod scheme;
pub(crate) mod session;
pub(crate) mod syslog;
pub(crate) mod transmit;
pub(crate) mod transport;

pub(crate) use scheme::Scheme;

/// The schemes of the network outputs.
pub(crate) static SCHEMES: &[Scheme] = &[
    kafka::output::KAFKA,
    kafka::output::RECEIVERS,
    syslog::SYSLOG,
    #[cfg(feature = "http")]
    elasticsearch::ELASTICSEARCH,
    #[cfg(feature = "http")]
    otlp::OTLP,
    #[cfg(feature = "http")]
    lines::HTTP,
];
