//! Prints the records of a `memory://` client that has the option `console`.
//!
//! The log call prints with `eprintln!`, because `cargo test` captures only that, and assigns it to
//! a test by the calling thread.

use std::panic::catch_unwind;

use crate::client::lifecycle::fork_chain::ForkChain;
use crate::primitives::clock::UtcMillis;
use crate::record::value::FieldsBuf;
use crate::record::{Reader, line};
use crate::ring::Slice;

/// Prints the record that `encode` adds to a slice.
#[cold]
pub(super) fn print(chain: &ForkChain, encode: &dyn Fn(&mut Slice)) {
    let mut slice = Slice::default();
    encode(&mut slice);
    let Some(encoded) = slice.iter().next() else { return };
    let mut reader = Reader::new(chain.settings().batch.redacted()).with_sites(None, false);
    let Ok(record) = reader.read_in(encoded.record, encoded.context.fields) else { return };

    let time = UtcMillis((chain.clock().wall_nanos() / 1_000_000).cast_signed());
    let severity = Some(record.severity.name().as_bytes());
    let mut strings = FieldsBuf::default();
    let attributes = record.fields().to_strings(&mut strings).pairs();
    let attributes = attributes.map(|(name, value)| (name, Some(value)));

    let mut text = String::new();
    line::append(&mut text, time, severity, record.body, attributes);
    // The macro panics if standard error is a broken pipe.
    let _unread = catch_unwind(|| eprintln!("{text}"));
}
