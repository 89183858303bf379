//! The harness needs private items, so it is in src/cli/sidecar/listen/fuzz.rs.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| logdrive_cli::testing::fuzz::otlp_request(input));
