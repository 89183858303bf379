//! The harness needs private items, so it is in src/record/directives.rs.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| logdrive::internals::testing::fuzz::level_directives(
    input
));
