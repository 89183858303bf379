//! TLS, client certificates and tokens on the listeners.

use std::fs;
use std::net::UdpSocket;
use std::time::Duration;

use logdrive::Client;

use crate::Host;
use crate::http_input::post;
use crate::support::certificates::Authority;
use crate::support::{reserved_address, wait};

#[test]
fn only_a_listed_token_is_accepted_and_tokens_can_be_rotated() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "first\r\n\r\nsecond\n").unwrap();
    let (host, address, metrics) =
        Host::with_listener("http", &format!("token_file = {:?}", file.path()));
    let status = |value: &str| post(address, "/", &format!("Authorization: {value}\r\n"), b"x").0;
    assert_eq!(["", "Bearer ", "Bearer firs", "Basic first"].map(status), [401; 4]);
    assert_eq!((metrics.sum("unauthenticated"), metrics.sum("records_accepted")), (4, 0));
    assert_eq!(["Bearer first", "bearer second"].map(status), [204; 2]);
    fs::write(&file, "third").unwrap();
    host.signal("-HUP");
    wait::until("the new token works", || status("Bearer third") == 204);
    assert_eq!(status("Bearer first"), 401);

    fs::write(&file, "").unwrap();
    host.signal("-HUP");
    wait::until("the last token is refused", || status("Bearer third") == 401);
    assert_eq!(["", "Bearer "].map(status), [401; 2]);
}

#[test]
fn mutual_tls_admits_only_clients_of_the_configured_authority() {
    for kind in ["otlp", "syslog"] {
        let (mut host, address) = (Host::new(), reserved_address());
        let (authority, ca) = (Authority::new("ours"), host.env.file("ca.pem"));
        fs::write(&ca, authority.pem()).unwrap();
        let (certificate, key) =
            authority.issue(&address.ip().to_string()).write(host.env.disk(), "server");
        let metrics = host.start_configured(&format!(
            "[[{kind}]]\nlisten = '{address}'\ntls_certificate = {certificate:?}\n\
             tls_key = {key:?}\ntls_client_ca = {ca:?}"
        ));
        let log = |issuer: &Authority, name: &str| {
            let (certificate, key) = issuer.issue(name).write(host.env.disk(), name);
            let options = format!(
                "name={name}&tls.ca_file={}&tls.certificate_file={}&tls.key_file={}",
                ca.display(),
                certificate.display(),
                key.display()
            );
            let client = Client::open(&host.env.url_with_scheme(
                &format!("{kind}+tls"),
                &[address],
                &options,
            ))
            .unwrap();
            client.info(name);
            client
        };
        let stranger = log(&Authority::new("other"), "stranger");
        wait::until("the stranger is refused", || metrics.sum("unauthenticated") > 0);
        drop(stranger.close(Duration::ZERO));
        log(&authority, "member").close(wait::TIMEOUT).unwrap();
        assert_eq!(host.texts(1), ["member"]);
        assert!(UdpSocket::bind(address).is_ok(), "UDP would bypass the client certificates");
    }
}
