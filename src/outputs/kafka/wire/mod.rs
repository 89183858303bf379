//! Encodes and decodes Kafka's messages, with one file per API.
//!
//! A message has `encode(&self, version, &mut Writer)` and `decode(version, &mut Reader)` as far as
//! a producer or our receiver needs them. A decoded message borrows from its frame. Integers are
//! big-endian. From an API's first *flexible* version on, lengths are varints and every structure
//! ends in tagged fields. [`Reader`] and [`Writer`] handle both encodings, so each layout is
//! written once.
//!
//! Layouts: apache/kafka `clients/src/main/resources/common/message/*.json`.

pub mod api_versions;
pub mod ends;
pub mod evidence;
pub mod fetch;
pub mod find_coordinator;
pub mod frame;
pub mod header;
pub mod init_producer_id;
#[cfg(feature = "receiver")]
pub(crate) mod join_group;
pub mod list_offsets;
pub mod metadata;
pub(crate) mod notice;
pub mod produce;
pub(crate) mod reader;
pub mod sasl_authenticate;
pub mod sasl_handshake;
#[cfg(test)]
mod tests;
pub(crate) mod writer;

pub use header::{ApiKey, RequestHeader};
pub use reader::{Reader, WireError};
pub use writer::{EncodeError, Writer};
