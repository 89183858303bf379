//! Certificates of private CAs. Each verdict is compared with that of `openssl verify`.

use std::fs::{self, File};
use std::net::{IpAddr, TcpListener};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use logdrive::{Client, Config, Severity};
use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{ServerConfig, ServerConnection, SupportedProtocolVersion};

use crate::openssl::{CA, LEAF, MIDDLE, Openssl, P256, ROOT, Request};
use crate::support::certificates::Authority;
use crate::support::process::Running;
use crate::support::test_env::TestEnv;
use crate::support::{logdrive, reserved_address, wait};

const HOST: &str = "a.logs.test";
const NAMED: &str = "subjectAltName=DNS:a.logs.test";
const NO_CA: &str = "basicConstraints=CA:FALSE";
const PAST: &str = "-startdate 20200101000000Z -enddate 20200201000000Z";
const FUTURE: &str = "-startdate 20900101000000Z -enddate 20900201000000Z";

/// A server that presents `leaf`, and a client's settings.
#[derive(Clone, Copy)]
struct Trial<'a> {
    openssl: &'a Openssl,
    sent: &'a [&'a str],
    trusted: &'a [&'a str],
    /// `None` stands for `tls.verify_name=false`.
    host: Option<&'a str>,
    version: &'static SupportedProtocolVersion,
}

impl<'a> Trial<'a> {
    fn new(openssl: &'a Openssl) -> Self {
        Self { openssl, sent: &["leaf"], trusted: &["ca"], host: Some(HOST), version: &TLS13 }
    }

    #[track_caller]
    fn both_accept(self) {
        assert_eq!(self.ours(), Ok(()));
        assert!(self.openssl_accepts());
    }

    #[track_caller]
    fn both_refuse(self, words: &str) {
        self.we_refuse(words);
        assert!(!self.openssl_accepts(), "{words}");
    }

    #[track_caller]
    fn we_refuse(self, words: &str) {
        let error = self.ours().expect_err(words);
        assert!(error.contains(words), "{words}: {error}");
    }

    /// Whether a receiver admits `leaf` as a client.
    fn receiver_accepts(self) -> bool {
        let env = TestEnv::new();
        let mut arguments = crate::tls_arguments(&Authority::new("other"), env.disk(), "server");
        let trusted = self.openssl.join("trusted", self.trusted);
        arguments.push(format!("--tls-client-ca={}", trusted.display()));
        let receiver = crate::start(&env.receiver_dir(0), &arguments);

        let options = format!(
            "tls.insecure_skip_verification=true&tls.certificate_file={}&tls.key_file={}",
            self.openssl.join("sent", self.sent).display(),
            self.openssl.path("leaf.key").display()
        );
        let url = env.url_with_scheme("receivers+tls", &[receiver.address], &options);
        let output = logdrive(&["doctor", "--within=1m", &url]);
        String::from_utf8_lossy(&output.stdout).contains("connected to")
    }

    fn openssl_accepts(self) -> bool {
        self.openssl.join("trusted", self.trusted);
        self.openssl.join("sent", self.sent);
        let mut command = self.openssl.command(
            "verify -trusted trusted -untrusted sent -partial_chain -purpose sslserver \
             -auth_level 2",
        );
        if let Some(host) = self.host {
            let is_address = host.parse::<IpAddr>().is_ok();
            command.args([if is_address { "-verify_ip" } else { "-verify_hostname" }, host]);
        }
        command.arg("leaf.pem").output().unwrap().status.success()
    }

    fn ours(self) -> Result<(), String> {
        let chain = self.sent.iter().map(|name| self.openssl.der(name)).collect();
        self.handshake(chain, &self.options())
    }

    fn options(self) -> String {
        let file = self.openssl.join("trusted", self.trusted);
        match self.host {
            Some(host) => format!("tls.ca_file={}&tls.server_name={host}", file.display()),
            None => format!("tls.ca_file={}&tls.verify_name=false", file.display()),
        }
    }

