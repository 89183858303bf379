//! Prepares our own certificate and key. Whether the certificate is valid is for the peer to judge.

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::sign::CertifiedKey;

use crate::outputs::transport::tls::bundle::Bundle;
use crate::outputs::transport::tls::certificate::{Certificate, public_key};
use crate::outputs::transport::tls::provider::load_key;
use crate::outputs::transport::tls::{CERTIFICATE, Identity, KEY, TlsError, pem};

/// Parses a chain and its key, and checks that they match.
pub(super) fn parse(identity: &Identity) -> Result<CertifiedKey, TlsError> {
    let bad_chain = |reason: &str| TlsError::unusable(CERTIFICATE)(reason.to_owned());
    let bad_key = |reason: &str| TlsError::unusable(KEY)(reason.to_owned());

    let chain = pem::certificates(&identity.certificates).map_err(bad_chain)?;
    let public = chain.first().and_then(|leaf| public_key(leaf).ok());
    let public = public.ok_or_else(|| bad_chain(pem::DAMAGED))?;

    let private = pem::key(&identity.key).map_err(bad_key)?;
    let key = load_key(private, &public).map_err(bad_key)?;
    Ok(CertifiedKey::new(chain, key))
}

/// Appends the intermediate CAs that `bundle` has for `chain`. The peer needs no root, and may have
/// a renewed copy of an expired CA.
pub(super) fn complete(chain: &mut Vec<CertificateDer<'static>>, bundle: &Bundle) {
    let Some(Ok(top)) = chain.last().map(Certificate::parse) else { return };
    let now = UnixTime::now();

    for issuer in bundle.issuers(&top, now) {
        if issuer.is_self_issued()
            || issuer.check_dates(now).is_err()
            || chain.contains(&issuer.der)
        {
            break;
        }
        chain.push(issuer.der);
    }
}
