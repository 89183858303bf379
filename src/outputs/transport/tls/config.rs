//! Builds the client and server configurations.

use std::sync::Arc;

use rustls::client::Resumption;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ServerConfig};

use crate::outputs::transport::tls::bundle::Bundle;
use crate::outputs::transport::tls::client_verifier::ClientVerifier;
use crate::outputs::transport::tls::provider::provider;
use crate::outputs::transport::tls::verifier::Verifier;
use crate::outputs::transport::tls::{
    CERTIFICATE, Material, Session, TlsError, Verification, identity,
};

/// Creates client sessions. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Connector(Arc<ClientConfig>);

/// Creates server sessions. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Acceptor {
    config: Arc<ServerConfig>,
    /// `None` if clients need no certificate.
    verifier: Option<Arc<ClientVerifier>>,
}

impl Connector {
    /// Fails if a certificate or key is invalid, or if they do not match.
    pub fn new(material: &Material, verification: Verification) -> Result<Self, TlsError> {
        let bundle = Bundle::parse(material.authorities.as_deref())?;
        let mut own = material.identity.as_ref().map(identity::parse).transpose()?;
        if let Some(own) = &mut own {
            identity::complete(&mut own.cert, &bundle);
        }

        let builder = ClientConfig::builder_with_provider(Arc::new(provider()))
            .with_safe_default_protocol_versions()
            .map_err(|error| TlsError::unusable("TLS provider")(error.to_string()))?;
        let verifier = Arc::new(Verifier::new(bundle, verification)?);
        let verified = builder.dangerous().with_custom_certificate_verifier(verifier);
        let mut config = match own {
            Some(own) => verified.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
            None => verified.with_no_client_auth(),
        };
        // A resumed session would skip certificate verification.
        config.resumption = Resumption::disabled();
        Ok(Self(Arc::new(config)))
    }

    /// Returns the rustls configuration, for clients that do their own I/O.
    pub fn into_config(self) -> Arc<ClientConfig> {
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
    pub fn new(material: &Material) -> Result<Self, TlsError> {
        let provider = Arc::new(provider());
        let Some(identity) = &material.identity else {
            return Err(TlsError::unusable(CERTIFICATE)(
                "a server certificate is required".to_owned(),
            ));
        };
        let own = SingleCertAndKey::from(identity::parse(identity)?);

        let builder = ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(|error| TlsError::unusable("TLS provider")(error.to_string()))?;
        let verifier = match &material.authorities {
            Some(file) => Some(Arc::new(ClientVerifier::new(file, provider)?)),
            None => None,
        };
        let builder = match verifier.clone() {
            Some(verifier) => builder.with_client_cert_verifier(verifier),
            None => builder.with_no_client_auth(),
        };

        let mut config = builder.with_cert_resolver(Arc::new(own));
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Self { config: Arc::new(config), verifier })
    }

    /// Whether both admit the same clients.
    pub fn has_authorities_of(&self, other: &Self) -> bool {
        self.verifier == other.verifier
    }

    /// Whether a client with this `chain` of certificates could connect now.
    pub fn admits(&self, chain: &[CertificateDer<'_>]) -> bool {
        let Some(verifier) = &self.verifier else { return true };
        let Some((leaf, intermediates)) = chain.split_first() else { return false };
        verifier.verify_client_cert(leaf, intermediates, UnixTime::now()).is_ok()
    }

    /// Like [`Acceptor::admits`], for a session that an earlier acceptor has started.
    #[cfg(feature = "receiver")]
    pub(crate) fn admits_peer_of(&self, session: &Session) -> bool {
        self.admits(session.peer_chain())
    }

    /// Returns the rustls configuration, for servers that do their own I/O.
    pub fn to_config(&self) -> ServerConfig {
        ServerConfig::clone(&self.config)
    }

    /// Starts a session for a newly accepted client.
    #[cfg(feature = "receiver")]
    pub(crate) fn start(&self) -> Result<Session, TlsError> {
        let connection = rustls::ServerConnection::new(self.config.clone())
            .map_err(|error| TlsError::unusable("TLS session")(error.to_string()))?;
        Ok(Session::new(connection.into()))
    }
}
