//! Embeddable, crash-safe log shipping to Kafka, Elasticsearch, OTLP, HTTP, syslog or logdrive
//! receivers.
//!
//! ```no_run
//! use logdrive::Client;
//! use std::time::Duration;
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let log = Client::open("receivers://localhost:9092/app-logs?codec=lz4&linger=5ms")?;
//!     log.info("service started");
//!     logdrive::warn!(log, "order {} took {} ms", 4711, 2.5);
//!     logdrive::warn!(log, path = "/cart", ms = 731, "slow request");
//!     log.flush(Duration::from_secs(5))?; // everything above is acknowledged
//!     println!("{}", log.close(Duration::from_secs(5))?);
//!     Ok(())
//! }
//! ```
//!
//! Start with [`Client`] and [`Logger`]. [`config`] lists the options and [`stats`] the metrics.
//! The `log`, `tracing` and `slog` features add adapters in `facade`.
//!
//! # The path of a record
//!
//! ```text
//! your threads        logdrive-batch thread            logdrive-send thread
//! ---------------     ----------------------------     --------------------------------
//! client --> ring --> pipeline --> batch --> spool --> sender --> outputs --> transport
//!             ^                              | ^                                 |
//!             '----- freed after commit -----' '--- freed after acknowledgement -'
//! ```
//!
//! # Source layout
//!
//! ```text
//! src/
//! ├── lib.rs        public API
//! ├── main.rs       entry point of the `logdrive` binary
//! ├── internals.rs  private items exported for bindings, tests and benchmarks
//! │                 THE PATH OF A RECORD
//! ├── client/       Client, Logger, logging macros, facade adapters
//! ├── record/       record encoding; rendering as text and JSON
//! ├── ring/         per-thread ring buffers in shared memory
//! ├── pipeline/     background threads, batching, crash recovery
//! ├── batch/        Kafka RecordBatch v2 and compression
//! ├── spool/        persistent queues of batches, compaction, the send log
//! ├── sender/       backlog, routers, sequence numbers, retries
//! ├── outputs/      protocols: Kafka, Elasticsearch, OTLP, HTTP, syslog; lines for local outputs
//! ├── transport/    sockets, TLS, DNS, discovery; files and standard streams
//! │                 SUPPORT
//! ├── config/       options and their validation
//! ├── slots/        per-process directories and their locks
//! ├── coordination/ state shared between the background threads
//! ├── stats/        counters and snapshots
//! ├── primitives/   IDs, errors, events, clocks, checksums
//! ├── sys/          system call wrappers
//! │                 SERVERS AND TOOLS
//! ├── receiver/     Kafka-compatible server and relay
//! ├── log_files/    segment files of receivers and dead letters
//! ├── inspect/      read-only views of stored data
//! ├── sidecar/      file, journal and network sources
//! └── cli/          subcommands of the binary
//! ```
//!
//! A comment below this text, in `src/lib.rs`, defines the internal terms.
//!
//! # Logging panics
//!
//! logdrive installs no panic hook. To log panics, install one at the start of `main`:
//!
//! ```
//! # let client = logdrive::Client::for_tests()?;
//! let (log, before) = (client.clone(), std::panic::take_hook());
//! std::panic::set_hook(Box::new(move |panic| {
//!     log.fatal(panic.to_string());
//!     before(panic);
//! }));
//! # Ok::<(), logdrive::Error>(())
//! ```
//!
//! # Guarantees
//!
//! A record is accepted when the log call returns `Ok`. It then survives `kill -9` and is retried
//! until the destination acknowledges it, by this process or by the next one with the same `name`.
//! docs/guarantees.md lists the limits, and docs/design.md explains the mechanisms.

