//! The checks of one certificate that webpki does not make: it reads neither version 1 nor a common
//! name, and ignores key usage and all properties of a trusted CA. The rules are those of
//! `openssl verify -purpose sslserver`, or stricter.

use rustls::pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::{CertificateError, Error};
use x509_cert::Version;
use x509_cert::der::asn1::{AnyRef, BitStringRef};
use x509_cert::der::oid::db::{rfc4519, rfc5280};
use x509_cert::der::oid::{AssociatedOid, ObjectIdentifier};
use x509_cert::der::{self, Decode, Encode, Tag, TagNumber, Tagged};
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::name::DirectoryString;
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, KeyUsage};

use crate::outputs::transport::tls::defect::{Defect, IssuerDefect};
use crate::outputs::transport::tls::provider::ALGORITHMS;

/// The predecessor of the extended key usage, which OpenSSL and Java still enforce.
const NETSCAPE_TYPE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.113730.1.1");
const NETSCAPE_SERVER_BIT: usize = 1;

const KEY_CERT_SIGN_BIT: usize = 5;
const EXTENSIONS_TAG: Tag = Tag::ContextSpecific { constructed: true, number: TagNumber(3) };

/// The extensions that may be critical. No particular policy is required, so any will do.
const UNDERSTOOD: [ObjectIdentifier; 6] = [
    rfc5280::ID_CE_BASIC_CONSTRAINTS,
    rfc5280::ID_CE_CERTIFICATE_POLICIES,
    rfc5280::ID_CE_EXT_KEY_USAGE,
    rfc5280::ID_CE_KEY_USAGE,
    rfc5280::ID_CE_NAME_CONSTRAINTS,
    rfc5280::ID_CE_SUBJECT_ALT_NAME,
];

/// A parsed certificate of version 1 or 3. Parsing verifies nothing.
pub(super) struct Certificate {
    pub(super) der: CertificateDer<'static>,
    key: SubjectPublicKeyInfoDer<'static>,
    parsed: x509_cert::Certificate,
}

impl Certificate {
    pub(super) fn parse(der: &CertificateDer<'_>) -> Result<Self, Error> {
        // This also refuses version 2, and version 1 with extensions.
        let key = public_key(der)?;
        let parsed = x509_cert::Certificate::from_der(der).map_err(malformed)?;
        Ok(Self { der: der.clone().into_owned(), key, parsed })
    }

    pub(super) fn is_version_1(&self) -> bool {
        self.parsed.tbs_certificate().version() == Version::V1
    }

    pub(super) fn names_as_issuer(&self, issuer: &Self) -> bool {
        self.parsed.tbs_certificate().issuer() == issuer.parsed.tbs_certificate().subject()
    }

    pub(super) fn is_self_issued(&self) -> bool {
        self.names_as_issuer(self)
    }

    /// Whether nothing but its signature distinguishes it from a self-signed certificate.
    pub(super) fn appears_self_signed(&self) -> bool {
        self.is_self_issued() && self.find(rfc5280::ID_CE_AUTHORITY_KEY_IDENTIFIER).is_none()
    }

    pub(super) fn has_alternative_names(&self) -> bool {
        self.find(rfc5280::ID_CE_SUBJECT_ALT_NAME).is_some()
    }

    pub(super) fn has_name_constraints(&self) -> bool {
        self.find(rfc5280::ID_CE_NAME_CONSTRAINTS).is_some()
    }

    /// Returns the most specific common name, as Java does. It is empty if there is none.
    pub(super) fn common_name(&self) -> String {
        let subject = self.parsed.tbs_certificate().subject();
        let last = subject.iter().filter(|part| part.oid == rfc4519::COMMON_NAME).last();
        let text = last.and_then(|part| DirectoryString::try_from(&part.value).ok());
        text.map(String::from).unwrap_or_default()
    }

    /// As in OpenSSL and Java, a common name never stands for an IP address.
    pub(super) fn check_common_name(&self, expected: &ServerName<'_>) -> Result<(), Error> {
        let presented = self.common_name();
        match expected {
            ServerName::DnsName(host) if matches_host(&presented, host.as_ref()) => Ok(()),
            _ => Err(Defect::common_name(&expected.to_str(), &presented).into()),
        }
    }

