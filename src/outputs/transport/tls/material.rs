//! Reads the CA bundle, certificate chain and key files, without parsing them.
//!
//! A reload compares the contents to detect changes.

use std::fmt;
use std::path::PathBuf;

use zeroize::Zeroizing;

use crate::outputs::transport::private_file::{Unreadable, read};
use crate::outputs::transport::tls::{AUTHORITIES, CERTIFICATE, KEY, TlsError};

/// The paths of the TLS files.
///
/// ```
/// # #[cfg(feature = "receiver")] {
/// use logdrive::receiver::{Options, TlsFiles};
///
/// let mut options = Options::new(([127, 0, 0, 1], 9092).into(), "logs");
/// let identity = Some(("server.pem".into(), "server.key".into()));
/// options.tls = Some(TlsFiles { identity, authorities: None });
/// # }
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Files {
    /// The CAs that may sign the peer's certificate. `None` selects the system's roots.
    pub authorities: Option<PathBuf>,
    /// Our certificate chain and its private key.
    pub identity: Option<(PathBuf, PathBuf)>,
}

/// The contents of the TLS files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Material {
    /// The CA bundle, if one is configured.
    pub authorities: Option<Vec<u8>>,
    /// Our certificate and key, if they are configured.
    pub identity: Option<Identity>,
}

/// A certificate and its key.
#[derive(Clone, PartialEq, Eq)]
pub struct Identity {
    /// The chain, starting with our own certificate.
    pub certificates: Vec<u8>,
    /// The private key, which is wiped from memory when dropped.
    pub key: Zeroizing<Vec<u8>>,
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity").finish_non_exhaustive()
    }
}

impl Files {
    /// Reads all the files. May block.
    pub fn read(&self) -> Result<Material, Unreadable> {
        let authorities = self.authorities.as_deref().map(read).transpose()?;
        let identity = match &self.identity {
            Some((certificates, key)) => {
                Some(Identity { certificates: read(certificates)?.to_vec(), key: read(key)? })
            }
            None => None,
        };
        Ok(Material { authorities: authorities.map(|bytes| bytes.to_vec()), identity })
    }

    /// Adds the path of the offending file to an error.
    pub fn locate(&self, error: TlsError) -> TlsError {
        let TlsError::Unusable { what, reason } = error else { return error };
        let (certificate, key) = self.identity.as_ref().map(|(chain, key)| (chain, key)).unzip();
        let path = match what {
            AUTHORITIES => self.authorities.as_ref(),
            CERTIFICATE => certificate,
            KEY => key,
            _ => None,
        };
        let place = path.map(|path| format!("{}: ", path.display())).unwrap_or_default();
        TlsError::Unusable { what, reason: format!("{place}{reason}") }
    }
}