// Terms that the source uses besides those of the glossary in docs/concepts.md:
//
// backlog          All records that wait in a sender's own spool and in those it has adopted.
// call site        A place in the application's code that logs.
// chunk            A 16 KiB block of an arena. A ring is a linked list of chunks.
// context          The attributes that a record inherits from its logger, scope and thread.
// control file     The file through which `logdrive level` and `dump` reach running processes.
// descriptor       A call site's format string, attribute names and location, stored once.
// destination      One URL that a client delivers to, with its own spool, batcher and sender.
// endpoint         A host name and port. Each address that it resolves to is a server.
// flight recorder  Per-thread buffers of verbose records, sent only after an error or a crash,
//                  or on request.
// frame            A ring frame is one record in a ring. A spool frame is one batch in a spool.
// generation       In the sidecar, the content of a log file between two rotations. A fork
//                  generation is a number that changes in a forked child.
// group            The batches of one slice, which are committed to the spool atomically with
//                  the read positions of their sources.
// identity header  The `logdrive.id` record header, with a batch's instance and record numbers.
// ledger           The spool file that counts the outcomes of records whose segments were freed.
// mailbox          The shared state through which a batcher and a sender make requests.
// plan             A compiled template that encodes the records of one call site or shape.
// queue            The waiting batches of one topic, or of its keyed records or one daily index.
// resolved         Delivered, unconfirmed or counted as lost, and so never sent again.
// router           The part of the sender that assigns batches to connections and retries them.
// run              Successive frames of one queue in one segment: a unit of the spool's index.
// sealed           Closed to further appends. It is said of slices, batches and segments.
// send log         The part of the ledger's file that has the sequence numbers of
//                  unacknowledged Kafka batches.
// send state       The sequence number or partial progress that is saved in a spool frame.
// session          The protocol state of one connection. It performs no I/O.
// settlement       The final outcome of some records, on its way from a router to their spool.
// slice            The records that the batcher has collected for one round of encoding.
// source           What the batcher reads records from: the rings, or a sidecar's inputs.

#![warn(unreachable_pub)]
// The command uses parts of every layer, so only a build with `cli` can tell what is unused.
#![cfg_attr(any(fuzzing, not(feature = "cli")), allow(dead_code, unused_imports, unreachable_pub))]

pub mod config;
#[cfg(feature = "receiver")]
pub mod receiver;
pub mod stats;

// Fuzz targets need the sidecar's parsers, but not the subcommands.
#[cfg(all(feature = "cli", not(fuzzing)))]
mod cli;
mod client;
mod coordination;
mod log_files;
mod outputs;
mod pipeline;
mod primitives;
mod ring;
mod sender;
#[cfg(feature = "cli")]
mod sidecar;
mod slots;
mod spool;
mod sys;
mod transport;

#[doc(hidden)]
pub mod internals;

#[cfg(any(feature = "log", feature = "tracing", feature = "slog"))]
pub use client::facade;
pub use client::flush::FlushReport;
pub use client::health::{DestinationHealth, Problem};
pub use client::logger::Logger;
pub use client::logger::context::{Context, Scope, Scoped};
pub use client::to_value::{Bytes, ToValue, ValueWriter};
pub use client::{Client, LoggedRecord, TestClient};
pub use config::Config;
pub use primitives::error::{self, Code, Error};
pub use primitives::event::Event;
pub use primitives::ids::InstanceId;
pub use primitives::warning::{Warning, WarningKind};
pub use record::Severity;
pub use stats::Snapshot;

// The logging macros expand to this path.
#[doc(hidden)]
pub use client::statement;

// Low-level paths that the first release documented. tests/compat keeps them working.
#[doc(hidden)]
pub mod batch;
#[cfg(feature = "receiver")]
#[doc(hidden)]
pub mod inspect;
#[doc(hidden)]
pub mod record;
#[doc(hidden)]
pub use primitives::{checksum, clock, ids};

#[cfg(all(doctest, feature = "tracing"))]
#[doc = include_str!("../docs/rust.md")]
struct RustGuide;

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct ReadmeSamples;
