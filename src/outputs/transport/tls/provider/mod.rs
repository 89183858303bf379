//! The cryptography that rustls uses for our connections: adapters from its traits to *ring* and
//! `ml-kem`. No algorithm is implemented here.
//!
//! rustls's own providers are cargo features, which a whole program shares. If we enabled one and
//! the application another, rustls could not choose the application's default, and would panic.
//! This provider is never installed as that default.

use ring::rand::{SecureRandom as _, SystemRandom};
use rustls::crypto::{CryptoProvider, GetRandomFailed, SecureRandom};

mod ecdh;
mod hash;
mod hybrid;
mod record;
mod signing;
mod suites;
#[cfg(test)]
mod tests;
mod verification;

pub(super) use signing::load_key;
pub(super) use verification::ALGORITHMS;

/// Returns the provider. Its lists are in the order of our preference.
pub(super) fn provider() -> CryptoProvider {
    CryptoProvider {
        cipher_suites: suites::ALL.to_vec(),
        kx_groups: vec![&hybrid::X25519MlKem768, &ecdh::X25519, &ecdh::P256, &ecdh::P384],
        signature_verification_algorithms: ALGORITHMS,
        secure_random: &Random,
        key_provider: &signing::KeyLoader,
    }
}

/// The operating system's random number generator.
#[derive(Debug)]
struct Random;

impl SecureRandom for Random {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), GetRandomFailed> {
        SystemRandom::new().fill(bytes).map_err(|_| GetRandomFailed)
    }
}
