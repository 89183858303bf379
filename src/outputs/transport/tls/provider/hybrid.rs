//! The post-quantum key exchange X25519MLKEM768 (draft-ietf-tls-ecdhe-mlkem). It is secure as long
//! as either of its two algorithms is.
//!
//! Both key shares and the shared secret consist of the ML-KEM part followed by the X25519 part.

use ml_kem::{B32, Decapsulate, DecapsulationKey, EncapsulationKey, KeyExport, MlKem768, Seed};
use rustls::crypto::{
    ActiveKeyExchange, CompletedKeyExchange, SecureRandom, SharedSecret, SupportedKxGroup,
};
use rustls::ffdhe_groups::FfdheGroup;
use rustls::{Error, NamedGroup, ProtocolVersion};
use zeroize::Zeroizing;

use crate::outputs::transport::tls::provider::Random;
use crate::outputs::transport::tls::provider::ecdh::{INVALID_SHARE, X25519};

const X25519_SHARE_BYTES: usize = 32;

#[derive(Debug)]
pub(super) struct X25519MlKem768;

impl SupportedKxGroup for X25519MlKem768 {
    /// Starts the client's side.
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let classical = X25519.start()?;
        let mut seed = Zeroizing::new(Seed::default());
        Random.fill(&mut seed)?;
        let key = DecapsulationKey::<MlKem768>::from_seed(*seed);
        let share = [&key.encapsulation_key().to_bytes(), classical.pub_key()].concat();
        Ok(Box::new(ClientExchange { key, classical, share }))
    }

    /// Runs the server's side.
    fn start_and_complete(&self, client_share: &[u8]) -> Result<CompletedKeyExchange, Error> {
        let (key, point) =
            client_share.split_last_chunk::<X25519_SHARE_BYTES>().ok_or(INVALID_SHARE)?;
        let key = key.try_into().map_err(|_| INVALID_SHARE)?;
        let key = EncapsulationKey::<MlKem768>::new(key).map_err(|_| INVALID_SHARE)?;
        let classical = X25519.start_and_complete(point)?;

        // `encapsulate` would draw the same randomness, but panic if the system has none.
        let mut randomness = Zeroizing::new(B32::default());
        Random.fill(&mut randomness)?;
        let (ciphertext, secret) = key.encapsulate_deterministic(&randomness);
        Ok(CompletedKeyExchange {
            group: self.name(),
            pub_key: [ciphertext.as_slice(), &classical.pub_key].concat(),
            secret: combine(&Zeroizing::new(secret), &classical.secret),
        })
    }

    fn ffdhe_group(&self) -> Option<FfdheGroup<'static>> {
        None
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::X25519MLKEM768
    }

    fn usable_for_version(&self, version: ProtocolVersion) -> bool {
        version == ProtocolVersion::TLSv1_3
    }
}

struct ClientExchange {
    key: DecapsulationKey<MlKem768>,
    classical: Box<dyn ActiveKeyExchange>,
    share: Vec<u8>,
}

impl ActiveKeyExchange for ClientExchange {
    fn complete(self: Box<Self>, server_share: &[u8]) -> Result<SharedSecret, Error> {
        let (ciphertext, point) =
            server_share.split_last_chunk::<X25519_SHARE_BYTES>().ok_or(INVALID_SHARE)?;
        let secret = self.key.decapsulate_slice(ciphertext).map_err(|_| INVALID_SHARE)?;
        let secret = Zeroizing::new(secret);
        Ok(combine(&secret, &self.classical.complete(point)?))
    }

    /// Offers the X25519 share by itself too, which saves a round trip to a server without ML-KEM.
    fn hybrid_component(&self) -> Option<(NamedGroup, &[u8])> {
        Some((self.classical.group(), self.classical.pub_key()))
    }

    fn complete_hybrid_component(self: Box<Self>, point: &[u8]) -> Result<SharedSecret, Error> {
        self.classical.complete(point)
    }

    fn pub_key(&self) -> &[u8] {
        &self.share
    }

    fn ffdhe_group(&self) -> Option<FfdheGroup<'static>> {
        None
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::X25519MLKEM768
    }
}

fn combine(post_quantum: &B32, classical: &SharedSecret) -> SharedSecret {
    SharedSecret::from([post_quantum.as_slice(), classical.secret_bytes()].concat())
}
