//! Adapters for `log`, `tracing` and `slog`, each behind the feature of its name, and a [`Writer`]
//! for applications that keep their own format.
//!
//! Scalar values keep their types. The target (or slog's module) becomes the attribute `target`,
//! unless the record has its own. An attribute name with the reserved prefix `logdrive.` gets a
//! leading underscore. The frameworks cannot report errors to their callers, so refused records are
//! counted in [`Client::stats`](crate::Client::stats).
//!
//! With the feature `opentelemetry`, records get the `trace_id` and `span_id` of the current
//! OpenTelemetry context.

#[macro_use]
mod adapter;
mod guard;
#[cfg(feature = "log")]
pub mod log;
mod scratch;
#[cfg(feature = "slog")]
pub mod slog;
#[cfg(feature = "opentelemetry")]
mod trace_context;
#[cfg(feature = "tracing")]
pub mod tracing;
mod upstream;
mod writer;

pub use guard::Guard;
pub use writer::Writer;

/// The attribute with the target or module of a record.
const TARGET: &str = "target";
