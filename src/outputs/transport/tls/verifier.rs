//! Decides whether to trust a server.
//!
//! A certificate passes by the rules of the web, which webpki implements, or else by those for
//! private certificates. These admit version 1, a common name in place of a subjectAltName, and
//! `tls.verify_name=false`. In return, only `tls.ca_file` can vouch for the certificate, and the
//! CAs in that file are checked too.
//!
//! The server must always prove that it holds the certificate's key.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::verify_tls13_signature_with_raw_key;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, PeerMisbehaved, SignatureScheme};

use crate::outputs::transport::tls::bundle::Bundle;
use crate::outputs::transport::tls::certificate::{Certificate, public_key, verify_signature};
use crate::outputs::transport::tls::defect::{Defect, IssuerDefect};
use crate::outputs::transport::tls::provider::ALGORITHMS;
use crate::outputs::transport::tls::roots::Roots;
use crate::outputs::transport::tls::{TlsError, Verification, defect};

#[derive(Debug)]
pub(super) struct Verifier {
    verification: Verification,
    bundle: Bundle,
    /// The bundle, the system's roots, or both.
    roots: Roots,
}

/// What a server has presented, and what that must be valid for.
struct Presented<'a> {
    leaf: &'a CertificateDer<'a>,
    intermediates: &'a [CertificateDer<'a>],
    name: &'a ServerName<'a>,
    now: UnixTime,
}

impl Verifier {
    pub(super) fn new(bundle: Bundle, verification: Verification) -> Result<Self, TlsError> {
        let mut roots = bundle.roots()?;
        let trusts_system = match verification {
            Verification::Full => roots.store().is_empty(),
            Verification::WithSystemRoots => true,
            Verification::WithoutName | Verification::Off => false,
        };

        if trusts_system {
            // `add_parsable_certificates` would call the application's logger, even during exit.
            for authority in rustls_native_certs::load_native_certs().certs {
                let _skipped_if_unparsable = roots.add(authority);
            }
            if roots.store().is_empty() {
                return Err(TlsError::NoSystemRoots);
            }
        }
        Ok(Self { verification, bundle, roots })
    }

    /// Applies the rules of the web. A certificate that is itself in the bundle may be marked as a
    /// CA, or list no names, as those of `openssl req -x509` do.
    fn check_as_public(&self, presented: &Presented<'_>) -> Result<(), Error> {
        let waive = |waived: Defect, outcome: Result<(), Error>| match outcome {
            Err(error)
                if defect::of(&error) == Some(waived) && self.bundle.pins(presented.leaf) =>
            {
                Ok(())
            }
            other => other,
        };

        // webpki checks the validity period before the CA flag.
        waive(Defect::Authority, self.check_path(presented))?;
        waive(Defect::NoSubjectAltName, check_alternative_names(presented))?;

        let Presented { leaf, intermediates, now, .. } = *presented;
        let usage = webpki::KeyUsage::server_auth();
        waive(Defect::Signer, self.roots.check_signers(leaf, intermediates, usage, now))
    }

    /// Applies the rules for private certificates.
    fn check_as_private(&self, presented: &Presented<'_>) -> Result<(), Error> {
        let leaf = Certificate::parse(presented.leaf)?;
        let is_pinned = self.bundle.pins(presented.leaf);
        let issuers = if is_pinned { Vec::new() } else { self.signers(&leaf, presented)? };

        if self.verification != Verification::WithoutName {
            if leaf.has_alternative_names() {
                check_alternative_names(presented)?;
            } else {
                leaf.check_common_name(presented.name)?;
            }
        }
        leaf.check_as_server(presented.now)?;
        if !is_pinned && leaf.appears_self_signed() {
            return Err(Defect::NamedLikeIssuer.into());
        }

        for (cas_below, issuer) in issuers.iter().enumerate() {
            let blame = |defect| Defect::issuer(&issuer.common_name(), defect);
            issuer.check_as_issuer(cas_below, presented.now).map_err(blame)?;
            // webpki applies name constraints only to alternative names.
            if issuer.has_name_constraints() && !leaf.has_alternative_names() {
                return Err(blame(IssuerDefect::NameConstraints).into());
            }
        }
        Ok(())
    }

    /// Returns the chain above `leaf`, whose signatures are verified up to a CA in the bundle.
    fn signers(
        &self,
        leaf: &Certificate,
        presented: &Presented<'_>,
    ) -> Result<Vec<Certificate>, Error> {
        let mut chain =
            if leaf.is_version_1() { Vec::new() } else { self.intermediates_on_path(presented)? };

        let top = chain.last().unwrap_or(leaf);
        let trusted = self.bundle.issuers(top, presented.now);
        match trusted.first() {
            Some(issuer) => top.check_signature(issuer)?,
            None if leaf.is_version_1() => return Err(Defect::UntrustedVersion1.into()),
            None if !leaf.has_alternative_names() => return Err(Defect::NoSubjectAltName.into()),
            None => return Err(CertificateError::UnknownIssuer.into()),
        }

        chain.extend(trusted);
        Ok(chain)
    }

    fn check_path(&self, presented: &Presented<'_>) -> Result<(), Error> {
        verify_server_cert_signed_by_trust_anchor(
            &ParsedCertificate::try_from(presented.leaf)?,
            self.roots.store(),
            presented.intermediates,
            presented.now,
            ALGORITHMS.all,
        )
    }

    fn intermediates_on_path(&self, presented: &Presented<'_>) -> Result<Vec<Certificate>, Error> {
        // Only rustls translates webpki's errors into alerts, and only webpki returns the path.
        self.check_path(presented)?;

        let leaf = webpki::EndEntityCert::try_from(presented.leaf)
            .map_err(|_| CertificateError::BadEncoding)?;
        let path = leaf.verify_for_usage(
            ALGORITHMS.all,
            &self.roots.store().roots,
            presented.intermediates,
            presented.now,
            webpki::KeyUsage::server_auth(),
            None,
            None,
        );
        let path = path.map_err(|_| CertificateError::UnknownIssuer)?;
        path.intermediate_certificates().map(|it| Certificate::parse(&it.der())).collect()
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let presented = Presented { leaf, intermediates, name, now };
        match self.verification {
            Verification::Off => {}
            Verification::WithoutName => self.check_as_private(&presented)?,
            Verification::Full | Verification::WithSystemRoots => {
                if let Err(error) = self.check_as_public(&presented) {
                    let may_be_private = self.bundle.pins(leaf)
                        || matches!(
                            defect::of(&error),
                            Some(Defect::Version | Defect::NoSubjectAltName)
                        );
                    if !may_be_private {
                        return Err(error);
                    }
                    self.check_as_private(&presented)?;
                }
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let offered = ALGORITHMS.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
        let (_, algorithms) =
            offered.ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;

        verify_signature(&public_key(certificate)?, algorithms, message, signed.signature())?;
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(message, &public_key(certificate)?, signed, &ALGORITHMS)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ALGORITHMS.supported_schemes()
    }
}

fn check_alternative_names(presented: &Presented<'_>) -> Result<(), Error> {
    verify_server_name(&ParsedCertificate::try_from(presented.leaf)?, presented.name)
}
