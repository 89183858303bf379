//! Syslog input: RFC 3164 and RFC 5424, over TCP in both framings, UDP and a Unix socket.

use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::unix::net::UnixDatagram;

use crate::Host;
use crate::support::{http_get, reserved_address, wait};

#[test]
fn every_format_and_transport_is_parsed() {
    let (mut host, address) = (Host::new(), reserved_address());
    let socket = host.env.memory_file("log.sock");
    let unix = format!("unix:{}", socket.display());
    host.start(&["--syslog", &address.to_string(), "--syslog", &unix]);
    wait::until("it listens", || TcpStream::connect(address).is_ok() && socket.exists());

    let new = r#"<165>1 2026-12-23T10:00:00.123Z web app 7 ID [a@1 k="v \"w\""] news"#;
    let old = "<11>Dec 23 10:00:00 web cron[7]: older";
    let mut stream = TcpStream::connect(address).unwrap();
    writeln!(stream, "{} {new}{old}", new.len()).unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    // The sidecar closes the connection once all messages are stored.
    assert_eq!(stream.read(&mut [0]).unwrap(), 0);
    UdpSocket::bind((address.ip(), 0)).unwrap().send_to(b"<14>plain", address).unwrap();
    let latin = b"<14>Dec 23 10:00:00 web app: Gr\xf6\xdfe";
    UdpSocket::bind((address.ip(), 0)).unwrap().send_to(latin, address).unwrap();
    UnixDatagram::unbound().unwrap().send_to(b"no syslog at all", &socket).unwrap();

    let record = host.record("news");
    assert_eq!(
        (&record["severity"], &record["timestamp"]),
        (&"INFO".into(), &1_798_020_000_123_u64.into())
    );
    for (name, value) in [
        ("host", "web"),
        ("host.name", "web"),
        ("app", "app"),
        ("procid", "7"),
        ("msgid", "ID"),
        ("facility", "local4"),
        ("a@1.k", "v \"w\""),
    ] {
        assert_eq!(record["attributes"][name], value, "{name}");
    }
    let record = host.record("older");
    assert_eq!(
        (&record["severity"], &record["attributes"]["app"]),
        (&"ERROR".into(), &"cron".into())
    );
    host.record("plain");
    host.record_with("value_base64", "R3L232U=");
    assert!(host.record("no syslog at all")["attributes"]["host.name"].is_null());
    host.stop();
}

#[test]
fn a_document_has_the_host_of_the_sender_and_the_service_of_the_source() {
    let (mut host, address) = (Host::new(), reserved_address());
    let config = host.env.file("sidecar.toml");
    let section = format!("[[syslog]]\nlisten = '{address}'\nattributes = {{ service = 'mail' }}");
    fs::write(&config, section).unwrap();
    host.start(&["--config", config.to_str().unwrap(), "--set=format=ecs"]);
    wait::until("it listens", || TcpStream::connect(address).is_ok());

    writeln!(TcpStream::connect(address).unwrap(), "<14>1 - web app - - - news").unwrap();
    let document: serde_json::Value = serde_json::from_str(&host.texts(1)[0]).unwrap();
    assert_eq!([&document["host.name"], &document["service.name"]], ["web", "mail"]);
    assert!(document["_host"].is_null() && document["_service"].is_null(), "{document}");
    host.stop();
}

/// This happens after a restart while the previous process is still exiting.
#[test]
fn occupied_addresses_do_not_block_startup_and_are_bound_later() {
    let (mut host, [syslog, metrics_address]) = (Host::new(), [(); 2].map(|()| reserved_address()));
    let others = [syslog, metrics_address].map(|address| TcpListener::bind(address).unwrap());
    fs::write(host.log("a.log"), "from a file\n").unwrap();
    let (address, metrics, files) =
        (syslog.to_string(), metrics_address.to_string(), host.pattern());
    let tail = ["--tail", &files, "--start", "beginning"];
    host.start(&[&["--syslog", &address, "--metrics", &metrics][..], &tail].concat());
    host.record("from a file");
    // Closing is not enough: a child that another test is spawning shares the sockets until exec.
    for other in others {
        socket2::SockRef::from(&other).shutdown(Shutdown::Both).unwrap();
    }
    wait::until("it listens", || TcpStream::connect(syslog).is_ok());
    writeln!(TcpStream::connect(syslog).unwrap(), "<14>late").unwrap();
    host.record("late");
    let sample = "logdrive_records_delivered_total{destination=\"\"} 2";
    wait::until("its metrics are served", || {
        http_get(metrics_address, "/metrics", "*/*").is_some_and(|text| text.contains(sample))
    });
    host.stop();
}

