//! Tests of TLS sessions over real sockets: data transfer, closing, and invalid certificates or
//! keys.

#![cfg(feature = "tls")]

use std::io;
use std::io::IoSlice;
use std::net::TcpListener;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, PKCS_ECDSA_P256_SHA256,
    PKCS_ECDSA_P384_SHA384, PKCS_ED25519, SignatureAlgorithm,
};
use zeroize::Zeroizing;

use crate::outputs::transport::tls::{
    Acceptor, Connector, Files, Identity, Material, TlsError, Verification, pem,
};
use crate::outputs::transport::{Socket, SocketOptions};
use crate::sys::fs::descriptor;

const OPTIONS: SocketOptions = SocketOptions { user_timeout: Duration::from_secs(30) };

/// Returns a CA bundle, and a certificate and key for `localhost` that the CA has signed.
fn material() -> Material {
    material_of(&PKCS_ECDSA_P256_SHA256)
}

fn material_of(algorithm: &'static SignatureAlgorithm) -> Material {
    material_for(algorithm, &["localhost"])
}

fn material_for(algorithm: &'static SignatureAlgorithm, hosts: &[&str]) -> Material {
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate_for(algorithm).unwrap());
    let (issuer, key) = (issuer.unwrap(), KeyPair::generate_for(algorithm).unwrap());
    let hosts: Vec<_> = hosts.iter().map(|host| (*host).to_owned()).collect();
    let params = CertificateParams::new(hosts).unwrap();
    let identity = Identity {
        certificates: params.signed_by(&key, &issuer).unwrap().pem().into_bytes(),
        key: Zeroizing::new(key.serialize_pem().into_bytes()),
    };
    Material { authorities: Some(issuer.pem().into_bytes()), identity: Some(identity) }
}

/// Returns a client and a server socket after their handshake, or the handshake's error.
fn pair(material: &Material, name: &str) -> io::Result<(Socket, Socket)> {
    pair_of(material, material, name)
}

/// Like [`pair`], for a client without a certificate.
fn one_sided(material: Material, name: &str) -> io::Result<(Socket, Socket)> {
    let client = Material { identity: None, ..material.clone() };
    pair_of(&client, &Material { authorities: None, ..material }, name)
}

fn pair_of(ours: &Material, theirs: &Material, name: &str) -> io::Result<(Socket, Socket)> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut client = Socket::connect(listener.local_addr().unwrap(), &OPTIONS).unwrap();
    client.encrypt(Connector::new(ours, Verification::Full).unwrap().start(name).unwrap());
    let (accepted, _) = listener.accept().unwrap();
    accepted.set_nonblocking(true).unwrap();
    let mut server = Socket::accepted(mio::net::TcpStream::from_std(accepted));
    server.encrypt(Acceptor::new(theirs).unwrap().start().unwrap());
    let (mut client_stands, mut server_stands) = (false, false);
    while !(client_stands && server_stands) {
        client_stands = client_stands || client.connected()?;
        server_stands = server_stands || server.connected()?;
    }
    Ok((client, server))
}

/// Reads until `count` bytes are there.
fn read(socket: &mut Socket, count: usize) -> Vec<u8> {
    let mut all = Vec::new();
    let mut buffer = [0; 10_000];
    while all.len() < count {
        if let Some(read) = socket.receive(&mut buffer).unwrap() {
            assert!(read > 0, "an early end");
            all.extend_from_slice(&buffer[..read]);
        }
    }
    all
}

/// Reads until the end of the stream or an error. No data may arrive.
fn end(socket: &mut Socket) -> io::Result<usize> {
    loop {
        if let Some(count) = socket.receive(&mut [0; 100])? {
            return Ok(count);
        }
    }
}

#[test]
fn bytes_arrive_in_order_through_buffers_that_are_full() {
    let (mut client, mut server) = pair(&material(), "localhost").unwrap();
    let sent: Vec<u8> = (0..8_000_000u32).map(|n| (n % 251) as u8).collect();
    let (mut from, mut received, mut was_full) = (0, Vec::new(), false);
    let mut buffer = [0; 65_536];
    while received.len() < sent.len() {
        // As much as the kernel takes, so that it is often full.
        while from < sent.len() {
            let (head, body) = (&sent[from..][..1.min(sent.len() - from)], &sent[from + 1..]);
            match client.send(&[IoSlice::new(head), IoSlice::new(body)]).unwrap() {
                Some(count) => from += count,
                None => {
                    was_full = true;
                    break;
                }
            }
        }
        client.flush().unwrap();
        if let Some(count) = server.receive(&mut buffer).unwrap() {
            received.extend_from_slice(&buffer[..count]);
        }
    }
    assert!(was_full && received == sent);
    let reply = [IoSlice::new(b"ok")];
    assert_eq!(server.send(&reply).unwrap(), Some(2));
    assert_eq!(read(&mut client, 2), b"ok");
}

