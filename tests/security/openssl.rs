//! Certificates that the `openssl` command makes and judges.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tempfile::TempDir;

pub const P256: &str = "ec -pkeyopt ec_paramgen_curve:P-256";
pub const CA: &str = "basicConstraints=critical,CA:TRUE";

const CONFIG: &str = "[ca]\ndefault_ca=own\n[own]\ndatabase=index\nnew_certs_dir=.\n\
    rand_serial=yes\nserial=serial\nunique_subject=no\ndefault_md=sha256\ndefault_days=2\n\
    policy=any\n[any]\norganizationName=optional\ncommonName=optional\n";

/// What to put in a certificate.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub subject: &'a str,
    /// The certificate's own name makes it self-signed.
    pub issuer: &'a str,
    pub key: &'a str,
    /// One per line. Without any, the certificate has version 1.
    pub extensions: &'a str,
    /// For `openssl ca`.
    pub flags: &'a str,
}

pub const LEAF: Request<'static> =
    Request { subject: "/CN=a.logs.test", issuer: "ca", key: P256, extensions: "", flags: "" };
pub const ROOT: Request<'static> = Request { subject: "/CN=ca", extensions: CA, ..LEAF };
pub const MIDDLE: Request<'static> = Request { subject: "/CN=middle", ..ROOT };

/// A directory with `NAME.pem` and `NAME.key` for each certificate.
pub struct Openssl(TempDir);

impl Openssl {
    /// Starts with the root `ca`.
    pub fn new() -> Self {
        let openssl = Self(TempDir::new().unwrap());
        fs::write(openssl.path("config"), CONFIG).unwrap();
        fs::write(openssl.path("index"), "").unwrap();
        openssl.issue("ca", ROOT);
        openssl
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new("openssl");
        command.args(arguments.split_whitespace()).current_dir(self.0.path());
        command
    }

    pub fn run(&self, arguments: &str) {
        let output = self.command(arguments).output().unwrap();
        assert!(output.status.success(), "{arguments}: {output:?}");
    }

    pub fn issue(&self, name: &str, request: Request<'_>) {
        let Request { subject, key, .. } = request;
        self.run(&format!(
            "req -newkey {key} -nodes -subj {subject} -keyout {name}.key -out {name}.csr"
        ));
        self.renew(name, request);
    }

    /// Replaces a certificate, but keeps its subject and key.
    pub fn renew(&self, name: &str, request: Request<'_>) {
        let Request { issuer, extensions, flags, .. } = request;
        let mut arguments = format!(
            "ca -batch -notext -config config -keyfile {issuer}.key -in {name}.csr \
             -out {name}.pem {flags}"
        );
        match issuer == name {
            true => arguments += " -selfsign",
            false => arguments += &format!(" -cert {issuer}.pem"),
        }
        if !extensions.is_empty() {
            fs::write(self.path("extensions"), extensions).unwrap();
            arguments += " -extfile extensions";
        }
        self.run(&arguments);

        let is_version_3 = self.der(name)[..13].windows(5).any(|it| it == [0xa0, 3, 2, 1, 2]);
        assert_eq!(is_version_3, !extensions.is_empty(), "version 1 needs OpenSSL before 3.2");
    }

    pub fn der(&self, name: &str) -> CertificateDer<'static> {
        CertificateDer::from_pem_file(self.path(&format!("{name}.pem"))).unwrap()
    }

    /// Writes the certificates `names` to one file.
    pub fn join(&self, file: &str, names: &[&str]) -> PathBuf {
        let read = |name| fs::read_to_string(self.path(&format!("{name}.pem"))).unwrap();
        fs::write(self.path(file), names.iter().map(read).collect::<String>()).unwrap();
        self.path(file)
    }
}