    #[allow(deprecated, reason = "the server needs no post-quantum algorithms")]
    fn handshake(self, chain: Vec<CertificateDer<'static>>, options: &str) -> Result<(), String> {
        let key = PrivateKeyDer::from_pem_file(self.openssl.path("leaf.key")).unwrap();
        let identity = CertifiedKey::new(chain, ring::sign::any_supported_type(&key).unwrap());
        let config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_protocol_versions(&[self.version])
            .unwrap()
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
        let mut server = ServerConnection::new(Arc::new(config)).unwrap();

        let env = TestEnv::new();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = env.url_with_scheme("receivers+tls", &[listener.local_addr().unwrap()], options);
        let client = logging_client(&env, &url).unwrap();
        let (mut stream, _) = listener.accept().unwrap();

        let outcome = server.complete_io(&mut stream).map(drop).map_err(|_| failure_of(&client));
        drop(client.close(Duration::ZERO));
        outcome
    }
}

fn logging_client(env: &TestEnv, url: &str) -> Result<Client, String> {
    let mut config = Config::from_url(url).map_err(|error| error.to_string())?;
    config.set("connect.timeout", "60s").unwrap();
    config.set("spool.dir", &crate::path_string(&env.spool_dir())).unwrap();
    config.set("warnings", "false").unwrap();
    let client = Client::start(&config).map_err(|error| error.to_string())?;
    client.log(Severity::Info, "payload").unwrap();
    Ok(client)
}

fn failure_of(client: &Client) -> String {
    let mut failure = String::new();
    wait::until("the failure is reported", || {
        failure.extend(client.stats().sender.receivers.into_iter().map(|it| it.last_failure));
        !failure.is_empty()
    });
    failure
}

#[test]
fn version_1_works_with_each_type_of_key_but_only_for_its_holder() {
    let openssl = Openssl::new();
    for key in [P256, "ec -pkeyopt ec_paramgen_curve:P-384", "rsa:2048", "ed25519"] {
        openssl.issue("ca", Request { key, ..ROOT });
        openssl.issue("leaf", Request { key, ..LEAF });
        for version in [&TLS12, &TLS13] {
            let trial = Trial { version, ..Trial::new(&openssl) };
            let unverified = "tls.insecure_skip_verification=true";
            trial.both_accept();
            trial.handshake(vec![openssl.der("leaf")], unverified).unwrap();

            let stolen = Trial { sent: &["ca"], host: None, ..trial };
            stolen.we_refuse("key belongs to its certificate");
            stolen.handshake(vec![openssl.der("ca")], unverified).unwrap_err();
        }
    }
}

#[test]
fn a_common_name_must_match_unless_names_are_not_verified() {
    let openssl = Openssl::new();
    for (subject, host, matches) in [
        ("/CN=A.Logs.Test", HOST, true),
        ("/CN=*.logs.test", HOST, true),
        ("/CN=b.logs.test", HOST, false),
        ("/CN=a.logs.test.other", HOST, false),
        ("/CN=*.logs.test", "logs.test", false),
        ("/CN=*.logs.test", "b.a.logs.test", false),
        ("/CN=*.logs.test", "a_b.logs.test", false),
        ("/CN=*.test", "logs.test", false),
        ("/CN=a.*.test", HOST, false),
        ("/CN=*", "localhost", false),
        ("/CN=127.0.0.1", "127.0.0.1", false),
        ("/CN=*.0.0.1", "127.0.0.1", false),
        ("/O=a.logs.test", HOST, false),
    ] {
        openssl.issue("leaf", Request { subject, ..LEAF });
        let trial = Trial { host: Some(host), ..Trial::new(&openssl) };
        match matches {
            true => trial.both_accept(),
            false => trial.both_refuse("not valid for name"),
        }
    }

    let trial = Trial::new(&openssl);
    Trial { trusted: &["leaf"], ..trial }.both_refuse("no common name");
    Trial { host: None, ..trial }.both_accept();

    openssl.issue("leaf", Request { extensions: NO_CA, ..LEAF });
    trial.both_accept();
    Trial { host: Some("b.logs.test"), ..trial }.both_refuse("common name is `a.logs.test`");

    openssl.renew("leaf", Request { extensions: "subjectAltName=DNS:other", ..LEAF });
    trial.both_refuse("tls.verify_name=false");
    Trial { trusted: &["leaf"], ..trial }.both_refuse("not valid for name");
    Trial { host: None, ..trial }.both_accept();
}

