//! Logs the shared test vectors from Rust, C and C++, and checks what each output delivers. The
//! records are sent once by the program itself, and once by `logdrive drain` after `kill -9`.
#![allow(clippy::unwrap_used, reason = "helpers of tests are tests")]
#![allow(clippy::disallowed_methods, reason = "a scoped server thread would outlive a failure")]

mod support;

use std::collections::BTreeMap;
use std::io::Read;
use std::net::{TcpListener, TcpStream};
use std::os::unix::process::ExitStatusExt;
use std::process::Command;
use std::time::Duration;

use base64::Engine;
use logdrive_core::{Bytes, Client, ToValue};
use opentelemetry_proto::tonic::collector::logs::v1::ExportLogsServiceRequest;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value};
use prost::Message;
use serde_json::{Value, json};
use support::Receiver;

/// How often each program logs every vector. The first round registers the call sites, and the
/// second takes the fast path. In C, the third round logs without descriptors.
const ROUNDS: usize = 3;

/// A function that logs all vectors to a URL, given as its scheme, address and options.
type Program<'a> = &'a dyn Fn(&str, &str, &str);
/// The delivered records. Each is a pair of the message, which is a vector's name, and the value of
/// the attribute with that name.
type Records = Vec<(String, Value)>;

mod rust {
    use super::*;

    #[test]
    fn child_process() {
        let Ok(url) = std::env::var("VECTORS_URL") else { return };
        let log = Client::open(&url).unwrap();
        macro_rules! vectors {
            ($($name:literal: $value:expr,)+) => {
                for _ in 0..ROUNDS {
                    $(logdrive_core::info!(log, $name = $value, $name);)+
                }
            };
        }
        let items = json!([{"sku": "a", "sizes": [1.5, 2.0]}, []]);
        vectors! {
            "null": None::<u8>, "true": true, "false": false, "zero": Some(0), "negative": -7_i8,
            "above_double_precision": 9_007_199_254_740_993_u128,
            "signed_min": i64::MIN, "signed_max": i64::MAX, "unsigned_max": u64::MAX,
            "fraction": 0.1_f32, "whole_double": 2.0, "negative_zero": -0.0,
            "large_double": 1e300, "smallest_double": 5e-324,
            "nan": f64::NAN, "infinity": f64::INFINITY, "negative_infinity": f32::NEG_INFINITY,
            "empty_string": String::new(), "numeric_string": "42", "boolean_string": "true",
            "json_string": r#"{"a":[1]}"#, "placeholders": "{} {0} %s %n",
            "escapes": "\" \\ \n \t \x1b ]", "nul": "a\0b", "unicode": "größe 日本 😀",
            "bytes": Bytes(b"\0\xff\x7f\x80"), "empty_bytes": Bytes(b""),
            "empty_array": Vec::<u8>::new(), "integers": [1, -2, 3],
            "mixed_array": [&() as &dyn ToValue, &true, &1, &2.5, &'x'],
            "empty_map": BTreeMap::<u8, u8>::new(), "map": json!({"id": 7, "name": "ada"}),
            "nested": BTreeMap::from([("items", &items as &dyn ToValue), ("raw", &Bytes(&[1]))]),
            "comma,größe": 1,
        }
        if std::env::var_os("VECTORS_KILL").is_some() {
            // SAFETY: takes no pointers.
            unsafe { libc::raise(libc::SIGKILL) };
        }
        log.close(Duration::from_secs(50)).unwrap();
    }
}

#[test]
fn rust_values_arrive_unchanged() {
    check_outputs(Command::new(std::env::current_exe().unwrap()).arg("rust::child_process"));
}

#[test]
fn c_values_arrive_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    check_outputs(&mut Command::new(support::compile("c/vectors.c", &[], dir.path())));
}

#[test]
fn cpp_values_arrive_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    check_outputs(&mut Command::new(support::compile("cpp/vectors.cpp", &[], dir.path())));
}

