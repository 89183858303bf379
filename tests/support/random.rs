//! Reproducible random numbers from a printed seed.

/// The value of `variable`. The default is fixed, unless `FRESH_SEEDS` is set.
pub fn seed(variable: &str) -> u64 {
    match std::env::var(variable) {
        Ok(text) => text.parse().unwrap_or_else(|_| panic!("{variable} must be a number")),
        Err(_) if std::env::var_os("FRESH_SEEDS").is_some() => getrandom::u32().unwrap().into(),
        Err(_) => 1,
    }
}

/// A SplitMix64 generator (Steele, Lea and Flood, 2014).
#[derive(Clone, Debug)]
pub struct Random(u64);

impl Random {
    /// Creates a generator from the [`seed`] for `E2E_SEED`, and prints it so that a run can be
    /// repeated.
    pub fn seeded(test: &str) -> Self {
        let seed = seed("E2E_SEED");
        println!("{test}: E2E_SEED={seed}");
        Self(seed)
    }

    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A number below `bound`.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.next() % bound
    }
}
