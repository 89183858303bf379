//! Parses certificates and keys in PEM, which may be indented, or DER.
//!
//! Errors for other formats name the command that converts them, and never quote the file.

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use zeroize::Zeroizing;

/// The ASN.1 tag with which DER and PKCS#12 files begin.
const SEQUENCE: u8 = 0x30;
/// The version field that follows the outer length in PKCS#12.
const VERSION_3: &[u8] = &[2, 1, 3];
/// How JKS and JCEKS files begin.
const JAVA_MAGICS: [[u8; 4]; 2] = [[0xfe, 0xed, 0xfe, 0xed], [0xce; 4]];

/// The reason for refusing a file with a certificate that cannot be parsed.
pub(super) const DAMAGED: &str =
    "it contains a malformed certificate; check it with `openssl x509 -in FILE -noout -text`";

/// Returns all certificates in a file, and fails if there are none.
pub(super) fn certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    if file.first() == Some(&SEQUENCE) {
        if is_pkcs12(file) {
            return Err(
                "it is PKCS#12; convert it with `openssl pkcs12 -in FILE -nokeys -out NEW`",
            );
        }
        return Ok(vec![CertificateDer::from(file.to_vec())]);
    }
    if is_java_store(file) {
        return Err(
            "it is a Java key store; convert it with `keytool -list -rfc -keystore FILE > NEW`",
        );
    }

    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&trim_lines(file)).collect();
    match found {
        Ok(found) if !found.is_empty() => Ok(found),
        Ok(_) if holds(file, "CERTIFICATE REQUEST") => {
            Err("it contains a certificate signing request, not a certificate")
        }
        Ok(_) if holds(file, "TRUSTED CERTIFICATE") => {
            Err("it has OpenSSL's trust settings; convert it with `openssl x509 -in FILE -out NEW`")
        }
        Ok(_) if holds(file, "BEGIN PKCS7") => {
            Err("it is PKCS#7; convert it with `openssl pkcs7 -in FILE -print_certs -out NEW`")
        }
        Ok(_) if holds(file, "PRIVATE KEY") => Err("it contains a private key, but no certificate"),
        Ok(_) => Err("it contains no certificate"),
        Err(_) => Err("malformed PEM: each BEGIN and END marker must be on its own line"),
    }
}

/// Returns the first private key in a file.
pub(super) fn key(file: &[u8]) -> Result<PrivateKeyDer<'static>, &'static str> {
    if file.first() == Some(&SEQUENCE) {
        if is_pkcs12(file) {
            return Err(
                "it is PKCS#12; convert it with `openssl pkcs12 -in FILE -nocerts -nodes -out NEW`",
            );
        }
        let key = PrivateKeyDer::try_from(file).map(|key| key.clone_key());
        return key.map_err(|_| "it is not a PEM or DER private key");
    }
    if is_java_store(file) {
        return Err(
            "it is a Java key store; convert it with `keytool -importkeystore -srckeystore \
                    FILE -destkeystore NEW.p12 -deststoretype PKCS12` and `openssl pkcs12 -in \
                    NEW.p12 -nocerts -nodes -out NEW`",
        );
    }
    if holds(file, "ENCRYPTED") {
        return Err("it is encrypted; decrypt it with `openssl pkey -in FILE -out NEW`");
    }

    // The parser's error is discarded, because it could quote the key.
    PrivateKeyDer::from_pem_slice(&trim_lines(file))
        .map_err(|_| "it contains no PKCS#8, PKCS#1 or SEC1 key")
}

fn is_java_store(file: &[u8]) -> bool {
    JAVA_MAGICS.iter().any(|magic| file.starts_with(magic))
}

fn is_pkcs12(file: &[u8]) -> bool {
    // The length has one to five bytes.
    (2..=6).any(|at| file.get(at..).is_some_and(|rest| rest.starts_with(VERSION_3)))
}

fn holds(file: &[u8], word: &str) -> bool {
    file.windows(word.len()).any(|bytes| bytes == word.as_bytes())
}

/// Trims the whitespace around each line.
fn trim_lines(file: &[u8]) -> Zeroizing<Vec<u8>> {
    let lines: Vec<&[u8]> = file.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).collect();
    Zeroizing::new(lines.join(&b'\n'))
}
