//! The Helm chart, the example manifests and pod metadata, with a real API server. The tests stand
//! in for the kubelet: they run the chart's commands, and write tokens and log files.

mod cluster;
mod dns;
mod kubelet;
mod release;

use std::net::SocketAddr;
use std::process::Command;

use serde_json::{Value, json};

use crate::support::listeners::Metrics;
use crate::support::process::Running;
use crate::support::sidecar::Host;
use crate::support::{REPOSITORY, certificates, http_get, is_ready, reserved_address, wait};
use cluster::Cluster;
use kubelet::pod_template;

const APP: &str = "pod_labels.app";
const RECEIVER: &str = "statefulset/logs-receiver";
const SIDECAR: &str = "daemonset/logs-sidecar";
const VERIFY: &str = "deployment/logs-verify";

fn install(cluster: &Cluster, flags: &str) -> Result<String, String> {
    cluster.try_run(&format!(
        "helm upgrade --install logs '{REPOSITORY}/packaging/helm' -n monitoring --create-namespace \
         --set image.repository=registry.example/logdrive {flags}"
    ))
}

fn start_with_chart() -> Cluster {
    let cluster = Cluster::start();
    install(&cluster, "--set sidecar.includeAnnotations={team}").unwrap();
    cluster.run("kubectl create serviceaccount default");
    cluster
}

/// Returns the command of `workload`, with the addresses and paths of `host`.
fn command(cluster: &Cluster, workload: &str, host: &Host, metrics: SocketAddr) -> Command {
    let replacements = [
        ("receivers://logs.monitoring.svc:9092/pods", host.url()),
        ("0.0.0.0:9092", host.address.to_string()),
        ("0.0.0.0:9598", metrics.to_string()),
        ("/var/lib/logdrive/data", host.env.receiver_dir(0).display().to_string()),
        ("/var/lib/logdrive", host.env.spool_dir().display().to_string()),
        ("/var/log/pods", host.log("pods").display().to_string()),
        ("$(NODE_NAME)", "node-1".to_owned()),
        ("$(POD_NAME)", "logs-receiver-0".to_owned()),
    ];
    kubelet::command(cluster, workload, &replacements)
}

/// Writes a token of the sidecar's service account, which is valid while the new `secret` exists.
fn issue_token(cluster: &Cluster, secret: &str) {
    cluster.run(&format!("kubectl create -n monitoring secret generic {secret}"));
    let token = cluster.run(&format!(
        "kubectl create -n monitoring token logs-sidecar --bound-object-kind Secret \
         --bound-object-name {secret}"
    ));
    certificates::write(&cluster.dir().join("token"), &token);
}

fn pod(node: &str, app: &str) -> Value {
    json!({
        "metadata": {"labels": {"app": app}, "annotations": {"team": "sales"}},
        "spec": {"nodeName": node, "containers": [{"name": "app", "image": "shop"}]},
    })
}

#[test]
fn the_chart_and_the_examples_have_the_least_privileges() {
    let cluster = start_with_chart();
    cluster.run("kubectl label namespace default pod-security.kubernetes.io/enforce=restricted");
    let refusal = cluster.create_pod("plain", pod("node-1", "web")).unwrap_err();
    assert!(refusal.contains("violates PodSecurity"), "{refusal}");
    let mut receiver = pod_template(&cluster, RECEIVER);
    let image = concat!("registry.example/logdrive:", env!("CARGO_PKG_VERSION"));
    assert_eq!(receiver["spec"]["containers"][0]["image"], image);
    // As the StatefulSet's controller does.
    let data = json!({"name": "data", "persistentVolumeClaim": {"claimName": "data"}});
    receiver["spec"]["volumes"].as_array_mut().unwrap().push(data);
    cluster.create_pod("receiver", receiver).unwrap();
    for example in
        ["deployment/pod", "deployment/deployment-sidecar", "kubernetes/pod", "kubernetes/node"]
    {
        let file = format!("{REPOSITORY}/examples/integrations/{example}.yaml");
        cluster.run(&format!("kubectl create --dry-run=server --validate=strict -f '{file}'"));
    }
    let file = format!("{REPOSITORY}/examples/integrations/deployment/deployment.yaml");
    cluster.run(&format!("kubectl create -n monitoring --validate=strict -f '{file}'"));
    cluster.create_pod("shop", pod_template(&cluster, "deployment/shop")).unwrap();
    let user = "system:serviceaccount:monitoring:logs-sidecar";
    let may = |action| cluster.try_run(&format!("kubectl auth can-i -A --as {user} {action}"));
    may("watch pods").unwrap();
    for action in ["get pods", "patch pods", "list secrets", "list nodes"] {
        may(action).unwrap_err();
    }
    let error = install(&cluster, "--set receiver.enabled=false").unwrap_err();
    assert!(error.contains("set sidecar.to"), "{error}");
    install(&cluster, "--set receiver.enabled=false,sidecar.to=kafka://broker/pods").unwrap();
    assert_eq!(
        cluster.run("kubectl get -n monitoring statefulsets,services -o name"),
        "service/logs-verify\n"
    );
}

