//! Decides whether to trust a client: by the rules of the web, and those of `roots`.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::outputs::transport::tls::bundle::Bundle;
use crate::outputs::transport::tls::roots::Roots;
use crate::outputs::transport::tls::{AUTHORITIES, TlsError};

#[derive(Debug)]
pub(super) struct ClientVerifier {
    bundle: Bundle,
    roots: Roots,
    webpki: Arc<dyn ClientCertVerifier>,
}

impl ClientVerifier {
    pub(super) fn new(ca_file: &[u8], provider: Arc<CryptoProvider>) -> Result<Self, TlsError> {
        let bundle = Bundle::parse(Some(ca_file))?;
        let roots = bundle.roots()?;

        let store = Arc::new(roots.store().clone());
        let webpki = WebPkiClientVerifier::builder_with_provider(store, provider)
            .build()
            .map_err(|error| TlsError::unusable(AUTHORITIES)(error.to_string()))?;
        Ok(Self { bundle, roots, webpki })
    }
}

impl PartialEq for ClientVerifier {
    fn eq(&self, other: &Self) -> bool {
        self.bundle == other.bundle
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.webpki.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.webpki.verify_client_cert(leaf, intermediates, now)?;
        self.roots.check_signers(leaf, intermediates, webpki::KeyUsage::client_auth(), now)?;
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.webpki.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.webpki.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.webpki.supported_verify_schemes()
    }
}