    pub(super) fn check_dates(&self, time: UnixTime) -> Result<(), CertificateError> {
        let validity = self.parsed.tbs_certificate().validity();
        let not_before = UnixTime::since_unix_epoch(validity.not_before.to_unix_duration());
        let not_after = UnixTime::since_unix_epoch(validity.not_after.to_unix_duration());

        if time < not_before {
            return Err(CertificateError::NotValidYetContext { time, not_before });
        }
        if time >= not_after {
            return Err(CertificateError::ExpiredContext { time, not_after });
        }
        Ok(())
    }

    /// Checks that the key of `issuer` has signed this certificate.
    pub(super) fn check_signature(&self, issuer: &Self) -> Result<(), Error> {
        if self.parsed.signature_algorithm() != self.parsed.tbs_certificate().signature() {
            return Err(CertificateError::BadEncoding.into());
        }

        // The signature covers the original bytes, which encoding `parsed` need not reproduce.
        let parts = Vec::<AnyRef<'_>>::from_der(&self.der).map_err(malformed)?;
        let [body, algorithm, _] = parts[..] else {
            return Err(CertificateError::BadEncoding.into());
        };
        let body = body.to_der().map_err(malformed)?;
        let signature = self.parsed.signature().as_bytes().ok_or(CertificateError::BadEncoding)?;

        let mut algorithms = ALGORITHMS.all.to_vec();
        algorithms.retain(|known| *known.signature_alg_id() == *algorithm.value());
        verify_signature(&issuer.key, &algorithms, &body, signature)
    }

    /// Checks that a TLS server may present this certificate.
    pub(super) fn check_as_server(&self, now: UnixTime) -> Result<(), Error> {
        self.check_dates(now)?;
        if self.has_unknown_critical_extension() {
            return Err(Defect::CriticalExtension.into());
        }

        let key_fits = self.permits(|usage: KeyUsage| {
            usage.digital_signature() || usage.key_encipherment() || usage.key_agreement()
        });
        let type_fits = self.find(NETSCAPE_TYPE).is_none_or(|extension| {
            let types = BitStringRef::from_der(extension.extn_value.as_bytes());
            types.is_ok_and(|types| types.bits().nth(NETSCAPE_SERVER_BIT) == Some(true))
        });
        if !(key_fits && type_fits && self.permits_servers()) {
            return Err(CertificateError::InvalidPurpose.into());
        }
        Ok(())
    }

    /// Checks that this certificate may vouch for a server through `cas_below` other CAs.
    pub(super) fn check_as_issuer(
        &self,
        cas_below: usize,
        now: UnixTime,
    ) -> Result<(), IssuerDefect> {
        // Old roots have no basic constraints.
        let is_old_root =
            self.is_self_issued() && (self.is_version_1() || self.find(KeyUsage::OID).is_some());
        let is_marked = is_old_root || self.find(BasicConstraints::OID).is_some();
        let is_within_length = |limits: BasicConstraints| {
            limits.path_len_constraint.is_none_or(|most| cas_below <= usize::from(most))
        };

        if !is_marked || !self.permits(|limits: BasicConstraints| limits.ca) {
            Err(IssuerDefect::NoAuthority)
        } else if self.check_dates(now).is_err() {
            Err(IssuerDefect::Dates)
        } else if !self.permits(|usage: KeyUsage| usage.key_cert_sign()) || !self.permits_servers()
        {
            Err(IssuerDefect::Usage)
        } else if !self.permits(is_within_length) {
            Err(IssuerDefect::PathLength)
        } else if self.has_unknown_critical_extension() {
            Err(IssuerDefect::CriticalExtension)
        } else {
            Ok(())
        }
    }

    fn permits_servers(&self) -> bool {
        self.permits(|usage: ExtendedKeyUsage| usage.0.contains(&rfc5280::ID_KP_SERVER_AUTH))
    }