#[test]
fn the_chart_verifies_the_receivers_on_a_shared_claim() {
    let cluster = Cluster::start();
    install(&cluster, "--set receiver.sharedClaim=logs,receiver.replicas=1,verify.until=0s")
        .unwrap();
    cluster.run("kubectl create serviceaccount default");
    cluster.run("kubectl label namespace default pod-security.kubernetes.io/enforce=restricted");
    cluster.create_pod("receiver", pod_template(&cluster, RECEIVER)).unwrap();
    cluster.create_pod("verify", pod_template(&cluster, VERIFY)).unwrap();
    let mut host = Host::new();
    host.receiver.take().unwrap().terminate();
    let _receiver = Running::start(&mut command(&cluster, RECEIVER, &host, reserved_address()));
    let client = host.env.client(&[host.address], "name=shop");
    client.info("line");
    client.close(wait::TIMEOUT).unwrap();
    let metrics = reserved_address();
    let _verify = Running::start(&mut command(&cluster, VERIFY, &host, metrics));
    wait::until("it is ready", || is_ready(metrics) == Some(true));
    let page = http_get(metrics, "/metrics", "*/*").unwrap();
    assert!(page.contains("logdrive_verify_runs{name=\"shop\"} 1\n"), "{page}");
}

#[test]
fn the_charts_sidecar_follows_its_pods_through_an_outage_and_a_token_rotation() {
    let mut cluster = start_with_chart();
    let mut host = Host::new();
    host.receiver.take().unwrap().terminate();
    let probes = [reserved_address(), reserved_address()];
    let _receiver = Running::start(&mut command(&cluster, RECEIVER, &host, probes[0]));
    let web = cluster.create_pod("web", pod("node-1", "first")).unwrap();
    host.write_pod_log(&web, "before the start");
    issue_token(&cluster, "old");
    let mut sidecar = command(&cluster, SIDECAR, &host, probes[1]);
    host.sidecar =
        Some(sidecar.arg("--kubernetes-credentials").arg(cluster.dir()).spawn().unwrap());
    wait::until("both are ready", || probes.map(is_ready) == [Some(true); 2]);
    assert_eq!(host.record("before the start")["attributes"]["pod_annotations.team"], "sales");
    cluster.run("kubectl label pod web --overwrite app=second");
    host.await_pod_attribute(&web, APP, "second");

    cluster.run("kubectl delete pod web --force");
    let successor = cluster.create_pod("web", pod("node-1", "third")).unwrap();
    assert_eq!(host.pod_attributes(&successor, "same name")[APP], "third");
    assert_eq!(host.pod_attributes(&web, "deleted")[APP], "second");
    let remote = cluster.create_pod("remote", pod("node-2", "remote")).unwrap();
    assert_eq!(host.pod_attributes(&remote, "other node")[APP], Value::Null);

    let metrics = Metrics(probes[1]);
    issue_token(&cluster, "new");
    cluster.run("kubectl delete -n monitoring secret old");
    cluster.kill_server();
    wait::until("the outage shows", || metrics.sum("kubernetes_up") == 0);
    assert_eq!(host.pod_attributes(&successor, "outage")[APP], "third");
    host.write_pod_log("default_unknown_1", "unknown");
    assert_eq!(metrics.unready(), None);
    cluster.start_server();
    cluster.run("kubectl label pod web --overwrite app=fourth");
    host.await_pod_attribute(&successor, APP, "fourth");
    assert_eq!(host.record("unknown")["attributes"]["node"], "node-1");

    let mut private = pod("node-1", "private");
    private["metadata"]["annotations"]["logdrive.io/exclude"] = "true".into();
    host.write_pod_log(&cluster.create_pod("private", private).unwrap(), "private");
    wait::until("the line is filtered", || metrics.sum("records_filtered_total") == 1);
    assert_eq!(metrics.sum("kubernetes_up"), 1);
    host.stop();
}
