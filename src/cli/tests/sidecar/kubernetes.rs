//! Pod metadata, from a mock API server. `tests/interop/kubernetes` uses a real one.

use std::net::{IpAddr, Ipv6Addr};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::Host;
use crate::api_server::ApiServer;
use crate::support::listeners::Metrics;
use crate::support::{certificates, is_ready, process_loopback_ip, reserved_address, wait};

const APP: &str = "pod_labels.app";

pub fn command(host: &Host, server: &ApiServer, node: &str) -> Command {
    let mut command = host.command(&["--start=beginning", "--kubernetes-annotation=team"]);
    command.args(["--kubernetes-node", node]);
    command.arg("--tail").arg(host.log("pods/*/*/*.log"));
    command.arg("--kubernetes-credentials").arg(host.log(""));
    command.env("KUBERNETES_SERVICE_HOST", server.address().ip().to_string());
    command.env("KUBERNETES_SERVICE_PORT", server.address().port().to_string());
    command
}

fn start(ip: IpAddr) -> (Host, ApiServer, Metrics) {
    let mut host = Host::new();
    let server = ApiServer::start(ip, &host.log(""));
    let metrics = reserved_address();
    let mut command = command(&host, &server, "node-1");
    host.sidecar = Some(command.arg(format!("--metrics={metrics}")).spawn().unwrap());
    (host, server, Metrics(metrics))
}

/// The pod whose log directory is `shop_web_UID`.
pub fn pod(uid: &str, app: &str) -> Value {
    json!({"metadata": {
        "namespace": "shop", "name": "web", "uid": uid, "resourceVersion": "8",
        "labels": {"app": app},
    }})
}

#[test]
fn records_get_their_pods_metadata_unless_it_opts_out() {
    let (mut host, server, metrics) = start(process_loopback_ip());
    let mut pods = [pod("1", "web"), pod("2", "static"), pod("3", "private")];
    let web = &mut pods[0]["metadata"];
    web["labels"] = json!({"app.kubernetes.io/name": "web", "pod-template-hash": "5d"});
    web["annotations"] = json!({"team": "sales", "other": "unwanted"});
    web["ownerReferences"] = json!([
        {"kind": "ConfigMap", "name": "settings"},
        {"kind": "ReplicaSet", "name": "web-5d", "controller": true},
    ]);
    pods[1]["metadata"]["annotations"] = json!({"kubernetes.io/config.mirror": "abc"});
    pods[2]["metadata"]["annotations"] = json!({"logdrive.io/exclude": "true"});
    let mut watch = server.list_and_watch(&pods);
    let attributes = host.pod_attributes("shop_web_1", "one");
    for (name, value) in [
        ("node", "node-1"),
        ("pod_owner", "ReplicaSet/web-5d"),
        ("deployment", "web"),
        ("pod_labels.app_kubernetes_io/name", "web"),
        ("pod_annotations.team", "sales"),
    ] {
        assert_eq!(attributes[name], value, "{attributes}");
    }
    assert!(!attributes.to_string().contains("unwanted"));
    assert_eq!(host.pod_attributes("shop_web_abc", "two")[APP], "static");
    host.write_pod_log("shop_web_3", "private");
    wait::until("the line is filtered", || metrics.sum("records_filtered_total") == 1);
    watch.event("MODIFIED", &pod("3", "public"));
    watch.event("MODIFIED", &pod("1", "changed"));
    host.await_pod_attribute("shop_web_1", APP, "changed");
    assert_eq!(host.pod_attributes("shop_web_3", "three")[APP], "public");
    host.stop();
    assert!(!host.texts(4).contains(&"private".to_owned()));
}

#[test]
fn a_watch_resumes_with_a_rotated_token_and_lists_again_after_errors() {
    let (mut host, server, _) = start(Ipv6Addr::LOCALHOST.into());
    let mut watch = server.list_and_watch(&[pod("1", "old")]);
    watch.event("BOOKMARK", &json!({"metadata": {"resourceVersion": "9"}}));
    watch.end();
    let mut watch = server.request("resourceVersion=9 ").respond(200);
    watch.event("ERROR", &json!({"kind": "Status", "metadata": {}, "code": 410}));
    let list = server.request("node-1&resourceVersion=9 ");
    certificates::write(&host.log("token"), "second");
    list.respond(401);
    let mut list = server.request("Bearer second").respond(200);
    list.send("<html>");
    list.end();
    let _watch = server.list_at_and_watch("9", &[pod("2", "new")]);
    assert_eq!(host.pod_attributes("shop_web_1", "deleted pod")[APP], "old");
    assert_eq!(host.pod_attributes("shop_web_2", "same name")[APP], "new");
    host.stop();
}

#[test]
fn the_log_of_an_unknown_pod_waits_while_a_silent_watch_is_replaced() {
    let (mut host, server, _) = start(process_loopback_ip());
    let _silent = server.list_and_watch(&[]);
    host.write_pod_log("shop_web_1", "early");
    let _watch = server.list_at_and_watch("7", &[pod("1", "web")]);
    assert_eq!(host.record("early")["attributes"][APP], "web");
    host.stop();
}

