//! Turns a TLS error into its cause and fix, for logs, statistics and `doctor`.

use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError, Error};

use crate::outputs::transport::tls::defect;

/// How many of a certificate's names a message lists.
const NAMES_MAX: usize = 8;

const BAD_SIGNATURE: &str = "a signature does not match; check that the CA file has the current \
    CA, that the peer's key belongs to its certificate, and that RSA keys have at least 2,048 bits";

/// Describes the cause of `error` and how to fix it. `is_client` says which side saw the error, and
/// so whose options can fix it.
pub fn explain(error: &Error, is_client: bool) -> String {
    if let Some(defect) = defect::of(error) {
        return format!("TLS: invalid peer certificate: {defect}");
    }

    let text = match error {
        Error::InvalidCertificate(error) => {
            return format!("TLS: invalid peer certificate: {}", certificate(error, is_client));
        }
        Error::InvalidMessage(_) => {
            return format!("invalid TLS data: {error}; check that the peer has TLS enabled");
        }
        Error::AlertReceived(AlertDescription::UnknownCA) if is_client => {
            "the server does not trust the client certificate's CA; check tls.certificate_file"
        }
        Error::AlertReceived(AlertDescription::UnknownCA) => {
            "the client does not trust the server certificate's CA; set tls.ca_file on the client"
        }
        Error::AlertReceived(
            AlertDescription::BadCertificate
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnsupportedCertificate,
        ) if is_client => "the server rejected the client certificate; check tls.certificate_file",
        Error::AlertReceived(AlertDescription::BadCertificate) => {
            "the client rejected the server certificate; check that it names the host in the \
             client's URL"
        }
        Error::AlertReceived(AlertDescription::CertificateRequired) => {
            "the server requires a client certificate; set tls.certificate_file and tls.key_file"
        }
        Error::AlertReceived(AlertDescription::CertificateExpired) => {
            "the peer says that our certificate has expired; renew it or check the clocks"
        }
        Error::AlertReceived(AlertDescription::HandshakeFailure) if is_client => {
            "the server ended the handshake (HandshakeFailure); it may require a client \
             certificate in tls.certificate_file, or have an unsupported key (DSA or P-521) or \
             only old ciphers"
        }
        Error::NoCertificatesPresented if !is_client => {
            "no client certificate; set tls.certificate_file and tls.key_file on the client"
        }
        other => return format!("TLS: {other}"),
    };
    format!("TLS: {text}")
}

fn certificate(error: &CertificateError, is_client: bool) -> String {
    match error {
        CertificateError::UnknownIssuer => {
            let bundle = if is_client { "tls.ca_file" } else { "the client CA file" };
            format!("signed by an unknown CA; add the CA to {bundle}")
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            // rustls formats each name as `DnsName("host")` or `IpAddress(address)`.
            let names = presented.iter().take(NAMES_MAX).map(|name| {
                name.split_once('(').map_or(&**name, |(_, rest)| rest.trim_matches(['"', ')']))
            });
            format!(
                "not valid for name {}, but for {}; use such a host or set tls.server_name, or \
                 with a private CA tls.verify_name=false",
                expected.to_str(),
                Vec::from_iter(names).join(", ")
            )
        }
        CertificateError::ExpiredContext { not_after, .. } => {
            format!(
                "certificate expired at {}; renew it or check the system clock",
                date(*not_after)
            )
        }
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!(
                "certificate not valid yet, but from {}; check the system clock",
                date(*not_before)
            )
        }
        CertificateError::Expired => "certificate expired before it began; reissue it".to_owned(),
        CertificateError::BadSignature => BAD_SIGNATURE.to_owned(),
        CertificateError::BadEncoding => "it is malformed; reissue it".to_owned(),
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            let role = if is_client { "server" } else { "client" };
            format!(
                "its key usage excludes a TLS {role}; reissue it with keyUsage=digitalSignature \
                 and extendedKeyUsage={role}Auth"
            )
        }
        CertificateError::Other(cause) => format!("it is malformed ({cause}); reissue it"),
        other => other.to_string(),
    }
}

fn date(time: UnixTime) -> jiff::Timestamp {
    jiff::Timestamp::from_second(time.as_secs().cast_signed()).unwrap_or(jiff::Timestamp::MAX)
}
