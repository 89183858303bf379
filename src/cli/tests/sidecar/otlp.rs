//! A sidecar with an OTLP destination, checked with the types generated from the OTLP schema.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use opentelemetry_proto::tonic::collector::logs::v1::ExportLogsServiceRequest;
use opentelemetry_proto::tonic::logs::v1::{LogRecord, ResourceLogs, ScopeLogs};
use prost::Message;
use serde_json::{Value, json};
use tiny_http::{Header, Response, Server};

use crate::api_server::ApiServer;
use crate::http_input::post;
use crate::support::endpoint::Endpoint;
use crate::support::process::Running;
use crate::support::test_env::TestEnv;
use crate::support::{process_loopback_ip, reserved_address, wait};

const PROTOBUF: &str = "Content-Type: application/x-protobuf\r\n";
const ID: &str = "log.record.uid";

struct Relay {
    sidecar: Child,
    address: SocketAddr,
    server: Server,
}

impl Relay {
    fn start(env: &TestEnv, options: &str, arguments: &[&str]) -> Self {
        Self::start_with(Command::new(env!("CARGO_BIN_EXE_logdrive")), env, options, arguments)
    }

    fn start_with(mut command: Command, env: &TestEnv, options: &str, arguments: &[&str]) -> Self {
        let (server, address) = (Server::http("127.0.0.1:0").unwrap(), reserved_address());
        let options = format!("lanes=1&{options}");
        let url = env.url_with_scheme("otlp", &[server.server_addr()], &options);
        command.args(["sidecar", "--to", &url, "--otlp", &address.to_string(), "--spool"]);
        let sidecar = command.arg(env.spool_dir()).args(arguments).spawn().unwrap();
        let relay = Self { sidecar, address, server };
        wait::until("it listens", || TcpStream::connect(address).is_ok());
        relay
    }

    fn receive(&self, count: usize) -> Vec<ResourceLogs> {
        let mut records = Vec::new();
        while records.len() < count {
            let mut request = self.server.recv_timeout(wait::TIMEOUT).unwrap().unwrap();
            let mut body = Vec::new();
            request.as_reader().read_to_end(&mut body).unwrap();
            records.extend(one_by_one(ExportLogsServiceRequest::decode(&body[..]).unwrap()));
            let content_type: Header = PROTOBUF.trim().parse().unwrap();
            request.respond(Response::empty(200).with_header(content_type)).unwrap();
        }
        records
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        let _ended = (self.sidecar.kill(), self.sidecar.wait());
    }
}

/// Gives each record its own group, since grouping depends on batching.
fn one_by_one(request: ExportLogsServiceRequest) -> Vec<ResourceLogs> {
    let mut records = Vec::new();
    for mut resource in request.resource_logs {
        for mut scope in std::mem::take(&mut resource.scope_logs) {
            for record in std::mem::take(&mut scope.log_records) {
                let scope_logs = vec![ScopeLogs { log_records: vec![record], ..scope.clone() }];
                records.push(ResourceLogs { scope_logs, ..resource.clone() });
            }
        }
    }
    records
}

fn record_of(group: &mut ResourceLogs) -> &mut LogRecord {
    &mut group.scope_logs[0].log_records[0]
}

/// Converts plain JSON to an OTLP/JSON `AnyValue`. Null stands for some bytes.
fn any(value: &Value) -> Value {
    match value {
        Value::Null => json!({"bytesValue": "AP8="}),
        Value::Bool(_) => json!({"boolValue": value}),
        Value::Number(number) if number.is_f64() => json!({"doubleValue": value}),
        Value::Number(_) => json!({"intValue": value.to_string()}),
        Value::String(_) => json!({"stringValue": value}),
        Value::Array(all) => {
            json!({"arrayValue": {"values": Value::from_iter(all.iter().map(any))}})
        }
        Value::Object(_) => json!({"kvlistValue": {"values": pairs(value)}}),
    }
}

fn pairs(object: &Value) -> Value {
    let pair = |(key, value)| json!({"key": key, "value": any(value)});
    object.as_object().unwrap().iter().map(pair).collect()
}