#[test]
fn an_opt_out_holds_through_an_outage_of_the_server() {
    let (mut host, server, metrics) = start(process_loopback_ip());
    host.write_pod_log("shop_web_1", "private");
    host.write_pod_log("shop_web_2", "public");

    // Longer than the five seconds for which a pod waits if the server answers.
    server.request("Bearer first").throttle(7);
    let list = server.request("Bearer first");
    assert_eq!(metrics.sum("records_accepted"), 0);
    assert_eq!(metrics.unready(), None);

    let mut private = pod("1", "private");
    private["metadata"]["annotations"] = json!({"logdrive.io/exclude": "true"});
    list.list(&[private, pod("2", "web")]);
    assert_eq!(host.record("public")["attributes"][APP], "web");
    wait::until("the line is filtered", || metrics.sum("records_filtered_total") == 1);
    host.stop();
}

#[test]
fn a_stop_reports_the_deleted_log_that_still_waits_for_the_server() {
    for flags in [&[][..], &["--drain-on-exit", "--set=close.deadline=3s"]] {
        let mut host = Host::new();
        let server = ApiServer::start(process_loopback_ip(), &host.log(""));
        host.write_pod_log("shop_web_1", "held");
        let metrics = reserved_address();
        let mut command = command(&host, &server, "node-1");
        command.args(flags).arg(format!("--metrics={metrics}")).stderr(Stdio::piped());
        host.sidecar = Some(command.spawn().unwrap());

        wait::until("it serves metrics", || is_ready(metrics).is_some());
        let metrics = Metrics(metrics);
        let _unanswered = server.request("Bearer first");
        wait::until("the log is open", || metrics.sum("files_unread_bytes") > 0);
        std::fs::remove_dir_all(host.log("pods/shop_web_1")).unwrap();
        host.signal("-TERM");

        let output = host.sidecar.take().unwrap().wait_with_output().unwrap();
        let log = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(1), "{log}");
        assert!(log.contains("stopped before the API server said"), "{log}");
        assert!(log.contains("1 record lost") && !log.contains("check the destination"), "{log}");
    }
}

#[test]
fn the_log_of_the_previous_sidecar_gets_no_warning_unless_the_node_has_no_pods() {
    for (pods, is_warned) in [(vec![pod("2", "successor")], false), (vec![], true)] {
        let (mut host, server, _) = start(process_loopback_ip());
        let _watch = server.list_and_watch(&[pod("1", "sidecar")]);
        host.pod_attributes("shop_web_1", "running");
        host.signal("-KILL");
        host.sidecar.take().unwrap().wait().unwrap();

        // The kubelet keeps the log for some time after the API server has dropped the pod.
        host.write_pod_log("shop_web_1", "last words");
        let mut successor = command(&host, &server, "node-1");
        host.sidecar = Some(successor.stderr(Stdio::piped()).spawn().unwrap());
        let _watch = server.list_and_watch(&pods);
        let _refreshed = server.list_at_and_watch("7", &pods);
        host.record("last words");

        host.signal("-TERM");
        let output = host.sidecar.take().unwrap().wait_with_output().unwrap();
        let log = String::from_utf8(output.stderr).unwrap();
        assert_eq!(log.contains("without pod metadata"), is_warned, "{log}");
    }
}

#[test]
fn too_much_metadata_costs_no_part_of_a_long_line() {
    const BYTES: usize = 2 << 20;
    let (mut host, server, _) = start(process_loopback_ip());
    let mut large = pod("1", "web");
    large["metadata"]["annotations"] = json!({"team": "t".repeat(200_000)});
    for number in 0..500 {
        large["metadata"]["labels"][format!("l{number:064}")] = "v".repeat(63).into();
    }
    let _watch = server.list_and_watch(&[large]);
    let partial = format!("2026-01-01T00:00:00.0Z stdout P {}\n", "x".repeat(BYTES / 128));
    let entries = format!("\n{}2026-01-01T00:00:00.0Z stdout F ", partial.repeat(128));
    host.write_pod_log("shop_web_1", &entries);
    let attributes = host.pod_attributes("shop_web_1", "end");
    host.stop();
    assert_eq!(attributes[APP], "web");
    assert!(attributes.to_string().len() < 10_000);
    assert_eq!(host.texts(2).concat().len(), BYTES + "end".len());
}

#[test]
fn the_check_names_a_wrong_setting() {
    let host = Host::new();
    let server = ApiServer::start(process_loopback_ip(), &host.log(""));
    let assert_refused = |command: &mut Command, expected: &str| {
        let output = command.arg("--check").output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(expected), "{error}");
    };
    assert_refused(&mut command(&host, &server, "$(NODE_NAME)"), "invalid node name");
    let without_unit = "--kubernetes-grace-period=60";
    assert_refused(command(&host, &server, "node-1").arg(without_unit), "invalid grace period");
    let variable = "KUBERNETES_SERVICE_HOST";
    assert_refused(command(&host, &server, "node-1").env_remove(variable), variable);
    std::fs::remove_file(host.log("token")).unwrap();
    assert_refused(&mut command(&host, &server, "node-1"), "mount the service account's token");
}

#[test]
#[allow(clippy::disallowed_methods, reason = "it measures another process")]
fn retry_after_is_honoured_and_an_unknown_version_gives_way_to_the_newest() {
    let (mut host, server, _) = start(process_loopback_ip());
    server.list_and_watch(&[]).end();
    let watch = server.request("watch=true");
    let throttled_at = Instant::now();
    watch.throttle(2);
    let watch = server.request("watch=true");
    assert!(throttled_at.elapsed() >= Duration::from_secs(2));
    watch.respond(410);
    server.request("node-1&resourceVersion=7 ").respond(504);
    let _watch = server.list_at_and_watch("", &[]);
    host.stop();
}