    /// A missing extension permits everything, and a malformed or repeated one nothing.
    fn permits<'a, T>(&'a self, is_permitted: impl FnOnce(T) -> bool) -> bool
    where
        T: Decode<'a> + AssociatedOid,
    {
        match self.parsed.tbs_certificate().get_extension::<T>() {
            Ok(Some((_is_critical, extension))) => is_permitted(extension),
            Ok(None) => true,
            Err(_) => false,
        }
    }

    fn has_unknown_critical_extension(&self) -> bool {
        self.extensions().any(|it| it.critical && !UNDERSTOOD.contains(&it.extn_id))
    }

    fn find(&self, id: ObjectIdentifier) -> Option<&Extension> {
        self.extensions().find(|extension| extension.extn_id == id)
    }

    fn extensions(&self) -> impl Iterator<Item = &Extension> {
        self.parsed.tbs_certificate().extensions().into_iter().flatten()
    }
}

/// Whether neither its basic constraints nor its key usage forbid `certificate` to sign others.
pub(super) fn may_sign(certificate: &CertificateDer<'_>) -> bool {
    let Ok(extensions) = extensions_of(certificate) else { return false };
    extensions.iter().all(|extension| {
        let value = extension.extn_value.as_bytes();
        if extension.extn_id == BasicConstraints::OID {
            // The flag comes first, unless it is false. A path length of any size may follow.
            let fields = Vec::<AnyRef<'_>>::from_der(value).unwrap_or_default();
            fields.first().is_some_and(|ca| ca.tag() == Tag::Boolean && ca.value() != [0])
        } else if extension.extn_id == KeyUsage::OID {
            let usages = BitStringRef::from_der(value);
            usages.is_ok_and(|usages| usages.bits().nth(KEY_CERT_SIGN_BIT) == Some(true))
        } else {
            true
        }
    })
}

/// Parses nothing else, because webpki accepts some CAs that [`Certificate::parse`] refuses.
fn extensions_of(certificate: &CertificateDer<'_>) -> der::Result<Vec<Extension>> {
    let parts = Vec::<AnyRef<'_>>::from_der(certificate)?;
    let body = parts.first().ok_or(der::ErrorKind::Failed)?;
    let fields: Vec<AnyRef<'_>> = body.decode_as()?;
    match fields.last() {
        Some(field) if field.tag() == EXTENSIONS_TAG => Vec::from_der(field.value()),
        Some(_) | None => Ok(Vec::new()),
    }
}

/// Returns the key in a certificate of version 1 or 3, which this neither checks nor trusts.
pub(super) fn public_key(
    certificate: &CertificateDer<'_>,
) -> Result<SubjectPublicKeyInfoDer<'static>, Error> {
    let parts =
        webpki::anchor_from_trusted_cert(certificate).map_err(|_| CertificateError::BadEncoding)?;
    let key = AnyRef::new(Tag::Sequence, &parts.subject_public_key_info).map_err(malformed)?;
    Ok(key.to_der().map_err(malformed)?.into())
}

/// Verifies a signature with the one of `algorithms` that fits the type of `key`.
pub(super) fn verify_signature(
    key: &SubjectPublicKeyInfoDer<'_>,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> Result<(), Error> {
    let key =
        webpki::RawPublicKeyEntity::try_from(key).map_err(|_| CertificateError::BadEncoding)?;
    for algorithm in algorithms {
        match key.verify_signature(*algorithm, message, signature) {
            Ok(()) => return Ok(()),
            Err(webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_)) => {}
            Err(_) => return Err(CertificateError::BadSignature.into()),
        }
    }
    Err(Defect::Algorithm.into())
}

/// A wildcard stands for the whole first label, and at least two labels must follow it.
fn matches_host(pattern: &str, host: &str) -> bool {
    let Some(domain) = pattern.strip_prefix("*.") else {
        return pattern.eq_ignore_ascii_case(host);
    };
    let is_ordinary = !host.contains('_') && !host.ends_with('.');
    let is_below = host.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain));
    is_ordinary && is_below && domain.contains('.')
}

fn malformed(_: der::Error) -> Error {
    CertificateError::BadEncoding.into()
}