/// A request with every field, names that mean something to logdrive, and `secret` everywhere.
fn request(secret: &str) -> String {
    let values = json!({
        "service.name": "cart", "host": "db", "logger": "l", "severity": 1, "time_ns": 2.0,
        "traceId": "ab".repeat(16), "code.line.number": "7", "bytes": null, "password": secret,
        "plain": [true, -1, 1.0, {"password": secret}], "binary": {"b": [null], "empty": {}},
    });
    let attributes = pairs(&values);
    let full = json!({
        "timeUnixNano": "1798020000123456789", "observedTimeUnixNano": "1798020001000000001",
        "severityNumber": 11, "severityText": "Notice", "flags": 257, "eventName": "login",
        "traceId": "0a".repeat(16), "spanId": "0b".repeat(8), "droppedAttributesCount": 3,
        "body": any(&values), "attributes": attributes,
    });
    let bodies = [json!(format!("ERROR with {secret}")), json!(""), json!(5), json!(null)];
    let mut sparse = bodies.map(|body| json!({"timeUnixNano": "1", "body": any(&body)})).to_vec();
    sparse.push(json!({"observedTimeUnixNano": "2", "eventName": "e", "attributes": pairs(&json!({ID: "mine"}))}));
    let scope = json!({"name": "lib", "version": "2", "attributes": attributes, "droppedAttributesCount": 2});
    let sparse = json!({"scope": {}, "logRecords": sparse});
    let pay = pairs(&json!({"service.name": "pay", "password": secret}));
    json!({"resourceLogs": [
        {
            "resource": {"attributes": attributes, "droppedAttributesCount": 1},
            "schemaUrl": "r",
            "scopeLogs": [{"scope": scope, "schemaUrl": "s", "logRecords": [full]}, sparse],
        },
        {"resource": {"attributes": pay}, "scopeLogs": [sparse]},
    ]})
    .to_string()
}

#[test]
fn otlp_is_forwarded_unchanged_except_for_redaction_and_missing_ids() {
    let parse = |json: &str| serde_json::from_str::<ExportLogsServiceRequest>(json).unwrap();
    let json = request("hunter2");
    for (options, secret) in [("linger=1ms", "hunter2"), ("redact=password", "[REDACTED]")] {
        let (env, expected) = (TestEnv::new(), one_by_one(parse(&request(secret))));
        let relay = Relay::start(&env, options, &[]);
        for (headers, body) in [
            ("Content-Type: application/json\r\n", json.as_bytes()),
            (PROTOBUF, &parse(&json).encode_to_vec()),
        ] {
            assert_eq!(post(relay.address, "/v1/logs", headers, body).0, 200);
            for (mut group, expected) in relay.receive(expected.len()).into_iter().zip(&expected) {
                let record = record_of(&mut group);
                if record.event_name != "e" {
                    assert_eq!(record.attributes.pop().unwrap().key, ID);
                }
                assert_eq!(group, *expected);
            }
        }
    }
}

#[test]
fn a_backlog_of_container_json_arrives_typed_with_the_pod_as_its_resource() {
    // Enough for requests that the encoder threads handle.
    const LINES: usize = 5_000;
    let env = TestEnv::new();
    let log = env.file("pods/shop_web-0_1-2-3/nginx/0.log");
    fs::create_dir_all(log.parent().unwrap()).unwrap();
    let line = |n| json!({"msg": "m", "logger": "cart", "pod": "x", "user": {"n": [n, 0.5]}});
    let line = |n| format!("2026-12-23T10:00:00.123456789Z stdout F {}\n", line(n));
    fs::write(&log, (0..LINES).map(line).collect::<String>()).unwrap();
    let arguments = ["--tail", log.to_str().unwrap(), "--start", "beginning", "--parse", "json"];
    let mut groups = Relay::start(&env, "workers=2", &arguments).receive(LINES);
    let typed = |object| serde_json::from_value::<Vec<_>>(pairs(&object)).unwrap();
    let resource = typed(json!({"service.name": "lines", "pod": "web-0", "k8s.pod.name": "web-0"}));
    for (n, group) in groups.iter_mut().enumerate() {
        assert!(resource.iter().all(|it| group.resource.as_ref().unwrap().attributes.contains(it)));
        assert_eq!(group.scope_logs[0].scope.as_ref().unwrap().name, "cart");
        let record = record_of(group);
        assert_eq!(record.time_unix_nano, 1_798_020_000_123_456_789);
        assert_eq!(record.attributes[2..4], typed(json!({"_pod": "x", "user": {"n": [n, 0.5]}})));
    }
}

/// Returns the arguments that read two files, each with one line of this `age`.
fn two_files(env: &TestEnv, age: Duration) -> Vec<String> {
    #[expect(clippy::disallowed_methods, reason = "the sidecar compares with the real time")]
    let time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap() - age;
    for name in ["a.log", "b.log"] {
        let line = json!({"time": time.as_secs(), "msg": name, "file": "main.go"});
        fs::write(env.file(name), format!("{line}\n")).unwrap();
    }

    let glob = env.file("*.log").display().to_string();
    let arguments = ["--tail", &glob, "--start", "beginning", "--parse", "json"];
    arguments.map(str::to_owned).into()
}

#[test]
fn each_file_has_its_own_instance_id() {
    let env = TestEnv::new();
    let arguments = two_files(&env, Duration::ZERO);
    let arguments = Vec::from_iter(arguments.iter().map(String::as_str));
    let groups = Relay::start(&env, "attributes=host.name:web1", &arguments).receive(2);

    for name in ["a.log", "b.log"] {
        let id = json!({"service.instance.id": format!("web1:{}", env.file(name).display())});
        let [id] = serde_json::from_value(pairs(&id)).unwrap();
        let has_id = |it: &ResourceLogs| it.resource.as_ref().unwrap().attributes.contains(&id);
        assert!(groups.iter().any(has_id), "{name}: {groups:?}");
    }
}

