//! Redaction's prefilter without the rest of the crate, whose tests are slow to cross-compile.

#![cfg(test)]
#![expect(dead_code, reason = "the other callers are in the rest of the crate")]

#[path = "../../src/record/redact/prefilter.rs"]
mod prefilter;

#[path = "../../src/primitives"]
mod primitives {
    pub(crate) mod sort;
}

#[path = "../../src/sys"]
mod sys {
    pub(crate) mod sieve;
}
