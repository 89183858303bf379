//! Record protection for TLS 1.3 (RFC 8446, section 5.2) and TLS 1.2 (RFC 5288 and RFC 7905).
//!
//! Every nonce that we encrypt with is the IV XOR the record's sequence number, which rustls never
//! repeats under one key.

use ring::aead::{self, Aad, LessSafeKey, UnboundKey};
use rustls::crypto::cipher::{
    AeadKey, InboundOpaqueMessage, InboundPlainMessage, Iv, KeyBlockShape, MessageDecrypter,
    MessageEncrypter, NONCE_LEN, Nonce, OutboundOpaqueMessage, OutboundPlainMessage,
    PrefixedPayload, Tls12AeadAlgorithm, Tls13AeadAlgorithm, UnsupportedOperationError,
    make_tls12_aad, make_tls13_aad,
};
use rustls::{ConnectionTrafficSecrets, ContentType, Error, ProtocolVersion};

const TAG_BYTES: usize = 16;
const PLAINTEXT_BYTES_MAX: usize = 1 << 14;
/// Within the limit of RFC 8446, section 5.5.
const GCM_RECORDS_MAX: u64 = 1 << 24;

pub(super) static AES_128_GCM: Cipher =
    Cipher { aead: &aead::AES_128_GCM, explicit_bytes: 8, records_max: GCM_RECORDS_MAX };
pub(super) static AES_256_GCM: Cipher =
    Cipher { aead: &aead::AES_256_GCM, explicit_bytes: 8, records_max: GCM_RECORDS_MAX };
pub(super) static CHACHA20_POLY1305: Cipher =
    Cipher { aead: &aead::CHACHA20_POLY1305, explicit_bytes: 0, records_max: u64::MAX };

/// An AEAD algorithm, for both TLS versions.
pub(super) struct Cipher {
    aead: &'static aead::Algorithm,
    /// The length of the explicit nonce: the end of the nonce, which starts each TLS 1.2 record.
    explicit_bytes: usize,
    /// The confidentiality limit: how many records one key may encrypt.
    pub(super) records_max: u64,
}

impl Cipher {
    fn keys(&self, key: &AeadKey, iv: Iv) -> Keys {
        let key = UnboundKey::new(self.aead, key.as_ref());
        Keys { key: LessSafeKey::new(key.expect("rustls derives keys of the stated length")), iv }
    }

    fn tls12(&self, key: &AeadKey, fixed_iv: &[u8]) -> Tls12 {
        // The zeros after a short IV make the sequence number our explicit nonce.
        let mut iv = [0; NONCE_LEN];
        iv[..fixed_iv.len()].copy_from_slice(fixed_iv);
        Tls12 { keys: self.keys(key, Iv::from(iv)), explicit_bytes: self.explicit_bytes }
    }
}

impl Tls13AeadAlgorithm for Cipher {
    fn encrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageEncrypter> {
        Box::new(Tls13(self.keys(&key, iv)))
    }

    fn decrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageDecrypter> {
        Box::new(Tls13(self.keys(&key, iv)))
    }

    fn key_len(&self) -> usize {
        self.aead.key_len()
    }

    fn extract_keys(
        &self,
        _: AeadKey,
        _: Iv,
    ) -> Result<ConnectionTrafficSecrets, UnsupportedOperationError> {
        Err(UnsupportedOperationError)
    }
}

impl Tls12AeadAlgorithm for Cipher {
    fn encrypter(&self, key: AeadKey, fixed_iv: &[u8], _: &[u8]) -> Box<dyn MessageEncrypter> {
        Box::new(self.tls12(&key, fixed_iv))
    }

    fn decrypter(&self, key: AeadKey, fixed_iv: &[u8]) -> Box<dyn MessageDecrypter> {
        Box::new(self.tls12(&key, fixed_iv))
    }

    fn key_block_shape(&self) -> KeyBlockShape {
        KeyBlockShape {
            enc_key_len: self.aead.key_len(),
            fixed_iv_len: NONCE_LEN - self.explicit_bytes,
            // Our explicit nonces need no key material.
            explicit_nonce_len: 0,
        }
    }

    fn extract_keys(
        &self,
        _: AeadKey,
        _: &[u8],
        _: &[u8],
    ) -> Result<ConnectionTrafficSecrets, UnsupportedOperationError> {
        Err(UnsupportedOperationError)
    }
}

/// The key and IV of one direction of a connection.
struct Keys {
    key: LessSafeKey,
    iv: Iv,
}

impl Keys {
    fn nonce(&self, sequence: u64) -> [u8; NONCE_LEN] {
        Nonce::new(&self.iv, sequence).0
    }

