//! Runs the harness of a fuzz target in a unit test.

/// Calls `harness` with each seed in the directory `seeds`, cut and changed at each of its bytes.
pub(crate) fn replay(seeds: &str, harness: fn(&[u8])) {
    for entry in std::fs::read_dir(seeds).unwrap() {
        let seed = std::fs::read(entry.unwrap().path()).unwrap();
        let mut random = fastrand::Rng::with_seed(1);
        for at in 0..seed.len() {
            harness(&seed[..=at]);
            harness(&[&seed[..at], &[random.u8(..)], &seed[at + 1..]].concat());
            harness(&[&seed[..at], &seed[random.usize(..seed.len())..]].concat());
        }
    }
}
