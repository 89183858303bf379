//! Builds the client and server configurations.

use std::sync::Arc;

use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ServerConfig};

use crate::outputs::transport::tls::bundle::Bundle;
use crate::outputs::transport::tls::provider::provider;
use crate::outputs::transport::tls::verifier::Verifier;
use crate::outputs::transport::tls::{
    AUTHORITIES, CERTIFICATE, Material, Session, TlsError, Verification, identity,
};

/// Creates client sessions. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Connector(Arc<ClientConfig>);

/// Creates server sessions. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Acceptor(Arc<ServerConfig>);

impl Connector {
    /// Fails if a certificate or key is invalid, or if they do not match.
    pub(crate) fn new(material: &Material, verification: Verification) -> Result<Self, TlsError> {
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
        let own = SingleCertAndKey::from(identity::parse(identity)?);

        let builder = ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(|error| TlsError::unusable("TLS provider")(error.to_string()))?;
        let builder = match &material.authorities {
            Some(bundle) => {
                let roots = Arc::new(Bundle::parse(Some(bundle))?.roots()?);
                let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider)
                    .build()
                    .map_err(|error| TlsError::unusable(AUTHORITIES)(error.to_string()))?;
                builder.with_client_cert_verifier(verifier)
            }
            None => builder.with_no_client_auth(),
        };

        let mut config = builder.with_cert_resolver(Arc::new(own));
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
