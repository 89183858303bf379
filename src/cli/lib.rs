//! The `logdrive` command and the servers that it runs. An application that only logs needs none of
//! this. The package is a library only for its binary and the tests, and has no public API.

// The source layout. A folder may use only those below it, which tests/tidy.rs checks. Its `mod.rs`
// begins with its job and its principal type.
//
// src/cli/
// ├── main.rs        entry point of the binary
// ├── lib.rs         this map
// ├── testing.rs     private items exported for tests, benchmarks and fuzz targets
// ├── commands/      the subcommands, their flags and their output
// ├── shared/        what several subcommands share
// ├── sidecar/       file, journal and network sources, which feed a client
// ├── parser/        turns any program's lines into records
// ├── condition/     the patterns and attribute values that select records
// ├── consumer/      readers of Kafka topics, remote receivers and Elasticsearch
// ├── inspect/       search and verification of what receivers have stored
// ├── connection.rs  a blocking connection to one of a destination's servers
// ├── address.rs     addresses to listen on
// ├── service.rs     the life of a subcommand that runs as a service
// ├── stdio.rs       the command's own standard streams
// ├── sys/           system calls that only the command makes
// └── tests/         integration tests: the subcommands, the manual's commands, the sidecar
//
// Below them all is the SDK, which also has the receiver. The command uses its public API, and the
// items that src/internals/cli.rs lists. The SDK's lib.rs defines the terms of both packages.

#![warn(unreachable_pub)]
// Fuzz targets need the sidecar's parsers, but not the subcommands.
#![cfg_attr(fuzzing, allow(dead_code, unused_imports, unreachable_pub))]

mod address;
#[cfg(not(fuzzing))]
mod commands;
mod condition;
mod connection;
mod consumer;
mod inspect;
mod parser;
#[cfg(test)]
#[path = "../../tests/support/scale.rs"]
mod scale;
mod service;
#[cfg(not(fuzzing))]
mod shared;
mod sidecar;
mod stdio;
mod sys;
pub mod testing;

#[cfg(not(fuzzing))]
pub use commands::main;
