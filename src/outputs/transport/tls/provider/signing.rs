//! Loads our private key, and signs handshakes with it.

use std::sync::Arc;

use ring::rand::SystemRandom;
use ring::signature::{
    self, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair, RsaEncoding, RsaKeyPair,
};
use rustls::crypto::KeyProvider;
use rustls::pki_types::{AlgorithmIdentifier, PrivateKeyDer, SubjectPublicKeyInfoDer, alg_id};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};
use x509_cert::der::asn1::AnyRef;
use x509_cert::der::{Decode, Tag, Tagged};
use x509_cert::spki::SubjectPublicKeyInfoRef;
use zeroize::Zeroizing;

const UNSUPPORTED: &str = "it is damaged or of an unsupported type; use RSA with 2,048 to 4,096 \
    bits, ECDSA with P-256 or P-384, or Ed25519";
/// A mismatched key is often caused by a chain in the wrong order.
const OTHER_KEY: &str =
    "it does not match the first certificate in the chain, which must be the leaf";

/// In the order of our preference. For TLS 1.3, rustls offers only those with PSS.
static RSA_SCHEMES: [(SignatureScheme, &dyn RsaEncoding); 6] = [
    (SignatureScheme::RSA_PSS_SHA512, &signature::RSA_PSS_SHA512),
    (SignatureScheme::RSA_PSS_SHA384, &signature::RSA_PSS_SHA384),
    (SignatureScheme::RSA_PSS_SHA256, &signature::RSA_PSS_SHA256),
    (SignatureScheme::RSA_PKCS1_SHA512, &signature::RSA_PKCS1_SHA512),
    (SignatureScheme::RSA_PKCS1_SHA384, &signature::RSA_PKCS1_SHA384),
    (SignatureScheme::RSA_PKCS1_SHA256, &signature::RSA_PKCS1_SHA256),
];

static CURVES: [Curve; 2] = [
    Curve {
        id: alg_id::ECDSA_P256,
        scheme: SignatureScheme::ECDSA_NISTP256_SHA256,
        ecdsa: &signature::ECDSA_P256_SHA256_ASN1_SIGNING,
    },
    Curve {
        id: alg_id::ECDSA_P384,
        scheme: SignatureScheme::ECDSA_NISTP384_SHA384,
        ecdsa: &signature::ECDSA_P384_SHA384_ASN1_SIGNING,
    },
];

#[derive(Debug)]
pub(super) struct KeyLoader;

impl KeyProvider for KeyLoader {
    fn load_private_key(&self, der: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        let key = Key::parse(&Zeroizing::new(der));
        Ok(Arc::new(key.ok_or_else(|| Error::General(UNSUPPORTED.to_owned()))?))
    }
}

/// Loads a private key, and checks that `public`, from its certificate, belongs to it.
pub(crate) fn load_key(
    private: PrivateKeyDer<'static>,
    public: &SubjectPublicKeyInfoDer<'_>,
) -> Result<Arc<dyn SigningKey>, &'static str> {
    let private = Zeroizing::new(private);
    let key = match Key::parse(&private) {
        Some(key) => key,
        None => Key::with_point_of(&private, public)?,
    };

    if key.public_key().as_ref() != Some(public) {
        return Err(OTHER_KEY);
    }
    Ok(Arc::new(key))
}

/// Returns the first octet string in a sequence. That is the SEC1 key within PKCS#8, and the
/// private scalar within a SEC1 key.
fn private_part(der: &[u8]) -> Option<&[u8]> {
    let fields = Vec::<AnyRef<'_>>::from_der(der).ok()?;
    fields.into_iter().find(|field| field.tag() == Tag::OctetString).map(AnyRef::value)
}

#[derive(Debug)]
struct Curve {
    id: AlgorithmIdentifier,
    scheme: SignatureScheme,
    ecdsa: &'static EcdsaSigningAlgorithm,
}

impl Curve {
    fn load_pkcs8(&'static self, der: &[u8]) -> Option<Key> {
        let pair = EcdsaKeyPair::from_pkcs8(self.ecdsa, der, &SystemRandom::new()).ok()?;
        Some(Key::Ecdsa(Arc::new(pair), self))
    }

    /// *ring* reads only PKCS#8, which is a SEC1 key after a version and an algorithm (RFC 5915).
    fn load_sec1(&'static self, der: &[u8]) -> Option<Key> {
        const INTEGER: u8 = 0x02;
        const OCTET_STRING: u8 = 0x04;
        const SEQUENCE: u8 = 0x30;
        let version = der_value(INTEGER, &[0])?;
        let algorithm = der_value(SEQUENCE, &self.id)?;
        let key = der_value(OCTET_STRING, der)?;
        let fields = Zeroizing::new([version.as_slice(), &algorithm, &key].concat());
        self.load_pkcs8(&der_value(SEQUENCE, &fields)?)
    }
}

/// Encodes a DER value. Returns `None` beyond 255 bytes, which no key of our curves needs.
fn der_value(tag: u8, contents: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let length = u8::try_from(contents.len()).ok()?;
    let header: &[u8] = if length < 0x80 { &[tag, length] } else { &[tag, 0x81, length] };
    Some(Zeroizing::new([header, contents].concat()))
}