#[test]
fn a_half_closed_connection_ends_with_the_fin_that_follows_close_notify() {
    let (mut client, mut server) = pair(&material(), "localhost").unwrap();
    assert!(client.finish().unwrap());
    assert_eq!(end(&mut server).unwrap(), 0);
    server.close();
    assert_eq!(client.receive(&mut [0; 100]).unwrap(), None);
    drop(server);
    assert_eq!(end(&mut client).unwrap(), 0);
    assert!(client.is_clean_close());
}

#[test]
fn close_notify_ends_the_stream_and_a_dropped_socket_is_an_error() {
    let (client, mut server) = pair(&material(), "localhost").unwrap();
    let mut client = client;
    client.close();
    drop(client);
    assert_eq!(end(&mut server).unwrap(), 0);
    let (client, mut server) = pair(&material(), "localhost").unwrap();
    // A close without close_notify, as when a forked child drops its parent's sockets or an
    // attacker truncates a response.
    drop(client);
    let error = end(&mut server).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
}

#[test]
fn a_flush_with_nothing_to_write_does_not_check_the_descriptor() {
    let (mut client, _server) = pair(&material(), "localhost").unwrap();
    let _of_the_host = descriptor::tests::take_over(client.source().number());

    client.flush().unwrap();

    assert!(client.source().as_last_checked().is_ok());
    assert!(client.send(&[IoSlice::new(b"record")]).is_err());
    drop(client);
}

#[test]
fn a_wrong_name_and_a_foreign_authority_are_refused() {
    let ours = material();
    let error = pair(&ours, "elsewhere").map(drop).unwrap_err();
    assert!(error.to_string().contains("not valid for name"), "{error}");
    let theirs = Material { authorities: material().authorities, ..ours };
    let error = pair(&theirs, "localhost").map(drop).unwrap_err();
    assert!(error.to_string().contains("invalid peer certificate"), "{error}");
}

/// Returns a self-signed certificate that is also the only entry of its CA bundle.
fn self_signed(is_ca: IsCa, host: Option<&str>, last_year: i32) -> Material {
    let hosts: Vec<_> = host.into_iter().map(str::to_owned).collect();
    let mut params = CertificateParams::new(hosts).unwrap();
    params.is_ca = is_ca;
    params.not_after = rcgen::date_time_ymd(last_year, 1, 1);
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
    let certificates = params.self_signed(&key).unwrap().pem().into_bytes();
    let key = Zeroizing::new(key.serialize_pem().into_bytes());
    Material {
        authorities: Some(certificates.clone()),
        identity: Some(Identity { certificates, key }),
    }
}

#[test]
fn a_self_signed_certificate_in_the_bundle_is_trusted_in_every_common_form() {
    let authority = IsCa::Ca(BasicConstraints::Unconstrained);
    for is_ca in [authority, IsCa::ExplicitNoCa, IsCa::NoCa] {
        for host in [Some("localhost"), None] {
            one_sided(self_signed(is_ca, host, 4000), "localhost").unwrap();
        }
        let elsewhere = self_signed(is_ca, Some("elsewhere"), 4000);
        let error = one_sided(elsewhere, "localhost").map(drop).unwrap_err().to_string();
        assert!(error.contains("not valid for name"), "{is_ca:?}: {error}");
        let expired = self_signed(is_ca, Some("localhost"), 2020);
        let error = one_sided(expired, "localhost").map(drop).unwrap_err().to_string();
        assert!(error.contains("expired"), "{is_ca:?}: {error}");
    }
}

