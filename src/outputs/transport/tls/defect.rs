//! The defects of a peer's certificate for which rustls has no words, and how to fix each.

use std::sync::Arc;

use rustls::{CertificateError, Error, OtherError};

/// How much of a name in a certificate a message shows.
const NAME_CHARS_MAX: usize = 100;

/// Why a certificate is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Defect {
    #[error(
        "it has no subjectAltName; add its CA to tls.ca_file so that its common name counts, or \
         reissue it with `openssl req -x509 -addext subjectAltName=DNS:HOST ...`"
    )]
    NoSubjectAltName,
    #[error(
        "not valid for name {expected}: it has no subjectAltName, and {presented}; set \
         tls.server_name or tls.verify_name=false, or reissue it with `openssl req -x509 -addext \
         subjectAltName=DNS:HOST ...` or `keytool -ext SAN=dns:HOST ...`"
    )]
    CommonName { expected: String, presented: String },
    #[error(
        "it is a CA certificate; reissue it with `openssl req -x509 -addext \
         basicConstraints=critical,CA:FALSE ...`, or add the server certificate itself to \
         tls.ca_file"
    )]
    Authority,
    #[error(
        "it or a CA that was sent with it has X.509 version 1; reissue that certificate with an \
         extension such as basicConstraints, or add that CA to the CA file"
    )]
    Version,
    #[error(
        "it has X.509 version 1, and is damaged or signed by an unknown CA; add the CA that \
         signed it directly (with RSA, of at least 2,048 bits), or the certificate itself, to \
         tls.ca_file"
    )]
    UntrustedVersion1,
    #[error(
        "it has the same subject as its CA; reissue it with another, or add the certificate \
         itself to tls.ca_file"
    )]
    NamedLikeIssuer,
    #[error(
        "its chain uses a weak or unsupported algorithm, such as MD5, SHA-1, DSA, P-521 or ECDSA \
         with SHA-512; reissue it with SHA-256 and RSA, P-256 or P-384, or add the server \
         certificate itself to tls.ca_file"
    )]
    Algorithm,
    #[error("it has an unknown critical extension; reissue it without that extension")]
    CriticalExtension,
    #[error(
        "an issuer in its chain is not a CA, or has a key usage that excludes signing; if it is \
         meant to be your CA, reissue it with basicConstraints=CA:TRUE and keyUsage=keyCertSign"
    )]
    Signer,
    #[error("its issuer{name} {defect}, or add the server certificate itself to tls.ca_file")]
    Issuer { name: String, defect: IssuerDefect },
}

/// Why a certificate cannot vouch for another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum IssuerDefect {
    #[error("is not a CA; reissue the issuer with basicConstraints=CA:TRUE")]
    NoAuthority,
    #[error("has expired or is not valid yet; check the system clock, renew the CA")]
    Dates,
    #[error("has a key usage that excludes signing for servers; use another CA")]
    Usage,
    #[error("allows fewer intermediate CAs; use a shorter chain")]
    PathLength,
    #[error("has an unknown critical extension; use another CA")]
    CriticalExtension,
    #[error("has name constraints; reissue the certificate with a subjectAltName that they permit")]
    NameConstraints,
}

impl Defect {
    pub(super) fn common_name(expected: &str, presented: &str) -> Self {
        let presented = match presented {
            "" => "no common name".to_owned(),
            same if same == expected => "a common name does not count for an IP address".to_owned(),
            other => format!("its common name is{}", quoted(other)),
        };
        Self::CommonName { expected: expected.to_owned(), presented }
    }

    /// `name` is empty if it is unknown.
    pub(super) fn issuer(name: &str, defect: IssuerDefect) -> Self {
        Self::Issuer { name: quoted(name), defect }
    }

    fn from_webpki(error: &webpki::Error) -> Option<Self> {
        let issuer = |defect| Self::issuer("", defect);
        Some(match error {
            webpki::Error::CaUsedAsEndEntity => Self::Authority,
            webpki::Error::UnsupportedCertVersion => Self::Version,
            webpki::Error::UnsupportedCriticalExtension => Self::CriticalExtension,
            webpki::Error::EndEntityUsedAsCa => issuer(IssuerDefect::NoAuthority),
            webpki::Error::NameConstraintViolation => issuer(IssuerDefect::NameConstraints),
            webpki::Error::PathLenConstraintViolated => issuer(IssuerDefect::PathLength),
            _ => return None,
        })
    }
}

impl From<Defect> for Error {
    fn from(defect: Defect) -> Self {
        CertificateError::Other(OtherError(Arc::new(defect))).into()
    }
}

/// Returns the defect that has caused `error`, whether we or webpki have found it.
pub(super) fn of(error: &Error) -> Option<Defect> {
    let Error::InvalidCertificate(error) = error else { return None };
    match error {
        CertificateError::NotValidForNameContext { presented, .. } if presented.is_empty() => {
            Some(Defect::NoSubjectAltName)
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            Some(Defect::Algorithm)
        }
        CertificateError::Other(OtherError(cause)) => match cause.downcast_ref::<Defect>() {
            Some(own) => Some(own.clone()),
            None => Defect::from_webpki(cause.downcast_ref()?),
        },
        _ => None,
    }
}

/// Makes a peer's text safe to print, and puts a space before it unless it is empty.
fn quoted(name: &str) -> String {
    let shown: String = name.chars().take(NAME_CHARS_MAX).flat_map(char::escape_debug).collect();
    if shown.is_empty() { shown } else { format!(" `{shown}`") }
}