#[test]
fn a_defective_leaf_is_refused_with_or_without_its_name() {
    let openssl = Openssl::new();
    openssl.issue("other", Request { issuer: "other", subject: "/CN=other", ..ROOT });
    openssl.issue("namesake", Request { issuer: "namesake", ..ROOT });
    for (request, words) in [
        (Request { flags: PAST, ..LEAF }, "expired at 2020-02-01"),
        (Request { flags: FUTURE, ..LEAF }, "not valid yet"),
        (Request { flags: "-md sha1", ..LEAF }, "SHA-1"),
        (Request { flags: "-md sha1", extensions: NAMED, ..LEAF }, "SHA-1"),
        (Request { issuer: "other", ..LEAF }, "unknown CA"),
        (Request { issuer: "other", extensions: NAMED, ..LEAF }, "unknown CA"),
        (Request { issuer: "namesake", ..LEAF }, "unknown CA"),
        (Request { issuer: "leaf", ..LEAF }, "unknown CA"),
        (Request { extensions: "extendedKeyUsage=clientAuth", ..LEAF }, "key usage"),
        (Request { extensions: "keyUsage=cRLSign", ..LEAF }, "key usage"),
        (Request { extensions: "nsCertType=client", ..LEAF }, "key usage"),
        (Request { extensions: "1.2.3.4=critical,DER:0500", ..LEAF }, "critical extension"),
    ] {
        openssl.issue("leaf", request);
        let trial = Trial { sent: &["leaf", request.issuer], ..Trial::new(&openssl) };
        trial.both_refuse(words);
        Trial { host: None, ..trial }.we_refuse(words);
    }

    openssl.issue("leaf", Request { subject: ROOT.subject, ..LEAF });
    Trial { host: None, ..Trial::new(&openssl) }.both_refuse("same subject");
}

#[test]
fn a_defective_issuer_is_refused() {
    let openssl = Openssl::new();
    let trial = Trial::new(&openssl);
    openssl.issue("leaf", LEAF);
    let with = |extension| format!("{CA}\n{extension}");
    for (extensions, flags, words) in [
        (CA, PAST, "`ca` has expired"),
        (CA, FUTURE, "not valid yet"),
        (NO_CA, "", "is not a CA"),
        (NAMED, "", "is not a CA"),
        (&with("keyUsage=digitalSignature"), "", "key usage"),
        (&with("extendedKeyUsage=clientAuth"), "", "key usage"),
        (&with("1.2.3.4=critical,DER:0500"), "", "critical extension"),
        (&with("nameConstraints=permitted;DNS:other.test"), "", "name constraints"),
    ] {
        openssl.renew("ca", Request { extensions, flags, ..ROOT });
        for (extensions, host) in [("", Some(HOST)), (NO_CA, Some(HOST)), (NAMED, None)] {
            openssl.renew("leaf", Request { extensions, ..LEAF });
            Trial { host, ..trial }.both_refuse(words);
        }
    }

    openssl.issue("ca", Request { key: "rsa:1024", ..ROOT });
    openssl.renew("leaf", LEAF);
    trial.both_refuse("2,048 bits");
}

#[test]
fn every_ca_of_a_chain_is_checked() {
    let openssl = Openssl::new();
    let in_file = Trial { trusted: &["ca", "middle"], ..Trial::new(&openssl) };
    let sent = Trial { sent: &["leaf", "middle"], ..Trial::new(&openssl) };
    let leaf = Request { issuer: "middle", ..LEAF };
    openssl.issue("middle", MIDDLE);
    openssl.issue("leaf", leaf);
    in_file.both_accept();
    Trial { trusted: &["middle"], ..in_file }.both_accept();
    sent.we_refuse("signed it directly");

    openssl.renew("middle", LEAF);
    in_file.both_refuse("`middle` is not a CA");
    sent.both_refuse("unknown CA");

    openssl.renew("middle", MIDDLE);
    openssl.renew("leaf", Request { extensions: NO_CA, ..leaf });
    sent.both_accept();

    let constrained = format!("{CA}\nnameConstraints=permitted;DNS:other.test");
    for (extensions, words) in [(NO_CA, "is not a CA"), (&constrained, "name constraints")] {
        openssl.renew("middle", Request { extensions, ..MIDDLE });
        sent.both_refuse(words);
    }

    openssl.renew("middle", MIDDLE);
    let short = format!("{CA},pathlen:0");
    for (extensions, words) in [(&short, "fewer intermediate"), (&constrained, "name constraints")]
    {
        openssl.renew("ca", Request { extensions, ..ROOT });
        sent.both_refuse(words);
        in_file.we_refuse(words);
    }
}

