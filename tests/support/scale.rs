//! Scales the size of tests: small in the full run, large in `make soak`.
//!
//! `TEST_FACTOR` is either `soak` or a number that multiplies the size of the full run.

const FACTOR: &str = "TEST_FACTOR";

/// Returns `test` in the full run and `soak` in `make soak`.
pub(crate) fn scaled(test: u64, soak: u64) -> u64 {
    match std::env::var(FACTOR) {
        Ok(word) if word == "soak" => soak,
        Ok(factor) => {
            let factor: f64 = factor.parse().expect("TEST_FACTOR is a number or `soak`");
            ((test as f64 * factor).round() as u64).max(1)
        }
        Err(_absent) => test,
    }
}
