//! What remains searchable of a record whose attributes conflict with an Elasticsearch mapping.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};

use crate::http_input::post;
use crate::support::endpoint::Endpoint;
use crate::support::listeners::Metrics;
use crate::support::process::Running;
use crate::support::test_env::TestEnv;
use crate::support::{reserved_address, wait};

/// An index that has no text in the fields `status` and `zone`.
fn start_index(stored: Arc<Mutex<Vec<Value>>>) -> Endpoint {
    Endpoint::start(move |request| {
        let lines = request.lines().filter(|line| line.starts_with(r#"{"@timestamp""#));
        let mut items = Vec::new();
        for document in lines.map(|line| serde_json::from_str::<Value>(line).unwrap()) {
            if document["status"].is_string() || document["zone"].is_string() {
                let error = json!({"type": "document_parsing_exception"});
                items.push(json!({"create": {"status": 400, "error": error}}));
            } else {
                items.push(json!({"create": {"status": 201}}));
                stored.lock().unwrap().push(document);
            }
        }
        (200, json!({"errors": true, "items": items}).to_string())
    })
}

fn start_sidecar(env: &TestEnv, index: SocketAddr, config: &str) -> (Running, Metrics) {
    let (path, metrics) = (env.file("sidecar.toml"), reserved_address());
    fs::write(&path, config).unwrap();

    let url = env.url_with_scheme("elasticsearch", &[index], "codec=none&attributes=env:prod");
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.args(["sidecar", "--to", &url, "--metrics", &metrics.to_string()]);
    command.arg("--spool").arg(env.spool_dir()).arg("--config").arg(path);
    let sidecar = Running::start(&mut command);

    wait::until("the sidecar has started", || TcpStream::connect(metrics).is_ok());
    (sidecar, Metrics(metrics))
}

#[test]
fn added_attributes_stay_fields_unless_they_conflict() {
    let (env, listener) = (TestEnv::new(), reserved_address());
    let stored = Arc::new(Mutex::new(Vec::new()));
    let index = start_index(stored.clone());

    let pod_log = env.file("pods/prod_shop-1_0f3a/shop/0.log");
    fs::create_dir_all(pod_log.parent().unwrap()).unwrap();
    let lines = [r#"{"msg":"fits","status":200}"#, r#"{"msg":"pod","status":"late"}"#];
    let entries = lines.map(|line| format!("2027-01-04T10:00:00Z stderr F {line}\n"));
    fs::write(&pod_log, entries.concat()).unwrap();
    let zoned_log = env.file("zoned.log");
    fs::write(&zoned_log, "zoned\n").unwrap();

    let config = format!(
        "[[tail]]\npath = {pod_log:?}\nstart = 'beginning'\nparse = 'json'\n\
         attributes = {{ team = 'a' }}\n\
         [[tail]]\npath = {zoned_log:?}\nstart = 'beginning'\nattributes = {{ zone = 'eu' }}\n\
         [[otlp]]\nlisten = '{listener}'\nattributes = {{ team = 'b' }}"
    );
    let (_sidecar, metrics) = start_sidecar(&env, index.address, &config);
    let status = json!({"key": "status", "value": {"stringValue": "late"}});
    let record = json!({"body": {"stringValue": "posted"}, "attributes": [status]});
    let request = json!({"resourceLogs": [{"scopeLogs": [{"logRecords": [record]}]}]}).to_string();
    let kind = "Content-Type: application/json\r\n";
    assert_eq!(post(listener, "/v1/logs", kind, request.as_bytes()).0, 200);

    wait::until("all are delivered", || metrics.sum("records_delivered_total") == 4);
    assert_eq!(metrics.sum("records_flattened_total"), 3);

    let stored = stored.lock().unwrap();
    let fields = |message: &str, names: &[&str]| {
        let document = stored.iter().find(|document| document["message"] == message).unwrap();
        Value::from_iter(names.iter().map(|name| document[name].clone()))
    };
    let own = r#"{"status":"late"}"#;
    assert_eq!(fields("fits", &["status", "attributes_json"]), json!([200, null]));
    assert_eq!(
        fields("pod", &["pod", "file", "stream", "team", "env", "attributes_json"]),
        json!(["shop-1", pod_log, "stderr", "a", "prod", own])
    );
    assert_eq!(fields("posted", &["team", "env", "attributes_json"]), json!(["b", "prod", own]));

    let all = json!({"file": zoned_log, "zone": "eu", "env": "prod"});
    let flattened = fields("zoned", &["attributes_json"]);
    assert_eq!(serde_json::from_str::<Value>(flattened[0].as_str().unwrap()).unwrap(), all);
}
