//! HTTP input: text, lines, JSON and OTLP.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use flate2::Compression;
use flate2::write::GzEncoder;
use logdrive::{Client, Config, Severity};
use opentelemetry_proto::tonic::collector::logs::v1::ExportLogsServiceRequest;
use prost::Message;

use crate::Host;
use crate::support::{reserved_address, wait};

/// Returns the status code and body of the response.
pub fn post(address: SocketAddr, path: &str, headers: &str, body: &[u8]) -> (u16, String) {
    let mut socket = TcpStream::connect(address).unwrap();
    let length = body.len();
    let head =
        format!("POST {path} HTTP/1.1\r\nHost: x\r\nContent-Length: {length}\r\n{headers}\r\n");
    // A server that refuses a body may close before it has all of it.
    let _refused = socket.write_all(head.as_bytes()).and_then(|()| socket.write_all(body));
    let mut answer = Vec::new();
    let mut buffer = [0; 4096];
    while !answer.windows(4).any(|end| end == b"\r\n\r\n") {
        let read = socket.read(&mut buffer).unwrap();
        assert!(read > 0, "no answer");
        answer.extend_from_slice(&buffer[..read]);
    }
    let answer = String::from_utf8(answer).unwrap();
    let code = answer.split(' ').nth(1).unwrap().parse().unwrap();
    (code, answer.split_once("\r\n\r\n").unwrap().1.to_owned())
}

fn started(flag: &str) -> (Host, SocketAddr) {
    let (mut host, address) = (Host::new(), reserved_address());
    host.start(&[flag, &address.to_string()]);
    wait::until("it listens", || TcpStream::connect(address).is_ok());
    (host, address)
}

