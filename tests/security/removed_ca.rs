//! The removal of a client CA ends the connections that depend on it, and no others.

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::support::certificates::Authority;
use crate::support::sidecar::Host;
use crate::support::test_env::TestEnv;
use crate::support::{process, reserved_address, wait};
use crate::{bundle, path_string, start, tls_arguments};

const API_VERSIONS: &[u8] = b"\0\0\0\x0a\0\x12\0\0\0\0\0\0\xff\xff";
const POST: &[u8] = b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\nx";
const RELP: [&[u8]; 2] = [b"1 open 30 relp_version=0\ncommands=syslog\n", b"2 syslog 1 x\n"];
/// Less than the time after which a server closes an idle connection.
const READ_TIMEOUT: Duration = Duration::from_secs(25);

type Stream = StreamOwned<ClientConnection, TcpStream>;

struct Authorities {
    /// It signs for the server too.
    kept: Authority,
    removed: Authority,
}

impl Authorities {
    fn write(file: &Path) -> Self {
        let both = Self { kept: Authority::new("kept"), removed: Authority::new("removed") };
        bundle(&[&both.kept, &both.removed], file.to_owned());
        both
    }

    #[allow(deprecated, reason = "the client needs no post-quantum algorithms")]
    fn connect(&self, address: SocketAddr, issuer: &Authority) -> Stream {
        let der = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(der(&self.kept.pem())).unwrap();
        let own = issuer.issue("client");
        let key = PrivateKeyDer::from_pem_slice(own.key.as_bytes()).unwrap();
        let config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_client_auth_cert(vec![der(&own.certificate)], key)
            .unwrap();

        let socket = TcpStream::connect(address).unwrap();
        socket.set_read_timeout(Some(READ_TIMEOUT)).unwrap();
        Stream::new(ClientConnection::new(Arc::new(config), address.ip().into()).unwrap(), socket)
    }

    fn check_removal(&self, file: &Path, address: SocketAddr, pid: u32, requests: [&[u8]; 2]) {
        let mut handshaking = self.connect(address, &self.removed);
        let mut removed = self.connect(address, &self.removed);
        let mut kept = self.connect(address, &self.kept);
        assert!(is_answered(&mut removed, requests[0]));
        assert!(is_answered(&mut kept, requests[0]));

        bundle(&[&self.kept], file.to_owned());
        process::signal(pid, "-HUP");

        let end = removed.read_to_end(&mut Vec::new()).map_err(|error| error.kind());
        assert_ne!(end, Err(ErrorKind::WouldBlock), "the connection has stayed open");
        assert!(!is_answered(&mut handshaking, requests[0]));
        assert!(is_answered(&mut kept, requests[1]));
    }
}

fn is_answered(stream: &mut Stream, request: &[u8]) -> bool {
    stream.write_all(request).is_ok() && matches!(stream.read(&mut [0; 4096]), Ok(1..))
}

#[test]
fn a_receiver_ends_only_the_connections_of_a_removed_ca() {
    let env = TestEnv::new();
    let file = env.file("clients.pem");
    let authorities = Authorities::write(&file);
    let mut arguments = tls_arguments(&authorities.kept, env.disk(), "server");
    arguments.extend(["--tls-client-ca".to_owned(), path_string(&file)]);
    let receiver = start(&env.receiver_dir(0), &arguments);

    authorities.check_removal(&file, receiver.address, receiver.id(), [API_VERSIONS; 2]);
}

#[test]
fn a_sidecar_ends_only_the_connections_of_a_removed_ca() {
    for (kind, requests) in [("http", [POST; 2]), ("syslog", RELP)] {
        let mut host = Host::new();
        let address = reserved_address();
        let file = host.env.file("clients.pem");
        let authorities = Authorities::write(&file);
        let identity = authorities.kept.issue(&address.ip().to_string());
        let (certificate, key) = identity.write(host.env.disk(), "server");

        let config = host.env.file("sidecar.toml");
        let text = format!(
            "[[{kind}]]\nlisten = '{address}'\ntls_certificate = {certificate:?}\n\
             tls_key = {key:?}\ntls_client_ca = {file:?}"
        );
        fs::write(&config, text).unwrap();
        host.start(&["--config", &path_string(&config)]);
        wait::until("the sidecar listens", || TcpStream::connect(address).is_ok());

        authorities.check_removal(&file, address, host.sidecar.as_ref().unwrap().id(), requests);
    }
}