fn check_outputs(template: &mut Command) {
    for is_killed in [false, true] {
        let program: Program<'_> = &|scheme, address, options| {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().display();
            let common = format!("codec=none&linger=10s&ring.dir={path}/r&spool.dir={path}/s");
            let url = |address: &str| format!("{scheme}://{address}/vectors?{common}{options}");
            let mut command = Command::new(template.get_program());
            command.args(template.get_args());
            println!("{}, killed: {is_killed}", url(address));
            if is_killed {
                let silent = TcpListener::bind("127.0.0.1:0").unwrap();
                command.env("VECTORS_URL", url(&silent.local_addr().unwrap().to_string()));
                let output = command.env("VECTORS_KILL", "1").output().unwrap();
                assert_eq!(output.status.signal(), Some(libc::SIGKILL), "{output:?}");
                command = Command::new(support::tool());
                command.args(["drain", "--to", &url(address)]).arg(dir.path().join("s"));
            }
            support::succeed(command.env("VECTORS_URL", url(address)));
        };
        let typed = |vector: &Value, found: &Value| same(&as_json(vector), found);
        check(via_receiver(program, "kafka", "ecs"), typed);
        check(via_receiver(program, "receivers", "otel"), typed);
        check(via_receiver(program, "receivers", "json"), typed);
        check(via_json_lines(program, "http"), typed);
        check(via_json_lines(program, "elasticsearch"), typed);
        // OTLP's integers are signed.
        check(via_otlp(program), |vector, found| match vector.as_u64() {
            Some(large) if !vector.is_i64() => *found == json!(large.to_string()),
            _ => same(vector, found),
        });
        check(via_receiver(program, "receivers", "text"), matches_text);
        check(via_syslog(program), matches_text);
    }
}

fn check(records: Records, matches: impl Fn(&Value, &Value) -> bool) {
    let vectors: BTreeMap<String, Value> =
        serde_json::from_str(include_str!("../../../tests/vectors/values.json")).unwrap();
    for (name, vector) in &vectors {
        let found: Vec<_> = records.iter().filter(|it| it.0 == *name).map(|it| &it.1).collect();
        let is_right = found.len() == ROUNDS && found.iter().all(|it| matches(vector, it));
        assert!(is_right, "{name} is {vector}, but arrived as {found:?}");
    }
    assert_eq!(records.len(), ROUNDS * vectors.len());
}

/// Compares two values. Unlike `==`, this distinguishes 0.0 from -0.0.
fn same(a: &Value, b: &Value) -> bool {
    a == b && a.as_f64().map(f64::to_bits) == b.as_f64().map(f64::to_bits)
}

fn bytes_of(vector: &Value) -> Option<Vec<u8>> {
    let hex = vector["$bytes"].as_str()?;
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).ok()).collect()
}

fn as_json(vector: &Value) -> Value {
    match (vector, bytes_of(vector), vector.get("$double")) {
        (_, Some(bytes), _) => base64::prelude::BASE64_STANDARD.encode(bytes).into(),
        (_, _, Some(name)) => name.clone(),
        (Value::Array(items), ..) => items.iter().map(as_json).collect(),
        (Value::Object(map), ..) => map.iter().map(|(name, it)| (name, as_json(it))).collect(),
        _ => vector.clone(),
    }
}

/// Returns whether `found`, from an output that sends attributes as text, represents `vector`.
/// Doubles are compared by value, because each language formats them differently.
fn matches_text(vector: &Value, found: &Value) -> bool {
    // `logdrive cat` prints a header that is not UTF-8 as base64.
    let Some(text) = found.as_str() else { return *found == json!({"base64": as_json(vector)}) };
    let bits = |text: &str| text.parse::<f64>().map(f64::to_bits);
    match (vector, bytes_of(vector), vector["$double"].as_str()) {
        (_, Some(bytes), _) => text == String::from_utf8_lossy(&bytes),
        (_, _, Some(name)) => bits(text) == bits(name),
        (Value::String(string), ..) => text == string,
        _ if vector.is_f64() => bits(text) == bits(&vector.to_string()),
        _ => text.parse::<Value>().ok() == Some(as_json(vector)),
    }
}

fn record(message: &Value, attributes: &Value) -> (String, Value) {
    let name = message.as_str().unwrap();
    (
        name.to_owned(),
        attributes.get(name).unwrap_or_else(|| panic!("{name}: {attributes}")).clone(),
    )
}

fn via_receiver(program: Program<'_>, scheme: &str, format: &str) -> Records {
    let receiver = Receiver::start();
    program(scheme, receiver.url().split('/').nth(2).unwrap(), &format!("&format={format}"));
    let lines = receiver.lines(if format == "text" { &["--format", "json"] } else { &[] });
    let objects = lines.lines().map(|line| line.parse::<Value>().unwrap());
    let read = |object: Value| match format {
        "text" => record(&object["value"], &object["attributes"]),
        "otel" => record(&object["body"], &object),
        _ => record(&object["message"], &object),
    };
    objects.map(read).collect()
}

