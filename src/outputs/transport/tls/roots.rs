//! The trusted certificates, and which of them may sign others.
//!
//! webpki lets every trusted certificate sign, and ignores the key usage of intermediate CAs. As in
//! OpenSSL, Java and Go, one with `CA:FALSE`, or whose key usage forbids it, signs for nobody here.

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, Error, RootCertStore};
use webpki::{EndEntityCert, KeyUsage};

use crate::outputs::transport::tls::certificate::may_sign;
use crate::outputs::transport::tls::defect::Defect;
use crate::outputs::transport::tls::provider::ALGORITHMS;

#[derive(Debug)]
pub(super) struct Roots {
    /// All of them, beginning with the `leaves`.
    store: RootCertStore,
    /// Those that vouch only for themselves.
    leaves: Vec<CertificateDer<'static>>,
}

impl Roots {
    pub(super) fn empty() -> Self {
        Self { store: RootCertStore::empty(), leaves: Vec::new() }
    }

    pub(super) fn add(&mut self, certificate: CertificateDer<'static>) -> Result<(), Error> {
        self.store.add(CertificateDer::from(&*certificate))?;
        if !may_sign(&certificate) {
            self.store.roots.rotate_right(1);
            self.leaves.push(certificate);
        }
        Ok(())
    }

    /// A chain that is valid for this store must still pass [`Roots::check_signers`].
    pub(super) fn store(&self) -> &RootCertStore {
        &self.store
    }

    /// Checks that a valid chain stays valid without the certificates that may not sign.
    pub(super) fn check_signers(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: KeyUsage,
        now: UnixTime,
    ) -> Result<(), Error> {
        let signers = Vec::from_iter(intermediates.iter().filter(|it| may_sign(it)).cloned());
        let may_all_sign = self.leaves.is_empty() && signers.len() == intermediates.len();
        let is_trusted_itself = self.leaves.iter().any(|trusted| trusted == leaf);
        if may_all_sign || is_trusted_itself {
            return Ok(());
        }

        let anchors = &self.store.roots[self.leaves.len()..];
        let leaf = EndEntityCert::try_from(leaf).map_err(|_| CertificateError::BadEncoding)?;
        let path = leaf.verify_for_usage(ALGORITHMS.all, anchors, &signers, now, usage, None, None);
        path.map(drop).map_err(|_| Defect::Signer.into())
    }
}