#[test]
fn posts_are_acknowledged_after_their_records_are_stored() {
    let (mut host, address) = started("--http");
    assert_eq!(post(address, "/", "", b"one WARN text\nof two lines").0, 204);
    assert_eq!(post(address, "/?split=lines", "", b"a\nb\n").0, 204);
    let json = "Content-Type: application/json\r\n";
    assert_eq!(post(address, "/", json, br#"[{"level":"error","x":1.50},"c"]"#).0, 204);
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    packed.write_all(b"packed").unwrap();
    let gzip = "Content-Encoding: gzip\r\n";
    assert_eq!(post(address, "/", gzip, &packed.finish().unwrap()).0, 204);
    assert_eq!(host.record("one WARN text\nof two lines")["severity"], "WARN");
    assert_eq!(host.record(r#"{"level":"error","x":1.50}"#)["severity"], "ERROR");
    ["a", "b", r#""c""#, "packed"].into_iter().for_each(|text| drop(host.record(text)));

    assert_eq!(post(address, "/", json, b"{").0, 400);
    assert_eq!(post(address, "/", gzip, b"no gzip").0, 400);
    assert_eq!(post(address, "/", "Content-Encoding: br\r\n", b"x").0, 415);
    assert_eq!(post(address, "/", "", &vec![b'x'; 5 << 20]).0, 413);
    assert_eq!(post(address, "/?split=lines", "", &vec![b'\n'; 1 << 20]).0, 413);
    assert_eq!(host.records().len(), 6);
    host.stop();
}

#[test]
fn otlp_logs_are_accepted_as_json_and_protobuf() {
    let (mut host, address) = started("--otlp");
    let request = br#"{"resourceLogs":[{
        "resource":{"attributes":[{"key":"service.name","value":{"stringValue":"shop"}}]},
        "scopeLogs":[{"scope":{"name":"lib"},"logRecords":[{
            "timeUnixNano":"1798020000123456789","severityNumber":17,
            "body":{"stringValue":"failed"},
            "attributes":[{"key":"n","value":{"intValue":"7"}}],
            "traceId":"5b8efff798038103d269b633813fc60c"}]}]}]}"#;
    let json = "Content-Type: application/json\r\n";
    assert_eq!(post(address, "/v1/logs", json, request), (200, "{}".to_owned()));
    let record = host.record("failed");
    assert_eq!(
        (&record["severity"], &record["timestamp"]),
        (&"ERROR".into(), &1_798_020_000_123_u64.into())
    );
    for (name, value) in [
        ("service.name", "shop"),
        ("scope", "lib"),
        ("n", "7"),
        ("trace_id", "5b8efff798038103d269b633813fc60c"),
    ] {
        assert_eq!(record["attributes"][name], value, "{name}");
    }
    let mut request: ExportLogsServiceRequest = serde_json::from_slice(request).unwrap();
    request.resource_logs[0].scope_logs[0].log_records[0].severity_number = 0;
    let protobuf = "Content-Type: application/x-protobuf\r\n";
    assert_eq!(post(address, "/v1/logs", protobuf, &request.encode_to_vec()), (200, String::new()));
    wait::until("the second one arrives", || host.records().len() == 2);
    assert_eq!(post(address, "/v1/logs", protobuf, b"\xff\xff").0, 400);
    host.stop();
}

#[test]
fn sidecar_accepts_the_otlp_and_http_outputs() {
    let (mut host, [otlp, http]) = (Host::new(), [(); 2].map(|()| reserved_address()));
    host.start(&["--otlp", &otlp.to_string(), "--http", &http.to_string()]);
    wait::until("it listens", || [otlp, http].iter().all(|at| TcpStream::connect(at).is_ok()));
    for (scheme, address) in [("otlp", otlp), ("http", http)] {
        let options = "attributes=user:ada,trace_id:000102030405060708090a0b0c0d0e0f";
        let url = host.env.url_with_scheme(scheme, &[address], options);
        let client = Client::start(&Config::from_url(&url).unwrap()).unwrap();
        for number in 0..1_000 {
            client.log(Severity::Warn, format!("{scheme} {number}").as_bytes()).unwrap();
        }
        client.close(wait::TIMEOUT).unwrap();
    }
    let texts = host.texts(2_000);
    assert!((0..1_000).all(|number| texts[number] == format!("otlp {number}")));
    let record = host.record("otlp 999");
    let attributes = &record["attributes"];
    assert_eq!((&record["severity"], &attributes["user"]), (&"WARN".into(), &"ada".into()));
    assert_eq!(attributes["service.name"], "lines");
    assert_eq!(attributes["trace_id"], "000102030405060708090a0b0c0d0e0f");
    let line: serde_json::Value = serde_json::from_str(&texts[1_999]).unwrap();
    assert_eq!((&line["message"], &line["user"]), (&"http 999".into(), &"ada".into()));
    host.stop();
}

#[test]
fn only_the_request_with_a_rejected_record_fails() {
    let (mut host, address) = (Host::new(), reserved_address());
    let destination = crate::support::scripted::ScriptedReceiver::start(&[], 0);
    destination.refuse(b"bad");
    host.address = destination.address;
    host.start_configured(&format!("[[http]]\nlisten = '{address}'\nack = 'delivered'"));
    let statuses = std::thread::scope(|scope| {
        ["a\nb", "c\nbad\nd", "e", "bad"]
            .map(|body| scope.spawn(move || post(address, "/?split=lines", "", body.as_bytes()).0))
            .map(|request| request.join().unwrap())
    });
    assert_eq!(statuses, [204, 422, 204, 422]);
    let records = r#"[{"body":{"stringValue":"bad"}},{"body":{"stringValue":"f"}}]"#;
    let body = format!(r#"{{"resourceLogs":[{{"scopeLogs":[{{"logRecords":{records}}}]}}]}}"#);
    let response = post(address, "/v1/logs", "Content-Type: application/json\r\n", body.as_bytes());
    assert!(response.0 == 200 && response.1.contains(r#"LogRecords":"1""#), "{response:?}");
}

#[test]
fn json_lines_may_have_the_content_type_of_json() {
    let (host, address) = started("--http");
    let content_type = "Content-Type: application/json\r\n";
    assert_eq!(post(address, "/?split=lines", content_type, b"{}\n[1]\n").0, 204);
    assert_eq!(host.texts(2), ["{}", "[1]"]);
}
