//! Receivers that use TLS.

use std::path::{Path, PathBuf};

use crate::support::ReceiverProcess;
use crate::support::certificates::Authority;

/// Returns the TLS arguments for a receiver with a certificate from `authority` for this process's
/// host.
pub fn tls_arguments(authority: &Authority, dir: &Path, name: &str) -> Vec<String> {
    std::fs::create_dir_all(dir).unwrap();
    let (certificate, key) =
        authority.issue(&crate::support::process_loopback_ip().to_string()).write(dir, name);
    let pair = [("--tls-certificate", certificate), ("--tls-key", key)];
    pair.into_iter().flat_map(|(name, path)| [name.to_owned(), path_string(&path)]).collect()
}

pub fn path_string(path: &Path) -> String {
    path.to_str().unwrap().to_owned()
}

/// Writes the authorities' certificates to `path`.
pub fn bundle(authorities: &[&Authority], path: PathBuf) -> PathBuf {
    let pem: String = authorities.iter().map(|authority| authority.pem()).collect();
    crate::support::certificates::write(&path, &pem);
    path
}

pub fn start(dir: &Path, arguments: &[String]) -> ReceiverProcess {
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    ReceiverProcess::start(dir, &arguments)
}