#[test]
fn defects_that_other_libraries_tolerate_are_rejected_with_a_fix() {
    let authority = IsCa::Ca(BasicConstraints::Unconstrained);
    let foreign = self_signed(authority, Some("localhost"), 4000);
    let theirs = Material { authorities: material().authorities, ..foreign };
    let error = one_sided(theirs, "localhost").map(drop).unwrap_err().to_string();
    assert!(error.contains("-addext basicConstraints=critical,CA:FALSE"), "{error}");
    let error = one_sided(material_for(&PKCS_ECDSA_P256_SHA256, &[]), "localhost")
        .map(drop)
        .unwrap_err()
        .to_string();
    assert!(error.contains("-addext subjectAltName=DNS:HOST"), "{error}");
}

#[test]
fn p384_and_ed25519_keys_are_accepted() {
    pair(&material_of(&PKCS_ECDSA_P384_SHA384), "localhost").unwrap();
    pair(&material_of(&PKCS_ED25519), "localhost").unwrap();
}

#[test]
fn errors_name_the_invalid_file_without_quoting_it() {
    let good = material();
    let other = material();
    let with = |certificates: &[u8], key: &[u8]| Material {
        identity: Some(Identity {
            certificates: certificates.to_vec(),
            key: Zeroizing::new(key.to_vec()),
        }),
        ..good.clone()
    };
    let (mine, theirs) = (good.identity.clone().unwrap(), other.identity.unwrap());
    let canary = b"-----BEGIN PRIVATE KEY-----\ncanary";
    for (material, expected) in [
        (with(&mine.certificates, &theirs.key), "the key cannot be used"),
        (with(b"", &mine.key), "the certificate cannot be used"),
        (with(&mine.certificates, canary), "the key cannot be used"),
        (Material { authorities: Some(b"none".to_vec()), identity: None }, "CA bundle"),
    ] {
        let error =
            Connector::new(&material, Verification::Full).map(drop).unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains("canary"), "{error}");
        assert!(Acceptor::new(&material).is_err());
        assert!(!format!("{material:?}").contains("PRIVATE"));
    }
    let connector = Connector::new(&good, Verification::Full).unwrap();
    let refused = connector.start("no name").map(drop).unwrap_err();
    assert_eq!(refused, TlsError::ServerName("no name".to_owned()));
}

#[test]
fn common_file_formats_are_accepted_and_others_are_named_in_the_error() {
    let good = material().identity.unwrap();
    let text = String::from_utf8(good.certificates.clone()).unwrap();
    let indented: String = text.lines().map(|line| format!("    {line}\r\n")).collect();
    let whole = pem::certificates(text.as_bytes()).unwrap();
    assert_eq!(pem::certificates(indented.as_bytes()).unwrap(), whole);
    assert_eq!(pem::certificates(&whole[0]).unwrap(), whole, "DER");
    let key = pem::key(&good.key).unwrap();
    assert_eq!(pem::key(key.secret_der()).unwrap(), key, "DER");
    let (joined, pkcs12) = (text.replace('\n', ""), [0x30, 0x82, 9, 9, 2, 1, 3, 0x30]);
    for (file, words) in [
        (joined.as_bytes(), "on its own line"),
        (good.key.as_slice(), "a private key, but no certificate"),
        (pkcs12.as_slice(), "openssl pkcs12"),
        (b"\xfe\xed\xfe\xed\0\0\0\x02", "keytool -list -rfc"),
        (text.replace("CERTIFICATE", "TRUSTED CERTIFICATE").as_bytes(), "openssl x509"),
        (text.replace("CERTIFICATE", "PKCS7").as_bytes(), "openssl pkcs7"),
    ] {
        assert!(pem::certificates(file).unwrap_err().contains(words), "{words}");
    }
    let encrypted = b"-----BEGIN ENCRYPTED PRIVATE KEY-----\n";
    assert!(pem::key(encrypted).unwrap_err().contains("openssl pkey"));
    assert!(pem::key(b"\xfe\xed\xfe\xed").unwrap_err().contains("keytool -importkeystore"));

    let files = Files { authorities: None, identity: Some(("a.pem".into(), "a.key".into())) };
    let identity = Identity { key: Zeroizing::new(encrypted.to_vec()), ..good };
    let error = Acceptor::new(&Material { authorities: None, identity: Some(identity) });
    let text = files.locate(error.map(drop).unwrap_err()).to_string();
    assert!(text.starts_with("the key cannot be used: a.key: it is encrypted"), "{text}");
}