/// A private key. *ring*'s `Debug` output has only its public part.
#[derive(Debug)]
enum Key {
    Rsa(Arc<RsaKeyPair>),
    Ecdsa(Arc<EcdsaKeyPair>, &'static Curve),
    Ed25519(Arc<Ed25519KeyPair>),
}

impl Key {
    fn parse(der: &PrivateKeyDer<'_>) -> Option<Self> {
        let bytes = der.secret_der();
        match der {
            PrivateKeyDer::Pkcs1(_) => RsaKeyPair::from_der(bytes).ok().map(Self::rsa),
            PrivateKeyDer::Sec1(_) => CURVES.iter().find_map(|curve| curve.load_sec1(bytes)),
            PrivateKeyDer::Pkcs8(_) => Self::from_pkcs8(bytes),
            _ => None,
        }
    }

    /// Loads an ECDSA key that lacks its public point, as Java's do. *ring* requires the point, and
    /// checks that it belongs to the key.
    fn with_point_of(
        private: &PrivateKeyDer<'_>,
        public: &SubjectPublicKeyInfoDer<'_>,
    ) -> Result<Self, &'static str> {
        let sec1 = match private {
            PrivateKeyDer::Sec1(_) => Some(private.secret_der()),
            _ => private_part(private.secret_der()),
        };
        let scalar = sec1.and_then(private_part).ok_or(UNSUPPORTED)?;

        let parsed = SubjectPublicKeyInfoRef::from_der(public).map_err(|_| UNSUPPORTED)?;
        let point = parsed.subject_public_key.raw_bytes();
        let curve = CURVES.iter().find(|curve| public_key_to_spki(&curve.id, point) == *public);
        let curve = curve.ok_or(UNSUPPORTED)?;

        let random = SystemRandom::new();
        let pair =
            EcdsaKeyPair::from_private_key_and_public_key(curve.ecdsa, scalar, point, &random);
        Ok(Self::Ecdsa(Arc::new(pair.map_err(|_| OTHER_KEY)?), curve))
    }

    fn rsa(pair: RsaKeyPair) -> Self {
        Self::Rsa(Arc::new(pair))
    }

    fn from_pkcs8(der: &[u8]) -> Option<Self> {
        if let Ok(pair) = RsaKeyPair::from_pkcs8(der) {
            return Some(Self::rsa(pair));
        }
        // OpenSSL omits the public key, which `from_pkcs8` would require.
        if let Ok(pair) = Ed25519KeyPair::from_pkcs8_maybe_unchecked(der) {
            return Some(Self::Ed25519(Arc::new(pair)));
        }
        CURVES.iter().find_map(|curve| curve.load_pkcs8(der))
    }
}

impl SigningKey for Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let signer = match self {
            Self::Rsa(pair) => {
                let (scheme, padding) =
                    RSA_SCHEMES.iter().find(|(scheme, _)| offered.contains(scheme))?;
                SchemeSigner::Rsa(pair.clone(), *scheme, *padding)
            }
            Self::Ecdsa(pair, curve) => SchemeSigner::Ecdsa(pair.clone(), curve.scheme),
            Self::Ed25519(pair) => SchemeSigner::Ed25519(pair.clone()),
        };
        if offered.contains(&signer.scheme()) { Some(Box::new(signer)) } else { None }
    }

    /// [`load_key`] compares the result with the certificate.
    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(match self {
            Self::Rsa(pair) => public_key_to_spki(&alg_id::RSA_ENCRYPTION, pair.public_key()),
            Self::Ecdsa(pair, curve) => public_key_to_spki(&curve.id, pair.public_key()),
            Self::Ed25519(pair) => public_key_to_spki(&alg_id::ED25519, pair.public_key()),
        })
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        match self {
            Self::Rsa(_) => SignatureAlgorithm::RSA,
            Self::Ecdsa(..) => SignatureAlgorithm::ECDSA,
            Self::Ed25519(_) => SignatureAlgorithm::ED25519,
        }
    }
}

/// A key with the scheme that one handshake has chosen.
#[derive(Debug)]
enum SchemeSigner {
    Rsa(Arc<RsaKeyPair>, SignatureScheme, &'static dyn RsaEncoding),
    Ecdsa(Arc<EcdsaKeyPair>, SignatureScheme),
    Ed25519(Arc<Ed25519KeyPair>),
}

impl Signer for SchemeSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let failed = |_| Error::General("signing failed".to_owned());
        let random = SystemRandom::new();
        match self {
            Self::Rsa(pair, _, padding) => {
                let mut signature = vec![0; pair.public().modulus_len()];
                pair.sign(*padding, &random, message, &mut signature).map_err(failed)?;
                Ok(signature)
            }
            Self::Ecdsa(pair, _) => {
                let signature = pair.sign(&random, message).map_err(failed)?;
                Ok(signature.as_ref().to_vec())
            }
            Self::Ed25519(pair) => Ok(pair.sign(message).as_ref().to_vec()),
        }
    }

    fn scheme(&self) -> SignatureScheme {
        match self {
            Self::Rsa(_, scheme, _) | Self::Ecdsa(_, scheme) => *scheme,
            Self::Ed25519(_) => SignatureScheme::ED25519,
        }
    }
}