/// Runs `program` against a mock HTTP server, and returns the request bodies, concatenated.
fn via_http(program: Program<'_>, scheme: &str) -> Vec<u8> {
    let server = std::sync::Arc::new(tiny_http::Server::http("127.0.0.1:0").unwrap());
    let (requests, is_bulk) = (server.clone(), scheme == "elasticsearch");
    let thread = std::thread::spawn(move || {
        let mut bodies = Vec::new();
        for mut request in requests.incoming_requests() {
            let start = bodies.len();
            request.as_reader().read_to_end(&mut bodies).unwrap();
            let count = bodies[start..].split(|byte| *byte == b'\n').count() / 2;
            let items = vec![json!({"create": {"status": 201}}); count];
            let body = is_bulk.then(|| json!({"errors": false, "items": items}).to_string());
            request.respond(tiny_http::Response::from_data(body.unwrap_or_default())).unwrap();
        }
        bodies
    });
    program(scheme, &server.server_addr().to_string(), "");
    server.unblock();
    thread.join().unwrap()
}

fn via_json_lines(program: Program<'_>, scheme: &str) -> Records {
    let lines = String::from_utf8(via_http(program, scheme)).unwrap();
    let objects = lines.lines().map(|line| line.parse::<Value>().unwrap());
    objects.filter_map(|object| Some(record(object.get("message")?, &object))).collect()
}

fn via_otlp(program: Program<'_>) -> Records {
    let request = ExportLogsServiceRequest::decode(&via_http(program, "otlp")[..]).unwrap();
    let scopes = request.resource_logs.into_iter().flat_map(|resource| resource.scope_logs);
    let logs = scopes.flat_map(|scope| scope.log_records);
    logs.map(|log| record(&from_otlp(log.body.unwrap()), &from_pairs(log.attributes))).collect()
}

fn from_pairs(pairs: Vec<KeyValue>) -> Value {
    pairs.into_iter().map(|pair| (pair.key, from_otlp(pair.value.unwrap_or_default()))).collect()
}

fn from_otlp(any: AnyValue) -> Value {
    use any_value::Value::*;
    match any.value {
        Some(StringValue(text)) => text.into(),
        Some(BoolValue(flag)) => flag.into(),
        Some(IntValue(number)) => number.into(),
        Some(DoubleValue(number)) if number.is_finite() => number.into(),
        Some(DoubleValue(it)) => json!({"$double": it.to_string().replace("inf", "Infinity")}),
        Some(BytesValue(it)) => {
            json!({"$bytes": format!("{it:02x?}").replace(['[', ']', ',', ' '], "")})
        }
        Some(ArrayValue(array)) => array.values.into_iter().map(from_otlp).collect(),
        Some(KvlistValue(map)) => from_pairs(map.values),
        _ => Value::Null,
    }
}

fn via_syslog(program: Program<'_>) -> Records {
    const END: &[u8] = b"end";
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let thread = std::thread::spawn(move || {
        let mut frames = Vec::new();
        while !frames.ends_with(END) {
            // An idle connection may end with a reset.
            let _read = listener.accept().unwrap().0.read_to_end(&mut frames);
        }
        frames
    });
    program("syslog", &address.to_string(), "&lanes=1&record.origin=false");
    std::io::Write::write_all(&mut TcpStream::connect(address).unwrap(), END).unwrap();
    let frames = thread.join().unwrap();
    let (mut rest, mut records) = (&frames[..], Records::new());
    while let Some(space) = rest.iter().position(|byte| *byte == b' ') {
        let frame;
        let length = str::from_utf8(&rest[..space]).unwrap().parse().unwrap();
        (frame, rest) = rest[space + 1..].split_at(length);
        let frame = String::from_utf8_lossy(frame);
        // The vector is the last parameter of the structured data.
        let (parameters, message) = frame.rsplit_once("\"] ").unwrap();
        let mut escaped = parameters.rsplit_once("=\"").unwrap().1.chars();
        let next =
            || escaped.next().and_then(|it| if it == '\\' { escaped.next() } else { Some(it) });
        let message = message.trim_start_matches('\u{feff}').to_owned();
        records.push((message, String::from_iter(std::iter::from_fn(next)).into()));
    }
    records
}
