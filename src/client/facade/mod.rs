//! Adapters for `log`, `tracing` and `slog`, each behind the feature of its name, and a [`Writer`]
//! for applications that keep their own format.
//!
//! Scalar values keep their types in typed formats, such as `format=json`.
//!
//! The target (or slog's module) becomes the attribute `target`, unless the record has its own. If
//! an output has a field for the logger, as `otel`, `ecs` and OTLP do, the attribute is `logger`.
//!
//! An attribute name with the reserved prefix `logdrive.` gets a leading underscore. The frameworks
//! cannot report errors to their callers, so refused records are counted in
//! [`Client::stats`](crate::Client::stats).
//!
//! With the feature `opentelemetry`, records get the `trace_id` and `span_id` of the current
//! OpenTelemetry context.
//!
//! A span's field `target` also gets a leading underscore. A `&dyn Error` field of `tracing` adds
//! `NAME.sources`. In typed outputs, such a field or one named `error` also fills `exception.*`.
//! The feature `opentelemetry` sees only the context of opentelemetry 0.33, which
//! tracing-opentelemetry 0.34 activates in each entered span.
//!
//! The adapters ignore what dependencies such as rustls log on logdrive's own threads. A record
//! that is logged while another is being formatted on the same thread is refused as `reentrant`,
//! unless it comes from a panic hook.
//!
//! With a `Writer`, turn off the formatter's ANSI colours unless the output is a file or the
//! console.

#[macro_use]
mod adapter;
mod guard;
#[cfg(feature = "log")]
pub mod log;
#[cfg(feature = "log")]
mod log_formatter;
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
