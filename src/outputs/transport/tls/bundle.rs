//! The certificates of a CA file, and the chains that they form.

use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, UnixTime};

use crate::outputs::transport::tls::certificate::Certificate;
use crate::outputs::transport::tls::roots::Roots;
use crate::outputs::transport::tls::{AUTHORITIES, TlsError, pem};

/// The certificates that the user trusts explicitly. The system's roots are never among them.
#[derive(Debug, PartialEq)]
pub(super) struct Bundle(Vec<CertificateDer<'static>>);

impl Bundle {
    /// Without a file, the bundle is empty.
    pub(super) fn parse(file: Option<&[u8]>) -> Result<Self, TlsError> {
        let certificates = file.map_or(Ok(Vec::new()), pem::certificates);
        certificates.map(Self).map_err(|reason| TlsError::unusable(AUTHORITIES)(reason.to_owned()))
    }

    pub(super) fn roots(&self) -> Result<Roots, TlsError> {
        let mut roots = Roots::empty();
        for certificate in &self.0 {
            let added = roots.add(certificate.clone());
            added.map_err(|_| TlsError::unusable(AUTHORITIES)(pem::DAMAGED.to_owned()))?;
        }
        Ok(roots)
    }

    /// Whether `certificate` itself is trusted. A CA with name constraints cannot vouch for
    /// arbitrary names, so it is not trusted as a server.
    pub(super) fn pins(&self, certificate: &CertificateDer<'_>) -> bool {
        self.0.iter().any(|own| own == certificate)
            && webpki::anchor_from_trusted_cert(certificate)
                .is_ok_and(|anchor| anchor.name_constraints.is_none())
    }

    /// Returns the issuer of `certificate`, then that one's issuer, and so on as far as the bundle
    /// has them. This proves nothing: a signature with an unsupported algorithm counts as a link,
    /// because a server may support it.
    pub(super) fn issuers(&self, certificate: &Certificate, now: UnixTime) -> Vec<Certificate> {
        let mut unused: Vec<_> =
            self.0.iter().filter_map(|der| Certificate::parse(der).ok()).collect();
        let mut chain = Vec::new();

        while !chain.last().is_some_and(Certificate::is_self_issued) {
            let top = chain.last().unwrap_or(certificate);
            let Some(position) = best_issuer(top, &unused, now) else { break };
            chain.push(unused.remove(position));
        }
        chain
    }
}

/// A file can have several CAs of one name, after a renewal or if one is cross-signed.
fn best_issuer(subject: &Certificate, candidates: &[Certificate], now: UnixTime) -> Option<usize> {
    let named = candidates.iter().enumerate().filter(|(_, it)| subject.names_as_issuer(it));
    let ranked = named.filter_map(|(position, candidate)| {
        let signature = subject.check_signature(candidate);
        if signature == Err(CertificateError::BadSignature.into()) {
            return None;
        }
        let flaws =
            [signature.is_err(), candidate.check_dates(now).is_err(), !candidate.is_self_issued()];
        Some((flaws, position))
    });
    ranked.min().map(|(_, position)| position)
}