    /// Encrypts `text` in place, and returns its tag.
    fn seal(
        &self,
        nonce: [u8; NONCE_LEN],
        aad: &[u8],
        text: &mut [u8],
    ) -> Result<aead::Tag, Error> {
        let nonce = aead::Nonce::assume_unique_for_key(nonce);
        let tag = self.key.seal_in_place_separate_tag(nonce, Aad::from(aad), text);
        tag.map_err(|_| Error::EncryptError)
    }

    /// Checks the tag at the end of `sealed`, and decrypts the rest in place. Returns its length.
    fn open(&self, nonce: [u8; NONCE_LEN], aad: &[u8], sealed: &mut [u8]) -> Result<usize, Error> {
        let nonce = aead::Nonce::assume_unique_for_key(nonce);
        let text = self.key.open_in_place(nonce, Aad::from(aad), sealed);
        text.map(|text| text.len()).map_err(|_| Error::DecryptError)
    }
}

/// Protects TLS 1.3 records, which consist of the encrypted content and type, and the tag.
struct Tls13(Keys);

impl MessageEncrypter for Tls13 {
    fn encrypt(
        &mut self,
        record: OutboundPlainMessage<'_>,
        sequence: u64,
    ) -> Result<OutboundOpaqueMessage, Error> {
        let length = self.encrypted_payload_len(record.payload.len());
        let mut payload = PrefixedPayload::with_capacity(length);
        payload.extend_from_chunks(&record.payload);
        payload.extend_from_slice(&[u8::from(record.typ)]);

        let tag = self.0.seal(self.0.nonce(sequence), &make_tls13_aad(length), payload.as_mut())?;
        payload.extend_from_slice(tag.as_ref());
        // Every protected record has this type and version in its header.
        let version = ProtocolVersion::TLSv1_2;
        Ok(OutboundOpaqueMessage::new(ContentType::ApplicationData, version, payload))
    }

    fn encrypted_payload_len(&self, plaintext_bytes: usize) -> usize {
        plaintext_bytes + 1 + TAG_BYTES
    }
}

impl MessageDecrypter for Tls13 {
    fn decrypt<'a>(
        &mut self,
        mut record: InboundOpaqueMessage<'a>,
        sequence: u64,
    ) -> Result<InboundPlainMessage<'a>, Error> {
        // The header as received, so that a change of its type or version is detected.
        let [version_high, version_low] = u16::from(record.version).to_be_bytes();
        let [.., length_high, length_low] = record.payload.len().to_be_bytes();
        let header = [u8::from(record.typ), version_high, version_low, length_high, length_low];

        let length = self.0.open(self.0.nonce(sequence), &header, &mut record.payload)?;
        record.payload.truncate(length);
        record.into_tls13_unpadded_message()
    }
}

/// Protects TLS 1.2 records, which consist of the explicit nonce, the ciphertext and the tag.
struct Tls12 {
    keys: Keys,
    explicit_bytes: usize,
}

impl MessageEncrypter for Tls12 {
    fn encrypt(
        &mut self,
        record: OutboundPlainMessage<'_>,
        sequence: u64,
    ) -> Result<OutboundOpaqueMessage, Error> {
        let length = record.payload.len();
        let nonce = self.keys.nonce(sequence);
        let mut payload = PrefixedPayload::with_capacity(self.encrypted_payload_len(length));
        payload.extend_from_slice(&nonce[NONCE_LEN - self.explicit_bytes..]);
        payload.extend_from_chunks(&record.payload);

        let aad = make_tls12_aad(sequence, record.typ, record.version, length);
        let tag = self.keys.seal(nonce, &aad, &mut payload.as_mut()[self.explicit_bytes..])?;
        payload.extend_from_slice(tag.as_ref());
        Ok(OutboundOpaqueMessage::new(record.typ, record.version, payload))
    }

    fn encrypted_payload_len(&self, plaintext_bytes: usize) -> usize {
        self.explicit_bytes + plaintext_bytes + TAG_BYTES
    }
}

impl MessageDecrypter for Tls12 {
    fn decrypt<'a>(
        &mut self,
        mut record: InboundOpaqueMessage<'a>,
        sequence: u64,
    ) -> Result<InboundPlainMessage<'a>, Error> {
        let start = self.explicit_bytes;
        let Some(length) = record.payload.len().checked_sub(start + TAG_BYTES) else {
            return Err(Error::DecryptError);
        };

        let aad = make_tls12_aad(sequence, record.typ, record.version, length);
        let (explicit, sealed) = record.payload.split_at_mut(start);
        let mut nonce = self.keys.nonce(sequence);
        nonce[NONCE_LEN - start..].copy_from_slice(explicit);
        self.keys.open(nonce, &aad, sealed)?;
        if length > PLAINTEXT_BYTES_MAX {
            return Err(Error::PeerSentOversizedRecord);
        }
        Ok(record.into_plain_message_range(start..start + length))
    }
}
