//! The harness needs private items, so it is in src/record/fuzz.rs.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| logdrive::internals::testing::fuzz::format_string(
    input
));
