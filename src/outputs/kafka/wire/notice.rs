//! logdrive's extension of Kafka's protocol, with which a relay keeps a producer waiting.
//!
//! A producer that times out sends its batches to another relay, and both forward their copies. A
//! relay therefore sends *notices* while it waits for its next hop, and each one restarts the
//! producer's deadlines. Its responses may also overtake those that wait.
//!
//! A client asks for this with the correlation ID of its first request, which other servers just
//! echo.

/// The correlation ID of the ApiVersions request of a client that accepts notices: "logd".
pub(crate) const FIRST_CORRELATION_ID: i32 = i32::from_be_bytes(*b"logd");

/// A notice is an empty frame, which no response can be.
#[cfg(feature = "receiver")]
pub(crate) const FRAME: [u8; 4] = [0; 4];
