//! OTLP requests of up to `request_bytes_max`, and larger ones.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::thread;

use flate2::Compression;
use flate2::write::GzEncoder;
use prost::encoding::bytes;

use crate::Host;
use crate::http_input::post;
use crate::support::wait;
use crate::verdict::verdict;

const MIB: usize = 1 << 20;
const PROTOBUF: &str = "Content-Type: application/x-protobuf\r\n";
const GZIP: &str = "Content-Type: application/x-protobuf\r\nContent-Encoding: gzip\r\n";
/// The size of a record with a stack trace.
const RECORD_BYTES: usize = 10_000;
/// Their request exceeds 4 MiB, and so has two sections.
const RECORDS: usize = 512;

/// Wraps `inner` in the protobuf fields of `path`, of which the first is the outermost.
fn within(path: &[u32], inner: Vec<u8>) -> Vec<u8> {
    path.iter().rev().fold(inner, |inner, number| {
        let mut outer = Vec::new();
        bytes::encode(*number, &inner, &mut outer);
        outer
    })
}

fn text(number: usize) -> String {
    format!("{number:05}") + &"x".repeat(RECORD_BYTES)
}

fn request(count: usize) -> Vec<u8> {
    let records = Vec::from_iter((0..count).map(|it| within(&[2, 5, 1], text(it).into_bytes())));
    within(&[1, 2], records.concat())
}

/// A request with one record, and an unknown field that brings it to exactly `bytes`.
fn padded(bytes: usize) -> Vec<u8> {
    let request = request(1);
    // The field's key takes one byte, and a length from 2 MiB on takes four.
    let padding = within(&[15], vec![0; bytes - request.len() - 5]);
    [request, padding].concat()
}

fn gzip(plain: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(plain).unwrap();
    encoder.finish().unwrap()
}

fn export(address: SocketAddr, headers: &str, body: &[u8]) -> u16 {
    post(address, "/v1/logs", headers, body).0
}

#[test]
fn a_batch_with_stack_traces_arrives_whole_in_each_encoding() {
    let (host, address, _) = Host::with_listener("otlp", "ack = 'delivered'");
    let record = |number| format!(r#"{{"body":{{"stringValue":"{}"}}}}"#, text(number));
    let records = Vec::from_iter((0..RECORDS).map(record)).join(",");
    let json = format!(r#"{{"resourceLogs":[{{"scopeLogs":[{{"logRecords":[{records}]}}]}}]}}"#);

    assert_eq!(export(address, PROTOBUF, &request(RECORDS)), 200);
    assert_eq!(export(address, GZIP, &gzip(&request(RECORDS))), 200);
    assert_eq!(export(address, "Content-Type: application/json\r\n", json.as_bytes()), 200);

    let mut texts = host.texts(0);
    texts.sort();
    assert!(texts.into_iter().eq((0..3 * RECORDS).map(|it| text(it / 3))));
}

#[test]
fn a_fault_at_the_end_of_a_large_request_leaves_none_of_its_records() {
    let (mut host, address, _) = Host::with_listener("otlp", "");
    let malformed = within(&[1, 2, 2], vec![0xff]);
    assert_eq!(export(address, PROTOBUF, &[request(RECORDS), malformed].concat()), 400);

    assert_eq!(export(address, PROTOBUF, &request(1)), 200);
    host.stop();
    assert_eq!(host.records().len(), 1);
}

#[test]
fn the_key_limits_a_request_as_sent_and_decompressed() {
    let (_host, address, metrics) = Host::with_listener("otlp", "request_bytes_max = '5MiB'");
    for (bytes, status) in [(5 * MIB, 200), (5 * MIB + 1, 413)] {
        assert_eq!(export(address, PROTOBUF, &padded(bytes)), status);
        assert_eq!(export(address, GZIP, &gzip(&padded(bytes))), status);
    }
    assert_eq!(metrics.sum("request_too_large"), 2);
}

#[test]
fn a_refusal_for_size_is_unknown_only_if_the_request_is_otlp() {
    for (path, is_complete) in [("/", true), ("/v1/logs", false)] {
        let (mut host, address, _) = Host::with_listener("http", "request_bytes_max = '16KiB'");
        assert_eq!(export(address, PROTOBUF, &request(1)), 200);
        assert_eq!(post(address, path, PROTOBUF, &request(2)).0, 413);
        host.stop();

        let (passes, line) = verdict(&host);
        assert_eq!((passes, line.contains("UNKNOWN")), (is_complete, !is_complete), "{line}");
    }
}

#[test]
fn an_idle_sidecar_reports_a_refused_otlp_request_while_it_runs() {
    let (host, address, _) = Host::with_listener("otlp", "request_bytes_max = '16KiB'");
    assert_eq!(post(address, "/", "", b"stored").0, 204);
    host.record("stored");

    assert_eq!(export(address, PROTOBUF, &request(2)), 413);
    wait::until("verify knows of it", || verdict(&host).1.contains("may not have read"));
}

#[test]
fn a_stalled_large_upload_blocks_no_small_one_and_is_ended() {
    let (_host, address, _) = Host::with_listener("otlp", "");
    let mut stalled = TcpStream::connect(address).unwrap();
    let head = format!("POST /v1/logs HTTP/1.1\r\nHost: x\r\nContent-Length: {}\r\n", 64 * MIB);
    write!(stalled, "{head}\r\n").unwrap();
    // That is more than the memory for small uploads.
    stalled.write_all(&vec![0; 20 * MIB]).unwrap();
    assert_eq!(export(address, PROTOBUF, &request(1)), 200);

    let mut status = [0; 12];
    stalled.read_exact(&mut status).unwrap();
    assert_eq!(&status, b"HTTP/1.1 503");
    assert_eq!(export(address, PROTOBUF, &padded(5 * MIB)), 200);
}

#[test]
#[cfg(target_os = "linux")]
fn ten_requests_of_64_mib_and_a_gzip_bomb_take_memory_for_one() {
    let (host, address, _) = Host::with_listener("otlp", "");
    let largest = padded(64 * MIB);
    // Its members decompress to 1 GiB, and the size at its end is that of the last one.
    let bomb = gzip(&vec![0; MIB]).repeat(1_024);

    let send = |headers, body: &[u8], expected| {
        wait::until("the request gets its turn", || {
            let status = export(address, headers, body);
            assert!(status == expected || status == 503, "{status}");
            status == expected
        });
    };
    thread::scope(|scope| {
        for _ in 0..10 {
            scope.spawn(|| send(PROTOBUF, &largest, 200));
        }
        send(GZIP, &bomb, 413);
    });
    assert_eq!(host.texts(10).len(), 10);

    let pid = host.sidecar.as_ref().unwrap().id();
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let peak = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1).unwrap();
    // With two bodies at once, the process would exceed this.
    assert!(peak.parse::<usize>().unwrap() << 10 < 128 * MIB, "{peak} KiB");
}
