//! A listener's TLS configuration and bearer tokens.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use logdrive::internals::cli::connection::private_file;
use logdrive::internals::cli::connection::tls::{Acceptor, Files};
use ring::digest;
use rustls::pki_types::CertificateDer;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

pub(super) struct Tls {
    /// Decides which clients are admitted.
    pub acceptor: Acceptor,
    /// Makes the handshakes by those rules.
    pub handshaker: TlsAcceptor,
}

impl Tls {
    pub(crate) fn read(files: &Files, is_http: bool) -> Result<Self, Box<dyn Error>> {
        let acceptor = Acceptor::new(&files.read()?).map_err(|error| files.locate(error))?;
        let mut server = acceptor.to_config();
        if is_http {
            server.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        }
        Ok(Self { acceptor, handshaker: TlsAcceptor::from(Arc::new(server)) })
    }
}

/// The certificates with which a client has connected.
pub(super) struct ClientCertificates {
    pub chain: Vec<CertificateDer<'static>>,
    /// Reports each change of the CAs since the handshake began.
    pub tls: watch::Receiver<Tls>,
}

impl ClientCertificates {
    /// Waits until the listener's CAs no longer admit the client.
    pub(crate) async fn distrust(mut self) {
        while self.tls.changed().await.is_ok() {
            if !self.tls.borrow_and_update().acceptor.admits(&self.chain) {
                return;
            }
        }
    }
}

/// Digests of the valid tokens, if any is required. Comparing digests keeps timing from revealing a
/// token.
pub(super) struct Tokens(Option<Vec<digest::Digest>>);

impl Tokens {
    /// Reads the file at the start, when an empty one is taken for an accident.
    pub(crate) fn read(file: Option<&Path>) -> Result<Self, Box<dyn Error>> {
        let Some(path) = file else { return Ok(Self(None)) };
        let tokens = read_tokens(path)?;
        if tokens.is_empty() {
            return Err(format!("{} contains no token: write one per line", path.display()).into());
        }
        Ok(Self(Some(tokens)))
    }

    /// Reads the file again. An emptied one admits nobody.
    pub(crate) fn reload(file: Option<&Path>) -> Result<Self, Box<dyn Error>> {
        file.map(read_tokens).transpose().map(Self)
    }

    /// Whether a request with this `Authorization` header is allowed.
    pub(crate) fn allows(&self, authorization: &str) -> bool {
        let Some(tokens) = &self.0 else { return true };
        let (scheme, token) = authorization.split_once(' ').unwrap_or_default();
        let given = digest::digest(&digest::SHA256, token.trim().as_bytes());
        scheme.eq_ignore_ascii_case("bearer")
            && tokens.iter().any(|valid| valid.as_ref() == given.as_ref())
    }
}

fn read_tokens(path: &Path) -> Result<Vec<digest::Digest>, Box<dyn Error>> {
    let text = private_file::read(path)?;
    let lines = text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    let tokens = lines.filter(|line| !line.is_empty() && !line.starts_with(b"#"));
    Ok(tokens.map(|token| digest::digest(&digest::SHA256, token)).collect())
}