#[test]
fn a_certificate_that_forbids_it_signs_for_no_server_and_no_client() {
    let openssl = Openssl::new();
    let trial = Trial::new(&openssl);
    openssl.issue("middle", MIDDLE);
    openssl.issue("leaf", Request { issuer: "middle", extensions: NAMED, ..LEAF });
    openssl.join("valid.pem", &["middle"]);

    let no_signing = "keyUsage=digitalSignature";
    for extensions in [NO_CA, no_signing, &format!("{CA}\n{no_signing}")] {
        openssl.renew("middle", Request { extensions, ..MIDDLE });
        for refused in [
            Trial { trusted: &["middle"], ..trial },
            Trial { trusted: &["ca", "middle"], ..trial },
            Trial { sent: &["leaf", "middle"], ..trial },
        ] {
            refused.both_refuse("is not a CA");
            assert!(!refused.receiver_accepts(), "{extensions}");
        }

        for with_valid_path in [
            Trial { trusted: &["middle", "valid"], ..trial },
            Trial { sent: &["leaf", "middle", "valid"], ..trial },
        ] {
            assert_eq!(with_valid_path.ours(), Ok(()));
            assert!(with_valid_path.receiver_accepts(), "{extensions}");
        }
    }

    let extensions = &format!("{NAMED}\n{NO_CA}\n{no_signing}");
    openssl.renew("leaf", Request { issuer: "leaf", extensions, ..LEAF });
    let pinned = Trial { trusted: &["leaf"], ..trial };
    pinned.both_accept();
    assert!(pinned.receiver_accepts());
}

#[test]
fn the_client_certificate_of_the_manual_is_not_valid_for_a_server() {
    let openssl = Openssl::new();
    let (_, section) = include_str!("../../docs/security.md").split_once("## Mutual TLS").unwrap();
    let recipe = section.split("```").nth(1).unwrap().strip_prefix("sh").unwrap();
    let made = Command::new("sh").args(["-ec", recipe]).current_dir(openssl.path("")).output();
    assert!(made.unwrap().status.success());

    let trial = Trial { host: Some("localhost"), ..Trial::new(&openssl) };
    let present = |name: &str| {
        openssl.join("leaf.pem", &[name]);
        fs::copy(openssl.path(&format!("{name}.key")), openssl.path("leaf.key")).unwrap();
    };

    present("server");
    trial.both_accept();

    present("client");
    trial.both_refuse("key usage");
    Trial { host: None, ..trial }.both_refuse("key usage");
    assert!(trial.receiver_accepts());
}

#[test]
fn old_and_renewed_roots_and_pinned_certificates_are_trusted() {
    let openssl = Openssl::new();
    let trial = Trial::new(&openssl);
    openssl.issue("leaf", Request { extensions: NAMED, ..LEAF });
    openssl.renew("ca", Request { flags: PAST, ..ROOT });
    assert_eq!(trial.ours(), Ok(()), "the rules of the web do not check a trusted CA");

    openssl.join("expired.pem", &["ca"]);
    openssl.issue("namesake", Request { issuer: "namesake", ..ROOT });
    openssl.renew("ca", Request { extensions: "", ..ROOT });
    openssl.renew("leaf", LEAF);
    trial.both_accept();
    Trial { trusted: &["expired", "ca"], ..trial }.both_accept();
    assert_eq!(Trial { trusted: &["namesake", "ca"], ..trial }.ours(), Ok(()));

    let pinned = Trial { trusted: &["leaf"], ..trial };
    for extensions in ["", NAMED] {
        openssl.renew("leaf", Request { extensions, flags: "-md sha1", ..LEAF });
        pinned.both_accept();
        openssl.renew("leaf", Request { extensions, flags: PAST, ..LEAF });
        pinned.both_refuse("expired");
    }
}

