//! Builds the client and server configurations, and verifies server certificates.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{
    ClientConfig, DigitallySignedStruct, Error, RootCertStore, ServerConfig, SignatureScheme,
};

use crate::outputs::transport::tls::defect::Defect;
use crate::outputs::transport::tls::provider::provider;
use crate::outputs::transport::tls::unverified::Unverified;
use crate::outputs::transport::tls::{
    AUTHORITIES, CERTIFICATE, Identity, KEY, Material, Session, TlsError, defect, pem,
};

/// The error for a mismatched key, which is often caused by a chain in the wrong order.
const OTHER_KEY: &str =
    "it does not match the first certificate in the chain, which must be the leaf";

/// Creates client sessions. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Connector(Arc<ClientConfig>);

/// Creates server sessions. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Acceptor(Arc<ServerConfig>);

impl Connector {
    /// Creates a connector that trusts the CAs in `material`, or else the system's. With
    /// `is_insecure`, it accepts any certificate.
    ///
    /// Fails if a certificate or key is invalid, or if they do not match.
    pub(crate) fn new(material: &Material, is_insecure: bool) -> Result<Self, TlsError> {
        let provider = Arc::new(provider());
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(|error| TlsError::unusable("TLS provider")(error.to_string()))?;
        let verifier: Arc<dyn ServerCertVerifier> = if is_insecure {
            Arc::new(Unverified::new(&provider))
        } else {
            Arc::new(Bundle::new(material.authorities.as_deref(), &provider)?)
        };
        let verified = builder.dangerous().with_custom_certificate_verifier(verifier);
        let mut config = match &material.identity {
            Some(identity) => {
                let (chain, key) = checked(identity, &provider)?;
                verified
                    .with_client_auth_cert(chain, key)
                    .map_err(|error| TlsError::unusable(CERTIFICATE)(error.to_string()))?
            }
            None => verified.with_no_client_auth(),
        };
        // A resumed session would skip certificate verification.
        config.resumption = Resumption::disabled();
        Ok(Self(Arc::new(config)))
    }

    /// Returns the rustls configuration, for clients that do their own I/O.
    #[cfg(feature = "cli")]
    pub(crate) fn into_config(self) -> Arc<ClientConfig> {
        self.0
    }

    /// Starts a session that verifies the server against `server_name`, a DNS name or IP address.
    pub(crate) fn start(&self, server_name: &str) -> Result<Session, TlsError> {
        let name = ServerName::try_from(server_name.to_owned())
            .map_err(|_| TlsError::ServerName(server_name.to_owned()))?;
        let connection = rustls::ClientConnection::new(self.0.clone(), name)
            .map_err(|error| TlsError::unusable("TLS session")(error.to_string()))?;
        Ok(Session::new(connection.into()))
    }
}

impl Acceptor {
    /// Creates an acceptor with the identity in `material`, which is required. If `material` has
    /// CAs, clients must present a certificate that one of them has signed.
    pub(crate) fn new(material: &Material) -> Result<Self, TlsError> {
        let provider = Arc::new(provider());
        let Some(identity) = &material.identity else {
            return Err(TlsError::unusable(CERTIFICATE)(
                "a server certificate is required".to_owned(),
            ));
        };
        let (chain, key) = checked(identity, &provider)?;
        let builder = ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(|error| TlsError::unusable("TLS provider")(error.to_string()))?;
        let builder = match &material.authorities {
            Some(bundle) => {
                let roots = Arc::new(roots(Some(bundle))?);
                let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider)
                    .build()
                    .map_err(|error| TlsError::unusable(AUTHORITIES)(error.to_string()))?;
                builder.with_client_cert_verifier(verifier)
            }
            None => builder.with_no_client_auth(),
        };
        let mut config = builder
            .with_single_cert(chain, key)
            .map_err(|error| TlsError::unusable(CERTIFICATE)(error.to_string()))?;
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Self(Arc::new(config)))
    }

    /// Returns the rustls configuration, for servers that do their own I/O.
    #[cfg(feature = "cli")]
    pub(crate) fn into_config(self) -> ServerConfig {
        Arc::unwrap_or_clone(self.0)
    }

    /// Starts a session for a newly accepted client.
    pub(crate) fn start(&self) -> Result<Session, TlsError> {
        let connection = rustls::ServerConnection::new(self.0.clone())
            .map_err(|error| TlsError::unusable("TLS session")(error.to_string()))?;
        Ok(Session::new(connection.into()))
    }
}

