//! Limits, backpressure and drop accounting of the listeners.

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream, UdpSocket};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;

use serde_json::{Value, json};

use crate::Host;
use crate::http_input::post;
use crate::support::{logdrive, reserved_address, wait};

const JSON: &str = "Content-Type: application/json\r\n";

/// The number of records that `verify` reports as lost.
fn reported_losses(host: &Host) -> usize {
    let output = logdrive(&["verify", "--json", host.env.receiver_dir(0).to_str().unwrap()]);
    let account: Value = serde_json::from_slice(&output.stdout).unwrap();
    account["instances"]
        .as_array()
        .unwrap()
        .iter()
        .map(|one| one["lost"].as_u64().unwrap() as usize)
        .sum()
}

#[test]
fn a_message_larger_than_a_batch_is_delivered_in_parts_before_its_acknowledgement() {
    let (host, address, _) = Host::with_listener("http", "ack = 'delivered'");
    let body = "größer ".repeat(140_000);
    assert_eq!(post(address, "/", "", body.as_bytes()).0, 204);
    assert!(host.texts(0).concat() == body);
    assert_eq!(host.records()[4]["attributes"]["part"], "5");
}

#[test]
fn otlp_limits_apply_to_the_expanded_request() {
    let (host, address, metrics) = Host::with_listener("otlp", "");
    let attributes =
        |bytes| json!({"attributes": [{"key": "a", "value": {"stringValue": "v".repeat(bytes)}}]});
    let export = |path, resource: Value, records: Vec<Value>| {
        let request = json!({"resourceLogs": [{"resource": resource, "scopeLogs": [{"logRecords": records}]}]});
        post(address, path, JSON, request.to_string().as_bytes())
    };
    assert_eq!(export("/v1/logs", attributes(100_000), vec![json!({}); 400]).0, 413);
    assert_eq!(export("/v1/logs", json!({}), vec![json!({}); 100_001]).0, 413);
    assert_eq!(export("/v1/traces", json!({}), vec![json!({})]).0, 404);
    assert_eq!((metrics.sum("request_too_large"), metrics.sum("records_accepted")), (2, 0));

    let good = json!({"body": {"stringValue": "kept"}});
    let (status, body) = export("/v1/logs/", json!({}), vec![attributes(1 << 20), good]);
    assert!(status == 200 && body.contains(r#""rejectedLogRecords":"1""#), "{status} {body}");
    host.record("kept");
    wait::until("the drop is reported", || reported_losses(&host) == 1);
}

#[test]
fn stalled_uploads_do_not_block_other_requests() {
    let (_host, address, _) = Host::with_listener("http", "");
    let upload = |headers: &str, bytes: usize| {
        let mut socket = TcpStream::connect(address).unwrap();
        write!(socket, "POST / HTTP/1.1\r\nHost: x\r\n{headers}\r\n\r\n").unwrap();
        socket.write_all(&vec![b'x'; bytes]).unwrap();
        socket
    };
    let _idle = [(); 20].map(|()| upload("Transfer-Encoding: chunked", 0));
    // Together they hold all but two bytes of the memory for uploads.
    let _stalled = [(); 2].map(|()| upload("Content-Length: 4194304", (4 << 20) - 1));
    assert_eq!(post(address, "/", "", b"passes them").0, 204);
    let mut status = [0; 12];
    upload("Content-Length: 1000000000\r\nExpect: 100-continue", 0)
        .read_exact(&mut status)
        .unwrap();
    assert_eq!(&status, b"HTTP/1.1 413");
}

#[test]
fn a_connection_over_the_limit_is_refused_and_counted() {
    let (host, address, metrics) =
        Host::with_listener("syslog", "connections_max = 1\nseverity_min = 'info'");
    let mut first = TcpStream::connect(address).unwrap();
    let refused = TcpStream::connect(address).and_then(|mut second| second.read(&mut [0]));
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::ConnectionReset);
    first.write_all(b"<15>debug\0<14>still served\0").unwrap();
    assert_eq!(
        host.record("still served")["attributes"]["peer"],
        first.local_addr().unwrap().ip().to_string()
    );
    assert_eq!((metrics.sum("connection_limit"), metrics.sum("records_filtered")), (1, 1));
}

#[test]
fn an_unconfirmed_connection_ends_with_a_reset() {
    for signal in ["-TERM", "-KILL"] {
        let (mut host, address, metrics) = Host::with_listener("syslog", "ack = 'delivered'");
        host.receiver = None;
        let mut socket = TcpStream::connect(address).unwrap();
        socket.write_all(b"<14>no trailer").unwrap();
        socket.shutdown(Shutdown::Write).unwrap();
        wait::until("the message is read", || metrics.sum("records_accepted") == 1);
        host.signal(signal);
        assert_eq!(socket.read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset);
    }
}

#[test]
fn datagrams_dropped_in_an_outage_are_reported_even_after_a_restart() {
    check_drops_in_an_outage(|host, listener| {
        host.start_configured(listener);
        host.start_receiver();
    });
}

#[test]
fn datagrams_dropped_in_an_outage_are_reported_by_drain() {
    check_drops_in_an_outage(|host, _listener| {
        host.sidecar.take().unwrap().wait().unwrap();
        let spool = host.env.spool_dir();
        let arguments = ["drain", spool.to_str().unwrap(), "--name=sidecar"];

        // A failed attempt must leave nothing for which the next one would wait.
        let wrong = format!("--to=receivers://{}/app", crate::support::reserved_address());
        let failed = logdrive(&[&arguments[..], &[&wrong, "--deadline=1s"]].concat());
        assert_eq!(failed.status.code(), Some(1));
        assert_eq!(crate::support::test_env::slots_below(&spool).len(), 1);

        host.start_receiver();
        let drain = logdrive(&arguments);
        assert!(drain.status.success(), "{}", String::from_utf8_lossy(&drain.stderr));
    });
}

/// Overfills a sidecar and stops it. `recover` gets the section of its listener.
fn check_drops_in_an_outage(recover: fn(&mut Host, &str)) {
    let mut host = Host::new();
    host.receiver = None;
    let socket = host.env.memory_file("log.sock");
    let listener = format!("[[syslog]]\nlisten = 'unix:{}'", socket.display());
    let options = "set = ['codec=none', 'spool.bytes_max=16MiB', 'close.deadline=100ms']";
    let metrics = host.start_configured(&format!("{options}\n{listener}"));
    let (sender, text) = (UnixDatagram::unbound().unwrap(), format!("<14>{}", "x".repeat(100_000)));
    const SENT: usize = 300;
    (0..SENT).for_each(|_| _ = sender.send_to(text.as_bytes(), &socket).unwrap());
    wait::until("all are counted", || metrics.sum("records_accepted") >= SENT);
    assert!(metrics.sum("overflow") > 0);
    host.signal("-TERM");
    recover(&mut host, &listener);
    wait::until("each datagram is delivered or reported", || {
        let lines = crate::support::cat(&[host.env.receiver_dir(0).to_str().unwrap()]);
        lines.iter().filter(|line| line.starts_with('x')).count() + reported_losses(&host) == SENT
    });
}

#[test]
fn datagrams_dropped_by_the_kernel_are_counted() {
    // Filtered, so that loss records do not mix with the count of the others.
    let (host, address, metrics) = Host::with_listener("syslog", "severity_min = 'error'");
    let (sender, text) =
        (UdpSocket::bind((address.ip(), 0)).unwrap(), format!("<14>{}", "x".repeat(60_000)));
    host.signal("-STOP");
    (0..1_000).for_each(|_| _ = sender.send_to(text.as_bytes(), address).unwrap());
    host.signal("-CONT");
    wait::until("all are counted", || {
        metrics.sum("records_filtered") + metrics.sum("overflow") == 1_000
    });
}

#[test]
fn occupied_addresses_are_left_alone_and_fail_readiness_until_they_are_free() {
    let (mut host, address) = (Host::new(), reserved_address());
    let [file, socket] = ["file", "socket"].map(|name| host.env.file(name));
    fs::write(&file, "data").unwrap();
    let owners = (TcpListener::bind(address).unwrap(), UnixDatagram::bind(&socket).unwrap());
    let metrics = host.start_configured(&format!(
        "[[otlp]]\nlisten = '{address}'\n[[syslog]]\nlisten = 'unix:{}'\n\
         [[syslog]]\nlisten = 'unix:{}'\nsocket_mode = '0620'",
        file.display(),
        socket.display()
    ));
    assert!(metrics.unready().unwrap().contains("is not a socket"));
    assert_eq!((metrics.sum("source_up"), fs::read(&file).unwrap()), (0, b"data".to_vec()));
    drop(owners);
    fs::remove_file(&file).unwrap();
    wait::until("the sidecar is ready", || metrics.unready().is_none());
    assert_eq!(
        [file, socket].map(|path| path.metadata().unwrap().permissions().mode() & 0o777),
        [0o666, 0o620]
    );
}

#[test]
fn a_reload_keeps_the_connections_of_unchanged_listeners() {
    let (host, address, metrics) = Host::with_listener("syslog", "raw = true");
    let mut socket = TcpStream::connect(address).unwrap();
    let mut config = fs::File::options().append(true).open(host.env.file("sidecar.toml")).unwrap();
    config.write_all(format!("\n[[http]]\nlisten = '{}'", reserved_address()).as_bytes()).unwrap();
    host.signal("-HUP");
    wait::until("the new listener is up", || metrics.sum("source_up") == 2);
    socket.write_all(b"<14>1 - h a - - - text\n").unwrap();
    assert_eq!(host.record("<14>1 - h a - - - text")["attributes"]["app"], "a");
}

#[test]
fn a_file_lost_between_runs_is_counted_and_reported() {
    let mut host = Host::new();
    let config = format!("[[tail]]\npath = '{}'\nstart = 'beginning'", host.pattern());
    fs::write(host.log("a.log"), "read\nunread").unwrap();
    host.start_configured(&config);
    host.record("read");
    host.stop();
    fs::remove_file(host.log("a.log")).unwrap();
    let metrics = host.start_configured(&config);
    wait::until("the loss is reported", || reported_losses(&host) == 1);
    assert_eq!(metrics.sum("reason=\"unreadable\""), 1);
}

#[test]
fn odd_values_from_javascript_exporters_do_not_fail_their_batch() {
    let (host, address, _) = Host::with_listener("otlp", "");
    let request = br#"{"resourceLogs":[{"scopeLogs":[{"logRecords":[
        {"body":{"stringValue":"cut \ud83d"},"severityText":null},
        {"body":{"intValue":1e+21}},{"body":{"intValue":10000000000000000000}}]}]}]}"#;
    assert_eq!(post(address, "/prefix/v1/logs", JSON, request).0, 200);
    let texts = host.texts(3);
    assert!(texts[0].starts_with("cut \u{fffd}"), "{texts:?}");
    assert_eq!([texts[1].parse::<f64>(), texts[2].parse()], [Ok(1e21), Ok(1e19)]);
}