#[test]
fn a_relayed_message_keeps_its_header_and_structured_data() {
    let (server, next_hop, _) = Host::with_listener("syslog", "raw = true");
    let (mut relay, address) = (Host::new(), reserved_address());
    let url = relay.env.url_with_scheme("syslog", &[next_hop], "");
    relay.start_configured(&format!(
        "[destination.next]\nto = '{url}'\n[[syslog]]\nlisten = '{address}'\ndestination = 'next'"
    ));
    let header = r#"<85>1 2026-12-24T10:00:00.123456+02:00 db7 sshd 4711 in [a ip="1" ip="\]"][b]"#;
    let mut socket = TcpStream::connect(address).unwrap();
    writeln!(socket, "{header} first\n<0>Dec 24 10:00:01 fw kernel[1]: second").unwrap();
    let peer = format!("[logdrive@32473 peer=\"{}\"]", socket.local_addr().unwrap().ip());
    let mut texts = server.texts(2);
    texts.sort();
    assert!(texts[0].starts_with("<0>1 ") && texts[0].contains("-12-24T10:00:01"), "{texts:?}");
    assert!(texts[0].ends_with(&format!(" fw kernel 1 - {peer} second")), "{texts:?}");
    assert_eq!(texts[1], format!("{header}{peer} first"));
}

#[test]
fn each_listener_has_its_own_zone_or_uses_the_time_of_arrival() {
    let mut host = Host::new();
    let [tokyo, none, metrics] = [(); 3].map(|()| reserved_address());
    let config = host.env.file("sidecar.toml");
    let sections = format!(
        "[[syslog]]\nlisten = '{tokyo}'\ntimezone = 'Asia/Tokyo'\n\
         [[syslog]]\nlisten = '{none}'\ntimestamp = 'none'"
    );
    fs::write(&config, sections).unwrap();
    host.start(&["--config", config.to_str().unwrap(), "--metrics", &metrics.to_string()]);
    wait::until("it listens", || {
        [tokyo, none, metrics].iter().all(|at| TcpStream::connect(at).is_ok())
    });
    for (address, time, is_used) in [
        (tokyo, "Jan 20 2024 18:00:00", true),
        (tokyo, "Jan 20 01:00:00 PST 2024", false),
        (none, "2024-01-20T09:00:00Z", false),
    ] {
        writeln!(TcpStream::connect(address).unwrap(), "<14>{time} fw1 app: at {time}").unwrap();
        let record = host.record(&format!("at {time}"));
        assert_eq!(record["timestamp"] == 1_705_741_200_000_u64, is_used, "{record}");
        assert_eq!(record["attributes"]["header_time"].as_str(), (!is_used).then_some(time));
        assert_eq!(record["attributes"]["host"], "fw1");
    }
    let page = http_get(metrics, "/metrics", "*/*").unwrap();
    let counter = page.lines().find(|line| line.starts_with("logdrive_syslog_unparsed_timestamps"));
    assert!(counter.unwrap().ends_with(" 1"), "{page}");
    host.stop();
}

/// A version 2 header for a TCP connection from 192.0.2.8.
const PROXY_V2: &[u8] = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\xc0\0\x02\x08\x7f\0\0\x01\0\x01\0\x02";
const PROXY_V1: &[u8] = b"PROXY TCP4 192.0.2.7 127.0.0.1 1 2\r\n";

/// Sends `parts` on one connection. Returns whether the sidecar confirmed them by a clean close.
fn send(address: SocketAddr, parts: &[&[u8]]) -> bool {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_nodelay(true).unwrap();
    parts.iter().all(|part| stream.write_all(part).is_ok())
        && stream.shutdown(Shutdown::Write).is_ok()
        && matches!(stream.read(&mut [0]), Ok(0))
}

#[test]
fn the_proxy_protocol_names_the_sender_if_it_is_enabled() {
    let (mut host, address, metrics) = Host::with_listener("syslog", "proxy_protocol = true");
    assert!(send(address, &[&[PROXY_V1, b"<14>first\n"].concat()]));
    assert!(send(address, &[&PROXY_V2[..5], &PROXY_V2[5..], b"<14>second\n"]));
    let datagram = [PROXY_V2, b"<14>third"].concat();
    UdpSocket::bind((address.ip(), 0)).unwrap().send_to(&datagram, address).unwrap();
    assert!(!send(address, &[b"<14>no header\n"]));
    for (text, sender) in [("first", "192.0.2.7"), ("second", "192.0.2.8"), ("third", "192.0.2.8")]
    {
        let attributes = &host.record(text)["attributes"];
        assert_eq!([&attributes["peer"], &attributes["host"]], [sender; 2]);
    }
    assert_eq!(metrics.sum("malformed"), 1);
    host.stop();
    assert_eq!(host.records().len(), 3);
}

#[test]
fn an_unexpected_proxy_header_is_removed_and_named_in_a_warning() {
    let (mut host, address) = (Host::new(), reserved_address());
    let log = host.env.file("sidecar.log");
    let mut command = host.command(&["--syslog", &address.to_string()]);
    host.sidecar = Some(command.stderr(fs::File::create(&log).unwrap()).spawn().unwrap());
    wait::until("it listens", || TcpStream::connect(address).is_ok());
    assert!(send(address, &[&[PROXY_V1, b"<14>first\n"].concat()]));
    assert!(send(address, &[&[PROXY_V2, b"<14>second\n"].concat()]));
    assert!(send(address, &[b"PROXY is down\n"]));
    assert_eq!(host.texts(3), ["first", "second", "PROXY is down"]);
    assert!(host.record("first")["attributes"]["peer"].as_str().unwrap().starts_with("127."));
    host.stop();
    assert!(fs::read_to_string(log).unwrap().contains("set `proxy_protocol = true`"));
}