#[test]
fn a_changed_byte_is_refused() {
    let openssl = Openssl::new();
    openssl.issue("leaf", LEAF);
    let trial = Trial { trusted: &["ca", "leaf"], host: None, ..Trial::new(&openssl) };
    let whole = openssl.der("leaf");
    for position in (0..whole.len()).step_by(7) {
        let mut changed = whole.to_vec();
        changed[position] ^= 1;
        let error = trial.handshake(vec![changed.into()], &trial.options()).unwrap_err();
        assert!(error.contains("invalid peer certificate"), "{position}: {error}");
    }
}

#[test]
fn the_roots_of_the_system_vouch_for_no_private_certificate() {
    let openssl = Openssl::new();
    let file = |name| crate::path_string(&openssl.path(name));
    for (extensions, words) in
        [(NAMED, "connected to"), ("", "version 1"), (NO_CA, "no subjectAltName")]
    {
        let env = TestEnv::new();
        openssl.issue("leaf", Request { extensions, ..LEAF });
        let arguments = [
            format!("--tls-certificate={}", file("leaf.pem")),
            format!("--tls-key={}", file("leaf.key")),
        ];
        let receiver = crate::start(&env.receiver_dir(0), &arguments);
        let url = |options| env.url_with_scheme("receivers+tls", &[receiver.address], options);

        let mut doctor = Command::new(env!("CARGO_BIN_EXE_logdrive"));
        doctor.args(["doctor", &url("tls.server_name=a.logs.test")]);
        let output = doctor.env("SSL_CERT_FILE", file("ca.pem")).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains(words), "{output:?}");

        let error = logging_client(&env, &url("tls.verify_name=false")).map(drop).unwrap_err();
        assert!(error.contains("set tls.ca_file"), "{error}");
    }
}

#[test]
fn openssl_takes_our_version_1_identity_with_a_key_like_javas_and_a_separate_intermediate() {
    let openssl = Openssl::new();
    openssl.issue("server", LEAF);
    // Only the server has to verify this CA's signatures.
    openssl.issue("middle", Request { key: "ec -pkeyopt ec_paramgen_curve:P-521", ..MIDDLE });
    openssl.issue("client", Request { issuer: "middle", ..LEAF });
    openssl.run("ec -in client.key -no_public -out sec1.key");
    openssl.run("pkcs8 -topk8 -nocrypt -in sec1.key -out pkcs8.key");
    openssl.run("ec -in server.key -no_public -out other.key");

    for (key, version) in [("sec1.key", "-tls1_2"), ("pkcs8.key", "-tls1_3")] {
        let env = TestEnv::new();
        let address = reserved_address();
        let mut server = openssl.command(&format!(
            "s_server -accept {address} {version} -cert server.pem -key server.key -quiet \
             -CAfile ca.pem -Verify 3 -verify_return_error"
        ));
        server.stdin(Stdio::piped()).stdout(File::create(env.file("received")).unwrap());
        let _server = Running::start(&mut server);
        let start = |key| {
            let options = format!(
                "{}&tls.certificate_file={}&tls.key_file={}",
                Trial { trusted: &["ca", "middle"], ..Trial::new(&openssl) }.options(),
                openssl.path("client.pem").display(),
                openssl.path(key).display()
            );
            logging_client(&env, &env.url_with_scheme("syslog+tls", &[address], &options))
        };

        let error = start("other.key").map(drop).unwrap_err();
        assert!(error.contains("does not match"), "{error}");

        let client = start(key).unwrap();
        wait::until("the record has arrived", || {
            fs::read_to_string(env.file("received")).unwrap().contains("payload")
        });
        drop(client.close(Duration::ZERO));
    }
}