#[test]
fn acknowledged_old_records_cause_one_warning() {
    for (scheme, hours, warnings) in [("otlp", 19, 1), ("http", 19, 1), ("otlp", 17, 0)] {
        let (env, store) = (TestEnv::new(), Endpoint::start(|_| (200, String::new())));
        let url = env.url_with_scheme(scheme, &[store.address], "codec=none&batch.records_max=1");
        let log = env.file("stderr");
        let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
        command.args(["sidecar", "--to", &url, "--drain-on-exit", "--spool"]).arg(env.spool_dir());
        command.args(two_files(&env, Duration::from_secs(hours * 3_600)));
        let sidecar = Running::start(command.stderr(fs::File::create(&log).unwrap()));

        let has = |name| store.requests().iter().any(|it| it.contains(name));
        wait::until("both lines arrive", || has("a.log") && has("b.log"));
        drop(sidecar);
        let printed = fs::read_to_string(&log).unwrap();
        assert_eq!(printed.matches("over 18 hours old").count(), warnings, "{scheme}: {printed}");
    }
}

/// Returns the metadata of some pods, each with resource attributes that it must get.
fn pods_and_resources() -> [(Value, Value); 7] {
    let owner = |kind, name| json!([{"kind": kind, "name": name}]);
    let labels = json!({
        "app.kubernetes.io/name": "mysql",
        "app.kubernetes.io/instance": "orders",
        "app.kubernetes.io/version": "8",
    });
    let annotations = json!({"resource.opentelemetry.io/service.name": "chosen"});
    let hash = json!({"pod-template-hash": "5d"});
    [
        (json!({}), json!({"service.name": "pod", "k8s.node.name": "node-1"})),
        (
            json!({"ownerReferences": owner("ReplicaSet", "web-5d"), "labels": hash}),
            json!({"service.name": "web", "k8s.deployment.name": "web"}),
        ),
        (
            json!({"ownerReferences": owner("Job", "sum-29979360")}),
            json!({"service.name": "sum", "k8s.cronjob.name": "sum"}),
        ),
        (
            json!({"ownerReferences": owner("Job", "sum-20270101")}),
            json!({"service.name": "sum-20270101", "k8s.job.name": "sum-20270101"}),
        ),
        (
            json!({"ownerReferences": owner("DaemonSet", "proxy")}),
            json!({"service.name": "proxy", "k8s.daemonset.name": "proxy"}),
        ),
        (
            json!({"ownerReferences": owner("StatefulSet", "db"), "labels": labels}),
            json!({"service.name": "orders", "k8s.statefulset.name": "db"}),
        ),
        (
            json!({"annotations": annotations, "labels": labels}),
            json!({"service.name": "chosen", "service.namespace": "shop", "service.version": "8"}),
        ),
    ]
}

#[test]
fn a_pod_gets_its_workload_and_node_and_on_request_its_service() {
    let env = TestEnv::new();
    let dir = env.file("pods");
    fs::create_dir(&dir).unwrap();
    let server = ApiServer::start(process_loopback_ip(), &dir);
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.env("KUBERNETES_SERVICE_HOST", server.address().ip().to_string());
    command.env("KUBERNETES_SERVICE_PORT", server.address().port().to_string());
    let arguments = [
        "--start=beginning",
        "--kubernetes-node=node-1",
        "--kubernetes-service-names",
        &format!("--kubernetes-credentials={}", dir.display()),
        &format!("--tail={}/*/*/*.log", dir.display()),
    ];
    let relay = Relay::start_with(command, &env, "attributes=host:node-1", &arguments);
    let mut pods = Vec::new();
    for (uid, (mut metadata, _)) in pods_and_resources().into_iter().enumerate() {
        metadata["namespace"] = "shop".into();
        metadata["name"] = "pod".into();
        metadata["uid"] = uid.to_string().into();
        pods.push(json!({"metadata": metadata}));
    }
    let _watch = server.list_and_watch(&pods);

    for (uid, (_, expected)) in pods_and_resources().iter().enumerate() {
        let container = dir.join(format!("shop_pod_{uid}/app"));
        fs::create_dir_all(&container).unwrap();
        fs::write(container.join("0.log"), "2026-01-01T00:00:00.0Z stdout F text\n").unwrap();
        let found = relay.receive(1).remove(0).resource.unwrap().attributes;
        let expected: Vec<_> = serde_json::from_value(pairs(expected)).unwrap();
        assert!(expected.iter().all(|pair| found.contains(pair)), "{uid}: {found:?}");
        assert_eq!(found.iter().filter(|pair| pair.key.ends_with("service.name")).count(), 1);
    }
}