/// A server certificate verifier. It accepts certificates that a CA in the bundle has signed, as
/// rustls does, and also a certificate that is itself in the bundle.
///
/// Whoever holds the key of a certificate in the bundle could sign another for any name. Two checks
/// are therefore waived for such a certificate: it may be marked as a CA, and it may list no host
/// names. If it lists any, one must match the server.
#[derive(Debug)]
struct Bundle {
    authorities: Arc<WebPkiServerVerifier>,
    /// The certificates in `tls.ca_file` that a server may present as its own. The system's roots
    /// are never accepted as server certificates.
    pinned: Vec<CertificateDer<'static>>,
}

impl Bundle {
    fn new(bundle: Option<&[u8]>, provider: &Arc<CryptoProvider>) -> Result<Self, TlsError> {
        let roots = Arc::new(roots(bundle)?);
        let authorities =
            WebPkiServerVerifier::builder_with_provider(roots, provider.clone()).build();
        let mut pinned = bundle.map_or(Ok(Vec::new()), |pem| certificates(pem, AUTHORITIES))?;
        // A CA with name constraints cannot vouch for arbitrary names, so it gets no exemption.
        pinned.retain(|certificate| {
            webpki::anchor_from_trusted_cert(certificate)
                .is_ok_and(|anchor| anchor.name_constraints.is_none())
        });
        let authorities =
            authorities.map_err(|error| TlsError::unusable(AUTHORITIES)(error.to_string()))?;
        Ok(Self { authorities, pinned })
    }
}

impl ServerCertVerifier for Bundle {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified =
            self.authorities.verify_server_cert(end_entity, intermediates, name, ocsp, now);
        if verified.is_ok() || !self.pinned.contains(end_entity) {
            return verified;
        }
        let verified = verified.or_else(|error| match defect::of(&error) {
            // webpki checks the validity period before the CA flag, but the name only afterwards.
            Some(Defect::Authority) => {
                verify_server_name(&ParsedCertificate::try_from(end_entity)?, name)
                    .map(|()| ServerCertVerified::assertion())
            }
            _ => Err(error),
        });
        verified.or_else(|error| match defect::of(&error) {
            Some(Defect::NoSubjectAltName) => Ok(ServerCertVerified::assertion()),
            _ => Err(error),
        })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.authorities.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.authorities.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.authorities.supported_verify_schemes()
    }
}

fn roots(bundle: Option<&[u8]>) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    match bundle {
        Some(bundle) => {
            for authority in certificates(bundle, AUTHORITIES)? {
                roots
                    .add(authority)
                    .map_err(|error| TlsError::unusable(AUTHORITIES)(error.to_string()))?;
            }
        }
        None => {
            // `add_parsable_certificates` would call the application's logger, even during exit.
            for authority in rustls_native_certs::load_native_certs().certs {
                let _skipped_if_unparsable = roots.add(authority);
            }
            if roots.is_empty() {
                return Err(TlsError::NoSystemRoots);
            }
        }
    }
    Ok(roots)
}

fn certificates(file: &[u8], what: &'static str) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    pem::certificates(file).map_err(|reason| TlsError::unusable(what)(reason.to_owned()))
}

/// Parses a chain and its key, and checks that they match.
fn checked(
    identity: &Identity,
    provider: &CryptoProvider,
) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), TlsError> {
    let chain = certificates(&identity.certificates, CERTIFICATE)?;
    let unusable = TlsError::unusable(KEY);
    let key = pem::key(&identity.key).map_err(|reason| unusable(reason.to_owned()))?;
    let belongs = CertifiedKey::from_der(chain.clone(), key.clone_key(), provider);
    belongs.map_err(|error| match error {
        Error::InconsistentKeys(_) => unusable(OTHER_KEY.to_owned()),
        Error::General(reason) => unusable(reason),
        Error::InvalidCertificate(cause) => TlsError::unusable(CERTIFICATE)(format!(
            "it is not a valid X.509 version 3 certificate ({cause}); reissue it with an extension \
             such as subjectAltName"
        )),
        other => unusable(other.to_string()),
    })?;
    Ok((chain, key))
}
